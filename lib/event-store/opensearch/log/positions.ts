import { type LogPosition } from "#core/event.ts";
import {
  type OffsetRange,
  type PartitionRange,
  type RecordReference,
  type StoredOffsets,
} from "#core/store/log.ts";
import { type LogOffsets } from "#core/tail/cursor.ts";

import { currentLogs } from "../catalog/committed-offsets.ts";
import { listIndicesWith } from "../catalog/index-offsets.ts";
import { logOf } from "../document.ts";
import { ALL, and, anyOf, between, compareLong, or, type Query } from "../filter/query.ts";
import { type Hit, listHits, MAX_HITS } from "../search/hits.ts";
import { type Buckets } from "../search/summaries.ts";
import { openView, type Reader, refreshView, search, type View } from "../search/view.ts";

// Finds stored events by their position in the event log. A topic that is recreated begins at offset 0 again, so an
// offset alone can name two events. Each document therefore has the field `log`, which is the time at which its
// partition's log began, or 0 for the first log:
//
//   partition  offset  log
//   3          7       0       stored before the topic was recreated
//   3          7       1700…   stored after it
//
// A read of the current log selects only the second document.

/** The value of the field `log` for a partition's first log. */
const FIRST_LOG = 0n;

/** A query has at most 1,024 clauses, and the query for one partition has up to eight. */
const PARTITIONS_PER_QUERY = 100;

/** An aggregation may have 65,535 buckets, and each offset takes one. */
const OFFSETS_PER_QUERY = 20_000n;

/** A view of some offsets of one topic. */
export interface LogView extends View {
  /** Selects a partition's events, without those of a topic that was since recreated. */
  inPartition(partition: number): Query;
}

/** Begins a read of the offsets between `from` and `to`, in the partitions that `to` has. */
export async function openLog(
  reader: Reader,
  topic: string,
  { from, to }: Readonly<Record<"from" | "to", LogOffsets>>,
  signal?: AbortSignal,
): Promise<LogView> {
  signal?.throwIfAborted();
  const logs = await currentLogs(reader.db, topic);
  const currentLog = (partition: number): bigint => logs.get(partition) ?? FIRST_LOG;
  const ranges = [...to].map(([partition, end]) => ({
    partition,
    log: currentLog(partition),
    from: from.get(partition) ?? 0n,
    to: end,
  }));
  const indices = await listIndicesWith(reader.db, topic, ranges);
  const view = await refreshView({ ...reader, indices, signal });
  return { ...view, inPartition: (partition) => inLogsSince(topic, partition, currentLog(partition)) };
}

/** Selects a partition's events that were stored from the log `oldestLog`, or from a later one. */
function inLogsSince(topic: string, partition: number, oldestLog: bigint): Query {
  const isRecentEnough = oldestLog === FIRST_LOG ? ALL : compareLong("log", ">=", oldestLog);
  return and(anyOf("topic", [topic]), { term: { partition } }, isRecentEnough);
}

/** Selects the events that were stored from a range. */
export function inRange({ topic, partition, logSince, from, to }: PartitionRange): Query {
  return and(inLogsSince(topic, partition, logOf(logSince)), between("offset", { from, before: to }));
}

/** Joins queries for single partitions into as few queries as OpenSearch accepts. */
export function joinPartitions(queries: readonly Query[]): readonly Query[] {
  const joined: Query[] = [];
  for (let start = 0; start < queries.length; start += PARTITIONS_PER_QUERY)
    joined.push(or(...queries.slice(start, start + PARTITIONS_PER_QUERY)));
  return joined;
}

/**
 * Lists the events that were stored from these positions. If there are more than `size`, some may be missing.
 *
 * @param view With a {@link LogView}, only the current log counts. With any other view, the earlier logs count too.
 */
export function listPositions(
  view: View | LogView,
  positions: readonly LogPosition[],
  size: number,
): Promise<readonly Hit[]> {
  const byPartition = Map.groupBy(positions, ({ topic, partition }) => `${partition} ${topic}`);
  const queries = [...byPartition.values()].map((group) => {
    const { topic, partition } = group[0]!;
    const inPartition =
      "inPartition" in view ? view.inPartition(partition) : inLogsSince(topic, partition, FIRST_LOG);
    const offsets = group.map(({ offset }) => String(offset));
    return and(inPartition, anyOf("offset", offsets));
  });
  const listings = joinPartitions(queries).map((query) => ({ query, size }));
  return listHits(view, listings);
}

/** Implements `StoredLog.areStored`. */
export async function areStored(
  reader: Reader,
  topic: string,
  records: readonly RecordReference[],
): Promise<readonly boolean[]> {
  if (records.length === 0) return [];
  const view = await openLog(reader, topic, offsetsAround(records));
  const acceptTimes = new Map<string, number>();
  for (let start = 0; start < records.length; start += MAX_HITS) {
    const positions = records.slice(start, start + MAX_HITS).map((record) => ({ ...record, topic }));
    const hits = await listPositions(view, positions, positions.length);
    for (const hit of hits) acceptTimes.set(keyOf(hit), hit.acceptTime);
  }
  return records.map((record) => {
    const storedAcceptTime = acceptTimes.get(keyOf(record));
    if (storedAcceptTime === undefined) return false;
    return record.acceptTime === undefined || record.acceptTime === storedAcceptTime;
  });
}

/** Returns the smallest offset range of each partition that contains its records. */
function offsetsAround(records: readonly RecordReference[]): Record<"from" | "to", LogOffsets> {
  const from = new Map<number, bigint>();
  const to = new Map<number, bigint>();
  const ascending = records.toSorted((a, b) => Number(a.offset - b.offset));
  for (const { partition, offset } of ascending) {
    if (!from.has(partition)) from.set(partition, offset);
    to.set(partition, offset + 1n);
  }
  return { from, to };
}

function keyOf({ partition, offset }: Pick<Hit | RecordReference, "partition" | "offset">): string {
  return `${partition} ${offset}`;
}

/** Implements `StoredLog.countStored`. It asks every index, so that the audit does not rely on what storing has recorded. */
export async function countStored(reader: Reader, range: PartitionRange): Promise<StoredOffsets> {
  const view = await openView(reader, {});
  const { hits } = await search(view, { query: inRange(range), track_total_hits: true });
  const count = BigInt(hits?.total?.value ?? 0);
  if (count === 0n) return { count, ranges: [] };
  const hasEveryOffset = count === range.to - range.from;
  if (hasEveryOffset) return { count, ranges: [{ from: range.from, to: range.to }] };
  const ranges: OffsetRange[] = [];
  for (let start = range.from; start < range.to; start += OFFSETS_PER_QUERY) {
    const offsets = await listStoredOffsets(view, range, start);
    for (const offset of offsets) appendOffset(ranges, offset);
  }
  return { count, ranges };
}

/** Lists the offsets of a range that have an event, in order, among the {@link OFFSETS_PER_QUERY} that begin at `start`. */
async function listStoredOffsets(view: View, range: PartitionRange, start: bigint): Promise<bigint[]> {
  const { aggregations } = await search<never, { offsets: Buckets<number> }>(view, {
    query: and(inRange(range), between("offset", { from: start, before: start + OFFSETS_PER_QUERY })),
    aggs: { offsets: { histogram: { field: "offset", interval: 1, min_doc_count: 1 } } },
  });
  const buckets = aggregations?.offsets.buckets ?? [];
  return buckets.map(({ key }) => BigInt(key));
}

/** Extends the last range by an offset that follows it directly, and otherwise begins a new range. */
function appendOffset(ranges: OffsetRange[], offset: bigint): void {
  const last = ranges.at(-1);
  if (last?.to === offset) ranges[ranges.length - 1] = { from: last.from, to: offset + 1n };
  else ranges.push({ from: offset, to: offset + 1n });
}
