import { randomUUID } from "node:crypto";
import { beforeEach, expect, test } from "vitest";

import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { accountFor } from "#postgres/accounting/log-audit.ts";
import { clearCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { transaction } from "#postgres/db/tx.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { commitBatches, skipRange } from "#postgres/persist/commit.ts";
import { readExpiredTimes } from "#postgres/retention/expired-times.ts";
import { fetchKeptEvents, listKeptEvents } from "#postgres/retention/kept-events.ts";
import { changeSubscription, createSubscription, deleteSubscription } from "#postgres/subscriptions/store.ts";

import { type EventSketch, sketchEvent } from "../support/postgres/fixture.ts";
import { expire } from "../support/persist.ts";
import { offsetsOf, type StoreUnderTest } from "../support/event-store/fixture.ts";

const DAY_MS = 86_400_000;

/** Tests `StoreMaintenance`, and what retention builds on it. Events of 200 days expire, and those of one day stay. */
export function testRetention(subject: StoreUnderTest): void {
  const now = Date.now();
  const daysAgo = (days: number): Date => new Date(now - days * DAY_MS);
  /** Also the name of the consumer group and of the subscription. */
  let topic: string;
  beforeEach(async () => {
    topic = randomUUID();
    await subject.clear();
  });

  const at = (offset: number, days: number, more: Partial<EventSketch> = {}): StoredEvent =>
    sketchEvent({
      topic,
      source: `/${topic}`,
      offset: BigInt(offset),
      time: daysAgo(days).toISOString(),
      ...more,
    });
  const claim = () => takeOver(subject.db, { group: topic, topic, partition: 0, owner: "test" });
  const run = (options: Parameters<typeof expire>[2] = {}): Promise<void> =>
    expire(subject.db, daysAgo(30), { store: subject.maintenance, events: subject.store, ...options });

  async function commit(events: readonly StoredEvent[], store = subject.store) {
    const batch = { events, deadLetters: [], skips: [], nextOffset: events.at(-1)!.position.offset + 1n };
    return (await commitBatches(subject.db, store, [{ claim: await claim(), batch }]))[0];
  }

  async function stored(): Promise<readonly bigint[]> {
    const query = { filter: undefined, visibility: ALL_EVENTS, now, after: undefined, size: 99 } as const;
    return offsetsOf((await subject.store.page({ ...query, order: "time" })).events);
  }

  function audit(to: number) {
    const range = { group: topic, topic, partition: 0, from: 0n, to: BigInt(to), logSince: "-infinity" };
    return accountFor(subject.db, subject.store, range, new AbortController().signal);
  }

  async function subscribe(): Promise<void> {
    await createSubscription(
      subject.db,
      { id: topic, restriction: { tenant: undefined } },
      {
        description: "",
        filter: `source = "/${topic}"`,
        ordered: false,
        retry: { delaysMs: [0], statuses: [] },
        destination: { kind: "pull", leaseMs: 1_000, coalesce: false },
        secrets: null,
      },
      Infinity,
    );
  }

  async function deliveries(): Promise<readonly string[]> {
    const text = "select event_id from delivery.delivery where source = $1 order by event_id";
    return (await subject.db.pool.query<{ event_id: string }>(text, [`/${topic}`])).rows.map(
      (row) => row.event_id,
    );
  }

  const kept = (events: readonly StoredEvent[]) =>
    fetchKeptEvents(
      subject.db.pool,
      events.map((each) => ({
        occurredAt: occurredAt(each),
        source: each.event.source,
        eventId: each.event.id,
      })),
    );

  test("old events expire although Kafka has them, and the log floor passes them", async () => {
    const { store, maintenance } = subject;
    const [old, recent] = [at(0, 200), at(1, 1)];
    await commit([old, recent]);
    expect(await maintenance.retentionTime(daysAgo(-400))).toEqual(daysAgo(1));
    await run({ cutoff: daysAgo(200) });
    expect(await stored()).toEqual([0n, 1n]);
    expect(await store.logFloor(topic)).toEqual({ offsets: new Map(), receiveTime: undefined, short: [] });
    expect(await store.retained(topic)).toMatchObject({ hasRemovedEvents: false });
    const usage = await store.usage();
    expect(usage.oldestTime).toBe(occurredAt(old));
    expect(usage.bytes).toBeGreaterThan(0);

    await run();
    expect(await stored()).toEqual([1n]);
    expect(await store.get({ source: old.event.source, id: old.event.id }, ALL_EVENTS)).toBeUndefined();
    expect(await store.logFloor(topic)).toEqual({
      offsets: new Map([[0, 1n]]),
      receiveTime: old.acceptTime,
      short: [],
    });
    const { hasRemovedEvents, since } = await store.retained(topic);
    expect(hasRemovedEvents).toBe(true);
    expect(since).toBeGreaterThan(daysAgo(200).getTime());
    expect(await store.usage()).toMatchObject({ oldestTime: occurredAt(recent), detached: usage.detached });
  });

  test("an expiry records the last receive time, also if a replay has a higher offset or the log has moved", async () => {
    const lastReceived = async () =>
      (await readExpiredTimes(subject.db, new AbortController().signal)).lastReceived;
    const receivedAt = (days: number) => ({ acceptTime: daysAgo(days).getTime() });
    await subject.db.pool.query("delete from consumer.expired_receive_time");
    await commit([at(0, 200, receivedAt(9)), at(1, 200, receivedAt(200)), at(2, 1, receivedAt(1))]);
    await run();
    expect(await lastReceived()).toEqual({ long: daysAgo(9).getTime() });

    await commit([at(3, 200, receivedAt(8))]);
    topic = randomUUID();
    await commit([at(0, 200, receivedAt(7))]);
    await run();
    expect(await lastReceived()).toEqual({ long: daysAgo(7).getTime() });
  });

  test("an idempotency key expires with its event", async () => {
    const keyed = (offset: number, days: number, key: string): StoredEvent =>
      at(offset, days, { extensions: new Map([["weiridempotencykey", key]]) });
    await commit([keyed(0, 200, "old"), keyed(1, 1, "recent")]);
    await run();
    expect((await subject.db.pool.query("table events.timeless_key")).rowCount).toBe(1);
    expect(await commit([keyed(2, 1, "old"), keyed(3, 1, "recent")])).toMatchObject({
      written: 1,
      duplicates: 1,
    });
    expect(await stored()).toEqual([1n, 2n]);
  });

  test("unless they are dropped, expired events are set aside, and so are later ones of the same time", async () => {
    const { detached } = await subject.store.usage();
    for (const offset of [0, 1]) {
      await commit([at(offset, 200)]);
      await run({ drop: false });
      expect(await stored()).toEqual([]);
    }
    const usage = await subject.store.usage();
    expect(usage.detached.count).toBe(detached.count + 2);
    expect(usage.detached.bytes).toBeGreaterThan(detached.bytes);
  });

  test("the audit counts exactly the expired offsets, and still finds a missing one among them", async () => {
    const first = at(0, 200);
    await commit([first, at(1, 1), at(2, 300), at(3, 200), at(4, 200, { id: first.event.id }), at(6, 200)]);
    await run();
    expect(await audit(7)).toMatchObject({
      stored: 1n,
      duplicates: 1n,
      expired: 4n,
      unaccountedRanges: [{ from: 5n, to: 6n }],
      contradicted: 0n,
    });
    await run({ log: { topic, starts: new Map([[0, { start: 4n }]]) } });
    expect(await audit(7)).toMatchObject({ expired: 1n });
  });

  test("reading expired events again neither stores nor delivers them, but a skipped or resent one is new", async () => {
    await subscribe();
    const events = [
      at(0, 200, { id: "a" }),
      at(1, 200, { id: "a" }),
      at(2, 200, { id: "skipped" }),
      at(3, 200, { id: "b" }),
    ];
    await commit(events.slice(0, 2));
    await skipRange(subject.db, subject.store, await claim(), { from: 2n, to: 3n, kind: "RESTART" });
    await commit(events.slice(3));
    await subject.db.pool.query("update delivery.delivery set state = 'DELIVERED' where source = $1", [
      `/${topic}`,
    ]);
    await run();
    expect(await deliveries()).toEqual([]);

    await transaction(subject.db, (tx) => clearCheckpoints(tx, subject.store, topic));
    expect(
      await skipRange(subject.db, subject.store, await claim(), { from: 0n, to: 4n, kind: "ELSEWHERE" }),
    ).toBe(0n);
    await transaction(subject.db, (tx) => clearCheckpoints(tx, subject.store, topic));
    expect(await commit(events)).toMatchObject({ written: 1, duplicates: 1, redelivered: 2 });
    expect(await commit([at(4, 200, { id: "b" })])).toMatchObject({ written: 1 });
    expect((await stored()).toSorted((a, b) => Number(a - b))).toEqual([2n, 4n]);
    expect(await deliveries()).toEqual(["b", "skipped"]);
    expect(await audit(5)).toMatchObject({
      stored: 2n,
      duplicates: 1n,
      expired: 2n,
      skipped: 0n,
      unaccounted: 0n,
    });
  });

  test("a batch that is being read again is rejected if its events expire meanwhile", async () => {
    const { store } = subject;
    const events = [at(0, 200)];
    await commit(events);
    const write: typeof store.write = async (batches) => {
      await run();
      return store.write(batches);
    };
    await expect(commit(events, { ...store, write })).rejects.toThrow("expired");
    expect(await commit(events)).toMatchObject({ written: 0, redelivered: 1 });
    if (!subject.isAtomic) await run();
    expect(await stored()).toEqual([]);
  });

  test("events are kept exactly while they have unfinished or failed deliveries", async () => {
    await subscribe();
    const content = {
      data: new Uint8Array([0, 255]),
      subject: "s",
      extensions: new Map([["tenant", "acme"]]),
    };
    const states = ["CANCELLED", "DELIVERED", "FAILED", "PENDING", "RETRYING"];
    const events = states.map((id, offset) => at(offset, 200, { id, ...(offset === 2 && content) }));
    await commit([...events, at(5, 1, { id: "recent" })]);
    const setState = (state: string) =>
      subject.db.pool.query(
        `update delivery.delivery set state = ${state},
        finished_at = case when ${state} not in ('PENDING', 'RETRYING') then now() end where source = $1`,
        [`/${topic}`],
      );
    await setState("replace(event_id, 'recent', 'DELIVERED')");
    await run();
    expect(await stored()).toEqual([5n]);
    expect(await kept(events)).toEqual([undefined, undefined, ...events.slice(2)]);
    expect(await transaction(subject.db, (tx) => listKeptEvents(tx, undefined, 99))).toContainEqual(
      events[2],
    );
    expect(await deliveries()).toEqual(["FAILED", "PENDING", "RETRYING", "recent"]);

    await setState("replace(state, 'PENDING', 'DELIVERED')");
    await run();
    expect(await kept(events.slice(2))).toEqual([events[2], undefined, events[4]]);
    expect(await deliveries()).toEqual(["FAILED", "RETRYING", "recent"]);
    await changeSubscription(
      subject.db,
      { id: topic, restriction: { tenant: undefined } },
      deleteSubscription,
    );
    await run();
    expect(await kept(events.slice(2))).toEqual([undefined, undefined, undefined]);
  });

  test("events that arrive late during a run keep only their own finished deliveries", async () => {
    const { maintenance } = subject;
    await subscribe();
    async function deliver(events: readonly StoredEvent[]): Promise<void> {
      await commit(events);
      const text = "update delivery.delivery set state = 'DELIVERED' where source = $1";
      await subject.db.pool.query(text, [`/${topic}`]);
    }
    await deliver([at(0, 200, { id: "expired" })]);
    const remove: typeof maintenance.remove = async (period, ...rest) => {
      await maintenance.remove(period, ...rest);
      const time = daysAgo(200).getTime();
      if (period.from <= time && time < period.before) await deliver([at(1, 200, { id: "late" })]);
    };
    await run({ store: { ...maintenance, remove } });
    expect(await stored()).toEqual([1n]);
    expect(await deliveries()).toEqual(["late"]);
  });

  test("an event that arrives just before its period is removed is kept and accounted for", async () => {
    const { maintenance } = subject;
    await subscribe();
    const [first, late] = [at(0, 200), at(1, 200)];
    await commit([first]);
    const remove: typeof maintenance.remove = async (period, ...rest) => {
      const time = daysAgo(200).getTime();
      if (period.from <= time && time < period.before) await commit([late]);
      return maintenance.remove(period, ...rest);
    };
    await run({ store: { ...maintenance, remove } });
    expect(await stored()).toEqual([]);
    expect(await kept([first, late])).toEqual([first, late]);
    expect(await audit(2)).toMatchObject({ expired: 2n, unaccounted: 0n });
  });
}
