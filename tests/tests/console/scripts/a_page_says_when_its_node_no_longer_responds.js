// Figures that are no longer updated must not look current.
"use strict";

const signIn = require("../sign_in.js");

module.exports = async (page, facts) => {
  await page.clock.install();
  await page.goto("/cluster");
  await signIn(page, facts);
  await page.getByText("Healthy.").waitFor();
  const notice = page.getByText("Not updated since");
  // Each call lets the time between two updates pass, until the notice has this state.
  const updateUntil = async (isVisible) => {
    for (let round = 0; (await notice.isVisible()) !== isVisible; round += 1) {
      if (round === 100) throw new Error(`the notice is ${isVisible ? "missing" : "still there"}`);
      await page.clock.runFor(5000);
      await page.waitForTimeout(200);
    }
  };
  await page.evaluate(() => {
    window.realFetch = fetch;
    window.fetch = () => Promise.reject(new TypeError("the node is gone"));
  });
  await updateUntil(true);
  await page.evaluate(() => {
    // The test's clock would end a real request by its timeout.
    window.fetch = (address, { headers }) => realFetch(address, { headers });
  });
  await updateUntil(false);
};
