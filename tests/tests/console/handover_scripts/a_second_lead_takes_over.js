// A lead makes a robot and a webhook, and is disabled. The robot still pushes, and a second lead revokes it.
"use strict";

const assert = require("assert");
const { createHash } = require("crypto");
const { checkOpenPage } = require("../accessibility.js");
const signIn = require("../sign_in.js");

// Pushes an image without layers, and returns the status of its manifest.
async function push(url, user, password) {
  const authorization = `Basic ${btoa(`${user}:${password}`)}`;
  const digest = `sha256:${createHash("sha256").update("{}").digest("hex")}`;
  const repository = `${url}/v2/team/by-robot`;
  await fetch(`${repository}/blobs/uploads/?digest=${digest}`, { method: "POST", headers: { authorization }, body: "{}" });
  const mediaType = "application/vnd.oci.image.manifest.v1+json";
  const config = { mediaType: "application/vnd.oci.image.config.v1+json", digest, size: 2 };
  const body = JSON.stringify({ schemaVersion: 2, mediaType, config, layers: [] });
  const headers = { authorization, "content-type": mediaType };
  return (await fetch(`${repository}/manifests/v1`, { method: "PUT", headers, body })).status;
}

module.exports = async (page, facts) => {
  const click = (role, name) => page.getByRole(role, { name, exact: true }).first().click();
  const fill = (label, text) => page.getByRole("main").getByLabel(label, { exact: true }).fill(text);
  const row = (text) => page.getByRole("row").filter({ hasText: text });
  // Other scripts check that the other pages are accessible.
  const unchecked = new Set(["team", "teams"]);
  const check = async (name) => {
    await page.waitForLoadState();
    if (unchecked.delete(name)) await checkOpenPage(page, facts, `handover-${name}`);
    assert(!(await page.content()).includes("payroll"), `${name} shows another team`);
  };
  const become = async (user, password = `the password of ${user}`) => {
    await page.context().clearCookies();
    await page.goto("/");
    await signIn(page, { user, password });
  };
  const openTeam = async () => {
    await click("link", "Repositories");
    await check("repositories");
    await click("link", "team/*");
    await page.getByText("of the quota of 1.0 MiB").waitFor();
    await check("team");
  };

  await become("lead");
  await openTeam();
  await click("link", "Robots");
  await click("link", "New robot");
  await fill("Name", "-deploy");
  await page.getByLabel("Permission").selectOption("push");
  await fill("Repositories", "team/*");
  const command = await page.locator(".command code").textContent();
  assert.strictEqual(command, "shoal robot create --push 'team/*' --ttl 90d -- -deploy");
  await click("button", "Create robot");
  await page.getByText("The robot belongs to the team team/*.").waitFor();
  const [password, login] = await page.locator(".command code").allTextContents();
  const user = login.match(/robot\$\w+/)[0];
  await click("link", "Webhooks");
  await click("link", "Add webhook");
  await fill("Name", "deployments");
  await fill("URL", facts.webhook);
  await click("button", "Save webhook");
  await click("link", "Back");
  await row("deployments").waitFor();
  await check("webhooks");

  await become(facts.user, facts.password);
  await page.goto("/settings/users?do=disable&name=lead");
  await click("button", "Disable");
  await page.getByText("the robot -deploy of the team team/* goes on working").waitFor();
  assert.strictEqual(await push(facts.url, user, password), 201);

  await become("colleague");
  await click("link", "Teams");
  await check("teams");
  await openTeam();
  await click("link", "Webhooks");
  await row("deployments").waitFor();
  await click("link", "Robots");
  await check("robots");
  await row("-deploy").getByRole("link", { name: "Revoke" }).click();
  await click("button", "Revoke");
  await page.getByText("The robot is revoked.").waitFor();
  assert.strictEqual(await push(facts.url, user, password), 401);
};
