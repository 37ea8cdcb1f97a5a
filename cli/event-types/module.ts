import { resolve } from "node:path";

import { OMITTED } from "../../lib/json-schema/omitted-rules.ts";
import { messageToJsonSchema } from "../../lib/json-schema/protobuf.ts";
import { checkSchemas, type EventSchemas } from "../../sdk/schemas/schema.ts";
import { invalidFile, isFolder } from "../files/documents.ts";
import { type Definition, toDefinition } from "./definition.ts";
import { validatorToJsonSchema } from "./validators/convert.ts";

/** A type of a module. */
export interface ModuleDefinition extends Definition {
  /** The rules of its schema that JSON Schema cannot express, such as "the pattern /a/i". */
  readonly omitted?: readonly string[];
}

/** Whether a path names a JavaScript or TypeScript module. */
export function isModule(path: string): boolean {
  return /\.[cm]?[jt]s$/.test(path) && !isFolder(path);
}

/** Runs a module, and converts the SDK's `schemas` that it exports. Throws a UsageError that says what is wrong with it. */
export async function readModule(path: string): Promise<readonly ModuleDefinition[]> {
  const schemas = await importSchemas(path).catch((error: Error) => {
    throw invalidFile(path, error.message.split("\n", 1));
  });
  return Object.entries(schemas).map(([type, schema]) => {
    try {
      const json = "~standard" in schema ? validatorToJsonSchema(schema) : messageToJsonSchema(schema);
      return { ...toDefinition({ type, schema: json }), omitted: (json[OMITTED] ?? []) as string[] };
    } catch (error) {
      throw invalidFile(path, [`${type}: ${(error as Error).message}`]);
    }
  });
}

async function importSchemas(path: string): Promise<EventSchemas> {
  // Node.js itself cannot run what protoc-gen-es writes by default: enums, and imports without an extension.
  const { createJiti } = await import("jiti");
  const jiti = createJiti(resolve(path), { fsCache: false, moduleCache: false, tsconfigPaths: true });
  const { schemas } = await jiti.import<{ readonly schemas?: unknown }>(resolve(path));
  checkSchemas(schemas);
  if (schemas === undefined) throw new Error("Export the map of event types: export const schemas = { … }");
  return schemas;
}
