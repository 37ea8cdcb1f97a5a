import { expect, test } from "vitest";

import { type ProduceSession } from "#event-log/kafka/adapter.ts";
import { type Producer } from "#event-log/log.ts";
import { createProducer, type KafkaProducerOptions } from "#event-log/kafka/producer/producer.ts";

import { silentLogger } from "../support/logger.ts";
import { createRecordingLogger } from "../support/kafka/broker.ts";

const NOT_LEADER = 6;
const NOT_ENOUGH_REPLICAS = 19;
const RECORD = { topic: "t", partition: 0, key: null, value: null, headers: [], timestamp: 0 };

function openProducer(session: ProduceSession, options: Partial<KafkaProducerOptions> = {}): Producer {
  return createProducer(
    { openProduceSession: () => session },
    {
      connection: {
        brokers: ["broker:9092"],
        clientId: "test",
        tls: undefined,
        sasl: undefined,
        connectTimeoutMs: 1_000,
        requestTimeoutMs: 1_000,
      },
      topics: [{ name: "t", maxMessageBytes: 1_000 }],
      log: silentLogger,
      telemetry: { count: () => {}, record: () => {}, observe: () => ({ [Symbol.dispose]: () => {} }) },
      ...options,
    },
  );
}

// A real broker cannot be made to lose leadership exactly between appending and responding.
test.each([
  ["was appended", 41n, "unknown"],
  ["was not appended", -1n, "refused"],
] as const)(
  "after a leader change, the outcome of a record reflects that it %s",
  async (_, baseOffset, outcome) => {
    const responded = Promise.withResolvers<void>();
    const session: ProduceSession = {
      connect: async () => {},
      produceRequests: 1,
      async send() {
        responded.resolve();
        return { partitions: [{ partition: 0, errorCode: NOT_LEADER, baseOffset }], wasRetried: false };
      },
      destroy: () => {},
    };
    await using producer = openProducer(session);
    const caller = new AbortController();
    const result = producer.publish(RECORD, caller.signal);
    await responded.promise;
    // Let the producer process the response first.
    setImmediate(() => caller.abort());
    expect(await result).toMatchObject({ outcome });
  },
);

test("recovery is logged when a record is acknowledged, not when the queue merely empties", async () => {
  let errorCode = NOT_ENOUGH_REPLICAS;
  const session: ProduceSession = {
    connect: async () => {},
    produceRequests: 1,
    send: async () => ({
      partitions: [{ partition: 0, errorCode, baseOffset: errorCode === 0 ? 7n : -1n }],
      wasRetried: false,
    }),
    destroy: () => {},
  };
  const log = createRecordingLogger();
  await using producer = openProducer(session, { log, publishTimeoutMs: 200 });
  const fails = ["warn", "Publishing failed; retrying"];
  const logged = (): unknown[] => log.lines.map(([level, message]) => [level, message]);
  for (let tried = 0; tried < 2; tried += 1) {
    expect(await producer.publish(RECORD)).toMatchObject({ outcome: "refused", cause: "BROKER_AWAY" });
    await expect.poll(() => producer.unhealthyReason).toBeUndefined();
    expect(logged()).toEqual([fails]);
  }
  errorCode = 0;
  expect(await producer.publish(RECORD)).toMatchObject({ outcome: "acknowledged" });
  expect(logged()).toEqual([fails, ["info", "Publishing recovered"]]);
});

test.each([
  ["waits for a new leader", NOT_LEADER, "acknowledged"],
  ["is refused at once if replicas are missing", NOT_ENOUGH_REPLICAS, "refused"],
] as const)(
  "after more than a second of failed attempts, a new record %s",
  { tags: "slow" },
  async (_, failure, outcome) => {
    let errorCode: number = failure;
    let attempts = 0;
    const session: ProduceSession = {
      connect: async () => {},
      produceRequests: 1,
      async send() {
        attempts += 1;
        const partitions = [{ partition: 0, errorCode, baseOffset: errorCode === 0 ? 7n : -1n }];
        return { partitions, wasRetried: false };
      },
      destroy: () => {},
    };
    await using producer = openProducer(session);
    const first = producer.publish(RECORD);
    // The pauses before the fifth attempt add up to at least 1.2 s.
    await expect.poll(() => attempts, { timeout: 5_000 }).toBeGreaterThanOrEqual(5);
    const second = producer.publish(RECORD);
    errorCode = 0;
    expect(await Promise.all([first, second])).toMatchObject([{ outcome: "acknowledged" }, { outcome }]);
  },
);
