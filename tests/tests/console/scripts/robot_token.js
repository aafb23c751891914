// A user makes a robot token, sees its password once, and revokes the token.
"use strict";

const assert = require("assert");
const { checkOpenPage } = require("../accessibility.js");
const signIn = require("../sign_in.js");

module.exports = async (page, facts) => {
  await page.goto("/access");
  await signIn(page, facts);
  await page.getByRole("link", { name: "Robots" }).click();
  await page.getByRole("link", { name: "New robot" }).click();
  await page.getByLabel("Name").fill("ci <b>");
  await page.getByLabel("Repositories", { exact: true }).fill("team/*");
  const command = "shoal robot create 'ci <b>' --pull 'team/*' --ttl 90d";
  assert.strictEqual(await page.locator(".command code").textContent(), command);
  await page.getByRole("button", { name: "Create" }).click();
  await page.getByText("It is not shown again.").waitFor();
  await checkOpenPage(page, facts, "new-token");
  const [password, login] = await page.locator(".command code").allTextContents();
  assert(password.length > 30, "the password has 32 random bytes");
  assert(login.startsWith("docker login ") && login.includes("'robot$"), login);
  await page.getByRole("main").getByRole("link", { name: "Back", exact: true }).click();
  assert(!(await page.content()).includes(password), "the password is shown once");
  const row = page.getByRole("row").filter({ hasText: "ci <b>" });
  assert((await row.textContent()).includes("pull team/*"));
  await row.getByRole("link", { name: "Revoke" }).click();
  await page.getByRole("button", { name: "Revoke" }).click();
  await page.getByRole("heading", { name: "Robots" }).waitFor();
  assert.strictEqual(await row.count(), 0);
};
