import { setTimeout as sleep } from "node:timers/promises";

import { type Tx } from "#postgres/db/tx.ts";

import { readVersions } from "./catalog/index-offsets.ts";
import { type IndexRow } from "./catalog/indices.ts";
import { type Cluster } from "./cluster.ts";
import { type Failure, toError } from "./errors.ts";

/** After a refresh, the next waits twice as long as it took, up to this limit. Each leaves a small segment to merge. */
const MAX_REST_MS = 200;
/** A refresh that takes longer may have stalled, so later reads do not wait for it. */
const STALLED_MS = 1_000;
const MAX_REMEMBERED = 1_000;

/**
 * Makes every committed event in these indices searchable. It refreshes only those that were committed to since the last
 * time, and concurrent callers share a refresh. Writers never refresh, so call this before each search.
 */
export async function refreshCommitted(
  cluster: Cluster,
  db: Pick<Tx, "query">,
  indices: readonly IndexRow[],
): Promise<void> {
  if (indices.length === 0) return;
  const versions = await readVersions(db, indices);
  const stale = indices
    .map(({ name }, at) => ({ name, version: versions[at]! }))
    .filter(({ name, version }) => cluster.searchable.get(name) !== version);
  if (stale.length === 0) return;
  const names = stale.map(({ name }) => name);
  await shareRefresh(cluster, names, stale.map(({ version }) => version).join());
  for (const { name, version } of stale) cluster.searchable.set(name, version);
}

/** Each list of indices has its own refreshes, so that an unavailable index holds up only the reads that need it. */
function shareRefresh(cluster: Cluster, indices: readonly string[], versions: string): Promise<void> {
  const known = cluster.refreshes;
  if (known.size > MAX_REMEMBERED) known.clear();
  const state = known.getOrInsert(indices.join(), { rested: Promise.resolve() });
  if (state.last?.versions === versions && performance.now() < state.last.sharedUntil) return state.last.done;
  state.wanted = versions;
  state.next ??= state.rested.then(() => {
    const [began, done] = [performance.now(), refresh(cluster, indices)];
    const last = { versions: state.wanted, done, sharedUntil: began + STALLED_MS };
    [state.last, state.next] = [last, undefined];
    const ended = done.then(
      () => (last.sharedUntil = Infinity),
      () => (last.sharedUntil = 0),
    );
    state.rested = Promise.race([ended, sleep(STALLED_MS, undefined, { ref: false })]).then(() =>
      sleep(Math.min(MAX_REST_MS, 2 * (performance.now() - began))),
    );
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
