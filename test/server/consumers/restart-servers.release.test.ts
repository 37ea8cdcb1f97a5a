/** @module-tag kafka */
import { Code } from "@connectrpc/connect";
import { afterAll, beforeAll, expect, test } from "vitest";

import { createEventStore } from "#event-store/postgres/index.ts";
import { ConsumerState, DesiredState } from "#gen/weir/admin/v1/consumer_pb.ts";

import { createRecordingLogger } from "../../support/kafka/broker.ts";
import { holdBack } from "../../support/postgres/hold-back.ts";
import { createRestartRunner } from "../../../server/consumers/restart-runner.ts";
import { consume } from "../../support/event-log/consuming.ts";
import { CLOSED_ADDRESS } from "../../support/closed-address.ts";
import { openCluster, auditClean, type Cluster } from "../../support/server/cluster.ts";
import { type Clients, rejectionOf } from "../../support/server/clients.ts";
import { beginRestart, lastRestart } from "#postgres/consumers/restarts.ts";
import { type RestartStep } from "#postgres/consumers/restarts.ts";

// A restart survives the server that began it: another server can finish any step.

const soon = { timeout: 40_000, interval: 50 };
const wait = { seconds: 25n, nanos: 0 };

const resources = new AsyncDisposableStack();
let cluster: Cluster;
let survivor: Clients;
beforeAll(async () => {
  cluster = resources.use(await openCluster());
  survivor = (await cluster.startServer()).clients;
  await cluster.publish(0, 10);
});
afterAll(() => resources.disposeAsync());

const step = async (): Promise<RestartStep | undefined> =>
  (await lastRestart(cluster.fixture.db, cluster.fixture.group))?.step;

/** Begins a restart from the log start, and kills its server once it reaches the given step. */
async function killAt(at: RestartStep): Promise<void> {
  const victim = await cluster.startServer();
  await victim.clients.consumers.restartConsumer({
    name: cluster.name,
    target: { case: "earliest", value: {} },
    dryRun: false,
  });
  await expect.poll(step, soon).toBe(at);
  victim.server.kill();
  await victim.server.exited;
}

async function untilRestarted(generation: bigint): Promise<void> {
  const get = async () => (await survivor.consumers.getConsumer({ name: cluster.name })).consumer;
  await expect.poll(get, soon).toMatchObject({ generation, lag: 0n, restart: { error: "" } });
  await expect.poll(step, soon).toBe("COMPLETED");
  expect(await cluster.fixture.rows()).toBe(10);
  expect(await auditClean(survivor)).toEqual({ stored: 10n, skipped: 0n });
}

test(
  "a restart completes although its server is killed at each step: draining, moving and starting",
  { timeout: 120_000 },
  async () => {
    const { fixture } = cluster;
    // There are no workers yet.
    await killAt("STARTING");
    await using _worker = fixture.work();
    await untilRestarted(2n);

    const foreignMember = consume(fixture.broker, fixture.events, {}, { group: fixture.group });
    await expect.poll(() => foreignMember.consumer.assignment.length, soon).toBeGreaterThan(0);
    await killAt("DRAINING");
    await foreignMember.stop();
    await untilRestarted(3n);

    {
      await using _moving = await holdBack(fixture.db, "consumer.checkpoint", "update of generation");
      await killAt("MOVING");
    }
    await untilRestarted(4n);
  },
);

test("without Kafka, a group is described from the database, commands still work, and a restart is rejected", async () => {
  const { name, fixture } = cluster;
  await using _worker = fixture.work();
  const get = async () => (await survivor.consumers.getConsumer({ name })).consumer;
  await expect.poll(get, soon).toMatchObject({ observedState: ConsumerState.RUNNING });
  const apart = (await cluster.startServer({ brokers: CLOSED_ADDRESS, until: "listening" })).clients
    .consumers;
  const { consumer } = await apart.getConsumer({ name });
  expect(consumer).toMatchObject({
    observedState: ConsumerState.RUNNING,
    unknown: expect.stringContaining("members from the event log") as string,
    strangers: [],
  });
  const { stored, committed, logEnd, lag } = consumer!.partitions[0]!;
  expect([stored, committed, logEnd, lag, consumer!.lag, consumer!.oldestAge]).toEqual([
    10n,
    ...Array<undefined>(5).fill(undefined),
  ]);
  const target = { case: "earliest", value: {} } as const;
  expect(await rejectionOf(apart.restartConsumer({ name, target, dryRun: false }))).toMatchObject({
    code: Code.Unavailable,
    reason: "KAFKA_UNAVAILABLE",
  });
  expect(await get()).toMatchObject({ desiredState: DesiredState.RUNNING });
  expect(await apart.pauseConsumer({ name, wait })).toMatchObject({ changed: true });
  await apart.resumeConsumer({ name });
});

test("if a member does not leave, the restart fails naming it and the step, and the group stops with its offsets unchanged", async () => {
  const { fixture } = cluster;
  await using _worker = fixture.work();
  await using foreignMember = consume(fixture.broker, fixture.events, {}, { group: fixture.group });
  await expect.poll(() => foreignMember.consumer.assignment.length, soon).toBeGreaterThan(0);
  const before = (await survivor.consumers.getConsumer({ name: cluster.name })).consumer!;
  const runner = createRestartRunner({
    store: createEventStore(fixture.db),
    database: fixture.db,
    admin: fixture.broker.admin,
    owner: "impatient",
    drainMs: [0, 1_000],
    log: createRecordingLogger(),
  });
  const begun = await beginRestart(fixture.db, {
    group: fixture.group,
    kind: "EXPLICIT",
    seeks: [
      {
        topic: fixture.events,
        partition: 0,
        from: 10n,
        to: 3n,
        logStart: 0n,
        logEnd: 10n,
        topicId: undefined,
      },
    ],
    startedBy: "alice",
    owner: runner.owner,
    leaseMs: runner.leaseMs,
  });
  if ("refused" in begun) throw new Error(begun.refused);
  runner.take(begun.begun);
  await expect
    .poll(() => lastRestart(fixture.db, fixture.group), soon)
    .toMatchObject({
      step: "DRAINING",
      failure: {
        reason: "GROUP_HAS_MEMBERS",
        error: expect.stringContaining("weir-test (127.0.0.1)") as string,
      },
    });
  const after = (await survivor.consumers.getConsumer({ name: cluster.name })).consumer!;
  expect(after).toMatchObject({ desiredState: 3, generation: before.generation });
  expect(after.partitions.map(({ stored }) => stored)).toEqual(before.partitions.map(({ stored }) => stored));
});

test("a restart that the database rejects is abandoned with the reason, and the group accepts commands again", async () => {
  const { fixture, name } = cluster;
  const runner = createRestartRunner({
    store: createEventStore(fixture.db),
    database: fixture.db,
    admin: fixture.broker.admin,
    owner: "refused",
    moveMs: 500,
    log: createRecordingLogger(),
  });
  const run = async (group: string): Promise<void> => {
    const seek = { topic: fixture.events, partition: 0, logStart: 0n, logEnd: 10n, topicId: undefined };
    const begun = await beginRestart(fixture.db, {
      group,
      kind: "EXPLICIT",
      seeks: [{ ...seek, from: undefined, to: 10n }],
      startedBy: "alice",
      owner: runner.owner,
      leaseMs: runner.leaseMs,
    });
    if ("refused" in begun) throw new Error(begun.refused);
    runner.take(begun.begun);
  };
  const other = `${fixture.group}.other`;
  await run(other);
  // It must fail before Kafka's offsets move, because a group without checkpoints would resume at them.
  await expect
    .poll(() => lastRestart(fixture.db, other), soon)
    .toMatchObject({
      step: "DRAINING",
      failure: {
        reason: "NO_CHECKPOINTS",
        error: expect.stringContaining(`The consumer group ${fixture.group} stores`) as string,
      },
    });
  expect(await fixture.broker.admin.committedOffsets(other, fixture.events)).toEqual(new Map());

  await fixture.db.pool.query(`
    create function refuse() returns trigger language plpgsql as $$ begin raise exception 'not this one'; end $$;
    create trigger refusing before update of generation on consumer.checkpoint for each row execute function refuse()`);
  await run(fixture.group);
  await expect
    .poll(() => lastRestart(fixture.db, fixture.group), soon)
    .toMatchObject({
      step: "MOVING",
      failure: { reason: "INTERNAL", error: expect.stringContaining("not this one") as string },
    });
  await fixture.db.pool.query("drop function refuse cascade");
  expect(await survivor.consumers.startConsumer({ name })).toMatchObject({
    changed: true,
    from: DesiredState.STOPPED,
  });
});

test("a waiting caller learns what blocks the restart, and that it was abandoned even if another has begun since", async () => {
  const { fixture, name } = cluster;
  await using foreignMember = consume(fixture.broker, fixture.events, {}, { group: fixture.group });
  await expect.poll(() => foreignMember.consumer.assignment.length, soon).toBeGreaterThan(0);
  const restart = (millis: number) =>
    rejectionOf(
      survivor.consumers.restartConsumer({
        name,
        target: { case: "earliest", value: {} },
        dryRun: false,
        wait: { seconds: BigInt(Math.floor(millis / 1_000)), nanos: (millis % 1_000) * 1e6 },
      }),
    );
  expect(await restart(300)).toMatchObject({
    reason: "DEADLINE_EXCEEDED",
    message: expect.stringMatching(
      /still being restarted \(DRAINING\).* foreign members must be stopped/,
    ) as string,
  });
  await survivor.consumers.stopConsumer({ name });

  const waiting = restart(25_000);
  const isOpen = async () => (await lastRestart(fixture.db, fixture.group))?.endedAt === undefined;
  await expect.poll(isOpen, soon).toBe(true);
  // Make both changes between two polls.
  await fixture.db.pool.query(`
    update consumer.restart set ended_at = now(), reason = 'RESTART_ENDED', error = 'given up' where ended_at is null;
    insert into consumer.restart (id, group_id, step, started_by, target, seeks, ended_at)
      select 'next', group_id, 'COMPLETED', 'bob', target, seeks, now() from consumer.restart where error = 'given up'`);
  expect(await waiting).toMatchObject({ reason: "RESTART_ENDED" });
});
