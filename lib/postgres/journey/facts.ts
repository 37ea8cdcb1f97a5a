import { type DeadLetterIdentity } from "#core/dead-letters/name.ts";
import { type EventIdentity } from "#core/event-name.ts";
import { type LogPosition } from "#core/event.ts";
import { type EventLookup, type EventRecord } from "#core/store/lookup.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";

import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { truncateText, replaceNul } from "../db/encoding/text.ts";
import { microsSql } from "../db/encoding/columns.ts";
import { DEAD_LETTER_TEXT_BYTES } from "../dead-letters/insert.ts";
import { encodePositions } from "../log/positions.ts";

// Queries for everything the database knows about one event. Each reads limited index ranges. Times are microseconds
// since 1970. The event time (`key` in SQL) distinguishes events with the same name.

/** The limit on returned rows of each kind. */
export const MAX_ROWS = 100;
/** How many duplicates of a name are read to find the earliest. The index returns them in roughly recording order. */
const MAX_DUPLICATES = 1_000;
/** The limit on skip rows summed by {@link countUnread}. */
const MAX_SKIPS = 100_000;

/** A row of events.duplicate. */
export interface DuplicateFact extends EventIdentity {
  readonly position: LogPosition;
  readonly eventTime: bigint;
  readonly recordedAt: bigint;
  readonly differs: boolean;
  /** The stored event, if the record has its idempotency key and another id or time. */
  readonly first?: { readonly id: string; readonly eventTime: bigint } | undefined;
}

/** A row of consumer.dead_letter. */
export interface DeadLetterFact {
  readonly deadLetter: DeadLetterIdentity;
  readonly reason: string;
  readonly detail: string;
  readonly attempt: number;
  readonly principal: string;
  readonly time: bigint;
  readonly recordedAt: bigint;
  /** The record's timestamp. This is the accept time if Weir produced the record and it is not a replay. */
  readonly recordTime: bigint;
  readonly replays: number;
  readonly lastReplay: bigint | undefined;
  readonly dismissal: { readonly time: bigint; readonly principal: string } | undefined;
  /** Undefined unless the record's source and id could be read. */
  readonly event: EventIdentity | undefined;
  /** Undefined if `event` is. */
  readonly eventTime: bigint | undefined;
}

/** Whether a name stored with a dead letter matches `name`. Long names are stored truncated. */
export function matchesStoredName(stored: EventIdentity, name: EventIdentity): boolean {
  const [source, id] = asStored(name);
  return stored.source === source && stored.id === id;
}

function asStored(name: EventIdentity): readonly string[] {
  return (["source", "id"] as const).map((part) =>
    truncateText(replaceNul(name[part]), DEAD_LETTER_TEXT_BYTES[part]),
  );
}

/** A row of consumer.replay. */
export interface ReplayFact {
  readonly deadLetter: DeadLetterIdentity;
  readonly position: LogPosition;
  readonly attempt: number;
  readonly time: bigint;
  readonly principal: string;
  readonly cause: string;
}

/** A row of consumer.skip. */
export interface SkipFact {
  readonly from: bigint;
  /** Exclusive. */
  readonly to: bigint;
  readonly kind: string;
  readonly recordedAt: bigint;
}

/** Rows found by an event's name. */
export interface NamedFacts {
  /** In the order of acceptance. */
  readonly stored: readonly EventRecord[];
  /** The earliest duplicates, including those that repeat an idempotency key under another id. */
  readonly duplicates: readonly DuplicateFact[];
  readonly deadLetters: readonly DeadLetterFact[];
  /** At least one of the lists was cut off. */
  readonly truncated: boolean;
}

/** Rows found by log position. */
export interface PositionFacts {
  readonly stored: readonly EventRecord[];
  readonly duplicates: readonly DuplicateFact[];
  readonly deadLetters: readonly DeadLetterFact[];
  /** Replays from or to these positions. */
  readonly replays: readonly ReplayFact[];
  readonly truncated: boolean;
}

const MICROS = (column: string, name: string): string => `${microsSql(column)} as ${name}`;

const DUPLICATE = `topic, partition, "offset", source, id, differs, ${MICROS("occurred_at", "key")}, ${MICROS("recorded_at", "recorded_micros")},
  first_id, ${MICROS("first_occurred_at", "first_key")}`;
const DEAD_LETTER = `group_id, topic, partition, "offset", reason, detail, attempt, principal, replays, source, id,
  ${MICROS("time", "time")}, ${MICROS("recorded_at", "recorded_micros")}, ${MICROS("record_time", "record_micros")}, ${MICROS("replayed_at", "replay_micros")},
  resolved_by, ${MICROS("resolved_at", "resolved_micros")}, ${MICROS("coalesce(event_time, record_time)", "key")}`;
const REPLAY = `group_id, topic, partition, "offset", attempt, to_topic, to_partition, to_offset, principal, cause,
  ${MICROS("replayed_at", "time")}`;

const AT = `unnest($1::text[], $2::int[], $3::bigint[]) as wanted (t, p, o)`;
/** Selects rows by position. The lateral join forces one index lookup per position, whatever the planner estimates. */
function eachAt(columns: string, from: string): string {
  return `select ${columns} from ${AT} cross join lateral (select * from ${from} limit ${MAX_ROWS}) as found limit ${MAX_ROWS + 1}`;
}

/** The names of the journey statements. */
export type StatementName =
  | "duplicates"
  | "deadLetters"
  | "duplicatesAt"
  | "deadLettersAt"
  | "replaysOf"
  | "replaysTo"
  | "skip"
  | "unread";

/** Exported so that tests can check the query plans. */
export const STATEMENTS: Readonly<Record<StatementName, string>> = {
  duplicates: `select ${DUPLICATE} from (
      (select * from events.duplicate where source = $1 and id = $2 limit ${MAX_DUPLICATES})
      union (select * from events.duplicate where source = $1 and first_id = $2 limit ${MAX_DUPLICATES})
    ) as found order by recorded_at, topic, partition, "offset" limit ${MAX_ROWS + 1}`,
  deadLetters: `select ${DEAD_LETTER} from consumer.dead_letter where source = $1 and id = $2 limit ${MAX_ROWS + 1}`,
  duplicatesAt: eachAt(DUPLICATE, `events.duplicate where partition = p and "offset" = o and topic = t`),
  deadLettersAt: eachAt(
    DEAD_LETTER,
    `consumer.dead_letter where group_id = $4 and topic = t and partition = p and "offset" = o`,
  ),
  replaysOf: eachAt(
    REPLAY,
    `consumer.replay where group_id = $4 and topic = t and partition = p and "offset" = o`,
  ),
  replaysTo: eachAt(REPLAY, `consumer.replay where to_topic = t and to_partition = p and to_offset = o`),
  // Ranges can overlap if offsets were read again in different batches.
  skip: `select from_offset, to_offset, kind, ${MICROS("recorded_at", "recorded_micros")} from (
      select * from consumer.skip where group_id = $1 and topic = $2 and partition = $3 and from_offset <= $4
      order by from_offset desc limit ${MAX_ROWS}
    ) as below where to_offset > $4 order by recorded_at desc limit 1`,
  unread: `select sum(to_offset - from_offset) as records from (
      select * from consumer.skip where group_id = $1 and kind <> 'NO_RECORD' limit ${MAX_SKIPS}
    ) as skip`,
};

/**
 * Looks up rows by an event's name. If `time` is given, that event's row is included even beyond the row limit.
 *
 * @throws QueryTimeoutError if the pool's statement timeout is exceeded.
 */
export async function factsByName(
  db: Database,
  store: EventLookup,
  { source, id, time }: EventIdentity & { readonly time: bigint | undefined },
  signal: AbortSignal,
): Promise<NamedFacts> {
  const query = <R extends object>(name: StatementName, values: readonly unknown[]) =>
    read<R>(db, { name: `journey.${name}`, text: STATEMENTS[name], values: [...values] }, signal);
  const named = await store.findByName({ source, id }, MAX_ROWS + 1, ALL_EVENTS, signal);
  const keyed = time === undefined ? [] : await store.findByName({ source, id, time }, 1, ALL_EVENTS, signal);
  const duplicates = await query<DuplicateRow>("duplicates", [source, id]);
  const deadLetters = await query<DeadLetterRow>("deadLetters", asStored({ source, id }));
  const isKnown = named.slice(0, MAX_ROWS).some(({ eventTime }) => eventTime === time);
  return {
    stored: [...named.slice(0, MAX_ROWS), ...(isKnown ? [] : keyed)],
    duplicates: duplicates.slice(0, MAX_ROWS).map(toDuplicate),
    deadLetters: deadLetters.slice(0, MAX_ROWS).map(toDeadLetter),
    truncated: [named, duplicates, deadLetters].some(({ length }) => length > MAX_ROWS),
  };
}

/**
 * Looks up the rows at these positions, and the replays from and to them.
 *
 * @param group the consumer group whose dead letters are read.
 * @throws QueryTimeoutError if the pool's statement timeout is exceeded.
 */
export async function factsByPosition(
  db: Database,
  store: EventLookup,
  group: string,
  positions: readonly LogPosition[],
  signal: AbortSignal,
): Promise<PositionFacts> {
  const at = encodePositions(positions);
  const query = <R extends object>(name: StatementName, ...more: readonly string[]) =>
    read<R>(db, { name: `journey.${name}`, text: STATEMENTS[name], values: [...at, ...more] }, signal);
  const stored = await store.findAt(positions, MAX_ROWS + 1, ALL_EVENTS, signal);
  const duplicates = await query<DuplicateRow>("duplicatesAt");
  const deadLetters = await query<DeadLetterRow>("deadLettersAt", group);
  const forward = await query<ReplayRow>("replaysOf", group);
  const backward = await query<ReplayRow>("replaysTo");
  const all = [stored, duplicates, deadLetters, forward, backward];
  return {
    stored: stored.slice(0, MAX_ROWS),
    duplicates: duplicates.slice(0, MAX_ROWS).map(toDuplicate),
    deadLetters: deadLetters.slice(0, MAX_ROWS).map(toDeadLetter),
    replays: [...forward.slice(0, MAX_ROWS), ...backward.slice(0, MAX_ROWS)].map(toReplay),
    truncated: all.some(({ length }) => length > MAX_ROWS),
  };
}

/** The group's most recent skip that covers the position, if any. */
export async function skipAt(
  db: Database,
  group: string,
  { topic, partition, offset }: LogPosition,
  signal: AbortSignal,
): Promise<SkipFact | undefined> {
  const values = [group, topic, partition, offset];
  const statement = { name: "journey.skip", text: STATEMENTS.skip, values };
  const [row] = await read<SkipRow>(db, statement, signal);
  return (
    row && {
      from: BigInt(row.from_offset),
      to: BigInt(row.to_offset),
      kind: row.kind,
      recordedAt: BigInt(row.recorded_micros),
    }
  );
}

/**
 * Counts the offsets that a group skipped and that may have had records: those passed by a restart or deleted before
 * they were read.
 */
export async function countUnread(db: Database, group: string, signal: AbortSignal): Promise<bigint> {
  const statement = { name: "journey.unread", text: STATEMENTS.unread, values: [group] };
  const [row] = await read<{ readonly records: string | null }>(db, statement, signal);
  return BigInt(row?.records ?? 0);
}

interface PositionRow {
  readonly topic: string;
  readonly partition: number;
  readonly offset: string;
}

interface DuplicateRow extends PositionRow, EventIdentity {
  readonly differs: boolean;
  readonly key: string;
  readonly recorded_micros: string;
  readonly first_id: string | null;
  readonly first_key: string | null;
}

interface DeadLetterRow extends PositionRow {
  readonly group_id: string;
  readonly reason: string;
  readonly detail: string;
  readonly attempt: number;
  readonly principal: string | null;
  readonly replays: number;
  readonly source: string | null;
  readonly id: string | null;
  readonly time: string;
  readonly recorded_micros: string;
  readonly record_micros: string;
  readonly replay_micros: string | null;
  readonly resolved_by: string | null;
  readonly resolved_micros: string | null;
  readonly key: string;
}

interface ReplayRow extends PositionRow {
  readonly group_id: string;
  readonly attempt: number;
  readonly to_topic: string;
  readonly to_partition: number;
  readonly to_offset: string;
  readonly principal: string;
  readonly cause: string;
  readonly time: string;
}

interface SkipRow {
  readonly from_offset: string;
  readonly to_offset: string;
  readonly kind: string;
  readonly recorded_micros: string;
}

function positionOf({ topic, partition, offset }: PositionRow): LogPosition {
  return { topic, partition, offset: BigInt(offset) };
}

function toDuplicate(row: DuplicateRow): DuplicateFact {
  const { source, id, differs } = row;
  return {
    source,
    id,
    differs,
    position: positionOf(row),
    eventTime: BigInt(row.key),
    recordedAt: BigInt(row.recorded_micros),
    first: row.first_id === null ? undefined : { id: row.first_id, eventTime: BigInt(row.first_key!) },
  };
}

function toDeadLetter(row: DeadLetterRow): DeadLetterFact {
  const { source, id, reason, detail, attempt, replays, principal } = row;
  const event = source === null || id === null ? undefined : { source, id };
  return {
    deadLetter: { group: row.group_id, ...positionOf(row) },
    reason,
    detail,
    attempt,
    replays,
    principal: principal ?? "",
    time: BigInt(row.time),
    recordedAt: BigInt(row.recorded_micros),
    recordTime: BigInt(row.record_micros),
    lastReplay: row.replay_micros === null ? undefined : BigInt(row.replay_micros),
    dismissal:
      row.resolved_by === null
        ? undefined
        : { time: BigInt(row.resolved_micros!), principal: row.resolved_by },
    event,
    eventTime: event && BigInt(row.key),
  };
}

function toReplay(row: ReplayRow): ReplayFact {
  const { attempt, principal, cause } = row;
  return {
    deadLetter: { group: row.group_id, ...positionOf(row) },
    position: { topic: row.to_topic, partition: row.to_partition, offset: BigInt(row.to_offset) },
    attempt,
    principal,
    cause,
    time: BigInt(row.time),
  };
}
