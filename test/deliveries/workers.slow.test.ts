import { randomBytes } from "node:crypto";
import { afterAll, beforeAll, expect, it } from "vitest";

import { AttemptOutcome } from "#gen/weir/v1/delivery_pb.ts";
import { SubscriptionState } from "#gen/weir/v1/subscription_pb.ts";

import { queryOnce } from "../support/postgres/query.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { sql } from "../support/server/poison.ts";
import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";

const [OLD_KEY, NEW_KEY] = [0, 1].map(() => randomBytes(32).toString("base64"));

let fixture: DeliveryFixture;
beforeAll(async () => {
  fixture = await startDeliveryFixture({
    workers: false,
    env: {
      WEIR_SECRET_KEYS: `${OLD_KEY},${NEW_KEY}`,
      WEIR_WORKER_ROLES: "deliver",
      WEIR_CIRCUIT_PROBE_DELAY: "50ms",
      WEIR_CIRCUIT_DISABLE_AFTER: "2s",
    },
  });
  await fixture.weir.startWorker({ WEIR_WORKER_ROLES: "persist" });
});
afterAll(() => fixture[Symbol.asyncDispose]());

const SLOWLY = { timeout: 25_000, interval: 400 };

const ids = (count: number) => Array.from({ length: count }, (_, index) => `e${index}`);
const read = async ({ name }: TestSubscription) =>
  (await fixture.clients.subscriptions.getSubscription({ name })).subscription!;
const drained = (hook: TestSubscription) =>
  expect.poll(async () => (await read(hook)).health!.backlog, SLOWLY).toBe(0n);
const liveWorkers = async () =>
  (await queryOnce(fixture.weir.databaseUrl, "select from delivery.worker where alive_until > now()")).length;

async function startWorker(env = {}) {
  const child = await fixture.weir.startWorker(env);
  return { child, [Symbol.asyncDispose]: () => child.stop() };
}

it("a worker killed during 300 requests loses none: another repeats them under the same webhook-id", async () => {
  await using receiver = await startReceiver(() => {});
  const hook = await fixture.webhook({ url: receiver.url, maxInFlight: 300, timeout: millis(60_000) });
  await hook.publish(...ids(300));
  const first = await startWorker();
  await expect.poll(() => receiver.requests.length, SLOWLY).toBe(300);

  first.child.kill();
  await first.child.exited;
  // Saves waiting for the lease to expire. A short lease could also expire while its worker is alive.
  await sql(fixture.weir, "update delivery.queue set lease_until = now() where owner is not null");
  await sql(fixture.weir, "update delivery.worker set alive_until = now()");
  receiver.respond = () => 200;
  await using _second = await startWorker();
  await drained(hook);
  const sent = receiver.requests.map(({ eventId, headers }) => `${eventId} ${String(headers["webhook-id"])}`);
  expect(sent.slice(300).toSorted()).toEqual(sent.slice(0, 300).toSorted());
}, 60_000);

it("two workers share the webhooks, and dead and stuck ones do not hold up a healthy one on the same partition", async () => {
  await using _first = await startWorker();
  await using _second = await startWorker();
  await expect.poll(liveWorkers).toBe(2);
  await using stuck = await startReceiver(() => {});
  await using healthy = await startReceiver();
  await using dead = await startReceiver((_, response) => void response.destroy());
  const hook = await fixture.webhook({ url: healthy.url });
  const same = { filter: `source = "${hook.source}"` };
  const others = [
    await fixture.webhook({ url: dead.url }, same),
    await fixture.webhook({ url: stuck.url, maxInFlight: 7, timeout: millis(60_000) }, same),
  ];

  await hook.publish(...ids(300));
  await drained(hook);
  expect(healthy.eventIds().toSorted()).toEqual(ids(300).toSorted());
  await expect.poll(() => stuck.open.now).toBe(7);
  expect(stuck.open.max).toBe(7);

  const neighbour = await fixture.webhook({ url: stuck.url, timeout: millis(60_000) });
  await neighbour.publish("a");
  await expect.poll(() => stuck.open.now).toBe(8);
  const workers = await Promise.all(
    [others[1]!, neighbour].map(async (each) => (await read(each)).health!.worker),
  );
  expect(new Set(workers.filter((name) => name !== "")).size).toBe(2);
  for (const { name } of [...others, neighbour])
    await fixture.clients.subscriptions.deleteSubscription({ name });
}, 60_000);

it("an endpoint that only fails, or only sends Retry-After, is disabled and its deliveries are kept", async () => {
  await using _worker = await startWorker();
  await using failing = await startReceiver(() => 500);
  await using throttling = await startReceiver(
    (_, response) => void response.writeHead(429, { "retry-after": "1" }).end(),
  );
  const hooks = [await fixture.webhook({ url: failing.url }), await fixture.webhook({ url: throttling.url })];
  for (const hook of hooks) await hook.publish(...ids(20));

  for (const hook of hooks) {
    await expect.poll(async () => (await read(hook)).state, SLOWLY).toBe(SubscriptionState.DISABLED);
    expect(await read(hook)).toMatchObject({
      disabledReason: expect.stringContaining("unavailable since"),
      health: { backlog: 20n },
    });
  }
  const { attemptCount, attempts } = await hooks[1]!.delivery("e0");
  expect([attemptCount, attempts[0]!.outcome]).toEqual([0, AttemptOutcome.THROTTLED]);
}, 60_000);

it("secrets are re-encrypted with the first key, after which the old key can be removed", async () => {
  await using receiver = await startReceiver();
  await using db = openDatabase(fixture.weir.databaseUrl);
  const hook = await fixture.webhook({ url: receiver.url });
  const stored = async () =>
    (
      await db.pool.query("select secrets from delivery.subscription where 'subscriptions/' || id = $1", [
        hook.name,
      ])
    ).rows;
  const before = await stored();
  {
    await using _rotating = await startWorker({ WEIR_SECRET_KEYS: `${NEW_KEY},${OLD_KEY}` });
    await expect.poll(stored, SLOWLY).not.toEqual(before);
  }
  await using _rotated = await startWorker({ WEIR_SECRET_KEYS: NEW_KEY });
  await hook.publish("a");
  await drained(hook);
  expect(receiver.eventIds()).toEqual(["a"]);
}, 60_000);
