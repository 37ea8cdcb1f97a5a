/** @module-tag kafka */
import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { type Adapter } from "#event-log/kafka/adapter.ts";
import { type KafkaClient } from "#event-log/kafka/client.ts";
import { createConsumer } from "#event-log/kafka/consumer.ts";
import { adapter as kafkajs } from "#event-log/kafka/kafkajs/adapter.ts";
import { adapter as platformatic } from "#event-log/kafka/platformatic/adapter.ts";

import { consume } from "../support/event-log/consuming.ts";
import { textRecord } from "../support/event-log/harness.ts";
import { type Broker, brokerConnection, openBroker } from "../support/kafka/broker.ts";
import { type OwnBroker, startOwnBroker } from "../support/kafka/own-broker.ts";

const resources = new AsyncDisposableStack();
let own: OwnBroker;
beforeAll(async () => {
  own = resources.use(await startOwnBroker());
});
afterAll(() => resources.disposeAsync());

const soon = { timeout: 30_000, interval: 50 };

describe.each([
  ["kafkajs", kafkajs],
  ["platformatic", platformatic],
] as const)("%s: a consumer that is stuck", (name, adapter) => {
  let broker: Broker;
  beforeAll(async () => {
    broker = await openBroker(brokerConnection(own.address), name);
  });
  afterAll(() => broker[Symbol.asyncDispose]());

  async function publish(topic: string, ...values: readonly string[]): Promise<void> {
    const { connection, log, telemetry, client } = broker;
    const topics = [{ name: topic, maxMessageBytes: 1_048_576 }];
    await using producer = client.createProducer({ connection, topics, log, telemetry });
    for (const value of values)
      expect((await producer.publish(textRecord(topic, 0, value))).outcome).toBe("acknowledged");
  }

  function through(client: KafkaClient): Parameters<typeof consume>[0] {
    const { connection, log } = broker;
    return {
      eventLog: { createConsumer: (options) => client.createConsumer({ ...options, connection, log }) },
    };
  }

  /** Returns a client, and a function that waits for its watchdog to make three timeouts' worth of checks. */
  function observeWatchdog(): { readonly client: KafkaClient; readonly untilChecked: () => Promise<void> } {
    let checks = 0;
    const counting: Adapter = {
      ...adapter,
      openAdminSession(options) {
        const session = adapter.openAdminSession(options);
        return {
          ...session,
          logRanges(topic) {
            checks += 1;
            return session.logRanges(topic);
          },
        };
      },
    };
    return {
      client: { ...broker.client, createConsumer: (options) => createConsumer(counting, options) },
      async untilChecked() {
        const target = checks + 12;
        await expect.poll(() => checks, { ...soon, timeout: 45_000 }).toBeGreaterThan(target);
      },
    };
  }

  /** Counts the memberships that ended for the given reason. */
  const interruptions = (reason: RegExp): number =>
    broker.log.lines.filter(
      ([, message, fields]) =>
        message.startsWith("Consuming was interrupted") &&
        reason.test(String((fields as { error: Error }).error)),
    ).length;

  test("is replaced if it stops fetching while heartbeats succeed and the log has more records", async () => {
    const topic = await broker.topic(1);
    let members = 0;
    let stuck = 0;
    // The real client, except that one chosen member stops delivering what it fetches.
    const hanging: Adapter = {
      ...adapter,
      openMember(options) {
        members += 1;
        const number = members;
        const member = adapter.openMember({
          ...options,
          onFetched: (partition, fetched) => {
            if (number !== stuck) return options.onFetched(partition, fetched);
            member.pause(partition);
            return false;
          },
        });
        return member;
      },
    };
    const client: KafkaClient = {
      ...broker.client,
      createConsumer: (options) => createConsumer(hanging, options),
    };
    await publish(topic, "before");
    await using consuming = consume(through(client), topic, {}, { stuckMs: 4_000 });
    await expect.poll(() => consuming.values(), soon).toEqual(["before"]);
    // Waiting is not a stall while there is nothing to fetch.
    stuck = members;
    await publish(topic, "then");
    await expect.poll(() => consuming.values(), soon).toEqual(["before", "then"]);
    expect(members).toBe(stuck + 1);
    expect(interruptions(/nothing fetched at offset 1 for ([4-9]|\d{2,}) s/)).toBe(1);
    await publish(topic, "and on");
    await expect.poll(() => consuming.values(), soon).toEqual(["before", "then", "and on"]);
    expect(await broker.members(consuming.group)).toBe(1);
  }, 60_000);

  test("is not reported while the log has no more records", async () => {
    const topic = await broker.topic(1);
    await publish(topic, "only");
    const { client, untilChecked } = observeWatchdog();
    await using consuming = consume(through(client), topic, {}, { stuckMs: 5_000 });
    await expect.poll(() => consuming.values(), soon).toEqual(["only"]);
    const before = broker.log.lines.length;
    await untilChecked();
    const lines = broker.log.lines.slice(before).filter(([level]) => level === "warn");
    expect(lines).toEqual([]);
    expect(consuming.assigned).toHaveLength(1);
  }, 60_000);

  test("is not reported while an open transaction blocks the log", async () => {
    const topic = await broker.topic(1);
    await publish(topic, "before");
    const { client, untilChecked } = observeWatchdog();
    await using consuming = consume(through(client), topic, {}, { stuckMs: 5_000 });
    await expect.poll(() => consuming.values(), soon).toEqual(["before"]);
    const open = await broker.openTransaction(topic, "held");
    await publish(topic, "after");
    await untilChecked();
    expect(consuming.assigned).toHaveLength(1);
    const range = (await broker.admin.logRanges(topic)).get(0);
    expect(range).toMatchObject({ stable: 1n, end: 3n });
    await open.commit();
    await expect.poll(() => consuming.values(), soon).toEqual(["before", "held", "after"]);
    expect(consuming.assigned).toHaveLength(1);
  }, 60_000);

  test("is replaced without losing records if all responses, including heartbeats, are dropped", async () => {
    const topic = await broker.topic(1);
    await publish(topic, "before");
    await using consuming = consume(broker, topic, {}, { stuckMs: 3_000 });
    await expect.poll(() => consuming.values(), soon).toEqual(["before"]);
    own.proxy.mode = "swallow";
    await expect
      .poll(() => interruptions(/no heartbeat has succeeded|has been unresponsive/), soon)
      .toBeGreaterThan(0);
    own.proxy.mode = "pass";
    own.proxy.cut();
    await publish(topic, "after");
    await expect.poll(() => consuming.values(), { ...soon, timeout: 60_000 }).toEqual(["before", "after"]);
    await expect.poll(() => broker.members(consuming.group), soon).toBe(1);
  }, 120_000);
});
