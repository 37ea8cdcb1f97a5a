import { expiryOf, type LongExpiry } from "#core/retention/expiry.ts";
import { findRemoval, type ShortPart } from "#core/retention/parts.ts";
import { type RetentionRule, shortAge, shortDaysOf } from "#core/retention/rule.ts";
import { matchesSource } from "#core/retention/sources.ts";
import { describeAge, describeRule, formatUtcDay } from "#core/retention/wording.ts";
import { type Age } from "#core/store/age.ts";
import { periodOfSize } from "#core/store/periods.ts";
import { type Database } from "#postgres/db/pool.ts";
import { listShortParts, readRetentionLayout } from "#postgres/retention/short-parts.ts";

// What `weir where` says about an event's retention. lib/core/retention/expiry.ts follows one day of events through all layers.

/** An event that is stored or has expired. */
export interface KnownEvent {
  readonly source: string;
  /** In microseconds since 1970. That of an expired event may be unknown. */
  readonly time: bigint | undefined;
  readonly isStored: boolean;
}

/** Names the rule that will remove an event, or that has. Returns undefined if Weir keeps all events forever. */
export async function describeRetentionOf(
  db: Database,
  event: KnownEvent,
  signal: AbortSignal,
): Promise<string | undefined> {
  const { source, isStored } = event;
  const layout = await readRetentionLayout(db, signal);
  const { rule, parts } = layout;
  const time = event.time === undefined ? undefined : Math.floor(Number(event.time) / 1_000);
  if (isStored && time !== undefined) {
    const expiry = expiryOf(layout, source, time);
    if (expiry.retention === "long") return describeLong(rule, expiry);
    return `${describeShort(expiry.part, expiry.age)} The expiry date of this one is ${formatUtcDay(expiry.time)}.`;
  }
  const part = time === undefined ? findLastRemoval(parts, source) : findRemoval(parts, source, time);
  if (part === undefined) return describeLong(rule, { reason: "not listed", part });
  const days = shortDaysOf(rule, part.pattern);
  if (days === undefined) return `The events of ${part.pattern} had a short retention at that time.`;
  return describeShort(part, shortAge(days));
}

function describeShort({ pattern }: ShortPart, age: Age): string {
  return `The short retention applies: Weir deletes the events of ${pattern} after ${describeAge(age)}.`;
}

function describeLong(
  rule: RetentionRule,
  { reason, part }: Pick<LongExpiry, "reason" | "part">,
): string | undefined {
  const long = `Weir ${describeRule({ ...rule, short: undefined })}.`;
  switch (reason) {
    case "part not listed":
      return `The long retention applies, unless you give ${part!.pattern} a short retention again: ${long}`;
    case "part dropped":
      return `The long retention applies, because the event arrived after its month had expired, or after a wrong clock had expired it: ${long}`;
    case "no part":
      return `The long retention applies, because the short one had not begun for the event's source and time: ${long}`;
    case "not listed":
      if (rule.short !== undefined) return `The long retention applies: ${long}`;
      return rule.age === undefined ? undefined : `The retention applies: ${long}`;
  }
}

/** Says that the short retention has removed events of a source, if it has. */
export async function describeShortExpiry(
  db: Database,
  source: string,
  signal: AbortSignal,
): Promise<string | undefined> {
  const part = findLastRemoval(await listShortParts(db, signal), source);
  if (part === undefined) return undefined;
  // The last removed day may have gone only in part.
  const nextDay = periodOfSize(part.removedBefore! - 1, "day").before;
  return `It may have expired: the short retention has removed events of ${part.pattern} from before ${formatUtcDay(nextDay)}.`;
}

function findLastRemoval(parts: readonly ShortPart[], source: string): ShortPart | undefined {
  return parts.findLast(
    ({ pattern, removedBefore }) => removedBefore !== undefined && matchesSource(pattern, source),
  );
}
