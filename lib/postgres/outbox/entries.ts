import { type LogPosition } from "#core/event.ts";
import { type EventIdentity } from "#core/event-name.ts";
import { type RecordedEvent } from "#core/outbox/recorded-event.ts";
import { ALL_BUCKETS, BUCKETS } from "#core/outbox/tables-sql.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";
import { type Tx } from "../db/tx.ts";
import { EVENT_COLUMNS, MAX_READ_BYTES, TIME_TEXT } from "./columns.ts";
import { type OutboxDatabase } from "./database.ts";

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

const TABLES = {
  PENDING: { table: "weir.outbox", time: "retry_at", position: "null::text[]" },
  POISONED: { table: "weir.poisoned", time: "poisoned_at", position: "null::text[]" },
  PUBLISHED: {
    table: "weir.published",
    time: "published_at",
    position: "array[kafka_topic, kafka_partition::text, kafka_offset::text]",
  },
} as const;
const STATES = Object.keys(TABLES) as EntryState[];

/** The most entries per state that are returned for one event. */
const MAX_PER_EVENT = 10;

function select(state: EntryState, rest: string, more = ""): string {
  const { table, time, position } = TABLES[state];
  return `(select seq, '${state}' as state, left(source, 2000) as source, left(id, 2000) as id, left(type, 2000) as type,
      left(subject, 2000) as subject, length(data) as "dataSize", failures, last_error as "lastError",
      (extract(epoch from recorded_at) * 1000000)::int8 as "recordTime",
      case when occurred_at > '-infinity' and occurred_at < '10000-01-01Z'
        then (extract(epoch from occurred_at) * 1000000)::int8 end as "eventTime",
      (extract(epoch from ${time}) * 1000000)::int8 as "stateTime", ${position} as position ${more}
    from ${table} ${rest})`;
}

const LIST: Readonly<Record<EntryState, string>> = {
  PENDING: `
    select entry.* from generate_series(0, ${BUCKETS - 1}) each_bucket,
      lateral ${select("PENDING", "where bucket = each_bucket and seq > coalesce($1::int8, 0) order by seq limit $2")} entry
    order by seq limit $2`,
  POISONED: select("POISONED", "where seq > coalesce($1::int8, 0) order by seq limit $2"),
  PUBLISHED: select("PUBLISHED", "where ($1::int8 is null or seq < $1) order by seq desc limit $2"),
};

/** Lists the entries that follow `after`: oldest first, except that published ones are newest first. */
export function listEntries(
  db: OutboxDatabase,
  state: EntryState,
  { after, limit }: { readonly after: bigint | undefined; readonly limit: number },
): Promise<OutboxEntry[]> {
  return db.transaction((tx) => queryEntries(db, tx, LIST[state], [after?.toString(), limit]));
}

const SAMPLE = `
  with recursive sample (at, number, step) as (
    select ($1::timestamptz[])[1], null::int8, 0
    union all
    select last.published_at, last.seq, step + 1 from sample,
      lateral (select published_at from weir.published where published_at > at order by published_at limit 1) first,
      lateral (
        select published_at, seq from weir.published
        where published_at >= first.published_at and published_at < first.published_at + interval '1 second'
        order by published_at desc, seq desc limit 1) last
    where step < $2
  )
  select * from ${select("PUBLISHED", "where seq = any (array(select number from sample))")} entries order by "stateTime"`;

/** Returns the last entry of each second of publishing after a time, oldest first. It skips the others in the index. */
export function samplePublished(db: OutboxDatabase, after: bigint, limit: number): Promise<OutboxEntry[]> {
  return db.transaction(async (tx) => {
    await tx.query({
      text: "set local enable_seqscan = off; set local enable_bitmapscan = off; set local jit = off",
    });
    return queryEntries(db, tx, SAMPLE, [encodeArray("timestamptz", [after]), limit]);
  });
}

/** Returns the entries that hold an event, in any state, oldest first. An event can be recorded more than once. */
export function findEntries(db: OutboxDatabase, { source, id }: EventIdentity): Promise<OutboxEntry[]> {
  // PostgreSQL cannot hold a NUL, so no entry has one.
  if (`${source}${id}`.includes("\0")) return Promise.resolve([]);
  const matching = `where id_hash = hashtext($2 collate "C") and id = $2 and source = $1 limit ${MAX_PER_EVENT}`;
  const text = `select * from (${STATES.map((state) => select(state, matching)).join(" union all ")}) entries order by seq`;
  return db.transaction((tx) => queryEntries(db, tx, text, [source, id]));
}

/** Returns an entry with its event. The payload is null if it exceeds `maxDataBytes`. */
export async function getEntry(
  db: OutboxDatabase,
  seq: bigint,
  maxDataBytes: number,
): Promise<{ readonly entry: OutboxEntry; readonly event: RecordedEvent } | undefined> {
  const more = `, ${TIME_TEXT} as time, left(datacontenttype, 2000) as datacontenttype,
    case when size - coalesce(length(data), 0) <= ${MAX_READ_BYTES} then extensions end as extensions,
    case when length(data) <= $2 then data end as data`;
  const text = STATES.map((state) =>
    select(state, `where bucket = any (${ALL_BUCKETS}) and seq = $1`, more),
  ).join(" union all ");
  const { rows } = await db.transaction((tx) =>
    tx.query<EntryRow & RecordedEvent>({ text, values: [String(seq), maxDataBytes] }),
  );
  return rows[0] && { entry: toEntry(db, rows[0]), event: rows[0] };
}

/** Makes poisoned entries pending again or deletes them, and returns them as they were. "plan" changes nothing. */
export function resolvePoisoned(
  db: OutboxDatabase,
  action: "requeue" | "discard" | "plan",
  selection: PoisonedSelection,
): Promise<Resolution> {
  return db.transaction(async (tx): Promise<Resolution> => {
    // Calls take turns, so the entries that this one selects are still there when it changes them.
    await tx.query({ text: "select pg_advisory_xact_lock('weir.poisoned'::regclass::oid::integer, 0)" });
    let entries: OutboxEntry[];
    let hasMore = false;
    if ("seqs" in selection) {
      const named = select("POISONED", "where seq = any ($1::int8[]) order by seq");
      entries = await queryEntries(db, tx, named, [selection.seqs.map(String)]);
      const found = new Set(entries.map(({ seq }) => seq));
      const notPoisoned = selection.seqs.filter((seq) => !found.has(seq));
      if (notPoisoned.length > 0) return { ok: false, notPoisoned };
    } else {
      entries = await queryEntries(db, tx, LIST.POISONED, [null, selection.limit + 1]);
      hasMore = entries.splice(selection.limit).length > 0;
    }
    if (action !== "plan") {
      const discard = "delete from weir.poisoned where seq = any ($1::int8[])";
      const requeue = `with moved as (${discard} returning *)
        insert into weir.outbox (seq, ${EVENT_COLUMNS}, last_error) select seq, ${EVENT_COLUMNS}, last_error from moved`;
      const values = [entries.map(({ seq }) => String(seq))];
      await tx.query({ text: action === "requeue" ? requeue : discard, values });
    }
    return { ok: true, entries, hasMore };
  });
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
    position:
      position === null
        ? undefined
        : { topic: position[0], partition: Number(position[1]), offset: BigInt(position[2]) },
  };
}
