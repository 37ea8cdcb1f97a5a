import { type LogPosition } from "#core/event.ts";
import { type EventIdentity } from "#core/event-name.ts";
import { type RecordedEvent } from "#core/outbox/recorded-event.ts";
import { ALL_BUCKETS, BUCKETS } from "#core/outbox/tables-sql.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";
import { type Tx } from "../db/tx.ts";
import { EVENT_COLUMNS, MAX_READ_BYTES, TIME_TEXT } from "./columns.ts";
import { type OutboxDatabase } from "./database.ts";

// Reads the entries of an outbox for operators. An entry's state is the table that it is in, and its `seq` never changes:
//
//   PENDING     weir.outbox      The relay publishes it, or finds that it can never be published.
//   PUBLISHED   weir.published   It is kept for a while, with its position in the event log.
//   POISONED    weir.poisoned    It stays until an operator makes it pending again, or discards it.

/** The state of an entry. Each has its own table. */
export type EntryState = "PENDING" | "PUBLISHED" | "POISONED";

/** An outbox entry without its payload. Times are in microseconds since 1970, by the outbox's clock. */
export interface OutboxEntry {
  readonly outbox: string;
  readonly seq: bigint;
  readonly state: EntryState;
  /** The attributes are cut after 2,000 characters, which only an invalid event has. */
  readonly source: string;
  readonly id: string;
  readonly type: string;
  readonly subject: string | null;
  readonly dataSize: number | null;
  readonly failures: number;
  readonly lastError: string | null;
  readonly recordTime: bigint;
  /** The event's own time, or null if it is infinite or far out of range. */
  readonly eventTime: bigint | null;
  /** When it is next tried (if it has failed), was published or was poisoned, depending on the state. */
  readonly stateTime: bigint | null;
  readonly position: LogPosition | undefined;
}

/** Which poisoned entries to change: all of these or none, or else the oldest `limit`. */
export type PoisonedSelection = { readonly seqs: readonly bigint[] } | { readonly limit: number };

/** The outcome of {@link resolvePoisoned}. */
export type Resolution =
  | { readonly ok: true; readonly entries: readonly OutboxEntry[]; readonly hasMore: boolean }
  | { readonly ok: false; readonly notPoisoned: readonly bigint[] };

/** The columns of {@link selectEntries}. The driver returns each int8 as text. */
interface EntryRow extends Omit<
  OutboxEntry,
  "outbox" | "seq" | "recordTime" | "eventTime" | "stateTime" | "position"
> {
  readonly seq: string;
  readonly recordTime: string;
  readonly eventTime: string | null;
  readonly stateTime: string | null;
  readonly position: readonly [topic: string, partition: string, offset: string] | null;
}

const NO_POSITION = "null::text[]";

/** The table of each state, with the SQL for the fields that differ between the tables. */
const TABLES = {
  PENDING: { table: "weir.outbox", stateTime: "retry_at", position: NO_POSITION },
  POISONED: { table: "weir.poisoned", stateTime: "poisoned_at", position: NO_POSITION },
  PUBLISHED: {
    table: "weir.published",
    stateTime: "published_at",
    position: "array[kafka_topic, kafka_partition::text, kafka_offset::text]",
  },
} as const;
const STATES = Object.keys(TABLES) as EntryState[];

/** The most entries per state that are returned for one event. */
const MAX_PER_EVENT = 10;
const MAX_ATTRIBUTE_LENGTH = 2_000;

/** SQL: a text column, cut to the length that is shown. */
const shortened = (column: string): string => `left(${column}, ${MAX_ATTRIBUTE_LENGTH}) as ${column}`;

/** SQL: a time in microseconds since 1970. */
const inMicros = (column: string): string => `(extract(epoch from ${column}) * 1000000)::int8`;

/**
 * SQL: a query in parentheses for the {@link EntryRow}s of one state.
 *
 * @param clauses what follows the table's name, such as `where` and `limit`.
 */
function selectEntries(state: EntryState, clauses: string, moreColumns: readonly string[] = []): string {
  const { table, stateTime, position } = TABLES[state];
  const columns = [
    "seq",
    `'${state}' as state`,
    ...["source", "id", "type", "subject"].map(shortened),
    `length(data) as "dataSize"`,
    "failures",
    `last_error as "lastError"`,
    `${inMicros("recorded_at")} as "recordTime"`,
    `case when occurred_at > '-infinity' and occurred_at < '10000-01-01Z' then ${inMicros("occurred_at")} end as "eventTime"`,
    `${inMicros(stateTime)} as "stateTime"`,
    `${position} as position`,
    ...moreColumns,
  ];
  return `(select ${columns.join(", ")} from ${table} ${clauses})`;
}

/** SQL: like {@link selectEntries}, for all three states. */
function selectInEveryState(clauses: string, moreColumns?: readonly string[]): string {
  return STATES.map((state) => selectEntries(state, clauses, moreColumns)).join(" union all ");
}

/** SQL: a page of the entries of each state. $1 is the last `seq` of the previous page or null, and $2 is the page's size. */
const LIST: Readonly<Record<EntryState, string>> = {
  // The index orders pending entries only within a bucket, so this merges a page of each bucket.
  PENDING: `
    select entry.* from generate_series(0, ${BUCKETS - 1}) each_bucket,
      lateral ${selectEntries("PENDING", "where bucket = each_bucket and seq > coalesce($1::int8, 0) order by seq limit $2")} entry
    order by seq limit $2`,
  POISONED: selectEntries("POISONED", "where seq > coalesce($1::int8, 0) order by seq limit $2"),
  PUBLISHED: selectEntries("PUBLISHED", "where ($1::int8 is null or seq < $1) order by seq desc limit $2"),
};

/** Lists the entries that follow `after`: oldest first, except that published ones are newest first. */
export function listEntries(
  db: OutboxDatabase,
  state: EntryState,
  { after, limit }: { readonly after: bigint | undefined; readonly limit: number },
): Promise<OutboxEntry[]> {
  return db.transaction((tx) => queryEntries(db, tx, LIST[state], [after?.toString(), limit]));
}

// Each step finds the first entry after the previous sample, and takes the last entry of the second that begins there.
// Of entries that were published at 0.2, 0.9, 1.1, 1.3 and 5.0 seconds, it takes those at 1.1, 1.3 and 5.0.
// $1 is an array with the time after which to start, and $2 is the most steps.
const SAMPLE = `
  with recursive sample (sampled_at, sampled_seq, step) as (
    select ($1::timestamptz[])[1], null::int8, 0
    union all
    select last.published_at, last.seq, step + 1 from sample,
      lateral (select published_at from weir.published where published_at > sampled_at order by published_at limit 1) first,
      lateral (
        select published_at, seq from weir.published
        where published_at >= first.published_at and published_at < first.published_at + interval '1 second'
        order by published_at desc, seq desc limit 1) last
    where step < $2
  )
  select * from ${selectEntries("PUBLISHED", "where seq = any (array(select sampled_seq from sample))")} entries
  order by "stateTime"`;

const USE_ONLY_INDEX_SCANS =
  "set local enable_seqscan = off; set local enable_bitmapscan = off; set local jit = off";

/** Returns the last entry of each second of publishing after a time, oldest first. It does not read the other entries. */
export function samplePublished(db: OutboxDatabase, after: bigint, limit: number): Promise<OutboxEntry[]> {
  return db.transaction(async (tx) => {
    await tx.query({ text: USE_ONLY_INDEX_SCANS });
    return queryEntries(db, tx, SAMPLE, [encodeArray("timestamptz", [after]), limit]);
  });
}

/** SQL: the entries with the source $1 and the id $2. */
const FIND = `
  select * from (
    ${selectInEveryState(`where id_hash = hashtext($2 collate "C") and id = $2 and source = $1 limit ${MAX_PER_EVENT}`)}
  ) entries order by seq`;

/** Returns the entries of an event, in any state, oldest first. An event can be recorded more than once. */
export function findEntries(db: OutboxDatabase, { source, id }: EventIdentity): Promise<OutboxEntry[]> {
  // PostgreSQL cannot store a NUL, so no entry has one.
  if (source.includes("\0") || id.includes("\0")) return Promise.resolve([]);
  return db.transaction((tx) => queryEntries(db, tx, FIND, [source, id]));
}

/** SQL: the entry with the `seq` $1 and its event, whose payload is null if it has more than $2 bytes. */
const GET = selectInEveryState(`where bucket = any (${ALL_BUCKETS}) and seq = $1`, [
  `${TIME_TEXT} as time`,
  shortened("datacontenttype"),
  `case when size - coalesce(length(data), 0) <= ${MAX_READ_BYTES} then extensions end as extensions`,
  "case when length(data) <= $2 then data end as data",
]);

/** Returns an entry with its event. The payload is null if it exceeds `maxDataBytes`. */
export async function getEntry(
  db: OutboxDatabase,
  seq: bigint,
  maxDataBytes: number,
): Promise<{ readonly entry: OutboxEntry; readonly event: RecordedEvent } | undefined> {
  const statement = { text: GET, values: [String(seq), maxDataBytes] };
  const { rows } = await db.transaction((tx) => tx.query<EntryRow & RecordedEvent>(statement));
  const [row] = rows;
  if (row === undefined) return undefined;
  return { entry: toEntry(db, row), event: row };
}

const LOCK_POISONED = "select pg_advisory_xact_lock('weir.poisoned'::regclass::oid::integer, 0)";

// In these three statements, $1 is the `seq` of each entry.
const GET_POISONED = selectEntries("POISONED", "where seq = any ($1::int8[]) order by seq");
const DISCARD = "delete from weir.poisoned where seq = any ($1::int8[])";
const REQUEUE = `
  with moved as (${DISCARD} returning *)
  insert into weir.outbox (seq, ${EVENT_COLUMNS}, last_error) select seq, ${EVENT_COLUMNS}, last_error from moved`;

/** Makes poisoned entries pending again or deletes them, and returns them as they were. "plan" changes nothing. */
export function resolvePoisoned(
  db: OutboxDatabase,
  action: "requeue" | "discard" | "plan",
  selection: PoisonedSelection,
): Promise<Resolution> {
  return db.transaction(async (tx) => {
    // The lock serialises these calls, so the entries that this one selects are still there when it changes them.
    await tx.query({ text: LOCK_POISONED });
    const resolution =
      "seqs" in selection
        ? await selectNamedPoisoned(db, tx, selection.seqs)
        : await selectOldestPoisoned(db, tx, selection.limit);
    if (!resolution.ok || action === "plan") return resolution;
    const seqs = resolution.entries.map(({ seq }) => String(seq));
    await tx.query({ text: action === "requeue" ? REQUEUE : DISCARD, values: [seqs] });
    return resolution;
  });
}

async function selectNamedPoisoned(db: OutboxDatabase, tx: Tx, seqs: readonly bigint[]): Promise<Resolution> {
  const entries = await queryEntries(db, tx, GET_POISONED, [seqs.map(String)]);
  const found = new Set(entries.map(({ seq }) => seq));
  const notPoisoned = seqs.filter((seq) => !found.has(seq));
  return notPoisoned.length > 0 ? { ok: false, notPoisoned } : { ok: true, entries, hasMore: false };
}

async function selectOldestPoisoned(db: OutboxDatabase, tx: Tx, limit: number): Promise<Resolution> {
  // One extra entry shows whether more are left.
  const entries = await queryEntries(db, tx, LIST.POISONED, [null, limit + 1]);
  return { ok: true, entries: entries.slice(0, limit), hasMore: entries.length > limit };
}

async function queryEntries(
  db: OutboxDatabase,
  tx: Tx,
  text: string,
  values: unknown[],
): Promise<OutboxEntry[]> {
  const { rows } = await tx.query<EntryRow>({ text, values });
  return rows.map((row) => toEntry(db, row));
}

function toEntry(
  db: OutboxDatabase,
  { seq, recordTime, eventTime, stateTime, position, ...row }: EntryRow,
): OutboxEntry {
  return {
    ...row,
    outbox: db.id,
    seq: BigInt(seq),
    recordTime: BigInt(recordTime),
    eventTime: eventTime === null ? null : BigInt(eventTime),
    stateTime: stateTime === null ? null : BigInt(stateTime),
    position: position === null ? undefined : toPosition(position),
  };
}

function toPosition([topic, partition, offset]: NonNullable<EntryRow["position"]>): LogPosition {
  return { topic, partition: Number(partition), offset: BigInt(offset) };
}
