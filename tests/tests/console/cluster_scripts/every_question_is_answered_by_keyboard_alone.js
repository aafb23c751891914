// Each question of a developer or an operator has its answer at most two clicks from the overview: by keyboard alone,
// with and without JavaScript.
"use strict";

const signIn = require("../sign_in.js");

// Returns pages with the questions that they answer. A step is a text to search for, or the name of a link.
function pages(facts, isEdge) {
  const image = { search: `${facts.repository}:latest` };
  const history = { "When did the tag move?": /^moved / };
  // An edge changes nothing.
  if (!isEdge) history["Can I go back?"] = "Put back…";
  const overview = {
    "Is the cluster healthy, and what may fail?": /Healthy\. .* fail/,
    "How do I log in and push?": /^docker push /,
  };
  const details = {
    "How do I pull my image?": `docker pull ${new URL(facts.url).host}/${image.search}`,
    "What is in it?": /^\d+ layers?, /,
    "Who pushed it?": / by root/,
  };
  const cluster = { "Which node is full?": /^\d+ % of /, "What do the nodes fetch?": /^Sent today/ };
  return [
    { steps: [], answers: overview },
    { steps: [{ search: facts.repository }], answers: { "Is my image there?": facts.repository } },
    { steps: [image], answers: details },
    { steps: [image, { link: "All findings" }], answers: { "Is it vulnerable?": /scanned/ } },
    { steps: [image, { link: "History" }], answers: history },
    { steps: [{ link: "Cluster" }], answers: cluster },
  ];
}

async function take(page, step) {
  if (step.search) {
    await page.getByRole("searchbox").first().focus();
    await page.keyboard.insertText(step.search);
  } else {
    await page.getByRole("link", { name: step.link, exact: true }).focus();
  }
  await page.keyboard.press("Enter");
}

async function findAnswers(page, facts) {
  await page.goto("/");
  await signIn(page, facts);
  const isEdge = (await page.getByText("This node is an edge").count()) > 0;
  const main = page.getByRole("main");
  for (const { steps, answers } of pages(facts, isEdge)) {
    await page.goto("/");
    for (const step of steps) await take(page, step);
    for (const [question, answer] of Object.entries(answers)) {
      const found = main.getByText(answer).first().waitFor();
      await found.catch(async () => {
        throw new Error(`${question} ${page.url()}: ${await main.innerText()}`);
      });
    }
  }
}

module.exports = async (page, facts) => {
  await findAnswers(page, facts);
  if (facts.url !== facts.urls[0]) return;
  const plain = await page.context().browser().newContext({ baseURL: facts.url, javaScriptEnabled: false });
  await findAnswers(await plain.newPage(), facts);
  await plain.close();
};
