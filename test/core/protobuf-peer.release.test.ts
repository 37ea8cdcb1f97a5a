import { create, fromBinary, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { BinaryReader, BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { AnySchema, TimestampSchema } from "@bufbuild/protobuf/wkt";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { type Decoded } from "#core/cloudevents/attributes.ts";
import { decodeBatchProtobuf } from "#core/cloudevents/batch-protobuf.ts";
import { concatBytes } from "#core/encoding/utf8.ts";
import { decodeStructuredProtobuf } from "#core/cloudevents/structured-protobuf.ts";
import { encodeBatchProtobuf, encodeStructuredProtobuf } from "#core/testing/encoders.ts";
import { CloudEventBatchSchema, CloudEventSchema } from "#gen/io/cloudevents/v1/cloudevents_pb.ts";
import { BatchCreateEventsRequestSchema, CreateEventRequestSchema } from "#gen/weir/v1/ingest_pb.ts";
import { messageSize } from "../../server/rpc/message-size.ts";
import { readValidBatch } from "../../server/ingest/batch-request.ts";
import { fromCloudEventMessage, readValidEvents, toCloudEventMessage } from "../../server/rpc/mappers.ts";
import { events } from "./events.ts";

// Compares core's protobuf codec with protobuf-es, on generated messages and on corrupted copies of them.

type Init = Exclude<MessageInitShape<typeof CloudEventSchema>, { $typeName: string }>;
type Attr = NonNullable<NonNullable<Init["attributes"]>[string]["attr"]>;

/** Decodes with core. */
function coreRead(bytes: Uint8Array): Decoded {
  return inOrder(decodeStructuredProtobuf(bytes));
}

/** Decodes with protobuf-es. Returns undefined if the message is malformed. */
function peerRead(bytes: Uint8Array): Decoded | undefined {
  try {
    return inOrder(fromCloudEventMessage(fromBinary(CloudEventSchema, bytes)));
  } catch {
    return undefined;
  }
}

/** Sorts violations, because JavaScript objects reorder numeric keys. */
function inOrder(decoded: Decoded): Decoded {
  if (decoded.ok) return decoded;
  const [first, ...rest] = decoded.violations.toSorted((a, b) =>
    JSON.stringify(a) < JSON.stringify(b) ? -1 : 1,
  );
  return { ...decoded, violations: [first!, ...rest] };
}

const text = fc.string({ unit: "binary", maxLength: 40 });
const timestamp = fc
  .tuple(fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }), fc.maxSafeInteger(), fc.boolean())
  .map(([wide, narrow, isWide]) =>
    create(TimestampSchema, {
      seconds: isWide ? wide : BigInt(narrow % 300_000_000_000),
      nanos: Number(BigInt.asIntN(32, isWide ? wide : BigInt(Math.abs(narrow % 1_000_000_000)))),
    }),
  );
const attr: fc.Arbitrary<Attr> = fc.oneof(
  fc.record({ case: fc.constant("ceBoolean" as const), value: fc.boolean() }),
  fc.record({ case: fc.constant("ceInteger" as const), value: fc.integer() }),
  fc.record({ case: fc.constantFrom("ceString", "ceUri", "ceUriRef"), value: text }),
  fc.record({ case: fc.constantFrom("ceUri", "ceUriRef"), value: fc.webUrl() }),
  fc.record({ case: fc.constant("ceBytes" as const), value: fc.uint8Array({ maxLength: 40 }) }),
  fc.record({ case: fc.constant("ceTimestamp" as const), value: timestamp }),
  fc.constant({ case: undefined }),
);
const name = fc.oneof(
  fc.constantFrom("time", "subject", "dataschema", "datacontenttype", "id", "ext", "data", "constructor"),
  fc.stringMatching(/^[a-z0-9]{0,12}$/),
  text,
);
const any = fc
  .record({ typeUrl: fc.oneof(text, fc.constant("type.googleapis.com/a.B")), value: fc.uint8Array() })
  .map((init) => create(AnySchema, init));
const data: fc.Arbitrary<NonNullable<Init["data"]>> = fc.oneof(
  fc.record({ case: fc.constant("binaryData" as const), value: fc.uint8Array() }),
  fc.record({ case: fc.constant("textData" as const), value: text }),
  fc.record({ case: fc.constant("protoData" as const), value: any }),
  fc.constant({ case: undefined }),
);
/** Arbitrary messages, most of which are not valid events. */
const messages = fc
  .record({
    id: text,
    source: fc.oneof(text, fc.constant("/s")),
    specVersion: fc.oneof({ weight: 9, arbitrary: fc.constant("1.0") }, { weight: 1, arbitrary: text }),
    type: text,
    attributes: fc.dictionary(name, fc.record({ attr }), { maxKeys: 5 }),
    data,
  })
  .map((init) => toBinary(CloudEventSchema, create(CloudEventSchema, init as Init)));

describe("core decodes protobuf-es output", () => {
  test("any message yields the same event or violations as with protobuf-es", async () => {
    await fc.assert(
      fc.property(messages, (bytes) => {
        // A lone surrogate is written as U+FFFD, so every message is readable.
        expect(coreRead(bytes)).toEqual(peerRead(bytes));
      }),
      { numRuns: 3_000 },
    );
  });

  test("an event decodes to the same event", async () => {
    await fc.assert(
      fc.property(events, (event) => {
        const bytes = toBinary(CloudEventSchema, toCloudEventMessage(event, event.data));
        expect(decodeStructuredProtobuf(bytes)).toEqual({ ok: true, value: event });
      }),
      { numRuns: 500 },
    );
  });

  test("a batch decodes to the same events", async () => {
    await fc.assert(
      fc.property(fc.array(events, { maxLength: 3 }), (many) => {
        const batch = { events: many.map((event) => toCloudEventMessage(event, event.data)) };
        const bytes = toBinary(CloudEventBatchSchema, create(CloudEventBatchSchema, batch));
        expect(decodeBatchProtobuf(bytes, 3)).toEqual({
          ok: true,
          value: many.map((value) => ({ ok: true, value })),
        });
      }),
      { numRuns: 200 },
    );
  });
});

describe("protobuf-es decodes the output of the tests' encoders", () => {
  test("an event decodes to the server's message and re-encodes to the same size", async () => {
    await fc.assert(
      fc.property(events, (event) => {
        const bytes = encodeStructuredProtobuf(event);
        const message = toCloudEventMessage(event, event.data);
        expect(fromBinary(CloudEventSchema, bytes)).toEqual(message);
        expect(bytes.length).toBe(toBinary(CloudEventSchema, message).length);
      }),
      { numRuns: 500 },
    );
  });

  test("a batch decodes to the server's messages", async () => {
    await fc.assert(
      fc.property(fc.array(events, { maxLength: 3 }), (many) => {
        const { events: read } = fromBinary(CloudEventBatchSchema, encodeBatchProtobuf(many));
        expect(read).toEqual(many.map((event) => toCloudEventMessage(event, event.data)));
      }),
      { numRuns: 200 },
    );
  });
});

/** The top-level fields of a message, each as its bytes. */
function fieldsOf(bytes: Uint8Array): Uint8Array[] {
  const reader = new BinaryReader(bytes);
  const fields: Uint8Array[] = [];
  while (reader.pos < reader.len) {
    const start = reader.pos;
    const [number, type] = reader.tag();
    reader.skip(type, number);
    fields.push(bytes.slice(start, reader.pos));
  }
  return fields;
}

/** Unknown fields of every wire type. */
const unknown = fc
  .tuple(fc.integer({ min: 16, max: 536_870_911 }), fc.constantFrom("varint", "fixed", "bytes", "group"))
  .map(([number, kind]) => {
    const writer = new BinaryWriter();
    if (kind === "varint") writer.tag(number, WireType.Varint).int64(-1n);
    else if (kind === "fixed")
      writer.tag(number, WireType.Bit64).fixed64(1n).tag(number, WireType.Bit32).fixed32(1);
    else if (kind === "bytes") writer.tag(number, WireType.LengthDelimited).bytes(new Uint8Array([0xff]));
    else {
      writer.tag(number, WireType.StartGroup).tag(1, WireType.Varint).bool(true);
      writer.tag(2, WireType.StartGroup).tag(2, WireType.EndGroup).tag(number, WireType.EndGroup);
    }
    return writer.finish();
  });

/** Truncates the input or changes one byte. */
function broken(whole: fc.Arbitrary<Uint8Array>): fc.Arbitrary<Uint8Array> {
  return fc.tuple(whole, fc.nat(), fc.option(fc.nat(255))).map(([bytes, index, byte]) => {
    const at = index % (bytes.length + 1);
    return byte === null
      ? bytes.slice(0, at)
      : concatBytes([bytes.subarray(0, at), new Uint8Array([byte]), bytes.subarray(at + 1)]);
  });
}

describe("both decoders agree on", () => {
  test("concatenated messages: the last field wins, map entries are keyed by name, and oneofs are merged", async () => {
    await fc.assert(
      fc.property(fc.array(messages, { minLength: 2, maxLength: 3 }), (parts) => {
        const bytes = concatBytes(parts);
        expect(coreRead(bytes)).toEqual(peerRead(bytes));
      }),
      { numRuns: 1_000 },
    );
  });

  test("fields in any order, mixed with unknown ones", async () => {
    const shuffled = fc.tuple(messages, fc.array(unknown, { maxLength: 3 })).chain(([bytes, more]) => {
      const fields = [...fieldsOf(bytes), ...more];
      return fc.shuffledSubarray(fields, { minLength: fields.length });
    });
    await fc.assert(
      fc.property(shuffled, (fields) => {
        const bytes = concatBytes(fields);
        expect(coreRead(bytes)).toEqual(peerRead(bytes));
      }),
      { numRuns: 1_000 },
    );
  });

  test("every truncated or corrupted message that core accepts", async () => {
    let accepted = 0;
    await fc.assert(
      fc.property(broken(fc.oneof(messages, events.map(encodeStructuredProtobuf))), (bytes) => {
        const read = coreRead(bytes);
        // Core is stricter: it rejects a known field with the wrong wire type and a varint over 64 bits.
        if (!read.ok && read.violations[0].reason === "MALFORMED") return;
        accepted += 1;
        expect(peerRead(bytes)).toEqual(read);
      }),
      { numRuns: 5_000 },
    );
    expect(accepted).toBeGreaterThan(500);
  });
});

/** Small valid events with values of every type, cheap enough to generate in bulk. */
const validMessages = fc
  .record({
    id: fc.constantFrom("1", "é"),
    attributes: fc.dictionary(
      fc.stringMatching(/^[a-c0-9]{1,2}$/),
      fc.constantFrom<{ attr: Attr }>(
        { attr: { case: "ceBoolean", value: false } },
        { attr: { case: "ceInteger", value: -1 } },
        { attr: { case: "ceString", value: "" } },
        { attr: { case: "ceBytes", value: new Uint8Array([255]) } },
        { attr: { case: "ceUri", value: "urn:a:b" } },
        { attr: { case: "ceTimestamp", value: create(TimestampSchema, { seconds: -1n, nanos: 5 }) } },
      ),
      { maxKeys: 4 },
    ),
    data,
  })
  .map((init) => ({ source: "/s", specVersion: "1.0", type: "t", ...init }) as Init)
  .map((init) => toBinary(CloudEventSchema, create(CloudEventSchema, init)));

/** A request with up to `maxLength` events, sometimes with other fields or corrupted. */
function requests(maxLength: number): fc.Arbitrary<Uint8Array> {
  const event = fc
    .oneof({ weight: 20, arbitrary: validMessages }, { weight: 1, arbitrary: messages })
    .map((bytes) => new BinaryWriter().tag(1, WireType.LengthDelimited).bytes(bytes).finish());
  const waitFor = fc.nat(3).map((stage) => new BinaryWriter().tag(2, WireType.Varint).int32(stage).finish());
  const contexts = fc
    .array(fc.record({ traceparent: fc.string(), tracestate: fc.string() }), { maxLength })
    .map((traceContexts) =>
      toBinary(BatchCreateEventsRequestSchema, create(BatchCreateEventsRequestSchema, { traceContexts })),
    );
  const further = fc.oneof(
    { weight: 8, arbitrary: fc.constant(new Uint8Array()) },
    waitFor,
    contexts,
    unknown,
  );
  const whole = fc
    .tuple(fc.array(event, { minLength: 1, maxLength }), further)
    .map(([parts, more]) => concatBytes([...parts, more]));
  return fc.oneof(whole, broken(whole));
}

describe("the fast path reads the same events from a request as protobuf-es", () => {
  test("BatchCreateEvents", async () => {
    let accepted = 0;
    let traced = 0;
    await fc.assert(
      fc.property(requests(4), (bytes) => {
        const read = readValidBatch(bytes, 3);
        if (read === undefined) return;
        accepted += 1;
        const message = fromBinary(BatchCreateEventsRequestSchema, bytes);
        expect(message.waitFor).toBe(0);
        expect(message.events.map(fromCloudEventMessage)).toEqual(read.events);
        expect(message.traceContexts).toMatchObject(read.traceContexts);
        traced += read.traceContexts.length;
        const size = message.events.reduce((sum, event) => sum + messageSize(event), 0);
        expect(size).toBeLessThanOrEqual(2 * bytes.length);
      }),
      { numRuns: 2_000 },
    );
    expect(accepted).toBeGreaterThan(200);
    expect(traced).toBeGreaterThan(0);
  });

  test("CreateEvent", async () => {
    let accepted = 0;
    await fc.assert(
      fc.property(requests(2), (bytes) => {
        const read = readValidEvents(bytes, 1);
        if (read === undefined) return;
        accepted += 1;
        const { event, waitFor } = fromBinary(CreateEventRequestSchema, bytes);
        expect(waitFor).toBe(0);
        expect([fromCloudEventMessage(event)]).toEqual(read);
      }),
      { numRuns: 2_000 },
    );
    expect(accepted).toBeGreaterThan(200);
  });
});
