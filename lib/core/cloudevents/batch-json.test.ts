import { describe, expect, test } from "vitest";
import { type Decoded } from "./attributes.ts";
import { decodeBatchJson } from "./batch-json.ts";
import { encodeBatchJson } from "../testing/encoders.ts";
import { type Result } from "../reason.ts";
import { decodeStructuredJson } from "./structured-json.ts";
import { decodeUtf8, encodeUtf8 } from "../encoding/utf8.ts";

const A =
  '{"specversion":"1.0","id":"a","source":"/s","type":"t","datacontenttype":"text/plain","data":"\\n"}';
const B = '{"specversion":"1.0","id":"bä","source":"/s","type":"t","data":{"n": 1.0}}';

function decode(text: string, maxEvents = 10): Result<readonly Decoded[]> {
  return decodeBatchJson(encodeUtf8(text), maxEvents);
}

function violationsOf(result: Result<unknown>): unknown {
  return result.ok ? undefined : result.violations;
}

describe("JSON format § 4, batch", () => {
  test("§ 4.1: is an array of events in the JSON format, each decoded independently", () => {
    const events = [A, B].map((text) => decodeStructuredJson(encodeUtf8(text)));
    expect(events.map(({ ok }) => ok)).toEqual([true, true]);
    expect(decode(` [ ${A}\n,${B} ] `)).toEqual({ ok: true, value: events });
    // An all-ASCII document takes a different path to extract payloads.
    expect(decode(`[${A}]`)).toEqual({ ok: true, value: [events[0]] });
  });

  test("§ 4.3: may be empty", () => {
    expect(decode("[]")).toEqual({ ok: true, value: [] });
    expect(decodeUtf8(encodeBatchJson([]))).toBe("[]");
  });

  test("an invalid event or a non-object does not affect the others", () => {
    const result = decode(`[${A}, {"id":""}, 1, "x", null, [{}], ${B}]`);
    expect(result.ok && result.value.map(({ ok }) => ok)).toEqual([
      true,
      ...Array<boolean>(5).fill(false),
      true,
    ]);
    const reasons = result.ok
      ? result.value.map((event) => (event.ok ? "" : event.violations[0].reason))
      : [];
    expect(reasons.slice(1, 6)).toEqual(["INVALID_ATTRIBUTES", ...Array<string>(4).fill("MALFORMED")]);
  });

  test.each(["", "{}", A, "[", "[{]", `[${A},]`, `[${A}] ${A}`, '[{"a":1 "b":2}]', "[{'a':1}]", "nul"])(
    "%s is rejected as a whole",
    (text) => {
      expect(violationsOf(decode(text))).toMatchObject([{ field: "", reason: "MALFORMED" }]);
    },
  );

  test("invalid UTF-8 is rejected as a whole", () => {
    expect(violationsOf(decodeBatchJson(new Uint8Array([0x5b, 0x22, 0xff, 0x22, 0x5d]), 10))).toMatchObject([
      { field: "", reason: "MALFORMED" },
    ]);
  });

  test("a batch with too many events is counted and rejected, and its syntax is still checked to the end", () => {
    expect(decode(`[${A},${B}]`, 2).ok).toBe(true);
    expect(violationsOf(decode(`[${A},1,{}]`, 2))).toMatchObject([
      { field: "", reason: "TOO_LARGE", metadata: { limit: "2", actual: "3", unit: "events" } },
    ]);
    expect(violationsOf(decode(`[${A},1,{]`, 2))).toMatchObject([{ field: "", reason: "MALFORMED" }]);
  });
});
