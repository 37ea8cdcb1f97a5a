import { randomBytes } from "node:crypto";

import { type Database } from "#postgres/db/pool.ts";
import { addIndex, type IndexRow, listIndices } from "#postgres/opensearch/indices.ts";

import { type Cluster } from "./cluster.ts";
import { dayOf, indexOfDay, type Layout, parseIndexName, planIndex } from "./index-ranges.ts";
import { indexDefinition } from "./mapping.ts";

// Each index is used through an alias. A write to a missing alias fails, whereas one to a missing index would create it
// without the mapping. PostgreSQL lists the aliases, so that a lost index is an error and not an empty result.

/** Returns all indices, after creating those that these days lack. */
export async function ensureIndices(
  cluster: Cluster,
  db: Database,
  layout: Layout,
  days: ReadonlySet<number>,
): Promise<readonly IndexRow[]> {
  let indices = await listIndices(db.pool);
  if ([...days].every((day) => indexOfDay(indices, day) !== undefined)) return indices;
  await recordExistingIndices(cluster, db);
  indices = await listIndices(db.pool);
  for (const day of days) {
    while (indexOfDay(indices, day) === undefined) {
      const planned = planIndex(layout, indices, day, dayOf(BigInt(Date.now()) * 1_000n));
      await createAliasedIndex(cluster, planned.name);
      await addIndex(db.pool, planned);
      indices = await listIndices(db.pool);
    }
  }
  return indices;
}

/** Records the indices that PostgreSQL does not list, such as after it was restored from a backup. */
export async function recordExistingIndices(cluster: Cluster, db: Database): Promise<void> {
  for (const alias of (await readAliases(cluster)).keys())
    await addIndex(db.pool, parseIndexName(cluster.config.indexPrefix, alias)!);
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

/** Creates an empty index behind an alias, unless the alias exists. */
export async function createAliasedIndex(cluster: Cluster, alias: string): Promise<void> {
  // An alias can have only one write index, so of several concurrent attempts exactly one succeeds.
  const body = { ...indexDefinition(cluster.config), aliases: { [alias]: { is_write_index: true } } };
  try {
    await createIndex(cluster, alias, body);
  } catch (error) {
    if (!(await readAliases(cluster)).has(alias)) throw error;
  }
}

/** Creates an index whose name is the alias and a random suffix, and returns that name. */
export async function createIndex(cluster: Cluster, alias: string, body: object): Promise<string> {
  const index = `${alias}-${randomBytes(4).toString("hex")}`;
  await cluster.request({ method: "PUT", path: `/${index}`, query: { wait_for_active_shards: 1 }, body });
  return index;
}
