/** @module-tag kafka */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";

import { type KafkaAdmin } from "#event-log/kafka/admin/kafka-admin.ts";
import { ensureTopics, findTopics, describeUnderReplication } from "#event-log/kafka/admin/topics.ts";
import { loadConfig } from "#runtime/config.ts";
import { type TopicsConfig } from "#runtime/settings/kafka/topics.ts";

import { type Broker, brokerConnection, CLIENTS, openBroker } from "./broker.ts";
import { type Cluster, killLeaders, openCluster } from "./cluster-fixture.ts";
import { startOwnCluster } from "./own-broker.ts";
import { judge, openPublisher, type Publisher, type PublisherName, type Verdict } from "./publishers.ts";

// Like silent-loss.slow.test.ts, but on a cluster whose leaders move.

const resources = new AsyncDisposableStack();
let cluster: Cluster;
const brokers = new Map<PublisherName, Broker>();
beforeAll(async () => {
  const nodes = resources.use(await startOwnCluster());
  cluster = resources.use(openCluster(nodes));
  const connection = brokerConnection(nodes.map(({ address }) => address).join());
  for (const name of CLIENTS) brokers.set(name, resources.use(await openBroker(connection, name)));
  brokers.set("plain kafkajs", brokers.get("kafkajs")!);
}, 120_000);
afterAll(() => resources.disposeAsync());
afterEach(() => {
  for (const { proxy } of cluster.nodes) proxy.mode = "pass";
});

interface Experiment {
  readonly name: PublisherName;
  readonly broker: Broker;
  readonly topic: string;
  readonly publisher: Publisher;
}

const PUBLISHERS: readonly PublisherName[] = ["plain kafkajs", ...CLIENTS];

/** Runs one scenario with every publisher, each on its own topic, and checks the results against the log. */
async function experiment(
  replicas: readonly (readonly number[])[],
  run: (all: readonly Experiment[]) => Promise<void>,
): Promise<ReadonlyMap<PublisherName, Verdict>> {
  await using stack = new AsyncDisposableStack();
  const all = await Promise.all(
    PUBLISHERS.map(async (name): Promise<Experiment> => {
      const broker = brokers.get(name)!;
      const topic = broker.name("cluster");
      await cluster.topic(topic, replicas);
      return { name, broker, topic, publisher: stack.use(await openPublisher(name, broker, topic)) };
    }),
  );
  await run(all);
  const verdicts = all.map(
    async ({ name, broker, topic, publisher }) => [name, await judge(broker, topic, publisher)] as const,
  );
  return new Map(await Promise.all(verdicts));
}

const settingsFor = (broker: Broker): TopicsConfig => ({
  ...loadConfig(["topics"], {}).topics,
  events: broker.name("events"),
  eventsPartitions: 1,
  eventsRetentionMs: 86_400_000,
  deadLetters: broker.name("dlq"),
  deadLettersPartitions: 1,
  deadLettersRetentionMs: 86_400_000,
});

/** An admin that waits until every broker knows each change. Weir's processes retry instead. */
const settling = (admin: KafkaAdmin): KafkaAdmin => ({
  ...admin,
  async createTopic(topic) {
    await admin.createTopic(topic);
    await cluster.untilKnown(topic.name, topic.config);
  },
  async changeTopic(name, config) {
    await admin.changeTopic(name, config);
    await cluster.untilKnown(name, config);
  },
});

test.each(CLIENTS)("%s reports topics that were created with too few replicas", async (name) => {
  const broker = brokers.get(name)!;
  const admin = settling(broker.admin);
  const settings = settingsFor(broker);
  const { events } = settings;
  await admin.createTopic({ name: events, partitions: 1, replication: 2, config: {} });
  const found = await ensureTopics(admin, settings);
  expect(found).toMatchObject([
    { replication: 2, wantedReplication: 3 },
    { replication: 3, wantedReplication: 3 },
  ]);
  expect(describeUnderReplication(found)).toMatch(`too few replicas: ${events} has 2 of 3. `);
});

test.each(CLIENTS)("%s raises min.insync.replicas to 2 once two replicas are in sync", async (name) => {
  const broker = brokers.get(name)!;
  const admin = settling(broker.admin);
  const settings = settingsFor(broker);
  const config = { "min.insync.replicas": "1", "retention.ms": "86400000" };
  await admin.createTopic({ name: settings.events, partitions: 1, replication: 3, config });
  const whileCopying = {
    ...admin,
    async describeTopics(names: readonly string[]) {
      const topics = await admin.describeTopics(names);
      return new Map([...topics].map(([topic, found]) => [topic, { ...found, inSync: 1 }]));
    },
  };
  const [copying] = await ensureTopics(whileCopying, settings);
  expect(copying!.minInSync).toBe(1);
  const [copied] = await ensureTopics(admin, settings);
  expect(copied).toMatchObject({ minInSync: 2, corrected: [{ config: "min.insync.replicas" }] });
  expect((await findTopics(admin, settings))[0]).toMatchObject({ minInSync: 2, deviations: [] });
  // The value is not lowered while brokers are unavailable, even if an operator set it higher.
  await admin.changeTopic(settings.events, { "min.insync.replicas": "3" });
  expect((await ensureTopics(whileCopying, settings))[0]!.corrected).toEqual([]);
});

describe("when leadership moves to a broker that has already acknowledged another partition", () => {
  let verdicts: ReadonlyMap<PublisherName, Verdict>;
  beforeAll(async () => {
    const replicas = [
      [1, 2, 3],
      [2, 3, 1],
    ];
    verdicts = await experiment(replicas, async (all) => {
      const publishBoth = (first: string, second: string): Promise<unknown> =>
        Promise.all(
          all.map(({ publisher }) =>
            publisher.publish([
              [0, first],
              [1, second],
            ]),
          ),
        );
      await publishBoth("first", "first");
      const [leader] = cluster.nodes;
      const withheld = leader!.proxy.withheld(all.length);
      leader!.proxy.mode = "stall";
      const both = publishBoth("moved", "stayed");
      await withheld;
      for (const { topic } of all) {
        await cluster.untilEnd(topic, 1, 2n);
      }
      await leader!.kill();
      leader!.proxy.mode = "pass";
      await both;
      await leader!.start();
      for (const { topic } of all) await cluster.untilInSync(topic);
    });
  }, 120_000);

  test("plain kafkajs drops the record and reports success", () => {
    expect(verdicts.get("plain kafkajs")).toMatchObject({ lost: ["moved"], acknowledged: 4 });
  });

  test.each(CLIENTS)("Weir with %s publishes both records", (name) => {
    expect(verdicts.get(name)).toEqual({ lost: [], published: [], overtaken: [], acknowledged: 4 });
  });
});

describe("when a leader is killed under load", () => {
  let verdicts: ReadonlyMap<PublisherName, Verdict>;
  beforeAll(async () => {
    const replicas = [
      [1, 2, 3],
      [2, 3, 1],
      [3, 1, 2],
    ];
    verdicts = await experiment(replicas, (all) =>
      killLeaders({ cluster, targets: all, partitions: replicas.length, rounds: 1 }),
    );
  }, 120_000);

  test("plain kafkajs loses or reorders records", () => {
    const { lost, overtaken } = verdicts.get("plain kafkajs")!;
    expect([...lost, ...overtaken]).not.toEqual([]);
  });

  test.each(CLIENTS)("Weir with %s loses nothing and preserves order", (name) => {
    const verdict = verdicts.get(name);
    expect(verdict).toMatchObject({ lost: [], published: [], overtaken: [] });
    expect(verdict?.acknowledged).toBeGreaterThan(100);
  });
});

test("the probe reports too few in-sync replicas until they recover, even with no traffic", async () => {
  const broker = brokers.get("kafkajs")!;
  const topic = broker.name("few");
  await cluster.topic(topic, [[1, 2, 3]]);
  await broker.admin.changeTopic(topic, { "min.insync.replicas": "3" });
  const victim = cluster.nodes[2]!;
  await victim.kill();
  const seconds = { timeout: 60_000 };
  const probes = CLIENTS.map((client) => () => brokers.get(client)!.admin.probe([topic]));
  for (const probe of probes)
    await expect.poll(probe, seconds).toMatch(/cannot accept writes: it has 2 in-sync replicas and needs 3/);
  await victim.start();
  for (const probe of probes) await expect.poll(probe, seconds).toBeUndefined();
}, 120_000);
