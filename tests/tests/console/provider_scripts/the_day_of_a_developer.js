// A developer has a browser and docker, but no `shoal`. This script runs last, because it disables her.
"use strict";

const assert = require("assert");
const { spawnSync } = require("child_process");
const fs = require("fs");
const path = require("path");
const { checkOpenPage } = require("../accessibility.js");
const signIn = require("../sign_in.js");

const REPOSITORY = "team/shop";
const TIMEOUT_MS = 90000;

// Runs a command in her terminal.
function run(facts, command, input = "") {
  const { status, stdout, stderr } = spawnSync("/bin/sh", ["-c", command], { ...facts.shell, input, timeout: TIMEOUT_MS });
  return { status, output: `${command}: ${stdout}${stderr}` };
}

function mustRun(facts, command, input) {
  const { status, output } = run(facts, command, input);
  assert.strictEqual(status, 0, output);
}

// Nodes learn of a change within a second.
async function eventually(what, check) {
  const end = Date.now() + TIMEOUT_MS;
  while (!(await check())) {
    assert(Date.now() < end, what);
    await new Promise((done) => setTimeout(done, 200));
  }
}

async function signInAtKeycloak(page) {
  await page.goto("/");
  await page.getByRole("link", { name: "Sign in with keycloak" }).click();
  await page.locator("#username").fill("carol");
  await page.locator("#password").fill("the password of carol");
  await page.locator("#kc-login").click();
  await page.getByRole("button", { name: "Sign out" }).waitFor();
}

// Returns the command and the token.
async function createToken(page, facts) {
  await page.getByRole("link", { name: "Create a token" }).click();
  await page.getByLabel("Name", { exact: true }).fill("laptop");
  await page.getByRole("button", { name: "Create token" }).click();
  await page.getByText("It is not shown again.").waitFor();
  await checkOpenPage(page, facts, "personal-token");
  const [command, token] = await page.locator(".command code").allTextContents();
  // Docker asks for the password only at a terminal.
  return { login: `${command} --password-stdin`, token };
}

// The versions share their first layer. Returns the name of the image, with its host.
function buildAndPush(facts, version) {
  const files = {
    base: "the same in each version",
    app: `version ${version}`,
    Dockerfile: `FROM scratch\nCOPY base /\nCOPY app /\nLABEL org.opencontainers.image.version=${version}\n`,
  };
  for (const [name, text] of Object.entries(files)) fs.writeFileSync(path.join(facts.shell.cwd, name), text);
  const image = `${new URL(facts.url).host}/${REPOSITORY}:${version}`;
  mustRun(facts, `docker build -q -t ${image} . && docker push ${image}`);
  return image;
}

async function seeLastUse(page, facts, token) {
  const cell = page.getByRole("row").filter({ hasText: "laptop" }).locator("[data-label='Last used'] time");
  await eventually("the list shows the use of the token", async () => (await page.goto("/access")) && cell.count());
  assert(!(await page.content()).includes(token), "the token is shown once");
  await checkOpenPage(page, facts, "personal-tokens");
  await page.getByRole("link", { name: "Revoke laptop" }).click();
  await page.getByRole("heading", { name: "Revoke the token laptop?" }).waitFor();
  await checkOpenPage(page, facts, "revoke-personal-token");
}

async function compareAndPromote(page, facts, images) {
  await page.goto("/");
  await page.getByRole("row").filter({ hasText: REPOSITORY }).getByRole("link", { name: "v2" }).waitFor();
  await page.getByRole("searchbox").fill(images[1]);
  await page.keyboard.press("Enter");
  await page.getByRole("link", { name: "Compare" }).click();
  await page.getByText("in 1 of 2 layers").waitFor();
  await page.getByRole("row", { name: /changed Label org.opencontainers.image.version .*v1 .*v2/ }).waitFor();
  await page.getByRole("link", { name: "Details" }).click();
  await page.getByRole("link", { name: "Promote…" }).click();
  await page.getByLabel("To the repository").fill("team/prod");
  await page.getByText(`shoal image copy ${REPOSITORY}:v2 team/prod:v2`).waitFor();
  await page.getByRole("button", { name: "Promote" }).click();
  await page.getByRole("link", { name: "Show the image" }).click();
  mustRun(facts, await page.locator(".command code").first().textContent());
}

async function disableAsRoot(page, facts) {
  await page.getByRole("button", { name: "Sign out" }).click();
  await signIn(page, facts);
  await page.goto("/settings/users?do=disable&name=carol");
  await page.getByRole("button", { name: "Disable" }).click();
  await page.getByText("The user is disabled.").waitFor();
}

module.exports = async (page, facts) => {
  await signInAtKeycloak(page);
  const { login, token } = await createToken(page, facts);
  mustRun(facts, login, token);
  const images = ["v1", "v2"].map((version) => buildAndPush(facts, version));
  await seeLastUse(page, facts, token);
  await compareAndPromote(page, facts, images);

  await disableAsRoot(page, facts);
  const isRefused = ({ status, output }) => status !== 0 && /unauthorized|expired or was revoked/i.test(output);
  await eventually("her push is refused", () => isRefused(run(facts, `docker push ${images[1]}`)));
  await eventually("her login is refused", () => isRefused(run(facts, login, token)));
};
