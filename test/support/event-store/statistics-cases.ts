import { type Aggregation } from "#core/aggregate/aggregation.ts";
import { withArrayConditions } from "#core/aggregate/array-conditions.ts";
import { type AggregateRequest, planAggregation } from "#core/aggregate/query.ts";
import { describeGroup, type GroupTotals } from "#core/aggregate/result.ts";
import { restrictFilter } from "#core/filter/restrict.ts";
import { type AggregateQuery } from "#core/store/search.ts";
import {
  ALL_EVENTS,
  limitedToViewer,
  type TenantVisibility,
  type Visibility,
} from "#core/tenants/visibility.ts";
import { sortedGroups } from "#core/testing/aggregation.ts";
import { filterOf } from "#core/testing/event-sketch.ts";

import { type EventSketch } from "../postgres/fixture.ts";
import { createRandom } from "../random.ts";

// The seeded comparison of statistics, which both stores must pass.

export const DAY_MS = 86_400_000;
export const NOW: number = Math.floor(Date.now() / DAY_MS) * DAY_MS;
export const ACME: TenantVisibility = { tenant: "acme", publicTypes: new Set(["paid"]) };

/** A time relative to {@link NOW}. */
export const at = (millis: number): string => new Date(NOW + millis).toISOString();

/** The query of a question. Its visibility is in its filter too. */
export function queryOf(
  text: string,
  request: AggregateRequest,
  visibility: Visibility = ALL_EVENTS,
): AggregateQuery {
  const requested = planAggregation(request);
  const plan = requested.ok ? withArrayConditions(requested.value, filterOf(text), NOW) : requested;
  if (!plan.ok) throw new Error(plan.violations[0].description);
  return { filter: restrictFilter(filterOf(text), visibility), now: NOW, visibility, plan: plan.value };
}

/** The groups of an aggregation, in a form that can be compared. */
export function resultOf(aggregation: Aggregation): readonly (GroupTotals & { readonly latest: unknown })[] {
  return sortedGroups(aggregation).map((group) => ({
    ...describeGroup(aggregation, group),
    latest: aggregation.plan.latest && aggregation.groups.latestOf(group),
  }));
}

const VALUES =
  String.raw`0 -0 7 -3 1.25 1e2 1E-9 1e-12 0.1 0.30000000000000004 999999999999999 1000000000000000 9007199254740993
  12345678901234567891.5 1e100 -1e-100 1.50 "19.90" "-0" "007" "1e3" "12345678901234567891" "n/a" "" "\u0000" "\ud800" "😀" "{…}"
  null true false [] [1,2] {} {"v":1} "${"long".repeat(20)}" ${"9".repeat(70)}`.split(/\s+/);
const NUMBERS = {
  cents: (n: number) => String((n - 300) / 100),
  wide: (n: number) => String(n % 2 === 0 ? -999_999_999_999_000 - n : 999_999_999_999_000 + n),
  tiny: (n: number) => (n % 9 === 0 ? "null" : n % 7 === 0 ? "1e-9" : String(n * 1_001)),
  same: () => "5",
  // A 32-bit float holds only some of these.
  odd: (n: number) => String(2 ** 24 - 900 + n),
};

/** How much later than its time an event is received. Beyond a minute, it counts as skewed. */
const SKEWS = [1, 60_000, 60_001, 216_000, DAY_MS].flatMap((millis) => [millis, -millis]);
/** Events have this time, and are received at it. */
const BOUND = at(-36 * 3_600_000);

/** Returns a generator of events from the three days before {@link NOW}, or from another day. */
export function awkwardEvents(seed: number, day?: number): (index: number) => Partial<EventSketch> {
  const random = createRandom(seed);
  const below = (limit: number): number => random.below(limit);
  const value = (): string => VALUES[below(VALUES.length)]!;
  const payloads = [
    () => ({ data: undefined }),
    () => ({ data: Buffer.from(value()) }),
    () => ({ data: Buffer.from('{"v": 1') }),
    () => ({ data: Buffer.from('{"v": 1}'), datacontenttype: "text/plain" }),
    () => ({ data: Buffer.from("v=2.5&k=c1"), datacontenttype: "application/x-www-form-urlencoded" }),
    () => ({
      data: Buffer.from(`\ufeff{"v": 1, "v": ${value()}, "__proto__": {"v": 3}, "a.b": 4, "rare": 1}`),
    }),
  ];
  // The arrays have a generator of their own, which leaves the other values of a seed as they are.
  const inArrays = createRandom(seed + 1_000);
  const line = (): string => {
    if (inArrays.chance(0.1)) return inArrays.pick(VALUES);
    const members = [
      `"sku": ${inArrays.pick(['"a"', '"b"', '"c"', "7", '"7"', "null", "{}"])}`,
      `"n": ${NUMBERS.cents(inArrays.below(1_000))}`,
      `"v": ${inArrays.pick(VALUES)}`,
      `"parts": ${arrayOf(() => `{"n": ${NUMBERS.tiny(inArrays.below(20))}}`)}`,
    ];
    return `{${members.filter(() => inArrays.chance(0.85)).join(",")}}`;
  };
  const arrayOf = (element: () => string): string =>
    `[${Array.from({ length: inArrays.below(5) }, element).join(",")}]`;
  const usual = () => {
    const numbers = Object.entries(NUMBERS).map(([name, make]) => `"${name}": ${make(below(1_000))}`);
    const members = [...numbers, `"v": ${value()}`, `"k": "c${below(4)}"`, `"a": {"b": ${value()}}`];
    return {
      data: Buffer.from(
        `{${[...members.filter(() => below(8) > 0), `"lines": ${arrayOf(line)}`].join(",")}}`,
      ),
    };
  };
  return () => {
    // Many events share a time, and some differ only in microseconds.
    const millis = (day ?? -1 - below(3)) * DAY_MS + below(400) * 216_000;
    return {
      type: ["paid", "sent"][below(2)]!,
      subject: below(3) === 0 ? undefined : `s${below(3)}`,
      time: at(millis).replace("Z", `00${below(2)}Z`),
      acceptTime: NOW + millis + (below(4) === 0 ? SKEWS[below(SKEWS.length)]! : 0),
      extensions: new Map([
        ["n", ["1", "2.5", "x"][below(3)]!],
        ["severitynumber", String(below(25))],
        ["tenant", below(4) === 0 ? "other" : "acme"],
      ]),
      ...(payloads[below(40)] ?? usual)(),
    };
  };
}

/** Between them, these questions use every kind of column and every kind of reader. */
export const QUESTIONS: readonly Parameters<typeof queryOf>[] = [
  [
    "",
    {
      groupBy: ["data.v"],
      sum: "data.cents",
      min: "data.wide",
      max: "data.tiny",
      avg: "data.same",
      latest: true,
    },
  ],
  [
    "data.cents > 0.5 OR NOT data.k = c1",
    { groupBy: ["data.tiny", "severity"], sum: "data.a.b", max: "ext.n" },
  ],
  [
    "time >= now-30h time < now-5h",
    { groupBy: ["hour", "subject"], sum: "data.v", timeZone: "Asia/Kathmandu" },
  ],
  [
    "data.a.b:* number(data.v) >= 1",
    { groupBy: ["data.a", "ext.n"], sum: "data.__proto__.v", min: 'data."a.b"' },
  ],
  ["data.cents <= -0.015", { groupBy: ["5m", "day"], sum: "data.cents", timeZone: "Asia/Kathmandu" }],
  ["data.tiny >= 1e-9 data.wide < 0", { groupBy: ["hour", "data.lines[*].sku"] }],
  ["", { groupBy: ["data.k", "day"], sum: "data.rare", max: "data.none", latest: true }, ACME],
  ["", { groupBy: ["15m"], percentileOf: "ext.n", distinct: "ext.tenant", orderBy: "p95", limit: 9 }],
  ["", { groupBy: ["week"], percentileOf: "data.a.b", distinct: "data.a.b", latest: true }, ACME],
  ["", { groupBy: ["data.cents"], sum: "data.odd", max: "data.odd" }],
  ["", { groupBy: ["source"], sum: "data.wide" }, { within: ACME, only: filterOf("NOT data.k = c2")! }],
  ["", { groupBy: ["data.k"], sum: "data.cents" }, limitedToViewer(["pa*"], filterOf("NOT subject = s1")!)],
  [`receive_time < "${BOUND}"`, { groupBy: ["hour"], sum: "data.cents", latest: true }],
  ["receive_time >= now-2d receive_time <= now-1d time < now-20h", { sum: "data.v" }, ACME],
  [`NOT receive_time > "${BOUND}" OR data.k = c1`, { groupBy: ["subject"], sum: "data.tiny" }],
  ["", { groupBy: ["data.k"], sum: "data.lines[*].n", latest: true }],
  ["data.lines[*].parts[*].n:*", { groupBy: ["data.k"], max: "data.lines[*].parts[*].n" }],
  [
    "data.lines[*].v:*",
    { sum: "data.lines[*].v", percentileOf: "data.lines[*].v", distinct: "data.lines[*].v" },
  ],
  [
    "data.lines[*].sku = a OR NOT data.lines[*].parts[*].n = null",
    { groupBy: ["data.k"], sum: "data.cents" },
  ],
  ["", { sum: "data.lines[*].v", min: "data[*]", percentileOf: "data.v[*]", distinct: "data.lines[*].sku" }],
  ["", { groupBy: ["data.lines[*].sku"], sum: "data.lines[*].n", distinct: "data.lines[*].v" }, ACME],
  [
    "data.lines[*].sku IN (a, 7) OR data.lines[*].n > 1",
    {
      groupBy: ["day", "data.lines[*].sku", "subject"],
      avg: "data.lines[*].v",
      percentileOf: "data.lines[*].n",
    },
  ],
  [
    "data.lines[*].v = null OR data.lines[*] = 7 OR data.lines[*].none:*",
    { groupBy: ["data.lines[*].n", "data.lines[*]"], max: "data.lines[*].none" },
  ],
  ["NOT data.v:*", { groupBy: ["data.lines[*].none", "data.k"], sum: "data.lines[*].n" }],
  ["data.lines[*].parts:*", { groupBy: ["data.lines[*].none"] }],
  ["", { groupBy: ["data.lines[*].parts[*].n"] }],
  ["data.lines[*].parts[*].n > 5000", { groupBy: ["data.lines[*].parts[*].n"] }],
  [
    'number(data.lines[*].v) > 1 NOT data.k = c1 (data.lines[*].sku = "b*" OR data.lines[*].n < 0)',
    { groupBy: ["data.k", "data.lines[*].sku"], sum: "data.lines[*].v", distinct: "data.lines[*].n" },
  ],
  [
    "data.lines[*].n > 0 data.lines[*].n < 3",
    { groupBy: ["data.lines[*].sku"], sum: "data.lines[*].n" },
    limitedToViewer(["pa*"], filterOf("data.lines[*].sku = a")!),
  ],
];
