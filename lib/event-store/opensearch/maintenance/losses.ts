import { type Database } from "#postgres/db/pool.ts";
import { type Finding } from "#runtime/finding.ts";
import { weirCommand } from "#runtime/installation.ts";
import { type Logger } from "#runtime/log.ts";

import { type EventCounts, type IndexLoss, readEventCounts, recordCount } from "../catalog/event-counts.ts";
import { type IndexRow } from "../catalog/indices.ts";
import { selectPassed } from "../catalog/passed.ts";
import { type Cluster } from "../cluster.ts";
import { MissingIndexError } from "../errors.ts";
import { listRedIndices } from "../health.ts";
import { isOwn, listNames, readClusterIndices } from "../marks.ts";
import { refresh } from "../refresh.ts";
import { searchEach } from "../search/view.ts";
import { readSizes } from "./usage.ts";

const TIMEOUT_MS = 60_000;

/**
 * Compares each index with the number of events that were committed to it, and records what it lacks. An index that is
 * missing, closed or red keeps its last result, because other checks report it, and its events may still exist.
 *
 * @throws if any other index could not be counted. The rest are checked first.
 */
export async function checkForLosses(
  cluster: Cluster,
  db: Database,
  log: Logger,
  signal: AbortSignal,
): Promise<void> {
  // First, because every document that this counts has already been written.
  const { indices, ends } = await readEventCounts(db.pool);
  const own = (await readClusterIndices(cluster, db.pool)).filter(isOwn);
  const sizes = new Map((await readSizes(cluster, signal)).map(({ index, events }) => [index, events]));
  for (const index of await listRedIndices(cluster)) sizes.delete(index);
  const totals = new Map(own.map(({ name, index }) => [name, sizes.get(index)]));

  const failures: unknown[] = [];
  for (const index of indices) {
    const total = totals.get(index.name);
    // The total is enough for an index that nobody writes to, which is nearly every index.
    if (total === undefined || (total === index.expected && index.missing === 0)) continue;
    try {
      const missing = await recordCount(db.pool, index, await countBelow(cluster, db, index, ends, signal));
      if (missing !== undefined && missing > index.missing)
        log.error("OpenSearch has lost stored events", { index: index.name, missing });
    } catch (error) {
      signal.throwIfAborted();
      // Retention may have removed the index meanwhile.
      if (!(error instanceof MissingIndexError)) failures.push(error);
    }
  }
  if (failures.length > 0) throw failures[0];
}

async function countBelow(
  cluster: Cluster,
  db: Database,
  index: IndexRow,
  ends: EventCounts["ends"],
  signal: AbortSignal,
): Promise<number> {
  await refresh(cluster, [index.name]);
  // With one search for each partition, Lucene can count most segments without reading their documents.
  const searches = ends.map((end) => ({
    query: selectPassed(end),
    track_total_hits: true,
    // Replaces the cluster's default, which may be too short for a large index.
    timeout: `${TIMEOUT_MS}ms`,
  }));
  const view = { cluster, db: db.pool, timeoutMs: TIMEOUT_MS, indices: [index], signal, onlyPrimaries: true };
  return (await searchEach(view, searches)).reduce((sum, { hits }) => sum + hits!.total!.value, 0);
}

/** How many events some indices lack in all. */
export function countMissing(losses: readonly IndexLoss[]): number {
  return losses.reduce((sum, each) => sum + each.missing, 0);
}

/** Says why an erasure cannot finish yet, and what to do. There must be at least one loss. */
export function describeLostEvents(losses: readonly IndexLoss[]): string {
  return (
    `${describeIndexLosses(losses).message} They may match, and a repair brings them back with their content. ` +
    `Repair the loss (docs/operating/opensearch.md#repair), or run ${weirCommand("audit --acknowledge-loss")} if that is not possible.`
  );
}

/** Says which indices lack how many events, and what to do. There must be at least one loss. */
export function describeIndexLosses(
  losses: readonly IndexLoss[],
): Pick<Finding, "message" | "remedy" | "actions"> {
  const missing = countMissing(losses);
  return {
    message: `OpenSearch has lost ${missing.toLocaleString("en")} stored ${missing === 1 ? "event" : "events"} from ${listNames(losses)}.`,
    remedy: "Repair the loss while Kafka still has the events: see docs/operating/opensearch.md#repair.",
    actions: [{ purpose: "If it cannot be repaired", command: weirCommand("audit --acknowledge-loss") }],
  };
}
