// Makes the pictures of the web console in this folder. Start an empty cluster of three nodes first, with some
// edges in other regions; then, after tests/install:
//   NODE_PATH=target/clients/node_modules node docs/images/make.js http://127.0.0.1:5000 ROOT_PASSWORD
"use strict";

const { createHash, randomBytes } = require("crypto");
const path = require("path");
const { chromium } = require("playwright-core");

const [url, password] = process.argv.slice(2);
const TYPE = "application/vnd.oci.image.";
const STEPS = [
  ["ADD file:debian-12-slim in /", 7200],
  ["RUN apt-get install -y --no-install-recommends ca-certificates openssl", 5100],
  ["COPY --from=build /out/server /app/server", 2100],
  ["COPY static /app/static", 600],
];

function digestOf(bytes) {
  return `sha256:${createHash("sha256").update(bytes).digest("hex")}`;
}

async function send(method, address, body, type) {
  const authorization = `Basic ${Buffer.from(`root:${password}`).toString("base64")}`;
  const response = await fetch(url + address, { method, body, headers: { authorization, "content-type": type } });
  if (!response.ok) throw new Error(`${method} ${address}: ${response.status} ${await response.text()}`);
}

async function pushBlob(repository, bytes, type) {
  const digest = digestOf(bytes);
  await send("POST", `/v2/${repository}/blobs/uploads/?digest=${digest}`, bytes, "application/octet-stream");
  return { mediaType: TYPE + type, digest, size: bytes.length };
}

async function pushImage(repository, tags, layers) {
  const configuration = {
    architecture: "amd64",
    os: "linux",
    config: { Entrypoint: ["/app/server"], Cmd: ["--port", "8080"], User: "1000", ExposedPorts: { "8080/tcp": {} } },
    history: STEPS.map(([step]) => ({ created_by: step })),
  };
  const config = await pushBlob(repository, Buffer.from(JSON.stringify(configuration)), "config.v1+json");
  const pushed = [];
  for (const layer of layers) pushed.push(await pushBlob(repository, layer, "layer.v1.tar"));
  const manifest = { schemaVersion: 2, mediaType: `${TYPE}manifest.v1+json`, config, layers: pushed };
  for (const tag of tags) {
    await send("PUT", `/v2/${repository}/manifests/${tag}`, JSON.stringify(manifest), manifest.mediaType);
  }
}

async function pushExamples() {
  const layers = STEPS.map(([, size]) => randomBytes(size << 10));
  for (const version of [5, 6, 7]) {
    layers[2] = randomBytes((2100 + 40 * version) << 10);
    await pushImage("team/app", [`v${version}`, "latest"], layers);
  }
  const rule = JSON.stringify({ images: "team/app:v*", places: { edges: true } });
  await send("POST", "/api/v1/prefetches", rule, "application/json");
  // The edges fetch the images, and report their bytes.
  await new Promise((resolve) => setTimeout(resolve, 60_000));
  const call = (body) => send("POST", "/api/v1/iam", JSON.stringify(body), "application/json");
  await call({ call: "CreateGroup", name: "dev" });
  for (const name of ["alice", "bob"]) await call({ call: "CreateUser", name });
  for (const [to, right, repositories] of [
    ["alice", "admin", "team/*"],
    ["group/dev", "push", "team/*"],
    ["bob", "pull", "team/app"],
  ]) {
    await call({ call: "Grant", to, right, repositories });
  }
}

async function main() {
  await pushExamples();
  const browser = await chromium.launch({ executablePath: "/usr/bin/chromium" });
  const page = await browser.newPage({ baseURL: url, viewport: { width: 1120, height: 700 } });
  await page.goto("/sign-in");
  await page.getByLabel("User").fill("root");
  await page.getByLabel("Password").fill(password);
  await page.keyboard.press("Enter");
  await page.getByRole("button", { name: "Sign out" }).waitFor();
  for (const [name, address] of [
    ["overview", "/"],
    ["image", "/repositories/team/app:v7"],
    ["cluster", "/cluster"],
    ["members", "/settings/members"],
  ]) {
    await page.goto(address);
    await page.screenshot({ path: path.join(__dirname, `console-${name}.png`), fullPage: name === "image" });
  }
  await browser.close();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
