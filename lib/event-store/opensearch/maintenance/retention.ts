import { type OffsetRange, type PartitionRange } from "#core/store/log.ts";
import { type Removal } from "#core/store/maintenance.ts";
import { type TimeSpan } from "#core/store/periods.ts";
import { databaseTime } from "#postgres/db/clock.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";
import { deleteTimelessKeysIn } from "#postgres/persist/timeless-keys.ts";
import { recordExpiredReceiveTime } from "#postgres/retention/expired-times.ts";
import { pauseStoring } from "#postgres/retention/storing.ts";

import { areCommitted } from "../catalog/committed-offsets.ts";
import { readVersions } from "../catalog/index-offsets.ts";
import { beginRemoval, listIndices } from "../catalog/indices.ts";
import { type LastRemoved, raiseLogFloor } from "../catalog/log-floor.ts";
import { type Cluster } from "../cluster.ts";
import { logOf } from "../document.ts";
import { MissingIndexError } from "../errors.ts";
import { ALL, compareLong, type Query } from "../filter/query.ts";
import { spanOf } from "../index-ranges.ts";
import { finishRemovals } from "../indices.ts";
import { inRange } from "../log/positions.ts";
import { assertOwn, readClusterIndices } from "../marks.ts";
import { listHits, MAX_HITS, ORDERS } from "../search/hits.ts";
import { openView, search, type View } from "../search/view.ts";

/** Summing up a whole index can take long. */
const TIMEOUT_MS = 600_000;
/** No document is committed this long after the time that it records as stored, in microseconds. */
const MAX_WRITE_MICROS = 600_000_000n;
/** A steady flow of late events must not keep an index forever, so the last attempt searches while storing is stopped. */
const MAX_ATTEMPTS = 5;
/** If a lock or OpenSearch keeps a removal waiting this long, PostgreSQL ends its transaction, and storing continues. */
const MAX_PAUSE_MS = 5_000;

function openPeriod(
  cluster: Cluster,
  db: View["db"],
  { from, before }: TimeSpan,
  signal?: AbortSignal,
): Promise<View> {
  const bounds = { from: BigInt(from) * 1_000n, before: BigInt(before) * 1_000n };
  return openView({ cluster, db, timeoutMs: TIMEOUT_MS }, bounds, signal);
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
  period: TimeSpan,
  range: PartitionRange,
  limit: number,
): Promise<readonly OffsetRange[]> {
  const view = await openPeriod(cluster, tx, period);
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

/**
 * Implements `StoreMaintenance.remove`, and returns the name of the index if it had one. The index leaves PostgreSQL's
 * list first, so that nobody misses it in the cluster.
 */
export async function removePeriod(
  cluster: Cluster,
  db: Database,
  period: TimeSpan,
  { drop, preserve, catchUp }: Removal<Tx>,
  signal: AbortSignal,
): Promise<string | undefined> {
  const began = await databaseTime(db.pool);
  const view = await openPeriod(cluster, db.pool, period, signal);
  const listed = view.indices.find(
    (each) => spanOf(each).from === period.from && spanOf(each).before === period.before,
  );
  if (listed === undefined) return undefined;
  const found = (await readClusterIndices(cluster, db.pool)).find(({ name }) => name === listed.name);
  if (found === undefined) throw new MissingIndexError(listed.name);
  assertOwn([found]);
  const { index } = found;
  const earlier = await findLast(view, ALL);
  // First, because the retry of an event would follow its key into the removed period.
  await deleteTimelessKeysIn(db, period, signal);
  const recent = compareLong("stored_at", ">=", began - MAX_WRITE_MICROS);
  const findRecent = async (from: View["db"]): Promise<readonly LastRemoved[]> =>
    findLast(await openPeriod(cluster, from, period, signal), recent);
  // Searches run before storing is stopped, and still hold afterwards if nothing was committed to the index meanwhile.
  for (let attempt = 1; ; attempt++) {
    const [version] = await readVersions(db.pool, [listed]);
    const later = await findRecent(db.pool);
    await catchUp();
    const outcome = await transaction(
      db,
      async (tx) => {
        await tx.query({ text: `set local idle_in_transaction_session_timeout = ${MAX_PAUSE_MS}` });
        await pauseStoring(tx);
        if (!(await listIndices(tx)).some(({ id }) => id === listed.id)) return "gone";
        const isCaughtUp = (await readVersions(tx, [listed]))[0] === version;
        if (!isCaughtUp && attempt < MAX_ATTEMPTS) return "changed";
        await preserve(tx, isCaughtUp);
        const last = [...earlier, ...(isCaughtUp ? later : await findRecent(tx))];
        await raiseLogFloor(tx, last);
        const lastReceived = Math.max(...last.map(({ receiveTime }) => receiveTime));
        if (last.length > 0) await recordExpiredReceiveTime(tx, "long", lastReceived);
        await beginRemoval(tx, { ...listed, index, drop: drop || last.length === 0 });
        return "removed";
      },
      { lockTimeoutMs: MAX_PAUSE_MS },
    );
    if (outcome === "changed") continue;
    await finishRemovals(cluster, db);
    return outcome === "removed" ? index : undefined;
  }
}

interface LogBucket {
  readonly key: { readonly topic: string; readonly partition: number; readonly log: number };
  readonly offset: { readonly value: number };
  readonly time: { readonly value: number };
}

/** Finds the last of the matching events in each log. */
async function findLast(view: View, query: Query): Promise<readonly LastRemoved[]> {
  const sources = ["topic", "partition", "log"].map((field) => ({ [field]: { terms: { field } } }));
  const aggs = { offset: { max: { field: "offset" } }, time: { max: { field: "receive_time" } } };
  const found: LogBucket[] = [];
  for (;;) {
    const composite = { sources, size: 1_000, after: found.at(-1)?.key };
    const { aggregations } = await search<never, { logs: { buckets: readonly LogBucket[] } }>(view, {
      query,
      aggs: { logs: { composite, aggs } },
    });
    const buckets = aggregations?.logs.buckets ?? [];
    found.push(...buckets);
    if (buckets.length < composite.size) break;
  }
  return found.map(({ key, offset, time }) => ({
    ...key,
    log: BigInt(key.log),
    offset: BigInt(offset.value),
    receiveTime: time.value,
  }));
}
