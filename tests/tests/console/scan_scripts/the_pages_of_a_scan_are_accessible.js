// The pages of a scanned image are accessible and fit the screen.
"use strict";

const { checkPage } = require("../accessibility.js");
const signIn = require("../sign_in.js");

module.exports = async (page, facts) => {
  await page.goto("/sign-in");
  await signIn(page, facts);
  await checkPage(page, facts, "packages", `/repositories/${facts.repository}:v1?view=packages`);
  await checkPage(page, facts, "scanned", `/repositories/${facts.repository}:v1?view=findings`);
  await page.getByRole("cell", { name: "urllib3 1.24.1" }).first().waitFor();
  await checkPage(page, facts, "comparison", `/repositories/${facts.repository}:v2?view=compare`);
  await page.getByRole("cell", { name: "gone" }).first().waitFor();
  await checkPage(page, facts, "found-packages", "/search?q=URLlib3");
  await checkPage(page, facts, "similar-packages", "/search?q=urlib3");
  await checkPage(page, facts, "found-images", "/findings?package=urllib3");
  await page.getByRole("link", { name: facts.repository }).first().waitFor();
};
