import { createRequire } from "node:module";
import type * as Prisma from "@prisma/client/runtime/client";

/** Node.js has it, but only the types for browsers declare it. */
declare const WebAssembly: { Module: new (bytes: Uint8Array) => object };

const SCHEMA = `
model Work {
  source String
  id     String @id
  @@map("work")
}`;

/**
 * Returns the class that `prisma generate` writes for a schema with the model `Work`. That command downloads a program.
 * `require` loads Prisma 6 or 7.
 */
export function generatePrismaClient(
  require: NodeJS.Require = createRequire(import.meta.url),
): ReturnType<typeof Prisma.getPrismaClient> {
  const clientVersion: string = require("@prisma/client/package.json").version;
  const isPrisma6 = clientVersion.startsWith("6.");
  const name = isPrisma6 ? "query_compiler_bg" : "query_compiler_fast_bg";
  const compiler = `@prisma/client/runtime/${name}.postgresql`;
  const fields = ["source", "id"].map((field) => ({ name: field, kind: "scalar", type: "String" }));
  return require("@prisma/client/runtime/client").getPrismaClient({
    clientVersion,
    engineVersion: "",
    previewFeatures: [],
    activeProvider: "postgresql",
    inlineSchema: `datasource db {\n  provider = "postgresql"\n${isPrisma6 ? '  url = env("URL")\n' : ""}}${SCHEMA}\n`,
    runtimeDataModel: { models: { Work: { fields, dbName: "work" } }, enums: {}, types: {} },
    parameterizationSchema: { strings: [], graph: "AAAA" },
    ...(isPrisma6 && {
      generator: { config: { engineType: "client" }, previewFeatures: [] },
      dirname: import.meta.dirname,
      relativePath: "",
      datasourceNames: ["db"],
      inlineDatasources: { db: { url: { fromEnvVar: "URL", value: null } } },
    }),
    compilerWasm: {
      importName: `./${name}.js`,
      getRuntime: async () => require(`${compiler}.js`),
      getQueryCompilerWasmModule: async () =>
        new WebAssembly.Module(Buffer.from(require(`${compiler}.wasm-base64.js`).wasm, "base64")),
    },
  });
}
