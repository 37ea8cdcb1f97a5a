/** @module-tag both-logs */
import { expect, test } from "vitest";

import { createCopier } from "#event-log/dead-letters/copies.ts";
import { transaction } from "#postgres/db/tx.ts";
import { findDeadLetters } from "#postgres/dead-letters/dead-letters.ts";
import { eraseDeadLetters } from "#postgres/erasures/dead-letters.ts";

import { createWeirAdminClient } from "../../../sdk/admin.ts";
import { untilCompleted } from "../../support/erasures/fixture.ts";
import { openLogOf } from "../../support/event-log.ts";
import { openDatabase } from "../../support/postgres/fixture.ts";
import { deleteRecords } from "../../support/server/journey.ts";
import { publish, publishRejected, sql, usePoisoned } from "../../support/server/poison.ts";

const suite = usePoisoned(() => ({ env: { WEIR_TOPIC_DEAD_LETTERS_RETENTION: "30d" } }));

const count = async (from: string): Promise<number> => (await sql(suite.weir, `select from ${from}`)).length;
const copies = (): Promise<number> => count("event_log.dead_letter_copy");
const recordOf = async (offset: bigint | number) =>
  (await suite.clients.deadLetters.getDeadLetter({ name: suite.nameOf(offset) })).deadLetter!.record;
const resolve = (offset: bigint | number) =>
  suite.clients.deadLetters.resolveDeadLetters({ names: [suite.nameOf(offset)], dryRun: false });

async function poison(text: string): Promise<bigint> {
  const [offset] = await publish(suite.weir, [{ value: Buffer.from(text) }]);
  await expect.poll(() => count(`consumer.dead_letter where partition = 0 and "offset" = ${offset}`)).toBe(1);
  return offset!;
}

/** Does at once what a worker does every minute. */
async function copy(): Promise<void> {
  await using db = openDatabase(suite.weir.databaseUrl);
  await using log = await openLogOf(suite.weir);
  const topic = { name: suite.weir.deadLetterTopic, partitions: 1 };
  await createCopier(db, log.admin, topic)(new AbortController().signal);
}

async function emptyTopic(): Promise<void> {
  const { weir } = suite;
  await using log = await openLogOf(weir);
  const { end } = (await log.admin.logRanges(weir.deadLetterTopic)).get(0)!;
  await deleteRecords(weir, weir.deadLetterTopic, 0, end);
}

test("an unresolved dead letter outlives its topic, and can be read and replayed until it is resolved", async () => {
  const { deadLetters: api } = suite.clients;
  const repair = await publishRejected(suite.weir, 4);
  await suite.untilListed(4);
  await repair();
  await resolve(0);
  const record = await recordOf(1);
  await suite.weir.startWorker({ WEIR_WORKER_ROLES: "maintain" });
  await expect.poll(copies).toBe(3);

  await emptyTopic();
  expect(await recordOf(1)).toEqual(record);
  await expect(recordOf(0)).rejects.toThrow("no longer in the topic");
  await api.replayDeadLetters({ names: [suite.nameOf(1)], dryRun: false });
  await resolve(2);
  expect(await copies()).toBe(1);
  await api.startRedrive({ dryRun: false });
  await expect.poll(() => count("events.event where id in ('1', '3')")).toBe(2);
  await expect.poll(copies).toBe(0);
});

test("an erasure finds a text that only the copy has, and deletes the copy", async () => {
  await poison(`${"x".repeat(600)} carol@example.com`);
  await copy();
  await emptyTopic();
  expect(await copies()).toBe(1);
  const request = { containing: { text: "carol@example.com" }, reason: "asked", dryRun: false };
  const { erasure } = await suite.clients.erasures.startErasure(request);
  expect((await untilCompleted(suite.clients, erasure!.name)).counts).toMatchObject({ deadLetters: 1n });
  expect(await copies()).toBe(0);
});

test("a dead letter that is being erased is not copied", async () => {
  const offset = await poison("personal");
  await using db = openDatabase(suite.weir.databaseUrl);
  const name = { group: suite.group, topic: suite.weir.topic, partition: 0, offset };
  const letters = await findDeadLetters(db, [name]);
  await transaction(db, async (tx) => {
    await eraseDeadLetters(tx, letters);
    await copy();
  });
  await copy();
  expect(await copies()).toBe(0);
});

test("two dead letters at an offset that the topic has reused each keep their own copy", async () => {
  const earlier = await poison("earlier");
  await copy();
  // As if the topic had been created again, and the next dead letter got this one's offset.
  await sql(
    suite.weir,
    `set session_replication_role = replica;
     update consumer.dead_letter set letter_offset = letter_offset + 1 where "offset" = ${earlier};
     update event_log.dead_letter_copy set "offset" = "offset" + 1`,
  );
  await emptyTopic();
  const later = await poison("later");
  await copy();
  expect(
    await sql(suite.weir, 'select count(*)::int from event_log.dead_letter_copy group by "offset"'),
  ).toEqual([{ count: 2 }]);
  const textOf = async (offset: bigint) => Buffer.from((await recordOf(offset))!.value!).toString();
  expect(await textOf(earlier)).toBe("earlier");
  await emptyTopic();
  expect([await textOf(earlier), await textOf(later)]).toEqual(["earlier", "later"]);
  await resolve(earlier);
  expect(await textOf(later)).toBe("later");

  // Its row is replaced if the events topic was created again too.
  await sql(suite.weir, `update consumer.dead_letter set recorded_at = now() where "offset" = ${later}`);
  expect(await copies()).toBe(0);
  await resolve(later);
});

test("a dead letter whose record is gone keeps no other from being copied", async () => {
  await suite.insertLetter({ offset: 1_000, letterOffset: 0 });
  const offset = await poison("copied");
  await copy();
  expect(await copies()).toBe(1);
  await resolve(offset);
});

test("the status warns while the unresolved dead letters take more than 1 GiB", async () => {
  const { status } = createWeirAdminClient({ baseUrl: suite.weir.baseUrl, token: await suite.weir.token() });
  const warning = async () =>
    (await status.getStatus({})).findings.find(({ code }) => code === "DEAD_LETTERS_LARGE");
  await suite.insertLetter({ offset: 1_001 });
  expect(await warning()).toBeUndefined();
  await sql(suite.weir, 'update consumer.dead_letter set value_size = 1.5 * 2 ^ 30 where "offset" = 1001');
  expect((await warning())?.title).toBe("Unresolved dead letters take about 1.5 GiB in PostgreSQL");
  await resolve(1_001);
  expect(await warning()).toBeUndefined();
});
