/** @module-tag kafka */
import { expect, test } from "vitest";

import { decodeDeadLetter } from "#core/dead-letters/dead-letter.ts";
import { encodeRecord } from "#event-log/record.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { moveCheckpoints } from "#postgres/consumers/checkpoints.ts";
import { takeOver } from "#postgres/consumers/claims.ts";
import { transaction } from "#postgres/db/tx.ts";

import { openBroker } from "../../support/kafka/broker.ts";
import { sketchEvent } from "../../support/postgres/fixture.ts";
import { createClients } from "../../support/server/clients.ts";
import { persistBatch } from "../../support/persist.ts";
import { startWeir, type Weir } from "../../support/weir.ts";
import { useOpenSearch } from "./fixture.ts";
import { runStoreCommand } from "../../support/cli/store-command.ts";

const suite = useOpenSearch();
const clientsOf = async (weir: Weir) => createClients(weir.baseUrl, await weir.token());

async function audit(weir: Weir): Promise<readonly number[]> {
  const partitions = await Array.fromAsync((await clientsOf(weir)).accounting.auditLog({}));
  return (["stored", "deadLetters", "unaccounted", "contradicted"] as const).map((field) =>
    partitions.reduce((sum, each) => sum + Number(each[field]), 0),
  );
}

/** Stores an event in a topic, which is then recreated. */
async function storeInEarlierLog(group: string, type: string): Promise<void> {
  const log = { topic: "recreated", partition: 0 };
  const restart = (topicId: string) =>
    transaction(suite.db, (tx) =>
      moveCheckpoints(tx, createEventStore(suite.db), {
        group,
        moves: [{ ...log, to: 0n, logStart: 0n, topicId }],
      }),
    );
  await restart("first");
  const events = [sketchEvent({ ...log, offset: 0n, type, data: Buffer.from("earlier") })];
  const claim = await takeOver(suite.db, { ...log, group, owner: "test" });
  await persistBatch(suite.db, claim, { events, deadLetters: [], skips: [], nextOffset: 1n });
  await restart("second");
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
  await storeInEarlierLog(env.WEIR_PERSIST_GROUP, type);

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

  await using after = await startWeir({ databaseUrl: suite.url, env: settings, workers: true });
  expect(await audit(after)).toEqual([2, 1, 0, 0]);
  const { deadLetters } = await clientsOf(after);
  const [, name] = /became (deadLetters\/[^:]\S+)\. .*its type is longer/.exec(output)!;
  const { deadLetter } = await deadLetters.getDeadLetter({ name: name! });
  expect(deadLetter).toMatchObject({ reason: "UNPERSISTABLE" });
  expect(Buffer.from(deadLetter!.record!.value!).toString()).toBe("payload");

  const [, foreign] = /became (deadLetters\/:\S+)\. .*its type is longer/.exec(output)!;
  await expect.poll(() => deadLetters.getDeadLetter({ name: foreign! })).toBeDefined();
  const { record } = (await deadLetters.getDeadLetter({ name: foreign! })).deadLetter!;
  expect(decodeDeadLetter(record!.value!)).toMatchObject({
    value: {
      reason: "UNPERSISTABLE",
      value: expect.toSatisfy((bytes: Uint8Array) => Buffer.from(bytes).toString() === "earlier") as unknown,
    },
  });
  expect(await runStoreCommand(suite.url, { env: settings }, "clean --yes")).toContain("complete");
}, 180_000);
