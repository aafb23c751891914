// `shoal login` opens the browser. The person signs in at Keycloak, agrees, and the command goes on as that person.
"use strict";

const assert = require("assert");
const { execFileSync, spawn } = require("child_process");
const { once } = require("events");
const readline = require("readline");
const { checkOpenPage } = require("../accessibility.js");

module.exports = async (page, facts) => {
  const env = { HOME: facts.home, BROWSER: "/bin/true" };
  const login = spawn(facts.client, ["login", facts.url, "--no-docker"], { env, timeout: 200000 });
  const ended = once(login, "exit");
  const lines = readline.createInterface({ input: login.stderr });
  await page.goto(await new Promise((found) => lines.on("line", (line) => line.includes("/sign-in?") && found(line.trim()))));
  await checkOpenPage(page, facts, "sign-in-with-providers");
  await page.getByRole("link", { name: "Sign in with keycloak" }).click();
  await page.locator("#username").fill("carol");
  await page.locator("#password").fill("the password of carol");
  await page.locator("#kc-login").click();
  await page.getByRole("heading", { name: "Sign in the shoal command as carol?" }).waitFor();
  await checkOpenPage(page, facts, "authorize");
  await page.getByRole("button", { name: "Yes" }).click();
  await page.getByText("goes on in your terminal").waitFor();
  assert.deepStrictEqual(await ended, [0, null]);
  assert(execFileSync(facts.client, ["repo", "list"], { env }).includes("team/app"));
};
