/** @module-tag kafka */
import { expect, test } from "vitest";

import { encodeRecord } from "#event-log/record.ts";

import { openBroker } from "../../kafka/broker.ts";
import { sketchEvent } from "../../postgres/fixture.ts";
import { createClients } from "../../server/clients.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { useOpenSearch } from "./fixture.ts";
import { runStoreCommand } from "./store-command.ts";

const suite = useOpenSearch();
const clientsOf = async (weir: Weir) => createClients(weir.baseUrl, await weir.token());

async function audit(weir: Weir): Promise<readonly number[]> {
  const partitions = await Array.fromAsync((await clientsOf(weir)).accounting.auditLog({}));
  return (["stored", "deadLetters", "unaccounted", "contradicted"] as const).map((field) =>
    partitions.reduce((sum, each) => sum + Number(each[field]), 0),
  );
}

test("a stored event that OpenSearch cannot index becomes a dead letter, and the audit stays whole", async () => {
  const env = { WEIR_PERSIST_GROUP: `${suite.cluster.config.indexPrefix}.persist` };
  await using before = await startWeir({ databaseUrl: suite.url, env });
  const worker = await before.startWorker();
  // Ingest would reject this type.
  const type = "t".repeat(40_000);
  await using broker = await openBroker();
  const topics = [{ name: before.topic, maxMessageBytes: 1_000_000 }];
  await using producer = broker.eventLog.createProducer({ topics, telemetry: broker.telemetry });
  await producer.ready;
  for (const sketch of [{}, { type, data: Buffer.from("payload") }, {}])
    await producer.publish(encodeRecord(sketchEvent({ ...sketch, offset: 0n }), before.topic, 1));
  await expect.poll(() => audit(before)).toEqual([3, 0, 0, 0]);
  await worker.stop();

  const settings = {
    ...env,
    ...suite.cluster.env,
    WEIR_KAFKA_BROKERS: before.brokers,
    WEIR_TOPIC_EVENTS: before.topic,
    WEIR_TOPIC_DEAD_LETTERS: before.deadLetterTopic,
    WEIR_TOPIC_DEAD_LETTERS_PARTITIONS: "1",
  };
  const output = await runStoreCommand(suite.url, { env: settings }, "move --yes");
  expect(output).toContain("Verified 2 events.");

  await using after = await startWeir({ databaseUrl: suite.url, env: settings });
  expect(await audit(after)).toEqual([2, 1, 0, 0]);
  const [, name] = /became (\S+)\. .*its type is longer/.exec(output)!;
  const { deadLetter } = await (await clientsOf(after)).deadLetters.getDeadLetter({ name: name! });
  expect(deadLetter).toMatchObject({ reason: "UNPERSISTABLE" });
  expect(Buffer.from(deadLetter!.record!.value!).toString()).toBe("payload");
}, 180_000);
