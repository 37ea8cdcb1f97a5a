import { beforeAll, expect, it, vi } from "vitest";

import { MAX_EXTRA_ATTEMPTS } from "#core/deliveries/isolation.ts";
import { type Database } from "#postgres/db/pool.ts";
import { extend, release } from "#postgres/deliveries/pull/leases.ts";

import { type Clock, CLOCK_SETTINGS, installClock } from "../../support/deliveries/clock.ts";
import { createTestDatabase } from "../../support/database.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { createQueue, MINUTE } from "../../support/deliveries/queue.ts";

let db: Database;
let clock: Clock;

beforeAll(async () => {
  const resources = new AsyncDisposableStack();
  const { url } = resources.use(await createTestDatabase());
  db = resources.use(openDatabase(url, { settings: CLOCK_SETTINGS }));
  clock = await installClock(db);
  return () => resources.disposeAsync();
});

type Queue = Awaited<ReturnType<typeof createQueue>>;

/** Acts as a client that takes all that it can get, and crashes if that includes a bad event. Returns how often it crashed. */
async function consume(queue: Queue): Promise<number> {
  for (let crashes = 0; crashes < 20;) {
    const held = [...(await queue.pull()), ...(await queue.pull())];
    if (held.length === 0) return crashes;
    if (held.some(({ eventId }) => eventId.startsWith("bad"))) {
      crashes += 1;
      await clock.advance(MINUTE);
    } else await queue.end(held, "SUCCEEDED");
  }
  throw new Error("The client does not stop crashing.");
}

const undelivered = async (queue: Queue) =>
  (await queue.states()).filter((state) => !state.endsWith("DELIVERED"));

/** A queue with one attempt, after a crash with these events. */
async function crashedWith(events: Record<string, number>): Promise<Queue> {
  const queue = await createQueue(db, { delaysMs: [] });
  await queue.store(events);
  await queue.pull();
  await clock.advance(MINUTE);
  return queue;
}

it.each([
  // One crash together uses the only attempt, and then each bad event crashes alone in an extra one.
  { delaysMs: [], crashes: 3 },
  { delaysMs: [MINUTE, MINUTE], maxAttempts: 1, crashes: 3 },
  // Two crashes together isolate them all, and then each bad event crashes alone in its last attempt.
  { delaysMs: [0, 0], crashes: 4 },
])(
  "only the two events that crash a client fail, with the delays $delaysMs and the limit $maxAttempts",
  async ({ delaysMs, maxAttempts, crashes }) => {
    const queue = await createQueue(db, { delaysMs, maxAttempts });
    await queue.store({ a: 0, bad1: 0, b: 0, bad2: 0, c: 0 });
    expect(await consume(queue)).toBe(crashes);
    expect(await undelivered(queue)).toEqual(["bad1 RETRIES_EXHAUSTED", "bad2 RETRIES_EXHAUSTED"]);
  },
);

it("an event fails in the end even if the client never holds it alone", async () => {
  const queue = await createQueue(db, { maxAttempts: 1 });
  await queue.store({ bad: 0, a: 0 });
  let crashes = 0;
  for (let round = 0; round < 20; round++) {
    await queue.store({ [`new${round}`]: 0 });
    const held = [...(await queue.pull()), ...(await queue.pull())];
    if (held.some(({ eventId }) => eventId === "bad")) {
      crashes += 1;
      await clock.advance(MINUTE);
    } else await queue.end(held, "SUCCEEDED");
  }
  expect(crashes).toBe(1 + MAX_EXTRA_ATTEMPTS);
  expect(await undelivered(queue)).toEqual(["bad RETRIES_EXHAUSTED"]);
});

it("after one crash, deliveries come back together, without the schedule's delay", async () => {
  const queue = await createQueue(db);
  await queue.store({ a: 0, b: 0, c: 0 });
  await queue.pull();
  await clock.advance(MINUTE);
  expect(await queue.pull()).toHaveLength(3);
});

it("spares both leases of a crash if they expire at different times", async () => {
  const queue = await createQueue(db, { delaysMs: [] });
  for (const id of ["a", "b"]) {
    await queue.store({ [id]: 0 });
    await queue.pull();
    await clock.advance(0.7 * MINUTE);
  }
  expect(await queue.drain()).toEqual(["a"]);
  await clock.advance(MINUTE);
  expect(await queue.drain()).toEqual(["b"]);
});

it("the leases of a live client do not spare an isolated delivery", async () => {
  const queue = await crashedWith({ a: 0, b: 0 });
  const [isolated] = await queue.pull();
  await queue.store({ live: 0 });
  const live = await queue.pull();
  // It ends more than half a lease after the isolated one, which lasts a minute.
  await queue.locked((locked) => extend(locked, live, 1.7 * MINUTE));
  await clock.advance(MINUTE);
  await queue.drain();
  expect(await undelivered(queue)).toEqual([`${isolated!.eventId} RETRIES_EXHAUSTED`, "live PENDING"]);
});

it("an isolated delivery that hangs holds up only the other isolated ones, for 30 seconds", async () => {
  const queue = await crashedWith({ a: 0, b: 0, c: 0 });
  expect(await queue.pull()).toMatchObject([{ isIsolated: true }]);
  await queue.store({ later: 0 });
  expect(await queue.drain()).toEqual(["later"]);
  await clock.advance(MINUTE / 2);
  expect(await queue.drain()).toHaveLength(2);
});

it("isolated deliveries take turns with a backlog behind them, and finish when nothing else is due", async () => {
  const queue = await crashedWith({ a: 0, b: 0, c: 0, d: 0 });
  let held = await queue.pull();
  await queue.store({ w: 0, x: 0, y: 0, z: 0 });
  using now = vi.spyOn(performance, "now");
  const isolated = [];
  // After an isolated delivery, the backlog goes first for 1,000 ms from its next lease: w and x, and later y and z.
  for (const elapsedMs of [0, 999, 1_000, 5_000, 5_000, 5_000, 5_000]) {
    now.mockReturnValue(elapsedMs);
    held = await queue.pull({ count: 1 }, held);
    isolated.push(held[0]!.isIsolated);
  }
  expect(isolated).toEqual([false, false, true, false, false, true, true]);
});

it("a released delivery keeps its place and its attempts, unless it was cancelled meanwhile", async () => {
  await clock.reset();
  const queue = await createQueue(db);
  await queue.store({ a: 0, cancelled: 0 });
  const leases = await queue.pull();
  await queue.store({ b: 0 });
  await (await queue.cancel('id = "cancelled"')).run();
  expect(await queue.locked((locked) => release(locked, leases))).toHaveLength(2);
  expect(await queue.pull()).toMatchObject([{ eventId: "a", attemptCount: 0 }, { eventId: "b" }]);
  expect(await queue.locked((locked) => release(locked, leases))).toEqual([]);
  expect(await queue.states()).toContain("cancelled CANCELLED");
});
