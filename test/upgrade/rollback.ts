import { expect } from "vitest";

import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";

import { runWithEnv } from "../support/cli/command.ts";
import { type DeliveryFixture, millis } from "../support/deliveries/fixture.ts";
import { blocksOf } from "../support/markdown.ts";
import { queryOnce } from "../support/postgres/query.ts";

const SLOWLY = { timeout: 30_000 };

const step = (has: string): string =>
  blocksOf("docs/operating/upgrading.md")
    .find(({ text }) => text.includes(has))!
    .text.trim();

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

/**
 * Uses the settings that the previous release lacks, and then undoes them with the steps of "Rolling back". Returns the name of
 * a subscription with one failed and one pending delivery.
 */
export async function prepareRollback(current: DeliveryFixture): Promise<string> {
  const { weir } = current;
  const queue = await current.pull({}, { retry: { maxAttempts: 3 }, failureEvents: true });
  await queue.publish("before");
  await failThreeTimes(current, queue.name);

  const query = (has: string) => queryOnce<{ id: string }>(weir.databaseUrl, step(has));
  const env = { WEIR_URL: weir.baseUrl, WEIR_TOKEN: await weir.token() };
  for (const { id } of await query("maxAttempts"))
    for (const flag of ["--max-attempts", "--no-failure-events"]) {
      const [, ...args] = step(flag).replace("imports", id).split(" ");
      expect(await runWithEnv(env, args)).toMatchObject({ code: 0 });
    }
  expect(await query("maxAttempts")).toEqual([]);
  for (const table of ["delivery.notice", "delivery.recovery"])
    await expect.poll(() => query(table), SLOWLY).toEqual([{ count: "0" }]);
  await queue.publish("after");
  return queue.name;
}

/** Checks that the release also stops after three attempts, and that it has the failure event from before the rollback. */
export async function expectRolledBack(previous: DeliveryFixture, subscription: string): Promise<void> {
  const { deliveries, search } = previous.clients;
  await failThreeTimes(previous, subscription);
  const failed = { state: DeliveryState.FAILED, attemptCount: 3 };
  expect((await deliveries.listDeliveries({ parent: subscription })).deliveries).toMatchObject([
    failed,
    failed,
  ]);
  const filter = `type = "weir.subscription.event_failed" subject = "${subscription}"`;
  await expect.poll(async () => (await search.searchEvents({ filter })).events, SLOWLY).toHaveLength(1);
}
