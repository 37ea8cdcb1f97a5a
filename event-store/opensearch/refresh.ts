import { setTimeout as sleep } from "node:timers/promises";

import { type Tx } from "#postgres/db/tx.ts";

import { commitCount } from "./catalog/committed-offsets.ts";
import { type Cluster } from "./cluster.ts";
import { type Failure, toError } from "./errors.ts";

/** What a cluster's connection knows about the refreshes of a list of indices. */
interface Refreshes {
  /** The commit count that a caller last asked for. */
  wanted?: string;
  /** The last one that began, with the commit count that it covers, unless it has failed. */
  last?: { readonly commits: string | undefined; readonly done: Promise<void> } | undefined;
  /** Resolves when the next one may begin. */
  rested: Promise<void>;
  /** Everyone who arrives before it begins shares it. */
  next?: Promise<void> | undefined;
}

/** After a refresh, the next waits twice as long as it took, up to this limit. Each leaves a small segment to merge. */
const MAX_REST_MS = 200;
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
  const state = known.get(indices.join()) ?? { rested: Promise.resolve() };
  byCluster.set(cluster, known.set(indices.join(), state));
  if (state.last?.commits === commits) return state.last.done;
  state.wanted = commits;
  state.next ??= state.rested.then(() => {
    const [began, done] = [performance.now(), refresh(cluster, indices)];
    [state.last, state.next] = [{ commits: state.wanted, done }, undefined];
    state.rested = done
      .catch(() => (state.last = undefined))
      .then(() => sleep(Math.min(MAX_REST_MS, 2 * (performance.now() - began))));
    return done;
  });
  return state.next;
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
