/** @module-tag kafka */
import { expect, test } from "vitest";

import { MEMBERSHIP } from "#event-log/kafka/adapter.ts";

import { consume } from "../support/event-log/consuming.ts";
import { textRecord } from "../support/event-log/harness.ts";
import { brokerConnection, CLIENTS, openBroker } from "../support/kafka/broker.ts";

const soon = { timeout: 30_000 };

test.each(CLIENTS)(
  "%s keeps its membership and its other partitions while a handler outlasts the session timeout",
  async (name) => {
    await using broker = await openBroker(brokerConnection(), name);
    const { client, connection, log, telemetry } = broker;
    const topic = await broker.topic(2);
    const topics = [{ name: topic, maxMessageBytes: 1_048_576 }];
    await using producer = client.createProducer({ connection, topics, log, telemetry });
    let published = 0;
    async function publishToBoth(): Promise<void> {
      const records = [0, 1].map((partition) => textRecord(topic, partition, String(published)));
      const results = await Promise.all(records.map((record) => producer.publish(record)));
      expect(results.map(({ outcome }) => outcome)).toEqual(["acknowledged", "acknowledged"]);
      published += 1;
    }

    await publishToBoth();
    const finish = Promise.withResolvers<void>();
    await using consuming = consume(broker, topic, {
      records: ({ partition }) => (partition === 0 ? finish.promise : Promise.resolve()),
    });
    await expect.poll(() => consuming.values(1).length, soon).toBe(1);
    const until = performance.now() + MEMBERSHIP.sessionMs + MEMBERSHIP.heartbeatMs;
    while (performance.now() < until) {
      await publishToBoth();
      await expect.poll(() => consuming.values(1).length, soon).toBe(published);
    }
    finish.resolve();
    await expect.poll(() => consuming.values(0).length, soon).toBe(published);
    expect(consuming.assigned).toHaveLength(2);
    expect(consuming.revoked).toEqual([]);
  },
  60_000,
);
