import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { attributesOf, MAX_ATTRIBUTES } from "./attributes.ts";
import { decodeBatchJson } from "./batch-json.ts";
import { decodeBatchProtobuf } from "./batch-protobuf.ts";
import { decodeDeadLetter } from "../dead-letters/dead-letter.ts";
import { type CloudEvent } from "../event.ts";
import { parseEventName } from "../event-name.ts";
import { MAX_VIOLATIONS } from "../violations.ts";
import { decodeHttp } from "./http.ts";
import { decodeHttpBinary } from "./http-binary.ts";
import { decodeKafkaBinding } from "./kafka-binary.ts";
import { decodePageToken } from "../search/page-token.ts";
import { REASONS, type Result } from "../reason.ts";
import { decodeStructuredJson, encodeStructuredJson, STRUCTURED_JSON } from "./structured-json.ts";
import { decodeStructuredProtobuf, STRUCTURED_PROTOBUF } from "./structured-protobuf.ts";
import {
  BATCH_JSON,
  BATCH_PROTOBUF,
  buildEvent,
  encodeBatchJson,
  encodeBatchProtobuf,
  encodeStructuredProtobuf,
} from "../testing/encoders.ts";
import { timestampFrom } from "../encoding/timestamp.ts";
import { concatBytes, encodeUtf8 } from "../encoding/utf8.ts";

const EVENT: CloudEvent = {
  id: "1",
  source: "/s",
  type: "t",
  subject: "größe",
  time: timestampFrom(1_793_525_400, 120_000_000),
  datacontenttype: "text/plain",
  dataschema: "urn:x",
  extensions: new Map([["ext", "5"]]),
  data: { bytes: encodeUtf8("payload"), protoType: undefined },
};
const TYPED: CloudEvent = { ...EVENT, data: { bytes: new Uint8Array([1]), protoType: "a.B" } };
const ENCODED = [
  encodeStructuredJson(EVENT),
  encodeStructuredProtobuf(EVENT),
  encodeStructuredProtobuf(TYPED),
  encodeBatchJson([EVENT, EVENT]),
  encodeBatchProtobuf([EVENT, TYPED]),
];

/** Finds defects in a decoder's result: an event that fails validation, or a malformed violation. */
function flawsOf(result: Result<CloudEvent>): unknown[] {
  if (!result.ok) {
    return result.violations.filter(
      ({ field, reason, description }) =>
        !REASONS.includes(reason) ||
        !/^\S.*\.$/su.test(description) ||
        !`${field}${description}`.isWellFormed(),
    );
  }
  const again = buildEvent({ attributes: attributesOf(result.value), data: result.value.data });
  return again.ok ? [] : [...again.violations];
}

function flawsOfAll(result: Result<readonly Result<CloudEvent>[]>): unknown[] {
  return result.ok ? result.value.flatMap(flawsOf) : flawsOf(result);
}

function flawsOfHttp(result: ReturnType<typeof decodeHttp>): unknown[] {
  if (!result.ok) return flawsOf(result);
  return result.value.mode === "batch" ? result.value.events.flatMap(flawsOf) : flawsOf(result.value.event);
}

describe("no input throws", () => {
  const bytes = fc.uint8Array({ maxLength: 200 });
  // Mutated valid input reaches deeper into a decoder than random bytes do.
  const almost = fc
    .tuple(fc.constantFrom(...ENCODED), fc.nat(), fc.uint8Array({ maxLength: 4 }), fc.boolean())
    .map(([encoded, index, noise, isCut]) => {
      const at = index % encoded.length;
      if (isCut) return concatBytes([encoded.subarray(0, at), noise, encoded.subarray(at)]);
      const broken = encoded.slice();
      broken.set(noise.subarray(0, broken.length - at), at);
      return broken;
    });
  const input = fc.oneof(bytes, almost);
  const runs = { numRuns: 2_000 };

  test("in JSON and protobuf, single or batched", async () => {
    await fc.assert(
      fc.property(input, fc.nat(3), (body, maxEvents) => {
        expect(flawsOf(decodeStructuredJson(body))).toEqual([]);
        expect(flawsOf(decodeStructuredProtobuf(body))).toEqual([]);
        expect(flawsOfAll(decodeBatchJson(body, maxEvents))).toEqual([]);
        expect(flawsOfAll(decodeBatchProtobuf(body, maxEvents))).toEqual([]);
        expect(decodeDeadLetter(body).ok).toBe(false);
      }),
      runs,
    );
  });

  const contentType = fc.constantFrom(
    STRUCTURED_JSON,
    STRUCTURED_PROTOBUF,
    BATCH_JSON,
    BATCH_PROTOBUF,
    "application/cloudevents+avro",
  );

  test("in Kafka records", async () => {
    const name = fc.oneof(
      fc.string({ unit: "binary" }),
      fc.constantFrom("ce_specversion", "ce_id", "ce_time", "content-type", "weir-data-type", "ce_"),
    );
    const header = fc.tuple(
      name,
      fc.option(
        fc.oneof(bytes, fc.constantFrom("1.0", "x", "").map(encodeUtf8), contentType.map(encodeUtf8)),
      ),
    );
    await fc.assert(
      fc.property(fc.array(header, { maxLength: 8 }), fc.option(input), (headers, value) => {
        expect(flawsOf(decodeKafkaBinding({ headers, value }))).toEqual([]);
      }),
      runs,
    );
  });

  test("in HTTP messages", async () => {
    const name = fc.oneof(
      fc.string({ unit: "binary" }),
      fc.constantFrom("ce-specversion", "CE-ID", "ce-source", "ce-type", "ce-time", "Content-Type", "ce-"),
    );
    const header = fc.tuple(
      name,
      fc.oneof(fc.string({ unit: "binary" }), fc.constantFrom("1.0", "%", '"', '"\\'), contentType),
    );
    await fc.assert(
      fc.property(fc.array(header, { maxLength: 8 }), input, (headers, body) => {
        expect(flawsOfHttp(decodeHttp(headers, body, { maxEvents: 3 }))).toEqual([]);
        expect(flawsOf(decodeHttpBinary(headers, body))).toEqual([]);
      }),
      runs,
    );
  });

  test("in names and page tokens", async () => {
    await fc.assert(
      fc.property(fc.string({ unit: "binary" }), (text) => {
        expect(decodePageToken(text, { filter: "", order: "time" }).ok).toBe(false);
        expect(typeof parseEventName(`events/${text}`).ok).toBe("boolean");
      }),
      { numRuns: 300 },
    );
  });
});

/** The event in JSON, without its closing brace. */
const OPEN = '{"specversion":"1.0","id":"1","source":"/s","type":"t"';
/** Field 5, an entry: the key `name` and the value ce_string "x". */
function entry(name: string): Uint8Array {
  const key = encodeUtf8(name);
  return new Uint8Array([0x2a, key.length + 7, 0x0a, key.length, ...key, 0x12, 3, 0x1a, 1, 0x78]);
}
function names(count: number): string[] {
  return Array.from({ length: count }, (_, at) => `a${at}`);
}

describe("an event with very many attributes", () => {
  const TOO_MANY = { field: "", reason: "TOO_LARGE", metadata: { limit: "1000", unit: "attributes" } };
  const most = MAX_ATTRIBUTES - 4;
  const inJson = (count: number) =>
    encodeUtf8(
      `${OPEN},${names(count)
        .map((name) => `"${name}":1`)
        .join()}}`,
    );
  const required = encodeStructuredProtobuf({
    ...EVENT,
    subject: undefined,
    time: undefined,
    datacontenttype: undefined,
    dataschema: undefined,
    extensions: new Map(),
    data: undefined,
  });

  test("is decoded up to the limit and rejected beyond it", () => {
    const read = decodeStructuredJson(inJson(most));
    expect(read.ok && read.value.extensions.size).toBe(most);
    expect(decodeStructuredJson(inJson(most + 1))).toMatchObject({ ok: false, violations: [TOO_MANY] });
    const entries = (count: number) => concatBytes([required, ...names(count).map(entry)]);
    const message = decodeStructuredProtobuf(entries(MAX_ATTRIBUTES));
    expect(message.ok && message.value.extensions.size).toBe(MAX_ATTRIBUTES);
    expect(decodeStructuredProtobuf(entries(MAX_ATTRIBUTES + 1))).toMatchObject({
      ok: false,
      violations: [TOO_MANY],
    });
  });

  test("does not affect the other events in its batch", () => {
    const document = concatBytes([
      encodeUtf8("["),
      inJson(most + 1),
      encodeUtf8(","),
      inJson(most),
      encodeUtf8("]"),
    ]);
    const read = decodeBatchJson(document, 2);
    expect(read.ok && read.value.map(({ ok }) => ok)).toEqual([false, true]);
  });

  test("that are all invalid reports the first violations and counts the rest", () => {
    const headers = names(MAX_ATTRIBUTES * 2).map((name) => [`ce-${name}`, "%"] as const);
    const read = decodeHttpBinary(headers, new Uint8Array());
    expect(read.ok ? [] : read.violations).toHaveLength(MAX_VIOLATIONS + 1);
  });
});
