import { randomBytes } from "node:crypto";

import { type Cluster, openCluster } from "#event-store/opensearch/cluster.ts";
import { type OpenSearchConfig } from "#runtime/settings/opensearch.ts";

/** A connection to the test run's OpenSearch, with an index prefix of its own. Its indices are deleted on disposal. */
export interface TestCluster extends Cluster {
  /** The settings that make a Weir process use the same indices. */
  readonly env: Readonly<Record<string, string>>;
  /** Deletes the indices, but not PostgreSQL's list of them. */
  deleteIndices(): Promise<void>;
}

/** See {@link TestCluster}. The path of the test file must contain "opensearch". */
export async function createTestCluster(overrides: Partial<OpenSearchConfig> = {}): Promise<TestCluster> {
  const url = overrides.urls?.[0] ?? process.env["WEIR_TEST_OPENSEARCH_URL"];
  if (url === undefined) throw new Error("This test needs OpenSearch. Set WEIR_TEST_OPENSEARCH_URL.");
  const cluster = await openCluster({
    urls: [url],
    username: undefined,
    password: undefined,
    awsRegion: undefined,
    ca: undefined,
    indexPrefix: `test-${randomBytes(6).toString("hex")}`,
    shards: 1,
    replicas: 0,
    indexDays: undefined,
    ...overrides,
  });
  const { urls, indexPrefix, shards, replicas } = cluster.config;
  const deleteIndices = (): Promise<void> =>
    cluster.request({ method: "DELETE", path: `/${indexPrefix}-*`, query: { expand_wildcards: "all" } });
  return {
    ...cluster,
    env: {
      WEIR_OPENSEARCH_URL: urls.join(),
      WEIR_OPENSEARCH_INDEX_PREFIX: indexPrefix,
      WEIR_OPENSEARCH_SHARDS: String(shards),
      WEIR_OPENSEARCH_REPLICAS: String(replicas),
    },
    deleteIndices,
    async [Symbol.asyncDispose]() {
      await using _ = cluster;
      await deleteIndices();
    },
  };
}
