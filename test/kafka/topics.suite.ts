import { describe, test } from "vitest";

import { describeConfigs, ensureTopics } from "#event-log/kafka/admin/topics.ts";
import { diagnoseKafka } from "#event-log/kafka/diagnose.ts";
import { loadConfig } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";
import { type TopicsConfig } from "#runtime/settings/event-log/topics.ts";

import { type Broker } from "../support/kafka/broker.ts";

/** States how Kafka's topics are configured and diagnosed. */
export function describeKafkaTopics(broker: Broker): void {
  function settings(changes: Partial<TopicsConfig> = {}): TopicsConfig {
    const events = broker.name("topics");
    const defaults = loadConfig(["topics"], {}).topics;
    return {
      ...defaults,
      events,
      eventsPartitions: 4,
      deadLetters: `${events}.dlq`,
      deadLettersPartitions: 2,
      ...changes,
    };
  }

  async function configOf(topic: string): Promise<Readonly<Record<string, string>>> {
    return Object.fromEntries((await broker.admin.describeTopics([topic])).get(topic)!.config);
  }

  describe("Kafka's topics", { concurrent: broker.isConcurrent }, () => {
    test("are created as defined, and a second run changes nothing", async ({ expect }) => {
      const configured = settings();
      await using _topics = broker.owning(configured.events, configured.deadLetters);
      const created = await ensureTopics(broker.admin, configured);
      expect(created).toMatchObject([
        { name: configured.events, partitions: 4, replication: 1, created: true, deviations: [] },
        { name: configured.deadLetters, partitions: 2, replication: 1, created: true, deviations: [] },
      ]);
      const found = await broker.admin.describeTopics([configured.events, configured.deadLetters]);
      expect(Object.fromEntries(found.get(configured.events)!.config)).toMatchObject({
        "cleanup.policy": "delete",
        "retention.ms": "604800000",
        "max.message.bytes": "2097152",
        "message.timestamp.type": "CreateTime",
        "compression.type": "uncompressed",
        "min.insync.replicas": "1",
        "unclean.leader.election.enable": "false",
      });
      expect(Object.fromEntries(found.get(configured.deadLetters)!.config)).toMatchObject({
        "cleanup.policy": "compact,delete",
        "retention.ms": "2592000000",
        "max.message.bytes": "16777216",
      });

      expect(await ensureTopics(broker.admin, configured)).toEqual(
        created.map((topic) => ({ ...topic, created: false })),
      );
    });

    test("have their configs corrected and keep the operator's other configs", async ({ expect }) => {
      const configured = settings();
      await broker.topic(4, { "retention.ms": "1000", "segment.ms": "3600000" }, configured.events);
      await using _topics = broker.owning(configured.deadLetters);
      const [events] = await ensureTopics(broker.admin, configured);
      expect(events?.corrected.map(({ config }) => config)).toEqual([
        "retention.ms",
        "max.message.bytes",
        "compression.type",
      ]);
      // The broker applies a config change shortly after the controller acknowledges it.
      await expect
        .poll(() => configOf(configured.events))
        .toMatchObject({
          "retention.ms": "604800000",
          "max.message.bytes": "2097152",
          "compression.type": "uncompressed",
          "segment.ms": "3600000",
        });
      expect((await ensureTopics(broker.admin, configured))[0]?.corrected).toEqual([]);
    });

    test("keep every config whose change could delete records", async ({ expect }) => {
      const configured = settings();
      const events = {
        "retention.ms": "-1",
        "retention.bytes": "9000000000",
        "message.timestamp.type": "LogAppendTime",
      };
      const deadLetters = { "retention.ms": "31536000000", "cleanup.policy": "compact" };
      await broker.topic(4, events, configured.events);
      await broker.topic(2, deadLetters, configured.deadLetters);
      const ensured = await ensureTopics(broker.admin, configured);
      expect(ensured.map(({ deviations }) => deviations.map(({ config }) => config))).toEqual([
        ["message.timestamp.type", "retention.bytes"],
        ["cleanup.policy"],
      ]);
      // The last correction, so the broker has applied all of them.
      const applied = { "compression.type": "uncompressed" };
      await expect.poll(() => configOf(configured.deadLetters)).toMatchObject({ ...deadLetters, ...applied });
      expect(await configOf(configured.events)).toMatchObject({ ...events, ...applied });
      expect(await broker.admin.longestRetention(ensured[0]!)).toBe(Infinity);
      expect(await broker.admin.isCompacted(configured.deadLetters)).toBe(true);
    });

    test("get a shorter retention only if the operator sets it", async ({ expect }) => {
      const configured = settings({ eventsRetentionMs: 86_400_000 });
      await broker.topic(4, { "retention.ms": "-1" }, configured.events);
      await using _topics = broker.owning(configured.deadLetters);
      await ensureTopics(broker.admin, configured);
      await expect.poll(() => configOf(configured.events)).toMatchObject({ "retention.ms": "86400000" });
    });

    test("are neither created nor changed in verify mode", async ({ expect }) => {
      const configured = settings({ management: "verify", eventsRetentionMs: 86_400_000 });
      await broker.topic(4, {}, configured.events);
      await expect(ensureTopics(broker.admin, configured)).rejects.toThrow(
        `may not describe them: ${configured.deadLetters}.`,
      );
      await broker.topic(2, {}, configured.deadLetters);
      const before = await configOf(configured.events);
      const ensured = await ensureTopics(broker.admin, configured);
      expect(ensured).toMatchObject([{ corrected: [] }, { corrected: [] }]);
      expect(describeConfigs(ensured)).toContainEqual(
        expect.stringContaining("retention.ms=604800000 instead of 86400000"),
      );
      expect(await configOf(configured.events)).toEqual(before);
    });

    test("are diagnosed before and after they exist", async ({ expect }) => {
      const topics = settings();
      const config = loadConfig(["kafka", "deliveryTopics", "delivery", "workers"], {
        WEIR_KAFKA_BROKERS: broker.connection.brokers.join(),
        WEIR_KAFKA_CLIENT: broker.clientName,
      });
      const problems = async (changes: Partial<TopicsConfig>): Promise<readonly Finding[]> =>
        (await diagnoseKafka({ ...config, topics: { ...topics, ...changes } })).filter(
          ({ status }) => status === "problem",
        );
      expect(await problems({})).toEqual([]);
      expect(await broker.admin.hasTopic(topics.events)).toBe(false);
      await broker.topic(3, { "cleanup.policy": "compact", "retention.bytes": "1000000" }, topics.events);
      expect(await problems({})).toMatchObject([
        { remedy: expect.stringMatching(/^Set WEIR_TOPIC_EVENTS_PARTITIONS=3, or add .* --partitions 4`/) },
        { remedy: expect.stringContaining("cleanup.policy=delete") },
        {
          remedy: `Run \`kafka-configs.sh --bootstrap-server ${broker.connection.brokers[0]} --alter --topic ${topics.events} --add-config 'retention.bytes=-1'\`.`,
        },
      ]);
      expect(await problems({ replication: 3 })).toContainEqual(
        expect.objectContaining({ check: `Kafka replication of ${topics.events}` }),
      );
    });

    test("report all unrepairable mismatches together and stay unchanged", async ({ expect }) => {
      const configured = settings();
      await broker.topic(3, { "retention.ms": "1000", "cleanup.policy": "compact" }, configured.events);
      await broker.topic(5, {}, configured.deadLetters);
      const error = await ensureTopics(broker.admin, configured).catch((reason: unknown) => reason);
      expect(String(error)).toMatch(`${configured.events} has 3 partitions and 4 are configured`);
      expect(String(error)).toMatch(`${configured.events} has cleanup.policy=compact instead of delete`);
      expect(String(error)).toMatch(`${configured.deadLetters} has 5 partitions and 2 are configured`);
      const found = await broker.admin.describeTopics([configured.events]);
      expect(found.get(configured.events)?.config.get("retention.ms")).toBe("1000");
    });

    test("cannot have more replicas than there are brokers, and the error says so", async ({ expect }) => {
      await expect(ensureTopics(broker.admin, { ...settings(), replication: 3 })).rejects.toThrow(
        /only 1 broker/,
      );
    });
  });
}
