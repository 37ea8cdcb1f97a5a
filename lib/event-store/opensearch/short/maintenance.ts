import { expiryOf } from "#core/retention/expiry.ts";
import { KEEP_FOREVER, type ShortRetention } from "#core/retention/rule.ts";
import { type SizedShortDay } from "#core/store/forecast.ts";
import { type ShortPeriod } from "#core/store/maintenance.ts";
import { DAY_MS } from "#core/time-units.ts";
import { databaseTime } from "#postgres/db/clock.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { readExpectedRule } from "#postgres/retention/confirmed-rule.ts";
import {
  dropUnmovedParts,
  listShortParts,
  recordShortExpiry,
  takeBackShortExpiry,
} from "#postgres/retention/short-parts.ts";

import { recordEarlierRemoval } from "../../postgres/log/floor.ts";
import {
  reportShortRemoval,
  type ShortRetentionOptions,
  type StoreShortRetention,
} from "../../postgres/retention/short.ts";
import { readEventCounts } from "../catalog/event-counts.ts";
import { type IndexRow, isShort, listIndices } from "../catalog/indices.ts";
import { raiseShortFloor, readLastCommitted } from "../catalog/log-floor.ts";
import { listParts } from "../catalog/routes.ts";
import { type Cluster } from "../cluster.ts";
import { hasDay, spanOf } from "../index-ranges.ts";
import { ensureIndices, readAliases } from "../indices.ts";
import { recordLastReceived, type RemovedEvents, removeIndices } from "../maintenance/retention.ts";
import { readSizes } from "../maintenance/usage.ts";
import { refreshView, search } from "../search/view.ts";
import { layoutOf } from "../writer.ts";
import { deleteFinishedDeliveries, deleteKeys } from "./cleanup.ts";
import { addParts, endOtherParts, expireParts } from "./parts.ts";
import { recordShortIndices } from "./recovery.ts";

// The short retention on OpenSearch. lib/core/retention/expiry.ts follows one day of events through all layers. Where PostgreSQL
// has a day table, this store has a short index. As there, the parts follow the confirmed rule and the database's clock.

const COUNT_TIMEOUT_MS = 60_000;

/** SQL: the start of the oldest index. */
const OLDEST_START = "select to_timestamp(min(lower(days)) * 86400::int8) from events.opensearch_index";

/** The store's side of the short retention. */
export function createShortRetention(cluster: Cluster, options: ShortRetentionOptions): StoreShortRetention {
  const { db, log, readClock = async () => Number((await databaseTime(db.pool)) / 1_000n) } = options;
  let hasWarned = false;

  async function prepare(): Promise<void> {
    const { age, short: rule } = await readExpectedRule(db);
    const now = await readClock();
    await dropUnmovedParts(db);
    await takeBackShortExpiry(db, now);
    await recordShortIndices(cluster, db);
    // The long retention finds a short index through the long index of its day, which a restore can have left out.
    const days = (await listIndices(db.pool)).filter(isShort).map(({ firstDay }) => firstDay);
    await ensureIndices(cluster, db, layoutOf(cluster, age), new Set(days));
    await endOtherParts(db, rule?.sources ?? []);
    if (rule === undefined || (await addParts(cluster, db, rule, now)) || hasWarned) return;
    log.warn("The short retention begins once every server and worker has been upgraded");
    hasWarned = true;
  }

  return {
    tasks: [{ name: "preparing the short retention", everyMs: 0, run: prepare }],
    measureDays: () => measureDays(cluster, db),
    listExpired: (rule, now) => listExpired(db, rule, now.getTime()),
    async remove(period, saving, signal) {
      const incomplete = await findIncomplete(cluster, db, period, signal);
      const removed = await removeIndices(cluster, db, period, signal, {
        ...saving,
        drop: true,
        deleteKeys: () => deleteKeys(cluster, db, period, signal),
        async record(tx, found) {
          const events = incomplete === undefined ? found : await addLost(tx, incomplete, found);
          await recordRemoval(tx, period, events);
        },
      });
      if (removed.length > 0) reportShortRemoval(options, period);
    },
    async cleanUp(sources, cutoff, signal) {
      await expireParts(db, sources, Math.floor(cutoff.getTime() / DAY_MS));
      await deleteFinishedDeliveries(cluster, db, sources, cutoff, signal);
    },
  };
}

/** Each period is one index. */
async function listExpired(
  db: Database,
  short: ShortRetention,
  now: number,
): Promise<readonly ShortPeriod[]> {
  const layout = { rule: { ...KEEP_FOREVER, short }, parts: await listShortParts(db) };
  return (await listIndices(db.pool))
    .filter(isShort)
    .filter((index) => expiryOf(layout, index.pattern, spanOf(index).from).time <= now)
    .map((index) => ({ ...spanOf(index), sources: [index.pattern] }));
}

/** Returns a period's index if it has lost events. After a restore of PostgreSQL, so has each that expired since the backup. */
async function findIncomplete(
  cluster: Cluster,
  db: Database,
  period: ShortPeriod,
  signal: AbortSignal,
): Promise<IndexRow | undefined> {
  const index = (await readEventCounts(db.pool)).indices.find(
    (each) => isShort(each) && period.sources.includes(each.pattern) && spanOf(each).from === period.from,
  );
  if (index === undefined) return undefined;
  const view = await refreshView({
    cluster,
    db: db.pool,
    timeoutMs: COUNT_TIMEOUT_MS,
    indices: [index],
    signal,
  });
  const { hits } = await search(view, { track_total_hits: true });
  return index.missing > 0 || hits!.total!.value < index.expected ? index : undefined;
}

/** The report of a loss ends with its index. Sums and tails must then learn from the part that those events are gone. */
async function addLost(tx: Tx, index: IndexRow, found: RemovedEvents): Promise<RemovedEvents> {
  const logs = [...found.logs, ...(await readLastCommitted(tx, index.name))];
  return { logs, types: null, last: new Date(spanOf(index).before - 1) };
}

async function recordRemoval(tx: Tx, period: ShortPeriod, events: RemovedEvents): Promise<void> {
  const part = (await listParts(tx)).find(
    (each) => each.isLive && period.sources.includes(each.pattern) && hasDay(each, period.from / DAY_MS),
  )!;
  await recordEarlierRemoval(tx, OLDEST_START);
  await raiseShortFloor(tx, part.id, events.logs);
  await recordLastReceived(tx, "short", events.logs);
  await recordShortExpiry(tx, part.id, period.before, events);
}

async function measureDays(cluster: Cluster, db: Database): Promise<readonly SizedShortDay[]> {
  const indices = (await listIndices(db.pool)).filter(isShort);
  if (indices.length === 0) return [];
  const aliases = await readAliases(cluster);
  const sizes = new Map((await readSizes(cluster)).map(({ index, bytes }) => [index, bytes]));
  return indices.map((index) => ({
    ...spanOf(index),
    pattern: index.pattern,
    bytes: sizes.get(aliases.get(index.name) ?? "") ?? 0,
    isInCluster: true,
  }));
}
