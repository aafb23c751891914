// One page says how to pull an image, what it runs and what it consists of. A deletion asks first and can be undone.
"use strict";

const assert = require("assert");
const { checkOpenPage } = require("../accessibility.js");
const signIn = require("../sign_in.js");

module.exports = async (page, facts) => {
  const path = `/repositories/${facts.repository}:described`;
  await page.goto(path);
  await signIn(page, facts);
  const host = new URL(facts.url).host;
  await page.getByText(`docker pull ${host}/${facts.repository}:described`).waitFor();
  await page.getByText("/app/server --port 8080").waitFor();
  const steps = await page.getByRole("row").filter({ hasText: "MiB" }).allTextContents();
  assert.strictEqual(steps.length, 3, "a row for each layer");
  assert(steps[1].includes("RUN make <script>"), steps[1]);
  assert.strictEqual(await page.getByRole("img", { name: "Sizes of the layers" }).locator("rect").count(), 3);

  await page.getByRole("button", { name: "Protect" }).click();
  await page.getByText("protected from deletion").waitFor();
  await page.getByRole("button", { name: "End protection" }).click();
  await page.getByRole("link", { name: "Delete…" }).click();
  await page.getByText("can be restored until").waitFor();
  await page.getByRole("link", { name: "Cancel" }).click();
  await page.getByRole("link", { name: "Delete…" }).click();
  await page.getByRole("button", { name: "Delete" }).click();
  await page.getByRole("heading", { name: "is deleted" }).waitFor();
  await checkOpenPage(page, facts, "deleted");
  await page.getByRole("button", { name: "Undo" }).click();
  await page.getByRole("heading", { name: "is restored" }).waitFor();
  assert.strictEqual((await page.goto(path)).status(), 200);
};
