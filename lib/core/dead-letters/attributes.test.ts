import * as fc from "fast-check";
import { expect, test } from "vitest";

import { encodeKafkaBinary } from "../cloudevents/kafka-binary.ts";
import { encodeStructuredJson, STRUCTURED_JSON } from "../cloudevents/structured-json.ts";
import { STRUCTURED_PROTOBUF } from "../cloudevents/structured-protobuf.ts";
import { encodeStructuredProtobuf } from "../testing/encoders.ts";
import { concatBytes, encodeUtf8 } from "../encoding/utf8.ts";
import { stored } from "../testing/event-sketch.ts";
import { asReceived } from "../testing/record-message.ts";
import { readAttributes } from "./attributes.ts";

type Headers = Readonly<Record<string, string | Uint8Array | null>>;

const NAMED = { id: "p1", source: "/poison", type: "t", subject: "s" };
const TIME = "2026-11-30T10:00:00Z";
const MICROS = BigInt(Date.parse(TIME)) * 1_000n;
const { event } = stored({ ...NAMED, time: TIME, data: '{"id":"payload"}' });
const JSON_TYPE = { "content-type": STRUCTURED_JSON };
const PROTOBUF_TYPE = { "content-type": STRUCTURED_PROTOBUF };

function read(value: string | Uint8Array | null, headers: Headers = {}, timestamp = 5) {
  const bytes = typeof value === "string" ? encodeUtf8(value) : value;
  return readAttributes(asReceived({ value: bytes, headers: Object.entries(headers), timestamp }));
}

const [json, protobuf] = [encodeStructuredJson(event), encodeStructuredProtobuf(event)];
const binary = encodeKafkaBinary(event);

test.each<[string, Uint8Array | null, Headers]>([
  ["binary mode", binary.value, Object.fromEntries(binary.headers)],
  ["JSON", json, JSON_TYPE],
  ["JSON without a content type", json, {}],
  ["JSON with the wrong content type", json, PROTOBUF_TYPE],
  ["truncated JSON", json.subarray(0, -5), JSON_TYPE],
  ["a JSON batch", concatBytes([encodeUtf8(" ["), json, encodeUtf8(',{"id":"second"}]')]), {}],
  ["protobuf", protobuf, PROTOBUF_TYPE],
  ["protobuf without a content type", protobuf, {}],
  ["truncated protobuf", protobuf.subarray(0, -5), PROTOBUF_TYPE],
])("reads every attribute from %s", (_, value, headers) => {
  expect(read(value, headers)).toEqual({ ...NAMED, time: MICROS });
});

test.each<[string, string | Uint8Array | null, Headers, object]>([
  ["a numeric id", '{"id":42,"source":null,"type":{}}', JSON_TYPE, { id: "42" }],
  ["capitalised names", '{"Id":"a","id":"b","ID":"c","Source":"/s"}', JSON_TYPE, { id: "b", source: "/s" }],
  ["an empty id", '{"id":"","source":"/s"}', JSON_TYPE, { source: "/s" }],
  ["an invalid time", '{"id":"a","time":"yesterday"}', JSON_TYPE, { id: "a" }],
  [
    "Latin-1 text",
    new Uint8Array([...encodeUtf8('{"id":"a","type":"'), 0xe9, 0x22]),
    {},
    { id: "a", type: "\ufffd" },
  ],
  ["HTTP header names", '{"id":"payload"}', { "Ce-Id": "a", "ce-source": "/s" }, { id: "a", source: "/s" }],
  ["a null header", null, { ce_specversion: "0.3", ce_id: null, ce_type: "t" }, { type: "t" }],
  [
    "a payload with an id",
    '{"specversion":"1.0","id":"x"}',
    { ce_specversion: "1.0", ce_type: "t" },
    { type: "t" },
  ],
  ["headers beside broken JSON", "{", { ...JSON_TYPE, ce_id: "a" }, { id: "a" }],
])("reads what it can from a record with %s", (_, value, headers, expected) => {
  expect(read(value, headers)).toEqual({ ...expected, time: 5_000n });
});

test("uses the accept time if there is no time, within the range that PostgreSQL accepts", () => {
  expect(read('{"id":"a"}', { "weir-accept-time": TIME })?.time).toBe(MICROS);
  expect(read('{"id":"a"}', {}, Number.MAX_SAFE_INTEGER)?.time).toBe(253_402_300_799_999_000n);
});

test.each([null, "", "no event", "\n\u0002hi", '{"data":{"id":"inner"}}'])("finds nothing in %j", (value) => {
  expect(read(value)).toBeUndefined();
});

test("never throws on a damaged event", async () => {
  const damage = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { maxLength: 5 });
  await fc.assert(
    fc.property(fc.constantFrom(json, protobuf), damage, (whole, changes) => {
      const value = Uint8Array.from(whole);
      for (const [at, byte] of changes) value[at % value.length] = byte;
      expect(() => read(value, PROTOBUF_TYPE)).not.toThrow();
    }),
    { numRuns: 2_000 },
  );
});
