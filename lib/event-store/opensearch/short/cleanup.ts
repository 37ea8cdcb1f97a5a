import { matchesSource } from "#core/retention/sources.ts";
import { type ShortPeriod } from "#core/store/maintenance.ts";
import { DAY_MS } from "#core/time-units.ts";
import { type Database } from "#postgres/db/pool.ts";
import { eventHash } from "#postgres/schema/keys.ts";

import { listIndexLosses } from "../catalog/event-counts.ts";
import {
  deleteEventRows,
  deliveriesOf,
  type EventRow,
  KEYS,
  listEventRows,
  UNSUCCESSFUL,
} from "../catalog/event-rows.ts";
import { listParts } from "../catalog/routes.ts";
import { type Cluster } from "../cluster.ts";
import { and, anyOf, or, type Query } from "../filter/query.ts";
import { MAX_HITS, ORDERS } from "../search/hits.ts";
import { scan } from "../search/scan.ts";
import { openView } from "../search/view.ts";

// Some rows of PostgreSQL belong to an event, such as its key. Events of other sources have the same times as the events that
// expire, so each row is compared with the documents.

const TIMEOUT_MS = 60_000;

/**
 * Deletes the keys of a period's events. Call it before they are removed: a key without a document can belong to any source,
 * because it is committed before its document is written.
 */
export async function deleteKeys(
  cluster: Cluster,
  db: Database,
  period: ShortPeriod,
  signal: AbortSignal,
): Promise<void> {
  const isExpiring = (source: string): boolean =>
    period.sources.some((pattern) => matchesSource(pattern, source));
  for await (const rows of listEventRows(db, KEYS, period)) {
    const sources = await findSources(cluster, db, rows, signal);
    await deleteEventRows(
      db,
      KEYS,
      rows.filter((row) => sources.get(row)?.every(isExpiring)),
    );
  }
}

/**
 * Deletes the finished deliveries, and the records of unsuccessful ones, whose events the short retention has removed before
 * `cutoff`. The next call continues one that was interrupted.
 */
export async function deleteFinishedDeliveries(
  cluster: Cluster,
  db: Database,
  sources: readonly string[],
  cutoff: Date,
  signal: AbortSignal,
): Promise<void> {
  const [oldest] = await listParts(db.pool);
  // A lost event is not stored either, but needs its deliveries again once it is repaired.
  if (oldest === undefined || (await listIndexLosses(db.pool)).length > 0) return;
  const span = { from: oldest.firstDay * DAY_MS, before: cutoff.getTime() };
  // In this order, because deleting an unsuccessful delivery leaves a record of it.
  for (const table of [deliveriesOf(sources), UNSUCCESSFUL])
    for await (const rows of listEventRows(db, table, span)) {
      const stored = await findSources(cluster, db, rows, signal);
      await deleteEventRows(
        db,
        table,
        rows.filter((row) => !stored.has(row)),
      );
    }
}

/**
 * Maps each row whose event is stored to the source of that event. The row of an idempotency key names only a time and an id,
 * so it can get several.
 */
async function findSources(
  cluster: Cluster,
  db: Database,
  rows: readonly EventRow[],
  signal: AbortSignal,
): Promise<ReadonlyMap<EventRow, readonly string[]>> {
  const view = await openView(
    { cluster, db: db.pool, timeoutMs: TIMEOUT_MS },
    rows.map(({ time }) => time),
    signal,
  );
  const byHash = Map.groupBy(
    rows.filter((row) => !row.isIdempotencyKey),
    ({ time, hash }) => `${time} ${hash}`,
  );
  const byId = Map.groupBy(
    rows.filter((row) => row.isIdempotencyKey),
    ({ time, eventId }) => `${time} ${eventId}`,
  );
  const sources = new Map<EventRow, string[]>();
  const request = { filter: undefined, now: 0, within: candidatesOf(rows), order: ORDERS["time desc"] };
  for await (const { matches } of scan(view, { ...request, sizes: [MAX_HITS / 2, MAX_HITS / 2] }))
    for (const { occurredAt: time, source, eventId: id } of matches) {
      const own = [byHash.get(`${time} ${eventHash({ source, id })}`), byId.get(`${time} ${id}`)];
      for (const row of own.flatMap((each) => each ?? [])) sources.getOrInsert(row, []).push(source);
    }
  return sources;
}

/** Selects the events of some rows, and few others. */
function candidatesOf(rows: readonly EventRow[]): Query {
  const atTimesOf = (some: readonly EventRow[]): Query =>
    anyOf(
      "time",
      some.map(({ time }) => String(time)),
    );
  const { named = [], hashed = [] } = Object.groupBy(rows, ({ eventId }) =>
    eventId === null ? "hashed" : "named",
  );
  return or(
    and(
      atTimesOf(named),
      anyOf(
        "id",
        named.map(({ eventId }) => eventId!),
      ),
    ),
    atTimesOf(hashed),
  );
}
