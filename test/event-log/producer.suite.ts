import { describe, test } from "vitest";

import { type EventLog, type Producer, type ProducerOptions, type PublishResult } from "#event-log/log.ts";

import { CLOSED_ADDRESS } from "../support/closed-address.ts";
import { type LogHarness, textRecord, uniqueName } from "../support/event-log/harness.ts";

/** States how records are published. */
export function describeProducer(harness: LogHarness): void {
  const { admin } = harness.eventLog;

  function open(
    topic: string,
    options: Partial<ProducerOptions> = {},
    eventLog: EventLog = harness.eventLog,
  ): Producer {
    return eventLog.createProducer({
      topics: [{ name: topic, maxMessageBytes: 1_048_576 }],
      telemetry: harness.telemetry,
      publishTimeoutMs: 30_000,
      ...options,
    });
  }

  /** Wraps the telemetry to observe each batch just before it is sent. */
  function watchBatches(look: (records: number) => void): ProducerOptions["telemetry"] {
    return {
      ...harness.telemetry,
      record(name, labels, value) {
        if (name === "weir.publish.batch.size") look(value);
        harness.telemetry.record(name, labels, value);
      },
    };
  }

  /** Reads all values of a topic, by partition. */
  async function readAll(topic: string): Promise<ReadonlyMap<number, readonly string[]>> {
    const values = new Map<number, string[]>();
    for (const [partition, { start, end }] of await admin.logRanges(topic)) {
      values.set(partition, []);
      for (let offset = start; offset < end;) {
        const { records, next } = (await admin.readFrom({ topic, partition }, offset, 1_048_576))!;
        values.get(partition)!.push(...records.map(({ value }) => String(value)));
        offset = next;
      }
    }
    return values;
  }

  function offsetOf(result: PublishResult): bigint {
    if (result.outcome !== "acknowledged") throw new Error(`${result.outcome}: ${result.detail}`);
    return result.position.offset;
  }

  describe("a producer", { concurrent: harness.isConcurrent }, () => {
    test("acknowledges every record once, at its own offset, in order per partition", async ({ expect }) => {
      const topic = await harness.topic(4);
      await using producer = open(topic, { queueRecords: 20_000 });
      const wanted = Array.from({ length: 5_000 }, (_, index) => ({
        partition: index % 4,
        value: `value ${index}`,
      }));
      const results = await Promise.all(
        wanted.map(({ partition, value }) => producer.publish(textRecord(topic, partition, value))),
      );

      const log = await readAll(topic);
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

    test("batches concurrent records into few requests", async ({ expect }) => {
      const topic = await harness.topic(3);
      const sizes: number[] = [];
      await using producer = open(topic, {
        telemetry: watchBatches((size) => sizes.push(size)),
      });
      // A log may reject the first batch for a new topic, and a resent batch would be counted twice.
      for (const partition of [0, 1, 2]) await producer.publish(textRecord(topic, partition, "first"));
      sizes.length = 0;
      await Promise.all(
        Array.from({ length: 900 }, (_, i) => producer.publish(textRecord(topic, i % 3, `${i}`))),
      );
      expect(sizes.reduce((sum, size) => sum + size)).toBe(900);
      expect(sizes.length).toBeLessThanOrEqual(3);
    });

    test("rejects records while the log is unreachable, and says why", async ({ expect }) => {
      await using unreachable = await harness.openUnreachable();
      await using producer = open("anything", { publishTimeoutMs: 3_000 }, unreachable);
      expect(producer.unhealthyReason).toMatch(
        new RegExp(`^(PostgreSQL|Kafka at ${CLOSED_ADDRESS}) is not connected yet$`),
      );
      const waited = await producer.publish(textRecord("anything", 0, "first"));
      expect(waited).toMatchObject({ outcome: "refused", cause: "BROKER_AWAY" });
      await expect.poll(() => producer.unhealthyReason).toMatch(/ECONNREFUSED/);
      // A synchronous result shows that the record was never queued.
      const result = producer.offer(textRecord("anything", 0, "second"));
      expect(result).toMatchObject({ outcome: "refused", cause: "BROKER_AWAY" });
      expect(result).toHaveProperty("detail", expect.stringMatching(/ECONNREFUSED/));
    });

    test("rejects a record for a missing topic before the publish timeout, and recovers once the topic exists", async ({
      expect,
    }) => {
      const topic = uniqueName("missing");
      // Longer than the test may run, so the rejection cannot come from this timeout.
      await using producer = open(topic, { publishTimeoutMs: 600_000 });
      await producer.ready;
      const result = await producer.publish(textRecord(topic, 0, "early"));
      expect(result).toMatchObject({ outcome: "refused", cause: "TOPIC_MISSING" });

      await harness.topic(1, { name: topic });
      // It retries after a backoff of up to one second.
      await expect.poll(() => producer.unhealthyReason).toBeUndefined();
      expect(offsetOf(await producer.publish(textRecord(topic, 0, "late")))).toBe(0n);
      expect(await readAll(topic)).toEqual(new Map([[0, ["late"]]]));
    });

    test("rejects a record for a missing partition and publishes to the others", async ({ expect }) => {
      const topic = await harness.topic(1);
      await using producer = open(topic);
      const [wrong, right] = await Promise.all([
        producer.publish(textRecord(topic, 1, "wrong")),
        producer.publish(textRecord(topic, 0, "right")),
      ]);
      expect(wrong).toMatchObject({ outcome: "refused", cause: "TOPIC_MISSING" });
      expect(offsetOf(right)).toBe(0n);
    });

    test("limits its queue by record count and by size", async ({ expect }) => {
      const topic = await harness.topic(1);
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

    test("rejects a record above its own limit, and publishes the others", async ({ expect }) => {
      const topic = await harness.topic(1);
      await using producer = open(topic, { topics: [{ name: topic, maxMessageBytes: 20_000 }] });
      const [first, huge, last] = await Promise.all(
        [15_000, 30_000, 15_000].map((size) => producer.publish(textRecord(topic, 0, ".".repeat(size)))),
      );
      expect(huge).toMatchObject({ outcome: "refused", cause: "TOO_LARGE", isRecordSpecific: true });
      expect([offsetOf(first!), offsetOf(last!)]).toEqual([0n, 1n]);
    });

    // oxlint-disable-next-line vitest/no-conditional-tests -- a skipped test would mean that the machine lacks something
    if (harness.hasTopicLimits)
      test("rejects only the oversized records, by its own limit and by the topic's", async ({ expect }) => {
        const topic = await harness.topic(2, { maxMessageBytes: 10_000 });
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
        const log = await readAll(topic);
        expect(log.get(0)?.map((value) => value[0])).toEqual(["1", "2", "4", "5"]);
      });

    test("cancels a record when its signal is aborted, and reports whether it may be in the log", async ({
      expect,
    }) => {
      const topic = await harness.topic(1);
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
      expect((await readAll(topic)).get(0)).toEqual(["sent", "next"]);
    });

    test("finishes records in flight on close and rejects new ones", async ({ expect }) => {
      const topic = await harness.topic(1);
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

    test("closes at its deadline and fails the remaining records", async ({ expect }) => {
      await using unreachable = await harness.openUnreachable();
      const producer = open("anything", {}, unreachable);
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
}
