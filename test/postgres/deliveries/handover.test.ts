import { beforeAll, expect, it, onTestFinished, vi } from "vitest";

import { type StoredEvent } from "#core/event.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";
import { fanOut } from "#postgres/deliveries/fan-out.ts";
import { pull } from "#postgres/deliveries/pull/pull.ts";
import { withPullQueue } from "#postgres/deliveries/pull/queue.ts";
import { readAttempts } from "#postgres/deliveries/read.ts";
import { commitBatches, commitNewEvents } from "#postgres/persist/commit.ts";
import { lockRecipients, readRecipients } from "#postgres/subscriptions/recipients.ts";
import { pauseSubscription, updateSubscription } from "#postgres/subscriptions/store.ts";
import { createWakeup } from "#runtime/wakeup.ts";

import { abandonLongPoll, createReleaseTask } from "../../../server/deliveries/pull/undelivered-handovers.ts";
import { createSharedPulls } from "../../../server/deliveries/pull/shared-with-workers.ts";
import { createTestDatabase } from "../../support/database.ts";
import { silentLogger } from "../../support/logger.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { createQueue, MINUTE, PULL, type QueueOptions } from "../../support/deliveries/queue.ts";

// No wake-up reaches the server's cache of empty queues here, so the storing transaction has to notice every change itself.

let db: Database;
const pulls = createSharedPulls();

beforeAll(async () => {
  const resources = new AsyncDisposableStack();
  db = resources.use(openDatabase(resources.use(await createTestDatabase()).url));
  const stop = new AbortController();
  const running = createReleaseTask(db, pulls.handovers, silentLogger).run(stop.signal);
  resources.defer(() => running);
  resources.defer(() => stop.abort());
  return () => resources.disposeAsync();
});

async function matcherOf(tx: Tx, events: readonly StoredEvent[]) {
  return readRecipients(tx, events, await tx.query(lockRecipients(events)));
}

/** An empty queue, with a consumer that waits for up to three deliveries. */
async function startWaiting(options: QueueOptions = {}) {
  const [queue, store, call] = [await createQueue(db, options), createEventStore(db), new AbortController()];
  const ref = { queue: queue.pullQueue, waitId: -7n, holder: "billing-1\tv2\talice" };
  await pulls.emptyQueues.refresh(ref.queue, () =>
    pull(db, store, ref.queue, { count: 1, isWaitOnly: true }),
  );
  const open = () => pulls.handovers.open(ref, { room: 3, signal: call.signal, wakeup: createWakeup() });
  const wait = open();
  return {
    ...queue,
    ref,
    call,
    wait,
    open,
    taken: async () => (await wait.finish())?.leased.map(({ eventId }) => eventId) ?? [],
    async commit(
      events: readonly StoredEvent[] = [queue.event("a")],
      commit: typeof commitNewEvents | typeof commitBatches = commitNewEvents,
    ) {
      const claim = await takeOver(db, { group: "persist", topic: queue.topic, partition: 0, owner: "a" });
      const batch = { events, deadLetters: [], skips: [], nextOffset: events.at(-1)!.position.offset + 1n };
      return commit(db, store, [{ claim, batch }], { pulls });
    },
    /** Commits a delivery, but leaves it to the caller to tell the wait. */
    fanOut: (beforeCommit?: (tx: Tx) => Promise<unknown>, events = [queue.event("a")]) =>
      transaction(db, async (tx) => {
        const matcher = await matcherOf(tx, events);
        const listeners: ((isCommitted: boolean) => void)[] = [];
        await fanOut({ ...tx, onEnd: (each) => void listeners.push(each) }, events, matcher, { db, pulls });
        await tx.flush();
        await beforeCommit?.(tx);
        const end = (isCommitted: boolean) => listeners.forEach((each) => each(isCommitted));
        return { committed: () => end(true), failed: () => end(false) };
      }),
    leaseCount: async () => {
      const text = "select from delivery.delivery where subscription = $1 and leased_at is not null";
      return (await db.pool.query(text, [queue.key])).rowCount;
    },
  };
}

type Waiting = Awaited<ReturnType<typeof startWaiting>>;

it.each([commitNewEvents, commitBatches])(
  "%o gives a wait what it asked for, and leaves the rest",
  async (commit) => {
    const queue = await startWaiting();
    await queue.commit(
      ["a", "b", "c", "d"].map((id) => queue.event(id)),
      commit,
    );
    const { leased, isMoreDue } = (await queue.wait.finish())!;
    expect([leased.map(({ stored }) => stored.event.id), isMoreDue]).toEqual([["a", "b", "c"], true]);
    expect(await queue.pull({}, leased)).toMatchObject([{ eventId: "d" }]);
    expect(await queue.states()).toEqual(["a DELIVERED", "b DELIVERED", "c DELIVERED", "d PENDING"]);
    const attempts = await readAttempts(db, [leased[0]!.id], { tenant: undefined });
    expect([...attempts.values()]).toMatchObject([
      [{ consumer: "billing-1", consumerVersion: "v2", principal: "alice" }],
    ]);
  },
);

it("a handover ends with the payload that fills the response", async () => {
  const queue = await startWaiting();
  const data = { bytes: new Uint8Array(2 * 1024 * 1024), protoType: undefined };
  const events = ["a", "b", "c"].map((id) => queue.event(id));
  await queue.commit(events.map((stored) => ({ ...stored, event: { ...stored.event, data } })));
  expect(await queue.taken()).toEqual(["a", "b"]);
});

it.each<QueueOptions>([
  { ordered: true },
  { maxAgeMs: MINUTE },
  { destination: { ...PULL, coalesce: true } },
  { destination: { ...PULL, maxInFlight: 5 } },
  { destination: { ...PULL, fairBy: "subject" } },
  { destination: { ...PULL, leaseMs: 2 * MINUTE } },
])("a subscription with %j hands nothing over", async (options) => {
  const queue = await startWaiting(options);
  await queue.commit();
  expect([await queue.taken(), await queue.drain()]).toEqual([[], ["a"]]);
});

const update = (values: Parameters<typeof updateSubscription>[1]) => (queue: Waiting) =>
  queue.locked((locked) => updateSubscription(locked, values));

async function placeHold(): Promise<void> {
  await db.pool.query("insert into admin.restore default values");
  onTestFinished(async () => void (await db.pool.query("delete from admin.restore")));
}

it.each<[string, (queue: Waiting) => Promise<unknown>]>([
  ["a pause", (queue) => queue.locked(pauseSubscription)],
  ["a new limit", update({ destination: { ...PULL, maxPerSecond: 1 } })],
  ["a new lease", update({ destination: { ...PULL, leaseMs: 1_000 } })],
  ["a new delay", update({ delayMs: MINUTE })],
  ["the start of a cancellation", (queue) => queue.cancel()],
  ["the start of a hold", placeHold],
  ["another process has stored an event", (queue) => queue.store({ earlier: 0 })],
])("nothing is handed over after %s", async (_, change) => {
  const queue = await startWaiting();
  await change(queue);
  await queue.fanOut();
  expect(await queue.leaseCount()).toBe(0);
});

it.each([false, true])("no statement can follow the fan-out (ordered: %s)", async (ordered) => {
  const queue = await startWaiting({ ordered });
  await expect(queue.fanOut(async (tx) => tx.defer({ text: "select" }))).rejects.toThrow(
    "planner's settings",
  );
});

it("a wait gets nothing if one of the deliveries existed already, and the new one is released", async () => {
  const queue = await startWaiting();
  const existing = queue.event("existing");
  await transaction(db, async (tx) => fanOut(tx, [existing], await matcherOf(tx, [existing]), { db }));
  // Otherwise the existing delivery would be a backlog, which stops handovers.
  await db.pool.query(
    "update delivery.delivery set due_at = now() + interval '1 hour' where subscription = $1",
    [queue.key],
  );
  const storing = await queue.fanOut(undefined, [existing, queue.event("fresh")]);
  expect(await queue.leaseCount()).toBe(1);
  storing.committed();
  expect(await queue.taken()).toEqual([]);
  await expect.poll(queue.leaseCount).toBe(0);
  expect(await queue.states()).toEqual(["existing PENDING", "fresh PENDING"]);
});

it("storing does not wait for a busy queue", async () => {
  const queue = await startWaiting();
  await queue.locked(() => queue.commit());
  expect([await queue.taken(), await queue.drain()]).toEqual([[], ["a"]]);
});

it.each<[string, (queue: Waiting) => Promise<unknown>, number]>([
  ["a pause", (queue) => queue.locked(pauseSubscription), 1],
  ["the start of a cancellation", (queue) => queue.cancel(), 1],
  ["abandoning the wait", (queue) => abandonLongPoll(db, queue.ref), 0],
])("%s returns only after a handover in progress has committed", async (_, change, leaseCount) => {
  const queue = await startWaiting();
  const blocked =
    "select from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'";
  let leasesAfterwards: Promise<unknown> | undefined;
  await queue.fanOut(() => {
    leasesAfterwards = change(queue).then(queue.leaseCount);
    return vi.waitUntil(async () => (await db.pool.query(blocked)).rowCount, 20_000);
  });
  expect(await leasesAfterwards).toBe(leaseCount);
});

it("a wait whose transaction is rolled back ends without deliveries", async () => {
  const queue = await startWaiting();
  const repeated = queue.event("a");
  expect(await queue.commit([repeated, { ...queue.event("a"), event: repeated.event }])).toBe(
    "maybe-not-new",
  );
  expect([queue.wait.mustRespond(), await queue.taken()]).toEqual([true, []]);
});

it.each([
  "the response to COMMIT is lost",
  "the wait has ended",
  "the call is aborted",
  "the wait is abandoned",
])("a delivery is released if %s before storing can pass it on", async (fault) => {
  const queue = await startWaiting();
  const storing = await queue.fanOut();
  expect(await queue.leaseCount()).toBe(1);
  if (fault === "the wait has ended") await queue.wait.finish();
  if (fault === "the call is aborted") queue.call.abort();
  if (fault === "the wait is abandoned") pulls.handovers.onAbandoned(queue.key, queue.ref.waitId);
  if (fault === "the response to COMMIT is lost") storing.failed();
  else storing.committed();
  expect(await queue.taken()).toEqual([]);
  await expect.poll(queue.leaseCount).toBe(0);
  expect(await queue.states()).toEqual(["a PENDING"]);
});

it("a server that hears late of an abandoned wait releases what it has answered it with", async () => {
  const queue = await startWaiting();
  await queue.commit();
  expect(await queue.taken()).toEqual(["a"]);
  pulls.handovers.onAbandoned(queue.key, queue.ref.waitId);
  await expect.poll(queue.leaseCount).toBe(0);
});

it("a wait that arrives after it was abandoned gets nothing", async () => {
  const queue = await startWaiting();
  await abandonLongPoll(db, queue.ref);
  const late = queue.open();
  await queue.commit();
  expect([await late.finish(), await queue.drain()]).toEqual([undefined, ["a"]]);
});

it("abandoning a wait releases its own lease, and no other or later one", async () => {
  const queue = await startWaiting();
  await queue.commit();
  await abandonLongPoll(db, { ...queue.ref, waitId: 8n });
  expect(await queue.pull()).toEqual([]);
  await abandonLongPoll(db, queue.ref);
  expect(await queue.pull()).toMatchObject([{ attemptCount: 0 }]);
  await abandonLongPoll(db, queue.ref);
  expect(await queue.pull()).toEqual([]);
});

it.each([1, 2])("a handover says whether it is the last of %i attempts", async (maxAttempts) => {
  const queue = await startWaiting({ maxAttempts });
  await queue.commit();
  expect((await queue.wait.finish())?.leased).toMatchObject([{ isLastAttempt: maxAttempts === 1 }]);
});

/** An empty queue, with a consumer that is between two calls and has room for three deliveries. Its kept long poll never expires. */
async function startKeeping() {
  const queue = await startWaiting();
  await queue.wait.finish();
  const kept = { ...queue.ref, waitId: 9n };
  vi.useFakeTimers({ toFake: ["setTimeout"] });
  pulls.handovers.keep(kept, 3, pulls.emptyQueues.handoverTerms(queue.key)!);
  vi.useRealTimers();
  async function resume(count = 3, holder = kept.holder): Promise<string[]> {
    const wait = pulls.handovers.open(
      { ...kept, holder },
      { room: count, signal: queue.call.signal, wakeup: createWakeup() },
    );
    return (await wait.finish())?.leased.map(({ eventId }) => eventId) ?? [];
  }
  return { ...queue, resume };
}

it("a kept long poll collects from several transactions what its consumer has room for, and only for that consumer", async () => {
  const queue = await startKeeping();
  await queue.commit([queue.event("a"), queue.event("b")]);
  await queue.commit([queue.event("c"), queue.event("d")]);
  expect(await queue.resume(3, "billing-1\tv2\tbob")).toEqual([]);
  expect([await queue.resume(), await queue.drain()]).toEqual([["a", "b", "c"], ["d"]]);
});

it("a kept long poll with a large payload collects no more", async () => {
  const queue = await startKeeping();
  const large = queue.event("large");
  const data = { bytes: new Uint8Array(1024 * 1024), protoType: undefined };
  await queue.commit([{ ...large, event: { ...large.event, data } }]);
  await queue.commit();
  expect(await queue.resume()).toEqual(["large"]);
});

it("an open long poll goes before an older kept long poll", async () => {
  const queue = await startKeeping();
  const open = queue.open();
  await queue.commit();
  expect((await open.finish())?.leased).toHaveLength(1);
});

it("a kept long poll releases its deliveries if its call has too little room", async () => {
  const queue = await startKeeping();
  await queue.commit([queue.event("a"), queue.event("b")]);
  expect(await queue.resume(1)).toEqual([]);
  await expect.poll(queue.leaseCount).toBe(0);
});

it("a kept long poll passes on nothing that a slow transaction would then release", async () => {
  const queue = await startKeeping();
  await queue.commit([queue.event("earlier")]);
  const storing = await queue.fanOut();
  expect([await queue.leaseCount(), await queue.resume()]).toEqual([2, []]);
  storing.committed();
  await expect.poll(queue.leaseCount).toBe(0);
});

it.each<[string, (queue: Waiting) => Promise<unknown>]>([
  ["a pause", (queue) => queue.locked(pauseSubscription)],
  ["the start of a cancellation", (queue) => queue.cancel()],
])("a kept long poll gets nothing after %s", async (_, change) => {
  const queue = await startKeeping();
  await change(queue);
  await queue.fanOut();
  expect(await queue.leaseCount()).toBe(0);
});

it("neither the poll nor the transaction of a pull client interrupts handovers to a kept long poll", async () => {
  const queue = await startKeeping();
  pulls.emptyQueues.invalidate();
  await withPullQueue(db, queue.pullQueue, () => queue.commit());
  expect(await queue.resume()).toEqual(["a"]);
});
