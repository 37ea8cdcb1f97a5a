/** @module-tag both-logs */
import { timestampMs } from "@bufbuild/protobuf/wkt";
import { afterAll, beforeAll, expect, test } from "vitest";

import { CircuitState } from "#gen/weir/v1/subscription_pb.ts";

import { describeDelivery } from "../../cli/journey/deliveries.ts";
import { runCli } from "../support/cli/status.ts";
import { type Application, createApplication } from "../support/outbox/application.ts";
import { type DeliveryFixture, millis, startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { sketch, toStructured } from "../support/server/events.ts";
import { publish } from "../support/server/poison.ts";

// test/postgres/deliveries/max-age.test.ts has the rules. These cases need a worker.

const stack = new AsyncDisposableStack();
let shop: Application;
let fixture: DeliveryFixture;
beforeAll(async () => {
  shop = stack.use(await createApplication());
  fixture = stack.use(
    await startDeliveryFixture({
      serve: true,
      env: { WEIR_OUTBOXES: `shop=${shop.relayUrl}` },
    }),
  );
});
afterAll(() => stack.disposeAsync());

test("the age starts when an outbox records the event, and again when its dead letter is replayed", async () => {
  await using receiver = await startReceiver();
  const hook = await fixture.webhook({ url: receiver.url }, { retry: { maxAge: millis(3_600_000) } });
  const record = (data: string) =>
    `select weir.record_event(source => '${hook.source}', type => 'code', id => 'a', occurred_at => now(), data => '${data}');`;
  // The second conflicts with the first.
  await shop.owner.query(
    `${record("1")} ${record("2")} update weir.outbox set recorded_at = now() - interval '2 h'`,
  );
  expect(await hook.until("a", "FAILED")).toMatchObject({ failureReason: "EXPIRED", attempts: [] });

  const { deadLetters } = fixture.clients;
  const listed = async () => (await deadLetters.listDeadLetters({})).deadLetters.map(({ name }) => name);
  await expect.poll(listed).toHaveLength(1);
  await deadLetters.replayDeadLetters({ names: await listed(), dryRun: false });
  await expect.poll(() => receiver.requests).toHaveLength(1);
});

test("a record without a usable timestamp waits for its delay, and is a sign of life", async () => {
  const hour = millis(3_600_000);
  const delayed = await fixture.pull({}, { delay: hour, expectEvery: hour });
  const began = Date.now();
  const records = [-1, Math.floor(began / 1_000)].map((timestamp) => ({
    timestamp,
    value: Buffer.from(toStructured(sketch({ source: delayed.source })).body),
    headers: [["content-type", Buffer.from("application/cloudevents+json")] as const],
  }));
  await publish(fixture.weir, records);
  await expect.poll(() => delayed.deliveries()).toHaveLength(2);
  for (const { nextAttemptTime } of await delayed.deliveries())
    expect(timestampMs(nextAttemptTime!)).toBeGreaterThanOrEqual(began + 3_600_000);
  const { subscription } = await fixture.clients.subscriptions.getSubscription({ name: delayed.name });
  expect(timestampMs(subscription!.health!.lastMatchTime!)).toBeGreaterThanOrEqual(began);
});

test("what waits for a rate limit expires instead of being sent late", async () => {
  await using receiver = await startReceiver();
  const hook = await fixture.webhook(
    { url: receiver.url, maxPerSecond: 1 },
    { retry: { maxAge: millis(2_000) } },
  );
  await hook.publish("a", "b", "c", "d", "e", "f");
  expect(await hook.until("f", "FAILED")).toMatchObject({ failureReason: "EXPIRED", attempts: [] });
  // At one a second, requests can start only at the ages of 0, 1 and 2 s.
  expect(receiver.requests.length).toBeLessThanOrEqual(3);
  const { subscription } = await fixture.clients.subscriptions.getSubscription({ name: hook.name });
  expect(subscription!.health).toMatchObject({ circuit: CircuitState.CLOSED, lastError: "" });
});

test("a paused webhook's delivery expires, the journey says why, and a retry sends it", async () => {
  await using receiver = await startReceiver();
  const { subscriptions, deliveries } = fixture.clients;
  const hook = await fixture.webhook({ url: receiver.url }, { retry: { maxAge: millis(1_000) } });
  await subscriptions.pauseSubscription({ name: hook.name });
  await hook.publish("a");
  const expired = await hook.until("a", "FAILED");
  expect(describeDelivery(expired)).toMatch(
    new RegExp(`maximum age.*weir deliveries retry ${expired.name}`, "s"),
  );
  expect((await runCli(fixture.weir, "status")).stdout).toMatch(
    new RegExp(`^${hook.name} +note .*: paused, recent failures.* Backlog: 0, failed: 1\\.`, "m"),
  );

  // A second could run out on a busy machine.
  await subscriptions.updateSubscription({
    subscription: { name: hook.name, retry: { maxAge: millis(60_000) } },
    updateMask: { paths: ["retry.max_age"] },
  });
  await subscriptions.resumeSubscription({ name: hook.name });
  await deliveries.retryDelivery({ name: expired.name });
  await hook.until("a", "DELIVERED");
});
