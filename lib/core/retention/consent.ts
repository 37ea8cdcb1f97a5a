import { type Age, subtractAge } from "../store/age.ts";
import { type DeliveryPeriods } from "./delivery-periods.ts";
import { type RetentionRule, type ShortRetention, shortAge, shortDaysOf } from "./rule.ts";
import { covers } from "./sources.ts";

// A mistyped setting must not delete events, so a worker removes only what both the confirmed rule and its own settings allow:
//
//   confirmed       settings             in force        needs consent
//   13mo, drop      13d, drop            13mo, drop      yes
//   13d, drop       13mo, drop           13mo, drop      no
//   13mo, detach    13mo, drop           13mo, detach    yes
//   7d for /api     3d for /api, /web    7d for /api     yes
//
// Months differ in length, so periods are compared by how far they reach back from `now`.

/** The two kinds of settings that can need consent. Either may be left out. */
export interface RetentionSettings {
  readonly rule?: RetentionRule | undefined;
  readonly periods?: DeliveryPeriods | undefined;
}

/** A worker's settings that wait for an operator's consent. */
export interface Unconfirmed {
  readonly settings: RetentionSettings;
  /** Says in sentences what waits, and what the worker does meanwhile. */
  readonly message: string;
}

/** The events that a rule removes sooner than another rule does, or deletes instead of setting them aside. */
export interface Shortening {
  /** How long the rule keeps them. */
  readonly age: Age;
  readonly drop: boolean;
  /** Their sources, if they have the short retention. Otherwise they are all events. */
  readonly pattern?: string;
}

/** Returns the rule that removes only what both rules allow. */
export function allowedByBoth(confirmed: RetentionRule, own: RetentionRule, now: Date): RetentionRule {
  const longer = isShorter(own.age, confirmed.age, now) ? confirmed.age : own.age;
  const drop = confirmed.drop && own.drop && longer !== undefined;
  return {
    age: longer,
    drop,
    short: own.short && confirmed.short && shortOfBoth(confirmed.short, own.short),
  };
}

/** The sources that both have, for the longer of their periods. Of /devices/* and /devices/7, both have /devices/7. */
function shortOfBoth(first: ShortRetention, second: ShortRetention): ShortRetention | undefined {
  const coveredPatterns = (inner: ShortRetention, outer: ShortRetention): string[] =>
    inner.sources.filter((pattern) => outer.sources.some((other) => covers(other, pattern)));
  const shared = new Set([...coveredPatterns(first, second), ...coveredPatterns(second, first)]);
  const sources = [...shared].toSorted();
  return sources.length === 0 ? undefined : { days: Math.max(first.days, second.days), sources };
}

/** Lists what `own` removes beyond what `confirmed` allows. If there is nothing, `own` needs no consent. */
export function listShortenings(confirmed: RetentionRule, own: RetentionRule, now: Date): Shortening[] {
  const { age, drop, short } = own;
  const removals: Shortening[] = [];
  if (age !== undefined) removals.push({ age, drop });
  if (short !== undefined)
    for (const pattern of short.sources) removals.push({ age: shortAge(short.days), drop: true, pattern });
  return removals.filter((each) => !allows(confirmed, each, now));
}

/** The part of `own` that removes more than `confirmed` allows, as a rule of its own. */
export function shortenedPart(confirmed: RetentionRule, own: RetentionRule, now: Date): RetentionRule {
  const shortenings = listShortenings(confirmed, own, now);
  const sources = shortenings.flatMap(({ pattern }) => pattern ?? []);
  return {
    age: shortenings.find(({ pattern }) => pattern === undefined)?.age,
    drop: own.drop,
    short: own.short && sources.length > 0 ? { days: own.short.days, sources } : undefined,
  };
}

function allows(confirmed: RetentionRule, { age, drop, pattern }: Shortening, now: Date): boolean {
  if (pattern !== undefined) return age.days >= (shortDaysOf(confirmed, pattern) ?? Infinity);
  return !isShorter(age, confirmed.age, now) && (confirmed.drop || !drop);
}

/** An undefined period is forever. */
function isShorter(age: Age | undefined, other: Age | undefined, now: Date): boolean {
  return age !== undefined && (other === undefined || subtractAge(now, age) > subtractAge(now, other));
}
