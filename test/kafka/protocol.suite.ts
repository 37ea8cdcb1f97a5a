import { Consumer as ForeignConsumer } from "@platformatic/kafka";
import { describe, test } from "vitest";

import { type Producer, type PublishResult } from "#event-log/log.ts";

import { consume } from "../support/event-log/consuming.ts";
import { publishAll, textRecord } from "../support/event-log/harness.ts";
import { type Broker, readAll } from "../support/kafka/broker.ts";

/** States how a client handles what only Kafka has: transactions, other clients, and the broker's own checks. */
export function describeKafkaProtocol(broker: Broker): void {
  const openProducer = (name: string): Producer =>
    broker.eventLog.createProducer({
      topics: [{ name, maxMessageBytes: 1_048_576 }],
      telemetry: broker.telemetry,
      publishTimeoutMs: 30_000,
    });

  describe("a Kafka client", { concurrent: broker.isConcurrent }, () => {
    test("skips control records and aborted transactions", async ({ expect }) => {
      const topic = await broker.topic(1);
      const aborted = ["b", "c", "d", "e"].map((letter) => ["abort", letter.repeat(900)] as const);
      await broker.transactions(topic, [["commit", "a"], ...aborted, ["commit", "f"]]);
      // Fetches this small sometimes contain only aborted records.
      await using consuming = consume(broker, topic, {}, { topic: { name: topic, maxMessageBytes: 1_000 } });
      await expect.poll(() => consuming.values()).toEqual(["a", "f"]);
      await publishAll(broker, [textRecord(topic, 0, "1")]);
      await expect.poll(() => consuming.values()).toEqual(["a", "f", "1"]);
      expect(consuming.assigned).toHaveLength(1);
    });

    test("skips overlapping aborted transactions, whichever ended first", async ({ expect }) => {
      const topic = await broker.topic(1);
      const first = await broker.openTransaction(topic, "first");
      const second = await broker.openTransaction(topic, "second");
      await second.abort();
      await first.abort();
      await publishAll(broker, [textRecord(topic, 0, "1")]);
      await using consuming = consume(broker, topic);
      await expect.poll(() => consuming.values().at(-1)).toBe("1");
      expect(consuming.values()).toEqual(["1"]);
      expect(await broker.admin.readAt({ topic, partition: 0 }, 1n)).toBeUndefined();
    });

    test("reads records that another producer compressed with gzip", async ({ expect }) => {
      const topic = await broker.topic(1);
      await broker.gzip(topic, ["x", "y"]);
      await using consuming = consume(broker, topic);
      await expect.poll(() => consuming.values()).toEqual(["x", "y"]);
    });

    test("fails only the record that the broker rejects and publishes the rest of its batch", async ({
      expect,
    }) => {
      const topic = await broker.topic(1);
      await using producer = openProducer(topic);
      const later = { ...textRecord(topic, 0, "later"), timestamp: Date.now() + 2 * 3_600_000 };
      const [before, rejected, after] = await Promise.all([
        producer.publish(textRecord(topic, 0, "before")),
        producer.publish(later),
        producer.publish(textRecord(topic, 0, "after")),
      ]);
      expect(rejected).toMatchObject({ outcome: "refused", cause: "REJECTED" });
      expect(rejected).toHaveProperty("detail", expect.stringMatching("INVALID_TIMESTAMP"));
      expect([before, after]).toMatchObject([{ position: { offset: 0n } }, { position: { offset: 1n } }]);
      expect((await readAll(broker, topic)).get(0)).toEqual(["before", "after"]);
    });

    test("reports when and why the broker rejects every record, and when it recovers", async ({ expect }) => {
      const topic = await broker.topic(1, { "message.timestamp.before.max.ms": "100" });
      await using producer = openProducer(topic);
      const publish = (): Promise<PublishResult> =>
        producer.publish({ ...textRecord(topic, 0, "a"), timestamp: Date.now() - 5_000 });
      const linesOf = (level: string): unknown[] =>
        broker.log.lines.filter(
          ([each, , fields]) => each === level && (fields as { topic?: string })?.topic === topic,
        );
      expect(producer.unhealthyReason).toMatch("is not connected yet");
      for (const _ of [1, 2]) {
        const rejected = await publish();
        expect(rejected).toMatchObject({ outcome: "refused", cause: "REJECTED" });
        expect(rejected).toHaveProperty(
          "detail",
          expect.stringMatching(/INVALID_TIMESTAMP: the broker's clock/),
        );
        expect(producer.unhealthyReason).toMatch(
          /INVALID_TIMESTAMP: the broker's clock and this server's clock \(.+Z\)/,
        );
      }
      expect(linesOf("warn")).toEqual([
        [
          "warn",
          "Kafka is rejecting every record",
          { topic, reason: expect.stringMatching("clock") as string },
        ],
      ]);
      // A record with a bad timestamp of its own says nothing about the broker's health.
      await broker.admin.changeTopic(topic, { "message.timestamp.before.max.ms": "3600000" });
      await expect.poll(publish).toMatchObject({ outcome: "acknowledged" });
      const old = { ...textRecord(topic, 0, "old"), timestamp: Date.now() - 2 * 3_600_000 };
      expect(await producer.publish(old)).toMatchObject({ outcome: "refused", cause: "REJECTED" });
      expect(producer.unhealthyReason).toBeUndefined();
      expect(linesOf("info")).toContainEqual(["info", "Kafka is accepting records again", { topic }]);
      expect(linesOf("warn")).toHaveLength(1);
    });

    test("fails to read behind an open transaction until it ends, and does not call the record missing", async ({
      expect,
    }) => {
      const topic = await broker.topic(1);
      await publishAll(broker, [textRecord(topic, 0, "before")]);
      const transaction = await broker.openTransaction(topic, "within");
      await publishAll(broker, [
        { ...textRecord(topic, 0, "after"), key: Buffer.from("k"), timestamp: Date.now() },
      ]);
      const at = { topic, partition: 0 };
      expect(await broker.admin.readAt(at, 0n)).toMatchObject({ value: Buffer.from("before") });
      await expect(broker.admin.readAt(at, 2n)).rejects.toThrow(
        "a transaction is open at or before offset 2",
      );
      const search = () => broker.admin.findByKey(at, Buffer.from("k"), { since: 0, maxRecords: 100 });
      await expect(search()).rejects.toThrow("a transaction is open");
      await transaction.commit();
      expect(await broker.admin.readAt(at, 2n)).toMatchObject({ value: Buffer.from("after") });
      expect(await search()).toMatchObject({ offset: 2n });
      expect(await broker.admin.readAt(at, 4n)).toBeUndefined();
    });

    test("reads no record in an aborted transaction or at a control record", async ({ expect }) => {
      const topic = await broker.topic(1);
      await broker.transactions(topic, [
        ["abort", "0"],
        ["commit", "2"],
      ]);
      const read = (offset: bigint) => broker.admin.readAt({ topic, partition: 0 }, offset);
      for (const offset of [0n, 1n, 4n]) expect(await read(offset)).toBeUndefined();
      expect(String((await read(2n))?.value)).toBe("2");
    });

    test("finds offsets by timestamp behind an open transaction", async ({ expect }) => {
      const [single, later] = [await broker.topic(1), Date.now() + 60_000];
      const transaction = await broker.openTransaction(single, "open");
      await publishAll(broker, [{ ...textRecord(single, 0, "later"), timestamp: later }]);
      expect(await broker.admin.offsetAt({ topic: single, partition: 0 }, later)).toBe(1n);
      await transaction.commit();
    });

    test("lists a member that uses the KIP-848 protocol, which blocks moving offsets", async ({ expect }) => {
      const topic = await broker.topic(2);
      const group = broker.name("group");
      const foreign = new ForeignConsumer({
        clientId: "somebody",
        groupId: group,
        groupProtocol: "consumer",
        bootstrapBrokers: [...broker.connection.brokers],
      });
      const stream = await foreign.consume({ topics: [topic] });
      stream.on("error", () => {});
      try {
        const members = () => broker.admin.groupMembers(group);
        await expect.poll(members).toMatchObject([{ clientId: "somebody", host: "/127.0.0.1" }]);
        expect(await broker.admin.moveOffsets(group, topic, new Map([[1, 0n]]))).toBe(false);
      } finally {
        await stream.close();
        await foreign.close(true);
      }
      await expect.poll(() => broker.admin.groupMembers(group)).toEqual([]);
      expect(await broker.admin.moveOffsets(group, topic, new Map([[1, 0n]]))).toBe(true);
    });

    test("waits until the leader of a new partition is ready", async ({ expect }) => {
      // Metadata names a leader shortly before it starts serving requests.
      for (let made = 0; made < 20; made += 1)
        expect((await broker.admin.logRanges(await broker.topic(1))).get(0)?.topicId).toMatch(
          /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/,
        );
    });
  });
}
