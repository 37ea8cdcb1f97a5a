import { type OffsetRange, type PartitionRange } from "#core/store/log.ts";
import { type ExpiredPeriod, type Removal } from "#core/store/maintenance.ts";
import { type TimeSpan } from "#core/store/periods.ts";
import { DAY_MS } from "#core/time-units.ts";
import { databaseTime } from "#postgres/db/clock.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";
import { deleteTimelessKeysIn } from "#postgres/persist/timeless-keys.ts";
import {
  recordExpiredReceiveTime,
  recordExpiredTime,
  type RetentionKind,
} from "#postgres/retention/expired-times.ts";
import { MAX_REMOVED_TYPES, type RemovedEvents as RemovedFromPart } from "#postgres/retention/short-parts.ts";
import { pauseStoring } from "#postgres/retention/storing.ts";

import { overlaps } from "../../time-range.ts";
import { areCommitted } from "../catalog/committed-offsets.ts";
import { readEventCounts } from "../catalog/event-counts.ts";
import { readVersions } from "../catalog/index-offsets.ts";
import { beginRemoval, type IndexRow, isShort } from "../catalog/indices.ts";
import { type LastRemoved, raiseLogFloor, readLastCommitted } from "../catalog/log-floor.ts";
import { forgetReservations } from "../catalog/routes.ts";
import { type Cluster } from "../cluster.ts";
import { logOf } from "../document.ts";
import { MissingIndexError } from "../errors.ts";
import { ALL, compareLong, type Query } from "../filter/query.ts";
import { spanOf } from "../index-ranges.ts";
import { finishRemovals } from "../indices.ts";
import { inRange } from "../log/positions.ts";
import { assertOwn, readClusterIndices } from "../marks.ts";
import { listHits, MAX_HITS, ORDERS } from "../search/hits.ts";
import { listView, openView, refreshView, search, type View } from "../search/view.ts";

/** Summing up a whole index can take long. */
const TIMEOUT_MS = 600_000;
/** No document is committed this long after the time that it records as stored, in microseconds. */
const MAX_WRITE_MICROS = 600_000_000n;
/** A steady flow of late events must not keep an index forever, so the last attempt searches while storing is stopped. */
const MAX_ATTEMPTS = 5;
/** If a lock or OpenSearch keeps a removal waiting this long, PostgreSQL ends its transaction, and storing continues. */
const MAX_PAUSE_MS = 5_000;

/** The indices that go with a period: a long index with the short ones of its days, or else only short ones. */
async function listPeriod(
  cluster: Cluster,
  db: View["db"],
  { from, before, sources }: ExpiredPeriod,
  signal?: AbortSignal,
): Promise<View> {
  const bounds = { from: BigInt(from) * 1_000n, before: BigInt(before) * 1_000n };
  const view = await listView({ cluster, db, timeoutMs: TIMEOUT_MS }, bounds, signal);
  if (sources === undefined) return view;
  return {
    ...view,
    indices: view.indices.filter((index) => isShort(index) && sources.includes(index.pattern)),
  };
}

/** Implements `StoreMaintenance.retentionTime`. */
export async function retentionTime(cluster: Cluster, db: Database, clock: Date): Promise<Date> {
  const now = Math.min(clock.getTime(), Number((await databaseTime(db.pool)) / 1_000n));
  const view = await openView({ cluster, db: db.pool, timeoutMs: TIMEOUT_MS }, {});
  const query = compareLong("time", "<=", BigInt(now) * 1_000n);
  const [newest] = await listHits(view, [{ query, size: 1, order: ORDERS["time desc"] }]);
  return new Date(newest === undefined ? now : Number(newest.occurredAt / 1_000n));
}

/** Implements `StoreMaintenance.listOffsets`. */
export async function listOffsets(
  cluster: Cluster,
  tx: Tx,
  period: ExpiredPeriod,
  range: PartitionRange,
  limit: number,
): Promise<readonly OffsetRange[]> {
  const view = await refreshView(await listPeriod(cluster, tx, period));
  const log = { topic: range.topic, partition: range.partition, log: logOf(range.logSince) };
  const ranges: OffsetRange[] = [];
  for (let [from, left] = [range.from, limit]; left > 0;) {
    const size = Math.min(left, MAX_HITS);
    const hits = await listHits(view, [
      { query: inRange({ ...range, from }), size, order: { sort: [{ offset: "asc" }] } },
    ]);
    // The record of an uncommitted document must be stored and delivered when it is read.
    const isCommitted = await areCommitted(
      tx,
      hits.map(({ offset }) => ({ ...log, offset })),
    );
    for (const { offset } of hits.filter((_, index) => isCommitted[index])) {
      ranges.push({ from: ranges.at(-1)?.to === offset ? ranges.pop()!.from : offset, to: offset + 1n });
      left -= 1;
    }
    if (hits.length < size) break;
    from = hits.at(-1)!.offset + 1n;
  }
  return ranges;
}

/** Implements `StoreMaintenance.remove`, and returns the names of the indices that it has removed. */
export function removePeriod(
  cluster: Cluster,
  db: Database,
  period: TimeSpan,
  removal: Removal<Tx>,
  signal: AbortSignal,
): Promise<readonly string[]> {
  return removeIndices(cluster, db, period, signal, {
    ...removal,
    deleteKeys: () => deleteTimelessKeysIn(db, period, signal),
    async record(tx, found) {
      const lost = await findLost(tx, period);
      // The report of a loss ends with its index. Sums and tails must still learn that those events are gone.
      if (lost.length > 0) await recordExpiredTime(tx, period.before, true);
      const logs = [...found.logs, ...lost];
      await raiseLogFloor(tx, logs);
      await recordLastReceived(tx, "long", logs);
      await forgetReservations(tx, { firstDay: period.from / DAY_MS, endDay: period.before / DAY_MS });
    },
  });
}

/** Returns upper bounds for the events of those of a period's indices that are known to have lost some. */
async function findLost(tx: Tx, period: TimeSpan): Promise<readonly LastRemoved[]> {
  const lost: LastRemoved[] = [];
  for (const index of (await readEventCounts(tx)).indices)
    if (index.missing > 0 && overlaps(spanOf(index), period))
      lost.push(...(await readLastCommitted(tx, index.name)));
  return lost;
}

/** Records when the last of the removed events was received, if there are any. */
export async function recordLastReceived(
  tx: Tx,
  kind: RetentionKind,
  logs: readonly LastRemoved[],
): Promise<void> {
  if (logs.length > 0)
    await recordExpiredReceiveTime(tx, kind, Math.max(...logs.map(({ receiveTime }) => receiveTime)));
}

/** The events that a removal takes. */
export interface RemovedEvents extends RemovedFromPart {
  readonly logs: readonly LastRemoved[];
}

/** A removal, with the steps in which the long and the short retention differ. */
export interface RemovalSteps extends Removal<Tx> {
  /** Deletes the keys of the period's events, which can still be read. */
  readonly deleteKeys: () => Promise<void>;
  /** Records what is gone, in the transaction that takes the indices off the list. */
  readonly record: (tx: Tx, events: RemovedEvents) => Promise<void>;
}

/**
 * Removes the indices of a period, and returns their names. They leave PostgreSQL's list first, so that nobody misses them in
 * the cluster.
 */
export async function removeIndices(
  cluster: Cluster,
  db: Database,
  period: ExpiredPeriod,
  signal: AbortSignal,
  { drop, preserve, catchUp, deleteKeys, record }: RemovalSteps,
): Promise<readonly string[]> {
  const began = await databaseTime(db.pool);
  const view = await listPeriod(cluster, db.pool, period, signal);
  const main = view.indices.find((index) => isIndexOf(period, index));
  if (main === undefined) return [];
  const ownNames = await findOwnNames(cluster, db, view.indices);
  const earlier = await findBuckets(await refreshView(view), ALL);
  // First, because the retry of an event would follow its key into the removed period.
  await deleteKeys();
  const recent = compareLong("stored_at", ">=", began - MAX_WRITE_MICROS);
  const findRecent = async (current: View): Promise<readonly LogBucket[]> =>
    findBuckets(await refreshView(current), recent);
  // Searches run before storing is stopped, and still hold afterwards if nothing was committed to the indices meanwhile.
  for (let attempt = 1; ; attempt++) {
    const versions = await readVersions(db.pool, view.indices);
    const later = await findRecent(await listPeriod(cluster, db.pool, period, signal));
    await catchUp();
    const outcome = await transaction(
      db,
      async (tx) => {
        await tx.query({ text: `set local idle_in_transaction_session_timeout = ${MAX_PAUSE_MS}` });
        await pauseStoring(tx);
        const current = await listPeriod(cluster, tx, period, signal);
        if (!current.indices.some(({ id }) => id === main.id)) return [];
        if (current.indices.some(({ id }) => !ownNames.has(id)))
          throw new Error(
            "A late event got a new short index while its period was being removed. Retention will try again.",
          );
        const isCaughtUp = (await readVersions(tx, view.indices)).join() === versions.join();
        if (!isCaughtUp && attempt < MAX_ATTEMPTS) return "changed";
        await preserve(tx, isCaughtUp);
        const events = sumUp([...earlier, ...(isCaughtUp ? later : await findRecent(current))]);
        await record(tx, events);
        const removals = current.indices.map((each) => ({
          ...each,
          index: ownNames.get(each.id)!,
          drop: drop || events.logs.length === 0,
        }));
        for (const removal of removals) await beginRemoval(tx, removal);
        return removals.map(({ index }) => index);
      },
      { lockTimeoutMs: MAX_PAUSE_MS },
    );
    if (outcome === "changed") continue;
    await finishRemovals(cluster, db);
    return outcome;
  }
}

/** Whether a period was listed for this index. Once that is gone, late events can give its days other indices. */
function isIndexOf(period: ExpiredPeriod, index: IndexRow): boolean {
  const { from, before } = spanOf(index);
  return (
    from === period.from && before === period.before && isShort(index) === (period.sources !== undefined)
  );
}

/**
 * Maps the id of each listed index to the name of the index behind its alias.
 *
 * @throws if one is missing, or is another installation's.
 */
async function findOwnNames(
  cluster: Cluster,
  db: Database,
  indices: readonly IndexRow[],
): Promise<ReadonlyMap<number, string>> {
  const all = await readClusterIndices(cluster, db.pool);
  const names = new Map<number, string>();
  for (const { id, name } of indices) {
    const found = all.find((each) => each.name === name);
    if (found === undefined) throw new MissingIndexError(name);
    assertOwn([found]);
    names.set(id, found.index);
  }
  return names;
}

/** The events that some indices have from one log. */
interface LogBucket {
  readonly key: { readonly topic: string; readonly partition: number; readonly log: number };
  readonly offset: { readonly value: number };
  readonly received: { readonly value: number };
  readonly time: { readonly value: number };
  readonly types: { readonly buckets: readonly { readonly key: string }[] };
}

async function findBuckets(view: View, query: Query): Promise<readonly LogBucket[]> {
  const sources = ["topic", "partition", "log"].map((field) => ({ [field]: { terms: { field } } }));
  const aggs = {
    offset: { max: { field: "offset" } },
    received: { max: { field: "receive_time" } },
    time: { max: { field: "time" } },
    types: { terms: { field: "type", size: MAX_REMOVED_TYPES + 1 } },
  };
  const found: LogBucket[] = [];
  for (;;) {
    // With all their types, more logs could exceed OpenSearch's limit on buckets.
    const composite = { sources, size: 100, after: found.at(-1)?.key };
    const { aggregations } = await search<never, { logs: { buckets: readonly LogBucket[] } }>(view, {
      query,
      aggs: { logs: { composite, aggs } },
    });
    const buckets = aggregations?.logs.buckets ?? [];
    found.push(...buckets);
    if (buckets.length < composite.size) return found;
  }
}

function sumUp(buckets: readonly LogBucket[]): RemovedEvents {
  if (buckets.length === 0) return { logs: [], types: [], last: null };
  const lastTime = Math.max(...buckets.map(({ time }) => time.value));
  return {
    logs: buckets.map(({ key, offset, received }) => ({
      ...key,
      log: BigInt(key.log),
      offset: BigInt(offset.value),
      receiveTime: received.value,
    })),
    types: [...new Set(buckets.flatMap(({ types }) => types.buckets.map(({ key }) => key)))],
    last: new Date(Math.floor(lastTime / 1_000)),
  };
}
