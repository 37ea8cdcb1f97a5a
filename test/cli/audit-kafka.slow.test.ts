/** @module-tag kafka */
import { randomUUID } from "node:crypto";
import type { Message } from "kafkajs";
import { expect, test } from "vitest";

import { kafkajs } from "#event-log/kafka/kafkajs/library.ts";

import { brokerConnection, openBroker } from "../support/kafka/broker.ts";
import { sql } from "../support/server/poison.ts";
import { type Weir } from "../support/weir.ts";
import { describeAudit } from "./audit.suite.ts";

/**
 * Writes records as a foreign producer: an aborted transaction (three records and its marker), and two committed
 * non-events with their marker.
 */
async function writeForeign(weir: Weir, partition: number): Promise<number> {
  const kafka = new kafkajs.Kafka({ brokers: [weir.brokers], logLevel: kafkajs.logLevel.NOTHING });
  const producer = kafka.producer({
    transactionalId: randomUUID(),
    maxInFlightRequests: 1,
    idempotent: true,
  });
  await producer.connect();
  const value = Buffer.from("no event");
  const message = { key: null, value, headers: [], partition } as unknown as Message;
  const given = await producer.transaction();
  await given.send({ topic: weir.topic, messages: [message, message, message] });
  await given.abort();
  const kept = await producer.transaction();
  await kept.send({ topic: weir.topic, messages: [message, message] });
  await kept.commit();
  await producer.disconnect();
  return 3 + 1 + 1;
}

const suite = describeAudit(writeForeign);

test("reports records deleted from the log before the group read them, with exit code 1", async () => {
  const { weir, audit, auditJson } = suite;
  const { partitions } = await auditJson();
  await using broker = await openBroker(brokerConnection(weir.brokers));
  for (const { partition, logEnd } of partitions) {
    await broker.deleteRecords(weir.topic, Number(partition), BigInt(Number(logEnd)));
    await sql(
      weir,
      `insert into consumer.checkpoint (group_id, topic, partition, owner, epoch, next_offset, high_water)
       values ($1, $2, $3, '', 1, $4, $4)
       on conflict (group_id, topic, partition) do update set next_offset = $4, high_water = $4`,
      [weir.group, weir.topic, partition, logEnd],
    );
  }
  expect(await auditJson()).toMatchObject({ code: 0, unaccounted: 0, doubts: [] });
  await sql(weir, "update consumer.checkpoint set next_offset = 3, high_water = 3 where partition = 1");
  const { code, stdout } = await audit();
  const last = Number(partitions[1]!["logEnd"]) - 1;
  expect(stdout).toContain(
    `partition 1: offsets 3 to ${last} were deleted from the log before the group read them`,
  );
  expect(stdout).not.toContain("Every offset is accounted for.");
  expect(code).toBe(1);
});
