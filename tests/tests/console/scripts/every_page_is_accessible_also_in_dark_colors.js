// Each page that a link leads to is accessible. Other scripts check the pages that follow a change.
"use strict";

const { checkPage } = require("../accessibility.js");
const signIn = require("../sign_in.js");

module.exports = async (page, facts) => {
  await checkPage(page, facts, "sign-in", "/sign-in");
  await signIn(page, facts);
  await checkPage(page, facts, "overview", "/");
  await checkPage(page, facts, "repositories", "/repositories");
  await checkPage(page, facts, "repository", `/repositories/${facts.repository}?show=all`);
  await checkPage(page, facts, "cluster", "/cluster");
  const node = await page.getByRole("row").filter({ hasText: "this node" }).getByRole("link").getAttribute("href");
  await checkPage(page, facts, "node", node);
  await checkPage(page, facts, "drain", `${node}?do=drain`);
  await checkPage(page, facts, "jobs", "/jobs");
  await checkPage(page, facts, "job-search", "/jobs?q=coll");
  await checkPage(page, facts, "job", "/jobs/collection");
  const image = `/repositories/${facts.repository}:described`;
  await checkPage(page, facts, "image", image);
  await checkPage(page, facts, "findings", `${image}?view=findings`);
  await checkPage(page, facts, "promote", `${image}?do=copy`);
  await checkPage(page, facts, "delete", `${image}?do=delete`);
  await checkPage(page, facts, "history", `/repositories/${facts.repository}?view=history`);
  await checkPage(page, facts, "no-history", `/repositories/${facts.repository}?view=history&tag=none`);
  await checkPage(page, facts, "empty", "/repositories?q=no-such-name");
  await checkPage(page, facts, "name-search", "/repositories?q=no-such-name&match=start");
  await checkPage(page, facts, "new-repository", "/new-repository");
  await checkPage(page, facts, "events", "/events");
  await checkPage(page, facts, "usage", "/usage");
  await checkPage(page, facts, "image-search", "/findings?package=openssl");
  await checkPage(page, facts, "search", `/search?q=${facts.repository}:DESCRIBED`);
  await checkPage(page, facts, "search-empty", "/search?q=no-such-name-2026");
  await checkPage(page, facts, "access", `/access?action=ecr:PutImage&repository=${facts.repository}`);
  await checkPage(page, facts, "password", "/access/password");
  await checkPage(page, facts, "not-found", "/repositories/Not-A-Name");
};
