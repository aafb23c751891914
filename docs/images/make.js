// Makes the pictures of the web console in this folder. Start an empty cluster of three nodes first, with some
// edges in other regions; then, after tests/install, and with `shoal` in the PATH:
//   NODE_PATH=target/clients/node_modules node docs/images/make.js http://127.0.0.1:5000 ROOT_PASSWORD
"use strict";

const { execFileSync } = require("child_process");
const { createHash, randomBytes } = require("crypto");
const fs = require("fs");
const os = require("os");
const path = require("path");
const { chromium } = require("playwright-core");

const [url, password] = process.argv.slice(2);
const TYPE = "application/vnd.oci.image.";
const STEPS = [
  "ADD file:debian-12-slim in /",
  "RUN apt-get install -y --no-install-recommends ca-certificates openssl",
  "RUN pip install --no-cache-dir -r requirements.txt",
  "COPY --from=build /out/server /app/server",
];
// Tags, and the versions of openssl and urllib3.
const RELEASES = [
  [["v2.3.0"], "3.0.17-1~deb12u3", "1.24.1"],
  [["v2.3.1"], "3.0.19-1~deb12u2", "1.26.4"],
  [["v2.4.0", "latest"], "3.0.19-1~deb12u2", "2.0.7"],
];

function digestOf(bytes) {
  return `sha256:${createHash("sha256").update(bytes).digest("hex")}`;
}

async function send(method, address, body, type, user = "root") {
  const authorization = `Basic ${Buffer.from(`${user}:${password}`).toString("base64")}`;
  const response = await fetch(url + address, { method, body, headers: { authorization, "content-type": type } });
  if (!response.ok) throw new Error(`${method} ${address}: ${response.status} ${await response.text()}`);
}

async function pushBlob(repository, bytes, type) {
  const digest = digestOf(bytes);
  await send("POST", `/v2/${repository}/blobs/uploads/?digest=${digest}`, bytes, "application/octet-stream");
  return { mediaType: TYPE + type, digest, size: bytes.length };
}

const post = (route, body, user) => send("POST", `/api/v1/${route}`, JSON.stringify(body), "application/json", user);

// Returns a layer with these files, filled up to about `kib`.
function layer(kib, files = {}) {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "layer"));
  for (const [name, content] of Object.entries({ ...files, data: randomBytes(kib << 10) })) {
    fs.mkdirSync(path.dirname(path.join(folder, name)), { recursive: true });
    fs.writeFileSync(path.join(folder, name), content);
  }
  const archive = execFileSync("tar", ["-c", "-C", folder, "."], { maxBuffer: Infinity });
  fs.rmSync(folder, { recursive: true });
  return archive;
}

async function pushImage(repository, tags, layers) {
  const revision = randomBytes(20).toString("hex");
  const about = { description: "Takes orders and payments for the web shop.", source: "https://git.example/shop/checkout", licenses: "Apache-2.0", revision };
  const Labels = Object.fromEntries(Object.entries(about).map(([key, text]) => [`org.opencontainers.image.${key}`, text]));
  const Env = [`VERSION=${tags[0]}`];
  const configuration = {
    architecture: "amd64",
    os: "linux",
    config: { Entrypoint: ["/app/server"], Cmd: ["--port", "8080"], User: "1000", ExposedPorts: { "8080/tcp": {} }, Env, Labels },
    history: STEPS.map((step) => ({ created_by: step })),
  };
  const config = await pushBlob(repository, Buffer.from(JSON.stringify(configuration)), "config.v1+json");
  const pushed = [];
  for (const bytes of layers) pushed.push(await pushBlob(repository, bytes, "layer.v1.tar"));
  const manifest = { schemaVersion: 2, mediaType: `${TYPE}manifest.v1+json`, config, layers: pushed };
  for (const tag of [...tags, revision]) {
    await send("PUT", `/v2/${repository}/manifests/${tag}`, JSON.stringify(manifest), manifest.mediaType, "alice");
  }
}

async function pushExamples() {
  await post("iam", { call: "CreateGroup", name: "dev" });
  for (const name of ["alice", "bob"]) await post("iam", { call: "CreateUser", name, password });
  for (const [to, right, repositories] of [
    ["alice", "admin", "shop/*"],
    ["alice", "push", "prod/*"],
    ["group/dev", "push", "shop/*"],
    ["bob", "pull", "shop/checkout"],
  ]) {
    await post("iam", { call: "Grant", to, right, repositories });
  }
  const advisories = fs.mkdtempSync(path.join(os.tmpdir(), "advisories"));
  fs.copyFileSync(path.join(__dirname, "../../node/advisories/tests/real/all.zip"), path.join(advisories, "all.zip"));
  // Without a new record, the cluster would warn of old advisories.
  const affected = [{ package: { ecosystem: "npm", name: "example" }, versions: ["1.0.0"] }];
  fs.writeFileSync(path.join(advisories, "EXAMPLE-1.json"), JSON.stringify({ id: "EXAMPLE-1", modified: new Date(), affected }));
  execFileSync("shoal", ["vulndb", "import", advisories], { env: { PATH: process.env.PATH, SHOAL_URL: url, SHOAL_PASSWORD: password } });
  fs.rmSync(advisories, { recursive: true });
  await post("scans/on-push", { repositories: "*", is_on: true });
  await post("gates", { pattern: "prod/*", gate: { scan: { severity: "HIGH", unrated: "UNDEFINED" } } });
  const base = layer(7200, { "etc/os-release": 'ID=debian\nVERSION_ID="12"\n' });
  const systems = {};
  for (const [tags, openssl, urllib3] of RELEASES) {
    const status = `Package: openssl\nStatus: install ok installed\nArchitecture: amd64\nVersion: ${openssl}\n\n`;
    systems[openssl] ??= layer(5100, { "var/lib/dpkg/status": status });
    const python = layer(900, { [`opt/urllib3-${urllib3}.dist-info/METADATA`]: `Name: urllib3\nVersion: ${urllib3}\n` });
    await pushImage("shop/checkout", tags, [base, systems[openssl], python, layer(2100)]);
    if (tags[0] !== "v2.3.1") await post("copies", { from: `shop/checkout:${tags[0]}`, to: "prod/checkout" }, "alice");
  }
  await post("prefetches", { images: "shop/checkout:v*", places: { edges: true } });
  // The edges fetch the images, and report their bytes.
  await new Promise((resolve) => setTimeout(resolve, 60_000));
}

async function main() {
  await pushExamples();
  const browser = await chromium.launch({ executablePath: "/usr/bin/chromium" });
  for (const [name, user, address] of [
    ["overview", "alice", "/"],
    ["image", "alice", "/repositories/shop/checkout:v2.4.0"],
    ["comparison", "alice", "/repositories/shop/checkout:v2.4.0?view=compare&with=v2.3.1"],
    ["cluster", "root", "/cluster"],
    ["members", "root", "/settings/members"],
  ]) {
    const page = await browser.newPage({ baseURL: url, viewport: { width: 1280, height: 776 } });
    await page.goto(address);
    await page.getByLabel("User").fill(user);
    await page.getByLabel("Password").fill(password);
    await page.keyboard.press("Enter");
    await page.getByRole("button", { name: "Sign out" }).waitFor();
    await page.screenshot({ path: path.join(__dirname, `console-${name}.png`), fullPage: name === "image" });
  }
  await browser.close();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
