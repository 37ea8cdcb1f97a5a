import * as fc from "fast-check";
import { expect, it, vi } from "vitest";

import { createEvaluator } from "../filter/evaluate.ts";
import { examine } from "../filter/examine.ts";
import { filterOf, stored } from "../testing/event-sketch.ts";
import { createMatcher, prepareFilter } from "./matcher.ts";
import { createSelectionCache, selectionOf } from "./selection.ts";

const value = fc.constantFrom("a", "ab", "abc", "b");
const field = fc.constantFrom(
  "type",
  "source",
  "subject",
  "ext.tenant",
  "tags",
  "data.x",
  "data.list[*]",
  "data.list[1]",
);
const condition = fc
  .tuple(
    field,
    value,
    fc.constantFrom('$f = "$v"', '$f = "$v*"', '$f = "*$v"', '$f != "$v"', "$f:*", "data.n > 1", "$v"),
  )
  .map(([name, text, form]) =>
    form
      .replace("$f", name)
      .replace("$v", text)
      .replace(/^tags !?= /, "tags:"),
  );
const NUMBERS = ["7", "7.0", "70e-1", "0", "-0", "-7", "0.1", "9007199254740992", "9007199254740993"];
const number = fc.constantFrom(...NUMBERS);
const equalsNumber = fc
  .tuple(
    fc.constantFrom("data.n", "data.numbers[*]", "number(data.numbers[*])", "ext.n"),
    fc.constantFrom("7", "0", "-7", "0.1", "9007199254740992", "9007199254740993"),
  )
  .map(([name, text]) => `${name} = ${text}`);
const { filter } = fc.letrec<{ filter: string }>((tie) => ({
  filter: fc.oneof(
    { maxDepth: 2 },
    condition,
    fc.oneof(equalsNumber, fc.constant("partition = 0")),
    fc
      .tuple(tie("filter"), fc.constantFrom("AND", "OR", "AND NOT"), tie("filter"))
      .map(([a, op, b]) => `(${a}) ${op} (${b})`),
  ),
}));
const event = fc
  .tuple(value, value, fc.option(value, { nil: undefined }), value, fc.array(value), number, number, number)
  .map(([type, source, subject, tenant, list, n, plain, quoted]) =>
    stored({
      type,
      source,
      subject,
      extensions: { tenant, n: plain, tags: list.join(",") },
      datacontenttype: "application/json",
      data: `{"n":${n},"numbers":[${plain},"${quoted}"],${JSON.stringify({ x: list[0], list }).slice(1)}`,
    }),
  );

it("finds exactly the filters that the evaluator matches, each once", async () => {
  const property = fc.property(fc.array(filter, { minLength: 10, maxLength: 30 }), event, (texts, each) => {
    const filters = ["", ...texts].map((text, index) => [filterOf(text), index] as const);
    const expected = filters
      .filter(([tree]) => createEvaluator(tree)(examine(each), 0))
      .map(([, index]) => index);
    const match = createMatcher(filters.map(([tree, index]) => [prepareFilter(tree), index]));
    expect(match(examine(each)).toSorted((a, b) => a - b)).toEqual(expected);
  });
  await fc.assert(property, { seed: 1, numRuns: 300 });
});

it.each([
  'source = "/shop" AND data.customer.id = "c-N"',
  'data.customer.id = "c-N" AND source = "/shop"',
  'data.region = "eu" AND (data.customer.id = "c-N" OR data.customer.id = "d-N")',
  "data.account = N",
  "number(data.reference) = N",
  'data.region = "eu" AND ext.account = N',
])("evaluates no more filters among 1,600 than among 160 such as %s", (text) => {
  const examined = examine(
    stored({
      source: "/shop",
      extensions: { account: "7" },
      datacontenttype: "application/json",
      data: JSON.stringify({ region: "eu", customer: { id: "c-7" }, account: 7, reference: "7" }),
    }),
  );
  const readsAmong = (count: number): number => {
    const match = createMatcher(
      Array.from(
        { length: count },
        (_, n) => [prepareFilter(filterOf(text.replaceAll(/\bN\b/g, String(n)))), n] as const,
      ),
    );
    let reads = 0;
    const counting = new Proxy(examined, { get: (target, key) => ((reads += 1), Reflect.get(target, key)) });
    expect(match(counting)).toEqual([7]);
    return reads;
  };
  expect(readsAmong(1_600)).toBe(readsAmong(160));
});

it("does not parse the payload of an event whose source rules out a few filters", () => {
  const match = createMatcher(
    ["a", "b"].map((id) => [prepareFilter(filterOf(`source = "/shop" AND data.id = ${id}`)), id]),
  );
  const json = vi.fn<() => undefined>();
  expect(match({ ...examine(stored({ source: "/other" })), json })).toEqual([]);
  expect(json).not.toHaveBeenCalled();
});

it("parses only what has changed since the previous list of subscriptions", () => {
  const prepare = createSelectionCache();
  const before = Array.from({ length: 100 }, (_, n) => ({
    id: `s${n}`,
    filter: `subject = ${n}`,
    destination: { kind: "pull" as "pull" | "none" },
  }));
  const after = before
    .with(7, { ...before[7]!, filter: "subject = other" })
    .with(8, { ...before[8]!, destination: { kind: "none" } });
  const trees = new Set(prepare(before).map(([{ filter: tree }]) => tree));
  const prepared = prepare(after);
  expect(prepared.filter(([{ filter: tree }]) => !trees.has(tree)).map(([, { id }]) => id)).toEqual([
    "s7",
    "s8",
  ]);
  expect(prepared.map(([{ filter: tree }]) => tree)).toEqual(after.map(selectionOf));
});
