import type pg from "pg";

import { type RecordAttributes } from "#core/dead-letters/attributes.ts";
import { type DeadLetterIdentity } from "#core/dead-letters/name.ts";
import { type LogPosition } from "#core/event.ts";
import { type Filter } from "#core/filter/tree.ts";

import { bulkRows } from "../db/bulk-rows.ts";
import { encodeTimestamptz } from "../db/encoding/binary-format.ts";
import { createParameters } from "../db/encoding/parameters.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { microsSql } from "../db/encoding/columns.ts";
import { compileFilter } from "../filter/compile.ts";
import { NAMED, namesAsArrays } from "./names.ts";
import { IS_NOT_ERASED, IS_UNRESOLVED } from "./resolution.ts";

/** Only UNRESOLVED needs attention. SUPERSEDED means that another dead letter of the same record has taken its place. */
export type DeadLetterState = "UNRESOLVED" | "REPLAYED" | "DISMISSED" | "SUPERSEDED";

/**
 * A row of the dead-letter index. An empty group marks a foreign record: one that Weir did not write to the dead-letter
 * topic.
 */
export interface IndexedDeadLetter extends DeadLetterIdentity {
  /** "" for a foreign record. */
  readonly reason: string;
  readonly detail: string;
  /** When it was dead-lettered. All times are in microseconds since 1970. */
  readonly time: bigint;
  readonly recordTime: bigint;
  readonly replayTime: bigint | undefined;
  /** How many replays led to the record that failed; 0 for an original record. */
  readonly attempt: number;
  /** How many times this dead letter has been replayed. */
  readonly replays: number;
  /** The dead-letter topic, and the dead letter's position in it if that is known. */
  readonly letterTopic: string;
  readonly letterPosition: LogPosition | undefined;
  /** Undefined for a foreign record. */
  readonly state: DeadLetterState | undefined;
  /** Who dismissed it, when and why. */
  readonly dismissal:
    | { readonly time: bigint; readonly principal: string; readonly note: string }
    | undefined;
  /** Undefined if none could be read from the record. */
  readonly attributes: Omit<RecordAttributes, "time"> | undefined;
  readonly principal: string;
  readonly valueSize: number | undefined;
  readonly preview: Uint8Array;
  /** The start of a foreign record's key. */
  readonly keyPreview: Uint8Array;
}

/** A position in a listing of dead letters, which is ordered by time, then by topic, partition and offset. */
export interface DeadLetterCursor extends LogPosition {
  /** Microseconds since 1970. */
  readonly time: bigint;
}

/**
 * The filter fields that the dead-letter index supports. The attributes are those that could be read from the record. `time`
 * is when the record was dead-lettered, `receive_time` is its own timestamp, and `partition` and `offset` are its
 * original position. For a foreign record, both times are its timestamp and the position is in the dead-letter topic.
 */
export const DEAD_LETTER_FIELDS: readonly string[] = [
  "id",
  "source",
  "type",
  "subject",
  "time",
  "receive_time",
  "partition",
  "offset",
];

/** Which dead letters to select, and how many. */
export interface DeadLetterSelection {
  readonly group: string;
  /** The dead-letter topic whose foreign records are included, if any. */
  readonly letterTopic: string | undefined;
  /** Listings use "newest" first, and replays "oldest" first. */
  readonly order: "newest" | "oldest";
  /** Only dead letters with this reason. */
  readonly reason: string | undefined;
  /** Only dead letters that match. The filter may use only {@link DEAD_LETTER_FIELDS}. */
  readonly filter: Filter | undefined;
  /** The value of `now` in the filter, in milliseconds since 1970. */
  readonly now: number;
  /** Leave out resolved dead letters. */
  readonly unresolved: boolean;
  /** Leave out conflicts unless `reason` asks for them, because their replay makes a new event. */
  readonly isForReplay?: boolean;
  /**
   * Only rows written before this time, in microseconds since 1970. It uses PostgreSQL's clock, whereas `time` uses a
   * worker's.
   */
  readonly recordedBefore?: bigint;
  /** The last dead letter that the previous page scanned. */
  readonly after: DeadLetterCursor | undefined;
  /** The maximum number to return. */
  readonly limit: number;
  /** The deadline for scanning, as a performance.now() value. It does not interrupt a running statement. */
  readonly until: number;
}

/** One page of a selection. */
export interface SelectedDeadLetters {
  readonly deadLetters: readonly IndexedDeadLetter[];
  /** The number of rows scanned, whether or not they matched. */
  readonly scanned: number;
  /** The deadline passed before the page was full or the scan was complete. */
  readonly truncated: boolean;
  /** Where to continue, or undefined if the scan is complete. */
  readonly next: DeadLetterCursor | undefined;
}

/** The number of index rows that one statement scans if a filter may discard some. */
const CHUNK_ROWS = 5_000;

const SELECT_DEAD_LETTERS = `select group_id, topic, partition, "offset", time, record_time, replayed_at, attempt, replays, reason, detail,
  letter_topic, letter_partition, letter_offset, source, id, type, subject, principal, value_size, preview,
  null::bytea as key_preview, recorded_at, resolved_at, resolved_by, resolve_note from consumer.dead_letter`;
const SELECT_FOREIGN = `select '' collate "C", topic, partition, "offset", time, time, null, 0, 0, '' collate "C", why,
  topic, partition, "offset", null, null, null, null, null, value_size, preview, key_preview, '-infinity'::timestamptz,
  null, null, null from consumer.foreign_letter`;
// Filters compile to the column names of stored events. These aliases supply the names that differ.
const EVENT_ALIASES = "time as occurred_at, record_time as receive_time, '' as time_text";

const COLUMNS = `group_id, topic, partition, "offset", reason, detail, attempt, replays, letter_topic, letter_partition,
  letter_offset, source, id, type, subject, principal, value_size, preview, key_preview, resolved_by, resolve_note,
  ${microsSql("resolved_at")} as resolve_time, ${microsSql("time")} as time,
  ${microsSql("record_time")} as record_time, ${microsSql("replayed_at")} as replay_time`;

/**
 * Returns a page of dead letters. Listings, replay plans and redrives all use it. Rows that are filtered out do not
 * count towards the limit. The cost depends only on the number of rows scanned, not on the table's size or the starting
 * point.
 *
 * @throws QueryTimeoutError if a query exceeds the pool's statement timeout.
 */
export async function selectDeadLetters(
  db: Database,
  selection: DeadLetterSelection,
): Promise<SelectedDeadLetters> {
  const deadLetters: IndexedDeadLetter[] = [];
  let { after } = selection;
  let scanned = 0;
  for (;;) {
    const isFiltered = selection.unresolved || selection.filter !== undefined;
    const chunk = isFiltered ? CHUNK_ROWS : selection.limit - deadLetters.length + 1;
    const rows = await read<ScannedRow>(db, scanStatement({ ...selection, after }, chunk));
    const total = Number(rows.at(-1)?.total ?? 0);
    const isLast = total < chunk;
    for (const row of rows) {
      if (row.hit) deadLetters.push(toDeadLetter(row));
      if (deadLetters.length === selection.limit) {
        const rowIndex = Number(row.row_index);
        const next = isLast && rowIndex === total ? undefined : cursorOf(row);
        return { deadLetters, scanned: scanned + rowIndex, truncated: false, next };
      }
    }
    scanned += total;
    const last = rows.at(-1);
    if (isLast || last === undefined) return { deadLetters, scanned, truncated: false, next: undefined };
    after = cursorOf(last);
    if (performance.now() >= selection.until) return { deadLetters, scanned, truncated: true, next: after };
  }
}

/**
 * Builds the statement that scans the next `chunk` dead letters. It returns the matching rows and always the last row
 * scanned, each with its row number. Rows with the cursor's own time get a separate branch, so that every branch is one
 * index range.
 */
export function scanStatement(selection: DeadLetterSelection, chunk: number): pg.QueryConfig {
  const { order, reason, letterTopic, unresolved, recordedBefore, filter, now, after } = selection;
  const parameters = createParameters();
  const { bind } = parameters;
  const limit = bind(chunk, "int");
  const deadLetters = `${SELECT_DEAD_LETTERS} where ${IS_NOT_ERASED} and group_id = ${bind(selection.group, "text")}`;
  const sources = [
    reason === undefined ? deadLetters : `${deadLetters} and reason = ${bind(reason, "text")}`,
  ];
  // A foreign record has no reason.
  if (reason === undefined && letterTopic !== undefined)
    sources.push(`${SELECT_FOREIGN} where topic = ${bind(letterTopic, "text")}`);
  const [comparison, orderBy] =
    order === "newest"
      ? ["<", `time desc, topic, partition, "offset"`]
      : [">", `time, topic, partition, "offset"`];
  const ranges = [""];
  if (after !== undefined) {
    const time = bind(encodeTimestamptz(after.time), "timestamptz");
    const position = `${bind(after.topic, "text")}, ${bind(after.partition, "int")}, ${bind(after.offset, "bigint")}`;
    ranges[0] = ` and time = ${time} and (topic, partition, "offset") > (${position})`;
    ranges.push(` and time ${comparison} ${time}`);
  }
  const branches = ranges.flatMap((range) =>
    sources.map((from) => `(${from}${range} order by ${orderBy} limit ${limit})`),
  );
  const conditions = [
    ...(unresolved ? [IS_UNRESOLVED] : []),
    ...(selection.isForReplay && reason === undefined ? ["reason <> 'CONFLICT'"] : []),
    ...(recordedBefore === undefined
      ? []
      : [`recorded_at < ${bind(encodeTimestamptz(recordedBefore), "timestamptz")}`]),
    ...(filter === undefined ? [] : [`(${compileFilter(filter, { parameters, now })}) is true`]),
  ];
  const text = `with scanned as (
      select *, ${EVENT_ALIASES} from (${branches.join(" union all ")}) as ranges order by ${orderBy} limit ${limit}
    ),
    numbered as (
      select *, row_number() over (order by ${orderBy}) as row_index, count(*) over () as total,
        ${conditions.join(" and ") || "true"} as hit
      from scanned
    )
    select ${COLUMNS}, row_index, total, hit from numbered where hit or row_index = total order by row_index`;
  return { text, values: [...parameters.values] };
}

/** Returns the next page of all of a group's dead letters and of the foreign records, oldest first. */
export function selectAllDeadLetters(
  db: Database,
  of: Pick<DeadLetterSelection, "group" | "letterTopic">,
  after: DeadLetterCursor | undefined,
): Promise<SelectedDeadLetters> {
  const all = { reason: undefined, filter: undefined, now: 0, unresolved: false, until: Infinity };
  return selectDeadLetters(db, { ...of, ...all, order: "oldest", after, limit: 1_000 });
}

/** Looks up dead letters of any group by identity. Those that do not exist are omitted, and by default the erased ones too. */
export async function findDeadLetters(
  db: Database,
  names: readonly DeadLetterIdentity[],
  { withErased = false } = {},
): Promise<readonly IndexedDeadLetter[]> {
  const select = `select ${COLUMNS} from`;
  const deadLetter = `${SELECT_DEAD_LETTERS} join ${NAMED} on group_id = g and topic = t and partition = p and "offset" = o
    where ${withErased} or ${IS_NOT_ERASED}`;
  const foreign = `${SELECT_FOREIGN} join ${NAMED} on g = '' and topic = t and partition = p and "offset" = o`;
  const rows = await read<DeadLetterRow>(db, {
    text: `${select} (${deadLetter} union all ${foreign}) as found`,
    values: namesAsArrays(names),
  });
  return rows.map(toDeadLetter);
}

/** A dead letter whose record has been published again. */
export interface ReplayedDeadLetter {
  readonly deadLetter: DeadLetterIdentity;
  /** The number of this replay of the record, starting at 1. */
  readonly attempt: number;
  /** The position of the republished record. */
  readonly position: LogPosition;
}

/** Who requested a replay, and through which operation. */
export interface ReplayCause {
  /** The subject of the caller's token. */
  readonly principal: string;
  /** The resource name of the audit entry, or of the redrive. */
  readonly cause: string;
}

// NAMED reads the first four columns too.
const REPLAYS = bulkRows<ReplayedDeadLetter>({
  group_id: ["text", (row) => row.deadLetter.group],
  topic: ["text", (row) => row.deadLetter.topic],
  partition: ["int4", (row) => row.deadLetter.partition],
  offset: ["int8", (row) => row.deadLetter.offset],
  attempt: ["int4", (row) => row.attempt],
  to_topic: ["text", (row) => row.position.topic],
  to_partition: ["int4", (row) => row.position.partition],
  to_offset: ["int8", (row) => row.position.offset],
});

// A position can only repeat if the topic was recreated. It is then a different record, so the row is overwritten.
// The dead letter does not get now(), because the transaction began before it waited for the lock and published.
const MARK_REPLAYED = `
with marked as (
  update consumer.dead_letter set replays = replays + 1, replayed_at = clock_timestamp() from ${NAMED}
  where group_id = g and topic = t and partition = p and "offset" = o
)
insert into consumer.replay (${REPLAYS.names}, principal, cause)
select *, $9, $10 from ${REPLAYS.unnest}
on conflict (to_topic, to_partition, to_offset) do update
set replayed_at = now(), group_id = excluded.group_id, topic = excluded.topic, partition = excluded.partition,
  "offset" = excluded."offset", attempt = excluded.attempt, principal = excluded.principal, cause = excluded.cause`;

/** Builds the statement that marks dead letters as replayed and records their new positions. */
export function markReplayedStatement(
  replayed: readonly ReplayedDeadLetter[],
  { principal, cause }: ReplayCause,
): pg.QueryConfig {
  return {
    name: "dead-letters.mark-replayed",
    text: MARK_REPLAYED,
    values: [...REPLAYS.values(replayed), principal, cause],
  };
}

interface DeadLetterRow {
  readonly group_id: string;
  readonly topic: string;
  readonly partition: number;
  readonly offset: string;
  readonly reason: string;
  readonly detail: string;
  readonly attempt: number;
  readonly replays: number;
  readonly letter_topic: string;
  readonly letter_partition: number | null;
  readonly letter_offset: string | null;
  readonly source: string | null;
  readonly id: string | null;
  readonly type: string | null;
  readonly subject: string | null;
  readonly principal: string | null;
  readonly resolved_by: string | null;
  readonly resolve_note: string | null;
  readonly resolve_time: string | null;
  readonly value_size: number | null;
  readonly preview: Buffer | null;
  readonly key_preview: Buffer | null;
  readonly time: string;
  readonly record_time: string;
  readonly replay_time: string | null;
}

interface ScannedRow extends DeadLetterRow {
  readonly row_index: string;
  readonly total: string;
  readonly hit: boolean;
}

const NO_BYTES = new Uint8Array();

function toDeadLetter(row: DeadLetterRow): IndexedDeadLetter {
  const { letter_topic: letterTopic, letter_partition: partition, letter_offset: offset } = row;
  const hasPosition = partition !== null && offset !== null;
  return {
    group: row.group_id,
    topic: row.topic,
    partition: row.partition,
    offset: BigInt(row.offset),
    reason: row.reason,
    detail: row.detail,
    time: BigInt(row.time),
    recordTime: BigInt(row.record_time),
    replayTime: row.replay_time === null ? undefined : BigInt(row.replay_time),
    attempt: row.attempt,
    replays: row.replays,
    letterTopic,
    letterPosition: hasPosition ? { topic: letterTopic, partition, offset: BigInt(offset) } : undefined,
    state: stateOf(row),
    dismissal:
      row.resolved_by === null
        ? undefined
        : { time: BigInt(row.resolve_time!), principal: row.resolved_by, note: row.resolve_note ?? "" },
    attributes: attributesOf(row),
    principal: row.principal ?? "",
    valueSize: row.value_size ?? undefined,
    preview: row.preview ?? NO_BYTES,
    keyPreview: row.key_preview ?? NO_BYTES,
  };
}

function stateOf(row: DeadLetterRow): DeadLetterState | undefined {
  if (row.group_id === "") return undefined;
  if (row.replay_time !== null) return "REPLAYED";
  if (row.resolve_time === null) return "UNRESOLVED";
  return row.resolved_by === null ? "SUPERSEDED" : "DISMISSED";
}

function attributesOf({ id, source, type, subject }: DeadLetterRow): IndexedDeadLetter["attributes"] {
  if ((id ?? source ?? type ?? subject) === null) return undefined;
  return {
    id: id ?? undefined,
    source: source ?? undefined,
    type: type ?? undefined,
    subject: subject ?? undefined,
  };
}

function cursorOf({ time, topic, partition, offset }: DeadLetterRow): DeadLetterCursor {
  return { time: BigInt(time), topic, partition, offset: BigInt(offset) };
}
