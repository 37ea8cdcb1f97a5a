import { randomUUID } from "node:crypto";
import { expect, it } from "vitest";

import { type Destination } from "#core/subscriptions/subscription.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { createDeliveries } from "#postgres/deliveries/create.ts";
import { readDue } from "#postgres/deliveries/due.ts";
import { applyMaxAges } from "#postgres/deliveries/expiry.ts";
import { claimQueues, sweepQueues } from "#postgres/deliveries/leases.ts";
import { FRONT } from "#postgres/deliveries/position.ts";
import { acknowledge, pull } from "#postgres/deliveries/pull.ts";
import { retryDelivery } from "#postgres/deliveries/repair.ts";
import { applyUpdates } from "#postgres/deliveries/transitions.ts";
import { type LockedQueue, withQueue } from "#postgres/subscriptions/queue.ts";
import { createSubscription, pauseSubscription, updateSubscription } from "#postgres/subscriptions/store.ts";

import { persistBatch } from "../../support/persist.ts";
import { sketchEvent, useDatabase } from "../fixture.ts";

const suite = useDatabase();
const MINUTE = 60_000;
const MAX_AGE = 15 * MINUTE;
const WORKER = { workerId: "a", leaseMs: MINUTE };
const PULL: Destination = { kind: "pull", leaseMs: MINUTE, coalesce: false };

const pass = (sinceLastPassMs = 0) =>
  applyMaxAges(suite.db, createEventStore(suite.db), sinceLastPassMs, new AbortController().signal);

async function subscribe(maxAgeMs: number | undefined, { ordered = false, destination = PULL } = {}) {
  const id = randomUUID();
  const claim = await takeOver(suite.db, { group: "persist", topic: id, partition: 0, owner: "a" });
  const retry = { delaysMs: [60 * MINUTE], statuses: [], maxAgeMs };
  const values = { description: "", filter: `source = "/${id}"`, ordered, retry, destination, secrets: null };
  const created = await createSubscription(suite.db, { id, restriction: { tenant: undefined } }, values, 100);
  if (typeof created === "string") throw new Error(created);
  const { key } = created.subscription;
  const store = createEventStore(suite.db);
  const locked = async <T>(work: (queue: LockedQueue) => Promise<T>) =>
    (await withQueue(suite.db, key, work))!;
  let offset = 0n;
  const event = (name: string, ageMs: number) =>
    sketchEvent({
      topic: id,
      source: `/${id}`,
      id: name,
      subject: "key",
      offset: offset++,
      acceptTime: Date.now() - ageMs,
    });
  const rows = async () =>
    (
      await suite.db.pool.query<{ id: string; text: string }>(
        `select id, event_id || ' ' || coalesce(failure_reason, state) as text from delivery.delivery
        where subscription = $1 order by id`,
        [key],
      )
    ).rows;
  return {
    key,
    locked,
    event,
    /** Stores events that were accepted so long ago. */
    async store(ages: Readonly<Record<string, number>>) {
      const events = Object.entries(ages).map(([name, ageMs]) => event(name, ageMs));
      await persistBatch(suite.db, claim, { events, deadLetters: [], skips: [], nextOffset: offset });
    },
    /** Moves its past back, as if that much time had passed. */
    async wait(ms: number) {
      const back = (column: string) => `${column} = ${column} - interval '${ms} ms'`;
      await suite.db.pool.query(`
        update delivery.delivery set ${back("created_at")}, ${back("age_from")} where subscription = ${key};
        update delivery.subscription set ${back("updated_at")} where key = ${key}`);
    },
    setMaxAge: (ms: number) =>
      locked((queue) => updateSubscription(queue, { retry: { ...retry, maxAgeMs: ms } })),
    pull: async () => (await locked((queue) => pull(queue, store, 10, MINUTE))).leased,
    end: (leases: Parameters<typeof acknowledge>[2], outcome: "SUCCEEDED" | "RETRYABLE") =>
      locked((queue) => acknowledge(queue, store, leases, { outcome })),
    async retryAll() {
      for (const row of await rows()) await locked((queue) => retryDelivery(queue, BigInt(row.id)));
    },
    states: async () => (await rows()).map(({ text }) => text),
  };
}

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
  expect((await queue.pull()).map(({ eventId }) => eventId)).toEqual(["a"]);
});

it("a pull hands out nothing that is too old, even from before the maximum age was set", async () => {
  const queue = await subscribe(undefined);
  await queue.store({ a: 2 * MAX_AGE, b: 0 });
  await queue.setMaxAge(MAX_AGE);
  expect((await queue.pull()).map(({ eventId }) => eventId)).toEqual(["b"]);
  expect(await queue.states()).toEqual(["a EXPIRED", "b PENDING"]);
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

it("an ordered key goes on once its far-off retry has expired", async () => {
  const queue = await subscribe(MAX_AGE, { ordered: true });
  await queue.store({ a: MAX_AGE - MINUTE, b: 0 });
  await queue.end(await queue.pull(), "RETRYABLE");
  expect(await queue.pull()).toEqual([]);
  await queue.wait(2 * MINUTE);
  await pass();
  expect((await queue.pull()).map(({ eventId }) => eventId)).toEqual(["b"]);
});

it("a request that may be in flight gets time to end, and expiring leaves the endpoint healthy", async () => {
  const queue = await subscribe(MAX_AGE, {
    destination: { kind: "webhook", timeoutMs: 60_000 } as Destination,
  });
  await queue.store({ a: MAX_AGE + 50_000, b: MAX_AGE + 1_000 });
  await claimQueues(suite.db, WORKER, [queue.key]);
  const request = { key: queue.key, limit: 1, from: FRONT, skip: [] };
  const sent = (await readDue(suite.db.pool, createEventStore(suite.db), [request]))[0]!.ready[0]!;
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
  await large.store(Object.fromEntries(Array.from({ length: 1_001 }, (_, index) => [index, 2 * MAX_AGE])));
  await small.store({ a: 2 * MAX_AGE });
  expect(await pass()).toBe(false);
  expect(await small.states()).toEqual(["a EXPIRED"]);
  expect(await pass()).toBe(true);
  expect((await large.states()).filter((state) => !state.endsWith("EXPIRED"))).toEqual([]);
});
