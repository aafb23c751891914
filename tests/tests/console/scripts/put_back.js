// A tag that was moved by mistake is put back in three clicks, unless somebody moved it meanwhile.
"use strict";

const assert = require("assert");
const signIn = require("../sign_in.js");

// Returns the digest that clients pull by the tag.
async function pulledDigest(page, facts) {
  const login = Buffer.from(`${facts.user}:${facts.password}`).toString("base64");
  const headers = { authorization: `Basic ${login}`, accept: "*/*" };
  const manifest = await page.request.head(`/v2/${facts.repository}/manifests/latest`, { headers });
  return manifest.headers()["docker-content-digest"];
}

module.exports = async (page, facts) => {
  await page.goto(`/repositories/${facts.repository}`);
  await signIn(page, facts);
  await page.getByRole("link", { name: "History" }).click();
  await page.getByRole("row").filter({ hasText: "moved" }).getByRole("link", { name: "Put back" }).first().click();
  const other = await page.context().newPage();
  await other.goto(page.url());
  const wanted = new URL(page.url()).searchParams.get("to");
  assert.notStrictEqual(await pulledDigest(page, facts), wanted);
  await page.getByRole("button", { name: "Put back" }).click();
  await page.getByRole("heading", { name: "Done" }).waitFor();
  assert.strictEqual(await pulledDigest(page, facts), wanted);

  await other.getByRole("button", { name: "Put back" }).click();
  await other.getByText("nothing was changed").waitFor();
  await page.getByRole("button", { name: "Undo" }).click();
  await page.getByRole("heading", { name: "Done" }).waitFor();
};
