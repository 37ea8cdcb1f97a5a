import { joinFilters } from "#core/filter/conjuncts.ts";
import { timeIs } from "#core/filter/time-bounds.ts";
import { type Filter } from "#core/filter/tree.ts";
import { filterOfPattern } from "#core/retention/sources.ts";
import { type ExpiredPeriod } from "#core/store/maintenance.ts";
import { type TimeSpan } from "#core/store/periods.ts";
import { type EventReader } from "#core/store/store.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { DAY_MS } from "#core/time-units.ts";

/** Late events that keep arriving must not keep a period forever. */
const MAX_WAIT_MS = DAY_MS;

/**
 * Whether an expired period must stay for now, because it has an event that was received within the last `graceMs`.
 * Removing an event expires every tail cursor from before it. The wait ends a day after the first event that was
 * received when the period had already expired. All times are in milliseconds.
 */
export async function mustWait(
  store: Pick<EventReader, "page">,
  period: ExpiredPeriod,
  { now, ageMs, graceMs }: { readonly now: number; readonly ageMs: number; readonly graceMs: number },
): Promise<boolean> {
  const hasReceived = async (from: number, before: number): Promise<boolean> => {
    if (from >= before) return false;
    const of = [...within("time", period), ...within("receive_time", { from, before })];
    if (period.sources !== undefined) of.push(joinFilters("or", period.sources.map(filterOfPattern))!);
    const query = { now, visibility: ALL_EVENTS, order: "time", after: undefined, size: 1 } as const;
    return (await store.page({ ...query, filter: { kind: "and", of } })).events.length > 0;
  };
  // The server's clock may be ahead of this one.
  const isRecent = await hasReceived(now - graceMs, now + graceMs);
  return isRecent && !(await hasReceived(period.before + ageMs, now - MAX_WAIT_MS));
}

function within(name: "time" | "receive_time", { from, before }: TimeSpan): Filter[] {
  return [timeIs(">=", BigInt(from) * 1_000n, name), timeIs("<", BigInt(before) * 1_000n, name)];
}
