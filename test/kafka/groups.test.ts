import { setTimeout as sleep } from "node:timers/promises";

import { Consumer as ForeignConsumer } from "@platformatic/kafka";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";

import { MEMBERSHIP } from "#event-log/kafka/adapter.ts";

import { type Broker, CLIENTS, openBroker, textRecord } from "./broker.ts";
import { consume } from "./consuming.ts";

// The contract for describing groups and moving their offsets, run for each client.

const soon = { timeout: 30_000, interval: 50 };

describe.each(CLIENTS)("with %s", (clientName) => {
  let broker: Broker;
  beforeAll(async () => {
    broker = await openBroker(undefined, clientName);
  });
  afterAll(() => broker[Symbol.asyncDispose]());

  async function publish(topic: string, partition: number, timestamps: readonly number[]): Promise<void> {
    const { connection, client, log, telemetry } = broker;
    const topics = [{ name: topic, maxMessageBytes: 1_048_576 }];
    await using producer = client.createProducer({ connection, topics, log, telemetry });
    for (const timestamp of timestamps)
      expect(
        await producer.publish({ ...textRecord(topic, partition, String(timestamp)), timestamp }),
      ).toMatchObject({ outcome: "acknowledged" });
  }

  test("offsets can be moved, even for a new group, and other partitions keep theirs", async () => {
    const topic = await broker.topic(3);
    const group = broker.name("group");
    expect(await broker.admin.groupMembers(group)).toEqual([]);
    const first = new Map([
      [0, 5n],
      [2, 9_007_199_254_740_993n],
    ]);
    expect(await broker.admin.moveOffsets(group, topic, first)).toBe(true);
    expect(await broker.admin.committedOffsets(group, topic)).toEqual(first);
    expect(await broker.admin.moveOffsets(group, topic, new Map([[0, 0n]]))).toBe(true);
    expect(await broker.admin.committedOffsets(group, topic)).toEqual(new Map([...first, [0, 0n]]));
    expect(await broker.admin.groupMembers(group)).toEqual([]);
  });

  test("offsets are not moved while the group has a member, and the member is listed", async () => {
    const topic = await broker.topic(1);
    await using consuming = consume(broker, topic);
    const { group, consumer } = consuming;
    await expect.poll(() => consumer.assignment.length, soon).toBe(1);
    const [member, ...others] = await broker.admin.groupMembers(group);
    expect(member).toEqual({ id: consumer.memberId, clientId: "weir-test", host: "/127.0.0.1" });
    expect(others).toEqual([]);
    expect(await broker.admin.moveOffsets(group, topic, new Map([[0, 0n]]))).toBe(false);
    expect(await broker.admin.committedOffsets(group, topic)).toEqual(new Map());
    await consuming.stop();
    expect(await broker.admin.groupMembers(group)).toEqual([]);
    expect(await broker.admin.moveOffsets(group, topic, new Map([[0, 0n]]))).toBe(true);
  });

  test("a consumer that stops at any point while joining leaves no member behind", async () => {
    // A leftover member must outlast the poll, and a slow join must not make a member give up leaving.
    const limits: Record<"sessionMs" | "rebalanceMs" | "leaveMs", number> = MEMBERSHIP;
    using _session = vi.spyOn(limits, "sessionMs", "get").mockReturnValue(120_000);
    using _rebalance = vi.spyOn(limits, "rebalanceMs", "get").mockReturnValue(120_000);
    using _leave = vi.spyOn(limits, "leaveMs", "get").mockReturnValue(20_000);
    const topic = await broker.topic(1);
    const group = broker.name("group");
    const delays = Array.from({ length: 9 }, (_, index) => () => sleep(index * 10));
    // On a slow machine, every delay ends before the first member reaches the broker.
    const untilListed = () =>
      vi.waitUntil(async () => (await broker.admin.groupMembers(group)).length > 0, { ...soon, interval: 5 });
    for (const wait of [...delays, untilListed]) {
      const members = [1, 2, 3].map(() => consume(broker, topic, {}, { group }));
      await wait();
      await Promise.all(members.map((member) => member.stop()));
      await expect.poll(() => broker.admin.groupMembers(group), soon).toEqual([]);
    }
  });

  test("a member using the KIP-848 protocol is listed and blocks moving offsets", async () => {
    const topic = await broker.topic(2);
    const group = broker.name("group");
    const foreign = new ForeignConsumer({
      clientId: "somebody",
      groupId: group,
      groupProtocol: "consumer",
      bootstrapBrokers: [...broker.connection.brokers],
    });
    const stream = await foreign.consume({ topics: [topic] });
    stream.on("error", () => {});
    try {
      const members = () => broker.admin.groupMembers(group);
      await expect.poll(members, soon).toMatchObject([{ clientId: "somebody", host: "/127.0.0.1" }]);
      expect(await broker.admin.moveOffsets(group, topic, new Map([[1, 0n]]))).toBe(false);
    } finally {
      await stream.close();
      await foreign.close(true);
    }
    await expect.poll(() => broker.admin.groupMembers(group), soon).toEqual([]);
    expect(await broker.admin.moveOffsets(group, topic, new Map([[1, 0n]]))).toBe(true);
  });

  test("offsets are found by timestamp, even behind an open transaction, but not after the last record", async () => {
    const topic = await broker.topic(2);
    const [first, second] = [1_700_000_000_000, 1_700_000_001_000];
    await publish(topic, 1, [first, second]);
    const at = (timestamp: number, partition = 1) => broker.admin.offsetAt({ topic, partition }, timestamp);
    expect(await at(0)).toBe(0n);
    expect(await at(first)).toBe(0n);
    expect(await at(first + 1)).toBe(1n);
    expect(await at(second + 1)).toBeUndefined();
    expect(await at(0, 0)).toBeUndefined();
    const [single, later] = [await broker.topic(1), Date.now() + 60_000];
    const transaction = await broker.openTransaction(single, "open");
    await publish(single, 0, [later]);
    expect(await broker.admin.offsetAt({ topic: single, partition: 0 }, later)).toBe(1n);
    await transaction.commit();
  });
});
