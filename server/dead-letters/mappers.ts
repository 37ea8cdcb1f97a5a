import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { type DeadLetter } from "#core/dead-letters/dead-letter.ts";
import { formatDeadLetterName } from "#core/dead-letters/name.ts";
import { formatEventName } from "#core/event-name.ts";
import {
  type DeadLetter as DeadLetterMessage,
  DeadLetterSchema,
  DeadLetterState,
  type DeadRecordSchema,
} from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { type IndexedDeadLetter } from "#postgres/dead-letters/dead-letters.ts";
import { fromMicros } from "../rpc/mappers.ts";

/** The parts of a record that a dead letter keeps, and for a conflict the name of its replay's event. */
export type RecordParts = Pick<DeadLetter, "key" | "value" | "headers"> & {
  readonly replayEvent?: string | undefined;
};

/** Converts a dead letter to its protobuf message, with its record if that is given. */
export function toDeadLetterMessage(letter: IndexedDeadLetter, record?: RecordParts): DeadLetterMessage {
  const { topic, partition, offset, group, state, dismissal } = letter;
  const { source, id, type, subject } = letter.attributes ?? {};
  const position = { topic, partition, offset };
  return create(DeadLetterSchema, {
    name: formatDeadLetterName(letter),
    reason: letter.reason,
    detail: letter.detail,
    origin:
      group === ""
        ? { case: "foreign", value: { position, keyPreview: letter.keyPreview } }
        : { case: "log", value: { group, position, recordTime: fromMicros(letter.recordTime) } },
    attempt: letter.attempt,
    time: fromMicros(letter.time),
    replays: letter.replays,
    ...(letter.replayTime !== undefined && { replayTime: fromMicros(letter.replayTime) }),
    preview: letter.preview,
    ...(letter.valueSize !== undefined && { valueSize: BigInt(letter.valueSize) }),
    ...(letter.letterPosition && { letterPosition: letter.letterPosition }),
    event: source === undefined || id === undefined ? "" : formatEventName(source, id),
    source: source ?? "",
    id: id ?? "",
    type: type ?? "",
    subject: subject ?? "",
    state: DeadLetterState[state ?? "UNSPECIFIED"],
    ...(dismissal && { dismissal: { ...dismissal, time: fromMicros(dismissal.time) } }),
    principal: letter.principal,
    ...(record && { record: toDeadRecord(record), replayEvent: record.replayEvent ?? "" }),
  });
}

function toDeadRecord({ key, value, headers }: RecordParts): MessageInitShape<typeof DeadRecordSchema> {
  return {
    ...(key !== null && { key }),
    ...(value !== null && { value }),
    // A record can have any bytes in a header name, but a protobuf string must be valid Unicode.
    headers: headers.map(([name, content]) => ({
      name: name.toWellFormed(),
      ...(content !== null && { value: content }),
    })),
  };
}
