import * as fc from "fast-check";
import { describe, expect, test } from "vitest";

import { ANY_ELEMENT } from "../search/terms.ts";
import { MAX_CONDITIONS, MAX_DEPTH, MAX_FILTER_BYTES } from "./limits.ts";
import { parseFilter, parseStoredFilter } from "./parse.ts";

/** The errors in a filter, each as "position: description". */
function errorsOf(text: string): string[] {
  const parsed = parseFilter(text);
  return parsed.ok ? [] : parsed.violations.map(({ description }) => description.replace(/^At /, ""));
}

const treeOf = (text: string): unknown => {
  const parsed = parseFilter(text);
  return parsed.ok ? parsed.value : parsed.violations;
};

describe("a valid filter", () => {
  test.each(["", " ", "\n\t"])("is undefined for the blank text %j", (text) => {
    expect(parseFilter(text)).toEqual({ ok: true, value: undefined });
  });

  test("parses into a tree", () => {
    const field = { kind: "string", name: "type" };
    expect(treeOf('type = "a*b" -(data.x[*]."y z"[3] >= 1.50 OR card) ext.n = 5')).toEqual({
      kind: "and",
      of: [
        { kind: "glob", field, runs: ["a", "b"] },
        {
          kind: "not",
          of: {
            kind: "or",
            of: [
              {
                kind: "compare",
                field: { kind: "data", path: ["x", ANY_ELEMENT, "y z", 3] },
                op: ">=",
                value: { kind: "number", decimal: "1.5" },
              },
              { kind: "text", text: "card" },
            ],
          },
        },
        {
          kind: "compare",
          field: { kind: "extension", name: "n" },
          op: "=",
          value: { kind: "number", decimal: "5" },
        },
      ],
    });
  });

  test.each([
    ["AND is optional", "a b c", "a AND b AND c"],
    ["- means NOT, and two negations cancel", "-a NOT b --c NOT -d", "NOT a AND NOT b AND c AND d"],
    ["NOT applies to the next term only", "NOT a OR b", "(NOT a) OR b"],
    ["!= is NOT =", "type != x", "NOT type = x"],
    [
      "spaces around operators are optional",
      "type=x source  :  y\noffset>\t3",
      "type = x source : y offset > 3",
    ],
    ["parentheses need no spaces", "((a)OR(b))-(c)NOT(d)", "(a OR b) AND NOT c AND NOT d"],
    ["both kinds of quotes work", `type = "x" 'a "b"'`, String.raw`type = x "a \"b\""`],
    [
      "an unquoted value may have colons, slashes and hyphens",
      "source=https://a-b.c/d",
      'source = "https://a-b.c/d"',
    ],
    ["a number is a string for a string field", "id = 007 subject = 1e3", 'id = "007" subject = "1e3"'],
    ["true is a string for an extension", "ext.x = true", 'ext.x = "true"'],
    [
      ": means = for single-valued fields",
      "type:x severity:WARN offset:3",
      "type = x severity = WARN offset = 3",
    ],
    ["severity names ignore case", "severity>=Warn2", "severity >= 14"],
    [
      "dates and versions compare as strings",
      "data.x > 2026-11-01 ext.v < 1.2.3",
      'data.x > "2026-11-01" ext.v < "1.2.3"',
    ],
    ['a word that starts with "now" compares as a string', "data.x >= nowhere", 'data.x >= "nowhere"'],
    [
      "equality accepts any unquoted string",
      "data.x = now-1h ext.n != 05",
      'data.x = "now-1h" ext.n != "05"',
    ],
    ["a field name on its own is a search word", "type data ext", '"type" "data" "ext"'],
    ["hyphens belong to words", "card-declined", '"card-declined"'],
    ["the time may be unquoted", "time>=2026-11-01T09:30:00.25Z", 'time >= "2026-11-01T09:30:00.250Z"'],
    ["a relative time may be quoted", "time > 'now-1d'", "time > now-24h"],
  ])("%s: %s", (_, text, same) => {
    expect(treeOf(text)).toEqual(treeOf(same));
    expect(parseFilter(text).ok).toBe(true);
  });
});

describe("an invalid filter is reported with the error's position", () => {
  test.each([
    ["typ = x", '0: Unknown field "typ". Did you mean type?'],
    ["receiveTime > now", '0: Unknown field "receiveTime". Did you mean receive_time?'],
    ["tag:x", '0: Unknown field "tag". Did you mean tags?'],
    ["type == x", '5: Unknown operator "==". Did you mean =?'],
    ["type <> x", '5: Unknown operator "<>". Did you mean !=?'],
    ["offset => 5", '7: Unknown operator "=>". Did you mean >=?'],
    ["type ~ x", '5: Unknown operator "~".'],
    [
      "a and b",
      "2: Use upper-case AND to combine conditions. To search for this word, put it in quotes. Did you mean AND?",
    ],
    ["a || b", "2: Use upper-case OR to combine conditions. Did you mean OR?"],
    ["a&&b", "1: Use upper-case AND to combine conditions. Did you mean AND?"],
    ["not a", '0: Use upper-case NOT or "-" to negate a condition. Did you mean NOT?'],
    ["!tags:x", '0: Use upper-case NOT or "-" to negate a condition. Did you mean NOT?'],
    ["tags = x", '0: The tags field is a list, so it only supports the ":" operator. Did you mean tags:x?'],
    [
      'tags != "x y"',
      '0: The tags field is a list, so it only supports the ":" operator. Did you mean NOT tags:"x y"?',
    ],
    ["tags > x", '0: The tags field is a list, so it only supports the ":" operator.'],
    ['data["a b"] = 1', '4: Invalid array index. Did you mean data."a b"?'],
    ['data["http.status"] = 1', '4: Invalid array index. Did you mean data."http.status"?'],
    ["id:* data.a[0]['0'] = 1", '14: Invalid array index. Did you mean data.a[0]."0"?'],
    [String.raw`data["a\"]*"] = 1`, String.raw`4: Invalid array index. Did you mean data."a\"]\*"?`],
    ["data.a[b].c = 1", "6: Invalid array index. Did you mean data.a.b?"],
    ["data.a[-1] = 1", "6: Invalid array index."],
    ["data.a[ = 1", "6: Invalid array index."],
    ["data.a. = 1", '6: Missing field name after ".".'],
    ["data.* = 1", "4: Wildcards are not supported in field names. Use [*] to match any array element."],
    [
      'data."a*" = 1',
      String.raw`5: Wildcards are not supported in field names. For a literal asterisk, write \*.`,
    ],
    ["data = 1", '0: Missing path after "data".'],
    ["type.x = 1", "0: The field type has no subfields. Did you mean type?"],
    [
      "ext.Tenant-Id = 1",
      "0: Invalid extension name. Use only lower-case letters a–z and digits. Did you mean ext.tenantid?",
    ],
    ["ext = 1", "0: Invalid extension name. Use only lower-case letters a–z and digits."],
    ['"type" = x', "0: Field names cannot be quoted. Did you mean type?"],
    ["type =", "6: Missing value after the operator."],
    ["type = AND a", "7: Missing value after the operator."],
    ["type = = x", "7: Missing value after the operator."],
    [
      "type = (a OR b) c",
      "7: Missing value after the operator. For a list of values, write FIELD IN (a, b).",
    ],
    ["data.a[0]", "9: Missing operator after the field."],
    [
      "type > a*",
      String.raw`7: Wildcards only work with "=", "!=" and ":". For a literal asterisk, write \* inside quotes.`,
    ],
    [
      "card*",
      String.raw`0: Full-text search matches whole words and does not support wildcards. For a literal asterisk, write \* inside quotes.`,
    ],
    ['""', "0: The search phrase is empty."],
    ['type = "a', "7: Missing closing quote."],
    ["it's", '2: Unexpected "\'s". Put text with special characters in quotes.'],
    [String.raw`type = "a\d"`, String.raw`9: Unknown escape sequence "\\d". Did you mean \\d?`],
    [String.raw`"\u0000"`, "1: A string cannot contain U+0000."],
    [String.raw`"\ud83d"`, "0: The string contains an unpaired surrogate."],
    ["a\0b", "1: The filter cannot contain U+0000 or an unpaired surrogate."],
    ["a\ud83d", "0: The filter cannot contain U+0000 or an unpaired surrogate."],
    ["offset = x", '9: The offset field takes a number, not "x".'],
    ['offset = "5"', '9: The offset field takes a number, not the string "5". Did you mean 5?'],
    ["data.x = True", '9: Write "True" in lower case, or quote it to match a string. Did you mean true?'],
    ["data.x > null", '9: The value null cannot be compared with <, <=, > or >=. Use "=" or "!=".'],
    [
      "data.x > +5",
      '9: "+5" is not a valid JSON number. Quote it to compare it as a string. Did you mean 5?',
    ],
    [
      "ext.n <= -.5",
      '9: "-.5" is not a valid JSON number. Quote it to compare it as a string. Did you mean -0.5?',
    ],
    [
      "ext.due >= now-1h",
      '11: Relative times such as "now-1h" only work with time, receive_time and timestamp(data.PATH). Use a timestamp in the format that the events use, such as "2026-11-01T09:30:00Z".',
    ],
    ["severity > warning", '11: Unknown severity "warning". Did you mean WARN?'],
    ["severity = 25", '11: Unknown severity "25".'],
    ["time > now - 15m", "7: A relative time cannot contain spaces. Did you mean now-15m?"],
    ["time > now-1y", '7: Unknown time unit "y".'],
    ["time > now-5217w", "7: A relative time must be within 100 years of now."],
    ["time > 2026-02-30T00:00:00Z", '7: The time "2026-02-30T00:00:00Z" has an invalid day.'],
    ["a OR", "2: Missing condition after OR."],
    ["AND a", "0: Missing condition before AND."],
    ["a AND OR b", "6: Missing condition before OR."],
    ["a NOT", "2: Missing condition after NOT."],
    ["- a", '0: A condition cannot start with "-".'],
    ["(a", "0: Missing closing parenthesis."],
    ["a)", "1: Unmatched closing parenthesis."],
    ["()", "0: Empty parentheses."],
    ["number(ext.n) > 1", "7: number() takes one path in the payload, as in number(data.amount) > 100."],
    ["number() > 1", "7: number() takes one path in the payload, as in number(data.amount) > 100."],
    ["number(data.a > 1", "13: number() takes one path in the payload, as in number(data.amount) > 100."],
    ["number(data.a)", "14: Missing operator after the field."],
    [
      "number(data.a):1",
      '0: number() does not support ":". For the elements of an array, put [*] in the path.',
    ],
    ["number(data.a) = null", '17: A comparison with number() takes a number, not "null".'],
    [
      "type(x)",
      "4: The only functions are number(data.PATH) and timestamp(data.PATH). To start a group, put a space before the parenthesis.",
    ],
    ['"a""b"', String.raw`3: Unexpected "\"b\"". Put text with special characters in quotes.`],
  ])("%s", (text, error) => {
    expect(errorsOf(text)[0]).toBe(error);
  });

  test("suggests a full timestamp for a partial one", () => {
    const guess = (text: string): unknown => {
      const parsed = parseFilter(text);
      return parsed.ok ? undefined : parsed.violations[0].metadata?.["suggestion"];
    };
    expect(guess("time > 2026-11-01")).toBe('"2026-11-01T00:00:00Z"');
    expect(guess("time > '2026-11-01 09:30'")).toBe('"2026-11-01T09:30:00Z"');
    expect(guess("time > 2026-11-01T09:30:15")).toBe('"2026-11-01T09:30:15Z"');
    expect(guess("time > yesterday")).toBeUndefined();
  });

  test("suggests the JSON spelling of a number instead of comparing it as a string", () => {
    const suggestions = ["+5", ".5", "-.5", "5.", "5.e3", "007", "-00.5", "1_000", "1_0.5"].map((text) => {
      const parsed = parseFilter(`data.x < ${text}`);
      return parsed.ok ? undefined : parsed.violations[0].metadata?.["suggestion"];
    });
    expect(suggestions).toEqual(["5", "0.5", "-0.5", "5", "5e3", "7", "-0.5", "1000", "10.5"]);
  });

  test("includes machine-readable metadata", () => {
    const parsed = parseFilter("card typ = x");
    expect(parsed).toMatchObject({
      ok: false,
      violations: [
        {
          field: "filter",
          reason: "INVALID_FILTER",
          metadata: {
            position: "5",
            suggestion: "type",
            expected: expect.stringMatching(/^id, source, .*data\.PATH$/),
          },
        },
      ],
    });
  });

  test("reports every error exactly once", () => {
    expect(
      errorsOf("typ == x and severity >= WRAN tags = y && (offset > z OR time > now-1y data.a..b = 1"),
    ).toEqual([
      '0: Unknown field "typ". Did you mean type?',
      '4: Unknown operator "==". Did you mean =?',
      "9: Use upper-case AND to combine conditions. To search for this word, put it in quotes. Did you mean AND?",
      '25: Unknown severity "WRAN". Did you mean WARN?',
      '30: The tags field is a list, so it only supports the ":" operator. Did you mean tags:y?',
      "39: Use upper-case AND to combine conditions. Did you mean AND?",
      '52: The offset field takes a number, not "z".',
      '64: Unknown time unit "y".',
      '77: Missing field name after ".".',
      "42: Missing closing parenthesis.",
    ]);
  });
});

describe("limits", () => {
  const limitOf = (text: string): string[] => {
    const parsed = parseFilter(text);
    const all = parsed.ok ? [] : parsed.violations;
    return all.map(
      ({ metadata }) => `${metadata?.["actual"]} of ${metadata?.["limit"]} ${metadata?.["unit"]}`,
    );
  };

  test("UTF-8 bytes", () => {
    expect(limitOf(`"${"ä".repeat(MAX_FILTER_BYTES / 2 - 1)}"`)).toEqual([]);
    expect(limitOf(`"${"ä".repeat(MAX_FILTER_BYTES / 2)}"`)).toEqual(["4098 of 4096 bytes"]);
  });

  test("bytes of the canonical form", () => {
    expect(limitOf(`'${'"'.repeat(3_000)}'`)).toEqual(["6002 of 4096 bytes"]);
  });

  test("conditions, counting data.PATH:VALUE as two", () => {
    const words = (count: number): string => Array.from({ length: count }, () => "a").join(" ");
    expect(limitOf(words(MAX_CONDITIONS))).toEqual([]);
    expect(limitOf(words(MAX_CONDITIONS + 1))).toEqual(["65 of 64 conditions"]);
    expect(limitOf(`${words(MAX_CONDITIONS - 2)} data.a:1`)).toEqual([]);
    expect(limitOf(`${words(MAX_CONDITIONS - 1)} data.a:1`)).toEqual(["65 of 64 conditions"]);
  });

  test("depth of the tree and of parentheses", () => {
    const nested = (depth: number): string =>
      depth === 1 ? "a" : `b ${depth % 2 === 0 ? "OR" : "AND"} (${nested(depth - 1)})`;
    expect(limitOf(nested(MAX_DEPTH))).toEqual([]);
    expect(limitOf(nested(MAX_DEPTH + 1))).toEqual(["17 of 16 levels"]);
    expect(limitOf(`${"(".repeat(MAX_DEPTH)}a${")".repeat(MAX_DEPTH)}`)).toEqual([]);
    expect(limitOf(`${"(".repeat(MAX_DEPTH + 1)}a${")".repeat(MAX_DEPTH + 1)}`)).toEqual([
      "undefined of 16 levels",
    ]);
    expect(limitOf("(".repeat(4_000))).toHaveLength(17);
  });

  test("path segments", () => {
    expect(limitOf("data.a.b.c.d.e.f.g[0] = 1")).toEqual([]);
    expect(limitOf("data.a.b.c.d.e.f.g[0].i = 1")).toEqual(["9 of 8 segments"]);
    expect(limitOf("data.a.b.c.d.e.f.g:1")).toEqual([]);
    expect(limitOf("data.a.b.c.d.e.f.g.h:1")).toEqual(["9 of 8 segments"]);
    expect(limitOf("data.a.b.c.d.e.f.g.h:*")).toEqual([]);
  });

  test("digits of a number", () => {
    const digits = "12345678901234567890123456789012345678";
    for (const number of [digits, `-${digits}`, `0.${digits}`, "1e37", "1e-38"])
      expect(limitOf(`data.a = ${number}`)).toEqual([]);
    for (const number of [`${digits}9`, `0.${digits}9`, "1e38", "1e-39", "1e38"])
      expect(limitOf(`data.a = ${number}`)).toEqual(["39 of 38 digits"]);
    expect(limitOf("data.a = 1e999999999")).toEqual(["1000000000 of 38 digits"]);
    expect(limitOf("data.a = 0e999999999")).toEqual([]);
  });
});

describe("fuzzed input", () => {
  const pieces = [
    ..."( ) [ ] . : = != < <= > >= \" ' \\ * - ! & | && || , ~ AND OR NOT and or not".split(" "),
    ..."type typ data data.a ext.n tags severity time offset data.a[*] data[0] now now-5m -5 1e999 1e-5 true null \"a\" 'b*'".split(
      " ",
    ),
    ...'\\u0000 \\ud800 \\" \\* \ud800 \0 é 😀'.split(" "),
    " ",
    "\n",
    "x".repeat(200),
    "9".repeat(60),
    "(".repeat(30),
  ];
  const text = fc.oneof(
    fc.array(fc.constantFrom(...pieces), { maxLength: 40 }).map((each) => each.join("")),
    fc.array(fc.constantFrom(...pieces), { maxLength: 20 }).map((each) => each.join(" ")),
    fc.string({ unit: "binary", maxLength: 80 }),
  );

  test("always yields a tree or errors positioned within the text", { tags: "slow" }, async () => {
    await fc.assert(
      fc.property(text, (source) => {
        const parsed = parseFilter(source);
        const positions = parsed.ok
          ? []
          : parsed.violations.map(({ metadata }) => Number(metadata?.["position"] ?? 0));
        expect(positions.filter((position) => !(position >= 0 && position <= source.length))).toEqual([]);
      }),
      { numRuns: 20_000 },
    );
  });

  test.each(pieces.filter((piece) => piece.trim() !== ""))(
    "does not throw on %j repeated up to the size limit",
    (piece) => {
      for (const each of [piece, `${piece} `, `"${piece}`, `(${piece}`]) {
        const filled = each.repeat(Math.ceil(MAX_FILTER_BYTES / each.length)).slice(0, MAX_FILTER_BYTES);
        expect(() => parseFilter(filled)).not.toThrow();
      }
    },
  );
});

describe("AND beside OR", () => {
  test.each([
    [
      'type = "a" AND data.x = 1 OR type = "b"',
      '(type = "a" AND data.x = 1) OR type = "b"',
      'type = "a" AND (data.x = 1 OR type = "b")',
    ],
    ["a OR b -c", '"a" OR ("b" AND NOT "c")', '("a" OR "b") AND NOT "c"'],
    ["(a) (b) OR (c)", '("a" AND "b") OR "c"', '"a" AND ("b" OR "c")'],
    ["a b OR c AND d", '("a" AND "b") OR ("c" AND "d")', '"a" AND ("b" OR "c") AND "d"'],
    ["NOT (a b OR c)", 'NOT (("a" AND "b") OR "c")', 'NOT ("a" AND ("b" OR "c"))'],
  ])("is rejected in %s with both readings, and a stored filter has the second", (typed, first, second) => {
    expect(errorsOf(typed)).toEqual([
      `${typed.indexOf("OR")}: The filter mixes AND and OR without parentheses. Write either \`${first}\` or \`${second}\`.`,
    ]);
    expect(errorsOf(first)).toEqual([]);
    expect(parseStoredFilter(typed)).toEqual({ ok: true, value: treeOf(second) });
  });

  test("is rejected without quoting a long filter", () => {
    expect(errorsOf(`a b OR ${"c".repeat(3_000)}`)).toEqual([
      expect.stringMatching(/either `\(a AND b\) OR c` or `a AND \(b OR c\)`\.$/),
    ]);
  });

  test.each([
    "id = a OR id = b OR NOT id = c",
    "id = a AND id = b id = c",
    "(id = a AND id = b) OR id = c",
    "id = a (id = b OR id = c)",
    'id = a AND "b OR c"',
    "id = a AND data.codes:9",
  ])("is not found in %j", (typed) => {
    expect(errorsOf(typed)).toEqual([]);
  });
});
