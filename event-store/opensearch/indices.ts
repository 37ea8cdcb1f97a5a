import { randomBytes } from "node:crypto";

import { type Database } from "#postgres/db/pool.ts";

import { addIndex, forgetIndex, type IndexRow, listIndices, listRemovals } from "./catalog/indices.ts";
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
  for (const day of days) {
    while (indexOfDay(indices, day) === undefined) {
      await finishRemovals(cluster, db);
      // After PostgreSQL was restored from a backup, the cluster has indices that it does not list.
      const unlisted = [...(await readAliases(cluster)).keys()]
        .map((alias) => parseIndexName(layout.prefix, alias)!)
        .filter(
          ({ firstDay, endDay }) => !indices.some((each) => each.firstDay < endDay && firstDay < each.endDay),
        );
      const existing = indexOfDay(unlisted, day);
      const today = dayOf(BigInt(Date.now()) * 1_000n);
      const index = existing ?? planIndex(layout, [...indices, ...unlisted], day, today);
      if (existing === undefined) await createAliasedIndex(cluster, index.name);
      await addIndex(db.pool, index);
      indices = await listIndices(db.pool);
    }
  }
  return indices;
}

/** Lists in PostgreSQL the cluster's indices that are missing there. */
export async function recordExistingIndices(cluster: Cluster, db: Database): Promise<void> {
  for (const alias of (await readAliases(cluster)).keys())
    await addIndex(db.pool, parseIndexName(cluster.config.indexPrefix, alias)!);
}

/** Deletes or detaches the indices that retention has removed from the list. Anyone may finish what another began. */
export async function finishRemovals(cluster: Cluster, db: Database): Promise<void> {
  for (const { id, name, index, drop } of await listRemovals(db.pool)) {
    const actions = [{ remove: { index, alias: name } }];
    await cluster
      .request(
        drop
          ? { method: "DELETE", path: `/${index}` }
          : { method: "POST", path: "/_aliases", body: { actions } },
      )
      .catch(async (error: unknown) => {
        if ((await readAliases(cluster)).get(name) === index) throw error;
      });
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

/** Creates an empty index behind an alias, unless the alias exists. */
export async function createAliasedIndex(cluster: Cluster, alias: string): Promise<void> {
  try {
    await cluster.request({
      method: "PUT",
      // The suffix tells it from a detached index for the same days.
      path: `/${alias}-${randomBytes(4).toString("hex")}`,
      query: { wait_for_active_shards: 1 },
      // An alias can have only one write index, so of several concurrent attempts exactly one succeeds.
      body: { ...indexDefinition(cluster.config), aliases: { [alias]: { is_write_index: true } } },
    });
  } catch (error) {
    if (!(await readAliases(cluster)).has(alias)) throw error;
  }
}
