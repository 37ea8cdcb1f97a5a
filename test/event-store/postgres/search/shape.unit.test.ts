import * as fc from "fast-check";
import { expect, test } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { createEvaluator } from "#core/filter/evaluate.ts";
import { filterOf, type Sketch, stored } from "#core/testing/event-sketch.ts";
import { examine } from "#core/filter/examine.ts";
import { printFilter } from "#core/filter/print.ts";
import { readPayload } from "#core/payload/read.ts";
import { MAX_TERMS_BYTES } from "#core/search/terms.ts";
import { shapeOf, UNKNOWN_SHAPE } from "#event-store/postgres/search/planner/shape.ts";
import { prefiltersOf } from "#event-store/postgres/search/planner/prefilter.ts";

import { filters, storedEvents } from "../../../support/event-store/filter-cases.ts";
import { NOW } from "../../../support/event-store/filter-values.ts";

const shape = ({ event }: StoredEvent): bigint => shapeOf(event, readPayload(event));

test(
  "a prefilter passes every match, and treats all events with one shape or source alike",
  { tags: "slow", timeout: 120_000 },
  async () => {
    const [sample = []] = await fc.sample(storedEvents(300), { numRuns: 1 });
    const random = sample.filter(({ event }) => (event.data?.bytes.byteLength ?? 0) < 10_000);
    const plain = stored({});
    // Each variant differs from a plain event in one field, so many share a shape unless that field is part of it.
    const events = random
      .flatMap((each) => [
        each,
        ...Object.entries(each.event).map(([name, value]) => ({
          ...each,
          event: { ...plain.event, [name]: value },
        })),
      ])
      .map((each) => ({ examined: examine(each), shape: shape(each), source: each.event.source }));
    expect(new Set(events.map((each) => each.shape)).size).toBeLessThan(events.length / 3);
    let prefiltered = 0;
    await fc.assert(
      fc.property(filters, (filter) => {
        const matches = createEvaluator(filter);
        for (const prefilter of prefiltersOf(filter)) {
          prefiltered += 1;
          const passes = createEvaluator(prefilter.filter);
          const resultByKey = new Map<unknown, boolean>();
          for (const { examined, [prefilter.by]: key } of events) {
            const is = passes(examined, NOW);
            if (resultByKey.get(key) === !is || (!is && matches(examined, NOW))) return false;
            resultByKey.set(key, is);
          }
        }
        return true;
      }),
      { numRuns: 1_000 },
    );
    expect(prefiltered).toBeGreaterThan(250);
  },
);

test.each<readonly [string, Sketch, Sketch]>([
  ["values", { data: '{"a":1,"b":"x"}', id: "1" }, { data: '{"a":null,"b":{}}', id: "2", source: "/else" }],
  ["member order", { data: '{"a":1,"b":2}' }, { data: '{"b":2,"a":1}' }],
  ["array lengths", { data: '[{"a":1},{"b":1}]' }, { data: '[{"b":1,"a":1},7,{"a":1}]' }],
  ["the keys of a map by id", { data: '{"a":{"17":1,"c-2026":2}}' }, { data: '{"a":{"ada@acme.com":1}}' }],
])("events that differ in %s have the same shape", (_, a, b) => {
  expect(shape(stored(a))).toBe(shape(stored(b)));
});

test.each<readonly [string, Sketch, Sketch]>([
  ["a member's nesting", { data: '{"a":{"b":1}}' }, { data: '{"a":1,"b":1}' }],
  ["where a name ends", { data: '{"a":1,"b":1}' }, { data: '{"a;1:b":1}' }],
  ["whether an array is empty", { data: '{"a":[]}' }, { data: '{"a":[1]}' }],
  ["whether the payload is searchable", { data: '{"a":1}' }, { data: '{"a":1e999}' }],
  ["which attribute has a value", { dataschema: "x" }, { datacontenttype: "x" }],
  ["whether there is a tag", { extensions: { tags: " " } }, { extensions: { tags: "a" } }],
])("events that differ in %s have different shapes", (_, a, b) => {
  expect(shape(stored(a))).not.toBe(shape(stored(b)));
});

test("a payload too large to index has the unknown shape", () => {
  const sized = (bytes: number): bigint => shape(stored({ data: `"${"x".repeat(bytes - 2)}"` }));
  expect(sized(MAX_TERMS_BYTES)).not.toBe(UNKNOWN_SHAPE);
  expect(sized(MAX_TERMS_BYTES + 1)).toBe(UNKNOWN_SHAPE);
});

test.each([
  ["data.audit.level:*", { shape: "data.audit.level:*" }],
  ["data.state = open severity >= WARN", { shape: "data.state:* severity:*" }],
  ['data.items[2].sku = "A*"', { shape: "data.items[*].sku:*" }],
  ['data.users."1001".name:*', { shape: "data.users:*" }],
  ['NOT data.users."1001":*', {}],
  ["NOT data.items[2]:*", {}],
  ["ext.retries > 5 OR NOT subject:*", { shape: "ext.retries:* OR NOT subject:*" }],
  ['source = "/bill*" type != paid', { source: 'source = "/bill*"', shape: "type != paid" }],
  ['source = "/bill*" OR data.x:*', {}],
  ["type = paid source = shop data.amount > 5 tags:eu word", {}],
])("the prefilters of %s", (text, expected) => {
  expect(
    Object.fromEntries(prefiltersOf(filterOf(text)).map(({ by, filter }) => [by, printFilter(filter)])),
  ).toEqual(
    Object.fromEntries(Object.entries(expected).map(([by, each]) => [by, printFilter(filterOf(each)!)])),
  );
});
