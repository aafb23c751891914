// "Is my image there, and how do I pull it?" takes two clicks from the overview. The server sends the whole list: the
// browser does not ask for each image.
"use strict";

const assert = require("assert");
const signIn = require("../sign_in.js");

module.exports = async (page, facts) => {
  await page.goto("/");
  await signIn(page, facts);
  const host = new URL(facts.url).host;
  await page.getByText(`docker login ${host} --username ${facts.user}`).waitFor();
  await page.getByRole("searchbox").first().fill(facts.repository);
  await page.keyboard.press("Enter");
  await page.waitForURL(/search\?/);
  await page.waitForLoadState("networkidle");
  const requests = [];
  page.on("request", (request) => requests.push(request.url()));
  await page.getByRole("link", { name: facts.repository }).click();
  const row = page.getByRole("row").filter({ hasText: "v2" });
  await row.waitFor();
  await page.waitForLoadState();
  const pages = requests.filter((url) => !url.includes("/assets/"));
  assert.strictEqual(pages.length, 1, requests.join(" "));
  const command = `docker pull ${host}/${facts.repository}:v2`;
  await row.getByRole("link", { name: "v2" }).click();
  const pull = page.locator(".command").first();
  assert.strictEqual(await pull.locator("code").textContent(), command);
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await pull.getByRole("button", { name: "Copy" }).click();
  // The button gives up the focus after the copy, so that the page goes on updating itself.
  await pull.locator("button.copy:not(:focus)").waitFor();
  assert.strictEqual(await page.evaluate(() => navigator.clipboard.readText()), command);
};
