import { beforeAll } from "vitest";

import { type Database } from "#postgres/db/pool.ts";
import { type OpenSearchConfig } from "#runtime/settings/opensearch.ts";

import { useDatabase } from "../../support/postgres/fixture.ts";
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
