import { countAffected } from "#core/retention/affected.ts";
import { filterOfException, type KeptLonger, listExceptions } from "#core/retention/exceptions.ts";
import { expiryOf, type RetentionLayout } from "#core/retention/expiry.ts";
import { type RetentionPlan } from "#core/store/forecast.ts";
import { type ShortMaintenance, type StoreMaintenance } from "#core/store/maintenance.ts";
import { periodOfSize } from "#core/store/periods.ts";
import { type EventSearch } from "#core/store/search.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { readRetentionLayout } from "#postgres/retention/short-parts.ts";

/** Measures what retention will remove and what it keeps longer, for status. Resolves to undefined without a retention. */
export type MeasurePlan = (signal: AbortSignal) => Promise<RetentionPlan | undefined>;

const MAX_COUNTED = 1_000_000;
/** Counting takes seconds among years of events. The next count waits this many times as long, unless the exceptions change. */
const PAUSE_FACTOR = 100;

/** See {@link MeasurePlan}. */
export function createMeasurePlan(
  db: Database,
  store: Pick<StoreMaintenance<Tx>, "measurePeriods"> & {
    readonly short?: Pick<ShortMaintenance<Tx>, "measureDays">;
  },
  events: Pick<EventSearch, "count">,
): MeasurePlan {
  let last:
    | { readonly key: string; readonly until: number; readonly counts: readonly KeptLonger[] }
    | undefined;

  async function recount(layout: RetentionLayout, signal: AbortSignal): Promise<readonly KeptLonger[]> {
    const key = JSON.stringify(listExceptions(layout));
    const began = performance.now();
    if (last?.key === key && began < last.until) return last.counts;
    const counts = await countKeptLonger(events, layout, signal);
    last = { key, counts, until: began + PAUSE_FACTOR * (performance.now() - began) };
    return counts;
  }

  return async (signal) => {
    const layout = await readRetentionLayout(db, signal);
    const { rule } = layout;
    if (rule.age === undefined && rule.short === undefined) return undefined;
    const days = (await store.short?.measureDays()) ?? [];
    const { short: shortPeriods = [], long = [] } = Object.groupBy(
      days,
      ({ pattern, from }) => expiryOf(layout, pattern, from).retention,
    );
    const plan = { ...rule, periods: [], shortPeriods, keptLonger: await recount(layout, signal) };
    if (rule.age === undefined || store.measurePeriods === undefined) return plan;
    // The days of a source that has lost its short retention go with their table partition, whose bounds the part has.
    const leftOver = long.map(({ pattern, from: day, bytes }) => {
      const { from, before } = expiryOf(layout, pattern, day).part ?? periodOfSize(day, "month");
      return { from, before, bytes };
    });
    const periods = [...(await store.measurePeriods()), ...leftOver];
    return { ...plan, periods: periods.toSorted((a, b) => a.before - b.before) };
  };
}

/** Counts the stored events of the listed sources that have the long retention, by pattern and reason. */
async function countKeptLonger(
  events: Pick<EventSearch, "count">,
  layout: RetentionLayout,
  signal: AbortSignal,
): Promise<readonly KeptLonger[]> {
  const totals = new Map<string, KeptLonger>();
  for (const exception of listExceptions(layout)) {
    const { pattern, reason } = exception;
    const found = await countAffected(
      events,
      {},
      { among: filterOfException(exception), limit: MAX_COUNTED, signal },
    );
    if (found.count === 0 && found.isExact) continue;
    const key = `${reason} ${pattern}`;
    const { count = 0, isExact = true } = totals.get(key) ?? {};
    totals.set(key, { pattern, reason, count: count + found.count, isExact: isExact && found.isExact });
  }
  return [...totals.values()];
}
