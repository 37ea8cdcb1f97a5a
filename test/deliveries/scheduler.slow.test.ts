import { expect, it } from "vitest";

import { DELIVERIES_CHANNEL } from "#postgres/subscriptions/wakeups.ts";

import { millis, type TestSubscription } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { useSmallPool } from "./small-pool.ts";

const suite = useSmallPool("8s");
const { query, count, session } = suite;

const keyOf = ({ name }: TestSubscription) =>
  `(select key from delivery.subscription where 'subscriptions/' || id = '${name}')`;
/** A webhook whose first request stays open until `finish`, so that its worker keeps the lease. */
async function busyWebhook() {
  const finished = Promise.withResolvers<number>();
  const receiver = await startReceiver(({ eventId }) => (eventId === "open" ? finished.promise : 200));
  const hook = await suite.fixture.webhook({ url: receiver.url, timeout: millis(60_000) });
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
  const pulled = await suite.fixture.pull();
  await using listener = await session(`listen ${DELIVERIES_CHANNEL}`);
  const notified: string[] = [];
  listener.on("notification", ({ payload }) => payload && notified.push(payload));

  await hook.publish({ id: "a", data: '{"n": 1.0}', datacontenttype: "application/json", z: "1", b: "é" });
  const { name } = await hook.until("a", "DELIVERED");
  await pulled.publish("marker");
  const [marker] = await query(`select '+' || ${keyOf(pulled)} as key`);
  await expect.poll(() => notified).toEqual([marker!["key"]]);
  await suite.fixture.clients.subscriptions.deleteSubscription({ name: pulled.name });

  await suite.fixture.clients.deliveries.retryDelivery({ name });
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
  const other = await suite.fixture.webhook({ url: receiver.url });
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
