import { examine } from "#core/filter/examine.ts";
import { restrictFilter } from "#core/filter/restrict.ts";
import {
  EVENT_OVERHEAD,
  interleave,
  type LogChunk,
  type LogQuery,
  type Newest,
  newestOf,
  type NewestQuery,
  type SinceQuery,
} from "#core/store/log.ts";
import { type LogOffsets } from "#core/tail/cursor.ts";

import { toStoredEvent } from "../document.ts";
import { ClusterUnavailableError } from "../errors.ts";
import { ALL, and, between, type Query } from "../filter/query.ts";
import { firstBytes, type Hit, listHits, loadSources, MAX_HITS, type Order } from "../search/hits.ts";
import { scan, SCAN_SIZE, startTimeout } from "../search/scan.ts";
import { type Buckets } from "../search/summaries.ts";
import { type Reader, searchEach } from "../search/view.ts";
import { joinPartitions, type LogView, openLog } from "./positions.ts";

// Tails search by position. Reading Kafka would spare the refresh, but would have to repeat what storing decides: which
// records are duplicates, dead letters, skipped, expired or erased. Old cursors would need this path anyway.

const min = (a: bigint, b: bigint): bigint => (a < b ? a : b);

/** Implements `StoredLog.readLog`. */
export async function readLog(
  reader: Reader,
  topic: string,
  { from, to, bytes }: LogQuery,
  signal?: AbortSignal,
): Promise<LogChunk> {
  const next = new Map(from);
  const startOf = (partition: number): bigint => next.get(partition) ?? 0n;
  const unread = (): LogOffsets => new Map([...to].filter(([partition, end]) => startOf(partition) < end));
  for (let left = unread(); left.size > 0; left = unread()) {
    // Nearly every offset has an event, so limiting the offsets limits the hits, and gives each partition its share.
    const share = Math.max(1, Math.floor(Math.min(bytes / EVENT_OVERHEAD, MAX_HITS) / left.size));
    const ends = new Map(
      [...left].map(([partition, end]) => [partition, min(end, startOf(partition) + BigInt(share))]),
    );
    const log = await openLog(reader, topic, { from: next, to: ends }, signal);
    const listings = inSpans(log, next, ends).map((query) => ({ query, size: MAX_HITS }));
    const distance = ({ partition, offset }: Hit): number => Number(offset - startOf(partition));
    const hits = (await listHits(log, listings)).toSorted((a, b) => distance(a) - distance(b));
    const taken = firstBytes(hits, bytes);
    for (const [partition, end] of ends) next.set(partition, end);
    for (const { partition, offset } of hits.slice(taken.length))
      next.set(partition, min(offset, startOf(partition)));
    if (hits.length > 0) {
      const sources = await loadSources(log, taken, "payload");
      if (sources.includes(undefined))
        throw new ClusterUnavailableError("An event disappeared from OpenSearch while it was read.");
      return { events: interleave(sources.map((source) => examine(toStoredEvent(source!)))), next };
    }
    if (unread().size === 0) break;
    const rest = await openLog(reader, topic, { from: next, to }, signal);
    for (const [partition, offset] of await firstOffsets(rest, next, unread(), ALL))
      next.set(partition, offset);
  }
  return { events: [], next };
}

function inSpans(log: LogView, from: LogOffsets, to: LogOffsets): readonly Query[] {
  return joinPartitions(
    [...to].map(([partition, before]) =>
      and(log.inPartition(partition), between("offset", { from: from.get(partition) ?? 0n, before })),
    ),
  );
}

/** The first offset that a query selects in each partition, or else its end. */
async function firstOffsets(
  log: LogView,
  from: LogOffsets,
  to: LogOffsets,
  query: Query,
): Promise<LogOffsets> {
  const partitions = {
    terms: { field: "partition", size: to.size },
    aggs: { first: { min: { field: "offset" } } },
  };
  const results = await searchEach<never, { partitions: Buckets<number, { first: { value: number } }> }>(
    log,
    inSpans(log, from, to).map((spans) => ({ query: and(spans, query), aggs: { partitions } })),
  );
  const found = results.flatMap(({ aggregations }) => aggregations?.partitions.buckets ?? []);
  return new Map([...to, ...found.map(({ key, first }) => [key, BigInt(first.value)] as const)]);
}

/** Implements `StoredLog.offsetsSince`. It is never too early. */
export async function offsetsSince(
  reader: Reader,
  topic: string,
  { time, to }: SinceQuery,
  signal?: AbortSignal,
): Promise<LogOffsets> {
  const since = between("receive_time", { from: BigInt(Math.floor(time)) });
  const from: LogOffsets = new Map();
  return firstOffsets(await openLog(reader, topic, { from, to }, signal), from, to, since);
}

const LAST_OFFSET_FIRST: Order = { sort: [{ offset: "desc" }], valuesOf: ({ offset }) => [String(offset)] };

/** Implements `StoredLog.offsetsOfNewest`. */
export async function offsetsOfNewest(
  reader: Reader,
  topic: string,
  { filter, visibility, now, count, to, lookBack }: NewestQuery,
  signal?: AbortSignal,
): Promise<Newest> {
  const from = new Map([...to].map(([partition, end]) => [partition, end - min(end, lookBack)]));
  const log = await openLog(reader, topic, { from, to }, signal);
  const request = { filter: restrictFilter(filter, visibility), now, order: LAST_OFFSET_FIRST };
  const matches: Hit[] = [];
  for (const [partition, before] of to) {
    const checkTime = startTimeout(log);
    const within = and(log.inPartition(partition), between("offset", { from: before - lookBack, before }));
    const found: Hit[] = [];
    for await (const step of scan(log, {
      ...request,
      within,
      sizes: [Math.min(count, MAX_HITS), SCAN_SIZE],
    })) {
      if (found.push(...step.matches) >= count || step.through === undefined) break;
      checkTime();
    }
    matches.push(...found.slice(0, count));
  }
  const events = matches.map((hit) => ({ acceptTime: hit.acceptTime, position: { ...hit, topic } }));
  return newestOf(events, { count, to });
}
