// The layers, and what each may import besides its own files. oxlint.config.ts turns this table into lint rules, and
// everything that is not listed is forbidden. Only test/, bench/ and examples/ have no row.

/** What the files of one folder may import. Every entry is a glob. */
export interface Layer {
  /**
   * Files of other layers. An entry that starts with `#` is imported by that alias. The others are paths from the
   * repository's root, and are imported by a relative path.
   */
  readonly layers: readonly string[];
  readonly packages: readonly string[];
  /** More packages, which only the named subfolder may import. */
  readonly packagesIn?: Readonly<Record<string, readonly string[]>>;
}

const NODE = "node:*{,/*}";
const PROTOBUF = "@bufbuild/protobuf{,/*}";
const DRIZZLE = "drizzle-orm{,/*}";

/** The server and the workers see the interfaces of the event log and the event store, but no implementation. */
const BACKEND = [
  "#core/**",
  "#runtime/**",
  "#postgres/**",
  "#event-log/*",
  "#event-log/dead-letters/**",
  "#event-store/*",
  "#destinations/**",
];

/** The layers by folder. */
export const LAYERS: Readonly<Record<string, Layer>> = {
  // The SDK ships it, so a package must be small and pure, work in browsers and as CommonJS, and be in sdk/package.json.
  "lib/core": {
    layers: [],
    packages: ["@bufbuild/protobuf/wire", "sha256-uint8array"],
    packagesIn: { testing: [PROTOBUF] },
  },
  "lib/runtime": {
    layers: ["#core/**"],
    packages: [NODE, "@opentelemetry/*", "pino", "pino-pretty", "temporal-polyfill/global", "zod"],
  },
  "lib/postgres-client": { layers: ["#core/**"], packages: [NODE, "pg"] },
  "lib/postgres": {
    layers: ["#core/**", "#runtime/**", "#postgres-client/**"],
    packages: [NODE, DRIZZLE, "pg"],
  },
  "lib/event-log": {
    layers: ["#core/**", "#runtime/**", "#postgres/**"],
    packages: [NODE],
    packagesIn: {
      kafka: [
        "@platformatic/kafka{,/*}",
        "@platformatic/wasm-utils",
        "aws-msk-iam-sasl-signer-js",
        "kafkajs",
      ],
    },
  },
  "lib/event-store": {
    layers: ["#core/**", "#runtime/**", "#postgres/**"],
    packages: [NODE, DRIZZLE],
    packagesIn: {
      postgres: ["pg"],
      opensearch: ["@aws-sdk/credential-provider-node", "@opensearch-project/opensearch{,/*}"],
    },
  },
  "lib/destinations": {
    layers: ["#core/**", "#runtime/**", "#gen/**"],
    packages: [NODE, PROTOBUF, "aws4", "ipaddr.js"],
  },
  "lib/json-schema": {
    layers: ["#core/**"],
    packages: [PROTOBUF, "ajv", "ajv/dist/*", "ajv-formats", "re2js"],
  },

  server: {
    layers: [...BACKEND, "#json-schema/**", "#gen/**"],
    packages: [
      NODE,
      PROTOBUF,
      "@connectrpc/{connect,connect-node}{,/*}",
      "@opentelemetry/api",
      "ajv-formats/dist/*",
      "cors",
      "jose",
    ],
  },
  workers: { layers: [...BACKEND, "#postgres-client/**"], packages: [NODE] },
  serve: { layers: [...BACKEND, "server/**", "workers/**"], packages: [NODE] },
  commands: {
    layers: [...BACKEND, "#gen/**", "server/**", "workers/**"],
    packages: [NODE, PROTOBUF, "@connectrpc/connect", "jose"],
  },

  // The SDK runs in browsers too, and on the application's version of Connect, whose private modules can differ.
  // It and the CLI have a package.json of their own, so the aliases do not work in them.
  sdk: {
    layers: ["lib/core/**"],
    packages: [PROTOBUF, "@connectrpc/{connect,connect-web}", "@opentelemetry/api", "sha256-uint8array"],
  },
  "lib/frontend": { layers: ["#core/**", "#sdk/**", "#gen/**"], packages: [PROTOBUF, "@connectrpc/connect"] },
  // The CLI calls Weir only through the SDK. It connects to PostgreSQL only for outboxes.
  cli: {
    layers: [
      "sdk/**",
      "lib/core/time-units.ts",
      "lib/frontend/**",
      "lib/json-schema/**",
      "lib/postgres-client/**",
      "lib/runtime/versions/*.mjs",
    ],
    packages: [
      NODE,
      PROTOBUF,
      "@exodus/bytes/encoding-lite.js",
      "commander",
      "csv-parse{,/sync}",
      "jiti",
      "json-schema-migrate",
      "json-schema-to-typescript",
      "pg",
      "yaml",
    ],
  },
  console: {
    layers: [
      "#sdk/**",
      "#gen/**",
      "#frontend/**",
      "#core/{filter,signatures}/**",
      "#core/{openapi,scope-claims,time-units}.ts",
    ],
    packages: [
      PROTOBUF,
      "@codemirror/*",
      "@connectrpc/{connect,connect-query}",
      "@dagrejs/dagre",
      "@radix-ui/*",
      "@tanstack/*",
      "lucide-react",
      "oidc-client-ts",
      "react",
      "react-dom{,/client}",
      "uplot",
      "uplot/dist/*",
      "vite",
      "wouter{,/*}",
    ],
  },

  // It starts the server and the workers as processes.
  dev: { layers: ["#core/**", "#runtime/**"], packages: [NODE, "@bufbuild/**", "jose", "zod"] },
};
