import { expect, test } from "vitest";

import { createEvaluator } from "../filter/evaluate.ts";
import { examine } from "../filter/examine.ts";
import { type Result } from "../reason.ts";
import { sortedGroups, totalsOfAll } from "../testing/aggregation.ts";
import { filterOf, stored } from "../testing/event-sketch.ts";
import { Aggregation } from "./aggregation.ts";
import { withArrayConditions } from "./array-conditions.ts";
import { type AggregatePlan } from "./plan.ts";
import { type AggregateRequest, planAggregation } from "./query.ts";
import { describeGroup } from "./result.ts";

const NOW = Date.parse("2026-12-01T00:00:00Z");
const SKU = "data.lines[*].sku";
const CENTS = "data.lines[*].cents";
const KIND = "data.lines[*].kind";
const TAX = "data.lines[*].taxes[*].cents";
const REVENUE = { groupBy: [SKU], sum: CENTS };

type Order = readonly unknown[];

const ORDERS: readonly Order[] = [
  [
    { sku: "cola", cents: 100, kind: "drink" },
    { sku: "cola", cents: 50, kind: "drink", at: "2026-11-30T12:00:00Z" },
    { sku: "chips", cents: 200, kind: "food" },
  ],
  [
    { sku: "cake", cents: 999.9, kind: "food", at: "2026-11-01T12:00:00Z" },
    { sku: "cola", cents: 0.1, kind: "drink" },
  ],
  [{ sku: "cake", cents: 7, kind: "food" }],
  [],
];

function planOf(filter: string, request: AggregateRequest): Result<AggregatePlan> {
  const plan = planAggregation(request);
  return plan.ok ? withArrayConditions(plan.value, filterOf(filter), NOW) : plan;
}

function refusalOf(filter: string, request: AggregateRequest): string | undefined {
  const result = planOf(filter, request);
  return result.ok ? undefined : result.violations[0].description;
}

function matching(filter: string, orders: readonly Order[]) {
  const matches = createEvaluator(filterOf(filter));
  const events = orders.map((lines) => stored({ data: JSON.stringify({ lines, shop: "north" }) }));
  return events.filter((event) => matches(examine(event), NOW));
}

function addUp(filter: string, request: AggregateRequest, orders: readonly Order[] = ORDERS) {
  const plan = planOf(filter, request);
  if (!plan.ok) throw new Error(plan.violations[0].description);
  const aggregation = new Aggregation(plan.value);
  for (const event of matching(filter, orders)) aggregation.addEvent(event);
  const groups = sortedGroups(aggregation).map((group) => describeGroup(aggregation, group));
  return { ...totalsOfAll(aggregation), groups };
}

test.each<[string, AggregateRequest, string, string]>([
  [`${SKU} = cola`, REVENUE, "cola 2 150.1", "2 150.1"],
  [`${SKU} IN (cola, chips)`, { ...REVENUE, orderBy: "sum desc", limit: 1 }, "chips 1 200", "2 350.1"],
  [`${KIND} = drink`, { groupBy: [SKU] }, "cola 2", "2"],
  [`${SKU} = "ca*" data.shop = north NOT type = none`, REVENUE, "cake 2 1006.9", "2 1006.9"],
  [`${CENTS} < 10`, REVENUE, "cake 1 7, cola 1 0.1", "2 7.1"],
  // The second order matches the filter, but none of its lines does.
  [`${KIND} = drink ${CENTS} > 60`, { ...REVENUE, groupBy: ["data.shop", SKU] }, "north cola 1 100", "1 100"],
  [`${SKU} = chips OR (${KIND} = food ${CENTS} < 10)`, REVENUE, "chips 1 200, cake 1 7", "2 207"],
  ["timestamp(data.lines[*].at) > now-1d", REVENUE, "cola 1 50", "1 50"],
  ["data.lines[*]:*", REVENUE, "cake 2 1006.9, chips 1 200, cola 2 150.1", "3 1357"],
  [`${SKU} = chips ${KIND} = drink`, REVENUE, "", "0 0"],
  ["data.lines[0].sku = cola", REVENUE, "chips 1 200, cola 1 150", "1 350"],
])("with the filter %s, %j counts the elements of %s", (filter, request, groups, totals) => {
  const result = addUp(filter, request);
  const rows = result.groups.map(({ key, count, sum }) => [...key, count, sum].join(" ").trim());
  expect(rows.join(", ")).toBe(groups);
  expect([result.count, result.sum].join(" ").trim()).toBe(totals);
  expect(result.missing).toBe(0);
});

test.each<[string, readonly string[]]>([
  [`${SKU} IN (cola, tea)`, ["cola", "tea"]],
  ["data.lines[*]:*", ["7", "cola", "tea"]],
  [`${SKU} = tea OR ${KIND} = drink`, ["tea"]],
  [`${KIND} = drink`, []],
  [`${SKU} IN (7, tea)`, ["tea"]],
  [`number(${SKU}) = 7`, ["7"]],
])(
  "with the filter %s, only the groups %j have a filter, which finds exactly their events",
  (filter, keys) => {
    const orders = [
      [{ sku: "cola", kind: "drink" }, { sku: 7 }],
      [{ sku: "cola", kind: "sweet" }, { sku: "tea", kind: "drink" }, { sku: "7" }],
    ];
    const { groups } = addUp(filter, { groupBy: [SKU], orderBy: "key" }, orders);
    const linked = groups.filter((group) => group.filter !== undefined);
    expect(linked.map(({ key }) => key[0])).toEqual(keys);
    for (const group of linked)
      expect(matching(`(${filter}) ${group.filter!}`, orders)).toHaveLength(group.count);
  },
);

test.each<[string, AggregateRequest, number]>([
  ["", { sum: CENTS }, 1],
  ["", { distinct: CENTS }, 1],
  ["", { percentileOf: CENTS }, 1],
  ["", REVENUE, 1],
  ["data.lines[*]:*", { sum: CENTS }, 1],
  [`${CENTS}:* OR data.shop = north`, { sum: CENTS }, 1],
  [`${CENTS}:*`, { sum: CENTS, distinct: CENTS, percentileOf: CENTS }, 0],
  [`${CENTS}:*`, REVENUE, 0],
  ["", { sum: TAX }, 2],
  ["", { groupBy: [SKU], sum: TAX }, 2],
  [`${TAX}:*`, { sum: TAX }, 0],
])(
  "with the filter %j, %j finds %d events with an element that lacks the field",
  (filter, request, missing) => {
    const orders = [
      [{ sku: "a", cents: 1, taxes: [{ cents: 1 }] }, { sku: "b" }],
      [{ sku: "a", cents: 2, taxes: [{ cents: 2 }, {}] }],
      [{ sku: "a", cents: 4, taxes: [{ cents: 4 }] }],
    ];
    expect(addUp(filter, request, orders)).toMatchObject({
      count: 3,
      missing,
      ...(request.sum && { sum: "7" }),
    });
  },
);

test.each([
  [`${SKU} != cola`, `group by ${SKU} and ignore that group, or list the wanted values with IN.`],
  [`${SKU} NOT IN (cola, tea)`, "Remove the negated condition"],
  [`${KIND} = food OR NOT ${CENTS}:*`, "Remove the negated condition"],
  [`${SKU} = cola OR data.shop = north`, "Make a separate call"],
  [`${SKU} = cola OR data.fees[*].kind = post`, "Make a separate call"],
  [`${SKU}:cola`, `Write ${SKU} = VALUE`],
  [`${SKU} = cola OR urgent`, "Make a separate call"],
  [`${SKU} = cola ${TAX} > 0`, `Remove the condition on ${TAX}`],
])("the filter %s cannot select elements, so it is refused with or without a sum", (filter, advice) => {
  for (const request of [REVENUE, { groupBy: [SKU] }, { sum: CENTS }]) {
    expect(refusalOf(filter, request)).toContain(advice);
    expect(refusalOf(filter, request)).not.toContain("--by");
  }
});

test.each<[string, AggregateRequest, string]>([
  [
    `${SKU} = cola`,
    { sum: CENTS },
    `Also group by ${SKU}. The totals then cover only the matching elements.`,
  ],
  [`${SKU} = cola`, { groupBy: ["day", "type", "source"], sum: CENTS }, "Replace one of the groupings with"],
  [`${SKU} = cola`, { sum: CENTS, latest: true }, "outside data.lines[*] in a separate call"],
  [`${TAX} > 0`, { sum: CENTS }, "Remove that condition"],
  [`${SKU} = cola`, { groupBy: [TAX] }, "another level of nesting"],
  ["data.a[0].b[*].c = 1", { sum: "data.a[*].b[*].d" }, "selects whole events"],
])("the filter %s is refused for %j, with the advice %j", (filter, request, advice) => {
  expect(refusalOf(filter, request)).toContain(advice);
});

test.each([
  [`${SKU} = cola`, SKU],
  [`${CENTS} < 0`, "data.lines[*]"],
  [`${CENTS} < 0 ${SKU} IN (a, b)`, SKU],
])("the filter %s is refused for a sum, with the advice to add only the grouping %s", (filter, grouping) => {
  // A whole command would have a fixed time in place of the caller's --since now-7d.
  const end = `On the command line, add --by '${grouping}'.`;
  expect(refusalOf(filter, { sum: CENTS })?.slice(-end.length)).toBe(end);
});

test.each<[string, AggregateRequest]>([
  [`${SKU} != cola`, { sum: "data.total" }],
  [`${SKU} != cola`, { groupBy: ["day"] }],
  [`${SKU} = cola`, { sum: "data.fees[*].cents" }],
  [`${SKU} != cola`, { groupBy: ["data.fees[*].kind"], sum: "data.fees[*].cents" }],
  [`${CENTS}:* data.lines[*]:* data.lines:*`, { sum: CENTS }],
  ["data.lines[0].sku = cola", { sum: CENTS }],
])("the filter %s is accepted for %j, and selects only events", (filter, request) => {
  const plan = planOf(filter, request);
  expect(plan.ok && plan.value.elementFilter).toBeUndefined();
});
