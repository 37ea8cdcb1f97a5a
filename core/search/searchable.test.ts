import fc from "fast-check";
import { expect, test } from "vitest";

import { MAX_EXPONENT, MAX_JSON_DEPTH, MAX_NUMBER_LENGTH, searchablePayload } from "./searchable.ts";
import { encodeUtf8 } from "../encoding/utf8.ts";

const formOf = (payload: string | Uint8Array, datacontenttype?: string, protoType?: string) =>
  searchablePayload({
    datacontenttype,
    data: { bytes: typeof payload === "string" ? encodeUtf8(payload) : payload, protoType },
  })?.form;

test.each([
  ["an object", '{"a":{"b":[1,-2.5e-3,true,null]}}'],
  ["surrounding white space", " \t\r\n[ ]\n"],
  ["a bare string", '"a"'],
  ["escapes", String.raw`"\\u0000 \" \/ \u0001 \u00e4 \ud83d\ude00 \\\\ud800"`],
  ["a name with escapes", String.raw`{"\u0041\n":1}`],
  ["a surrogate pair in upper case", String.raw`"\uD83D\uDE00"`],
  ["extreme code points", '"😀\u{10ffff}\ufeff"'],
  ["duplicate names", '{"a":1,"a":2}'],
  ["brackets in strings", `"${"[".repeat(1_000)}"`],
  ["digits in strings", `"${"1".repeat(2_000)}e999"`],
  ["the maximum depth", "[".repeat(MAX_JSON_DEPTH) + "]".repeat(MAX_JSON_DEPTH)],
  ["many siblings", `[${"{},".repeat(1_000)}[]]`],
  ["the longest number", `[${"1".repeat(MAX_NUMBER_LENGTH)}]`],
  ["the largest exponents", `[1e${MAX_EXPONENT},1E-${MAX_EXPONENT},1e+0000${MAX_EXPONENT}]`],
])("is searchable JSON: %s", (_, payload) => {
  expect(formOf(payload)).toBe("json");
});

test.each([
  ["nothing", ""],
  ["no JSON", "{'a':1}"],
  ["a byte order mark", "\ufeff{}"],
  ["trailing content", "{} {}"],
  ["NUL as an escape", String.raw`{"a":"b\u0000"}`],
  ["NUL in a name", String.raw`{"\u0000":1}`],
  ["NUL after a backslash", String.raw`"\\\u0000"`],
  ["a lone high surrogate", String.raw`"\ud83d"`],
  ["a high surrogate before another escape", String.raw`"\ud83d\n"`],
  ["two high surrogates", String.raw`"\ud83d\ud83d\ude00"`],
  ["a high surrogate before an escaped backslash", String.raw`"\ud83d\\ude00"`],
  ["a lone low surrogate", String.raw`"\uDE00"`],
  ["a lone surrogate in an overwritten member", String.raw`{"a":"\ud83d","a":1}`],
  ["one level too deep", "[".repeat(MAX_JSON_DEPTH + 1) + "]".repeat(MAX_JSON_DEPTH + 1)],
  ["an overlong number", `-${"1".repeat(MAX_NUMBER_LENGTH)}`],
  ["an oversized exponent", `1e${MAX_EXPONENT + 1}`],
  ["an oversized negative exponent", `[1,2E-${MAX_EXPONENT + 1}]`],
])("is not searchable: %s", (_, payload) => {
  expect(formOf(payload)).toBeUndefined();
});

test("invalid UTF-8 is not searchable as JSON or as text", () => {
  expect(formOf(new Uint8Array([0x22, 0xff, 0x22]))).toBeUndefined();
  expect(formOf(new Uint8Array([0x22, 0xed, 0xa0, 0x80, 0x22]))).toBeUndefined();
  expect(formOf(new Uint8Array([0x61, 0xc3]), "text/plain")).toBeUndefined();
});

test("the media type selects JSON or text", () => {
  for (const type of [
    "application/json",
    "Application/JSON; charset=utf-8",
    "text/json",
    "application/a+json",
  ])
    expect(formOf("{}", type)).toBe("json");
  for (const type of ["text/plain", "TEXT/CSV;header=present"]) expect(formOf("{}", type)).toBe("text");
  for (const type of ["application/xml", "application/octet-stream", "image/png"])
    expect(formOf("{}", type)).toBeUndefined();
  expect(formOf("no JSON", "text/json")).toBeUndefined();
});

test("text may contain anything but NUL", () => {
  for (const text of ["", "\ufeffa\r\nb", "{\u0001"]) expect(formOf(text, "text/plain")).toBe("text");
  expect(formOf("a\0b", "text/plain")).toBeUndefined();
});

test("neither a protobuf message nor an event without data is searchable", () => {
  expect(formOf("{}", undefined, "type.googleapis.com/x")).toBeUndefined();
  expect(searchablePayload({ datacontenttype: "application/json", data: undefined })).toBeUndefined();
});

/** A slow reference implementation that uses JSON.parse and checks each token separately. */
function isSearchable(text: string): boolean {
  try {
    JSON.parse(text);
  } catch {
    return false;
  }
  let [depth, deepest] = [0, 0];
  for (const [token] of text.matchAll(/"(?:[^"\\]|\\.)*"|[[\]{}]|[-+.0-9eE]+/g)) {
    if (token === "[" || token === "{") deepest = Math.max(deepest, (depth += 1));
    else if (token === "]" || token === "}") depth -= 1;
    else if (token.startsWith('"')) {
      const string = JSON.parse(token) as string;
      if (string.includes("\0") || !string.isWellFormed()) return false;
    } else if (
      token.length > MAX_NUMBER_LENGTH ||
      Number(/[eE][+-]?(\d+)/.exec(token)?.[1] ?? 0) > MAX_EXPONENT
    )
      return false;
  }
  return deepest <= MAX_JSON_DEPTH;
}

test("agrees with the reference implementation on near-JSON input", () => {
  const unit = fc.constantFrom(
    ...'{}[]:,"\\0-.e 1'.split(""),
    ...'\\u0000 \\ud83d \\ude00 \\u \\\\ "a": ":" 1e401 9e-400 true null ä \0'.split(" "),
  );
  const nearly = fc.oneof(
    fc.string({ unit, maxLength: 12 }),
    fc.string({ unit, maxLength: 12 }).map((inner) => `["${inner}"]`),
    fc.string({ unit, maxLength: 12 }).map((inner) => `{"a":[${inner}]}`),
    fc.json(),
    fc.json({ stringUnit: "binary" }),
  );
  let searchable = 0;
  fc.assert(
    fc.property(nearly, (text) => {
      const expected = isSearchable(text);
      searchable += expected ? 1 : 0;
      expect(formOf(text)).toBe(expected ? "json" : undefined);
    }),
    { numRuns: 20_000 },
  );
  expect(searchable).toBeGreaterThan(2_000);
});

test("arbitrary and pathological bytes never throw", () => {
  fc.assert(
    fc.property(
      fc.uint8Array({ maxLength: 400 }),
      fc.constantFrom(undefined, "text/plain"),
      (bytes, type) => {
        expect([undefined, "json", "text"]).toContain(formOf(bytes, type));
      },
    ),
  );
  for (const unit of ["[", "\\", '"', '"\\', "1", "-", '"\\ud83d\\ude00",', "[1],", '{"a":'])
    for (const payload of [
      unit.repeat(1_000_000 / unit.length),
      `"${unit.repeat(1_000_000 / unit.length)}`,
    ]) {
      expect([undefined, "json"]).toContain(formOf(payload));
    }
});
