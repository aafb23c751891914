// A shared link survives the sign-in at a provider whose claims come from its userinfo endpoint.
"use strict";

const { checkOpenPage } = require("../accessibility.js");

module.exports = async (page, facts) => {
  await page.goto("/repositories/team/app:v1");
  await page.getByRole("link", { name: "Sign in with other" }).click();
  await page.locator("[name=login]").fill("dave");
  await page.locator("[name=password]").fill("any");
  await page.getByRole("button", { name: "Sign-in" }).click();
  await page.getByRole("button", { name: "Continue" }).click();
  await page.getByText("docker pull").first().waitFor();
  await page.getByRole("link", { name: "Access" }).click();
  await page.getByText("user/other/dave").waitFor();
  await page.getByText(`shoal login ${facts.url}`).waitFor();
  await page.goto("/sign-in/other/callback?state=old");
  await page.getByRole("heading", { name: "Start again" }).waitFor();
  await checkOpenPage(page, facts, "start-again");
};
