/** @module-tag kafka */
import { afterAll, beforeAll, expect, test } from "vitest";

import { runCli } from "../support/cli/status.ts";
import { CLIENTS } from "../support/kafka/broker.ts";
import { type Cluster, openCluster } from "../support/kafka/cluster-fixture.ts";
import { type ControlledCluster, startControlledCluster } from "../support/kafka/own-broker.ts";
import { openRawClient, PREFERRED_ELECTIONS, type RawClient } from "../support/kafka/raw-client.ts";
import { INTACT, startTraffic, type Traffic } from "../support/kafka/traffic.ts";
import { startWeir, type Weir } from "../support/weir.ts";

// One Weir for each client library takes events throughout this file, while the three brokers hang, go stale or are maintained.

/** The manual's promise: how soon after Kafka has moved a hung broker's partitions Weir stores again. */
const RESUME_MS = 30_000;
const IDS = [1, 2, 3];

const resources = new AsyncDisposableStack();
let kafka: ControlledCluster;
let cluster: Cluster;
let raw: RawClient;
let all: readonly { readonly name: string; readonly weir: Weir; readonly traffic: Traffic }[];

/** The replicas of the three partitions, with each broker as the preferred leader of one. */
const rotated = (by: number, count = 3): number[][] =>
  IDS.map((first) => Array.from({ length: count }, (_, index) => ((first + by + index) % 3) + 1));
const reassign = (replicas: number[][]) =>
  Promise.all(all.map(({ weir }) => raw.reassign(weir.topic, replicas)));
const expectStoring = (ms?: number) => Promise.all(all.map(({ traffic }) => traffic.untilStoring(ms)));

beforeAll(async () => {
  // With one partition of offsets, exactly one broker coordinates both groups.
  const settings = { ...PREFERRED_ELECTIONS, "offsets.topic.num.partitions": "1" };
  kafka = resources.use(await startControlledCluster(settings));
  cluster = resources.use(openCluster(kafka.nodes));
  raw = resources.use(openRawClient(cluster));
  const brokers = kafka.nodes.map(({ address }) => address).join();
  all = await Promise.all(
    CLIENTS.map(async (name) => {
      const env = { WEIR_KAFKA_CLIENT: name, WEIR_TOPIC_REPLICATION: "3" };
      const weir = resources.use(await startWeir({ serve: true, brokers, env }));
      return { name, weir, traffic: resources.use(await startTraffic(weir)) };
    }),
  );
}, 180_000);
afterAll(() => resources.disposeAsync());

test("preferred elections fail no publish", async () => {
  await expectStoring();
  const before = all.map(({ traffic }) => traffic.failures.length);
  for (const by of [0, 1, 2]) {
    await reassign(rotated(by));
    await expectStoring();
  }
  expect(all.flatMap(({ traffic }, index) => traffic.failures.slice(before[index]))).toEqual([]);
}, 120_000);

test.each(IDS)(
  "storing resumes within half a minute after hung broker %i is replaced",
  async (id) => {
    const broker = cluster.nodes[id - 1]!;
    {
      using _frozen = broker.freeze();
      await Promise.all(all.map(({ weir }) => cluster.untilReplaced(broker, weir.topic)));
      await expectStoring(RESUME_MS);
    }
    await reassign(rotated(2));
    await expectStoring();
  },
  180_000,
);

test.each(IDS)(
  "storing resumes within half a minute after broker %i is cut off from the controller and replaced",
  async (id) => {
    const broker = cluster.nodes[id - 1]!;
    {
      using _cut = kafka.cutOff(broker);
      await Promise.all(all.map(({ weir }) => cluster.untilReplaced(broker, weir.topic)));
      await expectStoring(RESUME_MS);
    }
    await reassign(rotated(2));
    await expectStoring();
  },
  180_000,
);

test("storing continues while partitions move to other brokers", async () => {
  for (const replicas of [rotated(2, 2), rotated(1, 2), rotated(2)]) {
    await reassign(replicas);
    await expectStoring();
  }
}, 120_000);

test("storing continues through a rolling restart", async () => {
  for (const broker of cluster.nodes) {
    await broker.stop();
    await expectStoring();
    await broker.start();
    for (const { weir } of all) await cluster.untilInSync(weir.topic);
  }
  await expectStoring();
}, 240_000);

test("Weir starts and stores while another application's topic has no leader", async () => {
  const broker = cluster.nodes[2]!;
  await cluster.topic("not-weirs", [[3]]);
  await broker.stop();
  await Promise.all(all.map(({ weir }) => weir.restartServer()));
  await expectStoring();
  await broker.start();
  for (const { weir } of all) await cluster.untilInSync(weir.topic);
}, 240_000);

test.each(CLIENTS)(
  "with %s, every acknowledged event was stored once, and no loss is reported",
  async (client) => {
    const { weir, traffic } = all.find(({ name }) => name === client)!;
    expect(await traffic.finish()).toMatchObject(INTACT);
    const { stdout } = await runCli(weir, "audit", "--json");
    expect((JSON.parse(stdout) as { lossPeriods: unknown[] }).lossPeriods).toEqual([]);
  },
  120_000,
);
