import { occurredAt } from "#core/event-time.ts";
import { type RecordAttributes } from "#core/dead-letters/attributes.ts";
import { type DeadLetterReason } from "#core/dead-letters/dead-letter.ts";
import { type DeadLetterIdentity } from "#core/dead-letters/name.ts";
import { type LogPosition } from "#core/event.ts";
import { toMicrosWithin } from "#core/encoding/timestamp.ts";
import { type Duplicate } from "#core/store/writer.ts";

import { type ElementType, type ElementValue, encodeArray } from "../db/binary-format.ts";
import { linkFailedReplays } from "../dead-letters/resolution.ts";
import { truncateText, DEAD_LETTER_TEXT_BYTES, PREVIEW_BYTES, replaceNul } from "./record-values.ts";
import { type Tx } from "../db/tx.ts";

/** A dead-lettered record, as written to the dead-letter index. */
export interface DeadLetteredRecord {
  /** The position of the record that failed. */
  readonly position: LogPosition;
  readonly reason: DeadLetterReason;
  /** A human-readable description of the problem. */
  readonly detail: string;
  /** When the record was dead-lettered, in milliseconds since 1970. */
  readonly time: number;
  /** The record's own timestamp, in milliseconds since 1970. */
  readonly recordTime: number;
  /** The replay attempt that failed; 0 for the original record. */
  readonly attempt: number;
  readonly value: Uint8Array | null;
  /** The attributes that could be read from the record. */
  readonly attributes: RecordAttributes | undefined;
  /** The dead letter that the record says it was replayed from. */
  readonly replayOf?: DeadLetterIdentity | undefined;
  /** The subject of the sender's token, if the record has one. */
  readonly principal: string | undefined;
  /** The position of the dead letter in the dead-letter topic. */
  readonly letter: LogPosition;
}

interface Column {
  readonly name: string;
  readonly type: ElementType;
  encode(records: readonly DeadLetteredRecord[]): Buffer;
}

function column<T extends ElementType>(
  name: string,
  type: T,
  valueOf: (record: DeadLetteredRecord) => ElementValue<T>,
): Column {
  return { name, type, encode: (records) => encodeArray(type, records.map(valueOf)) };
}

function limitedText(
  name: keyof typeof DEAD_LETTER_TEXT_BYTES,
  textOf: (record: DeadLetteredRecord) => string | undefined,
): Column {
  return column(name, "text", (record) => {
    const text = textOf(record);
    return text === undefined ? undefined : truncateText(replaceNul(text), DEAD_LETTER_TEXT_BYTES[name]);
  });
}

const COLUMNS: readonly Column[] = [
  column("topic", "text", ({ position }) => position.topic),
  column("partition", "int4", ({ position }) => position.partition),
  column("offset", "int8", ({ position }) => position.offset),
  column("time", "timestamptz", ({ time }) => toMicrosWithin(time)),
  column("record_time", "timestamptz", ({ recordTime }) => toMicrosWithin(recordTime)),
  column("event_time", "timestamptz", ({ attributes }) => attributes?.time),
  column("attempt", "int4", ({ attempt }) => attempt),
  column("reason", "text", ({ reason }) => reason),
  limitedText("detail", ({ detail }) => detail),
  column("letter_topic", "text", ({ letter }) => letter.topic),
  column("letter_partition", "int4", ({ letter }) => letter.partition),
  column("letter_offset", "int8", ({ letter }) => letter.offset),
  column("value_size", "int4", ({ value }) => value?.byteLength),
  limitedText("source", ({ attributes }) => attributes?.source),
  limitedText("id", ({ attributes }) => attributes?.id),
  limitedText("type", ({ attributes }) => attributes?.type),
  limitedText("subject", ({ attributes }) => attributes?.subject),
  limitedText("principal", ({ principal }) => principal),
  column("preview", "bytea", ({ value }) => value?.subarray(0, PREVIEW_BYTES)),
];

const ATTRIBUTE_COLUMNS = new Set(["event_time", "source", "id", "type", "subject"]);
const RESOLUTION_COLUMNS = [
  "replayed_at",
  "resolved_at",
  "resolved_by",
  "resolve_note",
  "first_partition",
  "first_offset",
  "erased_at",
];

function onConflict(name: string): string {
  if (name.startsWith("letter_")) return `${name} = excluded.${name}`;
  const lacksAttributes = ATTRIBUTE_COLUMNS.has(name) ? " or known.event_time is null" : "";
  return `"${name}" = case when known.recorded_at < $2${lacksAttributes} then excluded."${name}" else known."${name}" end`;
}

// Compaction keeps the later of two dead letters with the same key, so on conflict the row points to the new one. It
// keeps its other columns, but gains attributes if it has none. A row recorded before $2 belongs to a previous log and
// is replaced entirely.
const INSERT_LETTERS = `
insert into consumer.dead_letter as known (group_id, ${COLUMNS.map(({ name }) => `"${name}"`).join(", ")})
select $1, * from unnest(${COLUMNS.map(({ type }, index) => `$${index + 3}::${type}[]`).join(", ")})
on conflict (group_id, topic, partition, "offset") do update
set ${COLUMNS.map(({ name }) => onConflict(name)).join(", ")},
  ${RESOLUTION_COLUMNS.map((name) => `${name} = case when known.recorded_at < $2 then null else known.${name} end`).join(", ")},
  replays = case when known.recorded_at < $2 then 0 else known.replays end,
  recorded_at = case when known.recorded_at < $2 then now() else known.recorded_at end
where known.recorded_at < $2 or (known.event_time is null and excluded.event_time is not null)
  or (known.letter_topic, known.letter_partition, known.letter_offset)
    is distinct from (excluded.letter_topic, excluded.letter_partition, excluded.letter_offset)`;

/**
 * Writes index rows for a group's dead letters. If a record was dead-lettered twice (after a crash or a rewind), its
 * existing row is pointed at the later copy. Rows older than `logSince` (see `Claim`) are replaced. Values are
 * sanitised and truncated so that PostgreSQL cannot reject them; the dead letter itself keeps the originals.
 */
export async function insertDeadLetters(
  tx: Tx,
  group: string,
  records: readonly DeadLetteredRecord[],
  logSince = "-infinity",
): Promise<void> {
  if (records.length === 0) return;
  const values = [group, logSince, ...COLUMNS.map((each) => each.encode(records))];
  await tx.query({ name: "accounting.dead-letters", text: INSERT_LETTERS, values });
  const failedReplays = records.flatMap(({ position, replayOf }) =>
    replayOf?.group === group && replayOf.topic === position.topic ? [{ group, ...position, replayOf }] : [],
  );
  await linkFailedReplays(tx, failedReplays);
}

const INSERT_DUPLICATES = `
insert into events.duplicate as known (topic, partition, "offset", source, id, occurred_at, differs)
select topic, partition, "offset", source, id, occurred_at, differs = 1
from unnest($1::text[], $2::int4[], $3::int8[], $4::text[], $5::text[], $6::timestamptz[], $7::int2[])
  as repeat (topic, partition, "offset", source, id, occurred_at, differs)
on conflict (topic, partition, "offset") do update
set source = excluded.source, id = excluded.id, occurred_at = excluded.occurred_at, differs = excluded.differs, recorded_at = now()
where known.recorded_at < $8`;

/**
 * Records each duplicate. Redeliveries of the same record are left out, because their offset already has an event row.
 * Rows older than `logSince` (see `Claim`) belong to a previous log and are replaced.
 */
export async function insertDuplicates(
  tx: Tx,
  duplicates: readonly Duplicate[],
  logSince: string,
): Promise<void> {
  const others = duplicates.filter(({ isSamePosition }) => !isSamePosition);
  if (others.length === 0) return;
  const list = <T extends ElementType>(type: T, valueOf: (repeat: Duplicate) => ElementValue<T>): Buffer =>
    encodeArray(type, others.map(valueOf));
  await tx.query({
    name: "accounting.duplicates",
    text: INSERT_DUPLICATES,
    values: [
      list("text", ({ event }) => event.position.topic),
      list("int4", ({ event }) => event.position.partition),
      list("int8", ({ event }) => event.position.offset),
      list("text", ({ event }) => event.event.source),
      list("text", ({ event }) => event.event.id),
      list("timestamptz", ({ event }) => occurredAt(event)),
      list("int2", ({ differs }) => Number(differs)),
      logSince,
    ],
  });
}
