import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { formatEventName } from "#core/event-name.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { ErasureState } from "#gen/weir/admin/v1/erasure_pb.ts";
import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import { keepEvents } from "#postgres/retention/kept-events.ts";

import { runInProcess } from "../support/cli/command.ts";
import {
  type DeliveryFixture,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { consumerName, until, untilCompleted } from "../support/erasures/fixture.ts";
import { openDatabase, sketchEvent } from "../support/postgres/fixture.ts";
import { type Clients, rejectionOf } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";

type Selection = { readonly filter: string } | { readonly containing: { text: string; filter: string } };

const BUYER = "ann@example.com";
const ORDER = { id: "order", subject: BUYER };

let fixture: DeliveryFixture;
let clients: Clients;
let db: Database;

beforeAll(async () => {
  fixture = await startDeliveryFixture();
  ({ clients } = fixture);
  db = openDatabase(fixture.weir.databaseUrl);
});
afterAll(async () => {
  for (const each of [db, fixture]) await each[Symbol.asyncDispose]();
});

const weir = async (...args: readonly string[]) =>
  runInProcess([...args, "--url", fixture.weir.baseUrl, "--token", await fixture.weir.token()]);
const filterOf = ({ source }: TestSubscription): string => `source = "${source}"`;

async function isErased({ source }: TestSubscription, id: string): Promise<boolean> {
  const { event } = await clients.search.getEvent({ name: formatEventName(source, id) });
  return event!.eraseTime !== undefined;
}

async function lease({ name: subscription }: TestSubscription) {
  const { deliveries } = await clients.deliveries.pullDeliveries({ subscription });
  return { subscription, ackIds: deliveries.map(({ ackId }) => ackId) };
}

/** Runs an erasure that may not cancel deliveries. Returns "erased", or why it was refused. */
async function outcomeOf(selection: Selection): Promise<string> {
  let name: string;
  try {
    ({ name } = (await clients.erasures.startErasure({ ...selection, dryRun: false })).erasure!);
  } catch (error) {
    return String(error);
  }
  const get = async () => (await clients.erasures.getErasure({ name })).erasure!;
  await until(async () => (await get()).state !== ErasureState.RUNNING);
  const { state, error } = await get();
  return state === ErasureState.COMPLETED ? "erased" : error;
}

test.each([
  ["filter", (of: TestSubscription) => [`${filterOf(of)} subject = "${BUYER}"`]],
  ["text", (of: TestSubscription) => ["--containing", BUYER, filterOf(of)]],
])(
  "weir erase by %s plans a paused payout, and cancels it only if it is told to",
  async (_kind, argumentsOf) => {
    const payouts = await fixture.pull();
    await clients.subscriptions.pauseSubscription({ name: payouts.name });
    await payouts.publish(ORDER, { id: "other", subject: "bob@example.com" });
    const command = ["erase", ...argumentsOf(payouts)];

    const plan = await weir(...command);
    expect(plan.stdout).toMatch(/^deliveries +1 unfinished or failed/m);
    expect(plan.stdout).toContain(`Unfinished or failed deliveries:\n  1 of ${payouts.name}\n`);
    expect(plan.stderr).toContain("--cancel-deliveries");

    const refused = await weir(...command, "--yes");
    expect(refused.code).toBe(1);
    expect(refused.stdout + refused.stderr).toMatch(
      new RegExp(`Nothing was erased.* 1 of ${payouts.name}\\..*--cancel-deliveries`),
    );
    for (const advice of [plan.stderr, refused.stdout + refused.stderr])
      expect(advice).toMatch(/resume a paused subscription.*scheduled/);
    expect(refused.stdout).not.toMatch(/^(read|events) /m);
    expect(await isErased(payouts, "order")).toBe(false);
    expect(await payouts.delivery("order")).toMatchObject({ state: DeliveryState.PENDING });

    const done = await weir(...command, "--yes", "--cancel-deliveries");
    expect(done.code).toBe(0);
    expect(done.stdout).toContain(`Cancelled deliveries:\n  1 of ${payouts.name}\n`);
    expect(await payouts.delivery("order")).toMatchObject({ failureReason: "EVENT_ERASED" });
    expect(await payouts.delivery("other")).toMatchObject({ state: DeliveryState.PENDING });
  },
);

describe.concurrent.each<[string, (of: TestSubscription) => Selection]>([
  ["filter", (of) => ({ filter: filterOf(of) })],
  ["text", (of) => ({ containing: { text: BUYER, filter: filterOf(of) } })],
])("an erasure by %s", (_kind, selectionOf) => {
  test("is refused for a failed delivery, until its subscription is deleted", async () => {
    const queue = await fixture.pull();
    await queue.publish(ORDER);
    await clients.deliveries.rejectDeliveries(await lease(queue));
    expect(await outcomeOf(selectionOf(queue))).toContain(`1 of ${queue.name}.`);
    expect(await queue.delivery("order")).toMatchObject({ state: DeliveryState.FAILED });

    await clients.subscriptions.deleteSubscription({ name: queue.name });
    expect(await outcomeOf(selectionOf(queue))).toBe("erased");
  });

  test("is refused for the delivery of an expired event", async () => {
    const queue = await fixture.pull();
    const time = new Date().toISOString();
    await queue.publish({ ...ORDER, time });
    const key = { occurredAt: BigInt(Date.parse(time)) * 1_000n, source: queue.source, eventId: "order" };
    await transaction(db, (tx) => keepEvents(tx, createEventStore(db), [key]));
    await db.pool.query("delete from events.event where source = $1", [queue.source]);
    expect(await outcomeOf(selectionOf(queue))).toContain(`1 of ${queue.name}.`);
    expect(await queue.delivery("order")).toMatchObject({ state: DeliveryState.PENDING });
  });

  test("lets a healthy subscription finish first", async () => {
    await using receiver = await startReceiver();
    receiver.respond = (_request, response) => void setTimeout(() => response.end(), 2_000);
    const webhook = await fixture.webhook({ url: receiver.url });
    await webhook.publish(ORDER);
    expect(await outcomeOf(selectionOf(webhook))).toBe("erased");
    expect(await isErased(webhook, "order")).toBe(true);
    expect(await webhook.delivery("order")).toMatchObject({ state: DeliveryState.DELIVERED });
  });

  test("counts an expectation, and is not stopped by it", async () => {
    const expectation = await fixture.subscribe(
      { case: undefined },
      { expect: { filter: "type = paid", within: { seconds: 3_600n } } },
    );
    await expectation.publish(ORDER);
    const { erasure } = await clients.erasures.startErasure(selectionOf(expectation));
    const plan = erasure!.byText ? await untilCompleted(clients, erasure!.name) : erasure!;
    expect(plan.unfinishedDeliveries).toMatchObject([
      { subscription: expectation.name, count: 1n, expectation: true },
    ]);
    expect(await outcomeOf(selectionOf(expectation))).toBe("erased");
  });
});

test("an event that is not stored yet keeps its delivery, unless the erasure may cancel it", async () => {
  const payouts = await fixture.pull();
  const consumer = { name: await consumerName(clients), wait: { seconds: 25n } };
  await clients.consumers.pauseConsumer(consumer);
  await clients.ingest.createEvent({ event: toMessage(sketch({ source: payouts.source, ...ORDER })) });
  expect((await weir("erase", filterOf(payouts))).stderr).toMatch(/waits .* stored.* refused/);

  const containing = { text: BUYER, filter: filterOf(payouts) };
  const { name } = (await clients.erasures.startErasure({ containing, dryRun: false })).erasure!;
  const byText = async () => (await clients.erasures.getErasure({ name })).erasure!;
  const byFilter = await rejectionOf(
    clients.erasures.startErasure({ filter: filterOf(payouts), dryRun: false }),
  );
  expect(byFilter).toMatchObject({ reason: "ERASURE_WOULD_CANCEL_DELIVERIES" });
  expect(byFilter.message).toContain("not stored yet");
  expect((await byText()).waitingFor).toContain("not stored yet");

  // The session's level is that of Weir 0.14, whose workers would skip the check.
  const claimed = await transaction(db, async (tx) => {
    await tx.query({ text: "set local weir.feature_level = '34'" });
    return tx.query({ text: "update admin.erasure set epoch = epoch + 1 where state = 'RUNNING'" });
  });
  expect(claimed.rowCount).toBe(0);

  await clients.consumers.resumeConsumer(consumer);
  await until(async () => (await byText()).state === ErasureState.CANCELLED);
  expect((await byText()).error).toContain(`1 of ${payouts.name}`);
  expect(await isErased(payouts, "order")).toBe(false);
  expect(await payouts.delivery("order")).toMatchObject({ state: DeliveryState.PENDING });
});

test("an erasure of an exported list cancels deliveries without being told to", async () => {
  const queue = await fixture.pull();
  await queue.publish(ORDER);
  const { event: name, eventTime: time } = await queue.delivery("order");
  const items = [{ name, time: time!, eraseTime: time! }];
  const { erasure } = await clients.erasures.applyErasedItems({ items, dryRun: false });
  expect(await untilCompleted(clients, erasure!.name)).toMatchObject({
    cancelledDeliveries: [{ subscription: queue.name, count: 1n }],
  });
});

test("a plan of more than 10,000 events finds the earliest unfinished delivery of all", async () => {
  const queue = await fixture.pull();
  const events = Array.from({ length: 10_001 }, (_, offset) =>
    sketchEvent({ topic: "old", offset: BigInt(offset), source: queue.source }),
  );
  await transaction(db, await createEventStore(db).write([{ events, logSince: "-infinity" }]));
  await queue.publish({ id: "earliest", time: new Date(Date.now() - 3_600_000).toISOString() }, "latest");
  const { erasure } = await clients.erasures.startErasure({ filter: filterOf(queue) });
  expect(erasure).toMatchObject({
    counts: { events: 10_003n, cancelledDeliveries: 2n },
    unfinishedDeliveries: [{ subscription: queue.name, count: 2n, expectation: false }],
  });
});
