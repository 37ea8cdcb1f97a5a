import { randomUUID } from "node:crypto";
import * as fc from "fast-check";
import { beforeAll, expect, test, vi } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { type LogOffsets } from "#core/tail/cursor.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";

import { type EventSketch } from "../support/postgres/fixture.ts";
import { commit, offsetsOf, runs, type StoreUnderTest } from "../support/event-store/fixture.ts";

const offsets = (...values: readonly bigint[]): LogOffsets => new Map(values.entries());

/** Tests `StoredLog`, and the overview of what was committed. */
export function testLog(subject: StoreUnderTest): void {
  const topic = `events-${randomUUID()}`;
  const start = Date.now() - 30_000;
  const time = new Date(start).toISOString();
  const end = offsets(7n, 3n);
  /** Partition 0 has a duplicate at offset 2 and nothing at 4. An event is accepted its offset in seconds after `start`. */
  let events: readonly (readonly StoredEvent[])[];
  beforeAll(async () => {
    await subject.clear();
    const at = (partition: number, offset: number, id = `${partition}/${offset}`): EventSketch => {
      const [type, acceptTime] = [offset % 2 === 0 ? "even" : "odd", start + offset * 1_000];
      return {
        topic,
        partition,
        offset: BigInt(offset),
        id,
        time,
        type,
        acceptTime,
        data: new Uint8Array(1_000),
      };
    };
    const first = await commit(
      subject,
      [0, 1, 2, 3, 5, 6].map((offset) => at(0, offset, offset === 2 ? "0/0" : undefined)),
    );
    events = [
      first.toSpliced(2, 1),
      await commit(
        subject,
        [0, 1, 2].map((offset) => at(1, offset)),
      ),
    ];
  });

  test("progress is that of the checkpoints", async () => {
    expect((await subject.store.logProgress({ group: "g", topic })).passed).toEqual(end);
  });

  test("reads of any size return each event once, in offset order, without duplicates", async () => {
    await fc.assert(
      fc.property(fc.integer({ min: 1, max: 20_000 }), async (bytes) => {
        const found: StoredEvent[] = [];
        for (let from = offsets(0n, 0n); [...end].some(([partition, to]) => from.get(partition)! < to);) {
          const chunk = await subject.store.readLog(topic, { visibility: ALL_EVENTS, from, to: end, bytes });
          expect(chunk.next).not.toEqual(from);
          expect(chunk.events.length).toBeLessThanOrEqual(Math.ceil(bytes / 2_000));
          found.push(...chunk.events.map(({ stored }) => stored));
          from = chunk.next;
        }
        expect([0, 1].map((each) => found.filter(({ position }) => position.partition === each))).toEqual(
          events,
        );
      }),
      { numRuns: runs(subject, 20) },
    );
  });

  test("a read stays between its offsets", async () => {
    const chunk = await subject.store.readLog(topic, {
      visibility: ALL_EVENTS,
      from: offsets(1n, 3n),
      to: offsets(5n, 3n),
      bytes: 1e6,
    });
    expect(offsetsOf(chunk.events.map(({ stored }) => stored))).toEqual([1n, 3n]);
    expect(chunk.next).toEqual(offsets(5n, 3n));
  });

  test("reads on one server take no other connection", async () => {
    const query = { visibility: ALL_EVENTS, from: offsets(), to: end, bytes: 1e6 };
    await subject.store.onOneServer(async (log) => {
      using connect = vi.spyOn(subject.db.pool, "connect");
      expect((await log.logProgress({ group: "g", topic })).passed).toEqual(end);
      expect((await log.readLog(topic, query)).events).toHaveLength(events.flat().length);
      expect(connect).not.toHaveBeenCalled();
    });
  });

  test("an accept time gives the offsets of the first events since then, or the end", async () => {
    expect(await subject.store.offsetsSince(topic, { time: start + 3_000, to: end })).toEqual(
      offsets(3n, 3n),
    );
    expect(await subject.store.offsetsSince(topic, { time: start + 1, to: end })).toEqual(offsets(1n, 1n));
  });

  test("the newest matches are found across partitions, within the look-back", async () => {
    const query = {
      visibility: ALL_EVENTS,
      filter: filterOf("type = even"),
      now: 0,
      count: 2,
      to: end,
      lookBack: 100n,
    };
    expect(await subject.store.offsetsOfNewest(topic, query)).toEqual({ offsets: offsets(6n, 2n), count: 2 });
    expect(await subject.store.offsetsOfNewest(topic, { ...query, count: 9, lookBack: 3n })).toEqual({
      offsets: offsets(6n, 0n),
      count: 3,
    });
  });

  test("an event does not answer for a later record at its offset", async () => {
    const records = [start + 3_000, start + 3_001].map((acceptTime) => ({
      partition: 0,
      offset: 3n,
      acceptTime,
    }));
    expect(await subject.store.areStored(topic, records)).toEqual([true, false]);
  });

  test("only the offsets that gave an event count as stored", async () => {
    const positions = [3n, 2n, 4n, 0n].map((offset) => ({ partition: 0, offset }));
    expect(await subject.store.areStored(topic, positions)).toEqual([true, false, false, true]);
    const range = { topic, partition: 0, from: 0n, to: 6n, logSince: "-infinity" };
    expect(await subject.store.countStored(range)).toEqual({
      count: 4n,
      ranges: [
        { from: 0n, to: 2n },
        { from: 3n, to: 4n },
        { from: 5n, to: 6n },
      ],
    });
  });

  test("the overview counts the events by type and source", async () => {
    const firstHour = Math.floor(start / 3_600_000);
    const overview = await subject.store.overview({
      visibility: ALL_EVENTS,
      firstHour,
      endHour: firstHour + 1,
      intervalHours: 1,
      values: 5,
    });
    expect(overview).toMatchObject({
      histogram: { buckets: [{ count: 8 }] },
      types: {
        values: [
          { value: "even", count: 4 },
          { value: "odd", count: 4 },
        ],
      },
      sources: { values: [{ value: "/test", count: 8 }] },
    });
  });

  test("once the topic is recreated, the events of its previous log are left out", async () => {
    const { rows } = await subject.db.pool.query<{ since: string }>({
      text: "update consumer.checkpoint set log_since = clock_timestamp() where topic = $1 returning log_since::text as since",
      values: [topic],
    });
    const { store } = subject;
    expect(
      await store.readLog(topic, { visibility: ALL_EVENTS, from: offsets(), to: end, bytes: 1e6 }),
    ).toEqual({
      events: [],
      next: end,
    });
    expect(await store.areStored(topic, [{ partition: 0, offset: 0n }])).toEqual([false]);
    const range = { topic, partition: 0, from: 0n, to: 7n, logSince: rows[0]!.since };
    expect(await store.countStored(range)).toEqual({ count: 0n, ranges: [] });
    expect(await store.findAt([events[0]![0]!.position], 10, ALL_EVENTS)).toHaveLength(1);
  });
}
