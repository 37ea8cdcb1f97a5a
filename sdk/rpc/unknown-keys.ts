import { type LoggerOptions, warnOnce } from "../logger.ts";
import { childPath, classOf } from "../schemas/path.ts";
import { type Candidate, findMeant, type Place } from "./misspellings.ts";
import { asksForPreview, previewAdvice, previewFieldOf } from "./previews.ts";

// Plain JavaScript has no compiler to find a misspelt key. Most get only a warning, because programs pass harmless ones too.

type Members = Record<string, unknown>;

/** A key that has no effect. Without `key`, the whole value has none, because it has the wrong form. */
export interface Ignored {
  readonly place: Place;
  readonly key?: string;
  /** Whether the key is part of a resource that was passed for its name. It is then a mistake only if it asks for a preview. */
  readonly isBesideResource?: boolean;
}

/** The methods that cancel, erase or send again. A test makes whoever adds a method decide whether it is one of them. */
const IRREVERSIBLE =
  /^(?:acknowledge|applyErased|cancel|clear|delete|discard|recover|replay|requeue|resend|resolve|restart|resumeRedrive|retry|start(?:Erasure|Recovery|Redrive))/;
/** Those of them that act on one resource, such as `cancelDelivery`. No key can narrow such a call. */
const ON_ONE_RESOURCE = /^(?:cancel|delete|resume|retry).*[^s]$/;
/** The calls that change nothing. A test compares them with the API's definition. */
const READ_ONLY =
  /^(?:audit|check|explain|export|get|infer|list|preview|search|summarize|tail|validate|wait|(?:cloudEvent|events|publisher|the client)$)/;
/** Keys that select items in a list. Each may be meant to narrow a bulk call, even if it is false or among the options. */
const SELECTORS = /^(?:filter|overdue|selection|unresolved)$/;

/** Adds to `ignored` each key that has a value and is not among `keys`, or the place itself if it cannot have keys. */
export function findUnknownKeys(place: Place, keys: readonly string[], ignored: Ignored[]): void {
  const value = place.value as Members;
  const given = typeof value === "object" && !Array.isArray(value) ? Object.keys(value) : [];
  if (given.length === 0 && classOf(value) !== "Object") ignored.push({ place });
  for (const key of given)
    if (!keys.includes(key) && value[key] !== undefined && value[key] !== null) ignored.push({ place, key });
}

/**
 * Warns once of each thing that a call ignores, and never logs a value. Throws a TypeError instead if the call would then
 * do more than its author meant: it would make a change instead of a preview, or cannot be undone and may be too broad.
 */
export function reportIgnored(call: string, ignored: readonly Ignored[], options: LoggerOptions): void {
  for (const { place, key } of ignored) if (key !== undefined) refusePreview(call, place, key);
  for (const { place, key, isBesideResource } of ignored) {
    if (isBesideResource) continue;
    const { schema, path } = place;
    const meant = key === undefined ? undefined : findMeant(place, key);
    const what = key === undefined ? path : `the unknown key ${childPath(path, key)}`;
    const problem = `${what}. ${meant ? `Did you mean ${meant.path}?` : expectationOf(schema)}`;
    const losesFields = "kind" in schema && schema.fields.length > 0;
    if (IRREVERSIBLE.test(call) && (key === undefined ? losesFields : mayNarrow(call, place, key, meant)))
      throw notSent(call, problem);
    // All the items of a list or map share one warning.
    warnOnce(options, `${call} ignores ${problem}`, `${call} ${what.replaceAll(/\[.*?\]/g, "")}`);
  }
}

/** Throws a TypeError if an unknown key asks for a preview, and the call would change something. */
function refusePreview(call: string, place: Place, key: string): void {
  const isNested = place.path.includes(".") || place.path === "event";
  const value = (place.value as Members)[key];
  // In any other call, `validate` can mean that the call should check its input, which it does.
  const onlyValidates = key === "validate" && value === true && IRREVERSIBLE.test(call);
  if (!(onlyValidates || asksForPreview(key, value, isNested)) || READ_ONLY.test(call)) return;
  let request = place;
  while (request.parent) request = request.parent;
  const field = "members" in request.schema ? previewFieldOf(request.schema) : undefined;
  if (field && (request.value as Members | undefined)?.[field.localName] === true) return;
  throw notSent(call, `the unknown key ${childPath(place.path, key)}. ${previewAdvice(call, field)}`);
}

/** Whether an unknown key may have been meant to narrow a call that cannot be undone. */
function mayNarrow(call: string, place: Place, key: string, meant: Candidate | undefined): boolean {
  const value = (place.value as Members)[key];
  if (meant) return !meant.path.startsWith("options.") && meant.value !== value;
  // A preview key gets this far only if the call is a preview anyway.
  if (ON_ONE_RESOURCE.test(call) || asksForPreview(key, value, place.path.includes("."))) return false;
  if (SELECTORS.test(key)) return true;
  // A program may pass one object to a summary or a list, and then to the call that acts on its result.
  const onlyShapesRead = place.path === "request" && (key === "by" || key === "pageSize");
  return !(onlyShapesRead || value === false || place.path === "options");
}

function notSent(call: string, problem: string): TypeError {
  return new TypeError(`${call} was not sent, because it would ignore ${problem}`);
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
