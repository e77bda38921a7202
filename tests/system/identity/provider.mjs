// A real OpenID provider, which gives JWT access tokens for client credentials.
//
//   node provider.mjs SETTINGS.json
//
// provider.py writes the settings. The first signing key signs, and all are published.
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { createRequire } from "node:module";

// Unlike `import`, this finds packages by NODE_PATH.
const { Provider } = createRequire(import.meta.url)("oidc-provider");
const settings = JSON.parse(readFileSync(process.argv[2], "utf8"));
const [{ alg, kid }] = settings.signing_keys;

const provider = new Provider(settings.url, {
  jwks: { keys: settings.signing_keys },
  clientDefaults: { id_token_signed_response_alg: alg },
  clients: [
    {
      client_id: settings.client_id,
      client_secret: settings.client_secret,
      grant_types: ["client_credentials"],
      redirect_uris: [],
      response_types: [],
    },
  ],
  ttl: { ClientCredentials: settings.lifetime_s },
  features: {
    clientCredentials: { enabled: true },
    devInteractions: { enabled: false },
    resourceIndicators: {
      defaultResource: () => `https://${settings.audience}`,
      getResourceServerInfo: () => ({
        scope: "",
        audience: settings.audience,
        accessTokenFormat: "jwt",
        jwt: { sign: { alg, kid } },
      }),
    },
  },
});

const { hostname, port } = new URL(settings.url);
const pem = readFileSync(settings.certificate);
createServer({ cert: pem, key: pem }, provider.callback()).listen(
  Number(port),
  hostname,
);
