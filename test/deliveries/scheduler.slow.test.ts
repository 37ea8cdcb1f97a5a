import pg from "pg";
import { afterAll, beforeAll, expect, it } from "vitest";

import { DELIVERIES_CHANNEL } from "#postgres/subscriptions/wakeups.ts";

import { queryOnce } from "../faults/query.ts";
import { createCustomerWebhooks, SECRET_KEY, sendBacklog } from "./customers.ts";
import { type DeliveryFixture, millis, startDeliveryFixture, type TestSubscription } from "./fixture.ts";
import { type Receiver, startReceiver } from "./receiver.ts";

// One worker with a pool of two.

const SLOWLY = { timeout: 180_000, interval: 250 };

const startWithLease = (lease: string) =>
  startDeliveryFixture({
    env: { WEIR_SECRET_KEYS: SECRET_KEY, WEIR_DELIVERY_DATABASE_POOL: "2", WEIR_DELIVERY_LEASE: lease },
  });

let fixture: DeliveryFixture;
beforeAll(async () => {
  fixture = await startWithLease("8s");
});
afterAll(() => fixture[Symbol.asyncDispose]());

const query = (text: string) => queryOnce(fixture.weir.databaseUrl, text);
const count = async (from: string) => (await query(`select from ${from}`)).length;
const keyOf = ({ name }: TestSubscription) =>
  `(select key from delivery.subscription where 'subscriptions/' || id = '${name}')`;
const allRecorded = () =>
  expect.poll(() => count("delivery.delivery where finished_at is null"), SLOWLY).toBe(0);
const distinctRequests = ({ requests }: Receiver) =>
  new Set(requests.map(({ headers }) => headers["webhook-id"])).size;

/** A session that has run these statements. Disposing of it rolls back. */
async function session(statements: string): Promise<pg.Client & AsyncDisposable> {
  const client = new pg.Client(fixture.weir.databaseUrl);
  await client.connect();
  await client.query(statements);
  return Object.assign(client, { [Symbol.asyncDispose]: () => client.end() });
}

/** A webhook whose first request stays open until `finish`, so that its worker keeps the lease. */
async function busyWebhook() {
  const finished = Promise.withResolvers<number>();
  const receiver = await startReceiver(({ eventId }) => (eventId === "open" ? finished.promise : 200));
  const hook = await fixture.webhook({ url: receiver.url, timeout: millis(60_000) });
  await hook.publish("open");
  await expect.poll(() => receiver.open.now).toBe(1);
  return {
    hook,
    receiver,
    async [Symbol.asyncDispose]() {
      finished.resolve(200);
      await hook.until("open", "DELIVERED");
      await receiver[Symbol.asyncDispose]();
    },
  };
}

it("the worker that stores an event sends it without a notification, as it would have read it", async () => {
  await using busy = await busyWebhook();
  const { hook, receiver } = busy;
  const pulled = await fixture.pull();
  await using listener = await session(`listen ${DELIVERIES_CHANNEL}`);
  const notified: string[] = [];
  listener.on("notification", ({ payload }) => payload && notified.push(payload));

  await hook.publish({ id: "a", data: '{"n": 1.0}', datacontenttype: "application/json", z: "1", b: "é" });
  const { name } = await hook.until("a", "DELIVERED");
  await pulled.publish("marker");
  const [marker] = await query(`select ${keyOf(pulled)}::text as key`);
  await expect.poll(() => notified).toEqual([marker!["key"]]);
  await fixture.clients.subscriptions.deleteSubscription({ name: pulled.name });

  await fixture.clients.deliveries.retryDelivery({ name });
  await expect.poll(() => receiver.eventIds()).toEqual(["open", "a", "a"]);
  const [handedOver, read] = receiver.requests
    .slice(1)
    .map(({ headers, body }) => [headers["webhook-id"], body]);
  expect(handedOver).toEqual(read);
});

it("an event that is stored after a change is sent under the new settings, even if nobody announced them", async () => {
  await using busy = await busyWebhook();
  await query(`update delivery.subscription set revision = revision + 1,
    destination = destination || jsonb_build_object('url', destination ->> 'url' || '/new') where key = ${keyOf(busy.hook)}`);
  await busy.hook.publish("a");
  await expect.poll(() => busy.receiver.requests.map(({ path }) => path)).toEqual(["/hook", "/hook/new"]);
});

it("a delivery that appears behind the remembered position is found", async () => {
  await using busy = await busyWebhook();
  await busy.hook.publish("late");
  await busy.hook.until("late", "DELIVERED");
  await query(`update delivery.delivery set state = 'PENDING', finished_at = null, due_at = now() - interval '1 hour'
    where subscription = ${keyOf(busy.hook)} and event_id = 'late'`);
  await expect.poll(() => busy.receiver.eventIds()).toEqual(["open", "late", "late"]);
  expect(busy.receiver.open.now).toBe(1);
});

it("a queue that stays locked for longer than its lease holds up no other, and repeats nothing", async () => {
  await using busy = await busyWebhook();
  await using receiver = await startReceiver();
  const other = await fixture.webhook({ url: receiver.url });
  const queue = `delivery.queue where subscription = ${keyOf(busy.hook)}`;
  {
    await using _lock = await session(`begin; select from ${queue} for update`);
    await busy.hook.publish("a");
    await other.publish("b");
    await other.until("b", "DELIVERED");
    await expect.poll(() => count(`${queue} and lease_until < now() - interval '1 s'`)).toBe(1);
  }
  await busy.hook.until("a", "DELIVERED");
  expect([busy.receiver.eventIds(), busy.receiver.open.now]).toEqual([["open", "a"], 1]);
});

it("a worker that cannot record stops sending, and repeats nothing once it can", async () => {
  const [WEBHOOKS, EVENTS] = [10, 1_200];
  await using receiver = await startReceiver();
  const first = await fixture.webhook({ url: receiver.url });
  for (let made = 1; made < WEBHOOKS; made++)
    await fixture.webhook({ url: receiver.url }, { filter: `source = "${first.source}"` });
  {
    await using _lock = await session("begin; lock table delivery.attempt in share mode");
    await first.publish(...Array.from({ length: EVENTS }, (_, index) => `e${index}`));
    await expect.poll(() => receiver.requests.length, SLOWLY).toBeGreaterThan(1_000);
    const [{ now }] = (await query("select now()::text")) as [{ now: string }];
    const laterAttempt = `pg_stat_activity where datname = current_database() and wait_event = 'relation'
      and xact_start > '${now}'::timestamptz + interval '8 s'`;
    await expect.poll(() => count(laterAttempt), SLOWLY).toBeGreaterThan(0);
    expect(receiver.requests.length).toBeLessThan(8_000);
  }
  await allRecorded();
  expect([distinctRequests(receiver), receiver.requests.length]).toEqual([
    WEBHOOKS * EVENTS,
    WEBHOOKS * EVENTS,
  ]);
}, 400_000);

it("20,000 events over 4,000 webhooks arrive once each, and no idle webhook is leased", async () => {
  const [WEBHOOKS, EVENTS] = [4_000, 20_000];
  // A request is rightly repeated if the machine stalls for longer than the lease or the timeout.
  await fixture[Symbol.asyncDispose]();
  fixture = await startWithLease("30s");
  const webhook = { timeout: millis(60_000) };
  const { clients, weir } = fixture;
  await using receiver = await startReceiver();
  const target = { clients, databaseUrl: weir.databaseUrl };
  await createCustomerWebhooks(target, { prefix: "idle", count: 100, url: receiver.url });
  await createCustomerWebhooks(target, { prefix: "c", count: WEBHOOKS, url: receiver.url, webhook });
  await sendBacklog(clients, { prefix: "c", count: WEBHOOKS }, EVENTS);

  await expect.poll(() => receiver.requests.length, SLOWLY).toBeGreaterThanOrEqual(EVENTS);
  await allRecorded();
  expect([distinctRequests(receiver), receiver.requests.length]).toEqual([EVENTS, EVENTS]);
  expect(
    receiver.requests.filter(({ path, eventId }) => path !== `/hook?${Number(eventId) % WEBHOOKS}`),
  ).toEqual([]);
  await expect.poll(() => count("delivery.queue where lease_until > now()"), SLOWLY).toBe(0);
  expect(
    await count(
      "delivery.queue join delivery.subscription on key = subscription where id like 'idle-%' and epoch > 0",
    ),
  ).toBe(0);
}, 400_000);
