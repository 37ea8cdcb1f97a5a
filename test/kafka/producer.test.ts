import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { type ProducerOptions } from "#event-log/kafka/producer/producer.ts";
import { type Producer, type PublishResult } from "#event-log/log.ts";

import { type Broker, brokerConnection, CLIENTS, openBroker, readAll, textRecord } from "./broker.ts";

describe.each(CLIENTS)("%s", (name) => {
  let broker: Broker;
  beforeAll(async () => {
    broker = await openBroker(brokerConnection(), name);
  });
  afterAll(() => broker[Symbol.asyncDispose]());

  function open(topic: string, options: Partial<ProducerOptions> = {}): Producer {
    return broker.client.createProducer({
      connection: broker.connection,
      topics: [{ name: topic, maxMessageBytes: 1_048_576 }],
      log: broker.log,
      telemetry: broker.telemetry,
      publishTimeoutMs: 30_000,
      ...options,
    });
  }

  /** Wraps the telemetry to observe each batch just before it is sent. */
  function watchBatches(look: (records: number) => void): ProducerOptions["telemetry"] {
    return {
      ...broker.telemetry,
      record(name, labels, value) {
        if (name === "weir.publish.batch.size") look(value);
        broker.telemetry.record(name, labels, value);
      },
    };
  }

  function offsetOf(result: PublishResult): bigint {
    if (result.outcome !== "acknowledged") throw new Error(`${result.outcome}: ${result.detail}`);
    return result.position.offset;
  }

  describe("a producer", () => {
    test("acknowledges every record once, at its own offset, in order per partition", async () => {
      const topic = await broker.topic(4);
      await using producer = open(topic, { queueRecords: 20_000 });
      const wanted = Array.from({ length: 5_000 }, (_, index) => ({
        partition: index % 4,
        value: `value ${index}`,
      }));
      const results = await Promise.all(
        wanted.map(({ partition, value }) => producer.publish(textRecord(topic, partition, value))),
      );

      const log = await readAll(broker, topic);
      expect(
        wanted.map(({ partition }, index) => log.get(partition)?.[Number(offsetOf(results[index]!))]),
      ).toEqual(wanted.map(({ value }) => value));
      expect([...log.values()].flat()).toHaveLength(5_000);
      for (const [partition, values] of log) {
        expect(values).toEqual(
          wanted.filter((each) => each.partition === partition).map(({ value }) => value),
        );
      }
      expect(producer.queued).toEqual({ records: 0, bytes: 0 });
    });

    test("batches concurrent records into few requests", async () => {
      const topic = await broker.topic(3);
      const sizes: number[] = [];
      await using producer = open(topic, {
        telemetry: watchBatches((size) => sizes.push(size)),
      });
      // A broker may reject the first batch for a new topic, and a resent batch would be counted twice.
      for (const partition of [0, 1, 2]) await producer.publish(textRecord(topic, partition, "first"));
      sizes.length = 0;
      await Promise.all(
        Array.from({ length: 900 }, (_, i) => producer.publish(textRecord(topic, i % 3, `${i}`))),
      );
      expect(sizes.reduce((sum, size) => sum + size)).toBe(900);
      expect(sizes.length).toBeLessThanOrEqual(3);
    });

    test("rejects records while no broker is reachable, and names the broker", async () => {
      await using producer = open("anything", {
        connection: brokerConnection("127.0.0.1:1"),
        publishTimeoutMs: 3_000,
      });
      expect(producer.unhealthyReason).toMatch("127.0.0.1:1");
      const waited = await producer.publish(textRecord("anything", 0, "first"));
      expect(waited).toMatchObject({ outcome: "refused", cause: "BROKER_AWAY" });
      await expect.poll(() => producer.unhealthyReason).toMatch(/ECONNREFUSED/);
      // A synchronous result shows that the record was never queued.
      const result = producer.offer(textRecord("anything", 0, "second"));
      expect(result).toMatchObject({ outcome: "refused", cause: "BROKER_AWAY" });
      expect(result).toHaveProperty("detail", expect.stringMatching(/ECONNREFUSED/));
    });

    test("rejects a record for a missing topic before the publish timeout, and recovers once the topic exists", async () => {
      const topic = broker.name("missing");
      // Longer than the test may run, so the rejection cannot come from this timeout.
      await using producer = open(topic, { publishTimeoutMs: 600_000 });
      await producer.ready;
      const result = await producer.publish(textRecord(topic, 0, "early"));
      expect(result).toMatchObject({ outcome: "refused", cause: "TOPIC_MISSING" });

      await broker.topic(1, {}, topic);
      // It retries after a backoff of up to one second.
      await expect.poll(() => producer.unhealthyReason).toBeUndefined();
      expect(offsetOf(await producer.publish(textRecord(topic, 0, "late")))).toBe(0n);
      expect(await readAll(broker, topic)).toEqual(new Map([[0, ["late"]]]));
    });

    test("rejects a record for a missing partition and publishes to the others", async () => {
      const topic = await broker.topic(1);
      await using producer = open(topic);
      const [wrong, right] = await Promise.all([
        producer.publish(textRecord(topic, 1, "wrong")),
        producer.publish(textRecord(topic, 0, "right")),
      ]);
      expect(wrong).toMatchObject({ outcome: "refused", cause: "TOPIC_MISSING" });
      expect(offsetOf(right)).toBe(0n);
    });

    test("limits its queue by record count and by size", async () => {
      const topic = await broker.topic(1);
      await using few = open(topic, { queueRecords: 10 });
      await using small = open(topic, { queueBytes: 5_000 });
      for (const producer of [few, small]) {
        const results = await Promise.all(
          Array.from({ length: 30 }, (_, index) =>
            producer.publish(textRecord(topic, 0, `${index}`.padEnd(450))),
          ),
        );
        const outcomes = results.map(({ outcome }) => outcome);
        expect(outcomes).toEqual([...Array(10).fill("acknowledged"), ...Array(20).fill("refused")]);
        expect(results[29]).toMatchObject({ cause: "QUEUE_FULL" });
        expect(producer.queued).toEqual({ records: 0, bytes: 0 });
      }
    });

    test("rejects only the oversized records, by its own limit and by the broker's", async () => {
      const topic = await broker.topic(2, { "max.message.bytes": "10000" });
      await using producer = open(topic, { topics: [{ name: topic, maxMessageBytes: 20_000 }] });
      const [huge, ...results] = await Promise.all(
        [30_000, 4_000, 4_000, 15_000, 4_000, 10].map((size, index) =>
          producer.publish(textRecord(topic, 0, `${index}`.padEnd(size, "."))),
        ),
      );
      expect(huge).toMatchObject({
        outcome: "refused",
        cause: "TOO_LARGE",
        detail: expect.stringMatching("20000"),
      });
      const broken = results[2];
      expect(broken).toMatchObject({ outcome: "refused", cause: "TOO_LARGE" });
      expect(results.filter((result) => result !== broken).map(offsetOf)).toEqual([0n, 1n, 2n, 3n]);
      const log = await readAll(broker, topic);
      expect(log.get(0)?.map((value) => value[0])).toEqual(["1", "2", "4", "5"]);
    });

    test("fails only the record that the broker rejects and publishes the rest of its batch", async () => {
      const topic = await broker.topic(1);
      await using producer = open(topic);
      const later = { ...textRecord(topic, 0, "later"), timestamp: Date.now() + 2 * 3_600_000 };
      const [before, rejected, after] = await Promise.all([
        producer.publish(textRecord(topic, 0, "before")),
        producer.publish(later),
        producer.publish(textRecord(topic, 0, "after")),
      ]);
      expect(rejected).toMatchObject({ outcome: "refused", cause: "REJECTED" });
      expect(rejected).toHaveProperty("detail", expect.stringMatching("INVALID_TIMESTAMP"));
      expect([before, after].map((result) => offsetOf(result))).toEqual([0n, 1n]);
      expect((await readAll(broker, topic)).get(0)).toEqual(["before", "after"]);
    });

    test("reports when and why the broker rejects every record, and when it recovers", async () => {
      const topic = await broker.topic(1, { "message.timestamp.before.max.ms": "100" });
      await using producer = open(topic);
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

    test("cancels a record when its signal is aborted, and reports whether it may be in the log", async () => {
      const topic = await broker.topic(1);
      await using producer = open(topic);
      await producer.ready;
      const done = new AbortController();
      done.abort();
      expect(await producer.publish(textRecord(topic, 0, "never"), done.signal)).toMatchObject({
        cause: "CANCELLED",
      });

      const queued = new AbortController();
      const result = producer.publish(textRecord(topic, 0, "queued"), queued.signal);
      queued.abort();
      expect(await result).toMatchObject({ outcome: "refused", cause: "CANCELLED" });

      const sent = new AbortController();
      await using watched = open(topic, { telemetry: watchBatches(() => sent.abort()) });
      await watched.ready;
      expect(await watched.publish(textRecord(topic, 0, "sent"), sent.signal)).toMatchObject({
        outcome: "unknown",
      });
      expect(offsetOf(await watched.publish(textRecord(topic, 0, "next")))).toBe(1n);
      expect((await readAll(broker, topic)).get(0)).toEqual(["sent", "next"]);
    });

    test("finishes records in flight on close and rejects new ones", async () => {
      const topic = await broker.topic(1);
      const producer = open(topic);
      await producer.ready;
      const results = Array.from({ length: 500 }, (_, index) =>
        producer.publish(textRecord(topic, 0, `${index}`)),
      );
      await producer.close(10_000);
      expect((await Promise.all(results)).map(offsetOf)).toEqual(
        Array.from({ length: 500 }, (_, i) => BigInt(i)),
      );
      expect(await producer.publish(textRecord(topic, 0, "late"))).toMatchObject({
        outcome: "refused",
        cause: "CLOSED",
      });
    });

    test("closes at its deadline and fails the remaining records", async () => {
      const producer = open("anything", { connection: brokerConnection("127.0.0.1:1") });
      const results = Array.from({ length: 3 }, (_, index) =>
        producer.publish(textRecord("anything", 0, `${index}`)),
      );
      await producer.close(50);
      for (const result of await Promise.all(results)) {
        expect(result).toMatchObject({
          outcome: "refused",
          cause: expect.stringMatching(/CLOSED|BROKER_AWAY/),
        });
      }
      expect(producer.queued).toEqual({ records: 0, bytes: 0 });
    });
  });
});
