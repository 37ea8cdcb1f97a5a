import * as fc from "fast-check";
import { expect, test } from "vitest";

import { type CloudEvent } from "../event.ts";
import {
  ANY_ELEMENT,
  attributeTerms,
  dataTerms,
  extensionTerms,
  idTerm,
  INCOMPLETE_TERM,
  type JsonScalar,
  integerTerms,
  MAX_TERMS,
  MAX_TERMS_BYTES,
  numberTerms,
  severityTerm,
  tagTerm,
  type TermSegment,
  termsOf,
  wordTerms,
} from "./terms.ts";
import { encodeUtf8 } from "../encoding/utf8.ts";
import { readPayload, type StructuredPayload } from "../payload/read.ts";

interface Sketch extends Partial<Omit<CloudEvent, "data">> {
  readonly data?: string | Uint8Array;
}

function sketch({ data, ...attributes }: Sketch = {}): CloudEvent {
  return {
    id: "1",
    source: "/s",
    type: "t",
    subject: undefined,
    time: undefined,
    datacontenttype: undefined,
    dataschema: undefined,
    extensions: new Map(),
    ...attributes,
    data:
      data === undefined
        ? undefined
        : { bytes: typeof data === "string" ? encodeUtf8(data) : data, protoType: undefined },
  };
}

const has = (event: CloudEvent, terms: readonly number[]): boolean => {
  const all = new Set(termsOf(event));
  return terms.every((term) => all.has(term));
};

test("term hashes never change, because stored rows depend on them", () => {
  const event = sketch({
    id: "A-1",
    source: "/acme/shops/17",
    type: "com.acme.order.created",
    subject: "order 5",
    datacontenttype: "application/json; charset=utf-8",
    dataschema: "https://acme.example/order",
    extensions: new Map([
      ["severitytext", "WARN"],
      ["tags", "eu, b2b"],
      ["tenant", "acme 1"],
      ["n", "5.0"],
    ]),
    data: '{"a":{"b":[1,{"c":"Ada Lovelace"}]},"t":true,"f":false,"z":null,"s":"paid","e":"","x":1e2}',
  });
  expect(termsOf(event)).toMatchInlineSnapshot(`
    [
      405062,
      644288184,
      -395545703,
      -113372755,
      -1299728859,
      -1322470409,
      545005948,
      354826548,
      719981368,
      854450225,
      50478,
      2138174375,
      1550655574,
      1559606253,
      205709,
      -1507091205,
      2066571007,
      187743,
      672020,
      496286027,
      1873124015,
      5780476,
      -308748249,
      996434493,
      -1661581508,
      428026,
      1181067563,
      737767,
      1296348260,
      -1662704583,
      -1257762973,
      227119560,
      938860267,
    ]
  `);
  expect(INCOMPLETE_TERM).toMatchInlineSnapshot(`1462569099`);
});

const scalar: fc.Arbitrary<JsonScalar> = fc.oneof(
  fc.string({ maxLength: 60 }),
  fc.string({ unit: "binary", maxLength: 20 }),
  fc.constantFrom("paid", "c-17", "", "-", "a", "Ada Lovelace", "x".repeat(40)),
  fc.double({ noNaN: true, noDefaultInfinity: true }),
  fc.integer(),
  fc.boolean(),
  fc.constant(null),
);
const json = fc.letrec<{ value: unknown }>((tie) => ({
  value: fc.oneof(
    { depthSize: "small", withCrossShrink: true },
    scalar,
    fc.array(tie("value"), { maxLength: 4 }),
    fc.dictionary(fc.oneof(fc.string({ maxLength: 8 }), fc.constant("__proto__")), tie("value"), {
      maxKeys: 4,
    }),
  ),
})).value;

/** Every scalar of a JSON value with its path. */
function leavesOf(value: unknown, path: readonly TermSegment[] = []): [readonly TermSegment[], JsonScalar][] {
  if (typeof value !== "object" || value === null) return [[path, value as JsonScalar]];
  return Array.isArray(value)
    ? value.flatMap((element) => leavesOf(element, [...path, ANY_ELEMENT]))
    : Object.entries(value).flatMap(([name, member]) => leavesOf(member, [...path, name]));
}

test("an event has every term required by a condition that it satisfies", async () => {
  const text = fc.oneof(
    fc.string({ maxLength: 40 }),
    fc.string({ unit: "binary", maxLength: 20 }),
    fc.uuid(),
  );
  const optional = fc.option(text, { nil: undefined });
  const event = fc.record({
    id: text,
    source: text,
    type: text,
    subject: optional,
    dataschema: optional,
    datacontenttype: fc.constantFrom(undefined, "application/json", "application/cloud+json; v=1"),
    extensions: fc
      .dictionary(fc.constantFrom("tags", "severitytext", "severitynumber", "ext", "n"), text)
      .map((entries) => new Map(Object.entries(entries))),
  });
  await fc.assert(
    fc.property(event, json, (attributes, value) => {
      const all = sketch({ ...attributes, data: JSON.stringify(value) });
      expect(has(all, [idTerm(all.id)])).toBe(true);
      const strings: string[] = [all.id, all.type, all.source, all.subject ?? "", ...all.extensions.values()];
      const needed: (readonly number[])[] = [[idTerm(all.id)]];
      for (const name of ["type", "source", "subject", "dataschema", "datacontenttype"] as const)
        if (all[name] !== undefined) needed.push(attributeTerms(name, all[name]));
      for (const [name, text] of all.extensions) needed.push(extensionTerms(name, text));
      for (const [path, leaf] of leavesOf((readPayload(all) as StructuredPayload).root)) {
        needed.push(dataTerms(path, leaf));
        if (typeof leaf === "string") strings.push(leaf);
        if (typeof leaf === "number") needed.push(integerTerms(leaf));
      }
      const terms = new Set(termsOf(all));
      expect([...needed, ...strings.map(wordTerms)].flat().filter((term) => !terms.has(term))).toEqual([]);
    }),
    { numRuns: 1_000 },
  );
});

const hasNumber = (written: string, from: number, to: number): boolean => {
  const terms = new Set(termsOf(sketch({ data: `{"n":[${written}]}` })));
  return numberTerms(["n", ANY_ELEMENT], from, to).some((term) => terms.has(term));
};

test("an event has one of the terms of any range that contains one of its numbers", async () => {
  const number = fc.oneof(
    fc.double({ noNaN: true, noDefaultInfinity: true }),
    fc.integer({ min: -10, max: 5_000_000_000 }),
    fc.constantFrom(0.9999999999999999, 2 ** 31, 2 ** 32 - 0.5, 2 ** 32),
  );
  await fc.assert(
    fc.property(number, number, (value, other) => {
      expect(hasNumber(String(value), -Infinity, Math.max(value, other))).toBe(true);
      expect(hasNumber(String(value), Math.min(value, other), Infinity)).toBe(true);
    }),
  );
  expect(hasNumber("1e999", 1e300, Infinity)).toBe(true);
});

test.each([
  ["5", 8, Infinity],
  ["5", -Infinity, 3.9],
  ["0.5", 1, Infinity],
  ["-3", 0, Infinity],
  ["5e9", -Infinity, 4e9],
])("an event with the number %s has none of the terms of the range from %d to %d", (written, from, to) => {
  expect(hasNumber(written, from, to)).toBe(false);
});

test.each<readonly [string, readonly number[]]>([
  ["another value", dataTerms(["a", "b"], 2)],
  ["a string instead of a number", dataTerms(["a", "b"], "1")],
  ["another path", dataTerms(["a", "c"], 1)],
  ["the path as one name", dataTerms(["a.b"], 1)],
  ["an element instead of a member", dataTerms(["a", ANY_ELEMENT], 1)],
  ["a string with the same short word", dataTerms(["seat"], "d-11")],
  ["a string with another letter", dataTerms(["row"], "row 8")],
  ["another word", wordTerms("lovelac")],
  ["words that are only partly present", wordTerms("Ada Byron")],
  ["a tag that is only a word", [tagTerm("ada")]],
  ["another severity", [severityTerm(9)]],
  ["another extension", extensionTerms("other", "5")],
  ["a member name as a word", wordTerms("customer")],
])("an event lacks the terms of a condition that it does not satisfy: %s", (_, terms) => {
  const event = sketch({
    extensions: new Map([
      ["severitytext", "WARN"],
      ["n", "5"],
    ]),
    data: '{"a":{"b":1},"customer":"Ada Lovelace","seat":"c-11","row":"row 7"}',
  });
  expect(terms).not.toEqual([]);
  expect(has(event, terms)).toBe(false);
});

test("numbers are found by value, in any notation and at any length", () => {
  for (const written of ["12.5", "12.50", "1.25e1", "125E-1"])
    expect(has(sketch({ data: `[${written}]` }), dataTerms([ANY_ELEMENT], 12.5))).toBe(true);
  const long = "12345678901234567890123456789012345678";
  expect(has(sketch({ data: `{"n":${long}}` }), dataTerms(["n"], Number(`${long}.0`)))).toBe(true);
  expect(has(sketch({ data: '{"n":1e999,"m":-0}' }), dataTerms(["m"], 0))).toBe(true);
  expect(has(sketch({ extensions: new Map([["n", "5.0"]]) }), extensionTerms("n", "5"))).toBe(true);
});

test("a payload is indexed as its media type declares", () => {
  const found = (
    datacontenttype: string | undefined,
    data: string | Uint8Array,
    terms: readonly number[],
  ): boolean => has(sketch({ datacontenttype, data }), terms);
  const [value, word] = [dataTerms(["n"], 1), wordTerms("ada")];
  expect(found(undefined, '\ufeff{"n":1}', value)).toBe(true);
  expect(found("application/acme+json", '{"n":1}', value)).toBe(true);
  expect(found("text/csv", "name\nAda", word)).toBe(true);
  expect(found("text/plain", '{"n":1}', value)).toBe(false);
  expect(found("application/xml", "<a>Ada</a>", word)).toBe(true);
  expect(found("application/octet-stream", "Ada", word)).toBe(false);
  expect(found("text/plain", "Ada\0", word)).toBe(true);
  expect(found("application/json", '["Ada",1e999]', word)).toBe(true);
  expect(found("application/json", '{"n":1', value)).toBe(false);
  expect(found(undefined, new Uint8Array([0x22, 0xff, 0x22]), word)).toBe(false);
  const proto = { bytes: encodeUtf8('"ada"'), protoType: "type.googleapis.com/x" };
  expect(has({ ...sketch(), data: proto }, word)).toBe(false);
});

test("an event's terms are capped, and marked incomplete if it has more", () => {
  const many = (count: number): string => JSON.stringify(Array.from({ length: count }, (_, at) => `w${at}x`));
  const whole = termsOf(sketch({ data: many(100) }));
  expect(whole).not.toContain(INCOMPLETE_TERM);
  const cut = termsOf(sketch({ data: many(20_000) }));
  expect(cut).toHaveLength(MAX_TERMS + 1);
  expect(cut.at(-1)).toBe(INCOMPLETE_TERM);
  expect(cut).toContain(idTerm("1"));
  const large = termsOf(sketch({ data: `"${"x".repeat(MAX_TERMS_BYTES)}"` }));
  expect(large).toContain(INCOMPLETE_TERM);
  expect(large.length).toBeLessThan(10);
});

test("any event's terms are distinct, deterministic 32-bit integers", async () => {
  const anything = fc.oneof(
    json.map((value) => JSON.stringify(value)),
    fc.string({ unit: "binary", maxLength: 2_000 }),
    fc.uint8Array({ maxLength: 2_000 }),
  );
  await fc.assert(
    fc.property(
      anything,
      fc.constantFrom(undefined, "text/plain", "application/json"),
      (data, datacontenttype) => {
        const event = sketch({ data, datacontenttype });
        const terms = termsOf(event);
        expect(terms.every((term) => term === (term | 0))).toBe(true);
        expect(new Set(terms).size).toBe(terms.length);
        expect(terms.length).toBeLessThanOrEqual(MAX_TERMS + 1);
        expect(termsOf(event)).toEqual(terms);
      },
    ),
    { numRuns: 1_000 },
  );
});

test("pathological payloads stay within the term limit", () => {
  const size = MAX_TERMS_BYTES - 10;
  const fill = (unit: string, end = ""): string => unit.repeat(Math.floor(size / (unit.length + end.length)));
  for (const data of [
    fill("[", "]") + fill("]", "["),
    fill('{"a":', "}") + "1" + fill("}", '{"a":'),
    `[${fill("1,")}1]`,
    `[${fill('"a b",')}1]`,
    `"${fill("a1-")}"`,
    `"${fill("00000000-0000-")}"`,
    `{${fill('"k":1,')}"k":1}`,
  ]) {
    expect(termsOf(sketch({ data })).length).toBeLessThanOrEqual(MAX_TERMS + 1);
  }
});
