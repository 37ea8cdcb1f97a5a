/** @module-tag kafka */
import { beforeAll, describe, expect, test } from "vitest";

import { type KafkaAdmin } from "#event-log/kafka/admin/kafka-admin.ts";
import { ensureTopics, findTopics, describeUnderReplication } from "#event-log/kafka/admin/topics.ts";
import { diagnoseKafka } from "#event-log/kafka/diagnose.ts";
import { loadConfig } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";
import { type TopicsConfig } from "#runtime/settings/event-log/topics.ts";

import { type Broker, CLIENTS } from "../support/kafka/broker.ts";
import { killLeader } from "../support/kafka/cluster-fixture.ts";
import { useCluster } from "./cluster-suite.ts";
import { type PublisherName, type Verdict } from "../support/kafka/publishers.ts";

const suite = useCluster();
const { brokers, experiment } = suite;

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
    await suite.cluster.untilKnown(topic.name, topic.config);
  },
  async changeTopic(name, config) {
    await admin.changeTopic(name, config);
    await suite.cluster.untilKnown(name, config);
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

// Like silent-loss.suite.ts, but on a cluster whose leaders move.
describe("when a leader is killed under load", () => {
  let verdicts: ReadonlyMap<PublisherName, Verdict>;
  beforeAll(async () => {
    const replicas = [
      [1, 2, 3],
      [2, 3, 1],
      [3, 1, 2],
    ];
    verdicts = await experiment(replicas, (all) =>
      killLeader({ cluster: suite.cluster, targets: all, partitions: replicas.length }),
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
      const [leader] = suite.cluster.nodes;
      const withheld = leader!.proxy.withheld(all.length);
      leader!.proxy.mode = "stall";
      const both = publishBoth("moved", "stayed");
      await withheld;
      for (const { topic } of all) {
        await suite.cluster.untilEnd(topic, 1, 2n);
      }
      await leader!.kill();
      leader!.proxy.mode = "pass";
      await both;
      await leader!.start();
      for (const { topic } of all) await suite.cluster.untilInSync(topic);
    });
  }, 120_000);

  test("plain kafkajs drops the record and reports success", () => {
    expect(verdicts.get("plain kafkajs")).toMatchObject({ lost: ["moved"], acknowledged: 4 });
  });

  test.each(CLIENTS)("Weir with %s publishes both records", (name) => {
    expect(verdicts.get(name)).toEqual({ lost: [], published: [], overtaken: [], acknowledged: 4 });
  });
});

test("the probe reports too few in-sync replicas until they recover, even with no traffic", async () => {
  const broker = brokers.get("kafkajs")!;
  const topic = broker.name("few");
  await suite.cluster.topic(topic, [[1, 2, 3]]);
  await broker.admin.changeTopic(topic, { "min.insync.replicas": "3" });
  const victim = suite.cluster.nodes[2]!;
  await victim.kill();
  const seconds = { timeout: 60_000 };
  const probes = CLIENTS.map((client) => () => brokers.get(client)!.admin.probe([topic]));
  for (const probe of probes)
    await expect.poll(probe, seconds).toMatch(/cannot accept writes: it has 2 in-sync replicas and needs 3/);
  await victim.start();
  for (const probe of probes) await expect.poll(probe, seconds).toBeUndefined();
}, 120_000);

// It comes last, because it leaves broker 3 down.
test("the doctor names a missing broker, which is a problem only if a partition has no leader", async () => {
  const { cluster } = suite;
  const [safe, lone] = [brokers.get("kafkajs")!.name("safe"), brokers.get("kafkajs")!.name("lone")];
  const diagnose = (client: string, topic: string): Promise<Finding[]> =>
    diagnoseKafka(
      loadConfig(["kafka", "topics", "deliveryTopics", "delivery", "workers"], {
        WEIR_KAFKA_BROKERS: cluster.nodes.map(({ address }) => address).join(),
        WEIR_KAFKA_CLIENT: client,
        WEIR_KAFKA_REQUEST_TIMEOUT: "5s",
        WEIR_TOPIC_EVENTS: topic,
        WEIR_TOPIC_EVENTS_PARTITIONS: "2",
      }),
    );
  /** Checks the finding about brokers with each client, and returns all problems. */
  async function expectBrokers(topic: string, status: string, text: string): Promise<Finding[]> {
    const all = await Promise.all(CLIENTS.map((client) => diagnose(client, topic)));
    const message = expect.stringContaining(text) as string;
    for (const findings of all)
      expect(findings.find(({ check }) => check === "Kafka brokers")).toMatchObject({ status, message });
    return all.flat().filter((each) => each.status === "problem");
  }
  const victim = cluster.nodes[2]!;
  await cluster.topic(safe, [
    [3, 1, 2],
    [1, 2, 3],
  ]);
  expect(await expectBrokers(safe, "ok", "all replicas are in sync")).toEqual([]);

  victim.proxy.mode = "refuse";
  await expectBrokers(safe, "problem", `Broker 3 does not answer at ${victim.address}.`);
  victim.proxy.mode = "pass";

  await victim.stop();
  await cluster.untilReplaced(victim, safe);
  const missing = "Broker 3 is missing from the cluster. Partitions of Weir's topics: 2.";
  const lacking = `${missing} Without a reachable leader: 0. With replicas out of sync: 2.`;
  expect(await expectBrokers(safe, "note", lacking)).toEqual([]);
  await victim.start();
  await cluster.untilInSync(safe);

  await cluster.topic(lone, [[3], [1]]);
  await victim.stop();
  await expectBrokers(lone, "problem", `${missing} Without a reachable leader: 1.`);
}, 120_000);
