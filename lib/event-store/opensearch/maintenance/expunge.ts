import { databaseTime } from "#postgres/db/clock.ts";
import { type Database } from "#postgres/db/pool.ts";

import { listIndices } from "../catalog/indices.ts";
import { type Cluster } from "../cluster.ts";
import { dayOf, hasDay, spanOf } from "../index-ranges.ts";
import { readAliases } from "../indices.ts";
import { readSizes } from "./usage.ts";

/** Starts merging the segments that have replaced documents. The cluster finishes that in the background. */
export async function expunge(cluster: Cluster, db: Database, signal: AbortSignal): Promise<void> {
  const spared = await findSpared(cluster, db);
  for (const { index, hasAlias, replaced } of await readSizes(cluster, signal)) {
    if (!hasAlias || replaced === 0 || spared.has(index)) continue;
    // Until a flush, the transaction log has the old content, and merges keep it for recovering replicas.
    await cluster.request({ method: "POST", path: `/${index}/_flush` }, signal);
    const query = { only_expunge_deletes: true, wait_for_completion: false };
    await cluster.request({ method: "POST", path: `/${index}/_forcemerge`, query }, signal);
  }
}

// Several rounds, because OpenSearch keeps a replaced document for a while, and a round can fail.
const JUST_ERASED = `
select from admin.erasure join admin.erased_item as item on item.erasure = erasure.id
where erasure.erased_at > now() - interval '3 hours' and item.time >= $1 and item.time < $2 limit 1`;

/**
 * Finds the indices that are being written, unless an erasure has just changed their days. Every retried batch replaces documents
 * there, and merging those away would rewrite whole segments while storing needs the disks.
 */
async function findSpared(cluster: Cluster, db: Database): Promise<ReadonlySet<string | undefined>> {
  const today = dayOf(await databaseTime(db.pool));
  const aliases = await readAliases(cluster);
  const spared = new Set<string | undefined>();
  for (const index of (await listIndices(db.pool)).filter((each) => hasDay(each, today))) {
    const { from, before } = spanOf(index);
    const { rows } = await db.pool.query(JUST_ERASED, [new Date(from), new Date(before)]);
    if (rows.length === 0) spared.add(aliases.get(index.name));
  }
  return spared;
}
