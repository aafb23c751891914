// Serves oidc-provider over TLS, with its pages for development: every name and password are right. The ID token has
// only `sub`, so name and groups must come from the userinfo endpoint.
//
//   node serve.js PORT CERTIFICATE KEY REDIRECT_URI
"use strict";

const fs = require("fs");
const https = require("https");

async function main(port, certificate, key, redirect) {
  const { default: Provider } = await import(require.resolve("oidc-provider"));
  const provider = new Provider(`https://127.0.0.1:${port}`, {
    clients: [{ client_id: "shoal", client_secret: "secret+of/the:client", redirect_uris: [redirect] }],
    claims: { profile: ["preferred_username"], groups: ["groups"] },
    findAccount: (_, name) => ({
      accountId: name,
      claims: () => ({ sub: name, preferred_username: name, groups: ["developers"] }),
    }),
  });
  const files = { cert: fs.readFileSync(certificate), key: fs.readFileSync(key) };
  https.createServer(files, provider.callback()).listen(port, "127.0.0.1");
}

main(...process.argv.slice(2));
