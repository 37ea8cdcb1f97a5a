import { beforeAll, expect, it, onTestFinished } from "vitest";

import { adviseRetry, describeWait } from "#core/deliveries/wait.ts";
import { type PullDestination } from "#core/subscriptions/subscription.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { type Database } from "#postgres/db/pool.ts";
import { backOff, type PullLease, release } from "#postgres/deliveries/pull/leases.ts";
import { pull } from "#postgres/deliveries/pull/pull.ts";
import { getDelivery } from "#postgres/deliveries/read.ts";
import { getSubscription } from "#postgres/subscriptions/read.ts";
import { deleteSubscription } from "#postgres/subscriptions/store.ts";

import { describeCondition } from "../../../server/subscriptions/condition.ts";
import { type Clock, CLOCK_SETTINGS, installClock } from "../../support/deliveries/clock.ts";
import { createTestDatabase } from "../../support/database.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { createQueue, MINUTE, PULL, type QueueOptions } from "../../support/deliveries/queue.ts";

const BACKOFF_MS = 5 * MINUTE;
const restriction = { tenant: undefined };

let db: Database;
let clock: Clock;

beforeAll(async () => {
  const resources = new AsyncDisposableStack();
  const { url } = resources.use(await createTestDatabase());
  db = resources.use(openDatabase(url, { settings: CLOCK_SETTINGS }));
  clock = await installClock(db);
  return () => resources.disposeAsync();
});

/** A queue whose deliveries have one attempt. */
async function start(options: QueueOptions = {}, destination: Partial<PullDestination> = {}) {
  await clock.reset();
  const queue = await createQueue(db, { delaysMs: [], destination: { ...PULL, ...destination }, ...options });
  onTestFinished(async () => void (await queue.locked(deleteSubscription)));
  const store = createEventStore(db);
  return {
    ...queue,
    backOff: (leases: readonly PullLease[]) =>
      queue.locked((locked) => backOff(locked, store, leases, BACKOFF_MS)),
    nextDueMs: async () => (await pull(db, store, queue.pullQueue, { count: 10 })).nextDueMs,
    view: async () => (await getSubscription(db, { id: queue.topic, restriction }))!,
  };
}

it.each<Partial<PullDestination>>([{}, { maxInFlight: 1 }, { fairBy: "subject", maxInFlightPerGroup: 1 }])(
  "with %o, a delivery that backs off lets the others go first, and comes back with its attempt unused",
  async (destination) => {
    const queue = await start({}, destination);
    await queue.store({ a: 0, b: 0, c: 0 });
    await queue.backOff(await queue.pull({ count: 1 }));
    expect(await queue.drain()).toEqual(["b", "c"]);
    expect(await queue.nextDueMs()).toSatisfy((ms) => ms > BACKOFF_MS - MINUTE && ms <= BACKOFF_MS + 1);
    await clock.advance(BACKOFF_MS + 1);
    expect(await queue.pull()).toMatchObject([{ eventId: "a", attemptCount: 0, state: "PENDING" }]);
  },
);

it("an isolated delivery that backs off lets the next one go, and stays isolated", async () => {
  const queue = await start();
  await queue.store({ a: 0, b: 0 });
  await queue.pull();
  await clock.advance(MINUTE);
  const first = await queue.pull();
  expect(first).toMatchObject([{ isIsolated: true }]);
  await queue.backOff(first);
  expect(await queue.drain()).toHaveLength(1);
  await clock.advance(BACKOFF_MS + 1);
  expect(await queue.pull()).toMatchObject([{ id: first[0]!.id, isIsolated: true }]);
});

it("the later deliveries of an ordered key wait for a backoff, also in the middle of a run", async () => {
  const queue = await start({ ordered: true });
  await queue.store({ a: 0, b: 0, c: 0 });
  const [a, b, c] = await queue.pull({ maxRunLength: 10 });
  await queue.backOff([b!]);
  await queue.locked((locked) => release(locked, [a!, c!]));
  const run = await queue.pull({ maxRunLength: 10 });
  expect(run).toMatchObject([{ eventId: "a" }]);
  expect(await queue.pull({ maxRunLength: 10 }, run)).toEqual([]);
  await clock.advance(BACKOFF_MS + 1);
  expect(await queue.drain()).toEqual(["b", "c"]);
});

it("a delivery that backs off replaces the earlier one of its subject, and keeps its backoff", async () => {
  const queue = await start({}, { coalesce: true });
  await queue.store({ earlier: 0 });
  const earlier = await queue.pull();
  await queue.store({ later: 0 });
  await queue.backOff(await queue.pull());
  await queue.locked((locked) => release(locked, earlier));
  expect(await queue.drain()).toEqual([]);
  expect(await queue.states()).toEqual(["earlier COALESCED", "later PENDING"]);
});

it("a backoff does not outlast the maximum age", async () => {
  const queue = await start({ maxAgeMs: 10 * MINUTE });
  await queue.store({ old: 6 * MINUTE, young: 0 });
  await queue.backOff(await queue.pull());
  expect(await queue.states()).toEqual(["old EXPIRED", "young PENDING"]);
});

it("a delivery says that it backs off, and a retry ends that", async () => {
  const queue = await start();
  await queue.store({ a: 0 });
  const leases = await queue.pull();
  await queue.backOff(leases);
  const delivery = (await getDelivery(db, { id: leases[0]!.id, subscription: queue.topic, restriction }))!;
  expect(describeWait(delivery)).toBe(
    "A consumer could not begin it and gave it back, so it waits to be handed out again.",
  );
  expect(adviseRetry(delivery)).toEqual({ canRetry: true, retryEffect: "A retry makes it due now." });
  expect(await queue.view()).toMatchObject({ backlog: 1, scheduled: 0 });
  await queue.retryAll();
  expect(await queue.drain()).toEqual(["a"]);
});

it("a delivery that keeps backing off is late on its original clock, and the finding says why", async () => {
  const queue = await start({ ordered: true });
  await queue.store({ a: 0, behind: 0 });
  for (let round = 0; round < 3; round++) {
    await queue.backOff(await queue.pull());
    expect((await queue.view()).condition).toBe("HEALTHY");
    await clock.advance(BACKOFF_MS + 1);
  }
  await queue.backOff(await queue.pull());
  const view = await queue.view();
  expect(view.condition).toBe("LATE");
  expect(describeCondition(view)).toMatch(
    /^2 deliveries .*: 1 given back by a consumer, 1 behind another with the same key\. .* Its log says why\.$/,
  );
});

it("a backlog whose consumer gives back all that it pulls is late, and not without a consumer", async () => {
  const queue = await start();
  await queue.store({ a: 0, b: 0 });
  await clock.advance(16 * MINUTE);
  expect((await queue.view()).condition).toBe("NOT_PULLED");
  await queue.backOff(await queue.pull({ count: 1 }));
  expect((await queue.view()).condition).toBe("LATE");
});
