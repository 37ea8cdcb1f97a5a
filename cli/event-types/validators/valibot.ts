import { COMPUTED_DEFAULT } from "../../../lib/json-schema/omitted-rules.ts";
import { ACCEPTS } from "../../../lib/json-schema/validator-input.ts";
import {
  addToHash,
  type Convert,
  hasFlags,
  hasKeywords,
  type Json,
  METADATA,
  type Omissions,
  omitIfComputed,
  omitIfFlagged,
  reachableFrom,
} from "./omissions.ts";

/** A schema of Valibot, or an action of its pipe. */
interface Step {
  readonly kind: string;
  readonly type: string;
  readonly pipe?: readonly Step[];
  readonly requirement?: unknown;
  readonly default?: unknown;
  readonly fallback?: unknown;
  readonly getter?: (input: unknown) => Step;
  readonly [member: string]: unknown;
}

/** What Valibot's converter tells its hooks. */
interface Visit {
  readonly valibotSchema: Step;
  readonly valibotAction: Step;
  readonly jsonSchema: Json;
  readonly errors: readonly string[] | undefined;
  readonly referenceMap: Map<Step, string>;
  readonly getterMap: ReadonlyMap<unknown, Step>;
}

const words = (text: string): ReadonlySet<string> => new Set(text.split(/\s+/));
/** The schemas and actions whose JSON Schema says all that they do. Any other counts as omitted. */
const SCHEMAS =
  words(`string number boolean null any unknown never literal picklist enum array tuple strict_tuple
  tuple_with_rest object strict_object loose_object object_with_rest record union variant intersect lazy optional
  exact_optional undefinedable nullable nullish`);
const ACTIONS =
  words(`length min_length max_length empty non_empty entries min_entries max_entries value values not_value
  not_values min_value max_value gt_value lt_value integer safe_integer multiple_of regex starts_with ends_with includes
  base64 bic cuid2 decimal digits domain emoji hash hexadecimal hex_color isrc iso_time_second iso_week jws_compact ksuid mac
  mac48 mac64 nanoid octal slug ulid email url uuid ipv4 ipv6 iso_date iso_time iso_timestamp`);
/** These affect only TypeScript's types. */
const WITHOUT_EFFECT = words("brand flavor readonly");
/** The actions that share a keyword, so that only the last one of a pipe is converted. */
const RIVALS = /^(multiple_of|(rfc_)?email|url|uuid|ipv[46]|iso_(date|time|date_time|timestamp))$/;
/** No JSON value matches these, so they stay errors. */
const NOT_JSON = words("bigint blob date file function instance map nan promise set symbol undefined void");

/** Converts a schema of Valibot, and records what the result lacks. */
export function convertValibot(convert: Convert, omissions: Omissions): Json {
  const failed = new Set<Step>();
  const lazy = new Map<string, Step>();

  function overrideAction({ valibotAction: action, jsonSchema, errors }: Visit): Json {
    if (errors !== undefined) failed.add(action);
    // The converter drops the flags of its own patterns without a word.
    else if (hasFlags(action.requirement) && "pattern" in jsonSchema)
      jsonSchema[ACCEPTS] = { type: "string" };
    return jsonSchema;
  }

  // The hooks get the steps of a pipe one by one, and never the pipe. So each schema is examined by the one around it.
  function overrideSchema({
    valibotSchema: schema,
    jsonSchema: json,
    errors,
    ...known
  }: Visit): Json | undefined {
    if (NOT_JSON.has(schema.type)) return undefined;
    if (errors !== undefined) failed.add(schema);
    if (schema.type === "loose_object") json["additionalProperties"] = true;
    const target = known.getterMap.get(schema.getter);
    if (target !== undefined) lazy.set(known.referenceMap.get(target)!, target);
    for (const [child, converted] of childrenOf(schema, json)) if (converted) examine(child, converted);
    if (schema.type === "union") hashOrder(schema["options"] as readonly Step[], json);
    // The converter shows an inner default, although a missing member never reaches it, as after `v.partial`.
    if (
      /optional|nullish/.test(schema.type) &&
      schema.default === undefined &&
      readersOf(schema).some(hasDefault)
    )
      addToHash(json, "unused default");
    // The converter requires every item of a tuple.
    if ((schema["items"] as readonly Step[] | undefined)?.slice(-1).some(mayBeMissing))
      json[ACCEPTS] = { ...json, minItems: 0 };
    return json;
  }

  function ruleOf(step: Step, index: number, steps: readonly Step[]): string | undefined {
    const { kind, type, requirement } = step;
    if (kind === "fallback") return "a fallback for invalid values";
    if (kind === "metadata") return METADATA;
    if (kind === "schema") {
      if (type.startsWith("null") && step.default !== undefined) return "a default for null";
      const isUnderstood = index === 0 && SCHEMAS.has(type) && !failed.has(step) && !step.getter?.length;
      return isUnderstood ? undefined : `the schema "${type}"`;
    }
    if (type === "regex" && omitIfFlagged(omissions, requirement))
      return `the pattern ${String(requirement)}`;
    const isReplaced = RIVALS.test(type) && steps.slice(index + 1).some((later) => RIVALS.test(later.type));
    return ACTIONS.has(type) && !failed.has(step) && !isReplaced ? undefined : `the action "${type}"`;
  }

  function examine(schema: Step, json: Json): void {
    const steps = stepsOf(schema);
    const [head] = steps as [Step];
    const rules = steps.map(ruleOf);
    if (omitIfComputed(json, head.default)) rules[0] ??= COMPUTED_DEFAULT;
    const first = rules.findIndex((rule) => rule !== undefined);
    if (first === -1) return;
    for (const rule of rules) if (rule !== undefined) omissions.rules.add(rule);
    addToHash(json, steps.slice(rules.includes(METADATA) ? 0 : first), open);
    // The checks after a transformation, such as trimming, apply to its result.
    const change = steps.findIndex(({ kind }) => kind === "transformation");
    if (steps.some(({ kind }) => kind === "fallback") || head.getter?.length) json[ACCEPTS] = true;
    else if (change !== -1 && steps.slice(change).some(({ type }) => ACTIONS.has(type) || RIVALS.test(type)))
      json[ACCEPTS] ??= /^(string|number|array)$/.test(head.type) ? { type: head.type } : {};
  }

  const json = convert({ overrideAction, overrideSchema });
  for (const [id, schema] of lazy) examine(schema, (json["$defs"] as Record<string, Json>)[id]!);
  const root = findRoot(convert);
  if (root === undefined) omissions.rules.add("the outermost pipe");
  else examine(root, json);
  return json;
}

/** The first option that matches wins. A comparison sees the order only among options of the same JSON type. */
function hashOrder(options: readonly Step[], json: Json): void {
  const readers = options.map(readersOf);
  const all = readers.flat();
  const has = (types: RegExp): boolean => all.some(({ type }) => types.test(type));
  // Valibot reads a list as an object too.
  const sharesLists = has(/object|record/) && has(/array|tuple/);
  if (sharesLists || all.some(hasDefault))
    addToHash(
      json,
      readers.map((steps) => steps.map(({ type, expects }) => [type, expects])),
    );
}

/** A schema, and those to which it hands the whole value. */
function readersOf(schema: Step): readonly Step[] {
  return reachableFrom(schema, (step) => [
    step["wrapped"] as Step | undefined,
    step.getter?.(undefined),
    ...(/^(union|variant|intersect)$/.test(step.type) ? (step["options"] as readonly Step[]) : []),
  ]);
}

function hasDefault(step: Step): boolean {
  return "fallback" in step || step.default !== undefined;
}

function mayBeMissing(schema: Step): boolean {
  return readersOf(schema).some(
    (step) => "fallback" in step || /^(optional|undefinedable|nullish|any|unknown)$/.test(step.type),
  );
}

/** toStandardJsonSchema hides the schema that it wraps. But after the definitions, that is the first one to be looked up among them. */
function findRoot(convert: Convert): Step | undefined {
  const probe = { kind: "schema", type: "any" };
  let root: Step | undefined;
  convert({
    errorMode: "ignore",
    definitions: { probe },
    overrideSchema({ valibotSchema, referenceMap }: Visit): undefined {
      if (valibotSchema !== probe) return;
      referenceMap.get = (schema) => {
        root ??= schema;
        return Map.prototype.get.call(referenceMap, schema);
      };
    },
  });
  return root;
}

/** Pairs the schemas directly inside one with their parts of its JSON Schema. */
function childrenOf(schema: Step, json: Json): readonly (readonly [Step, Json | undefined])[] {
  const { type, entries, items, options, item, rest, key, value, wrapped } = schema;
  const each = (children: unknown, converted: unknown): unknown[][] =>
    Object.entries(children ?? {}).map(([name, child]) => [child, (converted as Json | undefined)?.[name]]);
  const alternatives = json["anyOf"] ?? json["oneOf"] ?? json["allOf"];
  return [
    ...each(entries, json["properties"]),
    ...each(items, json["prefixItems"]),
    ...(/^(union|variant|intersect)$/.test(type) ? each(options, alternatives) : []),
    [item ?? rest ?? value, json["items"] ?? json["additionalProperties"]],
    [key, json["propertyNames"]],
    [wrapped, type.startsWith("null") ? (alternatives as Json[] | undefined)?.[0] : json],
  ].filter(([child]) => (child as Step | undefined)?.kind === "schema") as [Step, Json | undefined][];
}

/** What a schema does, in order. A fallback follows the steps that it covers. */
function stepsOf(step: Step): readonly Step[] {
  if (step.kind === "metadata") return hasKeywords(step["metadata"]) ? [step] : [];
  if (WITHOUT_EFFECT.has(step.type)) return [];
  const { pipe, fallback } = step;
  const steps = pipe?.flatMap(stepsOf) ?? [step];
  // A pipe copies the members of its first schema.
  const hasFallback =
    "fallback" in step && !(pipe && "fallback" in pipe[0]! && pipe[0].fallback === fallback);
  return hasFallback ? [...steps, { kind: "fallback", type: "fallback", fallback }] : steps;
}

function open(part: object): object {
  if (!("~run" in part)) return part;
  const members = Object.entries(part).filter(
    ([key]) => !/^(~.*|reference|expects|message|cache)$/.test(key),
  );
  return Object.fromEntries(members);
}
