import { type RecordAttributes } from "#core/dead-letters/attributes.ts";
import { type DeadLetterReason } from "#core/dead-letters/dead-letter.ts";
import { type DeadLetterIdentity } from "#core/dead-letters/name.ts";
import { type LogPosition } from "#core/event.ts";
import { toMicrosWithin } from "#core/encoding/timestamp.ts";

import { type BulkColumn, bulkRows } from "../db/bulk-rows.ts";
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
  /** Only a valid event has it: its tenant, if it has one. */
  readonly tenant?: string | undefined;
  /** The position of the dead letter in the dead-letter topic. */
  readonly letter: LogPosition;
}

function limitedText(
  name: keyof typeof DEAD_LETTER_TEXT_BYTES,
  textOf: (record: DeadLetteredRecord) => string | undefined,
): BulkColumn<DeadLetteredRecord> {
  const limit = (text?: string): string | undefined =>
    text && truncateText(replaceNul(text), DEAD_LETTER_TEXT_BYTES[name]);
  return ["text", (record) => limit(textOf(record))];
}

const COLUMNS: Readonly<Record<string, BulkColumn<DeadLetteredRecord>>> = {
  topic: ["text", ({ position }) => position.topic],
  partition: ["int4", ({ position }) => position.partition],
  offset: ["int8", ({ position }) => position.offset],
  time: ["timestamptz", ({ time }) => toMicrosWithin(time)],
  record_time: ["timestamptz", ({ recordTime }) => toMicrosWithin(recordTime)],
  event_time: ["timestamptz", ({ attributes }) => attributes?.time],
  attempt: ["int4", ({ attempt }) => attempt],
  reason: ["text", ({ reason }) => reason],
  detail: limitedText("detail", ({ detail }) => detail),
  letter_topic: ["text", ({ letter }) => letter.topic],
  letter_partition: ["int4", ({ letter }) => letter.partition],
  letter_offset: ["int8", ({ letter }) => letter.offset],
  value_size: ["int4", ({ value }) => value?.byteLength],
  source: limitedText("source", ({ attributes }) => attributes?.source),
  id: limitedText("id", ({ attributes }) => attributes?.id),
  type: limitedText("type", ({ attributes }) => attributes?.type),
  subject: limitedText("subject", ({ attributes }) => attributes?.subject),
  principal: limitedText("principal", ({ principal }) => principal),
  tenant: ["text", ({ tenant }) => tenant],
  preview: ["bytea", ({ value }) => value?.subarray(0, PREVIEW_BYTES)],
};
const LETTERS = bulkRows(COLUMNS, { firstParameter: 3 });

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
insert into consumer.dead_letter as known (group_id, ${LETTERS.names})
select $1, * from ${LETTERS.unnest}
on conflict (group_id, topic, partition, "offset") do update
set ${Object.keys(COLUMNS).map(onConflict).join(", ")},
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
  const values = [group, logSince, ...LETTERS.values(records)];
  await tx.query({ name: "accounting.dead-letters", text: INSERT_LETTERS, values });
  const failedReplays = records.flatMap(({ position, replayOf }) =>
    replayOf?.group === group && replayOf.topic === position.topic ? [{ group, ...position, replayOf }] : [],
  );
  await linkFailedReplays(tx, failedReplays);
}
