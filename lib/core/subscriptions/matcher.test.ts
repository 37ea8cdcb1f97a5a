import fc from "fast-check";
import { expect, it } from "vitest";

import { createEvaluator } from "../filter/evaluate.ts";
import { examine } from "../filter/examine.ts";
import { filterOf, stored } from "../testing/event-sketch.ts";
import { createMatcher } from "./matcher.ts";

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
const { filter } = fc.letrec<{ filter: string }>((tie) => ({
  filter: fc.oneof(
    { maxDepth: 2 },
    condition,
    fc
      .tuple(tie("filter"), fc.constantFrom("AND", "OR", "AND NOT"), tie("filter"))
      .map(([a, op, b]) => `(${a}) ${op} (${b})`),
  ),
}));
const event = fc
  .tuple(value, value, fc.option(value, { nil: undefined }), value, fc.array(value), fc.nat(3))
  .map(([type, source, subject, tenant, list, n]) =>
    stored({
      type,
      source,
      subject,
      extensions: { tenant, tags: list.join(",") },
      datacontenttype: "application/json",
      data: JSON.stringify({ x: list[0], list, n }),
    }),
  );

it("finds exactly the filters that the evaluator matches, each once", () => {
  const property = fc.property(fc.array(filter, { minLength: 10, maxLength: 30 }), event, (texts, each) => {
    const filters = ["", ...texts].map((text, index) => [filterOf(text), index] as const);
    const expected = filters
      .filter(([tree]) => createEvaluator(tree)(examine(each), 0))
      .map(([, index]) => index);
    expect(createMatcher(filters)(examine(each)).toSorted((a, b) => a - b)).toEqual(expected);
  });
  fc.assert(property, { seed: 1, numRuns: 300 });
});
