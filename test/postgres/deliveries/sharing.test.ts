import pg from "pg";
import { beforeAll, describe, expect, it, vi } from "vitest";

import { occurredAt } from "#core/event-time.ts";
import { type Destination, type PullDestination } from "#core/subscriptions/subscription.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { type Database } from "#postgres/db/pool.ts";
import { correctQueueTimes } from "#postgres/deliveries/cleanup.ts";
import { release } from "#postgres/deliveries/pull/leases.ts";
import { type LeasedDelivery, pull } from "#postgres/deliveries/pull/pull.ts";
import { PULL_SETTINGS } from "#postgres/deliveries/pull/queue.ts";
import { claimQueues } from "#postgres/deliveries/push/leases.ts";
import { eraseDeliveries } from "#postgres/erasures/deliveries.ts";
import { groupKey } from "#postgres/schema/keys.ts";
import { findObstacle } from "#postgres/subscriptions/obstacle.ts";
import { updateSubscription } from "#postgres/subscriptions/store.ts";

import { type Clock, CLOCK_SETTINGS, installClock } from "../../support/deliveries/clock.ts";
import { createTestDatabase } from "../../support/database.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { createQueue, MINUTE, PULL } from "../../support/deliveries/queue.ts";

let db: Database;
let clock: Clock;

beforeAll(async () => {
  const resources = new AsyncDisposableStack();
  const { url } = resources.use(await createTestDatabase());
  db = resources.use(openDatabase(url, { poolSize: 1, settings: { ...PULL_SETTINGS, ...CLOCK_SETTINGS } }));
  clock = await installClock(db);
  return () => resources.disposeAsync();
});

const FAIR = { fairBy: "ext.customer" };

const many = (group: string, length: number) => Array.from({ length }, (_, index) => `${group}${index + 1}`);
const idsOf = (leased: readonly LeasedDelivery[]) => leased.map(({ eventId }) => eventId);
const sorted = (leased: readonly LeasedDelivery[]) => idsOf(leased).toSorted().join(" ");

/** An event's customer is the first letter of its id, and "_" means none. Its key is the same, unless one follows a colon. */
async function sharedQueue(settings: Partial<PullDestination>, ordered = false) {
  const queue = await createQueue(db, {
    ordered,
    destination: { ...PULL, ...settings },
    delaysMs: [0, 0, 0],
  });
  return {
    ...queue,
    set: (next: Partial<PullDestination>) =>
      queue.locked((locked) => updateSubscription(locked, { destination: { ...PULL, ...next } })),
    async add(...ids: string[]) {
      const events = ids.map((id) => {
        const stored = queue.event(id);
        const extensions = new Map(id.startsWith("_") ? [] : [["customer", id[0]!]]);
        return { ...stored, event: { ...stored.event, subject: id.split(":")[1] ?? id[0], extensions } };
      });
      await queue.persist(...events);
      return events;
    },
  };
}

describe("with fair_by", () => {
  it("names each delivery's group, in a run and in isolation too, and none once turns are off", async () => {
    const queue = await sharedQueue({}, true);
    await queue.add("x1:old");
    await queue.set(FAIR);
    await queue.add("a1:run", "b1:run", "a2:own", "_1:none");
    const leased = await queue.pull({ maxRunLength: 2 });
    const groups = new Map(leased.map(({ eventId, group }) => [eventId, group]));
    const members = [...Map.groupBy(leased, ({ group }) => group).values()].map(sorted);
    expect(members.toSorted()).toEqual(["_1:none x1:old", "a1:run a2:own", "b1:run"]);
    expect([...groups.values()].every(Boolean)).toBe(true);

    await db.pool.query("update delivery.delivery set suspicion = 'ISOLATED' where event_id = 'a2:own'");
    await queue.locked((locked) =>
      release(
        locked,
        leased.filter(({ eventId }) => eventId === "a2:own"),
      ),
    );
    const isolated = await queue.pull();
    expect(isolated).toMatchObject([{ isIsolated: true, group: groups.get("a1:run") }]);

    await queue.locked((locked) => release(locked, isolated));
    await queue.set({});
    expect(await queue.pull()).toMatchObject([{ eventId: "a2:own", group: undefined }]);
  });

  it("serves every group before any gets a second turn, and gives the rest to those that are left", async () => {
    const queue = await sharedQueue(FAIR);
    await queue.add(...many("a", 9), "b1", "c1", "c2", "_1");
    const leased = await queue.pull({ count: 8 });
    expect([leased.slice(0, 4), leased.slice(4, 6), leased.slice(6)].map(sorted)).toEqual([
      "_1 a1 b1 c1",
      "a2 c2",
      "a3 a4",
    ]);
    using roundTrips = vi.spyOn(pg.Client.prototype, "query");
    expect(sorted(await queue.pull({ count: 1, prefetchCount: 9 }, leased))).toBe("a5 a6 a7 a8 a9");
    // Storing sends its notification in the background.
    expect(
      roundTrips.mock.calls.filter(([query]) => (query as unknown as pg.QueryConfig).name !== "notify"),
    ).toHaveLength(2);
  });

  it("goes on with the next group, whichever server is asked", async () => {
    const queue = await sharedQueue(FAIR);
    await queue.add(...many("a", 3), ...many("b", 3), ...many("_", 3));
    const leased = [];
    for (let count = 0; count < 6; count += 1)
      leased.push(...(await pull(db, createEventStore(db), { ...queue.pullQueue }, { count: 1 })).leased);
    expect([leased.slice(0, 3), leased.slice(3)].map(sorted)).toEqual(["_1 a1 b1", "_2 a2 b2"]);
  });

  it("helps when it is turned on during an import, and strands nothing when it is turned off", async () => {
    const queue = await sharedQueue({});
    await queue.add(...many("a", 5));
    expect(sorted(await queue.pull({ count: 1 }))).toBe("a1");
    await queue.set(FAIR);
    await queue.add("_1", "b1", "b2", "b3");
    expect(sorted(await queue.pull({ count: 4 }))).toBe("a2 a3 b1 b2");
    await queue.set({});
    expect(await queue.drain()).toEqual(["a4", "a5", "_1", "b3"]);
  });

  it("keeps no trace of an erased event's group", async () => {
    const queue = await sharedQueue(FAIR);
    const events = await queue.add("z1", "z2");
    await queue.end(await queue.pull({ count: 1 }), "SUCCEEDED");
    const dump = async () =>
      (await db.pool.query("select schema_to_xml('delivery', true, false, '') as xml")).rows[0].xml.includes(
        String(groupKey("z")),
      );
    expect(await dump()).toBe(true);
    await eraseDeliveries(
      db,
      events.map((each) => ({
        occurredAt: occurredAt(each),
        source: each.event.source,
        eventId: each.event.id,
      })),
    );
    expect(await dump()).toBe(false);
  });

  it("finds the retry of an earlier delivery behind a large group that is at its limit", async () => {
    const queue = await sharedQueue({});
    await queue.add("b1");
    const earlier = await queue.pull();
    await queue.set({ ...FAIR, maxInFlightPerGroup: 1 });
    await queue.add(...many("a", 5_200));
    await queue.end(earlier, "RETRYABLE");
    expect(sorted([...(await queue.pull()), ...(await queue.pull())])).toBe("a1 b1");
  });

  it("keeps a key's order across groups, and finds what is behind a blocked key", async () => {
    const queue = await sharedQueue({ ...FAIR, maxInFlightPerGroup: 1 }, true);
    await queue.add("a1", "a2:k", ...many("b", 30).map((id) => `${id}:k`), "b31");
    const first = await queue.pull();
    expect(sorted(first)).toBe("a1 b31");
    await queue.end(first, "SUCCEEDED");
    expect(await queue.drain()).toEqual(["a2", ...many("b", 30)].map((id) => `${id}:k`));
  });

  it("gives each group's key a run", async () => {
    const queue = await sharedQueue(FAIR, true);
    await queue.add(...many("a", 20), "b1", "b2");
    expect(sorted(await queue.pull({ count: 6, maxRunLength: 3 }))).toBe("a1 a2 a3 b1 b2");
  });

  it("does not leave an isolated delivery behind a large group", async () => {
    const queue = await sharedQueue(FAIR);
    await queue.add(...many("a", 20), "b1");
    await db.pool.query(
      `update delivery.delivery set suspicion = 'ISOLATED' where subscription = ${queue.key} and event_id = 'b1'`,
    );
    expect(await queue.pull()).toMatchObject([{ eventId: "b1", isIsolated: true }]);
  });
});

describe("with a limit", () => {
  it("uses a place that a pull frees in that same pull, and prefetches nothing", async () => {
    const queue = await sharedQueue({ maxInFlight: 3 });
    await queue.add(...many("a", 9));
    const first = await queue.pull({ count: 2, prefetchCount: 10 });
    expect(sorted(first)).toBe("a1 a2");
    expect(sorted(await queue.pull())).toBe("a3");
    expect(sorted(await queue.pull({}, first))).toBe("a4 a5");
  });

  it("frees the places of a dead consumer when its leases end, and says when that is", async () => {
    const queue = await sharedQueue({ maxInFlight: 1 });
    await queue.add("a1", "a2");
    await queue.pull();
    const { hasFound, nextDueMs } = await pull(db, createEventStore(db), queue.pullQueue, { count: 1 });
    expect(hasFound).toBe(false);
    expect(nextDueMs).toBeLessThanOrEqual(MINUTE);
    await clock.advance(Math.ceil(nextDueMs));
    expect(await queue.pull()).toHaveLength(1);
  });

  it("does not save up the rate of an idle hour, or spend any on a client that only waits", async () => {
    const queue = await sharedQueue({ maxPerSecond: 20 });
    await queue.add(...many("a", 9));
    await clock.advance(60 * MINUTE);
    await queue.pull({ isWaitOnly: true });
    expect(sorted(await queue.pull())).toBe("a1 a2 a3");
  });

  it("goes on at its rate, and in order, after the clock is set back by an hour", async () => {
    await clock.reset();
    await clock.stop();
    await clock.advance(60 * MINUTE);
    const queue = await sharedQueue({ maxPerSecond: 1 }, true);
    await queue.add("a1", "a2", "a3");
    const first = await queue.pull();
    await clock.advance(-60 * MINUTE);
    await queue.add("a4");
    await correctQueueTimes(db, new AbortController().signal);
    const second = await queue.pull({}, first);
    expect([first, second, await queue.pull({}, second)].map(sorted)).toEqual(["a1", "a2", ""]);
    await clock.advance(1_000);
    expect(sorted(await queue.pull())).toBe("a3");
  });

  it("claims a throttled webhook after the clock is set back, and not before", async () => {
    await clock.reset();
    const destination = { kind: "webhook", url: "https://example.com" } as Destination;
    const queue = await createQueue(db, { destination });
    await queue.store({ a: 0 });
    async function claimIfThrottledAt(heldAt: number) {
      const circuit = { state: "CLOSED", heldAt, holdUntil: heldAt + 30 * MINUTE };
      await db.pool.query("update delivery.queue set circuit = $2 where subscription = $1", [
        queue.key,
        circuit,
      ]);
      const claimed = await claimQueues(db, { workerId: "a", leaseMs: MINUTE }, [queue.key]);
      return [claimed.length, await queue.locked(findObstacle)];
    }
    expect(await claimIfThrottledAt(Date.now())).toEqual([0, "THROTTLED"]);
    expect(await claimIfThrottledAt(Date.now() + 60 * MINUTE)).toEqual([1, null]);
  });
});
