/** @module-tag kafka */
import { expect, test } from "vitest";

import { textRecord } from "../support/event-log/harness.ts";
import { brokerConnection, openBroker } from "../support/kafka/broker.ts";
import { startOwnBroker } from "../support/kafka/own-broker.ts";

test("each client reads past a record batch that compaction has emptied", async () => {
  // The default is 15 s between compactions.
  await using own = await startOwnBroker({ properties: () => ({ "log.cleaner.backoff.ms": "100" }) });
  const connection = brokerConnection(own.address);
  await using platformatic = await openBroker(connection, "platformatic");
  await using kafkajs = await openBroker(connection, "kafkajs");
  const topic = await platformatic.topic(1, {
    "cleanup.policy": "compact",
    "min.cleanable.dirty.ratio": "0.001",
    "segment.ms": "1000",
  });
  const { client, log, telemetry } = platformatic;
  const topics = [{ name: topic, maxMessageBytes: 1_048_576 }];
  // Compaction keeps each producer's last batch, even if it is empty.
  for (const [index, key] of ["same", "same", "other"].entries()) {
    await using producer = client.createProducer({ connection, topics, log, telemetry });
    const timestamp = Date.now() + index * 10_000;
    await producer.publish({ ...textRecord(topic, 0, key), key: Buffer.from(key), timestamp });
  }
  for (const { admin } of [platformatic, kafkajs]) {
    const read = () => admin.readFrom({ topic, partition: 0 }, 0n, 1);
    await expect.poll(read).toMatchObject({ next: 1n, records: [] });
  }
}, 180_000);
