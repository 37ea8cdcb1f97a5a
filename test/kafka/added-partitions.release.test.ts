/** @module-tag kafka */
import { test } from "vitest";

import { consume } from "../support/event-log/consuming.ts";
import { brokerConnection, CLIENTS, openBroker } from "../support/kafka/broker.ts";

const soon = { timeout: 50_000, interval: 50 };

test.concurrent.for(CLIENTS)(
  "%s: a running producer, admin and consumer group use partitions that are added",
  { timeout: 90_000 },
  async (client, { expect }) => {
    await using broker = await openBroker(brokerConnection(), client);
    const { admin, connection, log, telemetry } = broker;
    const topic = await broker.topic(2);
    const topics = [{ name: topic, maxMessageBytes: 1_048_576 }];
    await using producer = broker.client.createProducer({ connection, topics, log, telemetry });
    const publish = async (partition: number): Promise<string> => {
      const value = Buffer.from(`on ${partition}`);
      const record = { topic, partition, key: null, value, headers: [], timestamp: Date.now() };
      return (await producer.publish(record)).outcome;
    };
    await using reader = broker.client.createAdmin({ connection, log });
    await using one = consume(broker, topic);
    await using other = consume(broker, topic, {}, { group: one.group });
    const assigned = (): number[] => [one, other].map(({ consumer }) => consumer.assignment.length);
    await expect.poll(assigned, soon).toEqual([1, 1]);
    expect(await publish(0)).toBe("acknowledged");
    expect(await reader.readAt({ topic, partition: 0 }, 0n)).toBeDefined();

    await broker.addPartitions(topic, 4);
    expect([await publish(2), await publish(3)]).toEqual(["acknowledged", "acknowledged"]);
    expect(String((await reader.readAt({ topic, partition: 3 }, 0n))?.value)).toBe("on 3");
    expect((await admin.logRanges(topic)).get(3)).toMatchObject({ start: 0n, end: 1n });

    const values = (): string[] => [...new Set([...one.values(), ...other.values()])].toSorted();
    await expect.poll(values, soon).toEqual(["on 0", "on 2", "on 3"]);
    await expect.poll(assigned, soon).toEqual([2, 2]);
  },
);
