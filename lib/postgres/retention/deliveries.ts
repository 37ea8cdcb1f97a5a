import { clampMillis } from "#core/encoding/timestamp.ts";
import { type ExpiredPeriod } from "#core/store/maintenance.ts";
import { type EventRef } from "#core/store/steps.ts";
import { type EventJoin } from "#core/store/writer.ts";

import { encodeTimestamptz } from "../db/encoding/binary-format.ts";
import { microsSql } from "../db/encoding/columns.ts";
import { type Database } from "../db/pool.ts";
import { type Tx } from "../db/tx.ts";
import { sourceMatches } from "./sources.ts";

// Each statement examines one page of deliveries, however few of them it is looking for.

const PAGE_ROWS = 5_000;
const IS_OPEN = "state in ('PENDING', 'RETRYING', 'FAILED')";

/** Where the next page starts: after a delivery's id, or after its key in delivery_event_idx. */
export interface DeliveryCursor {
  readonly by: "id" | "event";
  readonly key: readonly string[];
}

/** The cursor before all deliveries of events from a time on, in milliseconds since 1970. */
export function fromTime(ms: number): DeliveryCursor {
  // A period can start in the year 0, which PostgreSQL does not accept in this format.
  const time = ms < clampMillis(ms) ? "-infinity" : new Date(ms).toISOString();
  return { by: "event", key: [time, "0".repeat(32), "0"] };
}

const BY_EVENT = `page as materialized (
  select *, array[occurred_at::text, event_hash::text, subscription::text] as cursor from delivery.delivery
  where (occurred_at, event_hash, subscription) > (($1::text[])[1]::timestamptz, ($1::text[])[2]::uuid, ($1::text[])[3]::int)
    and occurred_at < $2::timestamptz
  order by occurred_at, event_hash, subscription limit ${PAGE_ROWS}
), last as (select cursor from page order by occurred_at desc, event_hash desc, subscription desc limit 1)`;

const BY_ID = `page as materialized (
  select * from delivery.delivery where id > ($1::text[])[1]::int8 order by id limit ${PAGE_ROWS}
), last as (select array[max(id)::text] as cursor from page having count(*) = ${PAGE_ROWS})`;

const needed = (page: string, sources: ExpiredPeriod["sources"]): string => `
with ${page}
select cursor, event.* from (select (table last) as cursor) as next left join (
  select ${microsSql("occurred_at")} as micros, source, event_id, max(data_size) as data_size
  from page join delivery.subscription on key = subscription
  where page.${IS_OPEN} and deleted_at is null and occurred_at < $2::timestamptz and occurred_at >= $3::timestamptz
    and ${sourceMatches(sources)}
  group by occurred_at, source, event_id
) as event on true`;

interface NeededRow {
  readonly cursor: readonly string[] | null;
  readonly micros: string | null;
  readonly source: string;
  readonly event_id: string;
  readonly data_size: number;
}

/** Finds, in one page of deliveries, the events of a period whose delivery is unfinished or has failed. */
export async function findNeeded(
  tx: Tx,
  { from, before, sources }: ExpiredPeriod,
  after: DeliveryCursor,
): Promise<{ readonly events: readonly EventRef[]; readonly next: DeliveryCursor | undefined }> {
  const { rows } = await tx.query<NeededRow>({
    text: needed(after.by === "id" ? BY_ID : BY_EVENT, sources),
    values: [after.key, new Date(before), new Date(from)],
  });
  const { cursor } = rows[0]!;
  return {
    events: rows.flatMap(({ micros, source, event_id: eventId, data_size: dataSize }) =>
      micros === null ? [] : { occurredAt: BigInt(micros), source, eventId, dataSize },
    ),
    next: cursor === null ? undefined : { ...after, key: cursor },
  };
}

/** SQL: the WITH queries that delete those of some deliveries that are delivered, coalesced or cancelled, with their attempts. */
export function deleteFinishedSql(condition: string): string {
  // The queue lock is not needed: a retry that has locked the row wins, and one that comes later finds no delivery.
  return `purged as (
    delete from delivery.delivery where id = any(array(
      select id from delivery.delivery where ${condition} and not ${IS_OPEN} for update skip locked))
    returning id
  ), attempts as (delete from delivery.attempt where delivery = any(array(table purged)))`;
}

const purge = (condition: string): string =>
  `with ${BY_EVENT}, ${deleteFinishedSql(`id = any(array(select id from page where ${condition}))`)} table last`;

const PURGE_UNSUCCESSFUL = `
delete from delivery.unsuccessful where ctid = any(array(
  select ctid from delivery.unsuccessful where occurred_at >= $1::timestamptz and occurred_at < $2::timestamptz
  order by occurred_at limit ${PAGE_ROWS} for update skip locked))`;

/** Selects deliveries by their event's time. */
interface Purge {
  /** Default: from the earliest. */
  readonly from?: Date;
  /** In microseconds since 1970. */
  readonly before: bigint;
  /** Deliveries with a higher id stay. */
  readonly lastId?: string;
}

/**
 * Deletes delivered, coalesced and cancelled deliveries, and the records of unsuccessful ones. Their events must have been
 * removed, or a recovery would take them for undelivered.
 */
export async function purgeFinished(
  db: Database,
  { from, before, lastId }: Purge,
  signal: AbortSignal,
): Promise<void> {
  const condition = lastId === undefined ? "true" : `id <= ${BigInt(lastId)}`;
  await purgePages(db, { from, before }, condition, signal);
  const range = [from ?? "-infinity", encodeTimestamptz(before)];
  for (let count = PAGE_ROWS; count === PAGE_ROWS && !signal.aborted;)
    count = (await db.pool.query(PURGE_UNSUCCESSFUL, range)).rowCount ?? 0;
}

/**
 * Deletes the delivered, coalesced and cancelled deliveries of some sources' events before a time, if the store no longer
 * has those events.
 */
export async function purgeRemoved(
  db: Database,
  events: EventJoin,
  { sources, before }: { readonly sources: readonly string[]; readonly before: Date },
  signal: AbortSignal,
): Promise<void> {
  const stored = events.byKey({ time: "page.occurred_at", source: "page.source", id: "page.event_id" });
  const condition = `${sourceMatches(sources)} and not exists (${stored} offset 0)`;
  await purgePages(db, { before: BigInt(before.getTime()) * 1_000n }, condition, signal);
}

async function purgePages(
  db: Database,
  { from, before }: { readonly from?: Date | undefined; readonly before: bigint },
  condition: string,
  signal: AbortSignal,
): Promise<void> {
  for (let { key } = fromTime(from?.getTime() ?? -Infinity); !signal.aborted;) {
    const { rows } = await db.pool.query<{ cursor: readonly string[] }>(purge(condition), [
      key,
      encodeTimestamptz(before),
    ]);
    if (rows[0] === undefined) break;
    key = rows[0].cursor;
  }
}
