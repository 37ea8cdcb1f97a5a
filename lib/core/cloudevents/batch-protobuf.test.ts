import { describe, expect, test } from "vitest";
import { type Decoded } from "./attributes.ts";
import { decodeBatchProtobuf } from "./batch-protobuf.ts";
import { type CloudEvent } from "../event.ts";
import { type Result } from "../reason.ts";
import { encodeBatchProtobuf, encodeStructuredProtobuf } from "../testing/encoders.ts";
import { timestampFrom } from "../encoding/timestamp.ts";
import { concatBytes } from "../encoding/utf8.ts";

const EVENT: CloudEvent = {
  id: "1",
  source: "/s",
  type: "t",
  subject: undefined,
  time: timestampFrom(1, 0),
  datacontenttype: undefined,
  dataschema: undefined,
  extensions: new Map([["ext", "x".repeat(200)]]),
  data: undefined,
};
const UNKNOWN = new Uint8Array([0x10, 1, 0x1b, 0x1c, 0x7a, 1, 0xff]);
const MALFORMED_EVENT = new Uint8Array([0x0a, 1, 0xff]);

function violationsOf(result: Result<readonly Decoded[]>): unknown {
  return result.ok ? undefined : result.violations;
}

describe("protobuf format § 5, batch", () => {
  test("§ 5.1: is a repeated field of events", () => {
    const encoded = encodeStructuredProtobuf(EVENT);
    const bytes = encodeBatchProtobuf([EVENT]);
    expect([...bytes]).toEqual([0x0a, (encoded.length & 127) | 128, encoded.length >> 7, ...encoded]);
    expect(decodeBatchProtobuf(bytes, 1)).toEqual({ ok: true, value: [{ ok: true, value: EVENT }] });
    expect(encodeBatchProtobuf([])).toEqual(new Uint8Array());
    expect(decodeBatchProtobuf(new Uint8Array(), 0)).toEqual({ ok: true, value: [] });
  });

  test("an invalid or malformed event does not affect the others, and unknown fields are skipped", () => {
    const bytes = concatBytes([
      UNKNOWN,
      encodeBatchProtobuf([EVENT, { ...EVENT, id: "" }]),
      MALFORMED_EVENT,
      UNKNOWN,
      encodeBatchProtobuf([EVENT]),
    ]);
    const result = decodeBatchProtobuf(bytes, 4);
    const outcomes = result.ok ? result.value.map((event) => event.ok || event.violations[0].reason) : [];
    expect(outcomes).toEqual([true, "INVALID_ATTRIBUTES", "MALFORMED", true]);
  });

  test.each([[[0x0a]], [[0x0a, 2, 0x08]], [[0x08, 1]], [[0x0b, 0x0c]], [[0xff]], [[0x12, 9]]])(
    "%j is rejected as a whole",
    (bytes) => {
      expect(violationsOf(decodeBatchProtobuf(new Uint8Array(bytes), 10))).toMatchObject([
        { field: "", reason: "MALFORMED" },
      ]);
    },
  );

  test("a batch with too many events is counted and rejected, and its framing is still checked to the end", () => {
    const bytes = concatBytes([encodeBatchProtobuf([EVENT, EVENT]), MALFORMED_EVENT]);
    expect(violationsOf(decodeBatchProtobuf(bytes, 2))).toMatchObject([
      { field: "", reason: "TOO_LARGE", metadata: { limit: "2", actual: "3", unit: "events" } },
    ]);
    expect(violationsOf(decodeBatchProtobuf(concatBytes([bytes, new Uint8Array([0x0a])]), 2))).toMatchObject([
      { field: "", reason: "MALFORMED" },
    ]);
  });
});
