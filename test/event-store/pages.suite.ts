import * as fc from "fast-check";
import { beforeAll, describe, expect, test } from "vitest";

import { occurredAt } from "#core/event-time.ts";
import { type EventSummary, type StoredEvent } from "#core/event.ts";
import {
  type Continuation,
  type Cursor,
  type EventOrder,
  EXPORT_BATCH,
  type ScanQuery,
} from "#core/store/search.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";

import { sketchEvent } from "../support/postgres/fixture.ts";
import { NOW } from "../support/event-store/filter-values.ts";
import {
  compareCursors,
  createOracle,
  offsetsOf,
  type Oracle,
  runs,
  type StoreUnderTest,
  write,
} from "../support/event-store/fixture.ts";
import { haystack, haystackFilters, TIE, TIED } from "./haystack.ts";

const ALL = { visibility: ALL_EVENTS, filter: undefined, now: 0 };

const idsOf = (events: readonly EventSummary[] | readonly StoredEvent[]): string[] =>
  events.map(({ event }) => event.id);

/** Tests the order of pages, their cursors and their budgets. */
export function testPages(subject: StoreUnderTest): void {
  const insert = (events: readonly StoredEvent[]) => write(subject, events);

  const page = async (order: EventOrder, after: Cursor) =>
    (await subject.store.page({ ...ALL, order, after, size: 10 })).events;

  /** Follows a search to its end, and checks that every call makes progress. */
  async function follow(query: Omit<ScanQuery, "after"> & { readonly size: number }) {
    const events: EventSummary[] = [];
    let previous: Continuation | undefined;
    for (let calls = 1; ; calls++) {
      const { events: found, next } = await subject.store.page({ after: undefined, ...query, ...previous });
      events.push(...found);
      expect(found.length).toBeLessThanOrEqual(query.size);
      if (next === undefined) return { events, calls };
      expect(next.isPartial || found.length === query.size).toBe(true);
      const direction = query.order === "time" ? 1 : -1;
      expect(previous === undefined || direction * compareCursors(next.after, previous.after) > 0).toBe(true);
      previous = next;
    }
  }

  test("paging in either order returns each event once, with ties ordered by partition and offset", async () => {
    // Few distinct times, so that many events tie. Some are in other months or decades.
    const moments = [
      "2026-11-30T10:00:00Z",
      "2026-11-30T10:00:00.000001Z",
      "2026-10-31T23:59:59.999999Z",
      "1980-01-01T00:00:00Z",
    ];
    const position = fc.record({
      time: fc.constantFrom(...moments, undefined),
      acceptTime: fc.constantFrom(1_796_000_000_000, 1_796_000_000_001),
      partition: fc.integer({ min: 0, max: 3 }),
      offset: fc.bigInt({ min: 0n, max: 30n }),
    });
    const positions = fc.uniqueArray(position, {
      maxLength: 60,
      selector: ({ partition, offset }) => `${partition} ${offset}`,
    });
    await fc.assert(
      fc.property(positions, fc.integer({ min: 1, max: 20 }), async (sketches, limit) => {
        await subject.clear();
        const events = sketches.map(sketchEvent);
        await insert(events);
        for (const order of ["time", "time desc"] as const) {
          const found = await follow({ ...ALL, order, size: limit });
          expect(idsOf(found.events)).toEqual(idsOf(createOracle(events)(undefined, order)));
        }
      }),
      { numRuns: runs(subject, 30) },
    );
  });

  describe.each<EventOrder>(["time", "time desc"])("where several logs repeat a position (%s)", (order) => {
    /** Writes events of one time: as many at each offset as `counts` says, each from another topic. */
    async function repeat(counts: readonly number[], bytes = 0): Promise<string[]> {
      await subject.clear();
      const shared = { time: "2026-11-30T10:00:00Z", data: new Uint8Array(bytes) };
      const events = counts.flatMap((length, at) =>
        Array.from({ length }, (_, log) =>
          sketchEvent({ ...shared, offset: BigInt(at), topic: `log-${log}` }),
        ),
      );
      await insert(events);
      return idsOf(events).toSorted();
    }

    test("pages have each event once, and exceed their size only for those at one cursor", async () => {
      const ids = await repeat([1, 2, 3, 2, 1]);
      for (const size of [1, 2, 4]) {
        const pages: string[][] = [];
        let after: Cursor | undefined;
        do {
          const { events, next } = await subject.store.page({ ...ALL, order, after, size });
          expect(events.length <= size || new Set(offsetsOf(events)).size === 1).toBe(true);
          pages.push(idsOf(events));
          after = next?.after;
        } while (after !== undefined);
        expect(pages.flat().toSorted()).toEqual(ids);
      }
    });

    test.each([
      ["events", Array.from({ length: 90 }, () => 3), 0],
      ["bytes", [3, 3, 3], EXPORT_BATCH.bytes / 4],
    ])(
      "an export that is resumed after each full batch of %s has each event once",
      async (_, counts, bytes) => {
        const ids = await repeat(counts, bytes);
        const found: string[] = [];
        let after: Cursor | undefined;
        do {
          for await (const { events, next } of subject.store.export({ ...ALL, order, after })) {
            found.push(...idsOf(events));
            after = next?.after;
            break;
          }
        } while (after !== undefined);
        expect(found.toSorted()).toEqual(ids);
      },
    );
  });

  test("an event stored after a cursor was issued is returned only if it sorts after the cursor", async () => {
    await subject.clear();
    const time = "2026-11-30T10:00:00Z";
    await insert([1n, 3n].map((offset) => sketchEvent({ offset, time, id: `at ${offset}` })));
    const after = { occurredAt: 1_796_032_800_000_000n, partition: 0, offset: 1n };
    await insert([0n, 2n].map((offset) => sketchEvent({ offset, time, id: `at ${offset}` })));
    expect(idsOf(await page("time", after))).toEqual(["at 2", "at 3"]);
  });

  test.each([2n ** 63n - 1n, 2n ** 70n, 9_224_318_016_000_000_000n])(
    "a time far beyond any date (%s) sorts before or after every event",
    async (time) => {
      await subject.clear();
      const event = sketchEvent({ offset: 1n, source: "/now", id: "x" });
      await insert([event]);
      const from = (occurredAt: bigint, order: EventOrder): Promise<readonly unknown[]> =>
        page(order, { occurredAt, partition: 0, offset: 0n });
      expect(await from(time, "time")).toEqual([]);
      expect(await from(time, "time desc")).toHaveLength(1);
      expect(await from(-time, "time")).toHaveLength(1);
      expect(await from(-time, "time desc")).toEqual([]);
      expect(await subject.store.get({ source: "/now", id: "x", time }, ALL_EVENTS)).toBeUndefined();
    },
  );

  describe("with a budget", () => {
    const orders = fc.constantFrom<EventOrder[]>("time", "time desc");
    /** A few milliseconds cancel reads at arbitrary moments. */
    const budgets = fc.constantFrom(0, 0, 2, 10);
    let matching: Oracle;
    beforeAll(async () => {
      await subject.clear();
      matching = createOracle((await insert(await haystack())).written);
      await subject.optimize();
    });

    test("following partial pages gives exactly the evaluator's matches, in either order", async () => {
      const sizes = fc.integer({ min: 50, max: 300 });
      await fc.assert(
        fc.property(haystackFilters, orders, sizes, budgets, async (filter, order, size, budgetMs) => {
          const { events } = await follow({ ...ALL, filter, now: NOW, order, size, budgetMs });
          expect(offsetsOf(events)).toEqual(offsetsOf(matching(filter, order)));
        }),
        { numRuns: runs(subject, 80) },
      );
    }, 120_000);

    test("any hint gives the same matches", async () => {
      const hints = fc.constantFrom(1, 30, 101, 2 ** 32 - 1);
      await fc.assert(
        fc.property(haystackFilters, orders, hints, async (filter, order, hint) => {
          const { events } = await follow({
            ...ALL,
            filter,
            now: NOW,
            order,
            size: 500,
            budgetMs: 60_000,
            hint,
          });
          expect(offsetsOf(events)).toEqual(offsetsOf(matching(filter, order)));
        }),
        { numRuns: runs(subject, 10) },
      );
    }, 120_000);

    test.each<EventOrder>(["time", "time desc"])(
      "every call advances among events that share one time: %s",
      async (order) => {
        // No index serves a text without words, so every store must check each event.
        const filter = filterOf(`time = "${TIE}" (id = "*99" OR "?")`);
        const size = subject.minEvents - 1;
        const { events, calls } = await follow({ ...ALL, filter, now: NOW, order, size, budgetMs: 0 });
        expect(offsetsOf(events)).toEqual(offsetsOf(matching(filter, order)));
        expect(calls).toBe(Math.ceil(TIED / subject.minEvents));
      },
    );

    test("an export has exactly the matches, with payloads", async () => {
      await fc.assert(
        fc.property(haystackFilters, orders, budgets, async (filter, order, budgetMs) => {
          const batches = await Array.fromAsync(
            subject.store.export({ ...ALL, filter, now: NOW, order, after: undefined, budgetMs }),
          );
          expect(batches.flatMap(({ events }) => events)).toEqual(matching(filter, order));
        }),
        { numRuns: runs(subject, 25) },
      );
    }, 120_000);

    test("a partial summary covers exactly the range that it names, and at least the minimum of events", async () => {
      let partial = 0;
      await fc.assert(
        fc.property(haystackFilters, orders, budgets, async (filter, order, budgetMs) => {
          const { value, bounds } = await subject.store.count({
            ...ALL,
            filter,
            now: NOW,
            order,
            budgetMs,
            limit: 10_000,
          });
          const isCovered = (event: StoredEvent): boolean =>
            occurredAt(event) >= (bounds?.from ?? -Infinity) &&
            occurredAt(event) < (bounds?.before ?? Infinity);
          expect(value).toBe(matching(filter, order).filter(isCovered).length);
          expect(matching(undefined, order).filter(isCovered).length).toBeGreaterThanOrEqual(
            subject.minEvents,
          );
          if (bounds !== undefined) partial += 1;
        }),
        { numRuns: runs(subject, 50) },
      );
      expect(partial).toBeGreaterThan(0);
    }, 120_000);
  });
}
