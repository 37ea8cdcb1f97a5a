import { type Tx } from "#postgres/db/tx.ts";
import { commitCount } from "#postgres/opensearch/committed-offsets.ts";

import { type Cluster } from "./cluster.ts";
import { type Failure, toError } from "./errors.ts";

/** What a cluster's connection knows about the refreshes of a list of indices. */
interface Refreshes {
  /** The commit count that the last successful one covered. */
  covered?: string;
  running?: Promise<void>;
  /** The one that follows `running`. Everyone who arrives in the meantime shares it. */
  next?: Promise<void> | undefined;
}

const MAX_REMEMBERED = 1_000;
const byCluster = new WeakMap<Cluster, Map<string, Refreshes>>();

/**
 * Makes every committed event in these indices searchable. It does nothing if nothing was committed since the last time,
 * and concurrent callers share a refresh. Writers never refresh, so call this before each search.
 */
export async function refreshCommitted(
  cluster: Cluster,
  db: Pick<Tx, "query">,
  indices: readonly string[],
): Promise<void> {
  if (indices.length === 0) return;
  const commits = await commitCount(db);
  const known = byCluster.get(cluster) ?? new Map<string, Refreshes>();
  if (known.size > MAX_REMEMBERED) known.clear();
  const state = known.get(indices.join()) ?? {};
  byCluster.set(cluster, known.set(indices.join(), state));
  if (state.covered === commits) return;
  state.next ??= Promise.allSettled([state.running]).then(() => {
    state.next = undefined;
    return (state.running = refresh(cluster, indices));
  });
  await state.next;
  state.covered = commits;
}

/** The request line of OpenSearch is limited to 4 KiB. */
const INDICES_PER_REQUEST = 30;

/** Makes everything that was written to these indices searchable. */
export async function refresh(cluster: Cluster, indices: readonly string[]): Promise<void> {
  for (let from = 0; from < indices.length; from += INDICES_PER_REQUEST) {
    const { _shards: shards } = await cluster.request<{
      _shards: { failures?: readonly { reason: Failure }[] };
    }>({
      method: "POST",
      path: `/${indices.slice(from, from + INDICES_PER_REQUEST).join()}/_refresh`,
    });
    if (shards.failures?.[0] !== undefined) throw toError(503, shards.failures[0].reason);
  }
}
