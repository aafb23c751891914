// The picture of the cluster leads to an edge, and the pages about sites are accessible.
"use strict";

const { checkOpenPage, checkPage } = require("../accessibility.js");
const signIn = require("../sign_in.js");

module.exports = async (page, facts) => {
  if (facts.url !== facts.urls[0]) return;
  await page.goto("/");
  await signIn(page, facts);
  await checkPage(page, facts, "picture", "/cluster");
  await page.locator("#picture").getByRole("link", { name: /^d: / }).press("Enter");
  await page.getByText("Last contact").waitFor();
  await checkPage(page, facts, "edges", "/edges");
  await checkPage(page, facts, "rollouts", "/rollouts");
  await page.getByRole("link", { name: `${facts.repository}:v1` }).click();
  await page.getByRole("heading", { name: "Edges received" }).waitFor();
  await checkOpenPage(page, facts, "rollout");
};
