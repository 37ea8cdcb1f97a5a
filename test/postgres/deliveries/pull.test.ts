import pg from "pg";
import { beforeAll, expect, it, vi } from "vitest";

import { type Database } from "#postgres/db/pool.ts";
import { extend, release } from "#postgres/deliveries/pull/leases.ts";
import { type LeasedDelivery } from "#postgres/deliveries/pull/pull.ts";
import { PULL_SETTINGS } from "#postgres/deliveries/pull/queue.ts";

import { type Clock, CLOCK_SETTINGS, installClock } from "../../support/deliveries/clock.ts";
import { createTestDatabase } from "../../support/database.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { createQueue, MINUTE, PULL, type QueueOptions } from "../../support/deliveries/queue.ts";

let db: Database;
let clock: Clock;

beforeAll(async () => {
  const resources = new AsyncDisposableStack();
  const { url } = resources.use(await createTestDatabase());
  db = resources.use(openDatabase(url, { poolSize: 1, settings: { ...PULL_SETTINGS, ...CLOCK_SETTINGS } }));
  clock = await installClock(db);
  return () => resources.disposeAsync();
});

const RUNS = { maxRunLength: 3 };

/** Such as "a+b c" for a run of two and a single delivery. */
const show = (leased: readonly LeasedDelivery[]): string =>
  leased
    .map(({ eventId, continuesRun }) => `${continuesRun ? "+" : " "}${eventId}`)
    .join("")
    .trim();

async function queueOfFive(options: QueueOptions = {}) {
  const queue = await createQueue(db, { ordered: true, ...options });
  await queue.store({ a: 0, b: 0, c: 0, d: 0, e: 0 });
  return queue;
}

it.each([
  [false, { count: 3 }, "d e"],
  [true, {}, "b"],
  [true, RUNS, "d+e"],
])(
  "with ordered = %s and %j, acknowledging and pulling %s takes two round trips",
  async (ordered, demand, next) => {
    const queue = await queueOfFive({ ordered });
    const first = await queue.pull(demand);
    using roundTrips = vi.spyOn(pg.Client.prototype, "query");
    expect(show(await queue.pull(demand, first))).toBe(next);
    // Storing sends its notification in the background.
    expect(
      roundTrips.mock.calls.filter(([query]) => (query as unknown as pg.QueryConfig).name !== "notify"),
    ).toHaveLength(2);
    expect(await queue.states()).toContain("a DELIVERED");
  },
);

it("a pull acknowledges no lease of another subscription", async () => {
  const [own, other] = [await queueOfFive(), await queueOfFive()];
  await own.pull({}, await other.pull());
  expect(await other.states()).toContain("a PENDING");
});

it("keys share the room in a response", async () => {
  const queue = await queueOfFive();
  const others = ["x", "y", "z"].map((id) => queue.event(id));
  await queue.persist(
    ...others.map((stored) => ({ ...stored, event: { ...stored.event, subject: "other" } })),
  );
  expect(show(await queue.pull({ count: 2, prefetchCount: 3, maxRunLength: 500 }))).toBe("a+b+c x+y");
});

it.each([
  [{ maxAgeMs: 600 * MINUTE }, "a"],
  [{ destination: { ...PULL, coalesce: true } }, "e"],
])("a subscription with %j hands out no run", async (options, pulled) => {
  expect(show(await (await queueOfFive(options)).pull(RUNS))).toBe(pulled);
});

it("after a failure, the rest of a run waits for the retry, and has used no attempt", async () => {
  const queue = await queueOfFive();
  const [a, b, c] = await queue.pull(RUNS);
  await queue.end([b!], "RETRYABLE", MINUTE);
  await queue.locked((locked) => release(locked, [c!]));
  expect(await queue.pull(RUNS, [a!])).toEqual([]);
  await clock.advance(MINUTE);
  const again = await queue.pull(RUNS);
  expect([show(again), again.map(({ attemptCount }) => attemptCount)]).toEqual(["b+c+d", [1, 0, 0]]);
});

it("a run expires as a whole and uses no attempt, and its deliveries are then leased singly", async () => {
  const queue = await queueOfFive({ delaysMs: [] });
  const [, , c] = await queue.pull(RUNS);
  await queue.locked((locked) => extend(locked, [c!], 60 * MINUTE));
  await clock.advance(MINUTE);
  expect(await queue.pull(RUNS)).toMatchObject([{ eventId: "a", attemptCount: 0 }]);
  expect(await queue.end([c!], "SUCCEEDED")).toMatchObject({ acknowledged: [] });

  await clock.advance(MINUTE);
  const later: string[] = [];
  for (let held = await queue.pull(RUNS); held.length > 0; held = await queue.pull(RUNS, held))
    later.push(show(held));
  expect(later).toEqual(["b", "c", "d+e"]);
  expect(await queue.states()).toContain("a RETRIES_EXHAUSTED");
});

it("a run ends before a delivery that a running cancellation covers", async () => {
  await clock.reset();
  const queue = await queueOfFive();
  await queue.cancel('id = "c"');
  expect(show(await queue.pull({ maxRunLength: 5 }))).toBe("a+b");
});
