import { type LoggerOptions, warnOnce } from "../logger.ts";
import { childPath, classOf } from "../schemas/path.ts";
import { findMeant, type Place } from "./misspellings.ts";

// Plain JavaScript has no compiler to find a misspelt key. Most get only a warning, because programs pass harmless ones too.

/** A key that has no effect. Without `key`, the whole value has none, because it has the wrong form. */
export interface Ignored {
  readonly place: Place;
  readonly key?: string;
}

/** The methods that cancel, erase or send again. A test makes whoever adds a method decide whether it is one of them. */
const IRREVERSIBLE =
  /^(?:acknowledge|applyErased|cancel|clear|delete|discard|recover|replay|requeue|resend|resolve|restart|resumeRedrive|retry|start(?:Erasure|Recovery|Redrive))/;

/** Adds to `ignored` each key that has a value and is not among `keys`, or the place itself if it cannot have keys. */
export function findUnknownKeys(place: Place, keys: readonly string[], ignored: Ignored[]): void {
  const value = place.value as Record<string, unknown>;
  const given = typeof value === "object" && !Array.isArray(value) ? Object.keys(value) : [];
  if (given.length === 0 && classOf(value) !== "Object") ignored.push({ place });
  for (const key of given)
    if (!keys.includes(key) && value[key] !== undefined && value[key] !== null) ignored.push({ place, key });
}

/**
 * Warns once of each thing that a call ignores, and never logs a value. Throws a TypeError instead if the call cannot be
 * undone, because any key but a misspelt call option may have been meant to narrow it.
 */
export function reportIgnored(call: string, ignored: readonly Ignored[], options: LoggerOptions): void {
  for (const { place, key } of ignored) {
    const { schema, path } = place;
    const meant = key === undefined ? undefined : findMeant(place, key);
    const what = key === undefined ? path : `the unknown key ${childPath(path, key)}`;
    const problem = `${what}. ${meant ? `Did you mean ${meant.path}?` : expectationOf(schema)}`;
    const losesFields = key === undefined && "kind" in schema && schema.fields.length > 0;
    const mayNarrow = key !== undefined && !meant?.path.startsWith("options.");
    if ((losesFields || mayNarrow) && IRREVERSIBLE.test(call))
      throw new TypeError(`${call} was not sent, because it would ignore ${problem}`);
    // All the items of a list or map share one warning.
    warnOnce(options, `${call} ignores ${problem}`, `${call} ${what.replaceAll(/\[.*?\]/g, "")}`);
  }
}

/** Reports each key of an argument that is not among `keys`. By default, the argument is called "options". */
export function reportUnknownKeys(
  call: string,
  value: unknown,
  keys: readonly string[],
  options: LoggerOptions,
  where?: Partial<Pick<Place, "path" | "parent">>,
): void {
  if (value === undefined || value === null) return;
  const ignored: Ignored[] = [];
  findUnknownKeys({ schema: keys, value, path: "options", ...where }, keys, ignored);
  reportIgnored(call, ignored, options);
}

function expectationOf(schema: Place["schema"]): string {
  if (!("kind" in schema)) return `Expected an object with any of: ${schema.join(", ")}.`;
  if (schema.kind === "message") return expectationOf(schema.members.map(({ localName }) => localName));
  return `Expected { case, value }, where case is ${schema.fields.map(({ localName }) => localName).join(" or ")}.`;
}
