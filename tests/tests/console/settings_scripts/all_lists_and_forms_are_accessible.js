// Each list of the settings is accessible, and so is the form behind its first button.
"use strict";

const { checkOpenPage, checkPage } = require("../accessibility.js");
const signIn = require("../sign_in.js");

module.exports = async (page, facts) => {
  await page.goto("/");
  await signIn(page, facts);
  for (const topic of ["members", "retention", "users", "groups", "gates", "recalls", "caches", "webhooks", "quotas", "backups", "audit"]) {
    await checkPage(page, facts, `settings-${topic}`, `/settings/${topic}`);
    if (!["gates", "webhooks"].includes(topic)) continue;
    await page.locator(".heading .button").click();
    await page.getByRole("link", { name: "Cancel" }).waitFor();
    await checkOpenPage(page, facts, `settings-${topic}-form`);
  }
  await checkPage(page, facts, "settings-delete", "/settings/users?do=delete&name=bob");
};
