import { overlaps } from "#core/retention/sources.ts";
import { DAY_MICROS } from "#core/time-units.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { raiseMinimumVersion } from "#postgres/schema/minimum-version.ts";
import { OperatorError } from "#runtime/service.ts";

import {
  addIndex,
  addRemoval,
  type DayRange,
  type IndexRange,
  isShort,
  listIndices,
  readCatalog,
  type ShortIndex,
} from "../catalog/indices.ts";
import { changeRoutes, insertPart, listParts, type Part, takeDayFrom } from "../catalog/routes.ts";
import { type Cluster } from "../cluster.ts";
import { and, between, type Query } from "../filter/query.ts";
import { markStale } from "../groups/stale-times.ts";
import { hasDay, shareDays, spanOf } from "../index-ranges.ts";
import { finishRemovals } from "../indices.ts";
import { type ClusterIndex, readClusterIndices } from "../marks.ts";
import { refresh } from "../refresh.ts";
import { type Result, search } from "../search/view.ts";

// After either database was restored, the cluster can have short indices that PostgreSQL does not list. Where the documents are
// decides then, and the parts are changed to agree with them. An index has its day in its name, and its pattern in its mark.

const TIMEOUT_MS = 30_000;
const DAY_SECONDS = 86_400;

/** Some days of the sources that match a pattern. */
type PatternDays = DayRange & Pick<ShortIndex, "pattern">;

/**
 * Lists this installation's short indices that PostgreSQL lacks, each with a live part. It deletes an empty one that no part
 * needs. Returns whether there were any.
 *
 * @throws OperatorError if listing one would hide the events of another index, or if Weir 0.14 is running.
 */
export async function recordShortIndices(cluster: Cluster, db: Database): Promise<boolean> {
  // First, so that an index is not listed again whose removal ends meanwhile.
  const { names } = await readCatalog(db.pool);
  const found = await readClusterIndices(cluster, db.pool);
  const unlisted = found
    .filter(isShort)
    .filter(({ name, owner }) => owner === "own" && !names.includes(name));
  if (unlisted.length === 0) return false;
  await shutOutOlderProcesses(db);
  for (const index of unlisted) await recordShortIndex(cluster, db, index);
  return true;
}

/** @throws OperatorError if a process of Weir 0.14 is running, which would write events to the wrong index. */
export async function shutOutOlderProcesses(db: Database): Promise<void> {
  if (await raiseMinimumVersion(db)) return;
  throw new OperatorError(
    "Weir 0.14 is running, and cannot use the short retention on OpenSearch. Upgrade every server and worker first.",
  );
}

async function recordShortIndex(
  cluster: Cluster,
  db: Database,
  index: ClusterIndex & ShortIndex,
): Promise<void> {
  await finishRemovals(cluster, db);
  const found = await readClusterIndices(cluster, db.pool);
  const wouldHide = (await findOccupiedDays(cluster, found, index)).length > 0;
  const { hits } = await searchAll(cluster, [index], { track_total_hits: 1 });
  if (hits!.total!.value === 0) {
    if (!wouldHide && (await addIfInPart(db, index))) return;
    await addRemoval(db.pool, index);
    return finishRemovals(cluster, db);
  }
  if (!wouldHide && (await addWithPart(db, index))) return;
  throw new OperatorError(
    `The index ${index.index} has events of ${index.pattern}, but another index has those sources for the same day. ` +
      "Restore all indices from the same snapshot, or delete this one if its events have expired.",
  );
}

/** Whether a short index belongs to a part. */
export function isPartOf(part: Part, { pattern, firstDay }: ShortIndex): boolean {
  return part.isLive && part.pattern === pattern && hasDay(part, firstDay);
}

/** Whether a listed short index has any of these sources and days. */
export async function isUsed(db: Pick<Tx, "query">, days: PatternDays): Promise<boolean> {
  const indices = (await listIndices(db)).filter(isShort);
  return indices.some((each) => shareDays(each, days) && overlaps(each.pattern, days.pattern));
}

/** Lists a short index, and returns true, if it belongs to a part. */
export function addIfInPart(db: Database, index: ShortIndex): Promise<boolean> {
  return changeRoutes(db, async (tx) => {
    if (!(await listParts(tx)).some((part) => isPartOf(part, index))) return false;
    await addIndex(tx, index);
    return true;
  });
}

/**
 * Lists a short index that has documents, with a part for its day, unless another listed one has some of its sources. Returns
 * whether it is listed.
 */
function addWithPart(db: Database, index: ShortIndex): Promise<boolean> {
  return changeRoutes(db, async (tx) => {
    if ((await readCatalog(tx)).names.includes(index.name)) return true;
    if (await isUsed(tx, index)) return false;
    const parts = (await listParts(tx)).filter(
      (part) => shareDays(part, index) && overlaps(part.pattern, index.pattern),
    );
    if (!parts.some((part) => isPartOf(part, index))) {
      for (const { id } of parts) await takeDayFrom(tx, id, index.firstDay);
      await insertPart(tx, index.pattern, index);
    }
    await addIndex(tx, index);
    await markStale(tx, [spanOf(index)]);
    return true;
  });
}

/** Finds those of some days on which a pattern's sources have documents outside its short indices, committed or not. */
export async function findOccupiedDays(
  cluster: Cluster,
  found: readonly ClusterIndex[],
  days: PatternDays,
): Promise<readonly number[]> {
  const { pattern, firstDay, endDay } = days;
  const mayHave = (index: ClusterIndex): boolean =>
    !isShort(index) || (index.pattern !== pattern && overlaps(index.pattern, pattern));
  const others = found.filter((index) => shareDays(index, days) && mayHave(index));
  const times = between("time", { from: BigInt(firstDay) * DAY_MICROS, before: BigInt(endDay) * DAY_MICROS });
  const { aggregations } = await searchAll<{ days: { buckets: readonly { key: number }[] } }>(
    cluster,
    others,
    {
      query: and(withSources(pattern), times),
      aggs: { days: { histogram: { field: "second", interval: DAY_SECONDS, min_doc_count: 1 } } },
    },
  );
  return aggregations?.days.buckets.map(({ key }) => key / DAY_SECONDS) ?? [];
}

/** Selects the documents whose source matches a pattern. */
export function withSources(pattern: string): Query {
  return pattern.endsWith("*") ? { prefix: { source: pattern.slice(0, -1) } } : { term: { source: pattern } };
}

/** Searches every document that was written to some indices, which need not be listed. */
async function searchAll<Aggregations = never>(
  cluster: Cluster,
  indices: readonly IndexRange[],
  body: object,
): Promise<Result<never, Aggregations>> {
  await refresh(
    cluster,
    indices.map(({ name }) => name),
  );
  return search({ cluster, indices, timeoutMs: TIMEOUT_MS, signal: undefined, onlyPrimaries: true }, body);
}
