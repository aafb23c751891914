// An operator sees at once whether everyone can push. A change asks first, and its result is shown.
"use strict";

const signIn = require("../sign_in.js");

async function change(page, label, result) {
  await page.getByRole("link", { name: `${label}…` }).click();
  await page.getByRole("button", { name: label, exact: true }).click();
  await page.getByText(result).waitFor();
}

module.exports = async (page, facts) => {
  await page.goto("/");
  await signIn(page, facts);
  await page.getByRole("link", { name: "Cluster", exact: true }).click();
  await page.getByText("Healthy.").waitFor();
  await page.getByRole("row").filter({ hasText: "this node" }).getByRole("link").click();
  await change(page, "Drain", "no other node could store the blobs");
  await page.goto("/jobs");
  // The table of all kinds is below that of the running jobs.
  await page.getByRole("link", { name: "collection" }).last().click();
  await page.getByRole("link", { name: "collection" }).click();
  await change(page, "Pause", "Done: no new run starts");
  await change(page, "Resume", "Done: the job runs again");
};
