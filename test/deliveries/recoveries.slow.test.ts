/** @module-tag both-logs */
import { type MessageInitShape } from "@bufbuild/protobuf";
import { Code } from "@connectrpc/connect";
import pg from "pg";
import { afterAll, beforeAll, describe, expect, it } from "vitest";

import {
  DeliveryState,
  type Recovery,
  RecoveryMode,
  RecoveryState,
  type RecoverDeliveriesRequest,
  type RecoverDeliveriesRequestSchema,
} from "#gen/weir/v1/delivery_pb.ts";

import { type Child } from "../../dev/process/child.ts";
import { createClients, rejectionOf } from "../support/server/clients.ts";
import { sql } from "../support/server/poison.ts";
import {
  type DeliveryFixture,
  millis,
  startDeliveryFixture,
  type TestSubscription,
} from "../support/deliveries/fixture.ts";
import { runWithEnv } from "../support/cli/command.ts";
import { startReceiver } from "../support/deliveries/receiver.ts";

type Options = Exclude<MessageInitShape<typeof RecoverDeliveriesRequestSchema>, RecoverDeliveriesRequest>;

let fixture: DeliveryFixture;
let deliverer: Child;
beforeAll(async () => {
  const env = { WEIR_WORKER_ROLES: "persist", WEIR_DELIVERY_RETENTION: "1s" };
  fixture = await startDeliveryFixture({ env });
  deliverer = await startDeliverer();
});
afterAll(() => fixture[Symbol.asyncDispose]());

const startDeliverer = () => fixture.weir.startWorker({ WEIR_WORKER_ROLES: "deliver" });
const START_MS = Date.now() - 600_000;
const at = (second: number) => new Date(START_MS + second * 1_000).toISOString();
const timestampAt = (second: number) => millis(START_MS + second * 1_000);
const NOTHING = { filter: 'type = "none"' };

async function start({ name }: TestSubscription, options: Options = {}): Promise<Recovery> {
  const request = { subscription: name, since: timestampAt(0), mode: RecoveryMode.MISSING, ...options };
  return (await fixture.clients.deliveries.recoverDeliveries(request)).recovery!;
}

async function until({ name }: Recovery, state: keyof typeof RecoveryState): Promise<Recovery> {
  const read = async () => (await fixture.clients.deliveries.getRecovery({ name })).recovery!;
  await expect.poll(async () => (await read()).state, { timeout: 25_000 }).toBe(RecoveryState[state]);
  return read();
}

const run = async (subscription: TestSubscription, options: Options = {}) =>
  until(await start(subscription, { ...options, dryRun: false }), "COMPLETED");

async function widen({ name, source }: TestSubscription, condition = ""): Promise<void> {
  const subscription = { name, filter: `source = "${source}" ${condition}` };
  await fixture.clients.subscriptions.updateSubscription({ subscription, updateMask: { paths: ["filter"] } });
}

/** Runs `work` while no recovery can create or retry deliveries. Planning goes on. */
async function whileQueueingBlocked<T>(work: () => Promise<T>): Promise<T> {
  const blocker = new pg.Client({ connectionString: fixture.weir.databaseUrl });
  await blocker.connect();
  try {
    await blocker.query("begin; lock table delivery.delivery in exclusive mode");
    return await work();
  } finally {
    await blocker.end();
  }
}

const count = async (from: string) =>
  (await sql(fixture.weir, `select count(*)::int from ${from}`))[0]!["count"];

describe("a recovery", () => {
  it("selects by the time of failure, however old the events are", async () => {
    await using receiver = await startReceiver(() => 404);
    const hook = await fixture.webhook({ url: receiver.url });
    await hook.publish("earlier");
    await hook.until("earlier", "FAILED");
    await hook.publish({ id: "old", time: at(-3 * 86_400) });
    const failedSince = (await hook.until("old", "FAILED")).endTime!;
    receiver.respond = () => 200;

    const range = { mode: RecoveryMode.FAILED, since: undefined, failedSince };
    expect((await start(hook, range)).counts).toMatchObject({ retried: 1n });
    expect(await run(hook, range)).toMatchObject({ failedSince, counts: { retried: 1n } });
    await expect.poll(() => receiver.eventIds().slice(2)).toEqual(["old"]);
    const mixed = await rejectionOf(start(hook, { failedSince }));
    expect(mixed.message).toMatch(/not both[^]*Only RECOVERY_MODE_FAILED/);
  });

  it("retries the failed deliveries of its time range", async () => {
    await using receiver = await startReceiver(() => 400);
    const hook = await fixture.webhook({ url: receiver.url });
    await hook.publish(...[1, 2, 3].map((second) => ({ id: `e${second}`, time: at(second) })));
    for (const id of ["e1", "e2", "e3"]) await hook.until(id, "FAILED");
    receiver.respond = () => 200;

    const range = { mode: RecoveryMode.FAILED, since: timestampAt(2), until: timestampAt(3) };
    expect(await start(hook, range)).toMatchObject({
      name: "",
      dryRun: true,
      counts: { retried: 1n, created: 0n },
    });
    expect((await hook.delivery("e2")).state).toBe(DeliveryState.FAILED);

    const recovery = await run(hook, range);
    expect(recovery).toMatchObject({ startedBy: "alice", counts: { retried: 1n }, endTime: {} });
    await expect.poll(() => receiver.eventIds().slice(3)).toEqual(["e2"]);
    const cancelled = fixture.clients.deliveries.cancelRecovery({ name: recovery.name });
    expect(await rejectionOf(cancelled)).toMatchObject({
      code: Code.FailedPrecondition,
      reason: "RECOVERY_ENDED",
    });
  });

  it("creates only the deliveries that match the filter and are missing", async () => {
    const queue = await fixture.pull({}, NOTHING);
    const order = (id: string, total: number) => ({
      id,
      data: `{"total":${total}}`,
      datacontenttype: "application/json",
    });
    await queue.publish(order("small", 1), order("large", 100), { ...order("early", 100), time: at(-1) });
    await widen(queue, "data.total > 10");
    await queue.publish(order("live", 100));

    const counts = { retried: 0n, created: 1n, mayRepeat: 0n };
    expect(await start(queue)).toMatchObject({ counts });
    const first = await run(queue);
    expect(first).toMatchObject({ counts });
    expect((await queue.deliveries()).map(({ event }) => event.split(":").at(-1))).toEqual(["live", "large"]);
    const second = await run(queue);
    expect(second).toMatchObject({ counts: { created: 0n } });

    const list = (pageToken = "") =>
      fixture.clients.deliveries.listRecoveries({ parent: queue.name, pageSize: 1, pageToken });
    const page = await list();
    expect(page.recoveries).toEqual([second]);
    expect(await list(page.nextPageToken)).toMatchObject({ recoveries: [first], nextPageToken: "" });
  });

  it("repeats events whose deliveries have expired only if that is allowed", async () => {
    await using receiver = await startReceiver();
    const hook = await fixture.webhook({ url: receiver.url });
    await hook.publish("old");
    await expect.poll(() => hook.deliveries()).toEqual([]);
    const counts = { created: 0n, mayRepeat: 1n };
    expect(await start(hook)).toMatchObject({ counts });
    await expect(run(hook)).rejects.toMatchObject({ rawMessage: expect.stringContaining("allow_repeats") });
    expect(await run(hook, { filter: "id = other" })).toMatchObject({ counts: { mayRepeat: 0n } });
    const env = { WEIR_URL: fixture.weir.baseUrl, WEIR_TOKEN: await fixture.weir.token() };
    const recover = (...flags: string[]) =>
      runWithEnv(env, ["deliveries", "recover", hook.name, "--mode=missing", "--since=now-1h", ...flags]);
    expect((await recover()).stderr).toContain("--allow-repeats");
    expect(await recover("--yes")).toMatchObject({ code: 1 });
    const { recovery } = JSON.parse((await recover("--yes", "--allow-repeats", "--json")).stdout) as {
      recovery: Recovery;
    };
    expect(await until(recovery, "COMPLETED")).toMatchObject({ counts });
    await expect.poll(() => receiver.eventIds()).toEqual(["old", "old"]);
    expect(new Set(receiver.requests.map(({ headers }) => headers["webhook-id"])).size).toBe(1);
  });

  it("queues in log order, whatever the event times, and survives a killed worker", async () => {
    const queue = await fixture.pull({}, { ...NOTHING, ordered: true });
    const events = Array.from({ length: 1_200 }, (_, index) => ({
      id: `e${index}`,
      time: at((1_200 - index) / 10),
    }));
    await queue.publish(...events);
    await widen(queue);

    const recovery = await whileQueueingBlocked(async () => {
      const started = await start(queue, { dryRun: false });
      await expect.poll(() => count("delivery.recovery where state = 'RUNNING' and planned")).toBe(1);
      deliverer.kill();
      await deliverer.exited;
      return started;
    });
    expect(await rejectionOf(start(queue, { dryRun: false }))).toMatchObject({ reason: "RECOVERY_OPEN" });
    deliverer = await startDeliverer();

    expect(await until(recovery, "COMPLETED")).toMatchObject({ counts: { created: 1_200n } });
    const queued = await sql(
      fixture.weir,
      "select event_id from delivery.delivery where source = $1 order by position",
      [queue.source],
    );
    expect(queued.map((row) => row["event_id"])).toEqual(events.map(({ id }) => id));
    expect(await count("delivery.recovery_item")).toBe(0);
  });

  it("that cancels survives a killed worker, and spares what was queued after it started", async () => {
    const { deliveries } = fixture.clients;
    const queue = await fixture.pull();
    await queue.publish(...Array.from({ length: 300 }, (_, index) => `e${index}`));
    await deliverer.stop();
    const { recovery } = await deliveries.cancelDeliveries({
      subscription: queue.name,
      all: true,
      dryRun: false,
    });
    const [again, blocked] = (await queue.deliveries()).slice(-2);
    await deliveries.cancelDelivery({ name: again!.name });
    await deliveries.retryDelivery({ name: again!.name });
    await queue.publish("later");

    const blocker = new pg.Client({ connectionString: fixture.weir.databaseUrl });
    await blocker.connect();
    try {
      await blocker.query(
        `begin; select from delivery.delivery where id = ${blocked!.name.split("/").at(-1)} for update`,
      );
      deliverer = await startDeliverer();
      await expect.poll(() => count("delivery.recovery where cancelled > 0")).toBe(1);
      deliverer.kill();
      await deliverer.exited;
    } finally {
      await blocker.end();
    }
    deliverer = await startDeliverer();
    // All 300 but `again`, which was retried after the cancellation had started.
    expect((await until(recovery!, "COMPLETED")).counts).toMatchObject({ cancelled: 299n });
    const left = (await queue.deliveries()).filter(({ state }) => state === DeliveryState.PENDING);
    expect(left.map(({ name }) => name)).toEqual([again!.name, (await queue.delivery("later")).name]);
  });

  it("stops when it is cancelled or its subscription is deleted", async () => {
    const [kept, deleted] = [await fixture.pull({}, NOTHING), await fixture.pull({}, NOTHING)];
    await kept.publish("1");
    await widen(kept);
    const { name } = await whileQueueingBlocked(async () => {
      const started = await start(kept, { dryRun: false });
      await expect.poll(() => count("delivery.recovery_item")).toBe(1);
      deliverer.kill();
      await deliverer.exited;
      return started;
    });
    const { recovery } = await fixture.clients.deliveries.cancelRecovery({ name });
    expect(recovery).toMatchObject({ state: RecoveryState.CANCELLED, counts: { created: 0n } });
    const ofDeleted = await start(deleted, { dryRun: false });
    await fixture.clients.subscriptions.deleteSubscription({ name: deleted.name });

    deliverer = await startDeliverer();
    const left = `delivery.recovery where id = ${ofDeleted.name.split("/").at(-1)}`;
    await expect.poll(() => count(left), { timeout: 25_000 }).toBe(0);
    await expect.poll(() => count("delivery.recovery_item")).toBe(0);
    expect(await kept.deliveries()).toEqual([]);
    const gone = fixture.clients.deliveries.getRecovery({ name: ofDeleted.name });
    expect(await rejectionOf(gone)).toMatchObject({ code: Code.NotFound, reason: "RECOVERY_NOT_FOUND" });
  });

  it("needs events.read, and lists every invalid field", async () => {
    const { deliveries } = createClients(
      fixture.weir.baseUrl,
      await fixture.weir.token({ scope: "subscriptions.write" }),
    );
    expect(await rejectionOf(deliveries.recoverDeliveries({}))).toMatchObject({ reason: "SCOPE_MISSING" });
    const fieldsOf = async (request: Options) =>
      (await rejectionOf(fixture.clients.deliveries.recoverDeliveries(request))).violations
        .map(({ field }) => field)
        .toSorted();
    expect(await fieldsOf({})).toEqual(["mode", "since", "subscription"]);
    const empty = { subscription: "subscriptions/a", since: timestampAt(1), until: timestampAt(1) };
    expect(await fieldsOf({ ...empty, mode: RecoveryMode.FAILED })).toEqual(["until"]);
  });
});
