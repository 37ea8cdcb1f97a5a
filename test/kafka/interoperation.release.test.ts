/** @module-tag kafka */
import {
  Base,
  Consumer,
  type CompressionAlgorithmValue,
  NumericMap,
  Producer as ForeignProducer,
} from "@platformatic/kafka";
import { fetchV17, produceV11 } from "@platformatic/kafka/apis";
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { asReceived } from "#core/testing/record-message.ts";
import { type KafkaClientName } from "#event-log/kafka/client.ts";
import { openProduceSession } from "#event-log/kafka/platformatic/produce-session.ts";
import { type OutgoingRecord, type Producer } from "#event-log/log.ts";

import { consume } from "../support/event-log/consuming.ts";
import { textRecord } from "../support/event-log/harness.ts";
import { type Broker, brokerConnection, CLIENTS, openBroker } from "../support/kafka/broker.ts";

const resources = new AsyncDisposableStack();
const brokers = {} as Record<KafkaClientName, Broker>;
beforeAll(async () => {
  for (const name of CLIENTS) {
    brokers[name] = resources.use(await openBroker(brokerConnection(), name));
  }
});
afterAll(() => resources.disposeAsync());

const seconds = { timeout: 30_000 };

function open(broker: Broker, topic: string, compression: "none" | "gzip" | "zstd" = "none"): Producer {
  const { connection, log, telemetry } = broker;
  const topics = [{ name: topic, maxMessageBytes: 1_048_576 }];
  return broker.client.createProducer({ connection, topics, log, telemetry, compression });
}

/** Records of every shape: keys, values and headers that are missing, empty, repeated or not UTF-8. */
function shapes(topic: string): readonly OutgoingRecord[] {
  const bytes = Uint8Array.from({ length: 256 }, (_, index) => index);
  const base = { topic, partition: 0, key: null, value: null, headers: [], timestamp: 600_000_000_000 };
  return [
    base,
    { ...base, key: new Uint8Array(), value: new Uint8Array() },
    { ...base, key: bytes.subarray(100), value: bytes, timestamp: 1_600_000_000_001 },
    {
      ...base,
      headers: [
        ["a", bytes],
        ["b", null],
        ["a", new Uint8Array()],
        ["é", Uint8Array.of(1)],
        ["text", "größe 😀"],
        ["a", null],
      ],
    },
    // Replayed records can have timestamps this far apart within one batch.
    ...[0, 1, 2 ** 30, 2 ** 31 - 1, 2 ** 31, 2 ** 32, 2 ** 32 + 1, 2 ** 39].flatMap((apart) => [
      { ...base, timestamp: base.timestamp + apart },
      { ...base, timestamp: base.timestamp - apart },
    ]),
    ...Array.from({ length: 200 }, (_, index) => ({
      ...base,
      value: Buffer.from(`value ${index} `.repeat(20)),
    })),
  ];
}

/** Normalizes a record so that results from different clients can be compared. */
function plain({ key, value, headers, timestamp }: OutgoingRecord): unknown {
  const list = (part: Uint8Array | null): number[] | null => part && [...part];
  return {
    key: list(key),
    value: list(value),
    headers: asReceived({ headers }).headers.map(([name, part]) => [name, list(part)]),
    timestamp,
  };
}

const pairs = CLIENTS.flatMap((writer) => CLIENTS.map((reader) => ({ writer, reader })));

describe.each(pairs)("$reader reads what $writer wrote", ({ writer, reader }) => {
  test.for(["none", "gzip", "zstd"] as const)("with %s compression", async (compression) => {
    const [from, to] = [brokers[writer], brokers[reader]];
    const topic = await from.topic(1, { "compression.type": "producer", "retention.ms": "-1" });
    await using producer = open(from, topic, compression);
    const records = shapes(topic);
    const results = await Promise.all(records.map((record) => producer.publish(record)));
    expect(results.filter(({ outcome }) => outcome !== "acknowledged")).toEqual([]);
    await using consuming = consume(to, topic);
    await expect.poll(() => consuming.batches.flat().length, seconds).toBe(records.length);
    expect(consuming.batches.flat().map(plain)).toEqual(records.map(plain));
    expect(await codecs(topic)).toEqual([{ none: 0, gzip: 1, zstd: 4 }[compression]]);
  });
});

test.each(CLIENTS)(
  "the broker decompresses batches from %s if the topic is configured like Weir's",
  async (name) => {
    const broker = brokers[name];
    const topic = await broker.topic(1, { "compression.type": "uncompressed" });
    await using producer = open(broker, topic, "zstd");
    const results = await Promise.all(shapes(topic).map((record) => producer.publish(record)));
    expect(results.every(({ outcome }) => outcome === "acknowledged")).toBe(true);
    expect(await codecs(topic)).toEqual([0]);
  },
);

test("both clients report the same topic id", async () => {
  const topic = await brokers.kafkajs.topic(1);
  const [one, other] = await Promise.all(CLIENTS.map((name) => brokers[name].admin.logRanges(topic)));
  expect(one!.get(0)!.topicId).toBe(other!.get(0)!.topicId);
});

/** The distinct compression codecs of a topic's batches. */
async function codecs(topic: string): Promise<readonly number[]> {
  const batches = await readBatches(topic);
  return [...new Set(batches.map(({ attributes }) => attributes & 7))];
}

/** The raw record batches of the topic's only partition. */
async function readBatches(
  topic: string,
): Promise<readonly { attributes: number; producerId: bigint; producerEpoch: number }[]> {
  const client = new Base({ clientId: "test", bootstrapBrokers: [...brokerConnection().brokers] });
  const { topics, brokers: nodes } = await client.metadata({ topics: [topic] });
  const { id, partitions } = topics.get(topic)!;
  const connection = await client.connections.get(nodes.get(partitions[0]!.leader)!);
  const partition = {
    partition: 0,
    fetchOffset: 0n,
    currentLeaderEpoch: -1,
    lastFetchedEpoch: -1,
    partitionMaxBytes: 1e7,
  };
  const response = await fetchV17.api.async(
    connection,
    100,
    1,
    1e7,
    0,
    0,
    -1,
    [{ topicId: id, partitions: [partition] }],
    [],
    "",
  );
  await client.close();
  return response.responses.flatMap((each) => each.partitions.flatMap(({ records }) => records ?? []));
}

/** Writes a record as a third-party producer might. */
async function writeForeign(
  topic: string,
  value: string,
  compression: CompressionAlgorithmValue,
): Promise<void> {
  const producer = new ForeignProducer({
    clientId: "test",
    bootstrapBrokers: [...brokerConnection().brokers],
  });
  await producer.send({ messages: [{ topic, partition: 0, value: Buffer.from(value) }], compression });
  await producer.close();
}

test.each(CLIENTS)("%s reads all four codecs, as a producer and as the broker write them", async (name) => {
  const broker = brokers[name];
  // Long enough for several Snappy chunks and LZ4 blocks.
  const value = Array.from({ length: 40_000 }, (_, index) => index).join();
  const codecs = ["gzip", "snappy", "lz4", "zstd"] as const;
  const topic = await broker.topic(1, { "compression.type": "producer" });
  for (const codec of codecs) await writeForeign(topic, value, codec);
  await using consuming = consume(broker, topic);
  await expect
    .poll(() => consuming.values().map((each) => each === value), seconds)
    .toEqual(codecs.map(() => true));
  for (const codec of codecs) {
    const recompressed = await broker.topic(1, { "compression.type": codec });
    await writeForeign(recompressed, value, "none");
    const record = await broker.admin.readAt({ topic: recompressed, partition: 0 }, 0n);
    expect({ codec, isIntact: Buffer.from(value).equals(record!.value!) }).toEqual({ codec, isIntact: true });
  }
});

test.each(CLIENTS)(
  "%s reads a batch with more records than a function call accepts arguments",
  async (name) => {
    const broker = brokers[name];
    const topic = await broker.topic(1, { "max.message.bytes": "4194304" });
    const count = 300_000;
    const session = openProduceSession({ ...broker, topic, compression: "none" });
    await session.connect();
    const record = { topic, partition: 0, key: null, value: null, headers: [], timestamp: Date.now() };
    const { partitions } = await session.send(Array<OutgoingRecord>(count).fill(record));
    session.destroy();
    expect(partitions).toMatchObject([{ errorCode: 0 }]);
    await using consuming = consume(broker, topic);
    const delivered = (): number => consuming.batches.reduce((sum, { length }) => sum + length, 0);
    await expect.poll(delivered, { timeout: 120_000 }).toBe(count);
  },
  180_000,
);

describe("a group whose members run different clients", () => {
  test.for([
    ["kafkajs", "platformatic"],
    ["platformatic", "kafkajs"],
  ] as const)("started by %s and joined by %s shares the partitions", async ([begins, joins]) => {
    const topic = await brokers[begins].topic(4);
    await using producer = open(brokers[begins], topic);
    const group = brokers[begins].name("group");
    await using first = consume(brokers[begins], topic, {}, { group });
    await expect.poll(() => first.consumer.assignment.length, seconds).toBe(4);
    {
      await using second = consume(brokers[joins], topic, {}, { group });
      await expect.poll(() => second.consumer.assignment.length, seconds).toBe(2);
      await expect.poll(() => first.consumer.assignment.length, seconds).toBe(2);
      for (const partition of [0, 1, 2, 3]) await producer.publish(textRecord(topic, partition, "shared"));
      await expect.poll(() => first.values().length, seconds).toBe(2);
      await expect.poll(() => second.values().length, seconds).toBe(2);
      expect([first.consumer.unhealthyReason, second.consumer.unhealthyReason]).toEqual([
        undefined,
        undefined,
      ]);
    }
    await expect.poll(() => first.consumer.assignment.length, seconds).toBe(4);
    expect(await brokers[joins].admin.committedOffsets(group, topic)).toEqual(
      new Map([0, 1, 2, 3].map((partition) => [partition, 1n])),
    );
  });

  test.each(CLIENTS)(
    "is not joined by %s if it uses another assignor; the consumer reports why and waits",
    async (name) => {
      const broker = brokers[name];
      const topic = await broker.topic(1);
      const groupId = broker.name("group");
      const foreign = new Consumer({
        clientId: "test",
        bootstrapBrokers: [...broker.connection.brokers],
        groupId,
      });
      foreign.topics.track(topic);
      await foreign.joinGroup();
      await using consuming = consume(broker, topic, {}, { group: groupId });
      await expect
        .poll(() => consuming.consumer.unhealthyReason, seconds)
        .toMatch(/members that do not use RoundRobinAssigner.*WEIR_PERSIST_GROUP/);
      await foreign.close();
      await expect.poll(() => consuming.consumer.assignment.length, seconds).toBe(1);
      await expect.poll(() => consuming.consumer.unhealthyReason, seconds).toBeUndefined();
    },
  );
});

test.each(CLIENTS)("%s gets a new producer id after an out-of-order sequence error", async (name) => {
  const broker = brokers[name];
  const topic = await broker.topic(1);
  await using producer = open(broker, topic);
  expect(await producer.publish(textRecord(topic, 0, "first"))).toMatchObject({ outcome: "acknowledged" });
  const { producerId, producerEpoch } = (await readBatches(topic))[0]!;
  await writeAs(topic, { producerId, producerEpoch }, 1, ["intruder", "intruder", "intruder"]);

  const next = await Promise.all(["b", "c"].map((value) => producer.publish(textRecord(topic, 0, value))));
  expect(next).toMatchObject([
    { outcome: "acknowledged", position: { offset: 4n } },
    { outcome: "acknowledged", position: { offset: 5n } },
  ]);
  const ids = (await readBatches(topic)).map((batch) => batch.producerId);
  expect(ids.slice(0, 2)).toEqual([producerId, producerId]);
  expect(ids.slice(2)).not.toContain(producerId);
  expect(
    broker.log.lines.some(([, , fields]) => JSON.stringify(fields).includes("OUT_OF_ORDER_SEQUENCE_NUMBER")),
  ).toBe(true);
});

/** Writes under another producer's id, starting at the given sequence number. */
async function writeAs(
  topic: string,
  id: { readonly producerId: bigint; readonly producerEpoch: number },
  sequence: number,
  texts: readonly string[],
): Promise<void> {
  const client = new Base({ clientId: "test", bootstrapBrokers: [...brokerConnection().brokers] });
  const { topics, brokers: nodes } = await client.metadata({ topics: [topic] });
  const connection = await client.connections.get(nodes.get(topics.get(topic)!.partitions[0]!.leader)!);
  const records = texts.map((text) => ({
    topic,
    partition: 0,
    value: Buffer.from(text),
    headers: new Map<Buffer, Buffer>(),
  }));
  const sequences = new NumericMap([[`${topic}:0`, sequence]]);
  await produceV11.api.async(connection, -1, 5_000, records, { ...id, sequences });
  await client.close();
}
