import { COMPUTED_DEFAULT, HASH, OMITTED_HERE } from "../../../lib/json-schema/omitted-rules.ts";
import { ACCEPTS } from "../../../lib/json-schema/validator-input.ts";
import {
  addToHash,
  type Convert,
  hasKeywords,
  isJson,
  type Json,
  jsonOf,
  METADATA,
  type Omissions,
  omitIfFlagged,
  reachableFrom,
  varies,
} from "./omissions.ts";

/** A schema of zod, or one of its checks. A string format is its own first check. */
interface Part {
  readonly _zod: { readonly def: Definition; readonly innerType?: Part };
}

interface Definition {
  readonly type?: string;
  readonly check?: string;
  readonly checks?: readonly Part[];
  readonly coerce?: boolean;
  readonly format?: string;
  readonly pattern?: RegExp;
  readonly defaultValue?: unknown;
  readonly catchValue?: () => unknown;
  readonly in?: Part;
  readonly keyType?: Part;
  readonly valueType?: Part;
  readonly partial?: boolean;
  readonly mode?: string;
  readonly when?: () => boolean;
  readonly innerType?: Part;
  readonly left?: Part;
  readonly right?: Part;
  readonly options?: readonly Part[];
  readonly values?: readonly unknown[];
  readonly entries?: object;
}

/** What zod tells its hooks about the schema that it is converting. */
interface Visit {
  readonly zodSchema: Part;
  readonly jsonSchema: Json;
  readonly path: readonly (string | number)[];
  readonly message: string;
}

/** The types that Weir knows. Any other counts as omitted. */
const KNOWN = new Set(
  `string number boolean null any unknown never enum literal template_literal date bigint array tuple object record union
  intersection lazy optional nonoptional nullable readonly default prefault catch pipe success custom`.split(
    /\s+/,
  ),
);
/** The checks that zod converts, for each type. Any other counts as omitted. */
const EXPRESSED: Readonly<Record<string, RegExp>> = {
  number: /^(greater_than|less_than|multiple_of|number_format)$/,
  string: /^(min_length|max_length|length_equals|string_format)$/,
  array: /^(min_length|max_length|length_equals)$/,
};
/** What the definition of a format without a pattern can have, if the format's name says all that it checks. */
const PLAIN_FORMAT = /^(type|check|checks|format|abort|error)$/;
/** The members of a definition that hold the schemas which zod converts by themselves. */
const CONVERTED = /^(checks|innerType|shape|catchall|element|items|rest|options|left|right|valueType)$/;
/** The source text of the `when` that zod itself gives to each limit of a length. */
const BUILT_IN_WHEN = /nullish\(val\) && (val\.length !== undefined|typeof val\.length === "number")/;

/** The JSON that carries a value for `z.coerce`. */
const COERCED: Readonly<Record<string, Json>> = {
  date: { type: "string", format: "date-time" },
  bigint: { type: ["integer", "string"], pattern: "^-?[0-9]+$" },
};
/** The JSON that `z.coerce` reads. For other types, it reads anything. */
const COERCIBLE: Readonly<Record<string, Json>> = {
  date: { type: ["string", "number", "boolean", "null", "array"], format: "date-time" },
  number: { type: ["string", "number", "boolean", "null", "array"] },
  bigint: {
    type: ["string", "integer", "boolean", "array"],
    pattern: String.raw`^\s*([+-]?\d*|0[a-zA-Z]\w+)\s*$`,
  },
};

/** Converts a schema of zod, and records what the result lacks. */
export function convertZod(convert: Convert, omissions: Omissions): Json {
  const unplaced: Json = {};
  function override({ zodSchema, jsonSchema, path }: Visit): void {
    const { def } = zodSchema["_zod"];
    const checks = checksOf(zodSchema);
    for (const { pattern } of checks) omitIfFlagged(omissions, pattern);
    keepLastFormat(jsonSchema, checks);
    const rules = [...checks.flatMap((each) => rulesOfCheck(each, def)), ...rulesOfType(def)];
    const all = [...rules, ...droppedRulesOf(def, checks)];
    for (const rule of all) omissions.rules.add(rule);
    if (rules.includes(COMPUTED_DEFAULT)) delete jsonSchema["default"];
    // zod merges the objects of an intersection only if it knows all their keywords.
    const json = def.type === "object" && path.includes("allOf") ? unplaced : jsonSchema;
    // zod leaves out the default of whatever contains a transform.
    const hidesDefault = "defaultValue" in def && (HASH in json || !("default" in json));
    if (all.length > 0 || hidesDefault) addToHash(json, omittedPartOf(def, checks), open);
    const details = detailsOf(def, checks);
    if (details.length > 0) addToHash(json, details, open);
    if (hasKeywords(metadataOf(zodSchema))) {
      omissions.rules.add(METADATA);
      addToHash(json, zodSchema, open);
    }
    if (json === unplaced) return;
    const inherited = (json[OMITTED_HERE] ?? []) as string[];
    if (rules.length > 0) json[OMITTED_HERE] = [...new Set([...inherited, ...rules])].toSorted();
    const accepts = inputOf(def, checks);
    if (accepts !== undefined) json[ACCEPTS] = accepts;
  }
  const root = convert({ unrepresentable, override });
  if (HASH in unplaced) addToHash(root, unplaced, open);
  return root;
}

/** Since 4.7, zod leaves these out of `format`. Without this, upgrading zod would look like a change of the schema. */
function keepLastFormat(json: Json, checks: readonly Definition[]): void {
  const { format = "" } = checks.findLast(({ check }) => check === "string_format") ?? {};
  if (format === "regex") delete json["format"];
  else if (/^(starts_with|ends_with|includes|lowercase|uppercase)$/.test(format)) json["format"] = format;
}

function unrepresentable({ zodSchema, path, message }: Visit): Json {
  const { type = "", coerce, defaultValue } = zodSchema["_zod"].def;
  if (/^(custom|transform|catch)$/.test(type)) return {};
  if (defaultValue !== undefined) return { default: JSON.parse(jsonOf(defaultValue)!) };
  const schema = COERCED[type];
  if (schema !== undefined && coerce) return schema;
  const remedy = schema === undefined ? "Use a type that JSON has." : `Use z.coerce.${type}().`;
  throw new Error(`${message}, at ${["#", ...path].join("/")}. ${remedy}`);
}

/** The definitions of a schema's checks, without those that only describe it. */
function checksOf(schema: Part): readonly Definition[] {
  const parts = [schema, ...(schema["_zod"].def.checks ?? [])];
  return parts
    .map((each) => each["_zod"].def)
    .filter(({ check = "meta" }) => !/^(describe|meta)$/.test(check));
}

function metadataOf(schema: Part): unknown {
  // All copies of zod share this registry, and the parts of zod/mini have no method that reads it.
  return (Reflect.get(globalThis, "__zod_globalRegistry") as WeakMap<Part, unknown> | undefined)?.get(schema);
}

/** What is fully known of a schema, but has no keyword. It is hashed without being an omitted rule. */
function detailsOf(def: Definition, checks: readonly Definition[]): readonly unknown[] {
  const details: unknown[] = checks.flatMap(({ pattern }) =>
    /[uy]/.test(pattern?.flags ?? "") ? [pattern] : [],
  );
  // Unlike a default, it is parsed.
  if (def.type === "prefault") details.push(def.type);
  if (!varies(() => def.defaultValue) && !isJson(def.defaultValue)) details.push(def.defaultValue);
  // The first option that matches wins. A comparison sees the order only among options of the same JSON type.
  const options = def.options?.map(readersOf) ?? [];
  if (options.flat().some(suppliesValue))
    details.push(options.map((all) => all.map(({ type, values, entries }) => [type, values, entries])));
  // Unlike `z.record`, `z.partialRecord` gives a missing key no default.
  if (def.partial && readersOf(def.valueType!).some(suppliesValue)) details.push("partial");
  return details;
}

function suppliesValue({ type, coerce }: Definition): boolean {
  return coerce || /^(catch|default|prefault|transform|success)$/.test(type!);
}

/** The definitions of a schema and of those to which it hands the whole value. */
function readersOf(schema: Part): readonly Definition[] {
  return reachableFrom(schema, ({ _zod: { def, innerType } }) => [
    def.innerType ?? innerType,
    def.in,
    def.left,
    def.right,
    ...(def.options ?? []),
  ]).map((each) => each["_zod"].def);
}

/** Whether a check that has a keyword may be skipped. */
function isConditional({ check, when }: Definition): boolean {
  return check !== "custom" && when !== undefined && !BUILT_IN_WHEN.test(String(when));
}

function rulesOfCheck(definition: Definition, { type = "" }: Definition): readonly string[] {
  const { check, format, pattern } = definition;
  if (check === "custom") return ["a refinement"];
  if (check === "overwrite") return ["a transform"];
  if (!EXPRESSED[type]?.test(check!)) return [`the check "${check}"`];
  const options = check === "string_format" && pattern === undefined ? Object.keys(definition) : [];
  return options.filter((key) => !PLAIN_FORMAT.test(key)).map((key) => `the option "${key}" of ${format}`);
}

function rulesOfType(def: Definition): readonly string[] {
  const { type = "" } = def;
  const rules: string[] = [];
  if (type === "pipe" || type === "success") rules.push("a transform");
  if (type === "catch") rules.push("a fallback for invalid values");
  // A date or a bigint is converted to the JSON that carries it.
  if (def.coerce && !(type in COERCED)) rules.push("a coercion");
  if (varies(() => defaultOf(def))) rules.push(COMPUTED_DEFAULT);
  return rules;
}

/** The rules that only the hash stands for. Weir 0.8 did not name them at their value, so doing that would look like a change. */
function droppedRulesOf({ type = "", keyType, mode }: Definition, checks: readonly Definition[]): string[] {
  // A string keeps all its patterns, but only its last format.
  const formats = checks.filter(({ check }) => check === "string_format").slice(0, -1);
  const rules = formats.filter(({ pattern }) => !pattern).map(({ format }) => `the format "${format}"`);
  if (checks.some(isConditional)) rules.push('the option "when"');
  if (!KNOWN.has(type)) rules.push(`the type "${type}"`);
  const hasPlainKeys = /^(string|enum|literal|template_literal)$/.test(
    keyType?.["_zod"].def.type ?? "string",
  );
  if (!hasPlainKeys || mode === "loose") rules.push("a rule for keys");
  return rules;
}

/** A schema's definition without what its JSON Schema shows, so that a change to that is judged as usual. */
function omittedPartOf(def: Definition, checks: readonly Definition[]): unknown {
  // Of a pipe, the first side that is not a transform is converted.
  const side = isPreprocessed(def) ? "out" : "in";
  const own = Object.entries(withoutMessages(def)).filter(([key]) => !CONVERTED.test(key) && key !== side);
  const firstChange = checks.findIndex(({ check }) => check === "overwrite");
  const omitted = checks.filter(
    (each, index) =>
      rulesOfCheck(each, def).length > 0 ||
      isConditional(each) ||
      (each.check === "string_format" && each.pattern === undefined) ||
      (firstChange !== -1 && index > firstChange),
  );
  // A format is a check too, and `omitted` has it if it matters.
  return [
    def.check === undefined ? Object.fromEntries(own) : { type: def.type },
    omitted.map(withoutMessages),
  ];
}

/** What a schema accepts, if that is more than its JSON Schema says. */
function inputOf(def: Definition, checks: readonly Definition[]): Json | true | undefined {
  const { type = "" } = def;
  if (type === "catch" || type === "success" || isPreprocessed(def)) return true;
  if (def.coerce) return COERCIBLE[type] ?? true;
  if (def.mode === "loose") return { type: "object" };
  // The checks after a transform, such as trimming, apply to its result.
  const isChanged = checks.slice(0, -1).some(({ check }) => check === "overwrite");
  return (isChanged || checks.some(isConditional)) && type in EXPRESSED ? { type } : undefined;
}

function isPreprocessed(def: Definition): boolean {
  return def.in?.["_zod"].def.type === "transform";
}

function defaultOf(def: Definition): unknown {
  return def.catchValue?.() ?? def.defaultValue;
}

function open(part: object): object {
  return "_zod" in part ? withoutMessages((part as Part)["_zod"].def) : part;
}

/** zod wraps each message and default in a function, whose source text says nothing. */
function withoutMessages(def: Definition): object {
  const { error: _, defaultValue: _default, catchValue, ...rest } = def as Definition & Json;
  const value = varies(() => defaultOf(def)) ? catchValue : defaultOf(def);
  const checks = def.checks?.filter((each) => checksOf(each).length > 0) ?? [];
  // A lazy schema has this only once it has been used.
  delete rest["_cachedInner"];
  return { ...rest, checks, value: value ?? rest["value"] };
}
