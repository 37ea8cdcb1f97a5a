import * as fc from "fast-check";
import { expect, test } from "vitest";

import { encodeUtf8 } from "../encoding/utf8.ts";
import { canonicalJson } from "./canonical.ts";
import { MAX_JSON_DEPTH } from "./json.ts";

const canonical = (json: string): string | undefined =>
  canonicalJson({ data: { bytes: encodeUtf8(json), protoType: undefined }, datacontenttype: undefined });

test.each([
  ['{"a":{"c":[],"d":""},"b":null}', ' {"b": null,\r\n\t"a": {"d": "", "c": [ ]}} ', true],
  ["[100,0.015,0,-1e400]", "[1.0E+2,150e-4,-0.0e7,-10e399]", true],
  ['{"é":"/😀"}', String.raw`{"\u00E9":"\/\ud83d\ude00"}`, true],
  ['{"a":1,"b":0,"a":2}', '{"b":0,"a":1,"a":2}', true],
  ['{"a":1,"a":2}', '{"a":2}', false],
  ['{"a":1,"a":2}', '{"a":2,"a":1}', false],
  ["9007199254740993", "9007199254740992", false],
  ["1e399", "1e400", false],
  ["1e-400", "0", false],
  ["1", '"1e0"', false],
  ["[1,2]", "[2,1]", false],
  ['{"__proto__":1}', "{}", false],
  [String.raw`"\ud800"`, String.raw`"\u0000"`, false],
])("%s equals %s: %s", (a, b, isEqual) => {
  expect(canonical(a)).toBeDefined();
  expect(canonical(a) === canonical(b)).toBe(isEqual);
});

test("any value survives, whatever its spacing", async () => {
  await fc.assert(
    fc.property(fc.jsonValue(), (value) => {
      const json = JSON.stringify(value);
      expect(canonical(JSON.stringify(value, undefined, 2))).toBe(canonical(json));
      const withoutTrailingCommas = canonical(json)!.replaceAll(/("(?:\\.|[^"\\])*")|,(?=[\]}])/g, "$1");
      expect(JSON.parse(withoutTrailingCommas)).toEqual(JSON.parse(json));
    }),
    { numRuns: 1_000 },
  );
});

const nested = (depth: number): string => "[".repeat(depth) + "]".repeat(depth);

test("JSON that is invalid or beyond the limits has no canonical form", () => {
  expect(canonical(nested(MAX_JSON_DEPTH))).toBeDefined();
  for (const json of ["", "[1,]", "1e99999999999999999999", "1".repeat(1_001), nested(100_000)])
    expect(canonical(json)).toBeUndefined();
});
