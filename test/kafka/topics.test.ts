import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { ensureTopics, type TopicSettings } from "#kafka/admin/topics.ts";

import { type Broker, brokerConnection, CLIENTS, openBroker } from "./broker.ts";

describe.each(CLIENTS)("%s", (name) => {
  let broker: Broker;
  beforeAll(async () => {
    broker = await openBroker(brokerConnection(), name);
  });
  afterAll(() => broker[Symbol.asyncDispose]());

  function settings(): TopicSettings {
    const name = broker.name("topics");
    return {
      replication: undefined,
      events: name,
      eventsPartitions: 4,
      eventsRetentionMs: 7 * 86_400_000,
      deadLetters: `${name}.dlq`,
      deadLettersPartitions: 2,
      deadLettersRetentionMs: 30 * 86_400_000,
    };
  }

  describe("the topics", () => {
    test("are created as defined, and a second run changes nothing", async () => {
      const configured = settings();
      await using _topics = broker.owning(configured.events, configured.deadLetters);
      const created = await ensureTopics(broker.admin, configured);
      expect(created).toMatchObject([
        { name: configured.events, partitions: 4, replication: 1, created: true, drifted: [] },
        { name: configured.deadLetters, partitions: 2, replication: 1, created: true, drifted: [] },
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

    test("can be created by several processes at once", async () => {
      const configured = settings();
      await using _topics = broker.owning(configured.events, configured.deadLetters);
      const results = await Promise.all([1, 2, 3].map(() => ensureTopics(broker.admin, configured)));
      for (const result of results) expect(result.map(({ partitions }) => partitions)).toEqual([4, 2]);
    });

    test("have drifted configs corrected and keep the operator's other configs", async () => {
      const configured = settings();
      await using _topics = broker.owning(configured.events, configured.deadLetters);
      await ensureTopics(broker.admin, configured);
      await broker.admin.changeTopic(configured.events, { "retention.ms": "1000", "segment.ms": "3600000" });
      // The broker applies a config change shortly after the controller acknowledges it.
      const configOf = async (key: string): Promise<string | undefined> =>
        (await broker.admin.describeTopics([configured.events])).get(configured.events)?.config.get(key);
      await expect.poll(() => configOf("retention.ms")).toBe("1000");

      const [events, deadLetters] = await ensureTopics(broker.admin, configured);
      expect(events?.drifted).toEqual(["retention.ms"]);
      expect(deadLetters?.drifted).toEqual([]);
      await expect.poll(() => configOf("retention.ms")).toBe("604800000");
      expect(await configOf("segment.ms")).toBe("3600000");
      expect((await ensureTopics(broker.admin, configured))[0]?.drifted).toEqual([]);
    });

    test("report all unrepairable mismatches together and stay unchanged", async () => {
      const configured = settings();
      await broker.topic(3, { "retention.ms": "1000" }, configured.events);
      await broker.topic(5, {}, configured.deadLetters);
      const error = await ensureTopics(broker.admin, configured).catch((reason: unknown) => reason);
      expect(String(error)).toMatch(`${configured.events} has 3 partitions and 4 are configured`);
      expect(String(error)).toMatch(`${configured.deadLetters} has 5 partitions and 2 are configured`);
      const found = await broker.admin.describeTopics([configured.events]);
      expect(found.get(configured.events)?.config.get("retention.ms")).toBe("1000");
    });

    test("cannot have more replicas than there are brokers, and the error says so", async () => {
      await expect(ensureTopics(broker.admin, { ...settings(), replication: 3 })).rejects.toThrow(
        /replication/i,
      );
    });
  });

  describe("the probe", () => {
    test("returns undefined when healthy, and otherwise the reason", async () => {
      const topic = await broker.topic(1);
      expect(await broker.admin.probe([topic])).toBeUndefined();
      expect(await broker.admin.probe([topic, broker.name("missing")])).toMatch(/not host/);
      expect(await broker.admin.probe([topic])).toBeUndefined();
      await using unreachable = broker.client.createAdmin({
        connection: brokerConnection("127.0.0.1:1"),
        log: broker.log,
      });
      expect(await unreachable.probe([topic])).toMatch(/127\.0\.0\.1:1/);
    });
  });
});
