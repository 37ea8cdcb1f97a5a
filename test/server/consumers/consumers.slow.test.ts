/** @module-tag kafka */
import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";

import {
  type Consumer,
  ConsumerState,
  DesiredState,
  type RestartConsumerResponse,
  RestartStep,
} from "#gen/weir/admin/v1/consumer_pb.ts";

import { type RestartTarget } from "../../../sdk/admin.ts";
import { consume } from "../../support/event-log/consuming.ts";
import { startWorkerProcess, type WorkerProcess } from "../../support/workers/process.ts";
import { type Clients, createClients, rejectionOf } from "../../support/server/clients.ts";
import { auditClean, type Cluster, newestEntry, openCluster } from "../../support/server/cluster.ts";
import { openTail, type OpenTail, positionOf, untilOffset } from "../../support/server/tailing.ts";

const soon = { timeout: 30_000 };
const wait = { seconds: 25n, nanos: 0 };
/** The timestamps of the events in partition 0, one second apart. */
const TIMES = Array.from({ length: 10 }, (_, index) => Date.now() - 60_000 + index * 1_000);

const resources = new AsyncDisposableStack();
let cluster: Cluster;
let clients: Clients;
let bob: Clients;
let workers: readonly WorkerProcess[];

beforeAll(async () => {
  cluster = resources.use(await openCluster());
  const server = await cluster.startServer();
  ({ clients } = server);
  bob = createClients(server.baseUrl, await server.token({ sub: "bob" }));
  await cluster.publish(0, TIMES);
  await cluster.publish(1, 10);
});
afterAll(() => resources.disposeAsync());

async function get(): Promise<Consumer> {
  const { consumer } = await clients.consumers.getConsumer({ name: cluster.name });
  return consumer!;
}

/** Waits until the lag is 0, then checks the number of rows. */
async function untilStored(rows: number): Promise<void> {
  await vi.waitFor(async () => expect((await get()).lag).toBe(0n), soon);
  expect(await cluster.fixture.rows()).toBe(rows);
}

/** Plans a restart, executes it, and checks that it followed the plan. */
async function restart(target: RestartTarget): Promise<RestartConsumerResponse> {
  const { name } = cluster;
  const { seeks } = await clients.consumers.restartConsumer({ name, target });
  const done = await clients.consumers.restartConsumer({ name, target, dryRun: false, wait });
  expect(done.seeks).toEqual(seeks);
  return done;
}

/** How many records the workers have processed, including redeliveries. */
async function handled(): Promise<number> {
  const each = await Promise.all(workers.map((worker) => worker.metrics("weir_persist_records_total")));
  return each.flat().reduce((sum, records) => sum + records, 0);
}

describe("a consumer group", () => {
  test("without workers times out a wait, and the command applies to workers that start later", async () => {
    const { name } = cluster;
    expect(await get()).toMatchObject({ desiredState: DesiredState.RUNNING, changedBy: "" });
    await clients.consumers.stopConsumer({ name, wait });
    // There are no workers yet.
    const short = { seconds: 0n, nanos: 300_000_000 };
    expect(await rejectionOf(clients.consumers.startConsumer({ name, wait: short }))).toMatchObject({
      code: Code.DeadlineExceeded,
      reason: "DEADLINE_EXCEEDED",
      metadata: { desired_state: "RUNNING", observed_state: "UNKNOWN" },
    });
    expect(await get()).toMatchObject({
      desiredState: DesiredState.RUNNING,
      observedState: ConsumerState.UNSPECIFIED,
    });
    const start = (): Promise<WorkerProcess> =>
      startWorkerProcess(cluster.fixture, { WEIR_WORKER_ROLES: "persist" });
    workers = await Promise.all([start(), start(), start(), start()]);
    for (const worker of workers) resources.use(worker);
    await untilStored(20);
  });

  test("reports its workers, partitions and progress", async () => {
    const summary = async () => {
      const { members } = await get();
      return {
        running: members.filter(({ state, gone }) => state === ConsumerState.RUNNING && !gone).length,
        partitions: members.flatMap(({ partitions }) => partitions).toSorted((a, b) => a - b),
        records: members.reduce((sum, { records }) => sum + records, 0n),
      };
    };
    await expect.poll(summary, soon).toEqual({ running: 4, partitions: [0, 1, 2], records: 20n });
    const consumer = await get();
    expect(consumer).toMatchObject({
      name: cluster.name,
      desiredState: DesiredState.RUNNING,
      generation: 1n,
      changedBy: "alice",
      lag: 0n,
      oldestAge: { seconds: 0n, nanos: 0 },
      unknown: "",
      strangers: [],
    });
    expect(consumer.restart).toBeUndefined();
    const owner = consumer.members.find(({ partitions }) => partitions.includes(1))!.worker;
    await expect
      .poll(async () => (await get()).partitions, soon)
      .toMatchObject([
        { partition: 0, committed: 10n, stored: 10n, logStart: 0n, logEnd: 10n, lag: 0n, divergence: 0n },
        { partition: 1, committed: 10n, stored: 10n, worker: owner },
        { partition: 2, logEnd: 0n, lag: 0n },
      ]);
    // An empty partition has no offsets, rather than 0.
    const { stored, committed, divergence } = (await get()).partitions[2]!;
    expect([stored, committed, divergence]).toEqual([undefined, undefined, undefined]);
    const { consumers } = await clients.consumers.listConsumers({});
    expect(consumers).toMatchObject([{ name: cluster.name, lag: 0n }]);
  });

  test("that is unknown is NOT_FOUND, and all violations in a request are reported together", async () => {
    const missing = clients.consumers.getConsumer({ name: "consumers/nobody" });
    expect(await rejectionOf(missing)).toMatchObject({ code: Code.NotFound, reason: "CONSUMER_NOT_FOUND" });
    const wrong = clients.consumers.pauseConsumer({ name: "nobody", wait: { seconds: 61n, nanos: 0 } });
    expect((await rejectionOf(wrong)).violations.map(({ field }) => field)).toEqual(["name", "wait"]);
  });

  test("that is named like a subscription is rejected with the calls for subscriptions", async () => {
    const { getConsumer, pauseConsumer, resumeConsumer, stopConsumer, startConsumer } = clients.consumers;
    for (const call of [getConsumer, pauseConsumer, resumeConsumer, stopConsumer, startConsumer])
      for (const name of ["consumers/billing", "subscriptions/billing", "billing"])
        await expect(call({ name })).rejects.toThrow("PauseSubscription");
  });

  test("can be paused, stopped and started; a repeated command changes nothing, and new events wait", async () => {
    const { name } = cluster;
    const paused = await clients.consumers.pauseConsumer({ name, wait });
    expect(paused).toMatchObject({
      changed: true,
      from: DesiredState.RUNNING,
      consumer: {
        desiredState: DesiredState.PAUSED,
        observedState: ConsumerState.PAUSED,
        changedBy: "alice",
        members: Array(4).fill({ partitions: [] }) as object[],
      },
    });
    expect(await newestEntry(clients)).toMatchObject({
      resource: name,
      result: "OK",
      detail: { outcome: { from: "RUNNING", to: "PAUSED", changed: true } },
    });
    const again = await clients.consumers.pauseConsumer({ name });
    expect(again).toMatchObject({ changed: false, from: DesiredState.PAUSED });
    await cluster.publish(0, 5);
    expect(await get()).toMatchObject({ lag: 5n, partitions: [{ lag: 5n, worker: "" }, {}, {}] });
    expect((await get()).oldestAge).not.toEqual(expect.objectContaining({ seconds: 0n, nanos: 0 }));
    expect(await cluster.fixture.rows()).toBe(20);

    expect(await bob.consumers.stopConsumer({ name, wait })).toMatchObject({
      changed: true,
      from: DesiredState.PAUSED,
      consumer: { observedState: ConsumerState.STOPPED, changedBy: "bob" },
    });
    for (const call of [clients.consumers.pauseConsumer, clients.consumers.resumeConsumer])
      expect(await rejectionOf(call({ name }))).toMatchObject({
        code: Code.FailedPrecondition,
        reason: "CONSUMER_STOPPED",
      });
    const started = await clients.consumers.startConsumer({ name, wait });
    expect(started).toMatchObject({ changed: true, from: DesiredState.STOPPED });
    await untilStored(25);
    expect(await auditClean(clients)).toEqual({ stored: 25n, skipped: 0n });
  });
});

describe("a restart", () => {
  let tail: OpenTail;
  const shown: string[] = [];
  beforeAll(async () => {
    const start = { case: "last", value: 1_000 } as const;
    tail = resources.use(await openTail(clients, { start, heartbeatInterval: { seconds: 1n } }));
  });

  test("is a dry run by default, which stops and moves nothing", async () => {
    const { name } = cluster;
    const before = await get();
    const { seeks, consumer } = await clients.consumers.restartConsumer({
      name,
      target: { case: "earliest", value: {} },
    });
    expect(seeks).toMatchObject([
      { partition: 0, from: 15n, to: 0n, logStart: 0n, logEnd: 15n, skipped: 0n, repeated: 15n },
      { partition: 1, from: 10n, to: 0n, repeated: 10n },
      { partition: 2, to: 0n, skipped: 0n, repeated: 0n },
    ]);
    expect(seeks[2]!.from).toBeUndefined();
    expect(consumer).toMatchObject({ generation: 1n, desiredState: DesiredState.RUNNING });
    expect(await newestEntry(clients)).toMatchObject({
      dryRun: true,
      result: "OK",
      detail: { outcome: { repeated: "25" } },
    });
    expect((await get()).members[0]!.startTime).toEqual(before.members[0]!.startTime);
    expect((await get()).restart).toBeUndefined();
  });

  test("from the log start rereads everything and stores nothing twice", async () => {
    const before = await handled();
    const { consumer, seeks } = await restart({ case: "earliest", value: {} });
    expect(seeks.map(({ to }) => to)).toEqual([0n, 0n, 0n]);
    expect(consumer).toMatchObject({
      generation: 2n,
      desiredState: DesiredState.RUNNING,
      restart: { step: RestartStep.COMPLETED, error: "", generation: 2n, startedBy: "alice" },
    });
    await untilStored(25);
    await expect.poll(handled, soon).toBe(before + 25);
    expect(await auditClean(clients)).toEqual({ stored: 25n, skipped: 0n });
  });

  test("from a time or from explicit offsets rereads only from there", async () => {
    const before = await handled();
    const since = TIMES[7]! - 1;
    const time = { seconds: BigInt(Math.floor(since / 1_000)), nanos: (since % 1_000) * 1_000_000 };
    const { seeks } = await restart({ case: "time", value: time });
    // Everything in partition 1 is newer.
    expect(seeks).toMatchObject([{ to: 7n, repeated: 8n }, { to: 0n, repeated: 10n }, { to: 0n }]);
    await untilStored(25);
    await expect.poll(handled, soon).toBe(before + 18);

    const explicit: RestartTarget = { case: "explicit", value: { offsets: [{ partition: 1, offset: 6n }] } };
    const named = await restart(explicit);
    expect(named.seeks).toMatchObject([{ partition: 1, from: 10n, to: 6n, repeated: 4n }]);
    await untilStored(25);
    await expect.poll(handled, soon).toBe(before + 22);
    expect(await auditClean(clients)).toEqual({ stored: 25n, skipped: 0n });
  });

  test("at the log end records unread offsets as skips, which a later restart can still read", async () => {
    const { name } = cluster;
    await clients.consumers.pauseConsumer({ name, wait });
    await cluster.publish(0, 4);
    const { seeks } = await restart({ case: "latest", value: {} });
    expect(seeks).toMatchObject([{ from: 15n, to: 19n, skipped: 4n }, { skipped: 0n }, { skipped: 0n }]);
    await untilStored(25);
    expect(await auditClean(clients)).toEqual({ stored: 25n, skipped: 4n });
    shown.push(...(await tail.events(25)).map(positionOf));
    await untilOffset(tail, cluster.fixture.events, [0, 19n]);
    const target: RestartTarget = { case: "explicit", value: { offsets: [{ partition: 0, offset: 15n }] } };
    await restart(target);
    await untilStored(29);
    expect(await auditClean(clients)).toEqual({ stored: 29n, skipped: 0n });
  });

  test("at the checkpoints restores a group whose offsets Kafka has lost", async () => {
    const { name, fixture } = cluster;
    await clients.consumers.stopConsumer({ name, wait });
    await fixture.forgetGroup();
    await cluster.publish(1, 3);
    const [first] = (await get()).partitions;
    expect([first!.committed, first!.stored]).toEqual([undefined, 19n]);
    const before = await handled();
    const { seeks } = await restart({ case: "stored", value: {} });
    expect(seeks.map(({ to, skipped, repeated }) => [to, skipped, repeated])).toEqual([
      [19n, 0n, 0n],
      [10n, 0n, 0n],
      [0n, 0n, 0n],
    ]);
    await untilStored(32);
    await expect.poll(handled, soon).toBe(before + 3);
    expect(await auditClean(clients)).toEqual({ stored: 32n, skipped: 0n });
  });

  test("ends an open tail only if it stores events behind it, and the tail can continue with those", async () => {
    const { reason, metadata } = await rejectionOf(tail.events(1));
    expect(reason).toBe("CURSOR_EXPIRED");
    const start = { case: "cursor", value: metadata["oldest_cursor"]! } as const;
    await using resumed = await openTail(clients, { start });
    shown.push(...(await resumed.events(7)).map(positionOf));
    const all = [19, 13].flatMap((end, partition) =>
      Array.from({ length: end }, (_, at) => `${partition}:${at}`),
    );
    expect(shown.toSorted()).toEqual(all.toSorted());
  });

  test("with an invalid target reports every violation and stops nothing", async () => {
    const { name } = cluster;
    const offsets = [
      { partition: 3, offset: 0n },
      { partition: 0, offset: 20n },
      { partition: 0, offset: 1n },
    ];
    const target: RestartTarget = { case: "explicit", value: { offsets } };
    const rejection = await rejectionOf(
      clients.consumers.restartConsumer({ name, target, dryRun: false, wait }),
    );
    expect(rejection).toMatchObject({ code: Code.InvalidArgument, reason: "INVALID_TARGET" });
    expect(rejection.violations.map(({ field }) => field)).toEqual([
      "explicit.offsets[0].partition",
      "explicit.offsets[1].offset",
      "explicit.offsets[2].partition",
    ]);
    expect((await rejectionOf(clients.consumers.restartConsumer({ name }))).violations).toMatchObject([
      { field: "target" },
    ]);
    // A mistyped year would skip everything unread.
    const nextYear = { seconds: BigInt(Math.floor(Date.now() / 1_000) + 31_536_000), nanos: 0 };
    const future = clients.consumers.restartConsumer({ name, target: { case: "time", value: nextYear } });
    expect((await rejectionOf(future)).violations).toMatchObject([
      { field: "time", reason: "INVALID_TARGET" },
    ]);
    expect((await get()).desiredState).toBe(DesiredState.RUNNING);
  });

  test("waits for a foreign member and names it; a second restart is rejected, and a stop abandons the first", async () => {
    const { name, fixture } = cluster;
    const { generation } = await get();
    await using foreignMember = consume(fixture.log, fixture.events, {}, { group: fixture.group });
    await expect.poll(async () => (await get()).strangers, soon).toEqual([fixture.log.memberName]);
    const target: RestartTarget = { case: "earliest", value: {} };
    const calls = await Promise.allSettled(
      [clients, bob].map(({ consumers }) => consumers.restartConsumer({ name, target, dryRun: false })),
    );
    expect(calls.map(({ status }) => status).toSorted()).toEqual(["fulfilled", "rejected"]);
    const rejection = calls.find((call) => call.status === "rejected")!;
    expect(await rejectionOf(Promise.reject(rejection.reason as Error))).toMatchObject({
      reason: "RESTART_OPEN",
    });
    expect(await rejectionOf(clients.consumers.startConsumer({ name }))).toMatchObject({
      reason: "RESTART_OPEN",
    });
    await expect.poll(async () => (await get()).observedState, soon).toBe(ConsumerState.STOPPED);
    expect(await get()).toMatchObject({
      desiredState: DesiredState.RESTARTING,
      restart: { step: RestartStep.DRAINING, error: "" },
    });
    const cleared = clients.consumers.clearCheckpoints({ name, dryRun: false });
    expect(await rejectionOf(cleared)).toMatchObject({ reason: "GROUP_HAS_MEMBERS" });
    const stopped = await clients.consumers.stopConsumer({ name, wait });
    expect(stopped).toMatchObject({ changed: true, from: DesiredState.RESTARTING });
    expect(stopped.consumer?.restart).toMatchObject({
      step: RestartStep.DRAINING,
      error: expect.stringContaining("alice has stopped the group") as string,
    });
    await foreignMember.stop();
    expect((await get()).generation).toBe(generation);
    await clients.consumers.startConsumer({ name, wait });
    await untilStored(32);
  });
});

test("checkpoints can be cleared only for a stopped group, which resumes at Kafka's offsets with everything accounted for", async () => {
  const { name, fixture } = cluster;
  const clear = (dryRun: boolean) => clients.consumers.clearCheckpoints({ name, dryRun });
  for (const dryRun of [true, false])
    expect(await rejectionOf(clear(dryRun))).toMatchObject({ reason: "GROUP_HAS_MEMBERS" });
  await clients.consumers.stopConsumer({ name, wait });
  const plan = await clients.consumers.clearCheckpoints({ name });
  expect(plan.cleared).toMatchObject([
    { partition: 0, stored: 19n, committed: 19n },
    { partition: 1, stored: 13n, committed: 13n },
    { partition: 2, stored: 0n },
  ]);
  expect((await get()).partitions[0]!.stored).toBe(19n);
  // Simulate another consumer advancing the group's offset past a record that is not stored.
  await cluster.publish(0, 1);
  await fixture.log.eventLog.admin.moveOffsets(fixture.group, fixture.events, new Map([[0, 20n]]));
  for (const dryRun of [true, false])
    expect(await rejectionOf(clear(dryRun))).toMatchObject({
      code: Code.FailedPrecondition,
      reason: "OFFSETS_AHEAD",
      message: expect.stringContaining("is stored up to 19, but the committed offset is 20") as string,
    });
  expect((await get()).partitions[0]!.stored).toBe(19n);
  await fixture.log.eventLog.admin.moveOffsets(fixture.group, fixture.events, new Map([[0, 19n]]));
  expect((await clear(false)).cleared).toEqual(plan.cleared);
  const [first] = (await get()).partitions;
  expect([first!.stored, first!.committed]).toEqual([undefined, 19n]);
  const stored: RestartTarget = { case: "stored", value: {} };
  expect(await rejectionOf(clients.consumers.restartConsumer({ name, target: stored }))).toMatchObject({
    code: Code.FailedPrecondition,
    reason: "NO_CHECKPOINTS",
  });
  await clients.consumers.startConsumer({ name, wait });
  await untilStored(33);
  expect(await auditClean(clients)).toEqual({ stored: 33n, skipped: 0n });
});

test("a recreated topic can be restarted from its log start, but not from the old checkpoints", async () => {
  const { name, fixture } = cluster;
  await clients.consumers.stopConsumer({ name, wait });
  await fixture.log.recreateTopic(fixture.events, 3);
  await cluster.publish(0, 2);
  await clients.consumers.startConsumer({ name });
  await expect.poll(async () => (await get()).observedState, soon).toBe(ConsumerState.FAILED);
  const stored: RestartTarget = { case: "stored", value: {} };
  const rejection = await rejectionOf(clients.consumers.restartConsumer({ name, target: stored }));
  expect(rejection).toMatchObject({ reason: "INVALID_TARGET" });
  expect(rejection.violations[0]!.description).toContain("does not match the log: the topic was recreated");
  await restart({ case: "earliest", value: {} });
  await untilStored(35);
  expect(await auditClean(clients)).toEqual({ stored: 2n, skipped: 0n });
});
