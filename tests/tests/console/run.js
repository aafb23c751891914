// Runs all scripts of a folder in one browser, at one or more nodes. Reads what they need to know as JSON from standard input.
//
// A script exports one function, which gets a page and these facts. It fails if it throws, or if a page logs an error,
// violates the Content-Security-Policy or requests anything from another host. Pages of identity providers may do
// all that.
"use strict";

const fs = require("fs");
const path = require("path");
const { chromium } = require("playwright-core");

const TIMEOUT_MS = 10000;

async function runScript(browser, facts, file) {
  const viewport = { width: 1280, height: 800 };
  const context = await browser.newContext({ baseURL: facts.url, viewport, ignoreHTTPSErrors: facts.visitsProviders });
  // Keycloak loads its code at the first request for each page.
  context.setDefaultTimeout(facts.visitsProviders ? 9 * TIMEOUT_MS : TIMEOUT_MS);
  const page = await context.newPage();
  const problems = [];
  // Chromium logs each response with an error code, such as that of a wrong password.
  const isExpected = (text) => text.startsWith("Failed to load resource: the server responded with a status of 4");
  const isOwn = (url) => new URL(url).origin === new URL(facts.url).origin;
  const report = (problem) => (!facts.visitsProviders || isOwn(page.url())) && problems.push(problem);
  page.on("console", (message) => {
    if (message.type() === "error" && !isExpected(message.text())) report(message.text());
  });
  page.on("pageerror", (error) => report(String(error)));
  page.on("request", (request) => {
    if (!facts.visitsProviders && !isOwn(request.url())) report(`request to ${request.url()}`);
  });
  try {
    await require(file)(page, facts);
  } catch (error) {
    problems.push(error.stack);
  }
  await context.close();
  return problems;
}

async function main() {
  const facts = JSON.parse(fs.readFileSync(0, "utf8"));
  const folder = path.join(__dirname, facts.scripts);
  const browser = await chromium.launch({ executablePath: facts.chromium });
  const files = fs.readdirSync(folder).sort();
  let failed = 0;
  for (const url of facts.urls) {
    for (const name of files) {
      const problems = await runScript(browser, { ...facts, url }, path.join(folder, name));
      if (problems.length > 0) failed += 1;
      for (const problem of problems) console.error(`${name} at ${url}: ${problem}`);
    }
  }
  await browser.close();
  if (failed > 0) process.exit(1);
  console.log(`${files.length} scripts passed`);
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
