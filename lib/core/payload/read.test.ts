import * as fc from "fast-check";
import { expect, test } from "vitest";

import { encodeUtf8 } from "../encoding/utf8.ts";
import { MAX_EXPONENT, MAX_JSON_DEPTH, MAX_NUMBER_LENGTH } from "./json.ts";
import { readPayload } from "./read.ts";

const FORM = "application/x-www-form-urlencoded";

const read = (payload: string | Uint8Array, datacontenttype?: string, protoType?: string) =>
  readPayload({
    datacontenttype,
    data: { bytes: typeof payload === "string" ? encodeUtf8(payload) : payload, protoType },
  })!;

/** The payload's kind, or why it is unreadable. */
function kindOf(...event: Parameters<typeof read>): string {
  const payload = read(...event);
  return payload.kind === "unreadable" ? payload.reason : payload.kind;
}

/** One byte for each character. */
const bytesOf = (text: string): Uint8Array => Uint8Array.from(text, (character) => character.charCodeAt(0));
const utf16le = (text: string): Uint8Array =>
  new Uint8Array(Uint16Array.from(text.split(""), (unit) => unit.charCodeAt(0)).buffer);
const utf16be = (text: string): Uint8Array => utf16le(text).map((_, at, all) => all[at ^ 1]!);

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
])("JSON is read as it is: %s", (_, text) => {
  expect(read(text)).toEqual({ kind: "json", text, json: text, root: JSON.parse(text), isVerbatim: true });
});

test.each([
  ["NUL", String.raw`{"a":"b\u0000"}`, { a: "b\ufffd" }],
  ["NUL in a name", String.raw`{"\u0000":1}`, { "\ufffd": 1 }],
  ["NUL after a backslash", String.raw`"\\\u0000"`, "\\\ufffd"],
  ["a lone high surrogate", String.raw`"\ud83d"`, "\ufffd"],
  ["a high surrogate before another escape", String.raw`"\ud83d\n"`, "\ufffd\n"],
  ["two high surrogates", String.raw`"\ud83d\ud83d\ude00"`, "\ufffd😀"],
  ["a high surrogate before an escaped backslash", String.raw`"\ud83d\\ude00"`, "\ufffd\\ude00"],
  ["a lone low surrogate", String.raw`"\uDE00"`, "\ufffd"],
  ["a lone surrogate in an overwritten member", String.raw`{"a":"\ud83d","a":1}`, { a: 1 }],
])("what PostgreSQL cannot hold is read as U+FFFD: %s", (_, text, root) => {
  expect(read(text)).toMatchObject({ kind: "json", text, root, isVerbatim: false });
});

test.each([
  ["UTF-8 with a byte order mark", encodeUtf8('\ufeff["ü"]'), undefined],
  ["UTF-16LE with a byte order mark", utf16le('\ufeff["ü"]'), undefined],
  ["UTF-16BE with a byte order mark", utf16be('\ufeff["ü"]'), "application/json; charset=utf-8"],
  ["a declared charset", bytesOf('["ü"]'), "application/json;charset=ISO-8859-1"],
])("JSON is read from %s", (_, bytes, type) => {
  expect(read(bytes, type)).toMatchObject({ kind: "json", text: '["ü"]', root: ["ü"], isVerbatim: false });
});

test.each([
  ["nothing", "", "syntax"],
  ["no JSON", "{'a':1}", "syntax"],
  ["NaN", '{"a":NaN}', "syntax"],
  ["trailing content", "{} {}", "syntax"],
  ["an escape that only resembles NUL", String.raw`"\U0000"`, "syntax"],
  ["one level too deep", "[".repeat(MAX_JSON_DEPTH + 1) + "]".repeat(MAX_JSON_DEPTH + 1), "limits"],
  ["an overlong number", `-${"1".repeat(MAX_NUMBER_LENGTH)}`, "limits"],
  ["an oversized exponent", `1e${MAX_EXPONENT + 1}`, "limits"],
  ["an oversized negative exponent", `[1,2E-${MAX_EXPONENT + 1}]`, "limits"],
])("unreadable JSON has a reason and its text: %s", (_, text, reason) => {
  expect(read(text)).toEqual({ kind: "unreadable", reason, text });
});

test.each([
  ['"\xff"', undefined],
  ['"\xed\xa0\x80"', undefined],
  ["a\xc3", "text/plain"],
  ["a\xc3", "text/plain; charset=utf-8"],
  ["a\xc3", "text/plain; charset=unheard-of"],
  ["a\x82", "text/plain; charset=shift_jis"],
  ["\xff\xfe\x3d\xd8", "text/plain"],
  ["a=\xfc", FORM],
])("invalid bytes are not guessed at: %j as %s", (text, type) => {
  expect(read(bytesOf(text), type)).toEqual({ kind: "unreadable", reason: "charset", text: undefined });
});

test.each([
  ["json", ["application/json", "Application/JSON; charset=utf-8", "text/json", "application/a+json"]],
  ["form", [FORM, "Application/X-WWW-Form-Urlencoded; charset=UTF-8"]],
  ["text", ["text/plain", "TEXT/CSV;header=present", "text/plain; charset=unheard-of"]],
  ["text", ["application/xml", "application/soap+xml; action=a", "application/yaml; charset=utf-8"]],
  ["text", ["x-ndjson", "ndjson", "jsonl", "x-jsonlines", "json-seq"].map((each) => `application/${each}`)],
  ["binary", ["application/octet-stream", "image/png; charset=binary", "application/vnd.openxml"]],
])("the media type selects %s: %j", (kind, types) => {
  expect(types.map((type) => kindOf("{}", type))).toEqual(types.map(() => kind));
});

test("text may contain anything but NUL", () => {
  for (const text of ["", "\ufeffa\r\nb", "{\u0001"])
    expect(read(text, "text/plain")).toEqual({ kind: "text", text, searchable: text, isVerbatim: true });
  expect(read("a\0b", "text/plain")).toEqual({ kind: "unreadable", reason: "nul", text: "a\0b" });
});

test("JSON Lines are searched without their escapes", () => {
  const text = String.raw`{"a":"Hi\nM\u00fcller \ud83d\u0000"}`;
  expect(read(text, "application/x-ndjson")).toEqual({
    kind: "text",
    text,
    searchable: '{"a":"Hi\nMüller \ufffd\ufffd"}',
    isVerbatim: false,
  });
});

const DECLARATION = `<?xml version="1.0" encoding='ISO-8859-1'?>`;

test.each([
  ["text/plain; charset=iso-8859-1", bytesOf("Grüße"), "Grüße"],
  ['text/csv; header=absent; Charset="Windows-1252"', bytesOf("5 \x80"), "5 €"],
  ["text/plain; charset=Shift_JIS", bytesOf("\x93\x8c\x8b\x9e"), "東京"],
  ["text/plain; charset=ISO-2022-JP", bytesOf("\x1b$BEl5~\x1b(B"), "東京"],
  ["text/plain; charset=utf-16", utf16le("paid"), "paid"],
  ["text/plain; charset=utf-16", utf16be("paid"), "paid"],
  ["text/plain; charset=utf-16be", utf16be("да"), "да"],
  ["text/plain; charset=utf-16le", utf16le("はい"), "はい"],
  ["text/plain; charset=latin-1", bytesOf("Grüße"), "Grüße"],
  ["text/plain; charset=cp932", bytesOf("\x93\x8c\x8b\x9e"), "東京"],
  ["text/plain", utf16le("\ufeffGrüße"), "Grüße"],
  ["application/xml", bytesOf(`${DECLARATION}<ü/>`), `${DECLARATION}<ü/>`],
  ["text/xml; charset=koi8-r", bytesOf(`${DECLARATION}<\xc4/>`), `${DECLARATION}<д/>`],
])("text is read in the charset that it declares: %s", (type, bytes, text) => {
  expect(read(bytes, type)).toEqual({ kind: "text", text, searchable: text, isVerbatim: false });
});

test.each(["iso-8859-1", "utf-16"])(
  "a string from a JSON envelope is UTF-8, even if labelled %s",
  (charset) => {
    const text = "Grüße\n";
    expect(read(text, `text/plain; charset=${charset}`)).toEqual({
      kind: "text",
      text,
      searchable: text,
      isVerbatim: true,
    });
  },
);

test("JSON from an envelope is UTF-8, even if labelled with a byte order", () => {
  expect(read('{"a":12}', "application/json; charset=utf-16le")).toMatchObject({ root: { a: 12 } });
});

test.each([
  ["", {}],
  ["email=kim%40example.com&n=5&a+b=c+d%2B", { email: "kim@example.com", n: "5", "a b": "c d+" }],
  ["a=1&b&&a=2&c=x=y&a=", { a: ["1", "2", ""], b: "", c: "x=y" }],
  ["a%5Bb%5D=%C3%BC%F0%9F%98%80ü", { "a[b]": "ü😀ü" }],
  ["a=100%&b=%zz%00&c=%FC", { a: "100%", b: "%zz\ufffd", c: "\ufffd" }],
  ["__proto__=1", { ["__proto__"]: "1" }],
])("a form's fields are strings, or an array if repeated: %j", (text, root) => {
  expect(read(text, FORM)).toEqual({
    kind: "form",
    text,
    json: JSON.stringify(root),
    root,
    isVerbatim: false,
  });
});

test("a form also has the paths of a JSON object in its field payload, and its own fields win", () => {
  const payload = '{"sender": {"login": "ann\\u0000"}, "payload": 1, "a": 1, "id": 9007199254740993}';
  const form = read(`a=own&payload=${encodeURIComponent(payload)}`, FORM);
  expect(form).toMatchObject({
    kind: "form",
    root: { sender: { login: "ann\ufffd" }, payload, a: "own" },
    json: expect.stringContaining("9007199254740993"),
  });
});

test.each(["", "{}", " { } ", "[1]", "null", '"a"', '{"a": 1', '{"a": 1e999}'])(
  "a form whose payload is %j has only its fields",
  (payload) => {
    const form = read(`payload=${encodeURIComponent(payload)}`, FORM);
    expect(form).toHaveProperty("json", JSON.stringify({ payload }));
  },
);

test("a form's escapes are in the charset that it declares", () => {
  expect(read(bytesOf("a=ü%FC"), `${FORM}; charset=iso-8859-1`)).toMatchObject({ root: { a: "üü" } });
  expect(read("a=%83A", `${FORM}; charset=shift_jis`)).toMatchObject({ root: { a: "ア" } });
});

test("a protobuf message is binary, and an event without data has no payload", () => {
  expect(kindOf("{}", undefined, "type.googleapis.com/x")).toBe("binary");
  expect(readPayload({ datacontenttype: "application/json", data: undefined })).toBeUndefined();
});

/** A slow reference implementation that uses JSON.parse and checks each token separately. */
function referenceOf(text: string): object {
  try {
    JSON.parse(text);
  } catch {
    return { reason: "syntax" };
  }
  let [depth, isWithinLimits, isVerbatim] = [0, true, true];
  const json = text.replaceAll(/"(?:[^"\\]|\\.)*"|[[\]{}]|[-+.0-9eE]+/gs, (token) => {
    if (token.startsWith('"')) {
      const string = JSON.parse(token) as string;
      isVerbatim &&= !string.includes("\0") && string.isWellFormed();
      return JSON.stringify(string.toWellFormed().replaceAll("\0", "\ufffd"));
    }
    if (token === "[" || token === "{") depth += 1;
    if (token === "]" || token === "}") depth -= 1;
    const exponent = Number(/[eE][+-]?(\d+)/.exec(token)?.[1] ?? 0);
    isWithinLimits &&=
      depth <= MAX_JSON_DEPTH && token.length <= MAX_NUMBER_LENGTH && exponent <= MAX_EXPONENT;
    return token;
  });
  return isWithinLimits ? { kind: "json", root: JSON.parse(json), isVerbatim } : { reason: "limits" };
}

test("agrees with the reference implementation on near-JSON input", { tags: "slow" }, async () => {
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
  let readable = 0;
  await fc.assert(
    fc.property(nearly, (text) => {
      const expected = referenceOf(text);
      readable += "root" in expected ? 1 : 0;
      expect(read(text)).toMatchObject(expected);
    }),
    { numRuns: 8_000 },
  );
  expect(readable).toBeGreaterThan(2_000);
});

test("arbitrary and pathological bytes never throw", async () => {
  await fc.assert(
    fc.property(
      fc.uint8Array({ maxLength: 400 }),
      fc.constantFrom(undefined, "text/plain", "text/xml", FORM, "text/plain; charset=utf-16"),
      (bytes, type) => {
        expect(read(bytes, type).text?.isWellFormed()).not.toBe(false);
      },
    ),
  );
  for (const unit of ["[", "\\", '"', '"\\', "1", "-", '"\\ud83d\\ude00",', "[1],", '{"a":'])
    for (const payload of [
      unit.repeat(1_000_000 / unit.length),
      `"${unit.repeat(1_000_000 / unit.length)}`,
    ]) {
      expect(["syntax", "limits"]).toContain(kindOf(payload));
    }
  for (const unit of ["a&", "%", "%FF&", "="])
    expect(kindOf(unit.repeat(100_000 / unit.length), FORM)).toBe("form");
});
