import { publicTextOf } from "#core/public-text.ts";

import { type Cluster } from "./cluster.ts";

/** The state of the installation's indices. Other indices in the cluster do not count. */
export interface ClusterHealth {
  /** Yellow means that a replica is missing, and red that a primary shard is. */
  readonly status: "green" | "yellow" | "red" | "unreachable";
  /** Why events cannot be read or stored, if some cannot. */
  readonly reason?: string;
  /** A warning for operators. */
  readonly note?: string;
  readonly dataNodes?: number;
}

const TIMEOUT_MS = 2_000;

/** Never rejects. */
export async function readHealth(
  cluster: Cluster,
  textOf: (error: unknown) => string = publicTextOf,
): Promise<ClusterHealth> {
  try {
    const { status, number_of_data_nodes: dataNodes } = await cluster.request<{
      status: "green" | "yellow" | "red";
      number_of_data_nodes: number;
    }>({
      method: "GET",
      path: `/_cluster/health/${cluster.config.indexPrefix}-events-*`,
      query: { cluster_manager_timeout: "1s" },
      timeoutMs: TIMEOUT_MS,
    });
    return {
      status,
      dataNodes,
      ...(status === "red" && { reason: "A primary shard of OpenSearch is missing." }),
      ...(status === "yellow" && {
        note: "A replica in OpenSearch is missing. The persist worker waits if a shard that it needs has only one copy left.",
      }),
    };
  } catch (error) {
    return { status: "unreachable", reason: textOf(error) };
  }
}

/** Lists the installation's indices that lack a primary shard, by their own names instead of their aliases. */
export async function listRedIndices(cluster: Cluster): Promise<readonly string[]> {
  const { indices = {} } = await cluster.request<{ indices?: Record<string, { status: string }> }>({
    method: "GET",
    path: `/_cluster/health/${cluster.config.indexPrefix}-events-*`,
    query: { level: "indices", filter_path: "status,indices.*.status" },
  });
  return Object.keys(indices).filter((index) => indices[index]!.status === "red");
}
