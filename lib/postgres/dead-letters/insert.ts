import { type RecordAttributes } from "#core/dead-letters/attributes.ts";
import { type DeadLetterReason } from "#core/dead-letters/dead-letter.ts";
import { type DeadLetterIdentity } from "#core/dead-letters/name.ts";
import { type LogPosition } from "#core/event.ts";
import { toMicrosWithin } from "#core/encoding/timestamp.ts";

import { type ElementType, type ElementValue, encodeArray } from "../db/encoding/binary-format.ts";
import { linkFailedReplays } from "./resolution.ts";
import { truncateText, replaceNul } from "../db/encoding/text.ts";
import { type Tx } from "../db/tx.ts";

/** How many bytes of a record's key or value the dead-letter index keeps. */
export const PREVIEW_BYTES = 512;

/**
 * How many UTF-8 bytes of each text the dead-letter index keeps. The attribute limits equal the default ingest limits,
 * so attributes that came through Weir are not truncated.
 */
export const DEAD_LETTER_TEXT_BYTES = {
  source: 1_024,
  id: 512,
  type: 256,
  subject: 1_024,
  principal: 1_024,
  detail: 2_048,
} as const;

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
  /** Only a conflict has it: the tenant of its event, if that has one. */
  readonly tenant?: string | undefined;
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
  column("tenant", "text", ({ tenant }) => tenant),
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
  rewritten_at = greatest(known.rewritten_at, excluded.time),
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
