import { StoreUnavailableError } from "#core/store/store.ts";
import { type KeyRange, type ListedKey } from "#core/store/writer.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { listIndices } from "#postgres/opensearch/indices.ts";

import { type Cluster } from "./cluster.ts";
import { keyOf, type Source, toRecord } from "./document.ts";
import { DAY_MICROS } from "./index-ranges.ts";
import { refreshCommitted } from "./refresh.ts";

interface Response {
  readonly timed_out: boolean;
  readonly _shards: { readonly total: number; readonly successful: number };
  readonly hits: { readonly hits: readonly { readonly _source: Source }[] };
}

/** Implements `EventWriter.listKeys`. */
export async function listKeys(
  cluster: Cluster,
  tx: Tx,
  { after, before }: KeyRange,
  limit: number,
): Promise<readonly ListedKey[]> {
  const keys: ListedKey[] = [];
  for (const { name, firstDay, endDay } of await listIndices(tx)) {
    if (BigInt(endDay) * DAY_MICROS <= after.occurredAt) continue;
    if (keys.length === limit || (before !== undefined && BigInt(firstDay) * DAY_MICROS >= before)) break;
    await refreshCommitted(cluster, tx, [name]);
    const {
      hits,
      timed_out: isLate,
      _shards: shards,
    } = await cluster.request<Response>({
      method: "POST",
      path: `/${name}/_search`,
      query: { allow_partial_search_results: false },
      body: {
        size: limit - keys.length,
        query: { range: { time: { gte: String(after.occurredAt), lt: before?.toString() } } },
        sort: ["time", "source", "id"],
        search_after: [String(after.occurredAt), after.source, after.eventId],
        _source: ["attributes"],
        track_total_hits: false,
      },
    });
    if (isLate || shards.successful < shards.total)
      throw new StoreUnavailableError("A shard did not respond.");
    for (const { event, storedAt } of hits.hits.map((hit) => toRecord(hit._source)))
      keys.push({ ...keyOf(event), storedAt, dataSize: event.dataSize });
  }
  return keys;
}
