import { randomUUID } from "node:crypto";
import { beforeAll, describe, expect, test } from "vitest";

import { Aggregation } from "#core/aggregate/aggregation.ts";
import { withArrayConditions } from "#core/aggregate/array-conditions.ts";
import { erasedFilterOf } from "#core/aggregate/gaps.ts";
import { type AggregateRequest, planAggregation } from "#core/aggregate/query.ts";
import { describeGroup } from "#core/aggregate/result.ts";
import { sortedGroups } from "#core/testing/aggregation.ts";
import { toErased } from "#core/erasures/erased.ts";
import { type StoredEvent } from "#core/event.ts";
import { restrictFilter } from "#core/filter/restrict.ts";
import { type AggregateQuery, cursorOf, EXPORT_BATCH } from "#core/store/search.ts";
import { ALL_EVENTS, limitedToTypes, type Visibility } from "#core/tenants/visibility.ts";
import { filterOf } from "#core/testing/event-sketch.ts";

import { NOW } from "../support/event-store/filter-values.ts";
import {
  commit,
  compareCursors,
  createOracle,
  erase,
  offsetsOf,
  type Oracle,
  type StoreUnderTest,
} from "../support/event-store/fixture.ts";

const EVENTS = 900;
const LARGE_EVENTS = 6;
const ERASE_TIME = 1_800_000_000_123;
const VALUES = [
  "1.25",
  "-3",
  '"19.90"',
  "12345678901234567891",
  "null",
  '"n/a"',
  "[1, 2]",
  "0.1",
  "7",
  "1e-12",
  "true",
];
const ACME = { tenant: "acme", publicTypes: new Set(["paid"]) };
const VISIBILITIES: Readonly<Record<string, Visibility>> = {
  "the operator": ALL_EVENTS,
  "a tenant": ACME,
  "a key for one type": limitedToTypes(["sent"]),
  "a viewer": { within: ACME, only: filterOf("NOT subject = s1")! },
};
const QUESTIONS: readonly (readonly [filter: string, request: AggregateRequest])[] = [
  [
    "",
    { groupBy: ["data.country"], sum: "data.v", avg: "data.v", min: "ext.n", max: "data.w", latest: true },
  ],
  ["time >= now-1d", { groupBy: ["hour", "type"], sum: "data.v[*]", timeZone: "Asia/Kathmandu" }],
  ["data.v > 0 OR NOT data.country = c1", { groupBy: ["subject", "severity", "data.v"], latest: true }],
  ["", { groupBy: ["30m"], percentileOf: "data.w", distinct: "data.v[*]", orderBy: "p95 desc", limit: 7 }],
  ["", { groupBy: ["week", "data.country"], percentileOf: "data.v", distinct: "source", orderBy: "key" }],
  [
    'data.v IN (7, 0.1, "n/a", null) OR type NOT IN (paid, sent)',
    { groupBy: ["data.country"], sum: "data.v" },
  ],
  ["data.v[*] > 1", { groupBy: ["data.v[*]", "type"], sum: "data.v[*]" }],
  ["type = none", { sum: "data.v" }],
];

/** Tests `EventSearch.aggregate` and `eventsAt`. */
export function testAggregates(subject: StoreUnderTest): void {
  const topic = `events-${randomUUID()}`;
  let all: readonly StoredEvent[];
  let matching: Oracle;

  function queryOf(
    text: string,
    request: AggregateRequest,
    visibility: Visibility = ALL_EVENTS,
  ): AggregateQuery {
    const requested = planAggregation(request);
    const plan = requested.ok ? withArrayConditions(requested.value, filterOf(text), NOW) : requested;
    if (!plan.ok) throw new Error(plan.violations[0].description);
    return { filter: filterOf(text), now: NOW, visibility, plan: plan.value };
  }

  async function aggregate(query: AggregateQuery, signal?: AbortSignal): Promise<Aggregation> {
    const steps = await Array.fromAsync(subject.store.aggregate(query, signal));
    expect(steps.findIndex((step) => "aggregation" in step)).toBe(steps.length - 1);
    return (steps.at(-1) as { readonly aggregation: Aggregation }).aggregation;
  }

  const groupsOf = (aggregation: Aggregation) =>
    sortedGroups(aggregation).map((group) => [
      describeGroup(aggregation, group),
      aggregation.plan.latest && aggregation.groups.latestOf(group),
    ]);

  async function expectAsEvaluated(query: AggregateQuery): Promise<void> {
    const expected = new Aggregation(query.plan);
    for (const event of matching(restrictFilter(query.filter, query.visibility))) expected.addEvent(event);
    expect(groupsOf(await aggregate(query))).toEqual(groupsOf(expected));
  }

  beforeAll(async () => {
    await subject.clear();
    const sketches = Array.from({ length: EVENTS }, (_, at) => ({
      topic,
      offset: BigInt(at),
      id: `e${at}`,
      type: at % 3 === 0 ? "sent" : "paid",
      subject: `s${at % 4}`,
      // Pairs share a time, and the offsets are not in the order of the times.
      time: new Date(NOW - (((at >> 1) * 37) % 450) * 400_000).toISOString(),
      extensions: new Map([
        ["n", String(at % 13)],
        ["severitytext", at % 2 === 0 ? "WARN2" : "none"],
        ["tenant", at % 5 === 0 ? "other" : "acme"],
      ]),
      data: Buffer.from(
        at < LARGE_EVENTS
          ? JSON.stringify({ secret: String(at).repeat(900_000) })
          : `{"country": "c${at % 7}", "v": ${VALUES[at % VALUES.length]}, "w": ${at / 4}}`,
      ),
    }));
    const first = await commit(subject, sketches.slice(0, -50));
    await subject.optimize();
    const original = [...first, ...(await commit(subject, sketches.slice(-50)))];
    const erased = new Set(original.filter((_, at) => at % 101 === 100));
    await erase(subject, [...erased], ERASE_TIME);
    all = original.map((each) => (erased.has(each) ? toErased(each, ERASE_TIME) : each));
    matching = createOracle(all);
  });

  describe.each(Object.entries(VISIBILITIES))("for %s", (_, visibility) => {
    test.each(QUESTIONS)(
      "each visible match of %j is added once, with or without a budget",
      async (text, request) => {
        for (const budgetMs of [undefined, 0])
          await expectAsEvaluated({ ...queryOf(text, request, visibility), budgetMs });
      },
    );

    test("erased events can be counted", () => {
      const query = queryOf("time >= now-1d data.country = c1", {}, visibility);
      return expectAsEvaluated({ ...query, filter: erasedFilterOf(query.filter) });
    });

    test("eventsAt returns only the visible matches at the cursors", async () => {
      const wanted = all.filter((_event, at) => at < LARGE_EVENTS || at % 2 === 0);
      const query = {
        filter: filterOf("NOT data.country = c2"),
        now: NOW,
        visibility,
        cursors: wanted.map(cursorOf),
      };
      const batches = await Array.fromAsync(subject.store.eventsAt(query));
      const found = batches.flat().toSorted((a, b) => compareCursors(cursorOf(a), cursorOf(b)));
      const expected = createOracle(wanted)(restrictFilter(query.filter, visibility));
      expect(offsetsOf(found)).toEqual(offsetsOf(expected));
      expect(found.at(0)).toEqual(expected.at(0));
      for (const batch of batches) {
        const bytes = batch.reduce((sum, { event }) => sum + (event.data?.bytes.length ?? 0), 0);
        expect(bytes).toBeLessThan(EXPORT_BATCH.bytes + 1_000_000);
      }
    });
  });

  test("only the keys of visible events count towards the limits", async () => {
    const request = { groupBy: ["data.secret"] };
    await expect(aggregate(queryOf("", request))).rejects.toMatchObject({ reason: "GROUP_KEYS_TOO_LONG" });
    expect((await aggregate(queryOf("", request, limitedToTypes(["sent"])))).groups.size).toBe(3);
  });

  test("an aborted aggregation rejects with the reason", async () => {
    const reason = new Error("Enough.");
    await expect(aggregate(queryOf("", { groupBy: ["id"] }), AbortSignal.abort(reason))).rejects.toBe(reason);
  });
}
