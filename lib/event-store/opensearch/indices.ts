import { randomBytes } from "node:crypto";

import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";

import {
  addIndex,
  forgetIndex,
  type IndexRange,
  type IndexRow,
  isShort,
  listIndices,
  listRemovals,
  readCatalog,
} from "./catalog/indices.ts";
import { type Cluster } from "./cluster.ts";
import { markStale } from "./groups/stale-times.ts";
import {
  dayOf,
  indexOfDay,
  type Layout,
  parseIndexName,
  planIndex,
  shareDays,
  spanOf,
} from "./index-ranges.ts";
import { indexDefinition } from "./mapping.ts";
import { assertOwn, type ClusterIndex, isOwn, markOf, readClusterIndices } from "./marks.ts";

// Each index is used through an alias. A write to a missing alias fails, whereas one to a missing index would create it
// without the mapping. PostgreSQL lists the aliases, so that a lost index is an error and not an empty result.

/** The next index is created this long before its first day, unless indices are shorter. */
const DAYS_AHEAD = 3;

const today = (): number => dayOf(BigInt(Date.now()) * 1_000n);

/**
 * Returns all indices, after creating the long ones that these days lack.
 *
 * @throws OperatorError if it needs a new index, and another installation uses the prefix.
 */
export async function ensureIndices(
  cluster: Cluster,
  db: Database,
  layout: Layout,
  days: ReadonlySet<number>,
): Promise<readonly IndexRow[]> {
  let indices = await listIndices(db.pool);
  for (const day of days) {
    while (indexOfDay(indices, day) === undefined) {
      await finishRemovals(cluster, db);
      const found = await readClusterIndices(cluster, db.pool);
      assertOwn(found.filter(({ owner }) => owner === "foreign"));
      // After PostgreSQL was restored from a backup, the cluster has indices that it does not list.
      const listed = indices.filter((each) => !isShort(each));
      const unlisted = found.filter(
        (index) => !isShort(index) && !listed.some((each) => shareDays(each, index)),
      );
      const existing = indexOfDay(unlisted, day);
      if (existing === undefined) {
        const index = planIndex(layout, [...listed, ...unlisted], day, today());
        if (await createAliasedIndex(cluster, db, index)) await addIndex(db.pool, index);
      } else {
        assertOwn([existing]);
        await addExistingIndex(db, existing);
      }
      indices = await listIndices(db.pool);
    }
  }
  return indices;
}

/** Creates the indices for today and the next days, so that an operator learns of a problem before storing meets it. */
export async function createUpcomingIndices(cluster: Cluster, db: Database, layout: Layout): Promise<void> {
  const days = [today(), today() + Math.min(DAYS_AHEAD, layout.indexDays)];
  await ensureIndices(cluster, db, layout, new Set(days));
}

/** Lists in PostgreSQL this installation's long indices that are missing there. */
export async function recordExistingIndices(cluster: Cluster, db: Database): Promise<void> {
  for (const index of await readClusterIndices(cluster, db.pool))
    if (index.owner === "own" && !isShort(index)) await addExistingIndex(db, index);
}

/** Lists an index that may have documents already, such as one from a snapshot. They have no row groups. */
function addExistingIndex(db: Database, index: IndexRange): Promise<void> {
  return transaction(db, async (tx) => {
    if (await addIndex(tx, index)) await markStale(tx, [spanOf(index)]);
  });
}

/** Returns the cluster's indices, and the listed ones that it lacks. */
export async function compareIndices(
  cluster: Cluster,
  db: Database,
): Promise<{ readonly found: readonly ClusterIndex[]; readonly lost: readonly IndexRow[] }> {
  const before = await listIndices(db.pool);
  const found = await readClusterIndices(cluster, db.pool);
  // Workers may be adding and removing indices meanwhile.
  const listed = (await listIndices(db.pool)).filter(({ id }) => before.some((each) => each.id === id));
  return { found, lost: listed.filter(({ name }) => !found.some((each) => each.name === name)) };
}

/**
 * Deletes or detaches the indices that retention has removed from the list. Anyone may finish what another began. Another
 * installation's index is only forgotten.
 */
export async function finishRemovals(cluster: Cluster, db: Database): Promise<void> {
  for (const { id, name, index, drop } of await listRemovals(db.pool)) {
    const isDue = async (): Promise<boolean> =>
      (await readClusterIndices(cluster, db.pool)).some(
        (each) => each.name === name && each.index === index && isOwn(each),
      );
    const actions = [{ remove: { index, alias: name } }];
    if (await isDue()) {
      await cluster
        .request(
          drop
            ? { method: "DELETE", path: `/${index}` }
            : { method: "POST", path: "/_aliases", body: { actions } },
        )
        .catch(async (error: unknown) => {
          if (await isDue()) throw error;
        });
    }
    await forgetIndex(db.pool, id);
  }
}

/** Maps each of Weir's aliases in the cluster to its index. */
export async function readAliases(cluster: Cluster): Promise<ReadonlyMap<string, string>> {
  const { indexPrefix } = cluster.config;
  const indices = await cluster.request<Record<string, { readonly aliases: object }>>({
    method: "GET",
    path: `/${indexPrefix}-events-*/_alias`,
    query: { expand_wildcards: "all" },
  });
  return new Map(
    Object.entries(indices).flatMap(([index, { aliases }]) =>
      Object.keys(aliases)
        .filter((alias) => parseIndexName(indexPrefix, alias) !== undefined)
        .map((alias) => [alias, index] as const),
    ),
  );
}

/** Creates an empty index with this installation's mark, behind its name as an alias. Returns false if the alias exists. */
export async function createAliasedIndex(
  cluster: Cluster,
  db: Database,
  index: Pick<IndexRange, "name" | "pattern">,
): Promise<boolean> {
  const alias = index.name;
  const { settings, mappings } = indexDefinition(cluster.config);
  const mark = markOf((await readCatalog(db.pool)).installation, index);
  try {
    await cluster.request({
      method: "PUT",
      // The suffix tells it from a detached index for the same days.
      path: `/${alias}-${randomBytes(4).toString("hex")}`,
      query: { wait_for_active_shards: 1 },
      // An alias can have only one write index, so of several concurrent attempts exactly one succeeds.
      body: { settings, mappings: { ...mappings, ...mark }, aliases: { [alias]: { is_write_index: true } } },
    });
    return true;
  } catch (error) {
    if (!(await readAliases(cluster)).has(alias)) throw error;
    return false;
  }
}
