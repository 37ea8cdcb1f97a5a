import { type Decoded } from "./attributes.ts";
import { reject, tooManyEvents } from "../violations.ts";
import { fieldNumber, lengthTag, readFields } from "../encoding/protobuf-reader.ts";
import { type Result } from "../reason.ts";
import { decodeStructuredProtobuf } from "./structured-protobuf.ts";

/** The only field of io.cloudevents.v1.CloudEventBatch. */
const EVENTS = lengthTag(1);

/**
 * Decodes an io.cloudevents.v1.CloudEventBatch (CloudEvents protobuf format § 5). Each event is decoded independently,
 * as by `decodeStructuredProtobuf`. The whole batch is rejected if it cannot be split into events (MALFORMED) or has
 * more than `maxEvents` (TOO_LARGE, without decoding any). Never throws and takes linear time. Payloads share memory
 * with the input.
 */
export function decodeBatchProtobuf(bytes: Uint8Array, maxEvents: number): Result<readonly Decoded[]> {
  const ranges: (readonly [start: number, end: number])[] = [];
  let count = 0;
  const isBatch = readFields(bytes, 0, bytes.length, (tag, start, end) => {
    if (tag !== EVENTS) return fieldNumber(tag) !== 1;
    count += 1;
    if (count <= maxEvents) ranges.push([start, end]);
    return true;
  });
  if (!isBatch) {
    return reject(
      "",
      "MALFORMED",
      "The batch is not a valid io.cloudevents.v1.CloudEventBatch protobuf message.",
    );
  }
  if (count > maxEvents) return tooManyEvents(count, maxEvents);
  return {
    ok: true,
    value: ranges.map(([start, end]) => decodeStructuredProtobuf(bytes.subarray(start, end))),
  };
}
