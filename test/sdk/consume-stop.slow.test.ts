import { once } from "node:events";
import { timestampMs } from "@bufbuild/protobuf/wkt";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";

import { DeliveryState } from "../../sdk/deliveries.ts";
import {
  type ConsumedDelivery,
  createWeirClient,
  type InboxDelivery,
  type WeirClient,
} from "../../sdk/index.ts";
import { createInbox, type Inbox } from "../../sdk/outbox.ts";
import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { type Application, createApplication } from "../support/outbox/application.ts";

// What Weir records when a handler does not do its work: because a stop interrupts it, or because the inbox skips its event.

let fixture: DeliveryFixture;
let shop: Application;
let pool: pg.Pool;
let inbox: Inbox<pg.PoolClient>;
let weir: WeirClient;
const logs: string[] = [];
beforeAll(async () => {
  fixture = await startDeliveryFixture();
  shop = await createApplication();
  pool = new pg.Pool({ connectionString: shop.ownerUrl, connectionTimeoutMillis: 10_000 });
  inbox = createInbox(pool, { name: "billing" });
  const write = (line: string): void => void logs.push(line);
  weir = createWeirClient({
    baseUrl: fixture.weir.baseUrl,
    token: await fixture.weir.token(),
    logger: { warn: write, error: write },
  });
});
afterAll(async () => {
  await pool.end();
  await shop[Symbol.asyncDispose]();
  await fixture[Symbol.asyncDispose]();
});

const HOUR_MS = 3_600_000;
const GIVEN_BACK = { state: DeliveryState.PENDING, leased: false, attemptCount: 0 };
const never = (): Promise<never> => new Promise(() => {});
const logsOf = ({ name }: TestSubscription): string[] => logs.filter((line) => line.includes(name));

async function withOneEvent(leaseMs = HOUR_MS): Promise<TestSubscription> {
  const subscription = await fixture.pull({ lease: millis(leaseMs) });
  await subscription.publish("a");
  return subscription;
}

/** Runs a consumer that is stopped as soon as its handler begins. */
function stopDuring(
  { name }: TestSubscription,
  work: (delivery: InboxDelivery<pg.PoolClient>) => unknown,
  options: object = {},
): Promise<void> {
  const stop = new AbortController();
  return weir.consume(
    name,
    (_, delivery) => {
      stop.abort();
      return work(delivery as InboxDelivery<pg.PoolClient>);
    },
    { signal: stop.signal, stopTimeoutMs: 0, ...options },
  );
}

describe("stopTimeoutMs without an inbox", () => {
  test.each<[string, number, number, (delivery: ConsumedDelivery) => unknown]>([
    ["hangs", 120_000, 120_000, never],
    [
      "throws when its signal aborts",
      120_000,
      120_000,
      ({ signal }) => once(signal, "abort").then(() => signal.throwIfAborted()),
    ],
    ["returns when its signal aborts", HOUR_MS, 300_000, ({ signal }) => once(signal, "abort")],
  ])(
    "uses no attempt if the handler %s, and turns a lease of %i ms into a backoff of %i ms",
    async (_, leaseMs, backoffMs, work) => {
      const subscription = await withOneEvent(leaseMs);
      const startedAt = Date.now();
      await stopDuring(subscription, work);
      const delivery = await subscription.delivery("a");
      expect(delivery).toMatchObject(GIVEN_BACK);
      expect(timestampMs(delivery.nextAttemptTime!)).toBeGreaterThanOrEqual(startedAt + backoffMs);
      expect(timestampMs(delivery.nextAttemptTime!)).toBeLessThanOrEqual(Date.now() + backoffMs);
      expect(logsOf(subscription)).toEqual([expect.stringContaining("was interrupted")]);
    },
  );

  test("of 0 still acknowledges what was handled, and releases what was prefetched", async () => {
    const subscription = await fixture.pull();
    await subscription.publish(...Array.from({ length: 100 }, (_, index) => `e${index}`));
    const stop = new AbortController();
    let handled = 0;
    await weir.consume(subscription.name, () => ++handled === 40 && stop.abort(), {
      signal: stop.signal,
      stopTimeoutMs: 0,
    });
    const unfinished = (await subscription.deliveries()).filter(
      ({ state }) => state !== DeliveryState.DELIVERED,
    );
    expect(unfinished).toMatchObject(Array.from({ length: 60 }, () => GIVEN_BACK));
  });
});

describe("stopTimeoutMs with an inbox", () => {
  test.each<[string, Parameters<typeof stopDuring>[1]]>([
    ["hangs", never],
    ["waits for a statement", ({ tx }) => tx.query("select pg_sleep(600)")],
  ])(
    "rolls back a handler that %s before consume resolves, and two deploys use no attempt",
    async (_, work) => {
      const subscription = await withOneEvent();
      for (let deploy = 0; deploy < 2; deploy++) {
        await stopDuring(subscription, work, { inbox });
        expect(pool.idleCount).toBe(pool.totalCount);
        expect(await subscription.delivery("a")).toMatchObject(GIVEN_BACK);
      }
      await stopDuring(subscription, () => {}, { inbox, stopTimeoutMs: Infinity });
      expect(await subscription.delivery("a")).toMatchObject({
        state: DeliveryState.DELIVERED,
        attempts: [{ skipped: false }],
      });
    },
  );

  test("gives back an ordered batch in its order", async () => {
    const subscription = await fixture.pull({}, { ordered: true });
    await subscription.publish(...["a", "b", "c", "d"].map((id) => ({ id, subject: "order-1" })));
    const batches: string[] = [];
    for (let deploy = 0; deploy < 2; deploy++) {
      const stop = new AbortController();
      await weir.consumeBatch(
        subscription.name,
        async (events) => {
          batches.push(events.map(({ id }) => id).join(""));
          stop.abort();
          await never();
        },
        { inbox, maxWaitMs: 0, signal: stop.signal, stopTimeoutMs: 0 },
      );
    }
    expect(batches).toEqual(["abcd", "abcd"]);
    expect(await subscription.deliveries()).toMatchObject([GIVEN_BACK, GIVEN_BACK, GIVEN_BACK, GIVEN_BACK]);
  });

  test("acknowledges a transaction that had committed", async () => {
    const subscription = await withOneEvent();
    const stop = new AbortController();
    const run: typeof inbox.run = async (call, work) => {
      await inbox.run(call, work);
      stop.abort();
      await once(call.signal, "abort");
    };
    await weir.consume(subscription.name, () => {}, {
      inbox: { ...inbox, run },
      signal: stop.signal,
      stopTimeoutMs: 0,
    });
    expect((await subscription.delivery("a")).state).toBe(DeliveryState.DELIVERED);
  });

  test("rejects an event whose handler had committed its inbox row itself, because its work would be skipped", async () => {
    const subscription = await withOneEvent();
    await stopDuring(subscription, ({ tx }) => tx.query("commit").then(never), { inbox });
    expect((await subscription.delivery("a")).failureReason).toBe("REJECTED");
  });

  test("does not wait for ever for a rollback", async () => {
    const subscription = await withOneEvent();
    const run: typeof inbox.run = (call, work) => inbox.run(call, work).catch(never);
    await stopDuring(subscription, never, { inbox: { ...inbox, run } });
    expect(await subscription.delivery("a")).toMatchObject(GIVEN_BACK);
  });
});

test("a stop waits for the rollback of a handler that has exceeded maxLeaseMs, which does use an attempt", async () => {
  const subscription = await withOneEvent();
  await stopDuring(subscription, never, { inbox, maxLeaseMs: 1_000, stopTimeoutMs: Infinity });
  expect(pool.idleCount).toBe(pool.totalCount);
  expect(await subscription.delivery("a")).toMatchObject({ leased: false, attemptCount: 1 });
});

describe("a skipped duplicate", () => {
  const ids = Array.from({ length: 10 }, (_, index) => `e${index}`);

  /** Consumes everything, and returns the ids of the skipped events. */
  async function drain(
    subscription: TestSubscription,
    method: "consume" | "consumeBatch",
    used = inbox,
  ): Promise<string[]> {
    const stop = new AbortController();
    const options = { inbox: used, concurrency: 2, signal: stop.signal };
    const ended =
      method === "consume"
        ? weir.consume(subscription.name, () => {}, options)
        : weir.consumeBatch(subscription.name, () => {}, { ...options, maxWaitMs: 0 });
    await expect
      .poll(async () =>
        (await subscription.deliveries()).every(({ state }) => state === DeliveryState.DELIVERED),
      )
      .toBe(true);
    stop.abort();
    await ended;
    const skipped = (await subscription.deliveries()).filter(({ lastAttempt }) => lastAttempt!.skipped);
    return skipped.map(({ event }) => event.split(":").at(-1)!).toSorted();
  }

  test.each(["consume", "consumeBatch"] as const)(
    "of another subscription fails the attempt of %s, unless one replaces the other",
    async (method) => {
      const old = await fixture.pull();
      const sameFilter = { filter: `source = "${old.source}"` };
      const [other, next] = [await fixture.pull({}, sameFilter), await fixture.pull({}, sameFilter)];
      const [first, rest] = [ids.slice(0, 5), ids.slice(5)];
      await old.publish(...first);
      expect(await drain(old, method)).toEqual([]);

      const [stop, handler] = [new AbortController(), vi.fn<() => void>()];
      const options = { inbox, signal: stop.signal, onError() {} };
      const ended =
        method === "consume"
          ? weir.consume(other.name, handler, options)
          : weir.consumeBatch(other.name, handler, options);
      const errors = async () => (await other.deliveries()).map(({ lastAttempt }) => lastAttempt?.error);
      await expect.poll(errors).toEqual(first.map(() => expect.stringContaining("share an inbox name")));
      stop.abort();
      await ended;
      expect(handler).not.toHaveBeenCalled();

      await old.publish(...rest);
      await expect.poll(() => next.deliveries()).toHaveLength(ids.length);
      const replacing = createInbox(pool, { name: inbox.name, replaces: [old.name.split("/")[1]!] });
      expect(await drain(next, method, replacing)).toEqual(first);
      expect(await drain(old, method)).toEqual(rest);
    },
  );

  test("is recorded on a later attempt", async () => {
    const subscription = await fixture.pull();
    await subscription.publish(...ids);
    await drain(subscription, "consume");
    for (const { name } of await subscription.deliveries()) await weir.deliveries.retryDelivery({ name });
    expect(await drain(subscription, "consume")).toEqual(ids);
    expect(logsOf(subscription)).toEqual([]);
  });

  test("is not recorded if the same attempt did the work, and lost the reply to its commit", async () => {
    const subscription = await fixture.pull();
    await subscription.publish(...ids);
    const reply = vi.fn<() => Promise<void>>().mockRejectedValueOnce(new Error("Connection terminated"));
    const run: typeof inbox.run = (call, work) => inbox.run(call, work).then(reply);
    expect(await drain(subscription, "consumeBatch", { ...inbox, run })).toEqual([]);
  });
});
