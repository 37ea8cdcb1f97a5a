import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";

import { decodedFrom, type PartsRead } from "../cloudevents/attributes.ts";
import { toStructuredJson } from "../cloudevents/structured-json.ts";
import { concatBytes, decodeUtf8, encodeUtf8 } from "../encoding/utf8.ts";
import { type CloudEvent, type EventData, type Timestamp } from "../event.ts";
import { type Result } from "../reason.ts";
import { createViolationCollector } from "../violations.ts";

// Builds events for tests, and encodes them in the formats that Weir only decodes.

/** The media type of events in the JSON batch format. */
export const BATCH_JSON = "application/cloudevents-batch+json";

/** The media type of events in the protobuf batch format. */
export const BATCH_PROTOBUF = "application/cloudevents-batch+protobuf";

/** Builds an event as the decoders do, or returns every violation. */
export function buildEvent(parts: PartsRead): Result<CloudEvent> {
  const decoded = decodedFrom(parts, createViolationCollector());
  return decoded.ok ? decoded : { ok: false, violations: decoded.violations };
}

/** Encodes events in the JSON batch format. */
export function encodeBatchJson(events: readonly CloudEvent[]): Uint8Array {
  return encodeUtf8(`[${events.map(toStructuredJson).join(",")}]`);
}

/** Encodes events as an io.cloudevents.v1.CloudEventBatch. */
export function encodeBatchProtobuf(events: readonly CloudEvent[]): Uint8Array {
  return concatBytes(events.map((event) => field(1, encodeStructuredProtobuf(event))));
}

/** Encodes an event as an io.cloudevents.v1.CloudEvent, in the canonical form described at `encodedSize`. */
export function encodeStructuredProtobuf(event: CloudEvent): Uint8Array {
  return concatBytes([
    field(1, event.id),
    field(2, event.source),
    field(3, "1.0"),
    field(4, event.type),
    attribute("subject", CE_STRING, event.subject),
    attribute("time", CE_TIMESTAMP, event.time && timestamp(event.time)),
    attribute("datacontenttype", CE_STRING, event.datacontenttype),
    attribute("dataschema", CE_URI, event.dataschema),
    ...Array.from(event.extensions, ([name, value]) => attribute(name, CE_STRING, value)),
    event.data === undefined ? ABSENT : dataField(event.data),
  ]);
}

const CE_STRING = 3;
const CE_URI = 5;
const CE_TIMESTAMP = 7;
const ABSENT = new Uint8Array();

function field(number: number, ...content: readonly (string | Uint8Array)[]): Uint8Array {
  const bytes = concatBytes(content.map((part) => (typeof part === "string" ? encodeUtf8(part) : part)));
  return new BinaryWriter().tag(number, WireType.LengthDelimited).bytes(bytes).finish();
}

function attribute(name: string, kind: number, value: string | Uint8Array | undefined): Uint8Array {
  return value === undefined ? ABSENT : field(5, field(1, name), field(2, field(kind, value)));
}

function timestamp({ seconds, nanos }: Timestamp): Uint8Array {
  const writer = new BinaryWriter();
  if (seconds !== 0) writer.tag(1, WireType.Varint).int64(seconds);
  if (nanos !== 0) writer.tag(2, WireType.Varint).int32(nanos);
  return writer.finish();
}

function dataField({ bytes, protoType }: EventData): Uint8Array {
  if (protoType === undefined) return field(decodeUtf8(bytes) === undefined ? 6 : 7, bytes);
  return field(
    8,
    protoType === "" ? ABSENT : field(1, protoType),
    bytes.length === 0 ? ABSENT : field(2, bytes),
  );
}
