import { type Schema } from "#core/openapi.ts";
import { FLAGS } from "../flagged-patterns.ts";
import { canonicalText } from "../keywords.ts";
import { HASH, OMITTED, OMITTED_HERE, VALIDATOR } from "../omitted-rules.ts";
import { FIELDS, VALUES } from "../protobuf-fields.ts";
import { ACCEPTS } from "../validator-input.ts";
import {
  areAlike,
  type Document,
  EXCLUSIVE,
  keywordsOf,
  NotComparableError,
  parseDocument,
} from "./document.ts";
import { compareProtobufEnums } from "./enums.ts";
import { type Compare, compareFields, describeNewDefault, describeNewType } from "./fields.ts";
import { type Finding, finding } from "./finding.ts";
import { compareRanges, describeLimit, mergeOpposites, RANGE } from "./limits.ts";
import { type Path } from "./path.ts";

/** The result of a comparison. A change is safe only if both lists are empty. */
export interface Comparison {
  readonly findings: readonly Finding[];
  /** Sentences about what one of the schemas does not record, so that a change to it would go unseen. */
  readonly notes: readonly string[];
}

interface Context {
  readonly before: Document;
  readonly after: Document;
  readonly compare: Compare;
}

const MAX_DEPTH = 64;
const MAX_STEPS = 50_000;
/** The keywords that `compareKeyword` leaves to others. */
const STRUCTURE = new Set([
  "type",
  "properties",
  "required",
  "additionalProperties",
  "items",
  "prefixItems",
  "additionalItems",
  FIELDS,
  VALUES,
  EXCLUSIVE,
]);
const LIMIT = /^(min|max)(Length|Items|Properties)$/;
/** The keywords that can only exclude values, whatever stands beside them. */
const RESTRICTION = /^(enum|pattern|format|multipleOf)$/;

/**
 * Compares the texts of two valid JSON Schemas both ways: what readers with the old one make of new events, and what
 * readers with the new one make of stored events. It assumes that producers write only the fields that their schema names.
 */
export function compareSchemas(oldText: string, newText: string): Comparison {
  // Weir 0.7 did not record Protobuf's details, the flags of patterns or omitted rules, and 0.8 no hashes.
  const has = (text: string, keyword: string): boolean => text.includes(JSON.stringify(keyword));
  const [wasMessage, isMessage] = [has(oldText, FIELDS), has(newText, FIELDS)];
  const ignored = [
    ...(wasMessage && isMessage ? [] : [FIELDS, VALUES]),
    ...(has(oldText, OMITTED) || has(oldText, FLAGS) ? [] : [FLAGS]),
    ...(has(oldText, OMITTED) ? [] : [OMITTED_HERE]),
    ...(has(oldText, VALIDATOR) ? [] : [HASH]),
  ];
  const [before, after] = [parseDocument(oldText, ignored), parseDocument(newText, ignored)];

  const findings = compareDocuments(before, after).map((each) =>
    isMessage ? withJsonNameAdvice(each) : each,
  );
  if ([...before.longNumbers].some(([value, digits]) => (after.longNumbers.get(value) ?? digits) !== digits))
    findings.push(finding("NOT_COMPARED", [], "A number in the schema changes beyond its 15th digit."));
  if (wasMessage && !isMessage)
    findings.push(finding("NOT_COMPARED", [], "It is no longer a Protobuf message."));
  const note =
    "The catalogue lacks Protobuf's field numbers, exact types and presence, so only the JSON was compared. The next push records them.";
  const omitted = new Set([before, after].flatMap(({ root }) => rulesIn((root as Schema)[OMITTED])));
  const notes = [...omitted].map((rule) => `Could not compare ${rule}.`);
  if (!isMessage && [OMITTED, VALIDATOR].some((keyword) => has(newText, keyword) && !has(oldText, keyword)))
    notes.push(
      "The catalogue may not record all the refinements and transforms of its schema. The next push records them.",
    );
  return { findings, notes: isMessage && !wasMessage ? [note, ...notes] : notes };
}

function rulesIn(list: unknown): readonly string[] {
  return [list].flat().filter((rule) => typeof rule === "string");
}

function withJsonNameAdvice(found: Finding): Finding {
  if (found.code !== "FIELD_RENAMED") return found;
  const option = `[json_name = ${JSON.stringify((found.path.at(-1) as readonly string[])[0])}]`;
  return {
    ...found,
    remedy: `Keep the JSON name with ${option}, or add the new field before you remove the old one.`,
  };
}

function compareDocuments(before: Document, after: Document): readonly Finding[] {
  // The pairs that are being compared, or have no findings. The others are compared again at each path that leads to them.
  const skipped = new Map<unknown, Set<unknown>>();
  let steps = 0;

  function comparePair(was: unknown, is: unknown, path: Path): readonly Finding[] {
    const partners = skipped.getOrInsert(was, new Set());
    if (partners.has(is) || (steps += 1) > MAX_STEPS) return [];
    partners.add(is);
    try {
      if (path.length > MAX_DEPTH) throw new NotComparableError("It is nested too deeply.");
      const all = mergeOpposites([...compareAlternatives({ before, after, compare }, was, is, path)], path);
      steps += all.length;
      if (all.length > 0) partners.delete(is);
      return all;
    } catch (error) {
      partners.delete(is);
      if (error instanceof NotComparableError && areAlike(before, after, was, is)) return [];
      throw error;
    }
  }

  function compare(was: unknown, is: unknown, path: Path): readonly Finding[] {
    try {
      return comparePair(before.follow(was), after.follow(is), path);
    } catch (error) {
      if (error instanceof NotComparableError) return [finding("NOT_COMPARED", path, error.message)];
      throw error;
    }
  }

  if (canonicalText(before.root) === canonicalText(after.root)) return [];
  // The alternatives of a union can have the same finding.
  const unique = new Map(compare(before.root, after.root, []).map((each) => [JSON.stringify(each), each]));
  const rest = steps > MAX_STEPS ? [finding("NOT_COMPARED", [], "It is too large to compare in full.")] : [];
  return [...unique.values(), ...rest];
}

function* compareAlternatives(context: Context, was: unknown, is: unknown, path: Path): Generator<Finding> {
  const [before, after] = [
    byType(context.before.alternativesOf(was)),
    byType(context.after.alternativesOf(is)),
  ];
  const covers = (types: typeof before, others: typeof before): boolean =>
    types.has("any") ||
    [...others.keys()].every((type) => types.has(type) || (type === "integer" && types.has("number")));
  const [from, to] = [before, after].map(
    (types) => [...types.keys()].toSorted().join(" or ") || "nothing",
  ) as [string, string];
  if (from !== to) {
    const change = `Its type changes from ${from} to ${to}.`;
    if (covers(after, before)) yield describeLimit(path, change, false);
    else if (covers(before, after)) yield describeLimit(path, change, true);
    else yield describeNewType(path, from, to);
  } else if ((before.has("any") && before.size > 1) || (before.has("integer") && before.has("number"))) {
    throw new NotComparableError("It is a union whose alternatives overlap.");
  }
  for (const [type, olds] of before) {
    const news = after.get(type);
    if (news === undefined) continue;
    if (olds.length + news.length === 2) yield* compareKeywords(context, olds[0]!, news[0]!, path);
    else if (!areAlike(context.before, context.after, olds, news))
      yield* compareVariants(context, olds, news, path);
  }
}

/** Groups alternatives by their type, and turns a union of constants into one enum. */
function byType(alternatives: readonly Schema[]): ReadonlyMap<string, readonly Schema[]> {
  const groups = Map.groupBy(alternatives, ({ type = "any" }) => String(type));
  const rulesOf = (each: Schema): string =>
    canonicalText(
      keywordsOf(each)
        .toSorted()
        .map((key) => [key, key === "enum" || each[key]]),
    );
  for (const [type, all] of groups) {
    if (all.every((each) => each.enum !== undefined && rulesOf(each) === rulesOf(all[0]!)))
      groups.set(type, [{ ...all[0], enum: all.flatMap((each) => each.enum!) }]);
  }
  return groups;
}

/** Compares unions of objects, if a required member has another constant in each of them. */
function* compareVariants(
  context: Context,
  olds: readonly Schema[],
  news: readonly Schema[],
  path: Path,
): Generator<Finding> {
  for (const name of olds[0]!.required ?? []) {
    const [before, after] = [byConstant(context.before, olds, name), byConstant(context.after, news, name)];
    if (before.size < olds.length || after.size < news.length) continue;
    yield* compareValues([...before.keys()], [...after.keys()], [...path, [name]], false);
    for (const [value, old] of before)
      if (after.has(value)) yield* compareKeywords(context, old, after.get(value)!, path);
    return;
  }
  yield finding(
    "NOT_COMPARED",
    path,
    "A union changes, and no constant member tells its alternatives apart.",
  );
}

function byConstant(
  document: Document,
  variants: readonly Schema[],
  name: string,
): ReadonlyMap<unknown, Schema> {
  return new Map(
    variants.flatMap((variant) => {
      const [only, other] = document.alternativesOf(variant.properties?.[name] ?? true);
      const isConstant = variant.required?.includes(name) && other === undefined && only?.enum?.length === 1;
      // With a fallback, say, a reader also takes the events of the other variants.
      return isConstant && !(ACCEPTS in only) ? [[only.enum![0], variant] as const] : [];
    }),
  );
}

function* compareKeywords(context: Context, was: Schema, is: Schema, path: Path): Generator<Finding> {
  if ((was.type ?? "object") === "object") yield* compareFields(was, is, path, context.compare);
  if ((was.type ?? "array") === "array") yield* compareItems(was, is, path, context.compare);
  if (VALUES in was && VALUES in is) yield* compareProtobufEnums(was, is, path);
  yield* compareRanges(was, is, path);
  for (const keyword of keywordsOf(was, is)) {
    const isOneof = keyword === "dependentSchemas" && FIELDS in was && FIELDS in is;
    if (!STRUCTURE.has(keyword) && !RANGE.test(keyword) && !isOneof)
      yield* compareKeyword(context, keyword, was, is, path);
  }
}

/** Compares the items of two lists: those of a tuple by their position, and then the rest. */
function* compareItems(was: Schema, is: Schema, path: Path, compare: Compare): Generator<Finding> {
  const [before, after] = [itemsOf(was), itemsOf(is)];
  for (let index = 0; index < Math.max(before.tuple.length, after.tuple.length); index += 1)
    yield* compare(before.tuple[index] ?? before.rest, after.tuple[index] ?? after.rest, [...path, index]);
  if (before.rest !== after.rest) yield* compare(before.rest, after.rest, [...path, "item"]);
}

function itemsOf(list: Schema): { readonly tuple: readonly unknown[]; readonly rest: unknown } {
  const { items, prefixItems = [], additionalItems = true, unevaluatedItems = true } = list;
  // Draft-07 has a tuple in `items`.
  return Array.isArray(items)
    ? { tuple: items, rest: additionalItems }
    : { tuple: prefixItems as unknown[], rest: items ?? unevaluatedItems };
}

function compareKeyword(
  context: Context,
  keyword: string,
  was: Schema,
  is: Schema,
  path: Path,
): Iterable<Finding> {
  const [a, b] = [was[keyword], is[keyword]];
  if (areAlike(context.before, context.after, { [keyword]: a }, { [keyword]: b })) return [];
  if (keyword === "enum" && was.enum && is.enum) return compareValues(was.enum, is.enum, path, VALUES in was);
  if (keyword === "default") return [describeNewDefault(path)];
  if (keyword === OMITTED_HERE) {
    const [from, to] = [a, b].map((list) => rulesIn(list).join(" and ") || "none");
    return [finding("NOT_COMPARED", path, `The rules that only its code has change from ${from} to ${to}.`)];
  }
  if (keyword === HASH) {
    const message =
      "A rule that only its code has, such as a transform or whether a default applies, is added, changed or removed.";
    // If the kinds of the rules differ, that is reported instead.
    return String(was[OMITTED_HERE]) === String(is[OMITTED_HERE])
      ? [finding("NOT_COMPARED", path, message)]
      : [];
  }
  const isAddedOrRemoved = a === undefined || b === undefined;
  if (keyword === "format" && !isAddedOrRemoved) return [describeNewType(path, was.format!, is.format!)];
  if (!LIMIT.test(keyword) && !(RESTRICTION.test(keyword) && isAddedOrRemoved))
    return [
      finding("NOT_COMPARED", path, `Weir cannot tell what the change to "${keyword}" does to readers.`),
    ];
  const isNarrower = isAddedOrRemoved ? a === undefined : /min/i.test(keyword) === Number(b) > Number(a);
  const change = `Its "${keyword}" ${isAddedOrRemoved ? (isNarrower ? "is new" : "is removed") : `changes from ${Number(a)} to ${Number(b)}`}.`;
  return [describeLimit(path, change, isNarrower)];
}

function* compareValues(
  was: readonly unknown[],
  is: readonly unknown[],
  path: Path,
  isProtobuf: boolean,
): Generator<Finding> {
  const effect = isProtobuf
    ? "reject an event with such a value, or drop the value"
    : "reject an event with such a value";
  for (const [code, all, others, change, readers] of [
    ["VALUE_REMOVED", was, is, "no longer", "New"],
    ["VALUE_ADDED", is, was, "now", "Deployed"],
  ] as const) {
    const known = new Set(others.map(canonicalText));
    const values = all.filter((each) => !known.has(canonicalText(each)));
    const message = `It can ${change} be ${values.map(canonicalText).join(" or ")}. ${readers} readers ${effect}.`;
    if (values.length > 0) yield { ...finding(code, path, message), values };
  }
}
