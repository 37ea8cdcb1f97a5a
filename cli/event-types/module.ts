import { resolve } from "node:path";

import { disablePatterns } from "../../lib/json-schema/flagged-patterns.ts";
import { COMPUTED_DEFAULT, OMITTED, OMITTED_HERE } from "../../lib/json-schema/omitted-rules.ts";
import { messageToJsonSchema } from "../../lib/json-schema/protobuf.ts";
import { checkSchemas, type EventSchema, type EventSchemas } from "../../sdk/schemas/schema.ts";
import { invalidFile, isFolder } from "../files/documents.ts";
import { type Definition, toDefinition } from "./definition.ts";
import { checksOf, omittedRulesOf, type ZodPart } from "./zod-rules.ts";

/** The part of https://standardschema.dev/json-schema that is used here. */
interface StandardJsonSchema {
  readonly vendor?: string;
  readonly jsonSchema?: {
    input(options: { readonly target: string; readonly libraryOptions: object }): object;
  };
}

/** A part of a schema that zod cannot convert. */
interface Unrepresentable {
  readonly zodSchema: { readonly def: { readonly type: string; readonly coerce?: boolean } };
  readonly path: readonly (string | number)[];
  readonly message: string;
}

/** A step of a pipe that Valibot has tried to convert. */
interface ValibotStep {
  readonly valibotAction: { readonly type: string; readonly requirement?: unknown };
  readonly jsonSchema: object;
  readonly errors: readonly string[] | undefined;
}

/** A type of a module. */
export interface ModuleDefinition extends Definition {
  /** The rules of its schema that JSON Schema cannot express, such as "the pattern /a/i". */
  readonly omitted?: readonly string[];
}

/** The JSON that carries a value for `z.coerce`. */
const COERCED: Readonly<Record<string, object>> = {
  date: { type: "string", format: "date-time" },
  bigint: { type: ["integer", "string"], pattern: "^-?[0-9]+$" },
};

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
      const omitted = new Set<string>();
      return { ...toDefinition({ type, schema: toJsonSchema(schema, omitted) }), omitted: [...omitted] };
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

/** Adds to `omitted` each rule that the result lacks. */
function toJsonSchema(schema: EventSchema, omitted: Set<string>): unknown {
  if (!("~standard" in schema)) return messageToJsonSchema(schema);
  const { vendor = "", jsonSchema } = schema["~standard"] as StandardJsonSchema;
  const flagged: RegExp[] = [];
  function omitPattern(pattern: RegExp): void {
    flagged.push(pattern);
    omitted.add(`the pattern ${String(pattern)}`);
  }
  const options: Readonly<Record<string, object>> = {
    zod: {
      unrepresentable: convertCoerced,
      override(part: {
        readonly zodSchema: ZodPart;
        readonly jsonSchema: Record<string, unknown>;
        readonly path: readonly unknown[];
      }): void {
        const { zodSchema, jsonSchema: converted } = part;
        for (const { pattern } of checksOf(zodSchema)) if (hasFlags(pattern)) omitPattern(pattern);
        const rules = omittedRulesOf(zodSchema);
        for (const rule of rules) omitted.add(rule);
        if (rules.includes(COMPUTED_DEFAULT)) delete converted["default"];
        // zod merges the objects of an intersection only if it knows all their keywords.
        if (zodSchema["_zod"].def.type === "object" && part.path.includes("allOf")) return;
        const inherited = (converted[OMITTED_HERE] ?? []) as string[];
        if (rules.length > 0) converted[OMITTED_HERE] = [...new Set([...inherited, ...rules])].toSorted();
      },
    },
    valibot: {
      overrideAction({
        valibotAction: { type, requirement },
        jsonSchema: converted,
        errors,
      }: ValibotStep): object | undefined {
        if (errors === undefined) return undefined;
        if (hasFlags(requirement)) omitPattern(requirement);
        else omitted.add(`the action "${type}"`);
        return converted;
      },
    },
    arktype: {
      fallback: {
        predicate({ base }: { readonly base: object }): object {
          omitted.add("a predicate");
          return base;
        },
      },
    },
  };
  // An event carries the schema's input, before defaults and transforms.
  if (jsonSchema !== undefined) {
    const converted = jsonSchema.input({ target: "draft-2020-12", libraryOptions: options[vendor] ?? {} });
    return disablePatterns({ ...converted, [OMITTED]: [...omitted] }, flagged);
  }
  throw new Error(
    "The schema lacks Standard JSON Schema. Upgrade zod (not zod/mini) or ArkType, or wrap a Valibot schema in toStandardJsonSchema from @valibot/to-json-schema.",
  );
}

/** Whether a value is a regular expression that can reject more without its flags. */
function hasFlags(value: unknown): value is RegExp {
  return value instanceof RegExp && /[imsv]/.test(value.flags);
}

function convertCoerced({ zodSchema: { def }, path, message }: Unrepresentable): object {
  const schema = COERCED[def.type];
  if (schema !== undefined && def.coerce) return schema;
  const remedy = schema === undefined ? "Use a type that JSON has." : `Use z.coerce.${def.type}().`;
  throw new Error(`${message}, at ${["#", ...path].join("/")}. ${remedy}`);
}
