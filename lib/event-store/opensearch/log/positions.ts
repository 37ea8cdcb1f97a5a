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
  const ranges = [...to].map(([partition, end]) => ({
    partition,
    log: logs.get(partition) ?? 0n,
    from: from.get(partition) ?? 0n,
    to: end,
  }));
  const indices = await listIndicesWith(reader.db, topic, ranges);
  const view = await refreshView({ ...reader, indices, signal });
  return { ...view, inPartition: (partition) => inLog(topic, partition, logs.get(partition) ?? 0n) };
}

/** @param log selects this log and later ones. */
function inLog(topic: string, partition: number, log: bigint): Query {
  return and(
    anyOf("topic", [topic]),
    { term: { partition } },
    log === 0n ? ALL : compareLong("log", ">=", log),
  );
}

/** Selects the events that were stored from a range. */
export function inRange({ topic, partition, logSince, from, to }: PartitionRange): Query {
  return and(inLog(topic, partition, logOf(logSince)), between("offset", { from, before: to }));
}

/** A query has at most 1,024 clauses, and one for a partition has up to eight. */
const PARTITIONS_PER_QUERY = 100;

/** Joins queries for single partitions into as few as OpenSearch accepts. */
export function joinPartitions(queries: readonly Query[]): readonly Query[] {
  return Array.from({ length: Math.ceil(queries.length / PARTITIONS_PER_QUERY) }, (_, at) =>
    or(...queries.slice(at * PARTITIONS_PER_QUERY, (at + 1) * PARTITIONS_PER_QUERY)),
  );
}

/** Lists the events that were stored from these positions. If there are more than `size`, some may be missing. */
export function listPositions(
  view: View | LogView,
  positions: readonly LogPosition[],
  size: number,
): Promise<readonly Hit[]> {
  const groups = Map.groupBy(positions, ({ topic, partition }) => `${partition} ${topic}`);
  const queries = [...groups.values()].map((group) => {
    const { topic, partition } = group[0]!;
    const offsets = group.map(({ offset }) => String(offset));
    return and(
      "inPartition" in view ? view.inPartition(partition) : inLog(topic, partition, 0n),
      anyOf("offset", offsets),
    );
  });
  return listHits(
    view,
    joinPartitions(queries).map((query) => ({ query, size })),
  );
}

/** Implements `StoredLog.areStored`. */
export async function areStored(
  reader: Reader,
  topic: string,
  positions: readonly RecordReference[],
): Promise<readonly boolean[]> {
  if (positions.length === 0) return [];
  const ascending = positions.toSorted((a, b) => Number(a.offset - b.offset));
  const log = await openLog(reader, topic, {
    from: new Map(ascending.toReversed().map(({ partition, offset }) => [partition, offset])),
    to: new Map(ascending.map(({ partition, offset }) => [partition, offset + 1n])),
  });
  const stored = new Map<string, number>();
  for (let from = 0; from < positions.length; from += MAX_HITS) {
    const some = positions.slice(from, from + MAX_HITS).map((position) => ({ ...position, topic }));
    for (const { partition, offset, acceptTime } of await listPositions(log, some, some.length))
      stored.set(`${partition} ${offset}`, acceptTime);
  }
  return positions.map(({ partition, offset, acceptTime }) => {
    const found = stored.get(`${partition} ${offset}`);
    return found !== undefined && found === (acceptTime ?? found);
  });
}

/** An aggregation may have 65,535 buckets. */
const OFFSETS_PER_QUERY = 20_000n;

/** Implements `StoredLog.countStored`. It asks every index, so that the audit does not rely on what storing has recorded. */
export async function countStored(reader: Reader, range: PartitionRange): Promise<StoredOffsets> {
  const view = await openView(reader, {});
  const { hits } = await search(view, { query: inRange(range), track_total_hits: true });
  const count = BigInt(hits?.total?.value ?? 0);
  if (count === 0n) return { count, ranges: [] };
  if (count === range.to - range.from) return { count, ranges: [{ from: range.from, to: range.to }] };
  const ranges: OffsetRange[] = [];
  for (let { from } = range; from < range.to; from += OFFSETS_PER_QUERY) {
    const { aggregations } = await search<never, { offsets: Buckets<number> }>(view, {
      query: and(inRange(range), between("offset", { from, before: from + OFFSETS_PER_QUERY })),
      aggs: { offsets: { histogram: { field: "offset", interval: 1, min_doc_count: 1 } } },
    });
    for (const { key } of aggregations?.offsets.buckets ?? []) {
      const offset = BigInt(key);
      ranges.push({ from: ranges.at(-1)?.to === offset ? ranges.pop()!.from : offset, to: offset + 1n });
    }
  }
  return { count, ranges };
}
