import { type LogPosition } from "#core/event.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { merge, millisOf, spanOf, type TimeRange } from "../../time-range.ts";
import { type PartitionLog } from "../catalog/committed-offsets.ts";

// Start here to learn how the events in OpenSearch get their row groups. docs/internals/decisions/opensearch-row-groups.md
// has the reasons.
//
//   The rule     Outside the stale times, the groups have exactly the documents that storing has passed (../catalog/passed.ts).
//   Storing      The transaction that commits a batch inserts its groups, or else marks its times as stale (write.ts).
//   Queries      They read the groups, and the documents at the stale times (source.ts).
//   A worker     It rebuilds the groups of stale times (rebuild.ts), joins small groups (join.ts), and compares all groups with
//                the documents (compare.ts). At first, all times are stale (state.ts).
//   An erasure   It replaces the rows of its events in the transaction that erases them (erase.ts).
//   Retention    A group names its index, and counts only while that index is listed.

/** Makes the rebuild of some times wait for a document that storing has not passed yet. */
export interface Awaited extends PartitionLog, LogPosition {
  /** When the times first became stale, in microseconds since 1970. */
  readonly markedAt: bigint;
}

const MARK = `
insert into events.opensearch_stale_time (times, topic, partition, log, "offset", marked_at)
values ($1, $2, $3, $4, $5, coalesce('epoch'::timestamptz + $6::int8 * interval '1 microsecond', clock_timestamp()))`;

/** Records that the groups may differ from the documents in some ranges. */
export async function markStale(tx: Tx, ranges: readonly TimeRange[], awaited?: Awaited): Promise<void> {
  if (ranges.length === 0) return;
  const { topic, partition, log, offset, markedAt } = awaited ?? {};
  await tx.query({ text: MARK, values: [toMultirange(ranges), topic, partition, log, offset, markedAt] });
}

/** The text of an `int8multirange` with these ranges. */
export function toMultirange(ranges: readonly TimeRange[]): string {
  return `{${ranges.map(({ from, before }) => `[${from},${before})`).join()}}`;
}

/** SQL: a range of an `int8multirange` as a {@link TimeRange} in JSON. */
export function rangeSql(range: string): string {
  return `json_build_object('from', lower(${range}), 'before', upper(${range}))`;
}

/** SQL condition on events.opensearch_stale_time: it waits for no document. */
export const IS_DUE = `("offset" is null or exists (
  select from events.committed_offsets as committed
  where (committed.topic, committed.partition, committed.log) = (opensearch_stale_time.topic, opensearch_stale_time.partition, opensearch_stale_time.log)
    and upper(offsets) > "offset"))`;

/** Each range costs every query a search, and each gap between them that is closed costs it the events there. */
const MAX_RANGES = 16;

/** A few ranges that contain all these times, which are in microseconds since 1970. They leave out the longest gaps. */
export function rangesAround(times: readonly bigint[]): readonly TimeRange[] {
  const all = merge(times.map(millisOf).map((from) => ({ from, before: from + 1 })));
  const gapBefore = (at: number): number =>
    at === 0 ? Number.MAX_VALUE : all[at]!.from - all[at - 1]!.before;
  const longest = [...all.keys()].toSorted((a, b) => gapBefore(b) - gapBefore(a)).slice(0, MAX_RANGES);
  const starts = longest.toSorted((a, b) => a - b);
  return starts.map((start, at) => spanOf([all[start]!, all[(starts[at + 1] ?? all.length) - 1]!]));
}
