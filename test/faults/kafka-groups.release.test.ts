/** @module-tag kafka */
import { afterAll, beforeAll, expect, test } from "vitest";

import { type Producer } from "#event-log/log.ts";

import { consume, type Consuming } from "../support/event-log/consuming.ts";
import { textRecord } from "../support/event-log/harness.ts";
import { type Broker, brokerConnection, CLIENTS, openBroker } from "../support/kafka/broker.ts";
import { type Cluster, openCluster } from "../support/kafka/cluster-fixture.ts";
import { startControlledCluster } from "../support/kafka/own-broker.ts";
import { openRawClient, PREFERRED_ELECTIONS, type RawClient } from "../support/kafka/raw-client.ts";

// Each test runs both client libraries at once, because they share the cluster's faults.

/** The manual's promise: how soon after Kafka has moved a hung broker's partitions Weir stores again. */
const RESUME_MS = 30_000;
const OFFSETS = "__consumer_offsets";

const resources = new AsyncDisposableStack();
let cluster: Cluster;
let raw: RawClient;
const brokers: Broker[] = [];

beforeAll(async () => {
  const settings = {
    ...PREFERRED_ELECTIONS,
    // One broker coordinates all groups, and never compacts their offsets.
    "offsets.topic.num.partitions": "1",
    "offsets.topic.segment.bytes": String(2 ** 30),
  };
  const { nodes } = resources.use(await startControlledCluster(settings));
  cluster = resources.use(openCluster(nodes));
  raw = resources.use(openRawClient(cluster));
  const connection = brokerConnection(nodes.map(({ address }) => address).join());
  for (const name of CLIENTS) brokers.push(resources.use(await openBroker(connection, name)));
  await raw.coordinator("any");
  await raw.reassign(OFFSETS, [[1, 2, 3]]);
}, 180_000);
afterAll(() => resources.disposeAsync());

interface Client {
  readonly broker: Broker;
  readonly topic: string;
  readonly group: string;
  readonly producer: Producer;
}

/** For each library, creates a topic that broker 1 leads, and publishes "first" to it. */
function openClients(stack: AsyncDisposableStack): Promise<Client[]> {
  return Promise.all(
    brokers.map(async (broker) => {
      const topic = broker.name("topic");
      await cluster.topic(topic, [[1, 2, 3]]);
      const topics = [{ name: topic, maxMessageBytes: 1_048_576 }];
      const producer = stack.use(broker.eventLog.createProducer({ topics, telemetry: broker.telemetry }));
      const client = { broker, topic, producer, group: broker.name("group") };
      await publish(client, "first");
      return client;
    }),
  );
}

async function publish({ broker, producer, topic }: Client, value: string): Promise<void> {
  const result = await producer.publish(textRecord(topic, 0, value));
  expect.soft(result, broker.clientName).toMatchObject({ outcome: "acknowledged" });
}

function startConsuming(stack: AsyncDisposableStack, clients: readonly Client[]): Consuming[] {
  return clients.map(({ broker, topic, group }) => stack.use(consume(broker, topic, {}, { group })));
}

async function expectConsumed(
  consumers: readonly Consuming[],
  value: string,
  timeout: number,
): Promise<void> {
  const waiting = () => CLIENTS.filter((_, index) => !consumers[index]!.values().includes(value));
  await expect.poll(waiting, { timeout, interval: 250 }).toEqual([]);
}

test("a member waits for a rebalance that outlasts the request timeout and the session", async () => {
  await using stack = new AsyncDisposableStack();
  const clients = await openClients(stack);
  const before = brokers.map(({ log }) => log.lines.length);
  for (const { group } of clients) await raw.addSilentMember(group, 20_000);
  await expectConsumed(startConsuming(stack, clients), "first", 50_000);
  const lines = brokers.flatMap(({ log }, index) => log.lines.slice(before[index]));
  expect(lines.filter(([level]) => level === "warn")).toEqual([]);
}, 90_000);

test("a member gets past a coordinator that hangs during its join, and an idle producer past a hung leader", async () => {
  await using stack = new AsyncDisposableStack();
  const clients = await openClients(stack);
  for (const { group } of clients) await raw.addSilentMember(group, 10_000);
  const consumers = startConsuming(stack, clients);
  for (const { broker, group } of clients)
    await expect.poll(() => broker.members(group), { timeout: 9_000 }).toBe(2);
  const hung = cluster.nodes[0]!;
  using _frozen = hung.freeze();
  await cluster.untilReplaced(hung, OFFSETS);
  await expectConsumed(consumers, "first", RESUME_MS);
  await Promise.all(clients.map((client) => publish(client, "second")));
  await expectConsumed(consumers, "second", RESUME_MS);
}, 120_000);

test("a member joins again after its coordinator has moved to a broker that takes seconds to load the offsets", async () => {
  await raw.reassign(OFFSETS, [[1, 2, 3]]);
  await using stack = new AsyncDisposableStack();
  const clients = await openClients(stack);
  await raw.commitRepeatedly("filler", clients[0]!.topic, 1_500_000);
  const consumers = startConsuming(stack, clients);
  await expectConsumed(consumers, "first", 30_000);
  await raw.reassign(OFFSETS, [[2, 3, 1]]);
  // The new coordinator admits a member only when it has finished loading.
  await raw.addSilentMember("probe", 10_000);
  await Promise.all(clients.map((client) => publish(client, "second")));
  await expectConsumed(consumers, "second", 40_000);
}, 180_000);
