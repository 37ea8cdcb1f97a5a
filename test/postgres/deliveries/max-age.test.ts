import { expect, it } from "vitest";

import { timestampFrom } from "#core/encoding/timestamp.ts";
import { type Destination } from "#core/subscriptions/subscription.ts";
import { DEFAULT_TENANT_LIMITS } from "#core/tenants/limits.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { transaction } from "#postgres/db/tx.ts";
import { createDeliveries, deferDeliveries } from "#postgres/deliveries/create.ts";
import { recordDispatches } from "#postgres/deliveries/push/dispatch.ts";
import { readDue } from "#postgres/deliveries/due.ts";
import { applyMaxAges } from "#postgres/deliveries/expiry.ts";
import { claimQueues, sweepQueues } from "#postgres/deliveries/push/leases.ts";
import { FRONT } from "#postgres/deliveries/position.ts";
import { applyUpdates } from "#postgres/deliveries/transitions.ts";
import { pauseSubscription, resumeSubscription } from "#postgres/subscriptions/store.ts";

import { useDatabase } from "../../support/postgres/fixture.ts";
import { createQueue, MINUTE, PULL, type QueueOptions } from "../../support/deliveries/queue.ts";

const suite = useDatabase();
const MAX_AGE = 15 * MINUTE;
const WORKER = { workerId: "a", leaseMs: MINUTE };
const WEBHOOK = { kind: "webhook", timeoutMs: 60_000 } as Destination;

const pass = (sinceLastPassMs = 0) =>
  applyMaxAges(suite.db, createEventStore(suite.db), sinceLastPassMs, new AbortController().signal);

const subscribe = (maxAgeMs: number | undefined, options: QueueOptions = {}) =>
  createQueue(suite.db, { ...options, maxAgeMs });

const readFirst = async (key: number) =>
  (await readDue(suite.db.pool, createEventStore(suite.db), [{ key, limit: 1, from: FRONT, skip: [] }]))[0]!
    .ready[0]!;

// It comes first, because it needs a database without a maximum age.
it("a worker has nothing to look for until a subscription has one, which then applies to its backlog", async () => {
  const mayExpire = async () => (await sweepQueues(suite.db, WORKER)).mayExpire;
  const queue = await subscribe(undefined);
  await queue.store({ old: 0 });
  await queue.wait(100 * MAX_AGE);
  await queue.store({ young: 0 });
  expect(await mayExpire()).toBe(false);
  await queue.setMaxAge(MAX_AGE);
  expect(await mayExpire()).toBe(true);
  await queue.store({ "stored late": 2 * MAX_AGE });
  await pass();
  expect(await queue.states()).toEqual(["old EXPIRED", "young PENDING", "stored late EXPIRED"]);

  await queue.wait(3 * MAX_AGE);
  await pass(3 * MAX_AGE);
  expect(await queue.states()).toContain("young EXPIRED");
});

it("an impossible record timestamp counts from when the event is stored, and an old one counts as it is", async () => {
  const now = Date.now();
  const timestamps = {
    absent: -1,
    seconds: Math.floor(now / 1_000),
    micros: now * 1_000,
    old: now - 2 * MAX_AGE,
  };
  const time = timestampFrom(Math.floor(now / 1_000), 0);
  const queue = await subscribe(MAX_AGE);
  for (const [name, acceptTime] of Object.entries(timestamps)) {
    const stored = queue.event(name);
    await queue.persist({ ...stored, event: { ...stored.event, time }, acceptTime });
  }
  await pass();
  expect(await queue.states()).toEqual([
    "absent PENDING",
    "seconds PENDING",
    "micros PENDING",
    "old EXPIRED",
  ]);
  await queue.wait(MAX_AGE + MINUTE);
  await pass(MAX_AGE + MINUTE);
  expect(await queue.states()).toEqual(Object.keys(timestamps).map((name) => `${name} EXPIRED`));
});

it("a paused subscription's deliveries expire, and a retry or a backfill starts their age", async () => {
  const queue = await subscribe(MAX_AGE);
  await queue.locked(pauseSubscription);
  await queue.store({ a: MAX_AGE + MINUTE, b: MAX_AGE - MINUTE });
  await pass();
  expect(await queue.states()).toEqual(["a EXPIRED", "b PENDING"]);

  await queue.retryAll();
  const past = { stored: queue.event("c", 100 * MAX_AGE), storedAt: 1n };
  await queue.locked(({ tx, subscription }) =>
    createDeliveries(tx, [{ ...past, recipients: [subscription] }]),
  );
  await queue.wait(MAX_AGE - MINUTE);
  await pass();
  expect(await queue.states()).toEqual(["a PENDING", "b EXPIRED", "c PENDING"]);
  await queue.locked(resumeSubscription);
  expect((await queue.pull()).map(({ eventId }) => eventId)).toEqual(["a"]);
});

it("a pull hands out nothing that is too old, even from before the maximum age was set", async () => {
  const queue = await subscribe(undefined);
  await queue.store({ a: 2 * MAX_AGE, b: 0 });
  await queue.setMaxAge(MAX_AGE);
  expect((await queue.pull()).map(({ eventId }) => eventId)).toEqual(["b"]);
  expect(await queue.states()).toEqual(["a EXPIRED", "b PENDING"]);
});

it("the worker's pass counts an age from the same time as a pull", async () => {
  const queue = await subscribe(undefined);
  await queue.store({ "stored late": 2 * MAX_AGE });
  await queue.setMaxAge(MAX_AGE);
  await pass();
  expect(await queue.states()).toEqual(["stored late EXPIRED"]);
});

it.each([
  [0, 1],
  [2 * MAX_AGE, 0],
])("of an event that is %i ms old, storing gives the scheduler %i deliveries", async (ageMs, count) => {
  const queue = await subscribe(MAX_AGE, { destination: WEBHOOK });
  const created = await queue.locked(({ tx, subscription }) =>
    deferDeliveries(tx, [{ stored: queue.event("a", ageMs), recipients: [subscription] }], 1),
  );
  expect(created()).toHaveLength(count);
});

it("a lease that began in time can be acknowledged, but is not retried", async () => {
  const queue = await subscribe(MAX_AGE);
  await queue.store({ a: 0, b: 0 });
  const [a, b] = await queue.pull();
  await queue.wait(2 * MAX_AGE);
  await pass();
  await queue.end([a!], "SUCCEEDED");
  await queue.end([b!], "RETRYABLE");
  expect(await queue.states()).toEqual(["a DELIVERED", "b EXPIRED"]);
});

it("an ordered delivery fails at once if its retry would come too late, and its key goes on", async () => {
  const queue = await subscribe(MAX_AGE, { ordered: true });
  await queue.store({ a: 0, b: 0 });
  await queue.end(await queue.pull(), "RETRYABLE", 0);
  expect(await queue.states()).toEqual(["a RETRYING", "b PENDING"]);
  await queue.end(await queue.pull(), "SUCCEEDED");
  await queue.store({ c: 0 });
  await queue.end(await queue.pull(), "RETRYABLE");
  expect(await queue.drain()).toEqual(["c"]);
  expect(await queue.states()).toContain("b EXPIRED");
});

it.each([
  [true, "a EXPIRED"],
  [false, "a RETRYING"],
])("a webhook whose retry would come too late, with ordered = %s, has %s", async (ordered, state) => {
  const queue = await subscribe(MAX_AGE, { ordered, destination: WEBHOOK });
  await queue.store({ a: MAX_AGE - MINUTE });
  const { lease } = (await claimQueues(suite.db, WORKER, [queue.key]))[0]!;
  const transition = { state: "RETRYING", attemptCount: 1, delayMs: 2 * MINUTE } as const;
  const report = { lease, release: true, updates: [{ delivery: await readFirst(queue.key), transition }] };
  await transaction(suite.db, (tx) =>
    recordDispatches(tx, [report], {
      ...WORKER,
      store: createEventStore(suite.db),
      wait: true,
      tenantLimits: DEFAULT_TENANT_LIMITS,
    }),
  );
  expect(await queue.states()).toEqual([state]);
});

it("an ordered webhook expires a key's whole backlog at once, but waits for another key's request", async () => {
  const queue = await subscribe(MAX_AGE, { ordered: true, destination: WEBHOOK });
  const justTooOld = MAX_AGE + 1_000;
  await queue.store({ a: justTooOld, b: justTooOld, c: justTooOld, fresh: 0, other: justTooOld });
  await suite.db.pool.query(
    "update delivery.delivery set order_key = order_key # 1 where subscription = $1 and event_id = 'other'",
    [queue.key],
  );
  const { lease } = (await claimQueues(suite.db, WORKER, [queue.key]))[0]!;
  const store = createEventStore(suite.db);
  const [read] = await readDue(suite.db.pool, store, [{ key: queue.key, limit: 1, from: FRONT, skip: [] }]);
  const report = { lease, release: false, updates: read!.undeliverable };
  await transaction(suite.db, (tx) =>
    recordDispatches(tx, [report], { ...WORKER, store, wait: true, tenantLimits: DEFAULT_TENANT_LIMITS }),
  );
  expect(await queue.states()).toEqual([
    "a EXPIRED",
    "b EXPIRED",
    "c EXPIRED",
    "fresh PENDING",
    "other PENDING",
  ]);
});

it("an ordered key goes on when a new maximum age ends before its scheduled retry", async () => {
  const queue = await subscribe(undefined, { ordered: true });
  await queue.store({ a: 0, b: 0 });
  await queue.end(await queue.pull(), "RETRYABLE");
  await queue.setMaxAge(120 * MINUTE);
  await pass();
  expect(await queue.drain()).toEqual([]);
  await queue.setMaxAge(MAX_AGE);
  await pass();
  expect(await queue.drain()).toEqual(["b"]);
});

it.each([MAX_AGE, undefined])(
  "an event can bring the start of its age, stored under the limit %s",
  async (maxAge) => {
    const queue = await subscribe(maxAge);
    await queue.persist(
      { ...queue.event("recorded"), ageFrom: Date.now() - 2 * MAX_AGE },
      { ...queue.event("replayed", 2 * MAX_AGE), ageFrom: Date.now() },
    );
    await queue.setMaxAge(MAX_AGE);
    expect(await queue.drain()).toEqual(["replayed"]);
  },
);

it.each([MAX_AGE, undefined])(
  "an undo keeps the age of a delivery stored under the limit %s",
  async (maxAge) => {
    const queue = await subscribe(maxAge);
    await queue.store({ a: 0 });
    await (await queue.cancel()).run();
    await queue.setMaxAge(MAX_AGE);
    await queue.wait(2 * MAX_AGE);
    await (await queue.undo()).run();
    await pass();
    expect(await queue.states()).toEqual(["a EXPIRED"]);
  },
);

it("an event that is too old replaces no earlier one", async () => {
  const queue = await subscribe(MAX_AGE, { ordered: true, destination: { ...PULL, coalesce: true } });
  await queue.store({ a: 0, b: 0, c: 2 * MAX_AGE });
  await queue.drain();
  expect(await queue.states()).toEqual(["a COALESCED", "b DELIVERED", "c EXPIRED"]);
});

it("a request that may be in flight gets time to end, and expiring leaves the endpoint healthy", async () => {
  const queue = await subscribe(MAX_AGE, { destination: WEBHOOK });
  // A request gets at most 45 s beyond the maximum age, and 2 s to be recorded. Only "a" will be past that.
  await queue.store({ a: 50_000, b: 1_000 });
  await claimQueues(suite.db, WORKER, [queue.key]);
  const sent = await readFirst(queue.key);
  await queue.wait(MAX_AGE);
  await pass();
  expect(await queue.states()).toEqual(["a EXPIRED", "b PENDING"]);
  const { rows } = await suite.db.pool.query(
    `select circuit, failing_since, last_error_at, unreported
    from delivery.queue join delivery.failure_summary using (subscription) where subscription = $1`,
    [queue.key],
  );
  expect(rows).toEqual([{ circuit: null, failing_since: null, last_error_at: null, unreported: 1 }]);

  const success = { delivery: sent, transition: { state: "DELIVERED", attemptCount: 1 } } as const;
  await queue.locked((locked) => applyUpdates(locked, [success]));
  expect(await queue.states()).toContain("a DELIVERED");
});

it("a large backlog holds up no other subscription", async () => {
  const [large, small] = [await subscribe(MAX_AGE), await subscribe(MAX_AGE)];
  // One more than a pass expires for one subscription.
  await large.store(Object.fromEntries(Array.from({ length: 1_001 }, (_, index) => [index, 2 * MAX_AGE])));
  await small.store({ a: 2 * MAX_AGE });
  expect(await pass()).toBe(false);
  expect(await small.states()).toEqual(["a EXPIRED"]);
  expect(await pass()).toBe(true);
  expect((await large.states()).filter((state) => !state.endsWith("EXPIRED"))).toEqual([]);
});
