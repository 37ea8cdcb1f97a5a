import { type KafkaHeader } from "./cloudevents/kafka-binary.ts";
import { parseTimestamp } from "./encoding/timestamp.ts";
import { decodeUtf8 } from "./encoding/utf8.ts";

/** The header of a record that says when its event was accepted. */
export const ACCEPT_TIME = "weir-accept-time";

/** When the event of a record was accepted, in milliseconds since 1970; undefined where no header says: then it is the record's timestamp. */
export function acceptTimeOf(headers: readonly KafkaHeader[]): number | undefined {
  const value = headers.find(([name]) => name === ACCEPT_TIME)?.[1];
  const time = value && parseTimestamp(decodeUtf8(value) ?? "");
  return time ? time.seconds * 1_000 + Math.floor(time.nanos / 1_000_000) : undefined;
}
