/** @module-tag both-logs */
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import { DeliveryState, type Recovery, RecoveryMode } from "#gen/weir/v1/delivery_pb.ts";

import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { untilCompleted } from "../support/deliveries/recovery.ts";
import { rejectionOf } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { sql } from "../support/server/poison.ts";

let fixture: DeliveryFixture;
beforeAll(async () => {
  fixture = await startDeliveryFixture({ serve: true });
});
afterAll(() => fixture[Symbol.asyncDispose]());

const api = () => fixture.clients.deliveries;
const EVER = { seconds: 0n };
const NOTHING = { filter: 'type = "none"' };

async function completed(call: Promise<{ recovery?: Recovery | undefined }>): Promise<Recovery> {
  return untilCompleted(fixture.clients, (await call).recovery!);
}

async function idsIn(queue: TestSubscription, state: keyof typeof DeliveryState): Promise<string[]> {
  const found = (await queue.deliveries()).filter((each) => each.state === DeliveryState[state]);
  return found.map(({ event }) => event.split(":").at(-1)!).toSorted();
}

/** Pulls all that is due, and ends each lease in the same way. */
async function handle(
  { name: subscription }: TestSubscription,
  method: "ackDeliveries" | "nackDeliveries" | "rejectDeliveries",
): Promise<void> {
  const { deliveries } = await api().pullDeliveries({ subscription, maxCount: 100 });
  await api()[method]({ subscription, ackIds: deliveries.map(({ ackId }) => ackId) });
}

async function setFilter({ name, source }: TestSubscription, condition = ""): Promise<void> {
  const subscription = { name, filter: `source = "${source}" ${condition}` };
  await fixture.clients.subscriptions.updateSubscription({ subscription, updateMask: { paths: ["filter"] } });
}

describe("a cancellation with a plan", () => {
  it("spares what was published or retried after the plan", async () => {
    const queue = await fixture.pull();
    await queue.publish("retried");
    await handle(queue, "rejectDeliveries");
    await queue.publish("a", "b");
    const request = { subscription: queue.name, all: true };
    const { planToken, recovery: plan } = await api().cancelDeliveries(request);
    await queue.publish("later");
    await api().retryDelivery({ name: (await queue.delivery("retried")).name });

    expect((await api().cancelDeliveries({ ...request, planToken })).recovery!.counts).toEqual(plan!.counts);
    const done = await completed(api().cancelDeliveries({ ...request, planToken, dryRun: false }));
    expect(done.counts).toEqual(plan!.counts);
    expect(await idsIn(queue, "PENDING")).toEqual(["later", "retried"]);
  });

  it("covers the events that were accepted before the plan, and stored after it", async () => {
    const { consumers, ingest } = fixture.clients;
    const queue = await fixture.pull();
    const accept = (id: string) =>
      ingest.batchCreateEvents({ events: [toMessage(sketch({ source: queue.source, id }))] });
    const consumer = { name: (await consumers.listConsumers({})).consumers[0]!.name, wait: millis(30_000) };
    await consumers.pauseConsumer(consumer);
    await accept("before");
    const request = { subscription: queue.name, all: true };
    const { planToken } = await api().cancelDeliveries(request);
    await accept("after");
    await consumers.resumeConsumer(consumer);
    await queue.publish("stored");

    await completed(api().cancelDeliveries({ ...request, planToken, dryRun: false }));
    expect(await idsIn(queue, "CANCELLED")).toEqual(["before"]);
  });

  it.each([
    ["a restore", "update event_log.topic set restored_at = clock_timestamp()"],
    [
      "a failover",
      "create or replace function event_log.current_server() returns text language sql return 'standby'",
    ],
  ])("is refused after %s, unless the log is in Kafka and so keeps its offsets", async (_, statement) => {
    const queue = await fixture.pull();
    await queue.publish("a");
    const request = { subscription: queue.name, all: true };
    const { planToken } = await api().cancelDeliveries(request);
    await sql(fixture.weir, statement);

    const outcome = await api()
      .cancelDeliveries({ ...request, planToken })
      .then(() => "accepted", String);
    const [log] = await sql(fixture.weir, "select kind from admin.event_log");
    expect(outcome).toMatch(log!.kind === "kafka" ? "accepted" : "Make a new plan");
    const fresh = await api().cancelDeliveries(request);
    await completed(api().cancelDeliveries({ ...request, planToken: fresh.planToken, dryRun: false }));
    expect(await idsIn(queue, "CANCELLED")).toEqual(["a"]);
  });

  it("reads a relative time as the plan did", async () => {
    const queue = await fixture.pull();
    const time = Date.now() + 3_000;
    await queue.publish("past", { id: "soon", time: new Date(time).toISOString() });
    const request = { subscription: queue.name, filter: "time < now" };
    const { planToken, recovery: plan } = await api().cancelDeliveries(request);
    await expect.poll(() => Date.now()).toBeGreaterThan(time);
    const done = await completed(api().cancelDeliveries({ ...request, planToken, dryRun: false }));
    expect(done.counts).toEqual(plan!.counts);
  });

  it("also covers what a recovery queues that ran during the plan, and says so", async () => {
    const queue = await fixture.pull();
    await queue.publish("recovered");
    await handle(queue, "rejectDeliveries");
    const subscription = queue.name;
    // No worker may take a step of a recovery until the plan has been made.
    await sql(
      fixture.weir,
      `create function public.hold() returns trigger language plpgsql as $$ begin raise 'held'; end $$;
      create trigger hold before insert on delivery.recovery_item execute function public.hold()`,
    );
    const recovery = api().recoverDeliveries({
      subscription,
      mode: RecoveryMode.FAILED,
      since: EVER,
      dryRun: false,
    });
    await recovery;
    const { planToken, recovery: plan } = await api().cancelDeliveries({ subscription, all: true });
    await sql(fixture.weir, "drop function public.hold cascade");
    await completed(recovery);
    await queue.publish("later");

    await completed(api().cancelDeliveries({ subscription, all: true, planToken, dryRun: false }));
    expect(await idsIn(queue, "CANCELLED")).toEqual(["recovered"]);
    expect(plan!.warnings.join()).toContain("A recovery is running");
  });
});

describe("a recovery with a plan", () => {
  it.each([
    { mode: "FAILED", options: {}, end: "rejectDeliveries" },
    { mode: "FAILED", options: { includeWaiting: true }, end: "nackDeliveries" },
    { mode: "ALL", options: {}, end: "ackDeliveries" },
  ] as const)("in the mode $mode leaves out what $end ended after the plan", async (given) => {
    const queue = await fixture.pull({}, { retry: { delays: [millis(3_600_000)] } });
    await queue.publish("planned");
    await handle(queue, given.end);
    await queue.publish("waiting");
    const request = {
      subscription: queue.name,
      mode: RecoveryMode[given.mode],
      since: EVER,
      ...given.options,
    };
    const { planToken, recovery: plan } = await api().recoverDeliveries(request);
    await queue.publish("later");
    await handle(queue, given.end);

    const done = await completed(api().recoverDeliveries({ ...request, planToken, dryRun: false }));
    expect([plan!.counts!.retried, done.counts!.retried]).toEqual([1n, 1n]);
  });

  it("with a selection leaves out what finished after the plan", async () => {
    const queue = await fixture.pull();
    await queue.publish("planned");
    await handle(queue, "ackDeliveries");
    await queue.publish("waiting");
    const request = { subscription: queue.name, mode: RecoveryMode.ALL, selection: { finishedSince: EVER } };
    const { planToken } = await api().recoverSelectedDeliveries(request);
    await handle(queue, "ackDeliveries");
    await completed(api().recoverSelectedDeliveries({ ...request, planToken, dryRun: false }));
    expect(await idsIn(queue, "PENDING")).toEqual(["planned"]);
  });

  it("is refused if the request or the subscription's filter is not that of the plan", async () => {
    const queue = await fixture.pull({}, NOTHING);
    const other = await fixture.pull({}, NOTHING);
    await queue.publish("a");
    const request = { subscription: queue.name, mode: RecoveryMode.MISSING, since: EVER };
    const { planToken } = await api().recoverDeliveries(request);
    const start = (change: object) =>
      rejectionOf(api().recoverDeliveries({ ...request, planToken, dryRun: false, ...change }));
    const refusal = { violations: [{ field: "plan_token" }] };
    for (const change of [
      { filter: "id = a" },
      { mode: RecoveryMode.ALL },
      { subscription: other.name },
      { planToken: planToken.slice(1) },
    ])
      expect(await start(change)).toMatchObject(refusal);
    await setFilter(queue);
    expect(await start({})).toMatchObject(refusal);
    expect(await queue.deliveries()).toEqual([]);
  });
});

describe("the undo of one cancellation", () => {
  const undoOf = ({ subscription, name }: Recovery) => ({
    subscription,
    mode: RecoveryMode.UNDO_CANCEL,
    cancellation: name,
  });

  it("restores what that cancelled, and nothing that was cancelled in another way", async () => {
    const queue = await fixture.pull();
    const subscription = queue.name;
    const cancelOne = async (id: string) => api().cancelDelivery({ name: (await queue.delivery(id)).name });
    await queue.publish("leased");
    await api().pullDeliveries({ subscription });
    await queue.publish("before", "bulk", "again", "unmatched", "by-hand", "second");
    await cancelOne("before");
    const filter = "NOT id IN (by-hand, second) time < now";
    const first = await completed(api().cancelDeliveries({ subscription, filter, dryRun: false }));
    await cancelOne("by-hand");
    await api().retryDelivery({ name: (await queue.delivery("again")).name });
    await cancelOne("again");
    await completed(api().cancelDeliveries({ subscription, all: true, dryRun: false }));
    await setFilter(queue, "id != unmatched");

    const { planToken, recovery: plan } = await api().recoverDeliveries(undoOf(first));
    expect(plan).toMatchObject({ cancellation: first.name, counts: { retried: 3n } });
    expect(plan!.warnings.join()).toContain("leaves out 1 of the 4 cancelled deliveries");
    const done = await completed(api().recoverDeliveries({ ...undoOf(first), planToken, dryRun: false }));
    expect(done).toMatchObject({ cancellation: first.name, counts: { retried: 3n } });
    expect(await idsIn(queue, "CANCELLED")).toEqual(["again", "before", "by-hand", "second"]);
    expect(await queue.delivery("leased")).toMatchObject({ leased: true, failureReason: "" });
  });

  it("warns of the deliveries that it cannot restore, even if that is all of them", async () => {
    const queue = await fixture.pull();
    await queue.publish("a", "b");
    const undo = undoOf(
      await completed(api().cancelDeliveries({ subscription: queue.name, all: true, dryRun: false })),
    );
    const warnings = async (filter = "") =>
      (await api().recoverDeliveries({ ...undo, filter })).recovery!.warnings;
    expect([await warnings(), await warnings("id = a")]).toEqual([[], []]);
    // As retention does when their events expire.
    await sql(fixture.weir, `delete from delivery.delivery where source = '${queue.source}'`);
    expect(await warnings()).toEqual([expect.stringContaining("leaves out 2 of the 2 cancelled deliveries")]);
  });

  it("is refused for anything but a cancellation of the subscription whose steps are on record", async () => {
    const queue = await fixture.pull();
    const other = await fixture.pull();
    await queue.publish("a");
    const done = await completed(
      api().cancelDeliveries({ subscription: queue.name, all: true, dryRun: false }),
    );
    const failed = { subscription: queue.name, mode: RecoveryMode.FAILED, since: EVER, dryRun: false };
    const recovery = await completed(api().recoverDeliveries(failed));
    const undo = (change: object) => rejectionOf(api().recoverDeliveries({ ...undoOf(done), ...change }));
    for (const change of [
      { subscription: other.name },
      { cancellation: recovery.name },
      { mode: RecoveryMode.FAILED },
      { since: EVER },
    ])
      expect(await undo(change)).toMatchObject({ violations: [{ field: "cancellation" }] });

    await sql(fixture.weir, "delete from delivery.cancellation_step");
    expect(await undo({})).toMatchObject({
      reason: "CANCELLATION_NOT_RECORDED",
      message: expect.stringContaining("--failed-since") as string,
    });
  });
});
