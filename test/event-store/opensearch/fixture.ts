import { beforeAll } from "vitest";

import { listIndexLosses } from "#event-store/index.ts";
import { type Cluster } from "#event-store/opensearch/cluster.ts";
import { updateGroups } from "#event-store/opensearch/groups/upkeep.ts";
import { readAliases } from "#event-store/opensearch/indices.ts";
import { checkForLosses } from "#event-store/opensearch/maintenance/losses.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type OpenSearchConfig } from "#runtime/settings/opensearch.ts";

import { useDatabase } from "../../support/postgres/fixture.ts";
import { silentLogger } from "../../support/logger.ts";
import { createTestCluster, type TestCluster } from "../../support/opensearch.ts";

/** Gives the suite its own migrated database, and its own index prefix in the run's OpenSearch. */
export function useOpenSearch(config: Partial<OpenSearchConfig> = {}): {
  readonly url: string;
  readonly db: Database;
  readonly cluster: TestCluster;
} {
  const database = useDatabase();
  let cluster: TestCluster;
  beforeAll(async () => {
    cluster = await createTestCluster(config);
    return () => cluster[Symbol.asyncDispose]();
  });
  return {
    get url() {
      return database.url;
    },
    get db() {
      return database.db;
    },
    get cluster() {
      return cluster;
    },
  };
}

/** Test databases are copies of one template. This makes one an installation of its own, with another mark. */
export async function makeDistinct(db: Database): Promise<void> {
  await db.pool.query("update admin.cursor_key set key = sha256(uuid_send(gen_random_uuid()))");
}

/** Runs the maintain role's check for lost events, and returns how many events each index then lacks, by its alias. */
export async function checkLosses(cluster: Cluster, db: Database): Promise<Record<string, number>> {
  await checkForLosses(cluster, db, silentLogger, new AbortController().signal);
  return Object.fromEntries((await listIndexLosses(db.pool)).map(({ name, missing }) => [name, missing]));
}

/** Deletes the documents of events that are in one index, behind Weir's back. Returns the index's alias. */
export async function loseEvents(cluster: Cluster, ...ids: readonly string[]): Promise<string> {
  const indices = `/${cluster.config.indexPrefix}-events-*`;
  await cluster.request({ method: "POST", path: `${indices}/_refresh` });
  const { hits } = await cluster.request<{ hits: { hits: readonly Record<"_index" | "_id", string>[] } }>({
    method: "POST",
    path: `${indices}/_search`,
    body: { query: { terms: { id: ids } } },
  });
  for (const { _index: index, _id: id } of hits.hits)
    await cluster.request({ method: "DELETE", path: `/${index}/_doc/${id}`, query: { refresh: true } });
  return [...(await readAliases(cluster))].find(([, index]) => index === hits.hits[0]!._index)![0];
}

/** Does the maintain role's work on the row groups until none is left, without comparing them with the documents. */
export async function settleGroups({ cluster, db }: { cluster: Cluster; db: Database }): Promise<void> {
  const options = { cluster, db, extensions: ["n", "tenant"] };
  while (await updateGroups(options, new AbortController().signal)) continue;
}
