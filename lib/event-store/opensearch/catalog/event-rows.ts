import { type TimeSpan } from "#core/store/periods.ts";
import { encodeArray, encodeTimestamptz } from "#postgres/db/encoding/binary-format.ts";
import { microsSql } from "#postgres/db/encoding/columns.ts";
import { type Database } from "#postgres/db/pool.ts";
import { deleteFinishedSql } from "#postgres/retention/deliveries.ts";
import { sourceMatches } from "#postgres/retention/sources.ts";

// PostgreSQL has rows that belong to an event, such as its key. short/cleanup.ts decides which of them go with a short index.

const PAGE_ROWS = 5_000;

/** A table whose rows have the `occurred_at` of an event, and an `event_hash`. */
export interface EventTable {
  readonly name: string;
  /** SQL: the event's id, or null if the row lacks it. */
  readonly eventId: string;
  /** SQL: whether to look at a row. */
  readonly condition: string;
  /** Returns the statement that deletes the rows that a condition selects. */
  readonly deleteSql: (condition: string) => string;
}

function plainTable(name: string, eventId: string): EventTable {
  const deleteSql = (condition: string): string =>
    `delete from ${name} where ctid = any(array(select ctid from ${name} where ${condition} for update skip locked))`;
  return { name, eventId, condition: "true", deleteSql };
}

/** The idempotency keys, and the keys of events without a time. */
export const KEYS: EventTable = plainTable("events.timeless_key", "event_id");

/** The records of unsuccessful deliveries. */
export const UNSUCCESSFUL: EventTable = plainTable("delivery.unsuccessful", "null::text");

/** The deliveries of some source patterns' events. Only the finished ones are deleted. */
export function deliveriesOf(sources: readonly string[]): EventTable {
  return {
    name: "delivery.delivery",
    eventId: "event_id",
    condition: sourceMatches(sources),
    deleteSql: (condition) => `with ${deleteFinishedSql(condition)} select`,
  };
}

/** The rows of a table that have the same time and hash. */
export interface EventRow {
  /** In microseconds since 1970. */
  readonly time: bigint;
  readonly hash: string;
  readonly eventId: string | null;
  /** Otherwise `hash` is that of the event's source and id. */
  readonly isIdempotencyKey: boolean;
}

// Each statement examines one page, however few of its rows it is looking for. The page's last row is always returned.
const listSql = ({ name, eventId, condition }: EventTable): string => `
with page as materialized (
  select occurred_at, event_hash, ${eventId} as id, ${condition} as is_wanted from ${name}
  where occurred_at >= $1::timestamptz and (occurred_at, event_hash) > ($1::timestamptz, $2::uuid) and occurred_at < $3
  order by occurred_at, event_hash limit ${PAGE_ROWS}
)
select distinct ${microsSql("occurred_at")} as micros, replace(event_hash::text, '-', '') collate "C" as hash, id, is_wanted from page
where is_wanted or (occurred_at, event_hash) = (select occurred_at, event_hash from page order by 1 desc, 2 desc limit 1)
order by micros, hash`;

/** Yields a table's rows for the events of a span, a page at a time. */
export async function* listEventRows(
  db: Database,
  table: EventTable,
  { from, before }: TimeSpan,
): AsyncGenerator<readonly EventRow[]> {
  let after = { time: BigInt(from) * 1_000n, hash: "0".repeat(32) };
  for (;;) {
    const { rows } = await db.pool.query<{
      micros: string;
      hash: string;
      id: string | null;
      is_wanted: boolean;
    }>(listSql(table), [encodeTimestamptz(after.time), after.hash, new Date(before)]);
    const last = rows.at(-1);
    if (last === undefined) return;
    yield rows
      .filter((row) => row.is_wanted)
      .map(({ micros, hash, id }) => ({
        time: BigInt(micros),
        hash,
        eventId: id,
        isIdempotencyKey: table === KEYS && id !== null,
      }));
    after = { time: BigInt(last.micros), hash: last.hash };
  }
}

/** Deletes some of the rows that {@link listEventRows} has yielded. */
export async function deleteEventRows(
  db: Database,
  table: EventTable,
  rows: readonly EventRow[],
): Promise<void> {
  if (rows.length === 0) return;
  const condition = "(occurred_at, event_hash) in (select * from unnest($1::timestamptz[], $2::uuid[]))";
  const times = encodeArray(
    "timestamptz",
    rows.map(({ time }) => time),
  );
  await db.pool.query(table.deleteSql(condition), [times, rows.map(({ hash }) => hash)]);
}
