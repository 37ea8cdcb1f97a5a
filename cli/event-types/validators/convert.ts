import { disablePatterns } from "../../../lib/json-schema/flagged-patterns.ts";
import { OMITTED, VALIDATOR } from "../../../lib/json-schema/omitted-rules.ts";
import { type StandardSchema } from "../../../sdk/schemas/schema.ts";
import { convertArkType } from "./arktype.ts";
import { addToHash, type Convert, type Json, type Omissions } from "./omissions.ts";
import { convertValibot } from "./valibot.ts";
import { convertZod } from "./zod.ts";

/** The part of https://standardschema.dev/json-schema that is used here. */
interface StandardJsonSchema {
  readonly vendor?: string;
  readonly jsonSchema?: {
    input(options: { readonly target: string; readonly libraryOptions: object }): Json;
  };
}

const LIBRARIES = new Map<string, (convert: Convert, omissions: Omissions, schema: object) => Json>([
  ["zod", convertZod],
  ["valibot", convertValibot],
  ["arktype", convertArkType],
]);

/** Returns the JSON Schema of a validator's input, which names the rules that it lacks. Throws an Error if there is none. */
export function validatorToJsonSchema(schema: StandardSchema): Json {
  const { vendor = "", jsonSchema } = schema["~standard"] as StandardJsonSchema;
  if (jsonSchema === undefined)
    throw new Error(
      "The schema lacks Standard JSON Schema. Upgrade zod (not zod/mini) or ArkType, or wrap a Valibot schema in toStandardJsonSchema from @valibot/to-json-schema.",
    );
  // An event carries the schema's input, before defaults and transforms.
  const convert: Convert = (libraryOptions) => jsonSchema.input({ target: "draft-2020-12", libraryOptions });
  const library = LIBRARIES.get(vendor);
  const rules = new Set(library ? [] : [`any rules that only ${JSON.stringify(vendor)} knows`]);
  const flagged: RegExp[] = [];
  const converted = library?.(convert, { rules, flagged }, schema) ?? convert({});
  const json = JSON.parse(JSON.stringify(converted), hashInheritedNames) as Json;
  return disablePatterns({ ...json, [OMITTED]: [...rules], [VALIDATOR]: vendor }, flagged) as Json;
}

/** A reader finds a member such as `constructor` in every object, so adding one is not harmless even if it is optional. */
function hashInheritedNames(_: string, value: Json | null): unknown {
  const names = value?.["type"] === "object" ? Object.keys(value["properties"] ?? {}) : [];
  const inherited = names.filter((name) => name in Object.prototype);
  if (inherited.length > 0) addToHash(value!, inherited.toSorted());
  return value;
}
