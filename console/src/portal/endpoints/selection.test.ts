import { expect, it } from "vitest";

import { EVERY_TYPE, filterOf, labelOf, selectionOf, toggle, treeOf, type TypeNode } from "./selection.ts";

const TYPES = ["a.order", "a.order.paid", "a.order.placed", "a.parcel.late.again", "a.pay.*", "a.pay.failed"];
const ROOT = treeOf(TYPES);

const outline = (node: TypeNode): unknown =>
  node.isGroup ? { [labelOf(node)]: node.children.map(outline) } : node.text;
const type = (text: string) => ({ text, isGroup: false });
const group = (text: string) => ({ text, isGroup: true });

it("groups types, without groups that have one member or all of them", () => {
  expect(outline(ROOT)).toEqual({
    "All events": [
      "a.order",
      { "a.order.*": ["a.order.paid", "a.order.placed"] },
      "a.parcel.late.again",
      { "a.pay.*": ["a.pay.*", "a.pay.failed"] },
    ],
  });
});

it("replaces a group's members when the group is selected", () => {
  const patterns = toggle([type("a.order"), type("a.order.paid")], ROOT, group("a.order."), true);
  expect(filterOf(patterns)).toBe('type = "a.order" OR type = "a.order.*"');
});

it.each([EVERY_TYPE, group("a.")])("keeps every other type when one is cleared from $text*", (selected) => {
  expect(toggle([selected], ROOT, type("a.order.paid"), false)).toEqual([
    type("a.order"),
    type("a.order.placed"),
    type("a.parcel.late.again"),
    group("a.pay."),
  ]);
});

it("keeps patterns that the tree does not have", () => {
  expect(toggle([group("b."), group("a.order.")], ROOT, group("a.order."), false)).toEqual([group("b.")]);
});

it("tells a type that ends in a star from a group", () => {
  for (const pattern of [type("a.pay.*"), group("a.pay."), EVERY_TYPE])
    expect(selectionOf(filterOf([pattern]))).toEqual({ patterns: [pattern], condition: "" });
});

it.each([
  ['data.n > 1 AND type = "x" OR type = "y.*" AND tags:"eu"', ["x", "y.*"], 'data.n > 1 AND tags:"eu"'],
  ['type = "x" OR data.n > 1', ["All events"], 'type = "x" OR data.n > 1'],
  ['type = "*.paid"', ["All events"], 'type = "*.paid"'],
  ['type > "x"', ["All events"], 'type > "x"'],
])("leaves whatever the tree cannot show of %s in the condition", (filter, labels, condition) => {
  const selection = selectionOf(filter);
  expect([selection.patterns.map(labelOf), selection.condition]).toEqual([labels, condition]);
});
