import { type Cluster } from "#event-store/opensearch/cluster.ts";

import { createServiceFolder, startLocalOpenSearch } from "../../test/support/local-services.ts";
import { type Installation } from "./installation.ts";
import { treeCpuSeconds } from "./process-usage.ts";

/** One OpenSearch node, with a heap of 2 GiB and Java's optimising compiler. */
export interface BenchNode extends AsyncDisposable {
  readonly url: string;
  readonly pid: number;
}

/** Starts a node on the data in a folder. Without a folder, it has a temporary one. */
export async function startNode(folder?: string): Promise<BenchNode> {
  await using stack = new AsyncDisposableStack();
  const dataFolder =
    folder ?? stack.adopt(createServiceFolder("weir-bench-"), ({ remove }) => remove()).folder;
  const { nodes, stop } = await startLocalOpenSearch(dataFolder, { jvmOptions: ["-Xms2g", "-Xmx2g"] });
  stack.defer(stop);
  const { url, pid } = nodes[0]!;
  const owned = stack.move();
  return { url, pid, [Symbol.asyncDispose]: () => owned.disposeAsync() };
}

/** The same installation, whose CPU times include that of the node. */
export function withNode(weir: Installation, { pid }: BenchNode): Installation {
  return { ...weir, cpuSeconds: () => ({ ...weir.cpuSeconds(), opensearch: treeCpuSeconds(pid) }) };
}

/** Whether the cluster is merging no segments. */
export async function hasMerged(cluster: Cluster): Promise<boolean> {
  const { _all: all } = await cluster.request<{ _all: { total: { merges: { current: number } } } }>({
    method: "GET",
    path: "/_stats/merge",
  });
  return all.total.merges.current === 0;
}
