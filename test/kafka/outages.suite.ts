import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";

import { type KafkaClientName } from "#event-log/kafka/client.ts";
import { type KafkaProducerOptions } from "#event-log/kafka/producer/producer.ts";
import { type Producer, type PublishResult } from "#event-log/log.ts";

import { consume } from "../support/event-log/consuming.ts";
import { textRecord } from "../support/event-log/harness.ts";
import { type Broker, brokerConnection, openBroker, readAll } from "../support/kafka/broker.ts";
import { type OwnBroker, startOwnBroker } from "../support/kafka/own-broker.ts";

/** How many records each partition gets while the broker is killed and restarted. */
const RECORDS = 80;

/** Starts a broker before the file's tests, repairs its proxy after each, and stops it after the last. */
export function useOwnBroker(): () => OwnBroker {
  let own: OwnBroker;
  beforeAll(async () => {
    own = await startOwnBroker();
  });
  afterAll(() => own[Symbol.asyncDispose]());
  afterEach(() => {
    own.proxy.mode = "pass";
  });
  return () => own;
}

/** States how a client behaves while its broker fails. */
export function describeOutages(name: KafkaClientName, ownBroker: () => OwnBroker): void {
  let own: OwnBroker;
  let broker: Broker;
  beforeAll(async () => {
    own = ownBroker();
    broker = await openBroker(brokerConnection(own.address), name);
  });
  afterAll(() => broker[Symbol.asyncDispose]());

  /** Opens a producer and publishes once to each partition, so that its next request is a Produce request. */
  async function open(topic: string, options: Partial<KafkaProducerOptions> = {}): Promise<Producer> {
    const { connection, log, telemetry } = broker;
    const topics = [{ name: topic, maxMessageBytes: 1_048_576 }];
    const producer = broker.client.createProducer({
      connection,
      topics,
      log,
      telemetry,
      publishTimeoutMs: 30_000,
      ...options,
    });
    const { partitions } = (await broker.admin.describeTopics([topic])).get(topic)!;
    for (let partition = 0; partition < partitions; partition += 1) {
      expect((await producer.publish(textRecord(topic, partition, "first"))).outcome).toBe("acknowledged");
    }
    return producer;
  }

  const seconds = { timeout: 30_000 };

  describe("a producer whose broker fails", () => {
    test("resends a batch whose acknowledgement was lost, without duplicating it", async () => {
      const topic = await broker.topic(2);
      await using producer = await open(topic);
      own.proxy.mode = "swallow";
      const lost = own.proxy.withheld();
      const early = Array.from({ length: 10 }, (_, index) =>
        producer.publish(textRecord(topic, index % 2, `${index}`)),
      );
      await lost;
      const late = Array.from({ length: 10 }, (_, index) =>
        producer.publish(textRecord(topic, index % 2, `${10 + index}`)),
      );
      own.proxy.mode = "refuse";
      own.proxy.cut();
      await expect.poll(() => producer.unhealthyReason, seconds).toMatch(/ECONNRESET|closed/i);
      own.proxy.mode = "pass";
      const results = await Promise.all([...early, ...late]);

      expect(results.map(({ outcome }) => outcome)).toEqual(Array(20).fill("acknowledged"));
      expect(
        results.map((result) => (result.outcome === "acknowledged" ? Number(result.position.offset) : -1)),
      ).toEqual(Array.from({ length: 20 }, (_, index) => 1 + Math.floor(index / 2)));
      const log = await readAll(broker, topic);
      expect([0, 1].flatMap((partition) => log.get(partition) ?? [])).toEqual(
        [0, 1].flatMap((partition) => [
          "first",
          ...Array.from({ length: 10 }, (_, index) => `${index * 2 + partition}`),
        ]),
      );
    });

    test("reports an unknown outcome if the acknowledgement times out, and continues in order", async () => {
      const topic = await broker.topic(1);
      await using producer = await open(topic, { publishTimeoutMs: 4_000 });
      own.proxy.mode = "swallow";
      const lost = own.proxy.withheld();
      const result = producer.publish(textRecord(topic, 0, "sent"));
      await lost;
      expect(await result).toMatchObject({
        outcome: "unknown",
        detail: expect.stringContaining("not acknowledged within 4000 ms"),
      });
      own.proxy.mode = "pass";
      await expect.poll(() => producer.unhealthyReason, seconds).toBeUndefined();
      expect(await producer.publish(textRecord(topic, 0, "next"))).toMatchObject({ outcome: "acknowledged" });
      expect((await readAll(broker, topic)).get(0)).toEqual(["first", "sent", "next"]);
    });

    test("rejects records while the broker is unavailable, publishes none of them, and recovers", async () => {
      const topic = await broker.topic(1);
      await using producer = await open(topic, { publishTimeoutMs: 4_000 });
      own.proxy.mode = "refuse";
      own.proxy.cut();
      const waiting = producer.publish(textRecord(topic, 0, "waiting"));
      await expect.poll(() => producer.unhealthyReason, seconds).toMatch(/Kafka at .* cannot be reached/);
      // A synchronous result shows that the record was never queued.
      expect(producer.offer(textRecord(topic, 0, "refused"))).toMatchObject({
        outcome: "refused",
        cause: "BROKER_AWAY",
      });
      // It may have been written to a connection that the client did not yet know was closed.
      expect((await waiting).outcome).toMatch(/refused|unknown/);

      own.proxy.mode = "pass";
      await expect.poll(() => producer.unhealthyReason, seconds).toBeUndefined();
      expect(await producer.publish(textRecord(topic, 0, "next"))).toMatchObject({ outcome: "acknowledged" });
      expect((await readAll(broker, topic)).get(0)).toEqual(["first", "next"]);
    });

    test("keeps queued records through a short outage", async () => {
      const topic = await broker.topic(1);
      await using producer = await open(topic);
      own.proxy.mode = "refuse";
      own.proxy.cut();
      const results = ["a", "b", "c"].map((value) => producer.publish(textRecord(topic, 0, value)));
      await expect.poll(() => producer.unhealthyReason, seconds).toBeDefined();
      own.proxy.mode = "pass";
      for (const result of await Promise.all(results)) expect(result.outcome).toBe("acknowledged");
      expect((await readAll(broker, topic)).get(0)).toEqual(["first", "a", "b", "c"]);
    });

    test("times out records if the broker hangs, and recovers", async () => {
      const topic = await broker.topic(1);
      await using producer = await open(topic, { publishTimeoutMs: 4_000 });
      own.proxy.mode = "stall";
      const [first, second] = await Promise.all(
        ["a", "b"].map((value) => producer.publish(textRecord(topic, 0, value))),
      );
      expect(first).toMatchObject({
        outcome: "unknown",
        detail: expect.stringContaining("not acknowledged within 4000 ms"),
      });
      expect(second?.outcome).toMatch(/unknown|refused/);
      own.proxy.mode = "pass";
      own.proxy.cut();
      await expect.poll(() => producer.unhealthyReason, seconds).toBeUndefined();
      expect(await producer.publish(textRecord(topic, 0, "next"))).toMatchObject({ outcome: "acknowledged" });
      expect((await readAll(broker, topic)).get(0)?.at(-1)).toBe("next");
    });
  });

  describe("a broker that is killed under load", { timeout: 90_000 }, () => {
    test("loses no acknowledged record, preserves order, and delivers everything to the consumer", async () => {
      const topic = await broker.topic(3);
      const next = new Map<number, bigint>();
      const seen = new Map<number, string[]>([0, 1, 2].map((partition) => [partition, []]));
      await using consuming = consume(broker, topic, {
        assigned: async ({ partition }, log) => next.get(partition) ?? log.start,
        async records({ partition }, records) {
          const expected = next.get(partition) ?? 0n;
          if (records[0]!.offset !== expected)
            throw new Error(`offset ${records[0]!.offset}, not ${expected}`);
          seen.get(partition)!.push(...records.map(({ value }) => String(value)));
          next.set(partition, records.at(-1)!.offset + 1n);
        },
      });
      await using producer = await open(topic, { publishTimeoutMs: 8_000 });
      const tries: { readonly partition: number; readonly value: string; result?: PublishResult }[] = [];
      const half = Promise.withResolvers<void>();

      async function client(partition: number): Promise<void> {
        for (let record = 0; record < RECORDS; record += 1) {
          for (let attempt = 0; ; attempt += 1) {
            const each: (typeof tries)[number] = { partition, value: `${record}.${attempt}` };
            tries.push(each);
            each.result = await producer.publish(textRecord(topic, partition, each.value));
            if (each.result.outcome === "acknowledged") break;
            await expect.poll(() => producer.unhealthyReason, seconds).toBeUndefined();
          }
          if (record === RECORDS / 2) half.resolve();
        }
      }

      const clients = Promise.all([0, 1, 2].map(client));
      await half.promise;
      await own.kill();
      await own.start();
      await clients;

      const log = await readAll(broker, topic);
      for (const partition of [0, 1, 2]) {
        const values = log.get(partition)!;
        const mine = tries.filter((each) => each.partition === partition);
        const acknowledged = mine.flatMap(({ value, result }) =>
          result?.outcome === "acknowledged" ? [{ value, offset: Number(result.position.offset) }] : [],
        );
        expect(acknowledged).toHaveLength(RECORDS);
        expect(values[0]).toBe("first");
        expect(acknowledged.map(({ offset }) => values[offset])).toEqual(
          acknowledged.map(({ value }) => value),
        );
        expect(acknowledged.map(({ offset }) => offset)).toEqual(
          acknowledged.map(({ offset }) => offset).toSorted((a, b) => a - b),
        );
        const refused = mine.filter(({ result }) => result?.outcome === "refused").map(({ value }) => value);
        expect(values.filter((value) => refused.includes(value))).toEqual([]);
        const unknown = mine.filter(({ result }) => result?.outcome === "unknown");
        expect(values.length).toBeLessThanOrEqual(1 + RECORDS + unknown.length);
        await expect.poll(() => seen.get(partition)!.length, seconds).toBe(values.length);
        expect(seen.get(partition)).toEqual(values);
      }
      await expect.poll(() => consuming.consumer.unhealthyReason, seconds).toBeUndefined();
    });
  });
}
