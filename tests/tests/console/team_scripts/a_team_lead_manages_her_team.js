// A user with admin on team/* adds a colleague, makes a robot, previews and sets retention, and deletes images.
"use strict";

const assert = require("assert");
const { checkOpenPage } = require("../accessibility.js");
const signIn = require("../sign_in.js");

module.exports = async (page, facts) => {
  const click = (role, name) => page.getByRole(role, { name, exact: true }).click();
  const fill = (label, text) => page.getByRole("main").getByLabel(label).fill(text);
  const check = async (name) => {
    await checkOpenPage(page, facts, `team-${name}`);
    assert(!(await page.content()).includes("payroll"), `${name} shows another team`);
  };
  await page.goto("/");
  await signIn(page, facts);
  await check("overview");
  await click("link", "Settings");
  const topics = await page.getByRole("navigation", { name: "Settings" }).getByRole("link").allTextContents();
  assert.deepStrictEqual(topics, ["Members", "Robots", "Retention", "Webhooks", "Audit log"]);

  await click("link", "Add member");
  await fill("Who", "colleague");
  await page.getByLabel("Permission").selectOption("push");
  await fill("Repositories", "team/*");
  assert.strictEqual(await page.locator(".command code").textContent(), "shoal grant colleague push 'team/*'");
  await check("add-member");
  await click("button", "Add member");
  await page.getByRole("row").filter({ hasText: "colleague" }).waitFor();
  await check("members");

  await click("link", "Robots");
  await click("link", "New robot");
  await fill("Name", "deploy");
  await fill("Repositories", "team/billing");
  await click("button", "Create robot");
  await page.getByText("It is not shown again.").waitFor();
  await click("link", "Back");
  await page.getByRole("row").filter({ hasText: "pull team/billing" }).waitFor();
  await check("robots");

  await click("link", "Retention");
  await click("link", "Set rules");
  await fill("Repositories", "team/*");
  await fill("Number of newest images", "3");
  await click("button", "Preview");
  await page.getByText("would delete 2 of 5 images").waitFor();
  await check("preview");
  // Other values need their own preview.
  await fill("Number of newest images", "4");
  await click("button", "Save rules");
  await page.getByText("would delete 1 of 5 images").waitFor();
  await click("button", "Save rules");
  await page.getByText("The rules are saved.").waitFor();
  await check("retention");

  await page.getByRole("searchbox").first().fill("billing");
  await page.keyboard.press("Enter");
  await click("link", "team/billing");
  await check("tags");
  for (const tag of ["v1", "v2"]) await page.getByLabel(`Select ${tag} `).check();
  await click("button", "Delete selected…");
  await page.getByRole("heading", { name: "Delete 2 images of team/billing?" }).waitFor();
  await check("delete-selected");
  await click("button", "Delete");
  await page.getByRole("heading", { name: "Deleted 2 images" }).waitFor();
};
