import { expect, test } from "vitest";

import { type ProduceSession } from "#kafka/adapter.ts";
import { type Producer } from "#kafka/ports.ts";
import { createProducer, type ProducerOptions } from "#kafka/producer/producer.ts";

import { silentLogger } from "../support/logger.ts";
import { createRecordingLogger } from "./broker.ts";

const NOT_LEADER = 6;
const NOT_ENOUGH_REPLICAS = 19;
const RECORD = { topic: "t", partition: 0, key: null, value: null, headers: [], timestamp: 0 };

function openProducer(session: ProduceSession, options: Partial<ProducerOptions> = {}): Producer {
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

// No broker gives way at will between appending and answering.
test.each([
  ["had appended it", 41n, "unknown"],
  ["had not", -1n, "refused"],
] as const)(
  "a record that a leader gave back when it gave way is on the log for all one knows if it %s",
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
    // What was answered is taken in first.
    setImmediate(() => caller.abort());
    expect(await result).toMatchObject({ outcome });
  },
);

test("publishing works again once a record is acknowledged, and not where none is left to try it with", async () => {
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
  const fails = ["warn", "Publishing fails and is tried again"];
  const logged = (): unknown[] => log.lines.map(([level, message]) => [level, message]);
  for (let tried = 0; tried < 2; tried += 1) {
    expect(await producer.publish(RECORD)).toMatchObject({ outcome: "refused", cause: "BROKER_AWAY" });
    await expect.poll(() => producer.unhealthyReason).toBeUndefined();
    expect(logged()).toEqual([fails]);
  }
  errorCode = 0;
  expect(await producer.publish(RECORD)).toMatchObject({ outcome: "acknowledged" });
  expect(logged()).toEqual([fails, ["info", "Publishing works again"]]);
});
