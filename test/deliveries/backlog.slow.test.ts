/** @module-tag both-logs */
import { type MessageInitShape } from "@bufbuild/protobuf";
import { timestampMs } from "@bufbuild/protobuf/wkt";
import { afterAll, beforeAll, describe, it } from "vitest";

import { MAX_STALE_MS } from "#core/erasures/erasure.ts";
import {
  AttemptOutcome,
  type CancelDeliveriesRequestSchema,
  DeliveryState,
  type RecoverDeliveriesRequestSchema,
  type Recovery,
  RecoveryMode,
  RecoveryState,
} from "#gen/weir/v1/delivery_pb.ts";

import { runCli } from "../support/cli/status.ts";
import { rejectionOf } from "../support/server/clients.ts";
import { sql } from "../support/server/poison.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";
import { untilCompleted } from "../support/deliveries/recovery.ts";

type Cancel = Omit<MessageInitShape<typeof CancelDeliveriesRequestSchema>, "$typeName">;
type Recover = Omit<MessageInitShape<typeof RecoverDeliveriesRequestSchema>, "$typeName">;

let fixture: DeliveryFixture;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ serve: true });
});
afterAll(() => fixture[Symbol.asyncDispose]());

const START_MS = Date.now() - 600_000;
const at = (second: number) => millis(START_MS + second * 1_000);
const order = (id: string, customer: string, rest: Readonly<Record<string, string>> = {}) => ({
  id,
  data: JSON.stringify({ customer }),
  datacontenttype: "application/json",
  ...rest,
});

const cancel = async ({ name }: TestSubscription, request: Cancel) =>
  (await fixture.clients.deliveries.cancelDeliveries({ subscription: name, ...request })).recovery!;
const recover = async ({ name }: TestSubscription, request: Recover) =>
  (await fixture.clients.deliveries.recoverDeliveries({ subscription: name, ...request })).recovery!;
const completed = (recovery: Recovery) => untilCompleted(fixture.clients, recovery);
const REAL = { dryRun: false };

async function idsIn(subscription: TestSubscription, state: keyof typeof DeliveryState): Promise<string[]> {
  const found = (await subscription.deliveries()).filter((each) => each.state === DeliveryState[state]);
  return found.map(({ event }) => event.split(":").at(-1)!).toSorted();
}

async function narrow({ name, source }: TestSubscription, condition: string): Promise<void> {
  const subscription = { name, filter: `source = "${source}" ${condition}` };
  await fixture.clients.subscriptions.updateSubscription({ subscription, updateMask: { paths: ["filter"] } });
}

describe.concurrent("a cancellation", () => {
  it("takes what its filter and range select, and an undo sends that under its webhook-id", async ({
    expect,
  }) => {
    await using receiver = await startReceiver();
    const hook = await fixture.webhook({ url: receiver.url });
    await fixture.clients.subscriptions.pauseSubscription({ name: hook.name });
    const timed = (id: string, customer: string, second: number) =>
      order(id, customer, { time: new Date(START_MS + second * 1_000).toISOString() });
    await hook.publish(
      timed("early", "a", 0),
      timed("hit", "a", 1),
      timed("other", "b", 1),
      timed("late", "a", 2),
    );
    const early = await hook.delivery("early");
    await fixture.clients.deliveries.cancelDelivery({ name: early.name });

    const request = { filter: 'data.customer = "a" time > now-1h', until: at(2) };
    const expected = { ...request, mode: RecoveryMode.CANCEL, counts: { cancelled: 1n, retried: 0n } };
    expect(await cancel(hook, request)).toMatchObject({ ...expected, name: "", dryRun: true });
    expect((await cancel(hook, { since: at(2) })).counts!.cancelled).toBe(1n);
    const done = await completed(await cancel(hook, { ...request, ...REAL }));
    expect(done).toMatchObject(expected);
    expect(done.since).toBeUndefined();
    expect(await idsIn(hook, "CANCELLED")).toEqual(["early", "hit"]);
    const audited = await sql(fixture.weir, "select detail from admin.audit_entry where resource = $1", [
      hook.name,
    ]);
    expect(audited).toContainEqual({
      detail: {
        request: expect.objectContaining({ filter: request.filter }),
        outcome: { recovery: done.name },
      },
    });

    const { webhookId, endTime } = await hook.delivery("hit");
    // By then, no worker has it ready to send.
    expect(timestampMs(done.endTime!)).toBeGreaterThan(timestampMs(endTime!) + MAX_STALE_MS);
    const undo = { mode: RecoveryMode.UNDO_CANCEL, failedSince: done.startTime };
    expect((await recover(hook, undo)).counts!.retried).toBe(1n);
    expect((await completed(await recover(hook, { ...undo, ...REAL }))).counts!.retried).toBe(1n);
    await fixture.clients.subscriptions.resumeSubscription({ name: hook.name });
    await expect.poll(() => receiver.eventIds().toSorted()).toEqual(["hit", "late", "other"]);
    expect(receiver.requests.find(({ eventId }) => eventId === "hit")!.headers["webhook-id"]).toBe(webhookId);
  });

  it("finds what the subscription's filter no longer matches, which an undo then leaves alone", async ({
    expect,
  }) => {
    const queue = await fixture.pull();
    const ids = Array.from({ length: 300 }, (_, index) => `e${index}`);
    await queue.publish(...ids.map((id) => order(id, "a")), order("kept", "b"));
    const pulled = await fixture.clients.deliveries.pullDeliveries({ subscription: queue.name });
    const ackIds = pulled.deliveries.map(({ ackId }) => ackId);
    await fixture.clients.deliveries.nackDeliveries({ subscription: queue.name, ackIds });
    await narrow(queue, 'data.customer = "b"');

    const request = { filter: 'NOT data.customer = "b"' };
    expect((await cancel(queue, request)).counts!.cancelled).toBe(300n);
    expect((await completed(await cancel(queue, { ...request, ...REAL }))).counts!.cancelled).toBe(300n);
    expect(await idsIn(queue, "CANCELLED")).toEqual(ids.toSorted());
    expect((await recover(queue, { mode: RecoveryMode.UNDO_CANCEL, since: at(0) })).counts!.retried).toBe(0n);
  });

  it("records requests in flight as they end, retries none, and lets their keys go on", async ({
    expect,
  }) => {
    const answer = Promise.withResolvers<void>();
    await using receiver = await startReceiver(async ({ eventId }) => {
      await answer.promise;
      return eventId === "fails" ? 500 : 200;
    });
    const hook = await fixture.webhook({ url: receiver.url }, { ordered: true });
    await hook.publish(order("succeeds", "a", { subject: "x" }), order("fails", "a", { subject: "y" }));
    await hook.publish(order("waits", "a", { subject: "y" }), order("next", "b", { subject: "y" }));
    await expect.poll(() => receiver.eventIds()).toHaveLength(2);
    await completed(await cancel(hook, { filter: 'data.customer = "a"', ...REAL }));
    expect(receiver.eventIds()).toHaveLength(2);

    answer.resolve();
    await hook.until("succeeds", "DELIVERED");
    await hook.until("next", "DELIVERED");
    expect(await hook.delivery("fails")).toMatchObject({
      state: DeliveryState.CANCELLED,
      attempts: [{ httpStatus: 500 }],
    });
    expect(receiver.eventIds().slice(2)).toEqual(["next"]);
  });

  it("lets pull leases end, and hands none of their deliveries out again", async ({ expect }) => {
    const { deliveries } = fixture.clients;
    const queue = await fixture.pull({}, { retry: { delays: [millis(0)] } });
    const subscription = queue.name;
    await queue.publish("acked", "nacked");
    const leases = (await deliveries.pullDeliveries({ subscription })).deliveries;
    const leaseOf = (id: string) => ({
      subscription,
      ackIds: [leases.find(({ event }) => event!.cloudEvent!.id === id)!.ackId],
    });
    expect((await completed(await cancel(queue, { all: true, ...REAL }))).counts!.cancelled).toBe(2n);
    expect((await cancel(queue, { all: true })).counts!.cancelled).toBe(0n);

    await deliveries.ackDeliveries(leaseOf("acked"));
    await deliveries.nackDeliveries(leaseOf("nacked"));
    expect(await queue.delivery("acked")).toMatchObject({
      state: DeliveryState.DELIVERED,
      failureReason: "",
    });
    expect(await queue.delivery("nacked")).toMatchObject({
      state: DeliveryState.CANCELLED,
      attempts: [{ outcome: AttemptOutcome.RETRYABLE }],
    });
  });

  it("can be undone with a warning for what has been overtaken, or has become too old", async ({
    expect,
  }) => {
    await using receiver = await startReceiver(({ eventId }) => (eventId === "later" ? 200 : 500));
    const retry = { delays: [millis(600_000)], maxAge: millis(3_600_000) };
    const hook = await fixture.webhook({ url: receiver.url }, { ordered: true, retry });
    await hook.publish(
      { id: "overtaken", subject: "x" },
      { id: "old", subject: "x" },
      { id: "fine", subject: "y" },
    );
    await completed(await cancel(hook, { all: true, ...REAL }));
    const undo = { mode: RecoveryMode.UNDO_CANCEL, since: at(0) };
    expect((await recover(hook, undo)).warnings).toEqual([]);
    await hook.publish({ id: "later", subject: "x" });
    await expect.poll(() => idsIn(hook, "DELIVERED")).toEqual(["later"]);
    await sql(fixture.weir, "update delivery.delivery set age_from = 'epoch' where event_id = 'old'");
    expect((await recover(hook, undo)).warnings).toEqual([
      expect.stringMatching(/^1 of these will arrive out of order/),
      expect.stringMatching(/^1 of these will fail as EXPIRED/),
    ]);
  });

  it("must be told what to cancel", async ({ expect }) => {
    const queue = await fixture.pull();
    const fieldsOf = async (request: Cancel) =>
      (await rejectionOf(cancel(queue, { ...request, ...REAL }))).violations.map(({ field }) => field);
    for (const request of [
      {},
      { filter: " " },
      { all: true, filter: 'type = "a"' },
      { all: true, until: at(1) },
    ])
      expect(await fieldsOf(request)).toEqual(["all"]);
    expect(await fieldsOf({ filter: "type =" })).toEqual(["filter"]);
    const asRecovery = recover(queue, { mode: RecoveryMode.CANCEL, since: at(0) });
    expect((await rejectionOf(asRecovery)).violations).toMatchObject([{ field: "mode" }]);
  });
});

it.concurrent("a recovery's filter narrows it, and never widens the subscription's", async ({ expect }) => {
  await using receiver = await startReceiver(() => 400);
  const hook = await fixture.webhook({ url: receiver.url });
  await hook.publish(order("hit", "a"), order("other", "b"), order("excluded", "a"));
  await expect.poll(() => idsIn(hook, "FAILED")).toHaveLength(3);
  await narrow(hook, 'id != "excluded"');
  receiver.respond = () => 200;

  for (const mode of [RecoveryMode.FAILED, RecoveryMode.ALL]) {
    const request = { mode, filter: 'data.customer = "a"', since: at(0) };
    const expected = { ...request, state: RecoveryState.COMPLETED, counts: { retried: 1n } };
    expect(await recover(hook, request)).toMatchObject(expected);
    expect(await completed(await recover(hook, { ...request, ...REAL }))).toMatchObject(expected);
    await hook.until("hit", "DELIVERED");
  }
  expect(receiver.eventIds().slice(3)).toEqual(["hit", "hit"]);
});

it("a cancellation covers accepted events although none is stored, and says what it waits for", async ({
  expect,
}) => {
  const { consumers, deliveries, ingest } = fixture.clients;
  const answer = Promise.withResolvers<number>();
  await using receiver = await startReceiver(() => answer.promise);
  const hook = await fixture.webhook({ url: receiver.url });
  // A request in flight keeps the webhook leased, so that storing would hand it new deliveries directly.
  await hook.publish("first");
  await expect.poll(() => receiver.eventIds()).toEqual(["first"]);
  const consumer = { name: (await consumers.listConsumers({})).consumers[0]!.name, wait: millis(30_000) };
  await consumers.pauseConsumer(consumer);
  const events = ["bad1", "bad2", "good"].map((id) => toMessage(sketch({ source: hook.source, id })));
  await ingest.batchCreateEvents({ events });

  const { stderr } = await runCli(
    fixture.weir,
    "deliveries",
    "cancel",
    hook.name,
    "--filter",
    'id = "bad*"',
    "--yes",
  );
  expect(stderr).toMatch(/not stored yet: \d+\..*outbox are not covered/s);
  const latest = async () => (await deliveries.listRecoveries({ parent: hook.name })).recoveries[0]!;
  await expect.poll(async () => (await latest()).waitingFor).toContain("not stored yet");
  const second = await runCli(fixture.weir, "deliveries", "cancel", hook.name, "--all", "--yes");
  expect(second.stderr).toMatch(/has not cancelled yet is sent.*--stop-recovery/);
  await consumers.resumeConsumer(consumer);
  expect(await completed(await latest())).toMatchObject({ counts: { cancelled: 2n }, waitingFor: "" });
  answer.resolve(200);
  await hook.until("good", "DELIVERED");
  expect(receiver.eventIds()).toEqual(["first", "good"]);
});
