/** @module-tag kafka */
import { expect, test, vi } from "vitest";

import { encodeRecord } from "#event-log/record.ts";
import { listLossPeriods } from "#postgres/accounting/loss-periods.ts";
import { listSeenPartitions } from "#postgres/consumers/log-partitions.ts";

import { createTestDatabase } from "../../support/database.ts";
import { brokerConnection, openBroker } from "../../support/kafka/broker.ts";
import { openCluster } from "../../support/kafka/cluster-fixture.ts";
import { startAddedBroker, startOwnBroker } from "../../support/kafka/own-broker.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { sql } from "../../support/server/poison.ts";
import { startWeir } from "../../support/weir.ts";
import { accepted } from "../../support/workers/fixture.ts";
import { operate, patiently } from "./fixture.ts";
import { runWatch } from "./truncation.suite.ts";

/** Named after what replica B writes while it leads. In all but the first, replica A has 6 records that B lacks. */
const PARTITIONS = { intact: 0, nothing: 1, beforeLook: 2, afterLook: 3, beforeRestart: 4 };
const { intact, nothing, beforeLook, afterLook, beforeRestart } = PARTITIONS;
const ALL = Object.values(PARTITIONS);

test("if two replicas lead in turn without each other's records, both losses are reported, and no other election is", async () => {
  await using stack = new AsyncDisposableStack();
  const controller = stack.use(await startOwnBroker());
  const add = async (id: number) => stack.use(await startAddedBroker(controller, id));
  const [a, b] = await Promise.all([add(2), add(3)]);
  const cluster = stack.use(openCluster([controller, a, b]));
  const db = stack.use(openDatabase(stack.use(await createTestDatabase()).url));
  const broker = stack.use(await openBroker(brokerConnection(controller.address), "platformatic"));
  const { admin, telemetry } = broker;
  const [topic, group] = [broker.name("events"), broker.name("group")];
  await cluster.topic(
    topic,
    ALL.map(() => [2, 3]),
  );
  const unsafe = { "min.insync.replicas": "1", "unclean.leader.election.enable": "true" };
  await admin.changeTopic(topic, unsafe);
  await cluster.untilKnown(topic, unsafe);
  const ranges = () => vi.waitFor(() => admin.logRanges(topic), patiently);

  async function publish(count: number, partitions: readonly number[]): Promise<void> {
    await ranges();
    const topics = [{ name: topic, maxMessageBytes: 100_000 }];
    await using producer = broker.eventLog.createProducer({ topics, telemetry, publishTimeoutMs: 60_000 });
    const records = partitions.flatMap((partition) =>
      Array.from({ length: count }, () => ({ ...encodeRecord(accepted(), topic, ALL.length), partition })),
    );
    await Promise.all(records.map((record) => producer.publish(record)));
  }

  /** Watches the log until every leader has been checked, and returns the losses so far. */
  async function look() {
    await using _watch = runWatch({ ...broker, db, group, topic });
    await vi.waitUntil(async () => {
      const seen = await listSeenPartitions(db, topic);
      return [...(await ranges())].every(([partition, { end, leaderEpoch }]) => {
        const leader = seen.get(partition)?.leader;
        return leader?.end === end && leader.epoch === leaderEpoch;
      });
    }, patiently);
    const periods = await listLossPeriods(db, { topic, isLogGone: false }, new AbortController().signal);
    return periods.flatMap(({ offsets }) => offsets);
  }
  const lost = (count: bigint) => (partition: number) => ({ partition, from: 3n, to: 9n, count });

  await look();
  await publish(3, ALL);
  await b.stop();
  const diverging = [nothing, beforeLook, afterLook, beforeRestart];
  await publish(6, diverging);
  expect(await look()).toEqual([]);

  await a.stop();
  await b.start();
  await publish(3, [beforeRestart]);
  expect(await look()).toEqual(diverging.map(lost(6n)));

  // This election loses nothing. In most partitions, it ends an epoch that has no records.
  await b.stop();
  await b.start();
  await publish(3, [beforeLook]);
  await look();
  await publish(3, [afterLook]);
  expect(await look()).toEqual(diverging.map(lost(6n)));

  await b.stop();
  await a.start();
  const both = [lost(6n)(nothing), ...[beforeLook, afterLook, beforeRestart].map(lost(9n))];
  expect(await look()).toEqual(both);

  // Nor does a handover to a replica that has caught up, after an epoch with records or without.
  await b.start();
  await cluster.untilInSync(topic);
  await publish(2, [intact, afterLook]);
  await look();
  await a.stop();
  await cluster.untilReplaced(a, topic, controller);
  expect(await look()).toEqual(both);
}, 240_000);

test("the watermark moves after an election if only the maintain worker's client can read epochs", async () => {
  await using own = await startOwnBroker();
  await using weir = await startWeir({ brokers: own.address, env: { WEIR_KAFKA_CLIENT: "platformatic" } });
  await using db = openDatabase(weir.databaseUrl);
  const { publish, untilStored, losses, show } = operate(weir);
  const epoch = async () => (await listSeenPartitions(db, weir.topic)).get(0)?.leader?.epoch;
  await show();
  expect(await epoch()).toBe(0);
  await own.stop();
  await own.start();
  await weir.startWorker({ WEIR_KAFKA_CLIENT: "kafkajs", WEIR_WORKER_ROLES: "persist" });
  await untilStored(await publish(1));

  await weir.startWorker({ WEIR_WORKER_ROLES: "maintain" });
  await expect.poll(() => sql(weir, "select from consumer.watermark"), patiently).toHaveLength(1);
  expect(await epoch()).toBeGreaterThan(0);
  expect(await losses()).toEqual([]);
}, 180_000);
