/** @module-tag kafka */
import { afterAll, beforeAll, expect, test, vi } from "vitest";

import { type KafkaClientName } from "#event-log/kafka/client.ts";
import { ErasureState } from "#gen/weir/admin/v1/erasure_pb.ts";
import { listCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { listSeenPartitions, noteLogRanges } from "#postgres/consumers/log-partitions.ts";

import { type Child } from "../../../dev/process/child.ts";
import { isOverwritten } from "../../../workers/persist/last-record.ts";
import { GREEN } from "../../support/cli/faults.ts";
import { readStatus } from "../../support/cli/status.ts";
import { uniqueName } from "../../support/event-log/harness.ts";
import { brokerConnection, CLIENTS, openBroker } from "../../support/kafka/broker.ts";
import { type Cluster, openCluster } from "../../support/kafka/cluster-fixture.ts";
import {
  type ControlledCluster,
  type OwnBroker,
  startControlledCluster,
} from "../../support/kafka/own-broker.ts";
import { INTACT, startTraffic } from "../../support/kafka/traffic.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { createClients } from "../../support/server/clients.ts";
import { sql } from "../../support/server/poison.ts";
import { logOf, startWeir, type Weir } from "../../support/weir.ts";
import { covers, operate, patiently, slowly } from "./fixture.ts";

// The tests share one cluster, and each leaves it healthy.

const resources = new AsyncDisposableStack();
let kafka: ControlledCluster;
let cluster: Cluster;

beforeAll(async () => {
  kafka = resources.use(await startControlledCluster());
  cluster = resources.use(openCluster(kafka.nodes));
  // The groups' coordinator is then the last broker, which no test makes stale.
  await cluster.pinCoordinators([3, 2, 1]);
});
afterAll(() => resources.disposeAsync());

const addressesOf = (brokers: readonly OwnBroker[]): string => brokers.map(({ address }) => address).join();

/** Starts a Weir whose three partitions are all led by broker 1, and whose processes by default ask the other brokers first. */
async function startOn(
  replicas: readonly number[],
  client: KafkaClientName,
  serve: boolean,
  brokers = addressesOf(kafka.nodes.slice(1)),
): Promise<Weir> {
  const topic = uniqueName("events");
  await cluster.topic(topic, [replicas, replicas, replicas]);
  const env = {
    WEIR_KAFKA_CLIENT: client,
    WEIR_TOPIC_EVENTS: topic,
    WEIR_TOPIC_REPLICATION: String(replicas.length),
  };
  const weir = await startWeir({ brokers, serve, env });
  return Object.assign(weir, { topic });
}

/** Keeps clients from reaching the brokers until the result is disposed of. */
function hide(...brokers: readonly OwnBroker[]): Disposable {
  for (const { proxy } of brokers) {
    proxy.mode = "refuse";
    proxy.cut();
  }
  return { [Symbol.dispose]: () => brokers.forEach(({ proxy }) => (proxy.mode = "pass")) };
}

/** What a false alarm leaves behind: a loss period, or a checkpoint whose log was rejected. */
const alarmsOf = (weir: Weir) =>
  sql(
    weir,
    `select 'loss period' as alarm from consumer.loss_period
    union all select 'failed partition' from consumer.checkpoint where log_id = ''`,
  );

/** Returns a check of whether a worker keeps advancing a checkpoint. */
function watchStoring(weir: Weir, { pid }: Child): () => Promise<boolean> {
  const owned = `select next_offset from consumer.checkpoint where owner like '%/${pid}/%' order by partition limit 1`;
  const offsets = new Set<string>();
  return async () => {
    for (const row of await sql<{ next_offset: string }>(weir, owned)) offsets.add(row.next_offset);
    return offsets.size > 3;
  };
}

/** Runs a fault under traffic with each client, and checks that it has left no trace. */
async function expectNoHarm(
  fault: (weirs: readonly Weir[], untilStoring: () => Promise<unknown>) => Promise<void>,
): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const sites = await Promise.all(
    CLIENTS.map(async (client) => {
      const weir = stack.use(await startOn([1, 2, 3], client, true));
      return { weir, traffic: stack.use(await startTraffic(weir)) };
    }),
  );
  const untilStoring = () => Promise.all(sites.map(({ traffic }) => traffic.untilStoring(50_000)));
  await untilStoring();
  await fault(
    sites.map(({ weir }) => weir),
    untilStoring,
  );
  for (const { weir } of sites) expect(await alarmsOf(weir)).toEqual([]);
  await untilStoring();
  for (const { weir, traffic } of sites) {
    await cluster.untilInSync(weir.topic);
    expect(await traffic.finish()).toMatchObject(INTACT);
    await expect.poll(() => readStatus(weir), slowly).toEqual(GREEN);
    expect(await operate(weir).cli("audit")).toMatchObject({ code: 0 });
    expect(await alarmsOf(weir)).toEqual([]);
  }
}

test("a leader that is cut off from the controller stops nothing and raises no alarm, and status says if Weir cannot check it for a minute", async () => {
  const [stale, ...others] = kafka.nodes as [OwnBroker, ...OwnBroker[]];
  await expectNoHarm(async (weirs, untilStoring) => {
    await Promise.all(
      weirs.map(async (weir) => {
        const worker = await weir.startWorker({ WEIR_KAFKA_BROKERS: stale.address });
        await vi.waitUntil(watchStoring(weir, worker), patiently);
      }),
    );
    using _cut = kafka.cutOff(stale);
    for (const { topic } of weirs) await cluster.untilReplaced(stale, topic);
    await untilStoring();
    for (const weir of weirs) await operate(weir).show();

    using _hidden = hide(...others);
    await Promise.all(
      weirs.map(async (weir) => {
        const isReported = async () => {
          const alarms = await alarmsOf(weir);
          const faults = await sql(
            weir,
            "select from admin.worker_fault where faults::text like '%could not check%'",
          );
          return alarms.length + faults.length > 0;
        };
        await vi.waitUntil(isReported, { timeout: 120_000, interval: 1_000 });
        expect(await alarmsOf(weir)).toEqual([]);
        expect((await readStatus(weir)).problems["persist role"]).toMatch(
          /could not check whether Kafka has lost records in 3 partitions .* broker 1 calls itself the leader/,
        );
      }),
    );
  });
}, 280_000);

test("a server that is given only a stale broker's address publishes to the new leader", async () => {
  const stale = kafka.nodes[0]!;
  await using stack = new AsyncDisposableStack();
  const sites = await Promise.all(
    CLIENTS.map(async (client) => {
      // An address that the cluster does not advertise, as a load balancer's.
      const weir = stack.use(await startOn([1, 2, 3], client, true, `127.0.0.1:${stale.port}`));
      return { weir, traffic: stack.use(await startTraffic(weir)) };
    }),
  );
  await Promise.all(sites.map(({ traffic }) => traffic.untilStoring()));
  {
    using _cut = kafka.cutOff(stale);
    for (const { weir } of sites) await cluster.untilReplaced(stale, weir.topic);
    await Promise.all(sites.map(({ traffic }) => traffic.untilStoring(30_000)));
  }
  for (const { weir, traffic } of sites) {
    await cluster.untilInSync(weir.topic);
    expect(await traffic.finish()).toMatchObject(INTACT);
    expect(await alarmsOf(weir)).toEqual([]);
  }
}, 180_000);

test("an erasure and a cancellation do not take a stale leader's end for the end of the log", async () => {
  const [stale, ...others] = kafka.nodes as [OwnBroker, ...OwnBroker[]];
  await using weir = await startOn([1, 2, 3], "platformatic", true, addressesOf(kafka.nodes));
  const { group, publish, untilStored } = operate(weir);
  const { erasures, deliveries, subscriptions } = createClients(weir.baseUrl, await weir.token());
  const filter = 'source = "/test/server"';
  await subscriptions.createSubscription({
    subscriptionId: "orders",
    subscription: { filter, destination: { case: "pull", value: {} } },
  });
  const plan = async () => ({
    unstored: await erasures.startErasure({ filter }).then(
      ({ erasure }) => erasure!.counts!.unstoredRecords,
      () => "refused",
    ),
    incomplete: (await deliveries.cancelDeliveries({ subscription: "subscriptions/orders", all: true }))
      .recovery!.incomplete,
  });
  await untilStored(await publish(2));
  await group("pause");
  using cut = kafka.cutOff(stale);
  await cluster.untilReplaced(stale, weir.topic);
  await publish(3);
  await expect.poll(plan, slowly).toEqual({ unstored: 3n, incomplete: false });
  const { name } = (await erasures.startErasure({ filter, dryRun: false, cancelDeliveries: true })).erasure!;
  const progress = async () => (await erasures.getErasure({ name })).erasure!;
  {
    // The stale leader's log ends after the first two events.
    using _hidden = hide(...others);
    const hasAskedStale = async () => {
      const { state, error } = await progress();
      return state === ErasureState.COMPLETED || error.includes("calls itself the leader");
    };
    await vi.waitUntil(hasAskedStale, patiently);
    expect({ state: (await progress()).state, ...(await plan()) }).toEqual({
      state: ErasureState.RUNNING,
      unstored: "refused",
      incomplete: true,
    });
  }
  cut[Symbol.dispose]();
  await cluster.untilInSync(weir.topic);
  await vi.waitFor(() => group("resume"), slowly);
  await expect
    .poll(progress, slowly)
    .toMatchObject({ state: ErasureState.COMPLETED, counts: { events: 5n } });
}, 180_000);

test("a leader that thaws while the controller is frozen fails no partition of a worker that starts with it", async () => {
  const stale = kafka.nodes[0]!;
  await expectNoHarm(async (weirs, untilStoring) => {
    using frozen = stale.freeze();
    for (const { topic } of weirs) await cluster.untilReplaced(stale, topic);
    // Clients need not wait for their requests to time out.
    stale.proxy.cut();
    await untilStoring();
    using _controller = kafka.controller.freeze();
    frozen[Symbol.dispose]();
    await Promise.all(
      weirs.map(async (weir) => {
        expect(await cluster.viewOf(stale, weir.topic)).toMatchObject([
          { leader: 1 },
          { leader: 1 },
          { leader: 1 },
        ]);
        const worker = await weir.startWorker({ WEIR_KAFKA_BROKERS: stale.address });
        const hasTriedTwice = () =>
          logOf(worker).some(
            ({ message, failures }) => /cannot be consumed/.test(String(message)) && failures === 2,
          );
        // A client may also turn to another broker.
        const hasStored = watchStoring(weir, worker);
        await vi.waitUntil(async () => hasTriedTwice() || (await hasStored()), patiently);
      }),
    );
  });
}, 240_000);

test("an unclean election is reported once, although new events refill the offsets and the old leader lives on", async () => {
  const [old, behind, third] = kafka.nodes as [OwnBroker, OwnBroker, OwnBroker];
  await using weir = await startOn([1, 2], "platformatic", false);
  const worker = await weir.startWorker();
  const { cli, group, publish, untilStored, losses, storedIds, show } = operate(weir);
  await using broker = await openBroker(brokerConnection(third.address), "platformatic");
  const ledger = [...(await publish(2, 0)), ...(await publish(2, 1)), ...(await publish(2, 2))];
  await untilStored(ledger);
  const unsafe = { "min.insync.replicas": "1", "unclean.leader.election.enable": "true" };
  await broker.admin.changeTopic(weir.topic, unsafe);
  await cluster.untilKnown(weir.topic, unsafe);

  await group("pause");
  await behind.kill();
  await cluster.untilReplaced(behind, weir.topic, third);
  const lost = [...(await publish(10, 0)), ...(await publish(10, 1))];
  await expect.poll(show, patiently).toMatchObject({ lag: 20n });
  // On a busy machine there may have been an election already, and only the worker accepts a new epoch.
  await using db = openDatabase(weir.databaseUrl);
  await vi.waitUntil(async () => {
    const seen = await listSeenPartitions(db, weir.topic);
    return [0, 1].every((partition) => seen.get(partition)?.leader?.end === 12n);
  }, patiently);
  {
    // The producers are back before the worker, so it never sees a short log in the first partition.
    process.kill(worker.pid, "SIGSTOP");
    using wake = { [Symbol.dispose]: () => void process.kill(worker.pid, "SIGCONT") };
    using _cut = kafka.cutOff(old);
    using hidden = hide(old);
    await vi.waitUntil(
      async () => (await cluster.viewOf(third, weir.topic).catch(() => []))[0]?.leader !== 1,
      patiently,
    );
    await behind.start();
    const refill = [...(await publish(12, 0)), ...(await publish(3, 1))];
    expect(refill[0]).toMatchObject({ offset: 2 });
    ledger.push(...lost, ...refill);
    wake[Symbol.dispose]();

    const lostOffsets = [0, 1].map((partition) => ({ partition, from: 2, to: 12, count: 10 }));
    await expect.poll(() => losses().catch(() => []), slowly).toMatchObject([{ lostOffsets }]);
    expect((await readStatus(weir)).problems["events topic"]).toContain("may be lost");
    await vi.waitFor(() => group("resume"), slowly);
    await untilStored(refill);
    const [stored, [loss]] = [await storedIds(), await losses()];
    expect(ledger.filter(({ id }) => !stored.has(id))).toEqual(lost);
    expect(lost.filter((event) => !covers(loss!, event))).toEqual([]);
    expect(await cli("audit", "--acknowledge-loss")).toMatchObject({ code: 0 });

    // The old leader still has the lost records, at offsets where Weir has read others.
    hidden[Symbol.dispose]();
    const [, checkpoint] = await listCheckpoints(db, weir.group);
    for (const client of CLIENTS) {
      await using misled = await openBroker(brokerConnection(old.address), client);
      expect((await misled.admin.logRanges(weir.topic)).get(1)).toMatchObject({ end: 5n });
      expect(await isOverwritten(misled.admin, checkpoint!)).toBe(false);
    }
    // A client that reaches no other broker has only its word.
    using _others = hide(behind, third);
    for (const client of CLIENTS) {
      await using misled = await openBroker(brokerConnection(old.address), client);
      const ranges = await misled.admin.logRanges(weir.topic);
      expect(ranges.get(1)).toMatchObject({ end: 12n });
      if (client === "platformatic") await noteLogRanges(db, weir.topic, ranges);
      expect(await isOverwritten(misled.admin, checkpoint!).catch(() => false)).toBe(false);
    }
    expect((await listSeenPartitions(db, weir.topic)).get(1)).toMatchObject({ end: 5n });
  }
  await broker.admin.changeTopic(weir.topic, { "unclean.leader.election.enable": "false" });
  await untilStored(await publish(1, 1));
  await expect.poll(() => readStatus(weir), slowly).toEqual(GREEN);
}, 240_000);
