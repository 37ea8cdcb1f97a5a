import { randomUUID } from "node:crypto";
import { beforeAll, expect, test } from "vitest";

import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { type Continuation } from "#core/store/search.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { commitBatches } from "#postgres/persist/commit.ts";

import { EXTREME_TIMES } from "../support/event-store/filter-values.ts";
import { sketchEvent } from "../support/postgres/fixture.ts";
import { expire } from "../support/persist.ts";
import { createOracle, offsetsOf, type StoreUnderTest } from "../support/event-store/fixture.ts";

const FILTERS = [
  "",
  'source = "/times"',
  "needle",
  'time <= "0001-01-01T00:00:00Z"',
  'time < "0002-01-01T00:00:00Z" needle',
  'time > "9999-01-01T00:00:00Z"',
  'time >= "0001-01-01T00:00:00Z" time <= "9999-12-31T23:59:59.999999Z" source = "/times"',
];

/** Tests events at both ends of the years 0001 to 9999, which other producers can write to the log. */
export function testTimes(subject: StoreUnderTest): void {
  const topic = randomUUID();
  const events: readonly StoredEvent[] = EXTREME_TIMES.map((time, index) =>
    sketchEvent({ topic, source: "/times", subject: "needle", offset: BigInt(index), time }),
  );
  const oracle = createOracle(events);
  const base = { visibility: ALL_EVENTS, now: Date.now(), after: undefined };

  beforeAll(async () => {
    await subject.clear();
    const claim = await takeOver(subject.db, { group: topic, topic, partition: 0, owner: "test" });
    const batch = { events, deadLetters: [], skips: [], nextOffset: BigInt(events.length) };
    await commitBatches(subject.db, subject.store, [{ claim, batch }]);
  });

  test("each event is found by its name, with its time as it was sent", async () => {
    for (const stored of events) {
      const { source, id } = stored.event;
      for (const key of [
        { source, id },
        { source, id, time: occurredAt(stored) },
      ])
        expect((await subject.store.get(key, ALL_EVENTS))?.event).toEqual(stored);
    }
    expect((await subject.store.usage()).oldestTime).toBe(occurredAt(events[0]!));
  });

  test.each([false, true])("pages, exports and summaries include them (optimized: %s)", async (optimized) => {
    const { store } = subject;
    if (optimized) await subject.optimize();
    for (const text of FILTERS) {
      const filter = text === "" ? undefined : filterOf(text);
      for (const order of ["time", "time desc"] as const) {
        const query = { ...base, filter, order };
        const paged: bigint[] = [];
        let next: Continuation | undefined;
        do {
          const page = await store.page({ ...query, ...next, size: 1 });
          paged.push(...offsetsOf(page.events));
          ({ next } = page);
        } while (next !== undefined);
        const exported = (await Array.fromAsync(store.export(query))).flatMap((page) => page.events);
        const expected = offsetsOf(oracle(filter, order));
        expect({ text, paged, exported: offsetsOf(exported) }).toEqual({
          text,
          paged: expected,
          exported: expected,
        });
      }
      const query = { ...base, filter, order: "time desc" } as const;
      const { length } = oracle(filter);
      const { buckets } = (await store.histogram(query)).value!;
      const [types] = (await store.facets({ ...query, fields: ["type"], values: 1 })).value;
      expect({
        text,
        count: (await store.count({ ...query, limit: 100 })).value,
        histogram: buckets.reduce((sum, { count }) => sum + count, 0),
        facet: types!.values[0]?.count,
      }).toEqual({ text, count: length, histogram: length, facet: length });
    }
  });

  test("retention removes the old ones, and keeps those of the future", async () => {
    const { db, store, maintenance } = subject;
    await expire(db, new Date("2020-01-01T00:00:00Z"), { store: maintenance, events: store });
    const page = await store.page({ ...base, filter: undefined, order: "time", size: 10 });
    expect(offsetsOf(page.events)).toEqual([4n, 5n]);
  });
}
