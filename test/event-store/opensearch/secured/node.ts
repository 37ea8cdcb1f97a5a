import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { type Distribution } from "../../../../dev/search/runtime.ts";
import { createCertificate } from "../../../support/certificate.ts";
import { createServiceFolder, startLocalOpenSearch } from "../../../support/local-services.ts";

/** The login of the only user. */
export const LOGIN = { username: "weir", password: "weir-test-password" } as const;
const PASSWORD_HASH = "$2y$04$abcdefghijklmnopqrstuulAOPJnTVBWvLNeF.fPa3Apufzr3aDPi";

/** Maven has the security plugin only for this version. */
const HOME = "opensearch-3.4.0";
const PLUGIN = `${HOME}/plugins/opensearch-security`;

const SECURED: Distribution = {
  prefix: "opensearch-secured",
  title: "OpenSearch with its security plugin",
  megabytes: 183,
  home: HOME,
  pom: join(import.meta.dirname, "pom.xml"),
  goal: (folder) => [
    "dependency:unpack",
    "dependency:copy-dependencies",
    `-Dfolder=${folder}`,
    `-DoutputDirectory=${join(folder, PLUGIN)}`,
  ],
  finish(folder) {
    // The plugin extends modules for workload management, which this minimal distribution lacks.
    const descriptor = join(folder, PLUGIN, "plugin-descriptor.properties");
    writeFileSync(descriptor, readFileSync(descriptor, "utf8").replace(/^extended\.plugins=.*/m, ""));
    execFileSync("chmod", ["-R", "a+rX", folder]);
  },
};

/** Starts a node with the security plugin. Its user has the role `weir` of these lines from roles.yml, and no other. */
export async function startSecuredNode(roles: string): Promise<AsyncDisposable & { readonly url: string }> {
  await using stack = new AsyncDisposableStack();
  const { folder, remove } = createServiceFolder("weir-secured-");
  stack.defer(remove);
  const { certificate, key } = createCertificate();
  const basic = {
    http_enabled: true,
    order: 0,
    http_authenticator: { type: "basic", challenge: false },
    authentication_backend: { type: "intern" },
  };
  // The wait for the node's start asks for its health without a login.
  const security = {
    "config.yml": fileOf("config", {
      config: { dynamic: { http: { anonymous_auth_enabled: true }, authc: { basic } } },
    }),
    "internal_users.yml": fileOf("internalusers", { [LOGIN.username]: { hash: PASSWORD_HASH } }),
    "roles.yml": fileOf("roles", { starting: { cluster_permissions: ["cluster:monitor/health"] } }) + roles,
    "roles_mapping.yml": fileOf("rolesmapping", {
      weir: { users: [LOGIN.username] },
      starting: { backend_roles: ["opendistro_security_anonymous_backendrole"] },
    }),
    "action_groups.yml": fileOf("actiongroups"),
    "tenants.yml": fileOf("tenants"),
    "nodes_dn.yml": fileOf("nodesdn"),
    "allowlist.yml": fileOf("allowlist", { config: { enabled: false } }),
  };
  const { nodes, stop } = await startLocalOpenSearch(folder, {
    distribution: SECURED,
    settings: {
      "plugins.security.allow_default_init_securityindex": true,
      "plugins.security.ssl.transport.pemcert_filepath": "node.pem",
      "plugins.security.ssl.transport.pemkey_filepath": "node.key",
      "plugins.security.ssl.transport.pemtrustedcas_filepath": "node.pem",
      "plugins.security.nodes_dn": ["CN=localhost"],
    },
    configFiles: {
      "node.pem": certificate,
      "node.key": key,
      ...Object.fromEntries(
        Object.entries(security).map(([name, text]) => [`opensearch-security/${name}`, text]),
      ),
    },
  });
  stack.defer(stop);
  const owned = stack.move();
  return { url: nodes[0]!.url, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}

function fileOf(type: string, entries: object = {}): string {
  return Object.entries({ _meta: { type, config_version: 2 }, ...entries })
    .map(([name, value]) => `${name}: ${JSON.stringify(value)}\n`)
    .join("");
}
