import { type Decoded } from "./attributes.ts";
import { encodedSize, lengthDelimited } from "./encoded-size.ts";
import { type CloudEvent } from "../event.ts";
import { reject, tooManyEvents } from "../violations.ts";
import { fieldNumber, lengthTag, readFields } from "../encoding/protobuf-reader.ts";
import { createProtobufWriter } from "../encoding/protobuf-writer.ts";
import { type Result } from "../reason.ts";
import { decodeStructuredProtobuf, encodeStructuredProtobuf } from "./structured-protobuf.ts";

/** The media type of events in the protobuf batch format. */
export const BATCH_PROTOBUF = "application/cloudevents-batch+protobuf";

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

/** Encodes events as io.cloudevents.v1.CloudEventBatch, each as `encodeStructuredProtobuf` does. */
export function encodeBatchProtobuf(events: readonly CloudEvent[]): Uint8Array {
  const size = events.reduce((sum, event) => sum + lengthDelimited(encodedSize(event)), 0);
  const writer = createProtobufWriter(size);
  for (const event of events) writer.bytesField(EVENTS, encodeStructuredProtobuf(event));
  return writer.bytes;
}
