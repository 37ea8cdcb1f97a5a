import { shortAge, shortDaysOf } from "#core/retention/rule.ts";
import { matchesSource } from "#core/retention/sources.ts";
import { describeAge, describeRule } from "#core/retention/wording.ts";
import { type Database } from "#postgres/db/pool.ts";
import { findShortPart, hasExpiredWhole, listShortParts } from "#postgres/retention/short-parts.ts";
import { readLastRetention } from "#postgres/retention/sizes.ts";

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
  const rule = await readLastRetention(db);
  const parts = (await listShortParts(db, signal)).filter(({ pattern }) =>
    matchesSource(pattern, event.source),
  );
  const part =
    event.time === undefined
      ? parts.findLast(({ removedBefore }) => removedBefore !== undefined)
      : findShortPart(parts, event.source, Number(event.time / 1_000n));
  const long = `Weir ${describeRule({ ...rule, short: undefined })}.`;
  if (part !== undefined) {
    const isInPart = !(event.isStored && hasExpiredWhole(part));
    const days = shortDaysOf(rule, part.pattern);
    if (isInPart && days !== undefined)
      return `The short retention applies: Weir deletes the events of ${part.pattern} after ${describeAge(shortAge(days))}.`;
    if (!event.isStored && part.removedBefore !== undefined)
      return `The events of ${part.pattern} had a short retention at that time.`;
    if (event.isStored && isInPart)
      return `The long retention applies, unless you give ${part.pattern} a short retention again: ${long}`;
  }

  if (rule.short === undefined) return rule.age === undefined ? undefined : `The retention applies: ${long}`;
  if (!rule.short.sources.some((pattern) => matchesSource(pattern, event.source)))
    return `The long retention applies: ${long}`;
  return `The long retention applies, because the event is from before its source got the short one, or arrived very late: ${long}`;
}

/** Says that the short retention has removed events of a source, if it has. */
export async function describeShortExpiry(
  db: Database,
  source: string,
  signal: AbortSignal,
): Promise<string | undefined> {
  const part = (await listShortParts(db, signal)).findLast(
    ({ pattern, removedBefore }) => removedBefore !== undefined && matchesSource(pattern, source),
  );
  if (part === undefined) return undefined;
  const day = new Date(part.removedBefore!).toISOString().slice(0, "YYYY-MM-DD".length);
  return `It may have expired: the short retention has removed events of ${part.pattern} from before ${day}.`;
}
