// Checks that a page is accessible and fits the screen: light and dark, on a phone and on a desk.
// Saves pictures of it in the folder `SHOAL_SCREENSHOTS`, if that is set.
"use strict";

const assert = require("assert");
const fs = require("fs");
const path = require("path");

// The dark colours change nothing but contrasts, and a tablet nothing but widths.
const VIEWS = [
  { colorScheme: "light", width: 1440, rules: undefined },
  { colorScheme: "light", width: 768, rules: ["scrollable-region-focusable"] },
  { colorScheme: "light", width: 360, rules: undefined },
  { colorScheme: "dark", width: 1440, rules: ["color-contrast"] },
  { colorScheme: "dark", width: 360, rules: ["color-contrast"] },
];
const MAX_BYTES = 40 << 10;
const AXE = fs.readFileSync(require.resolve("axe-core/axe.min.js"), "utf8");
const SCREENSHOTS = process.env.SHOAL_SCREENSHOTS;

// Checks the page that is open.
async function checkOpenPage(page, facts, name) {
  await page.waitForLoadState();
  // The Content-Security-Policy blocks script tags.
  await page.evaluate(AXE);
  for (const { colorScheme, width, rules } of VIEWS) {
    await page.emulateMedia({ colorScheme, reducedMotion: "reduce" });
    await page.setViewportSize({ width, height: 800 });
    const place = `${name}-${colorScheme}-${width}`;
    if (SCREENSHOTS) await page.screenshot({ path: path.join(SCREENSHOTS, `${place}.png`), fullPage: true });
    const overflow = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
    assert(overflow <= 0, `${place} scrolls sideways by ${overflow} px`);
    // Describing the elements that pass would take longer than checking them.
    const options = { resultTypes: ["violations"], ...(rules && { runOnly: rules }) };
    const violations = await page.evaluate(async (options) => (await axe.run(options)).violations, options);
    const found = violations.map(({ id, nodes }) => `${id}: ${nodes.map((node) => node.html).join(" ")}`);
    assert.deepStrictEqual(found, [], place);
  }
}

async function checkPage(page, facts, name, address) {
  const response = await page.goto(address);
  const { length } = await response.body();
  assert(length <= MAX_BYTES, `${name} has ${length} bytes`);
  await checkOpenPage(page, facts, name);
}

module.exports = { checkOpenPage, checkPage };
