import { randomUUID } from "node:crypto";
import { beforeAll, describe, expect, test } from "vitest";

import { Aggregation } from "#core/aggregate/aggregation.ts";
import { type AggregateRequest, planAggregation } from "#core/aggregate/query.ts";
import { describeGroup } from "#core/aggregate/result.ts";
import { sortedGroups, totalsOfAll } from "#core/testing/aggregation.ts";
import { toErased } from "#core/erasures/erased.ts";
import { type StoredEvent } from "#core/event.ts";
import { parseFilter } from "#core/filter/parse.ts";
import { quoteFilterValue } from "#core/filter/quote.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { transaction } from "#postgres/db/tx.ts";

import { type AwkwardEvent, awkwardEvents, NUMBERS } from "../support/awkward-values.ts";
import { NOW } from "../support/event-store/filter-values.ts";
import {
  commit,
  createOracle,
  erase,
  FACET_FIELDS,
  facetOf,
  keyOf,
  offsetsOf,
  type StoreUnderTest,
} from "../support/event-store/fixture.ts";
import { createRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
/** A row group has one day's events. One long value takes a column from its whole group, so each day gets only a few events. */
const DAYS = 30;
const ERASE_TIME = 1_800_000_000_123;
const ALL = { visibility: ALL_EVENTS, filter: undefined, now: NOW, order: "time" } as const;
/** The values of `data.v` that a sum reads: numbers, and strings of at most 100 characters that hold one. */
const IS_NUMERIC_STRING = /^"(?=.{1,100}"$)-?\d+(\.\d+)?(e\d{1,3})?"$/;

function ordinaryEvent(day: number): AwkwardEvent {
  const attributes = { id: `day-${day}`, source: "/ordinary", type: "ordinary", subject: "erased" };
  return { ...attributes, extensions: new Map(), data: Buffer.from('{"v":7}'), value: "7" };
}

/** Tests that every value that ingest accepts survives in an empty store, and in all that the store derives from it. */
export function testAwkwardValues(subject: Pick<StoreUnderTest, "db" | "store" | "optimize">): void {
  // The first event of each day is an ordinary one, for the erasure.
  const sent = [
    ...Array.from({ length: DAYS }, (_, day) => ordinaryEvent(day)),
    ...awkwardEvents(createRandom(SEED)),
  ];
  let events: readonly StoredEvent[];

  beforeAll(async () => {
    const topic = `events-${randomUUID()}`;
    const sketches = sent.map(
      ({ id, source, type, subject: about, extensions, datacontenttype, data }, at) => ({
        id,
        source,
        type,
        subject: about,
        extensions,
        datacontenttype,
        data,
        topic,
        offset: BigInt(at),
        time: new Date(NOW - (1 + (at % DAYS)) * DAY_MS + at).toISOString(),
      }),
    );
    events = await commit(subject, sketches);
    await subject.optimize();
  });

  async function aggregate(request: AggregateRequest, filter = ""): Promise<Aggregation> {
    const plan = planAggregation(request);
    if (!plan.ok) throw new Error(plan.violations[0].description);
    const query = { ...ALL, filter: filterOf(filter), plan: plan.value };
    const steps = await Array.fromAsync(subject.store.aggregate(query));
    return (steps.at(-1) as { readonly aggregation: Aggregation }).aggregation;
  }

  const groupsOf = (aggregation: Aggregation) =>
    sortedGroups(aggregation).map((group) => describeGroup(aggregation, group));

  async function search(text: string): Promise<readonly bigint[]> {
    const page = await subject.store.page({ ...ALL, filter: filterOf(text), after: undefined, size: 500 });
    return offsetsOf(page.events);
  }

  describe.each(["as stored", "after an erasure"])("%s", (phase) => {
    beforeAll(async () => {
      if (phase === "as stored") return;
      // One of each day, so that every row group is rewritten.
      const erased = events.slice(0, DAYS);
      await erase(subject, erased, ERASE_TIME);
      events = [...erased.map((each) => toErased(each, ERASE_TIME)), ...events.slice(DAYS)];
    });

    test("every event is returned as it was sent", async () => {
      const fetched = await transaction(subject.db, (tx) => subject.store.fetch(tx, events.map(keyOf)));
      expect(fetched).toEqual(events);
    });

    test("the sum and the extremes are those of PostgreSQL's arithmetic", async () => {
      const numbers = sent
        .filter((_, at) => events[at]!.eraseTime === undefined)
        .flatMap(({ value = "" }) => {
          if (IS_NUMERIC_STRING.test(value)) return [value.slice(1, -1)];
          return NUMBERS.includes(value) ? [value] : [];
        });
      const { rows } = await subject.db.pool.query(
        `select trim_scale(sum(n))::text as sum, trim_scale(min(n))::text as min, trim_scale(max(n))::text as max
         from unnest($1::numeric[]) as n`,
        [numbers],
      );
      const totals = totalsOfAll(await aggregate({ sum: "data.v", min: "data.v", max: "data.v" }));
      expect(totals).toMatchObject({ count: events.length, ...rows[0] });
    });

    test.each(["data.v", "data.v.a", "type", "source", "subject", "ext.n"])(
      "the groups by %s are those of the events that were sent",
      async (field) => {
        const found = await aggregate({ groupBy: [field], avg: "data.v", max: "ext.n" });
        const expected = new Aggregation(found.plan);
        for (const event of events) expected.addEvent(event);
        expect(groupsOf(found)).toEqual(groupsOf(expected));
      },
    );

    test("the facets count every value", async () => {
      const { value: facets } = await subject.store.facets({ ...ALL, fields: FACET_FIELDS, values: 20 });
      expect(facets.map(({ values }) => values)).toEqual(FACET_FIELDS.map((field) => facetOf(events, field)));
    });

    test("the overview counts every type and source", async () => {
      const endHour = Math.ceil(NOW / HOUR_MS);
      const hours = { firstHour: endHour - (DAYS + 1) * 24, endHour, intervalHours: 24 };
      const { types, sources } = await subject.store.overview({
        visibility: ALL_EVENTS,
        ...hours,
        values: 20,
      });
      expect([types.values, sources.values]).toEqual([facetOf(events, "type"), facetOf(events, "source")]);
    });
  });

  test("each event is found by each of its values that a filter can hold", async () => {
    const matching = createOracle(events);
    const conditions = new Map<string, bigint>();
    for (const [at, { event, eraseTime, position }] of events.entries()) {
      if (eraseTime !== undefined) continue;
      const { id, type, source, subject: eventSubject, extensions } = event;
      const texts = { type, source, subject: eventSubject, "ext.n": extensions.get("n") };
      for (const [field, text] of Object.entries({ ...texts, ...(!/^e\d+$/.test(id) && { id }) }))
        if (text !== undefined) conditions.set(`${field} = ${quoteFilterValue(text)}`, position.offset);
      const { value = "" } = sent[at]!;
      if (NUMBERS.includes(value)) conditions.set(`data.v = ${value}`, position.offset);
      if (value.startsWith('"')) {
        const text = (JSON.parse(value) as string).toWellFormed().replaceAll("\0", "\ufffd");
        conditions.set(`data.v = ${quoteFilterValue(text)}`, position.offset);
      }
    }
    const valid = [...conditions].filter(([text]) => parseFilter(text).ok);
    expect(valid.length).toBeGreaterThan(conditions.size / 2);
    for (const [text, offset] of valid) {
      const found = await search(text);
      expect({ text, found }).toEqual({ text, found: offsetsOf(matching(filterOf(text))) });
      expect({ text, found }).toEqual({ text, found: expect.arrayContaining([offset]) });
    }
  });

  test.each([
    "data.v > 1e37",
    "data.v < -1e37",
    "data.v > 0 data.v < 1e-37",
    "number(data.v) > 1e37",
    "ext.n > 1e37",
  ])("numbers that no filter can spell are in their place for %s", async (text) => {
    const expected = offsetsOf(createOracle(events)(filterOf(text)));
    expect(expected).not.toEqual([]);
    expect(await search(text)).toEqual(expected);
    expect((await aggregate({}, text)).count).toBe(expected.length);
  });
}
