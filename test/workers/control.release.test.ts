/** @module-tag kafka */
import { setTimeout as sleep } from "node:timers/promises";

import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, expect, test } from "vitest";

import { type MemberState } from "#core/consumers/state.ts";
import { ConsumerState, DesiredState, RestartStep } from "#gen/weir/admin/v1/consumer_pb.ts";
import { moveCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { commandGroup, type GroupMember, listMembers } from "#postgres/consumers/control.ts";
import { accountFor, readConsumedPartitions } from "#postgres/accounting/log-audit.ts";
import { lastRestart } from "#postgres/consumers/restarts.ts";
import { transaction } from "#postgres/db/tx.ts";
import { createEventStore } from "#event-store/postgres/index.ts";

import { holdBack } from "../support/postgres/hold-back.ts";
import { type Clients, createClients, rejectionOf } from "../support/server/clients.ts";
import { type Cluster, openCluster } from "../support/server/cluster.ts";
import { createServiceFolder, type LocalPostgres, startLocalPostgres } from "../support/local-services.ts";
import { type WorkerFixture, eventRecords } from "../support/workers/fixture.ts";
import { startWorkerProcess, type WorkerProcess } from "../support/workers/process.ts";

const soon = { timeout: 40_000, interval: 50 };
const wait = { seconds: 25n, nanos: 0 };
const PARTITIONS = 4;
// The timeout ends a suspended worker's transaction, which would otherwise block the others.
const PERSIST = { WEIR_WORKER_ROLES: "persist", WEIR_DATABASE_STATEMENT_TIMEOUT: "5s" };

const resources = new AsyncDisposableStack();
let postgres: LocalPostgres;
let cluster: Cluster;
let fixture: WorkerFixture;
let consumers: Clients["consumers"];
let bob: Clients["consumers"];
const workers: WorkerProcess[] = [];
let published = 0;

beforeAll(async () => {
  const { folder, remove } = createServiceFolder("weir-control-");
  resources.defer(remove);
  postgres = await startLocalPostgres(folder);
  resources.defer(postgres.stop);
  cluster = resources.use(await openCluster(PARTITIONS, postgres.urlOf("postgres")));
  ({ fixture } = cluster);
  resources.defer(() => Promise.all(workers.map((worker) => worker[Symbol.asyncDispose]())).then(() => {}));
  const [server] = await Promise.all([cluster.startServer(), startWorkers(4)]);
  ({ consumers } = server.clients);
  bob = createClients(server.baseUrl, await server.token({ sub: "bob" })).consumers;
});

afterAll(() => resources.disposeAsync());

async function startWorkers(count: number): Promise<void> {
  workers.push(
    ...(await Promise.all(Array.from({ length: count }, () => startWorkerProcess(fixture, PERSIST)))),
  );
}

const liveMembers = async (): Promise<GroupMember[]> =>
  (await listMembers(fixture.db, fixture.group)).filter(({ gone }) => !gone);
async function states(): Promise<MemberState[]> {
  return (await liveMembers()).map(({ state }) => state);
}

/** Publishes to all partitions while the work runs. */
async function underLoad<T>(work: () => Promise<T>): Promise<T> {
  const over = new AbortController();
  const loading = (async () => {
    while (!over.signal.aborted) {
      const records = Array.from({ length: PARTITIONS }, (_, partition) =>
        eventRecords(fixture, 10, partition),
      ).flat();
      await fixture.publish(...records);
      published += records.length;
      await sleep(50);
    }
  })();
  try {
    return await work();
  } finally {
    over.abort();
    await loading;
  }
}

/** Every published event has one row, and there are no duplicates, skips or unaccounted offsets. */
async function expectAllStored(): Promise<void> {
  await expect.poll(() => fixture.rows(), soon).toBe(published);
  const { group, events: topic } = fixture;
  for (const [partition, { highWater: to, logSince }] of await readConsumedPartitions(fixture.db, {
    group,
    topic,
  })) {
    const range = { group, topic, partition, from: 0n, to, logSince };
    const { duplicates, unaccounted, contradicted, skipped } = await accountFor(
      fixture.db,
      createEventStore(fixture.db),
      range,
      AbortSignal.timeout(60_000),
    );
    expect([duplicates, unaccounted, contradicted, skipped]).toEqual([0n, 0n, 0n, 0n]);
  }
}

test("a pause under load makes every worker leave and keeps new workers out until the group is resumed", async () => {
  const { name } = cluster;
  await expect.poll(states, soon).toEqual(Array(4).fill("RUNNING"));
  await underLoad(async () => {
    const before = await fixture.rows();
    await expect.poll(() => fixture.rows(), soon).toBeGreaterThan(before + 200);
    expect(await consumers.pauseConsumer({ name, wait })).toMatchObject({
      changed: true,
      from: DesiredState.RUNNING,
      consumer: { observedState: ConsumerState.PAUSED },
    });
    expect(await states()).toEqual(Array(4).fill("PAUSED"));
    expect(await fixture.broker.members(fixture.group)).toBe(0);
  });
  const stored = await fixture.rows();

  // Stop one worker, kill another and start two new ones.
  const [ended, killed] = workers.splice(0, 2);
  await ended!.child.stop();
  killed!.child.kill();
  await startWorkers(2);
  for (const worker of workers.slice(-2)) {
    await expect
      .poll(() => worker.readyz(), soon)
      .toMatchObject({
        status: "ready",
        notes: [expect.stringMatching(/^group .* is paused by alice since 20/)],
      });
  }
  expect(await fixture.rows()).toBe(stored);
  expect(stored).toBeLessThan(published);
  // Each partition's lag is reported by exactly one worker, even if its owner is gone or it was never read.
  const lags = async () => {
    const each = await Promise.all(workers.map((worker) => worker.metrics("weir_consumer_lag")));
    return { partitions: each.flat().length, records: each.flat().reduce((sum, lag) => sum + lag, 0) };
  };
  await expect.poll(lags, soon).toEqual({ partitions: PARTITIONS, records: published - stored });
  for (const metric of ["weir_consumer_divergence", "weir_consumer_oldest_age"])
    expect(await workers[0]!.metrics(metric)).not.toEqual([]);

  expect(await consumers.resumeConsumer({ name })).toMatchObject({ changed: true });
  await expectAllStored();
  // The killed worker stays in the list, marked as gone. The stopped one is removed.
  await expect.poll(states, soon).toEqual(Array(4).fill("RUNNING"));
  expect(await listMembers(fixture.db, fixture.group)).toHaveLength(5);
}, 120_000);

test("concurrent commands from two operators are applied one after the other", async () => {
  const { name } = cluster;
  const calls = [consumers, bob, consumers, bob].flatMap((operator) => [
    operator.pauseConsumer({ name }),
    operator.resumeConsumer({ name }),
  ]);
  const changes = (await Promise.all(calls)).filter(({ changed }) => changed).map(({ from }) => from);
  const [pauses, resumes] = [DesiredState.RUNNING, DesiredState.PAUSED].map(
    (state) => changes.filter((from) => from === state).length,
  );
  const isPaused = (await consumers.getConsumer({ name })).consumer?.desiredState === DesiredState.PAUSED;
  expect(pauses! - resumes!).toBe(isPaused ? 1 : 0);
  await consumers.resumeConsumer({ name, wait });
});

test("a waiting pause that is superseded fails and names the newer command", async () => {
  const { name } = cluster;
  await expect.poll(states, soon).toEqual(Array(4).fill("RUNNING"));
  const storing = await holdBack(fixture.db, "consumer.checkpoint", "update of records");
  await fixture.publish(...eventRecords(fixture, 10));
  published += 10;
  await expect.poll(() => storing.count(), soon).toBe(1);
  const paused = rejectionOf(consumers.pauseConsumer({ name, wait }));
  await expect.poll(states, soon).toContain("PAUSING");
  const target = { case: "earliest", value: {} } as const;
  const restarted = bob.restartConsumer({ name, target, dryRun: false, wait });
  expect(await paused).toMatchObject({
    code: Code.FailedPrecondition,
    reason: "RESTART_OPEN",
    metadata: { desired_state: "RESTARTING", changed_by: "bob" },
  });
  await storing[Symbol.asyncDispose]();
  await restarted;
  await expectAllStored();
}, 120_000);

/** Waits for a new heartbeat with this state from every worker, then checks that they have stopped consuming. */
async function untilAllAre(state: "PAUSED" | "STOPPED"): Promise<void> {
  const { name } = cluster;
  const now = BigInt(Date.now()) * 1_000n;
  const heardOf = async () => (await liveMembers()).filter(({ heartbeatAt }) => heartbeatAt > now);
  await expect.poll(heardOf, soon).toMatchObject(Array(4).fill({ state }));
  expect((await consumers.getConsumer({ name })).consumer).toMatchObject({
    desiredState: DesiredState[state],
    observedState: ConsumerState[state],
  });
  expect(await fixture.broker.members(fixture.group)).toBe(0);
  expect(await fixture.rows()).toBeLessThan(published);
}

test("a paused group stays paused through a database crash, until it is resumed", async () => {
  const { name } = cluster;
  await underLoad(async () => {
    await consumers.pauseConsumer({ name, wait });
    await postgres.kill();
    const areCutOff = async () =>
      (await Promise.all(workers.map((worker) => worker.readyz()))).every(
        (page) => page?.dependencies["postgresql"]?.ready === false,
      );
    await expect.poll(areCutOff, soon).toBe(true);
    expect(await fixture.broker.members(fixture.group)).toBe(0);
    await postgres.start();
  });
  await untilAllAre("PAUSED");
  expect(await consumers.resumeConsumer({ name, wait })).toMatchObject({ changed: true });
  await expectAllStored();
}, 120_000);

test("an acknowledged stop survives a database crash that happens before the workers act on it", async () => {
  const { name } = cluster;
  await underLoad(async () => {
    await consumers.stopConsumer({ name });
    await postgres.kill();
    await postgres.start();
  });
  await untilAllAre("STOPPED");
  expect(await consumers.startConsumer({ name, wait })).toMatchObject({ changed: true });
  await expectAllStored();
}, 120_000);

test("a restart completes although a worker is killed at each step: draining, moving and starting", async () => {
  const { name } = cluster;
  const step = async () => (await lastRestart(fixture.db, fixture.group))?.step;
  await expect
    .poll(async () => (await liveMembers()).map(({ partitions }) => partitions.length), soon)
    .toEqual([1, 1, 1, 1]);
  const generation = (await consumers.getConsumer({ name })).consumer!.generation + 1n;
  await underLoad(async () => {
    const storing = await holdBack(fixture.db, "consumer.checkpoint", "update of records");
    await expect.poll(() => storing.count(), soon).toBe(4);
    const restarted = consumers.restartConsumer({
      name,
      target: { case: "earliest", value: {} },
      dryRun: false,
      wait: { seconds: 60n, nanos: 0 },
    });
    await expect.poll(step, soon).toBe("DRAINING");
    workers.shift()!.child.kill();

    const moving = await holdBack(fixture.db, "consumer.checkpoint", "update of generation");
    await storing[Symbol.asyncDispose]();
    await expect.poll(() => moving.count(), soon).toBe(1);
    expect(await step()).toBe("MOVING");
    workers.shift()!.child.kill();

    const running = await holdBack(
      fixture.db,
      "consumer.member",
      "insert or update",
      "new.state = 'RUNNING'",
    );
    await moving[Symbol.asyncDispose]();
    await expect.poll(() => fixture.broker.members(fixture.group), soon).toBe(2);
    expect(await step()).toBe("STARTING");
    workers.shift()!.child.kill();
    await running[Symbol.asyncDispose]();

    expect((await restarted).consumer).toMatchObject({
      desiredState: DesiredState.RUNNING,
      generation,
      restart: { step: RestartStep.COMPLETED, error: "" },
    });
  });
  await expectAllStored();
  // The killed workers stay in the list without partitions, like the one from the earlier test.
  await expect
    .poll(liveMembers, soon)
    .toMatchObject([{ state: "RUNNING", generation, partitions: [0, 1, 2, 3] }]);
  const { members } = (await consumers.getConsumer({ name })).consumer!;
  expect(members.map(({ partitions }) => partitions)).toEqual([[0, 1, 2, 3], [], [], [], []]);
}, 120_000);

test("a worker that is suspended during a restart is fenced when it resumes, and continues from the new offsets", async () => {
  const { group, events: topic } = fixture;
  const [worker] = workers;
  await expect.poll(async () => (await liveMembers())[0]?.partitions.length, soon).toBe(PARTITIONS);
  await underLoad(() => sleep(500));
  await expectAllStored();
  process.kill(worker!.child.pid, "SIGSTOP");
  const command = (what: "RESTART" | "MOVED") =>
    transaction(fixture.db, (tx) => commandGroup(tx, { group, command: what, by: "alice" }));
  await command("RESTART");
  const moves = [0, 1, 2, 3].map((partition) => ({
    topic,
    partition,
    to: 10n,
    logStart: 0n,
    topicId: undefined,
  }));
  const generation = await transaction(fixture.db, (tx) =>
    moveCheckpoints(tx, createEventStore(fixture.db), { group, moves }),
  );
  await command("MOVED");
  await underLoad(() => sleep(200));
  process.kill(worker!.child.pid, "SIGCONT");
  await expect.poll(liveMembers, soon).toMatchObject([{ state: "RUNNING", generation }]);
  await expectAllStored();
  await expect
    .poll(async () => (await worker!.metrics('weir_persist_records_total{outcome="redelivered"}'))[0], soon)
    .toBeGreaterThan(0);
}, 120_000);
