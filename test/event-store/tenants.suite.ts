import * as fc from "fast-check";
import { randomUUID } from "node:crypto";
import { beforeAll, describe, expect, test } from "vitest";

import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { withoutField } from "#core/filter/without-field.ts";
import { type Continuation, type EventOrder } from "#core/store/search.ts";
import {
  ALL_EVENTS,
  limitedToTypes,
  type TenantVisibility,
  type Visibility,
} from "#core/tenants/visibility.ts";
import { filterOf } from "#core/testing/event-sketch.ts";

import { type EventSketch } from "../support/postgres/fixture.ts";
import { NOW } from "../support/event-store/filter-values.ts";
import {
  commit,
  createOracle,
  FACET_FIELDS,
  facetOf,
  fieldOf,
  offsetsOf,
  type Oracle,
  runs,
  type StoreUnderTest,
} from "../support/event-store/fixture.ts";

const ACME: TenantVisibility = { tenant: "acme", publicTypes: new Set(["paid", "sent", 'odd,"{type}']) };
/** Only the first is acme. Several have the same words, or the same value as a number. */
const TENANTS = ["acme", "Acme", "acme ", "acme.eu", "acme,other", "other", "42", "42.0", undefined];
const TYPES = ["paid", "sent", 'odd,"{type}', "Paid", "private"];
const EVENTS = 1_800;
const FILTERS = [
  "",
  "type = paid",
  "type = private",
  "type != sent",
  "ext.tenant = other",
  "ext.tenant != acme",
  "ext.tenant = other OR type = paid",
  "NOT ext.tenant:*",
  "other",
  'id = "*7"',
  "time >= now-10m subject = s1",
];

const LIMITS = [
  { within: ALL_EVENTS, text: "type = sent" },
  { within: ALL_EVENTS, text: 'type = "se*" OR type = Paid' },
  { within: ALL_EVENTS, text: 'type = sent NOT principal = "weir:system"' },
  { within: ACME, text: "subject = s3 type != paid" },
  // OpenSearch's index cannot decide a pattern with so many parts.
  { within: ACME, text: `ext.user = "${"u*".repeat(12)}3"` },
];

/** Tests that the reads of a tenant, or of a limited reader, consider only the events that it sees. */
export function testTenants(subject: StoreUnderTest): void {
  const topic = `events-${randomUUID()}`;
  const sketch = (offset: number, tenant: string | undefined, type: string): EventSketch => ({
    topic,
    offset: BigInt(offset),
    id: `e${offset}`,
    type,
    subject: `s${offset % 4}`,
    time: new Date(NOW - offset * 1_000).toISOString(),
    acceptTime: NOW + offset,
    principal: offset % 7 === 0 ? "weir:system" : "sender",
    extensions: new Map(tenant === undefined ? [] : [["tenant", tenant]]).set(
      "user",
      `${"u".repeat(12)}${offset % 4}`,
    ),
  });
  const query = { visibility: ACME, now: NOW, order: "time", after: undefined } as const;
  const name = { source: "/shared", id: "x" };
  let all: readonly StoredEvent[];
  let seen: readonly StoredEvent[];
  /** Events with one name, in the order of acceptance. Only the last two are visible. */
  let namesakes: readonly StoredEvent[];
  let matching: Oracle;

  beforeAll(async () => {
    await subject.clear();
    const owners = [
      ["other", "paid"],
      ["acme", "private"],
      ["acme", "paid"],
      ["acme", "sent"],
    ] as const;
    all = await commit(subject, [
      ...Array.from({ length: EVENTS }, (_, at) => sketch(at, TENANTS[at % 9], TYPES[at % 5]!)),
      ...owners.map(([tenant, type], at) => ({ ...sketch(EVENTS + at, tenant, type), ...name })),
    ]);
    await subject.optimize();
    namesakes = all.slice(EVENTS);
    seen = [...all.filter((_, at) => at < EVENTS && at % 9 === 0 && at % 5 < 3), ...namesakes.slice(2)];
    matching = createOracle(seen);
  });

  async function expectMatches(visibility: Visibility, oracle: Oracle, text: string): Promise<void> {
    const { store } = subject;
    const filter = filterOf(text);
    const search = { ...query, visibility, filter };
    const expected = oracle(filter);
    const { events } = await store.page({ ...search, size: EVENTS });
    expect(offsetsOf(events)).toEqual(offsetsOf(expected));
    const batches = await Array.fromAsync(store.export(search));
    expect(batches.flatMap((batch) => batch.events)).toEqual(expected);
    expect((await store.count({ ...search, limit: 9_999 })).value).toBe(expected.length);
    const buckets = (await store.histogram(search)).value?.buckets ?? [];
    expect(buckets.reduce((sum, { count }) => sum + count, 0)).toBe(expected.length);
    expect((await store.facets({ ...search, fields: FACET_FIELDS, values: 20 })).value).toEqual(
      FACET_FIELDS.map((field) => ({
        field,
        values: facetOf(oracle(withoutField(filter, fieldOf(field))), field),
        capped: false,
      })),
    );
  }

  test.each(FILTERS)("pages, exports and summaries have only visible matches: %s", (text) =>
    expectMatches(ACME, matching, text),
  );

  describe.each(LIMITS)("limited to $text", ({ within, text }) => {
    const visibility = { within, only: filterOf(text)! };
    const visible = (): readonly StoredEvent[] => createOracle(within === ACME ? seen : all)(visibility.only);

    test.each(["", "type = paid", "subject = s1 OR type = private"])(
      "pages, exports and summaries keep the limit: %s",
      (filter) => expectMatches(visibility, createOracle(visible()), filter),
    );

    test("a look-up by name and the newest matches in the log keep the limit", async () => {
      const { store } = subject;
      expect(await store.get(name, visibility)).toEqual({ event: namesakes[3], otherTimes: [] });
      expect(await store.get({ ...name, time: occurredAt(namesakes[2]!) }, visibility)).toBeUndefined();
      const to = new Map([[0, BigInt(all.length)]]);
      const newest = { ...query, visibility, filter: undefined, count: 3, to, lookBack: 1_000n };
      // Later offsets have earlier times.
      expect((await store.offsetsOfNewest(topic, newest)).offsets.get(0)).toBe(visible()[2]!.position.offset);
    });

    test("a partial summary ends at the time of a visible event", async () => {
      const partial = { ...query, visibility, filter: undefined, budgetMs: 0, limit: 9_999 };
      const { value, bounds } = await subject.store.count(partial);
      const times = visible().map(occurredAt);
      expect(times[value - 1]).toBe(bounds === undefined ? times.at(-1) : bounds.before! - 1n);
    });
  });

  test("only the final asterisk of a type's pattern is special, and no patterns show nothing", async () => {
    const count = async (...patterns: readonly string[]): Promise<number> =>
      (
        await subject.store.count({
          ...query,
          visibility: limitedToTypes(patterns),
          filter: undefined,
          limit: 9_999,
        })
      ).value;
    expect(await count('odd,"*', "Paid")).toBe((2 * EVENTS) / TYPES.length);
    expect(await count("pai", "%*", "p_*", "p?*", "\\*", "PAID")).toBe(0);
    expect(await count()).toBe(0);
  });

  test("a tenant id is text, and nothing is visible without public types", async () => {
    const count = async (visibility: TenantVisibility): Promise<number> =>
      (await subject.store.count({ ...query, visibility, filter: undefined, limit: 9_999 })).value;
    expect(await count({ tenant: "42", publicTypes: new Set(TYPES) })).toBe(EVENTS / TENANTS.length);
    expect(await count({ ...ACME, publicTypes: new Set() })).toBe(0);
  });

  test("a partial page or summary ends at the time of a visible event", async () => {
    const times = seen.map(occurredAt);
    const ends: bigint[] = [];
    const orders = fc.constantFrom<EventOrder>("time", "time desc");
    await fc.assert(
      fc.property(fc.constantFrom(...FILTERS), orders, async (text, order) => {
        const partial = { ...query, filter: filterOf(text), order, budgetMs: 0 };
        const found: bigint[] = [];
        let next: Continuation | undefined;
        do {
          const page = await subject.store.page({ ...partial, ...next, size: 500 });
          found.push(...offsetsOf(page.events));
          ({ next } = page);
          if (next !== undefined) ends.push(next.after.occurredAt);
        } while (next !== undefined);
        expect(found).toEqual(offsetsOf(matching(partial.filter, order)));
        const { bounds } = await subject.store.count({ ...partial, limit: 9_999 });
        if (bounds !== undefined) ends.push(bounds.from ?? bounds.before! - 1n);
      }),
      { numRuns: runs(subject, 12) },
    );
    expect(ends.filter((end) => !times.includes(end))).toEqual([]);
  });

  test("a look-up by name considers only visible events", async () => {
    const { store } = subject;
    const times = namesakes.map(occurredAt);
    const keys = times.map((time) => ({ ...name, time }));
    expect(await store.get(name, ACME)).toEqual({ event: namesakes[2], otherTimes: [times[3]] });
    for (const key of keys.slice(0, 2)) {
      expect(await store.get(key, ACME)).toBeUndefined();
      expect(await store.findByName(key, 1, ACME)).toEqual([]);
    }
    expect((await store.findByName(name, 2, ACME)).map(({ eventTime }) => eventTime)).toEqual(times.slice(2));
    expect(await store.timesOf([...keys, name], ACME)).toEqual([
      undefined,
      undefined,
      times[2],
      times[3],
      times[2],
    ]);
    const fullKeys = times.map((time) => ({ occurredAt: time, source: name.source, eventId: name.id }));
    expect((await store.labelsOf(fullKeys, ACME)).map((label) => label?.type)).toEqual([
      undefined,
      undefined,
      "paid",
      "sent",
    ]);
  });

  test("the newest matches in the log are visible ones", async () => {
    const to = new Map([[0, BigInt(EVENTS + namesakes.length)]]);
    const newest = { ...query, filter: undefined, count: 3, to, lookBack: 1_000n };
    expect(await subject.store.offsetsOfNewest(topic, newest)).toEqual({
      offsets: new Map([[0, seen.at(-3)!.position.offset]]),
      count: 3,
    });
  });

  test("ids with special characters are compared byte for byte", async () => {
    const ids = ["a/b", "a%2Fb", "A/B", "a b", "a*b", "a%b", "\u00e9", "e\u0301", `"a'\\`, "1e+2", "1E+2"];
    const first = EVENTS + namesakes.length;
    const stored = await commit(
      subject,
      ids.map((id, at) => sketch(first + at, id, "paid")),
    );
    for (const [at, tenant] of ids.entries()) {
      const visibility = { ...ACME, tenant };
      const { events } = await subject.store.page({ ...query, visibility, filter: undefined, size: 50 });
      expect(offsetsOf(events)).toEqual(offsetsOf([stored[at]!]));
    }
  });
}
