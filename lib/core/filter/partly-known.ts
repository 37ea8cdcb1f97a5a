import { TENANT_EXTENSION } from "../tenants/tenant.ts";
import { mayMatch } from "./may-match.ts";
import { nodeTest } from "./nodes.ts";
import { createGlob } from "./strings.ts";
import { type TimeBounds, timeBounds } from "./time-bounds.ts";
import { type Comparison, type Field, type Filter, type Glob, type Visible } from "./tree.ts";

// Decides whether a filter can match events of which little is known. For May's events of /devices/* with the type "ping":
//
//   source = "/api"                  never matches, because that source lacks the prefix
//   source = "/devices/7"            may match
//   type = "order"                   never matches
//   time >= "2026-06-01T00:00:00Z"   never matches
//   data.amount > 5                  may match, because the payloads are unknown

/** What some events have in an attribute: all the same text, all a text with the same prefix, or all nothing. */
export type KnownText = { readonly text: string; readonly isPrefix: boolean } | "absent";

/** What is known about some events. Whatever is undefined can have any value. */
export interface PartlyKnownEvents {
  readonly source?: KnownText | undefined;
  readonly type?: KnownText | undefined;
  readonly subject?: KnownText | undefined;
  /** "absent" if they belong to no tenant. */
  readonly tenant?: KnownText | undefined;
  readonly time?: TimeBounds | undefined;
  readonly receiveTime?: TimeBounds | undefined;
}

/**
 * Whether a filter can match one of the events. If this returns false, none matches. If it returns true, one may.
 *
 * @param now resolves relative times, in milliseconds since 1970.
 */
export function mayMatchKnown(filter: Filter | undefined, events: PartlyKnownEvents, now: number): boolean {
  return mayMatch(filter, (condition) => resultOf(condition, events, now));
}

/** The result of a single condition for all the events, or undefined if what is known does not decide it. */
function resultOf(condition: Filter, events: PartlyKnownEvents, now: number): boolean | undefined {
  if (condition.kind === "visible") return isHidden(condition, events) ? false : undefined;
  if (condition.kind !== "compare" && condition.kind !== "glob") return undefined;
  const { field } = condition;
  if (field.kind === "time") {
    const known = field.name === "time" ? events.time : events.receiveTime;
    return known && resultForTimes(timeBounds(condition, now, field.name), known);
  }
  const known = knownTextOf(field, events);
  if (known === undefined) return undefined;
  if (known === "absent") return false;
  if (condition.kind === "compare" && condition.value.kind !== "string") return undefined;
  return known.isPrefix ? resultForPrefix(condition, known.text) : resultFor(condition, known.text);
}

function isHidden({ to }: Visible, { type, tenant }: PartlyKnownEvents): boolean {
  if (type === "absent" || tenant === "absent") return true;
  if (type?.isPrefix === false && !to.publicTypes.has(type.text)) return true;
  if (tenant === undefined) return false;
  return tenant.isPrefix ? !to.tenant.startsWith(tenant.text) : to.tenant !== tenant.text;
}

function knownTextOf(field: Field, events: PartlyKnownEvents): KnownText | undefined {
  // An event without a tenant can still have the extension, with a value that is no tenant's id.
  if (field.kind === "extension")
    return field.name === TENANT_EXTENSION && events.tenant !== "absent" ? events.tenant : undefined;
  if (field.kind !== "string") return undefined;
  const { name } = field;
  return name === "source" || name === "type" || name === "subject" ? events[name] : undefined;
}

function resultForTimes(matching: TimeBounds, known: TimeBounds): boolean | undefined {
  const [matchingFrom, matchingBefore] = endsOf(matching);
  const [knownFrom, knownBefore] = endsOf(known);
  if (knownBefore <= matchingFrom || matchingBefore <= knownFrom) return false;
  return matchingFrom <= knownFrom && knownBefore <= matchingBefore ? true : undefined;
}

function endsOf({ from, before }: TimeBounds): readonly [from: bigint | number, before: bigint | number] {
  return [from ?? -Infinity, before ?? Infinity];
}

/** One condition is tested against thousands of dead letters. */
const textTests = new WeakMap<Comparison | Glob, (text: string) => boolean>();

function resultFor(condition: Comparison | Glob, text: string): boolean {
  const matches =
    textTests.get(condition) ??
    (condition.kind === "glob" ? createGlob(condition.runs) : nodeTest(condition.op, condition.value));
  textTests.set(condition, matches);
  return matches(text);
}

/** The result for every text that begins with a prefix, or undefined if it may differ among them. */
function resultForPrefix(condition: Comparison | Glob, prefix: string): boolean | undefined {
  if (condition.kind === "compare") {
    const valueHasPrefix = condition.value.kind === "string" && condition.value.text.startsWith(prefix);
    // If the value lacks the prefix, every text with the prefix sorts on the same side of it as the prefix itself does.
    return valueHasPrefix ? undefined : resultFor(condition, prefix);
  }
  // For the prefix "/devices/", the glob "/dev*" always matches, "/dev*7" and "/devices/7*" may match, and "/api*" never does.
  const [globStart = "", ...laterRuns] = condition.runs;
  const hasOnlyStart = laterRuns.every((run) => run === "");
  if (prefix.startsWith(globStart)) return hasOnlyStart ? true : undefined;
  return globStart.startsWith(prefix) ? undefined : false;
}
