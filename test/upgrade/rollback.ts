import { expect } from "vitest";

import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";

import { type DeliveryFixture, millis } from "../support/deliveries/fixture.ts";

const SLOWLY = { timeout: 30_000 };

/** Fails the subscription's next delivery three times. */
async function failThreeTimes({ clients }: DeliveryFixture, subscription: string): Promise<void> {
  for (let attempt = 0; attempt < 3; attempt++) {
    const { deliveries } = await clients.deliveries.pullDeliveries({ subscription, wait: millis(10_000) });
    await clients.deliveries.nackDeliveries({
      subscription,
      ackIds: [deliveries[0]!.ackId],
      delay: millis(1),
    });
  }
}

/** Returns the name of a subscription that allows three attempts, with one failed and one pending delivery. */
export async function prepareRollback(current: DeliveryFixture): Promise<string> {
  const queue = await current.pull({}, { retry: { maxAttempts: 3 }, failureEvents: true });
  await queue.publish("before");
  await failThreeTimes(current, queue.name);
  await queue.publish("after");
  return queue.name;
}

/** Checks that the release also stops after three attempts, and that each failure has its event. */
export async function expectRolledBack(previous: DeliveryFixture, subscription: string): Promise<void> {
  const { deliveries, search } = previous.clients;
  await failThreeTimes(previous, subscription);
  const failed = { state: DeliveryState.FAILED, attemptCount: 3 };
  expect((await deliveries.listDeliveries({ parent: subscription })).deliveries).toMatchObject([
    failed,
    failed,
  ]);
  const filter = `type = "weir.subscription.event_failed" subject = "${subscription}"`;
  await expect.poll(async () => (await search.searchEvents({ filter })).events, SLOWLY).toHaveLength(2);
}
