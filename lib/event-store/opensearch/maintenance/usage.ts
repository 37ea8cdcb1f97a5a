import { type StoreUsage } from "#core/store/log.ts";
import { type Database } from "#postgres/db/pool.ts";

import { listIndices } from "../catalog/indices.ts";
import { type Cluster } from "../cluster.ts";
import { ALL } from "../filter/query.ts";
import { groupByTime, parseIndexName, spanOf } from "../index-ranges.ts";
import { readAliases } from "../indices.ts";
import { listHits, ORDERS } from "../search/hits.ts";
import { openView, type Reader } from "../search/view.ts";

/** The size of an index. */
export interface IndexSize {
  readonly index: string;
  /** False if retention has detached it. */
  readonly hasAlias: boolean;
  /** With its replicas. */
  readonly bytes: number;
  readonly events: number;
  /** Replaced documents that are still on disk, in any copy. */
  readonly replaced: number;
}

interface Statistics {
  readonly docs?: { readonly count: number; readonly deleted: number };
  readonly store?: { readonly size_in_bytes: number };
}

/** Measures the installation's open indices. */
export async function readSizes(cluster: Cluster, signal?: AbortSignal): Promise<readonly IndexSize[]> {
  const { indexPrefix } = cluster.config;
  const aliased = new Set((await readAliases(cluster)).values());
  const { indices } = await cluster.request<{
    indices: Record<string, Record<"primaries" | "total", Statistics>>;
  }>({ method: "GET", path: `/${indexPrefix}-events-*/_stats/docs,store` }, signal);
  return Object.entries(indices)
    .filter(
      ([index]) =>
        parseIndexName(indexPrefix, index.replace(/-\w+$/, "")) !== undefined || aliased.has(index),
    )
    .map(([index, { primaries, total }]) => ({
      index,
      hasAlias: aliased.has(index),
      bytes: total.store?.size_in_bytes ?? 0,
      events: primaries.docs?.count ?? 0,
      replaced: total.docs?.deleted ?? 0,
    }));
}

/** Implements `StoredLog.usage`. */
export async function readUsage(reader: Reader, signal?: AbortSignal): Promise<StoreUsage> {
  const view = await openView(reader, {}, signal);
  let oldestTime: bigint | undefined;
  for (const indices of groupByTime(view.indices)) {
    const [oldest] = await listHits({ ...view, indices }, [{ query: ALL, size: 1, order: ORDERS.time }]);
    if ((oldestTime = oldest?.occurredAt) !== undefined) break;
  }
  const all = await readSizes(reader.cluster, signal);
  const aliases = await readAliases(reader.cluster);
  // Workers may be adding and removing indices meanwhile. A new one is empty until it is listed.
  const listed = new Set(
    [...view.indices, ...(await listIndices(reader.db))].map(({ name }) => aliases.get(name)),
  );
  // A snapshot can bring back an index with its alias, which cannot be listed while another index has some of its days.
  const { kept = [], detached = [] } = Object.groupBy(all, ({ index, hasAlias, events }) =>
    hasAlias && (events === 0 || listed.has(index)) ? "kept" : "detached",
  );
  const sum = (sizes: readonly IndexSize[], field: "bytes" | "events"): number =>
    sizes.reduce((total, size) => total + size[field], 0);
  const [bytes, events] = [sum(kept, "bytes"), sum(kept, "events")];
  return {
    bytes,
    bytesPerEvent: events === 0 ? 0 : bytes / events,
    oldestTime,
    detached: { count: detached.length, bytes: sum(detached, "bytes") },
  };
}

/** The start of the oldest index, in milliseconds since 1970. */
export async function readRetained(db: Database): Promise<number | undefined> {
  const [oldest] = await listIndices(db.pool);
  return oldest && spanOf(oldest).from;
}
