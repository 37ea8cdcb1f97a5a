import { spawnSync } from "node:child_process";
import {
  copyFileSync,
  cpSync,
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { LAYERS } from "../../dev/layers.ts";
import lintConfig from "../../oxlint.config.ts";

// Verifies which folders may import which folders and libraries. A temporary tree with the repository's configuration
// has a file for every pair, and the compiler and the linter must reject exactly the forbidden ones.

const root = fileURLToPath(new URL("../..", import.meta.url));

const FOLDERS = [
  "core",
  "runtime",
  "event-log",
  "postgres-client",
  "postgres",
  "event-store",
  "destinations",
  "json-schema",
  "sdk",
  "cli",
  "server",
  "workers",
  "serve",
  "commands",
  "frontend",
  "dev",
  "test",
] as const;
type Folder = (typeof FOLDERS)[number];

const pathOf = (folder: Folder): string => (existsSync(join(root, "lib", folder)) ? `lib/${folder}` : folder);

const MAY_IMPORT: Readonly<Record<Folder, readonly Folder[]>> = {
  core: [],
  runtime: ["core"],
  "event-log": ["core", "runtime", "postgres"],
  "postgres-client": ["core"],
  postgres: ["core", "runtime", "postgres-client"],
  "event-store": ["core", "runtime", "postgres"],
  destinations: ["core", "runtime", "sdk"],
  "json-schema": ["core"],
  sdk: ["core"],
  frontend: ["core", "sdk"],
  cli: ["sdk", "frontend", "json-schema", "postgres-client"],
  server: ["core", "runtime", "event-log", "postgres", "event-store", "destinations", "json-schema", "sdk"],
  workers: ["core", "runtime", "event-log", "postgres", "postgres-client", "event-store", "destinations"],
  serve: ["core", "runtime", "event-log", "postgres", "event-store", "destinations", "server", "workers"],
  commands: [
    "core",
    "runtime",
    "event-log",
    "postgres",
    "event-store",
    "destinations",
    "sdk",
    "server",
    "workers",
  ],
  dev: ["core", "runtime"],
  test: [
    "postgres-client",
    "core",
    "runtime",
    "event-log",
    "postgres",
    "event-store",
    "destinations",
    "json-schema",
    "sdk",
    "frontend",
    "cli",
    "server",
    "workers",
    "serve",
    "commands",
    "dev",
  ],
};

const PACKAGES: readonly Folder[] = ["sdk", "cli"];

const LIBRARIES: Readonly<Record<string, readonly Folder[]>> = {
  "node:fs": [
    "postgres-client",
    "cli",
    "destinations",
    "runtime",
    "event-log",
    "postgres",
    "event-store",
    "serve",
    "commands",
    "server",
    "workers",
    "dev",
  ],
  "node:fs/promises": [
    "postgres-client",
    "cli",
    "destinations",
    "runtime",
    "event-log",
    "postgres",
    "event-store",
    "serve",
    "commands",
    "server",
    "workers",
    "dev",
  ],
  fs: [],
  kafkajs: [],
  "@platformatic/kafka": [],
  pg: ["postgres-client", "postgres", "cli"],
  "@opensearch-project/opensearch": [],
  undici: [],
  "ipaddr.js": ["destinations"],
  aws4: ["destinations"],
  "drizzle-orm": ["postgres", "event-store"],
  "drizzle-orm/pg-core": ["postgres", "event-store"],
  commander: ["cli"],
  zod: ["runtime", "dev"],
  pino: ["runtime"],
  "pino-pretty": ["runtime"],
  "@opentelemetry/sdk-metrics": ["runtime"],
  "@opentelemetry/api": ["runtime", "server", "sdk"],
  "@connectrpc/connect": ["sdk", "frontend", "server", "commands"],
  // Private to Connect. The server's version is pinned, but the SDK gets the application's.
  "@connectrpc/connect/protocol": ["server"],
  "@connectrpc/connect/protocol-connect": ["server"],
  "@connectrpc/connect-web": ["sdk"],
  "@connectrpc/connect-node": ["server"],
  "@bufbuild/protobuf": [
    "sdk",
    "frontend",
    "server",
    "commands",
    "destinations",
    "json-schema",
    "cli",
    "dev",
  ],
  "@bufbuild/protobuf/wkt": [
    "sdk",
    "frontend",
    "server",
    "commands",
    "destinations",
    "json-schema",
    "cli",
    "dev",
  ],
  "@bufbuild/protobuf/wire": [
    "core",
    "sdk",
    "frontend",
    "server",
    "commands",
    "destinations",
    "json-schema",
    "cli",
    "dev",
  ],
  "sha256-uint8array": ["core", "sdk"],
  jose: ["server", "commands", "dev"],
  cors: ["server"],
  ajv: ["json-schema"],
  vitest: [],
  yaml: ["cli"],
};

/** The ways to import from a folder: our convention, and what someone might try instead. */
function specifiers(from: Folder, to: Folder): readonly string[] {
  const path = relative(pathOf(from), pathOf(to));
  if (to === "sdk") return ["#gen/x.ts", `${path}/gen/x.ts`];
  return `#${to}/*` in imports ? [`#${to}/x.ts`, `${path}/x.ts`] : [`${path}/x.ts`];
}

const { imports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as {
  readonly imports: object;
};

let tree: string;
beforeAll(() => {
  tree = mkdtempSync(join(tmpdir(), "weir-imports-"));
  for (const file of ["package.json", "tsconfig.base.json", "tsconfig.json"]) {
    copyFileSync(join(root, file), join(tree, file));
  }
  // The compiler's cache is in node_modules, so the tree needs its own.
  mkdirSync(join(tree, "node_modules"));
  symlinkSync(join(root, "node_modules/@types"), join(tree, "node_modules/@types"));
  write(
    ".oxlintrc.json",
    JSON.stringify({ ...lintConfig, options: { ...lintConfig.options, typeAware: false } }),
  );
  for (const folder of FOLDERS.map(pathOf)) {
    mkdirSync(join(tree, folder), { recursive: true });
    cpSync(join(root, folder, "tsconfig.json"), join(tree, folder, "tsconfig.json"));
    write(`${folder}/x.ts`, "export const x = 1;\n");
  }
  write("sdk/gen/x.ts", "export const x = 1;\n");
});
afterAll(() => rmSync(tree, { recursive: true, force: true }));

function write(path: string, text: string): void {
  mkdirSync(join(tree, path, ".."), { recursive: true });
  writeFileSync(join(tree, path), text);
}

/** Returns the compiler's errors for the whole tree, as `file code`. */
function compile(): readonly string[] {
  // Build one project at a time. A forbidden file is emitted by both its own project and the importing one, and a third
  // project could read it while it is empty (an intermittent TS2306).
  const args = ["-b", "--builders", "1", "--pretty", "false"];
  const { stdout } = spawnSync(join(root, "node_modules/.bin/tsc"), args, { cwd: tree, encoding: "utf8" });
  return [...stdout.matchAll(/^(\S+)\(\d+,\d+\): error (TS\d+)/gm)].map(
    ([, file, code]) => `${file} ${code}`,
  );
}

/** Returns the linter's errors for the whole tree, as `file rule`. */
function lint(): readonly string[] {
  const { stdout } = spawnSync(join(root, "node_modules/.bin/oxlint"), ["--format", "unix"], {
    cwd: tree,
    encoding: "utf8",
  });
  return [...stdout.matchAll(/^(\S+?):\d+:\d+: .*\/\w+\(([\w-]+)\)\]$/gm)].map(
    ([, file, rule]) => `${file} ${rule}`,
  );
}

const PAIRS = FOLDERS.flatMap((from) =>
  FOLDERS.filter((to) => to !== from).flatMap((to) =>
    specifiers(from, to).map((specifier) => ({
      from,
      to,
      specifier,
      allowed: MAY_IMPORT[from].includes(to),
    })),
  ),
);
/** The compiler allows transitive imports, so only the linter catches those. */
const isReachable = ({ from, to }: { readonly from: Folder; readonly to: Folder }): boolean =>
  MAY_IMPORT[from].some((near) => near === to || isReachable({ from: near, to }));
const isByName = ({ specifier }: (typeof PAIRS)[number]): boolean => specifier.startsWith("#");
const fileOf = (pair: (typeof PAIRS)[number]): string =>
  `${pathOf(pair.from)}/to-${pair.to}-by-${isByName(pair) ? "name" : "path"}.ts`;

/** Our convention: import by name if there is one, except in tests and in packages, which have their own package.json. */
const followsConvention = (pair: (typeof PAIRS)[number]): boolean =>
  pair.from === "test" ||
  specifiers(pair.from, pair.to).length === 1 ||
  isByName(pair) !== PACKAGES.includes(pair.from);

it("every folder of the product is a layer", () => {
  const folders = globSync("{,lib/}*/tsconfig.json", { cwd: root }).map(dirname);
  expect(folders.filter((folder) => !(folder in LAYERS)).toSorted()).toEqual(["bench", "examples", "test"]);
});

describe("between folders", () => {
  let compiled: readonly string[];
  let linted: readonly string[];
  beforeAll(() => {
    // Two separate runs, because the compiler reports a forbidden file only at its first importer.
    compiled = [true, false].flatMap((byName) => {
      const pairs = PAIRS.filter((pair) => isByName(pair) === byName);
      for (const pair of pairs) write(fileOf(pair), `export { x } from "${pair.specifier}";\n`);
      const errors = compile();
      for (const pair of pairs) rmSync(join(tree, fileOf(pair)));
      return errors;
    });
    for (const pair of PAIRS) write(fileOf(pair), `export { x } from "${pair.specifier}";\n`);
    linted = lint();
    for (const pair of PAIRS) rmSync(join(tree, fileOf(pair)));
  }, 120_000);

  it("has both allowed and forbidden pairs", () => {
    expect(PAIRS.filter((pair) => pair.allowed).length).toBeGreaterThan(25);
    expect(PAIRS.filter((pair) => !pair.allowed).length).toBeGreaterThan(60);
  });

  it.each(PAIRS.filter((pair) => !isReachable(pair)))("the compiler rejects $specifier in $from", (pair) => {
    // TS6307: not in a project that this one references.
    expect(compiled).toContain(`${fileOf(pair)} TS6307`);
  });

  it.each(PAIRS.filter((pair) => !pair.allowed))("the linter rejects $specifier in $from", (pair) => {
    expect(linted).toContain(`${fileOf(pair)} no-restricted-imports`);
  });

  it("the compiler accepts all others", () => {
    const files = PAIRS.filter((pair) => pair.allowed).map(fileOf);
    expect(compiled.filter((error) => files.some((file) => error.startsWith(`${file} `)))).toEqual([]);
  });

  it("the linter accepts all others that follow our convention", () => {
    const files = PAIRS.filter((pair) => pair.allowed && followsConvention(pair)).map(fileOf);
    expect(files.length).toBeGreaterThan(20);
    expect(linted.filter((error) => files.some((file) => error.startsWith(`${file} `)))).toEqual([]);
  });
});

describe("libraries", () => {
  const USES = FOLDERS.filter((folder) => folder !== "test").flatMap((folder) =>
    Object.entries(LIBRARIES).map(([library, owners], index) => ({
      folder,
      library,
      file: `${pathOf(folder)}/library-${index}.ts`,
      allowed: owners.includes(folder),
    })),
  );
  const FORMS = [
    (library: string) => `export * from "${library}";\n`,
    (library: string) => `import type { x } from "${library}";\nexport type X = typeof x;\n`,
    (library: string) => `export const x = await import("${library}");\n`,
  ];
  let linted: readonly string[];
  beforeAll(() => {
    USES.forEach(({ file, library }, index) => write(file, FORMS[index % FORMS.length]?.(library) ?? ""));
    linted = lint();
    for (const { file } of USES) rmSync(join(tree, file));
  }, 60_000);

  it.each(USES)("$library in $folder: $allowed", ({ file, allowed }) => {
    expect(linted.includes(`${file} no-restricted-imports`)).toBe(!allowed);
  });
});

describe("globals and other restrictions", () => {
  const FILES: Readonly<Record<string, string>> = {
    "lib/core/reads-process.ts": "export const x: unknown = process.pid;\n",
    "lib/core/fetches.ts": "export const x: unknown = fetch;\n",
    "lib/core/waits.ts": "export const x: unknown = setTimeout;\n",
    "lib/core/buffers.ts": "export const x: unknown = Buffer;\n",
    "lib/core/filter/imports-core.ts": 'export { x } from "../x.ts";\n',
    "lib/core/filter/imports-kafka.ts": 'export { x } from "../../event-log/x.ts";\n',
    "lib/core/filter/imports-node.ts": 'export * from "node:fs";\n',
    "console/src/imports-filter.ts": 'export * from "#core/filter/parse.ts";\n',
    "console/src/imports-core.ts": 'export { x } from "#core/x.ts";\n',
    "console/src/imports-server.ts": 'export { x } from "../../server/x.ts";\n',
    "sdk/buffers.ts": "export const x: unknown = Buffer;\n",
    "lib/event-log/reads-environment.ts": "export const x: unknown = process.env;\n",
    "lib/runtime/config.ts": "export const x: unknown = process.env;\n",
    "server/imports-planner.ts": 'export * from "#event-store/postgres/search/planner/plan.ts";\n',
    "workers/imports-store.ts": 'export * from "#event-store/postgres/index.ts";\n',
    "workers/imports-cluster.ts": 'export * from "#event-store/opensearch/cluster.ts";\n',
    "lib/event-store/postgres/imports-client.ts": 'export * from "@opensearch-project/opensearch";\n',
    "lib/event-store/opensearch/imports-client.ts": 'export * from "@opensearch-project/opensearch";\n',
    "server/imports-kafka.ts": 'export * from "#event-log/kafka/client.ts";\n',
    "workers/imports-kafka.ts": 'export * from "#event-log/kafka/admin/topics.ts";\n',
    "server/imports-postgres-log.ts": 'export * from "#event-log/postgres/index.ts";\n',
    "workers/imports-postgres-log.ts": 'export * from "#event-log/postgres/index.ts";\n',
    "lib/event-log/postgres/imports-client.ts": 'export * from "kafkajs";\n',
    "lib/event-log/kafka/admin/imports-client.ts": 'export * from "kafkajs";\n',
    "serve/imports-kafka.ts": 'export * from "#event-log/kafka/client.ts";\n',
    "server/a/b/c/d/imports-workers.ts": 'export { x } from "../../../../../workers/x.ts";\n',
    "server/prints.ts": 'console.log("x");\nexport {};\n',
  };
  let errors: readonly string[];
  beforeAll(() => {
    for (const [path, text] of Object.entries(FILES)) write(path, text);
    errors = [...compile(), ...lint()];
  }, 60_000);

  it.each([
    ["lib/core/reads-process.ts", "TS2591"],
    ["lib/core/fetches.ts", "TS2304"],
    ["lib/core/waits.ts", "TS2304"],
    ["lib/core/buffers.ts", "TS2591"],
    ["lib/core/filter/imports-kafka.ts", "no-restricted-imports"],
    ["lib/core/filter/imports-node.ts", "no-restricted-imports"],
    ["console/src/imports-core.ts", "no-restricted-imports"],
    ["console/src/imports-server.ts", "no-restricted-imports"],
    ["sdk/buffers.ts", "TS2591"],
    ["lib/event-log/reads-environment.ts", "no-process-env"],
    ["server/imports-planner.ts", "no-restricted-imports"],
    ["workers/imports-store.ts", "no-restricted-imports"],
    ["workers/imports-cluster.ts", "no-restricted-imports"],
    ["lib/event-store/postgres/imports-client.ts", "no-restricted-imports"],
    ["server/imports-kafka.ts", "no-restricted-imports"],
    ["workers/imports-kafka.ts", "no-restricted-imports"],
    ["server/imports-postgres-log.ts", "no-restricted-imports"],
    ["workers/imports-postgres-log.ts", "no-restricted-imports"],
    ["lib/event-log/postgres/imports-client.ts", "no-restricted-imports"],
    ["serve/imports-kafka.ts", "no-restricted-imports"],
    ["server/a/b/c/d/imports-workers.ts", "no-restricted-imports"],
    ["server/prints.ts", "no-console"],
  ])("%s is rejected with %s", (file, rule) => {
    expect(errors).toContain(`${file} ${rule}`);
  });

  it("a subfolder of core may import core", () => {
    expect(errors.filter((error) => error.startsWith("lib/core/filter/imports-core.ts "))).toEqual([]);
  });

  it("the console may import the filter code of core", () => {
    expect(errors.filter((error) => error.startsWith("console/src/imports-filter.ts "))).toEqual([]);
  });

  it("the OpenSearch store and the Kafka log may import their clients", () => {
    expect(errors).not.toContain("lib/event-log/kafka/admin/imports-client.ts no-restricted-imports");
    expect(errors).not.toContain("lib/event-store/opensearch/imports-client.ts no-restricted-imports");
  });

  it("only lib/runtime/config.ts reads the environment", () => {
    expect(errors.filter((error) => error.startsWith("lib/runtime/config.ts "))).toEqual([]);
  });
});
