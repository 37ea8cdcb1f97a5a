import * as fc from "fast-check";
import { expect, test } from "vitest";

import { filterOf, matches } from "../testing/event-sketch.ts";
import { expandLists } from "./expand-lists.ts";
import { MAX_CONDITIONS, MAX_LIST_VALUES } from "./limits.ts";
import { parseFilter, parseStoredFilter } from "./parse.ts";
import { printFilter } from "./print.ts";
import { toSavedText } from "./saved.ts";

function errorsOf(text: string): string[] {
  const parsed = parseFilter(text);
  return parsed.ok ? [] : parsed.violations.map(({ description }) => description);
}

const numbers = (length: number): string => Array.from({ length }, (_, at) => at).join();
const save = (text: string): ReturnType<typeof toSavedText> => toSavedText(text, filterOf(text));

test.each([
  ["type IN (a)", "(type = a)"],
  [`type  IN("a, b",'c)' , d.*) id=1`, `(type = "a, b" OR type = 'c)' OR type = d.*) id=1`],
  ["id = 1 OR ext.n NOT IN (1, x)", "id = 1 OR NOT (ext.n = 1 OR ext.n = x)"],
  ['-data."a IN (b)"[*] IN (true,null)', '-(data."a IN (b)"[*] = true OR data."a IN (b)"[*] = null)'],
  ["number(data.n) IN (1, 2.50)", "(number(data.n) = 1 OR number(data.n) = 2.50)"],
  ["tags IN (eu, us) severity IN (WARN, 21)", "(tags:eu OR tags:us) (severity = WARN OR severity = 21)"],
  ['"type IN (a)"  id=b', '"type IN (a)"  id=b'],
])("%s means %s, and is saved so", (text, expanded) => {
  expect(filterOf(text)).toEqual(filterOf(expanded));
  expect(save(text)).toEqual({ ok: true, value: expanded });
});

test("what a client expects Weir to save is the same filter", async () => {
  const subject = fc.constantFrom(
    ...`type|ext.n|tags|data.a-b.é|data.'x y'[ 0 ]."z)"|data.a&b|number( data.a[*] )`.split("|"),
  );
  const value = fc.constantFrom(...String.raw`1|-2e1|a|/b:c|d*|"e,\")"|'f IN (g)'|""|IN`.split("|"));
  const list = fc
    .tuple(
      subject,
      fc.constantFrom(" IN ", "\nIN", " NOT  IN "),
      fc.array(value, { minLength: 1, maxLength: 3 }),
    )
    .map(([field, operator, values]) => `${field}${operator}(${values.join()})`);
  const part = fc.oneof(
    list,
    list.map((each) => `-${each}`),
    list.map((each) => `NOT(${each})`),
    fc.constantFrom("word", "OR", 'id="("'),
  );
  let valid = 0;
  await fc.assert(
    fc.property(fc.array(part, { minLength: 1, maxLength: 3 }), (parts) => {
      const text = parts.join(" ");
      if (errorsOf(text).length > 0) return;
      valid += 1;
      expect(parseStoredFilter(expandLists(text))).toEqual(parseFilter(text));
    }),
    { numRuns: 500 },
  );
  expect(valid).toBeGreaterThan(250);
});

test.each([
  ["type IN ()", "At 9: Missing value in the list."],
  ["type IN (a,) id = b", "At 11: Missing value in the list."],
  ["type IN (a b) id = c", "At 11: Missing comma or closing parenthesis in the list."],
  ["type IN (a", "At 10: Missing comma or closing parenthesis in the list."],
  ["typ IN (a, b)", 'At 0: Unknown field "typ". Did you mean type?'],
  ["severity IN (WARN, CRITICAL)", 'At 19: Unknown severity "CRITICAL". Did you mean FATAL?'],
])("%s has one error", (text, error) => {
  expect(errorsOf(text)).toEqual([error]);
});

test("a list compares each value as = does", () => {
  const data = '{"s":"1","n":1.0,"big":9007199254740993,"list":[0,null]}';
  const matching = [
    "data.s IN ('1', 2)",
    "data.n IN (1, x)",
    "number(data.s) IN (1, 2)",
    "data.big IN (9007199254740993, 1)",
    "data.list[*] IN (null, 5)",
    "ext.n IN (10, x)",
    "data.absent NOT IN (1, null)",
  ];
  const others = [
    "data.s IN (1, 2)",
    "data.n IN ('1', 1.00000000000000000001)",
    "data.big IN (9007199254740992, 1)",
    "data.list IN (0, null)",
    "ext.n IN ('10', 1)",
  ];
  const event = { data, extensions: { n: "1e1" } };
  expect([...matching, ...others].filter((text) => matches(text, event))).toEqual(matching);
});

test("a list counts as one condition, up to a limit on values, and its canonical form parses", () => {
  const longest = `${"a ".repeat(MAX_CONDITIONS - 1)}data.customer.number NOT IN (${numbers(MAX_LIST_VALUES)})`;
  expect(filterOf(printFilter(filterOf(longest)))).toEqual(filterOf(longest));
  expect(errorsOf(`a ${longest}`)).toEqual(["At 0: The filter has 65 conditions; the limit is 64."]);
  expect(errorsOf(`id IN (${numbers(MAX_LIST_VALUES - 1)}) type IN (a, b)`)).toEqual([
    "At 0: The filter's lists have 201 values; the limit is 200.",
  ]);
});

test("a filter cannot be saved if it exceeds a limit with OR", () => {
  expect(save(`id IN (${numbers(MAX_CONDITIONS)})`).ok).toBe(true);
  for (const [text, problem] of [
    [
      `id IN (${numbers(MAX_CONDITIONS + 1)})`,
      "In that form, this filter has 65 conditions; the limit is 64.",
    ],
    [`data.${"a".repeat(100)} IN (${numbers(50)})`, "bytes long; the limit is 4096."],
  ] as const)
    expect(save(text)).toMatchObject({ violations: [{ description: expect.stringContaining(problem) }] });
});

test("in a stored filter, IN is the word that it was when the filter was stored", () => {
  expect(parseStoredFilter("type IN (a)")).toEqual(parseFilter('"type" "IN" "a"'));
});
