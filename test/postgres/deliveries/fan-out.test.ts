import { randomUUID } from "node:crypto";
import { describe, expect, it, onTestFinished } from "vitest";

import { eventItem } from "#core/erasures/erasure.ts";
import { type StoredEvent } from "#core/event.ts";
import { applyRetention, cancelDeleted } from "#postgres/deliveries/cleanup.ts";
import { DEFAULT_TENANT_LIMITS } from "#core/tenants/limits.ts";
import { transaction } from "#postgres/db/tx.ts";
import { recordDispatches } from "#postgres/deliveries/push/dispatch.ts";
import { readDue } from "#postgres/deliveries/due.ts";
import { claimQueues, sweepQueues } from "#postgres/deliveries/push/leases.ts";
import { FRONT } from "#postgres/deliveries/position.ts";
import { listDeliveries, readAttempts } from "#postgres/deliveries/read.ts";
import { CLOSED_CIRCUIT } from "#core/deliveries/circuit.ts";
import {
  cancelErasure,
  claimErasure,
  type ErasureRow,
  getErasure,
  startErasure,
} from "#postgres/erasures/erasures.ts";
import { createBatchWriter } from "#postgres/persist/batch-writer.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { skipRange } from "#postgres/persist/commit.ts";
import {
  changeSubscription,
  createSubscription,
  deleteSubscription,
  type SubscriptionValues,
  updateSubscription,
} from "#postgres/subscriptions/store.ts";
import { createEventStore } from "#event-store/postgres/index.ts";

import { type ErasureOptions } from "../../../workers/erasures/options.ts";
import { takeStep } from "../../../workers/erasures/steps.ts";
import { createProxy, openDatabase, sketchEvent, useDatabase } from "../../support/postgres/fixture.ts";
import { persistBatch } from "../../support/persist.ts";

const restriction = { tenant: undefined };
const suite = useDatabase();
const NEVER = new AbortController().signal;
const DAY_MS = 86_400_000;
const KEEP = { expiryMs: DAY_MS, deliveredMs: DAY_MS, failedMs: DAY_MS };

/** A partition and a subscription id that no other test uses. */
async function setUp() {
  const id = randomUUID();
  const claim = await takeOver(suite.db, { group: "persist", topic: id, partition: 0, owner: "a" });
  const time = new Date().toISOString();
  const batch = (...events: StoredEvent[]) => ({
    events,
    deadLetters: [],
    skips: [],
    nextOffset: events.at(-1)!.position.offset + 1n,
  });
  return {
    id,
    claim,
    batch,
    event: (eventId: string, offset: number, more = {}) =>
      sketchEvent({ topic: id, source: `/${id}`, id: eventId, offset: BigInt(offset), time, ...more }),
    store: (...events: StoredEvent[]) => persistBatch(suite.db, claim, batch(...events)),
    subscribe: async (values: Partial<SubscriptionValues> = {}) => {
      const created = await createSubscription(
        suite.db,
        { id, restriction },
        {
          description: "",
          filter: `source = "/${id}"`,
          ordered: false,
          retry: { delaysMs: [0], statuses: [] },
          destination: { kind: "pull", leaseMs: 1_000, coalesce: false },
          secrets: null,
          ...values,
        },
        Infinity,
      );
      if (typeof created === "string") throw new Error(created);
      return created.subscription.key;
    },
  };
}

const rowsOf = async (subscription: number) =>
  (
    await listDeliveries(suite.db, createEventStore(suite.db), {
      owner: undefined,
      restriction,
      subscription,
      limit: 100,
    })
  ).toReversed();
const eventIdsOf = async (subscription: number) => (await rowsOf(subscription)).map(({ eventId }) => eventId);
const blockedSessions = async () =>
  (
    await suite.db.probes.query(
      "select from pg_stat_activity where datname = current_database() and wait_event = 'advisory'",
    )
  ).rowCount;

// It comes first, because it needs a database without deliveries.
it("a sweep finds work in a retry that is not due yet, and in a notice, so that neither waits for a back-off", async () => {
  const { event, store, subscribe } = await setUp();
  async function hasWorkAfter(statement: string): Promise<boolean> {
    await suite.db.pool.query(statement);
    return (await sweepQueues(suite.db, { workerId: "a", leaseMs: 1_000 })).hasWork;
  }
  await subscribe();
  await store(event("a", 0));
  await suite.db.pool.query("delete from delivery.notice");
  expect(await hasWorkAfter("update delivery.delivery set due_at = now() + '1 h'")).toBe(true);
  expect(await hasWorkAfter("delete from delivery.delivery")).toBe(false);
  expect(await hasWorkAfter("insert into delivery.notice (kind, body) values ('event', '{}')")).toBe(true);
  expect(await hasWorkAfter("delete from delivery.notice")).toBe(false);
});

describe("fan-out", () => {
  it("creates one delivery for each matching event stored after the subscription was created", async () => {
    const { event, store, subscribe, batch, claim } = await setUp();
    await store(event("before", 0));
    const key = await subscribe();
    await store(event("alone", 1), event("other", 2, { source: "/other" }));
    await createBatchWriter(suite.db, createEventStore(suite.db)).commit(claim, batch(event("shared", 3)));
    expect(await eventIdsOf(key)).toEqual(["alone", "shared"]);
  });

  it("creates none for a duplicate or a rewind, even if the first copy has none", async () => {
    const { event, store, subscribe } = await setUp();
    await store(event("old", 0));
    const key = await subscribe();
    await store(event("old", 0), event("old", 1), event("new", 2), event("new", 3));
    expect(await eventIdsOf(key)).toEqual(["new"]);
  });

  it("covers an event that was skipped and later stored below the high-water mark", async () => {
    const { event, store, subscribe, claim, batch } = await setUp();
    const key = await subscribe();
    await skipRange(suite.db, createEventStore(suite.db), claim, { from: 0n, to: 1n, kind: "ELSEWHERE" });
    await store(event("later", 1));
    await persistBatch(suite.db, { ...claim, highWater: 2n }, batch(event("skipped", 0), event("later", 1)));
    expect(await eventIdsOf(key)).toEqual(["later", "skipped"]);
  });

  it.each(["before", "after"] as const)(
    "creates exactly one if the connection breaks %s the commit",
    async (when) => {
      const { event, store, subscribe, claim, batch } = await setUp();
      const key = await subscribe();
      await using proxy = await createProxy(suite.url);
      await using db = openDatabase(proxy.url);
      proxy.breakAt("commit", when);
      await expect(persistBatch(db, claim, batch(event("a", 0)))).rejects.toThrow(/./);
      await store(event("a", 0));
      expect(await eventIdsOf(key)).toEqual(["a"]);
    },
  );

  it("makes a new subscription wait for a batch that has already read the old list", async () => {
    const { subscribe } = await setUp();
    const storing = await suite.db.pool.connect();
    await storing.query("begin; select delivery.lock_operator_subscriptions()");
    const created = subscribe();
    await expect.poll(blockedSessions, { interval: 5 }).toBe(1);
    await storing.query("commit");
    storing.release();
    expect(await created).toBeGreaterThan(0);
  });

  it("applies a changed filter to later events, and gives a recreated id nothing", async () => {
    const { id, event, store, subscribe } = await setUp();
    const key = await subscribe();
    await store(event("a", 0));
    await changeSubscription(suite.db, { id, restriction }, (locked) =>
      updateSubscription(locked, { filter: `source = "/${id}" id = c` }),
    );
    await store(event("b", 1), event("c", 2));
    expect(await eventIdsOf(key)).toEqual(["a", "c"]);

    await changeSubscription(suite.db, { id, restriction }, deleteSubscription);
    expect(await eventIdsOf(await subscribe())).toEqual([]);
    await cancelDeleted(suite.db, NEVER);
    const { rows } = await suite.db.pool.query(
      "select state from delivery.delivery where subscription = $1",
      [key],
    );
    expect(rows).toEqual([{ state: "CANCELLED" }, { state: "CANCELLED" }]);
  });
});

describe("recording attempts", () => {
  it("is safe to repeat, and is fenced once another worker has the lease", async () => {
    const { event, store, subscribe } = await setUp();
    const key = await subscribe({ destination: { kind: "webhook" } as never });
    await store(event("a", 0));
    const claim = async (owner: string) =>
      (await claimQueues(suite.db, { workerId: owner, leaseMs: 0 }, [key]))[0]!.lease;
    const lease = await claim("first");
    const [delivery] = (
      await readDue(suite.db.pool, createEventStore(suite.db), [{ key, limit: 10, from: FRONT, skip: [] }])
    )[0]!.ready;
    const report = (time: bigint, attemptCount: number) => ({
      lease,
      release: false,
      health: { revision: 1, circuit: CLOSED_CIRCUIT, lane: "FAST" as const },
      updates: [
        {
          delivery: { ...delivery!, attemptCount },
          attempt: { time, durationMs: 1, outcome: "RETRYABLE" as const, probe: false },
          transition: { state: "RETRYING" as const, attemptCount: attemptCount + 1, delayMs: 0 },
        },
      ],
    });

    const record = async (time: bigint, attemptCount: number) =>
      (
        await transaction(suite.db, (tx) =>
          recordDispatches(tx, [report(time, attemptCount)], {
            store: createEventStore(suite.db),
            leaseMs: 0,
            wait: true,
            tenantLimits: DEFAULT_TENANT_LIMITS,
          }),
        )
      ).some(({ subscription }) => subscription.key === key);

    for (const _ of ["once", "again"]) expect(await record(1n, 0)).toBe(true);
    await claim("second");
    expect(await record(2n, 1)).toBe(false);
    expect(await rowsOf(key)).toMatchObject([{ attemptCount: 1 }]);
    expect(
      (await readAttempts(suite.db, [delivery!.id], { tenant: undefined })).get(delivery!.id),
    ).toHaveLength(1);
  });

  it("leaves alone a delivery that was given the same id and position after a failover", async () => {
    const { event, store, subscribe } = await setUp();
    const key = await subscribe({ destination: { kind: "webhook" } as never });
    await store(event("lost", 0));
    const { lease } = (await claimQueues(suite.db, { workerId: "a", leaseMs: 0 }, [key]))[0]!;
    const request = { key, limit: 10, from: FRONT, skip: [] };
    const lost = (await readDue(suite.db.pool, createEventStore(suite.db), [request]))[0]!.ready[0]!;
    await suite.db.pool.query(`
      delete from delivery.delivery where id = ${lost.id};
      select setval(pg_get_serial_sequence('delivery.delivery', 'id'), ${lost.id}, false),
        setval('delivery.position', ${lost.position}, false)`);
    await store(event("other", 1));

    const update = {
      delivery: lost,
      attempt: { time: 1n, durationMs: 1, outcome: "SUCCEEDED" as const, probe: false },
      transition: { state: "DELIVERED" as const, attemptCount: 1 },
    };
    const options = {
      store: createEventStore(suite.db),
      leaseMs: 0,
      wait: true,
      tenantLimits: DEFAULT_TENANT_LIMITS,
    };
    await transaction(suite.db, (tx) =>
      recordDispatches(tx, [{ lease, release: false, updates: [update] }], options),
    );
    expect(await rowsOf(key)).toMatchObject([{ id: lost.id, eventId: "other", state: "PENDING" }]);
    expect((await readAttempts(suite.db, [lost.id], { tenant: undefined })).get(lost.id) ?? []).toEqual([]);
  });
});

describe("retention", () => {
  it("fails a delivery that has waited too long, and later removes it", async () => {
    const { event, store, subscribe } = await setUp();
    const key = await subscribe();
    await store(event("old", 0, { time: "2020-06-01T00:00:00Z" }));

    await applyRetention(suite.db, createEventStore(suite.db), KEEP, NEVER);
    expect(await rowsOf(key)).toMatchObject([{ state: "PENDING" }]);
    await applyRetention(
      suite.db,
      createEventStore(suite.db),
      { ...KEEP, expiryMs: 0, deliveredMs: 0 },
      NEVER,
    );
    expect(await rowsOf(key)).toMatchObject([{ state: "FAILED", failureReason: "EXPIRED" }]);

    await applyRetention(suite.db, createEventStore(suite.db), { ...KEEP, failedMs: 0 }, NEVER);
    expect(await rowsOf(key)).toEqual([]);
    expect(
      (await suite.db.pool.query("select from delivery.subscription where deleted_at is not null")).rowCount,
    ).toBe(0);
  });
});

describe("while an erasure runs", () => {
  const SCAN = { isDryRun: false, isCounting: false, counted: {}, examples: [] };
  const BY_TEXT = { filter: JSON.stringify({ text: "dave", filter: "" }), scan: SCAN };

  /** Starts an erasure that covers offsets 0 to 3, and no later one. */
  async function start(request: Partial<ErasureRow>, listed: readonly StoredEvent[] = []): Promise<bigint> {
    const { id } = await startErasure(
      suite.db,
      { reason: "", outboxes: [], startedBy: "alice", startedAt: 0n, endOffsets: { 0: "4" }, ...request },
      listed.map((each) => ({ ...eventItem(each), erasedAt: 0n, erasedBy: "alice" })),
    );
    onTestFinished(() => cancelErasure(suite.db, id));
    return id;
  }

  it.each([
    ["a filter", { filter: "subject = dave" }, ["other", "later"]],
    ["a text", BY_TEXT, ["other", "later"]],
    ["a list", {}, ["other", "later"]],
    [
      "a text that is still being counted",
      { ...BY_TEXT, scan: { ...SCAN, isCounting: true } },
      ["alone", "shared", "other", "later"],
    ],
  ])("only the events that it spares get deliveries: %s", async (_, request, expected) => {
    const { event, store, subscribe, batch, claim } = await setUp();
    const subscription = await subscribe();
    const dave = { subject: "dave" };
    const [alone, shared] = [event("alone", 0, dave), event("shared", 1, dave)];
    await start(request, "filter" in request ? [] : [alone, shared]);
    await store(alone);
    const writer = createBatchWriter(suite.db, createEventStore(suite.db));
    await writer.commit(claim, batch(shared, event("other", 2), event("later", 4, dave)));
    expect(await eventIdsOf(subscription)).toEqual(expected);
  });

  it("a match that is stored during a step is counted once, and is erased even after a cancellation", async () => {
    const { id: topic, event, store } = await setUp();
    const options = { db: suite.db, store: createEventStore(suite.db), topic, outboxes: new Map() };
    const subject = topic;
    const id = await start({ filter: `subject = "${subject}"`, phase: "EVENTS" });
    async function step(meanwhile?: StoredEvent): Promise<void> {
      const claimed = await claimErasure(suite.db, id, "a");
      if (meanwhile !== undefined) await store(meanwhile);
      await takeStep(options as unknown as ErasureOptions, claimed!);
    }
    await step(event("during a search", 0, { subject }));
    await step(event("during erasing", 1, { subject }));
    await store(event("last", 2, { subject }));
    await cancelErasure(suite.db, id);
    await store(event("spared", 3, { subject }));
    await step();

    expect(await getErasure(suite.db, id)).toMatchObject({ counts: { events: 3 } });
    const { rows } = await suite.db.pool.query("select id from events.event where subject = $1", [subject]);
    expect(rows).toEqual([{ id: "spared" }]);
  });
});
