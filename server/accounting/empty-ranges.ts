import { type OffsetRange } from "#core/store/log.ts";
import { type Admin } from "#event-log/log.ts";
import {
  type OffsetAccounting,
  emptyRanges,
  MAX_RANGES,
  type ConsumedRange,
} from "#postgres/accounting/log-audit.ts";
import { type Database } from "#postgres/db/pool.ts";

/** The accounting of an offset range after its skips were checked against the log. */
export interface Checked {
  readonly unaccounted: bigint;
  readonly unaccountedRanges: OffsetRange[];
  readonly contradictedRanges: OffsetRange[];
  /** Offsets recorded as having no record that were not checked, because there are too many. */
  readonly unchecked: bigint;
}

/** Limits per partition. */
const MAX_CHECKED_RANGES = 200;
const MAX_FETCHES = 500;
/** Small, because a fetch always returns at least one whole record batch, which is enough. */
const FETCH_BYTES = 65_536;

/**
 * Checks ranges that were skipped as "no record" against the log. An offset that does have a record, and that nothing
 * else accounts for, is unaccounted. If there are too many ranges, it checks a sample spread over the partition.
 */
export async function checkEmpty(
  { database, admin }: { readonly database: Database; readonly admin: Pick<Admin, "readFrom"> },
  range: ConsumedRange,
  accounts: OffsetAccounting,
  signal: AbortSignal,
): Promise<Checked> {
  const { offsets, ranges } = await emptyRanges(database, range, MAX_CHECKED_RANGES);
  const found: bigint[] = [];
  let fetches = 0;
  let checked = 0n;
  for (const { from, to } of ranges) {
    let at = from;
    while (at < to && fetches < MAX_FETCHES) {
      signal.throwIfAborted();
      fetches += 1;
      const fetched = await admin.readFrom(range, at, FETCH_BYTES);
      for (const { offset } of fetched?.records ?? []) if (offset < to) found.push(offset);
      // No progress means that the log has no more records.
      at = fetched === undefined || fetched.next <= at ? to : fetched.next;
    }
    checked += (at < to ? at : to) - from;
  }
  const contains = ({ from, to }: OffsetRange, offset: bigint): boolean => offset >= from && offset < to;
  const missing = found.filter(
    (offset) => !accounts.contradictedRanges.some((each) => contains(each, offset)),
  );
  return {
    unaccounted: accounts.unaccounted + BigInt(missing.length),
    unaccountedRanges: [...accounts.unaccountedRanges, ...asRanges(missing)]
      .toSorted((a, b) => Number(a.from - b.from))
      .slice(0, MAX_RANGES),
    contradictedRanges: [...accounts.contradictedRanges],
    unchecked: offsets - checked,
  };
}

/** Merges sorted offsets into ranges. */
function asRanges(offsets: readonly bigint[]): OffsetRange[] {
  const ranges: OffsetRange[] = [];
  for (const offset of offsets) {
    const last = ranges.at(-1);
    if (last?.to === offset) ranges[ranges.length - 1] = { from: last.from, to: offset + 1n };
    else ranges.push({ from: offset, to: offset + 1n });
  }
  return ranges;
}
