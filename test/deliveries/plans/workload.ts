import { setTimeout as sleep } from "node:timers/promises";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { expect, vi } from "vitest";

import { MAX_COUNTED_DROPS } from "#core/deliveries/drop-limit.ts";
import { DeliveryGrouping, DeliveryState, RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { countUnsuccessfulOlderThan, countWaitingLongerThan } from "#postgres/deliveries/drop-counts.ts";
import { moveStarts } from "#postgres/deliveries/starts.ts";
import { readOverview } from "#postgres/deliveries/statistics.ts";
import {
  findEarliestUnfinished,
  findStillUnfinished,
  findUnfinishedDeliveries,
} from "#postgres/erasures/unfinished.ts";

import { toMicros } from "../../../server/rpc/mappers.ts";
import { createWeirAdminClient } from "../../../sdk/admin.ts";
import { type DeliveryFixture, millis, type TestSubscription } from "../../support/deliveries/fixture.ts";
import { startReceiver } from "../../support/deliveries/receiver.ts";
import { untilCompleted } from "../../support/deliveries/recovery.ts";
import { SET_UP } from "./scans.ts";

const KEYS = 50;
const SINCE = timestampFromMs(1);

/**
 * Takes `count` events through new subscriptions: an ordered webhook, a coalescing consumer with a maximum age, and an ordered
 * consumer that catches up. The deliveries of the last become late, and are cancelled, brought back, rejected and recovered.
 * Half as many other events go to consumers whose groups take turns.
 */
export async function runWorkload(fixture: DeliveryFixture, db: Database, count: number): Promise<void> {
  const { subscriptions, deliveries } = fixture.clients;
  await using receiver = await startReceiver();
  const webhook = await fixture.webhook({ url: receiver.url }, { ordered: true });
  const filter = `source = "${webhook.source}"`;
  const coalescing = await fixture.pull({ coalesce: true }, { filter, retry: { maxAge: millis(3_600_000) } });
  await subscriptions.pauseSubscription({ name: webhook.name });
  await webhook.publish(...Array.from({ length: count }, (_, n) => ({ id: `${n}`, subject: `${n % KEYS}` })));

  const subscriptionId = `${webhook.source.slice(1)}-catch-up`;
  const subscription = `subscriptions/${subscriptionId}`;
  await subscriptions.createSubscription({
    subscriptionId,
    subscription: { filter, ordered: true, failureEvents: true, destination: { case: "pull", value: {} } },
    startTime: SINCE,
  });
  await consume(fixture, subscription, KEYS, "ackDeliveries");
  const { recoveries } = await deliveries.listRecoveries({ parent: subscription });
  await untilCompleted(fixture.clients, recoveries[0]!);

  await makeLate(db, subscriptionId);
  await inspect(fixture, subscription, webhook);
  const { rows: queues } = await db.pool.query<{ key: number }>(
    "select key from delivery.subscription where id = $1",
    [subscriptionId],
  );
  await moveStarts(db, [queues[0]!.key]);
  const { subscriptions: metrics } = await readOverview(db, AbortSignal.timeout(25_000));
  expect(metrics.find(({ id }) => id === subscriptionId)!.late).toBeGreaterThan(0);

  async function recover(mode: RecoveryMode): Promise<void> {
    const request = { subscription, mode, since: SINCE };
    await deliveries.recoverDeliveries(request);
    const { recovery } = await deliveries.recoverDeliveries({ ...request, dryRun: false });
    await untilCompleted(fixture.clients, recovery!);
  }
  await subscriptions.resumeSubscription({ name: webhook.name });
  const { recovery } = await deliveries.cancelDeliveries({ subscription, all: true, dryRun: false });
  await untilCompleted(fixture.clients, recovery!);
  await recover(RecoveryMode.UNDO_CANCEL);
  await consume(fixture, subscription, KEYS, "releaseDeliveries");
  await consume(fixture, subscription, 1, "nackDeliveries");
  const selected = { subscription, selection: { consumer: "test" } };
  await deliveries.retrySelectedDeliveries(selected);
  await deliveries.retryWaitingDeliveries({ subscription });
  await consume(fixture, subscription, count - KEYS, "rejectDeliveries");
  await countDrops(fixture, db, subscription);
  const [group] = (await deliveries.summarizeDeliveries({ subscription })).groups;
  await deliveries.summarizeDeliveries({ ...selected, by: DeliveryGrouping.VERSION });
  await deliveries.listDeliveries({ parent: subscription, selection: { error: group!.key } });
  await deliveries.recoverSelectedDeliveries({ ...selected, mode: RecoveryMode.ALL });
  await recover(RecoveryMode.FAILED);
  await consume(fixture, subscription, count - KEYS, "ackDeliveries");
  await recover(RecoveryMode.ALL);
  await consume(fixture, coalescing.name, KEYS, "ackDeliveries");
  await vi.waitUntil(() => receiver.requests.length >= count, 25_000);

  const [newest] = (await deliveries.listDeliveries({ parent: subscription })).deliveries;
  await deliveries.cancelDelivery({ name: newest!.name });
  await deliveries.retryDelivery({ name: newest!.name });
  await subscriptions.deleteSubscription({ name: subscription, maxDroppedDeliveries: MAX_COUNTED_DROPS });
  await handOverAndAbandon(fixture);
  await takeTurns(fixture, count / 2);
}

/**
 * Drains subscriptions with turns: alone, with every limit, and with order. A quarter of the deliveries are from before `fair_by`
 * was set, and half are of one group. The number of other groups grows with `count`.
 */
async function takeTurns(fixture: DeliveryFixture, count: number): Promise<void> {
  const { subscriptions, deliveries } = fixture.clients;
  const plain = await fixture.pull();
  const filter = `source = "${plain.source}"`;
  const limited = await fixture.pull({ maxPerSecond: 10_000, maxInFlight: KEYS }, { filter });
  const ordered = await fixture.pull({}, { filter, ordered: true });
  const events = Array.from({ length: count }, (_, n) => ({
    id: `${n}`,
    subject: `${n % KEYS}`,
    customer: n < 0.75 * count ? "large" : `${Math.floor(n / 2)}`,
  }));
  await plain.publish(...events.splice(0, count / 4));
  for (const { name } of [plain, limited, ordered]) {
    const value = { fairBy: "ext.customer", ...(name === limited.name && { maxInFlightPerGroup: KEYS / 2 }) };
    await subscriptions.updateSubscription({
      subscription: { name, destination: { case: "pull", value } },
      updateMask: { paths: ["pull.fair_by", "pull.max_in_flight_per_group"] },
    });
  }
  await plain.publish(...events);

  const { event } = await plain.delivery(`${count / 2}`);
  for (const { name: subscription } of [plain, limited, ordered]) {
    const held = await deliveries.pullDeliveries({ subscription, consumer: "test", maxCount: 5 });
    await consume(fixture, subscription, KEYS, "releaseDeliveries");
    await deliveries.explainDelivery({ subscription, event });
    const ackIds = held.deliveries.map(({ ackId }) => ackId);
    await deliveries.releaseDeliveries({ subscription, ackIds, backoff: millis(1) });
    await consume(fixture, subscription, count, "ackDeliveries");
  }
}

/** Makes the counts that come before an erasure, and before the other changes that drop deliveries. */
async function countDrops({ clients }: DeliveryFixture, db: Database, subscription: string): Promise<void> {
  const { subscriptions, deliveries, eventTypes, tenants } = clients;
  await subscriptions.validateSubscriptionUpdate({
    subscription: { name: subscription, retry: { maxAge: millis(600_000) } },
    updateMask: { paths: ["retry.max_age"] },
  });
  await eventTypes.updateEventType({ eventType: { name: "eventTypes/shared", public: true } });
  await eventTypes.deleteEventType({ name: "eventTypes/shared" });
  await subscriptions.createSubscription({
    parent: "tenants/gone",
    subscriptionId: "queue",
    subscription: { destination: { case: "pull", value: {} } },
  });
  await tenants.deleteTenant({ name: "tenants/gone", dryRun: false });
  await countWaitingLongerThan(db, 600_000);
  await countUnsuccessfulOlderThan(db, 600_000);

  const listed = await deliveries.listDeliveries({ parent: subscription, state: DeliveryState.FAILED });
  const items = listed.deliveries.map(({ event, eventTime }) => ({
    name: event,
    time: toMicros(eventTime!)!,
    isTimeless: false,
  }));
  const found = await findUnfinishedDeliveries(db, items);
  expect(found.total).toBeGreaterThanOrEqual(items.length);
  await findStillUnfinished(db, found);
  await findEarliestUnfinished(db, AbortSignal.timeout(25_000));
}

/** Publishes until an event finds the wait open and its queue free. */
async function handOverAndAbandon(fixture: DeliveryFixture): Promise<void> {
  const { deliveries } = fixture.clients;
  const queue = await fixture.pull();
  const subscription = queue.name;
  for (let waitId = 1n; waitId <= 20n; waitId++) {
    const waiting = deliveries.pullDeliveries({ subscription, waitOnly: true, waitId, wait: millis(25_000) });
    // Nothing signals that the wait is open, so each round gives it more time.
    await sleep(Number(waitId) * 20);
    await queue.publish(`${waitId}`);
    const isHandedOver = (await waiting).deliveries.length > 0;
    await deliveries.reportConsumer({ subscription, abandonedWaitId: waitId });
    await consume(fixture, subscription, 1, "ackDeliveries");
    if (isHandedOver) return;
  }
  throw new Error("No delivery was handed over.");
}

async function consume(
  { clients: { deliveries } }: DeliveryFixture,
  subscription: string,
  count: number,
  answer: `${"ack" | "nack" | "reject" | "release"}Deliveries`,
): Promise<void> {
  for (let left = count; left > 0;) {
    const demand = { maxCount: Math.min(left, 2 * KEYS), acceptsRuns: true, wait: millis(25_000) };
    const pulled = await deliveries.pullDeliveries({ subscription, consumer: "test", ...demand });
    const ackIds = pulled.deliveries.map(({ ackId }) => ackId);
    await deliveries[answer]({ subscription, ackIds });
    left -= ackIds.length;
  }
}

/** Moves a subscription's past back by an hour. */
async function makeLate(db: Database, id: string): Promise<void> {
  const moveBack = (table: string, ...columns: string[]) => `
    update delivery.${table} set ${columns.map((column) => `${column} = ${column} - interval '1 h'`).join(", ")}
    where subscription = (select key from delivery.subscription where id = '${id}') ${SET_UP};`;
  await db.pool.query(`
    ${moveBack("queue", "last_success_at")}
    ${moveBack("delivery", "created_at", "queued_at", "due_at", "finished_at")}
    ${moveBack("recovery", "started_at", "updated_at", "ended_at")}`);
}

/** Reads what an operator would look at. */
async function inspect(
  { weir, clients }: DeliveryFixture,
  subscription: string,
  webhook: TestSubscription,
): Promise<void> {
  const { status } = createWeirAdminClient({ baseUrl: weir.baseUrl, token: await weir.token() });
  expect((await status.getStatus({})).findings.map(({ resource }) => resource)).toContain(subscription);
  await clients.subscriptions.listSubscriptions({});
  await clients.subscriptions.getSubscription({ name: subscription });
  await clients.deliveries.listDeliveries({ parent: subscription });
  const { event } = await webhook.delivery("0");
  await clients.deliveries.explainDelivery({ subscription, event });
  await clients.search.getEventJourney({ name: event });
}
