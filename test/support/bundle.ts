import { copyFileSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { build, type Plugin } from "vite";

import { SCRIPTS } from "./process.ts";

const ROOT = join(import.meta.dirname, "../..");

/**
 * The libraries with many modules that most processes load. The others are loaded from node_modules. That must include
 * the Kafka client: it loads its codecs from there, and their errors would not be instances of the bundle's classes.
 */
const INLINED = [
  "zod",
  "commander",
  /^ajv/,
  "jose",
  "drizzle-orm",
  /^(pg|postgres-)/,
  "@bufbuild/protobuf",
  /^@connectrpc\//,
  /^@opentelemetry\/(api|core|resources|sdk-metrics|semantic-conventions|exporter-prometheus)$/,
];

/** The scripts that tests start, directly or with the `weir` command. */
const BUNDLED = {
  ...SCRIPTS,
  doctor: "commands/doctor/main.ts",
  restore: "commands/restores/main.ts",
  retention: "commands/retention/main.ts",
  keys: "commands/keys/main.ts",
};

/** What cli/weir.mjs does after its checks. */
const WEIR = 'process.exitCode = await load("./cli.cjs").main(process.argv.slice(2));';

/** CommonJS has no top-level `await`, so this moves what follows a script's imports into a function. */
const wrapScripts: Plugin = {
  name: "wrap-scripts",
  transform: {
    filter: { id: Object.values(BUNDLED).map((script) => `**/${script}`) },
    handler: (code) => code.replace(/^(.*\bfrom "[^"]+";\n)(.*)$/s, "$1void (async () => {\n$2\n})();"),
  },
};

/** Makes commands such as `weir doctor` run their scripts from the bundle. */
function redirectScripts(folder: string): Plugin {
  const paths = Object.entries(BUNDLED).map(([name, script]) => [script, join(folder, `${name}.mjs`)]);
  const lookUp = `${JSON.stringify(Object.fromEntries(paths))}[script]`;
  return {
    name: "redirect-scripts",
    transform: {
      filter: { id: "**/cli/platform/exec.ts" },
      handler: (code) =>
        code.replace("fileURLToPath(new URL(script, ROOT))", (source) => `${lookUp} ?? ${source}`),
    },
  };
}

/** The bundler follows calls of the global `require`, but not of one that a module creates. */
const inlineDrizzle: Plugin = {
  name: "inline-drizzle",
  transform: {
    filter: { id: /postgres\/db\/drizzle\.ts$/ },
    handler: (code) => code.replace(/^const require = .*/m, ""),
  },
};

/** Lets a module find the files beside its source. */
const keepLocations: Plugin = {
  name: "keep-locations",
  transform: {
    filter: { code: "import.meta." },
    handler(code, filename) {
      const meta = { url: pathToFileURL(filename).href, dirname: dirname(filename), filename };
      return code.replaceAll(/import\.meta(?=\.(url|dirname|filename)\b)/g, `(${JSON.stringify(meta)})`);
    },
  },
};

/**
 * Writes each of {@link BUNDLED} to `NAME.mjs` in a new folder, and the `weir` command to `weir.mjs`. From the
 * sources, Node.js spends most of a start on resolving and linking up to a thousand modules, even with its compile cache.
 * The code itself is in CommonJS chunks, because only for those can load-chunk.mjs keep a complete cache.
 */
export async function bundleProcesses(folder: string): Promise<void> {
  await build({
    root: ROOT,
    configFile: false,
    logLevel: "error",
    plugins: [inlineDrizzle, keepLocations, wrapScripts, redirectScripts(folder)],
    ssr: { noExternal: INLINED },
    build: {
      ssr: true,
      outDir: folder,
      target: "esnext",
      rolldownOptions: {
        input: { ...BUNDLED, cli: "cli/main.ts" },
        treeshake: false,
        output: {
          format: "cjs",
          entryFileNames: "[name].cjs",
          chunkFileNames: "[name]-[hash].cjs",
          dynamicImportInCjs: false,
          keepNames: true,
        },
      },
    },
  });
  const write = (name: string, code: string): void =>
    writeFileSync(join(folder, `${name}.mjs`), `import { load } from "./load-chunk.mjs";\n${code}\n`);
  for (const name of Object.keys(BUNDLED)) write(name, `load("./${name}.cjs");`);
  write("weir", WEIR);
  copyFileSync(join(import.meta.dirname, "load-chunk.mjs"), join(folder, "load-chunk.mjs"));
  symlinkSync(join(ROOT, "node_modules"), join(folder, "node_modules"));
}
