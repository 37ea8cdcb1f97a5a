import { afterAll, beforeAll, expect, it } from "vitest";

import { type PulledDelivery } from "#gen/weir/v1/delivery_pb.ts";

import { createWeirClient, formatEventName } from "../../sdk/index.ts";
import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";

let fixture: DeliveryFixture;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ serve: true });
});
afterAll(() => fixture[Symbol.asyncDispose]());

async function pullOne({ name }: TestSubscription): Promise<PulledDelivery> {
  const request = { subscription: name, maxCount: 1, wait: millis(20_000) };
  return (await fixture.clients.deliveries.pullDeliveries(request)).deliveries[0]!;
}

it.each([
  { retry: { maxAttempts: 1 }, flags: [true] },
  { retry: { maxAttempts: 3, delays: [millis(0)] }, flags: [false, false, true] },
  { retry: { delays: [millis(0)] }, flags: [false, true] },
])("a pull marks the last attempt, also after a manual retry: $flags", async ({ retry, flags }) => {
  const { deliveries } = fixture.clients;
  const queue = await fixture.pull({}, { retry });
  await queue.publish("a");
  for (const round of [1, 2]) {
    for (const flag of flags) {
      const { ackId, lastAttempt } = await pullOne(queue);
      expect(lastAttempt).toBe(flag);
      await deliveries.nackDeliveries({ subscription: queue.name, ackIds: [ackId] });
    }
    const failed = await queue.delivery("a");
    expect(failed).toMatchObject({ failureReason: "RETRIES_EXHAUSTED", attemptCount: round * flags.length });
    await deliveries.retryDelivery({ name: failed.name });
  }
});

it.each([
  { parent: "", limit: 101 },
  { parent: "tenants/acme", limit: 21 },
])("allows up to $limit attempts under the parent $parent", async ({ parent, limit }) => {
  const create = (maxAttempts: number) =>
    fixture.clients.subscriptions.createSubscription({
      parent,
      subscriptionId: "limited",
      subscription: { destination: { case: "pull", value: {} }, retry: { maxAttempts } },
      validateOnly: true,
    });
  expect((await create(limit)).subscription!.retry!.maxAttempts).toBe(limit);
  for (const invalid of [-1, limit + 1]) await expect(create(invalid)).rejects.toThrow("retry.max_attempts");
});

it("a failed webhook publishes an event that a subscription receives, and that leads to the failed event", async () => {
  await using receiver = await startReceiver(() => 500);
  const hook = await fixture.webhook(
    { url: receiver.url },
    { retry: { maxAttempts: 1 }, failureEvents: true },
  );
  const filter = `type = "weir.subscription.event_failed" subject = "${hook.name}" principal = "weir:system"`;
  const compensations = await fixture.pull({}, { filter });
  const event = {
    source: hook.source,
    id: "a",
    type: "import",
    time: new Date().toISOString().replace("Z", "001Z"),
  };
  await hook.publish({ ...event, subject: "private" });

  const weir = createWeirClient({ baseUrl: fixture.weir.baseUrl, token: await fixture.weir.token() });
  const failure = await weir.get((await pullOne(compensations)).event!.name);
  expect(failure.data).toEqual({
    subscription: hook.name,
    delivery: (await hook.delivery("a")).name,
    reason: "RETRIES_EXHAUSTED",
    attempts: 1,
    event,
  });
  expect(failure.extensions).toEqual({ causationid: "a", weircausationsource: hook.source });
  expect(await weir.get(formatEventName(event.source, event.id))).toMatchObject({ subject: "private" });
  expect(receiver.eventIds()).toEqual(["a"]);
});

it("failure events need a destination and the operator's subscription, and warn of subscriptions without a filter", async () => {
  const { subscriptions } = fixture.clients;
  const destination = { case: "pull", value: {} } as const;
  const create = (parent: string, settings: object) =>
    subscriptions.createSubscription({
      parent,
      subscriptionId: "new",
      subscription: { ...settings, failureEvents: true },
      validateOnly: true,
    });
  await expect(create("tenants/acme", { destination })).rejects.toThrow("cannot publish failure events");
  await expect(create("", { expectEvery: millis(60_000) })).rejects.toThrow("failure_events");
  expect((await create("", { destination, filter: "type = a" })).warnings).toEqual([]);

  const [all, { name }] = [await fixture.pull({}, { filter: "" }), await fixture.pull()];
  expect((await create("", { destination })).warnings).toEqual([
    expect.stringContaining(`: this subscription, ${all.name}.`),
  ]);
  const turnOn = () => subscriptions.updateSubscription({ subscription: { name, failureEvents: true } });
  expect((await turnOn()).warnings).toEqual([expect.stringContaining(`: ${all.name}.`)]);
  expect((await turnOn()).warnings).toEqual([]);
});
