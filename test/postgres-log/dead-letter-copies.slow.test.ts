import pg from "pg";
import { expect, test } from "vitest";

import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { createCopier } from "#event-log/dead-letters/copies.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import { countDeadLetters } from "#postgres/dead-letters/counts.ts";

import { openDatabase } from "../support/postgres/fixture.ts";
import { publish, sql, usePoisoned } from "../support/server/poison.ts";
import { openLogAt } from "../support/event-log/postgres-harness.ts";

const NEVER = new AbortController().signal;
const suite = usePoisoned(() => ({ eventLog: "postgres", env: { WEIR_WORKER_ROLES: "persist" } }));

const count = async (from: string): Promise<number> => (await sql(suite.weir, `select from ${from}`)).length;
const OF_LETTERS = `partition_id in (select id from event_log.partition where topic = '${POSTGRES_TOPICS.deadLetters}')`;
const kept = async () => ({
  isInLog: (await count(`event_log.batch where ${OF_LETTERS}`)) > 0,
  copies: await count("event_log.dead_letter_copy"),
});

async function poison(text: string): Promise<bigint> {
  const [offset] = await publish(suite.weir, [{ value: Buffer.from(text) }]);
  await expect.poll(() => count(`consumer.dead_letter where partition = 0 and "offset" = ${offset}`)).toBe(1);
  return offset!;
}

async function passDays(days: number): Promise<void> {
  await sql(
    suite.weir,
    `update event_log.batch set appended_at = appended_at - interval '${days} days' where ${OF_LETTERS};
     update consumer.dead_letter set time = time - interval '${days} days'`,
  );
}

/** Applies a retention that the operator has set, by default after copying as a worker does. */
async function applyRetention({ shouldCopy = true } = {}): Promise<void> {
  const { databaseUrl } = suite.weir;
  await using db = openDatabase(databaseUrl);
  await using log = openLogAt(databaseUrl, { ...POSTGRES_TOPICS, deadLettersRetentionMs: 30 * 86_400_000 });
  if (shouldCopy) await createCopier(db, log.admin, log.topics[1])(NEVER);
  await log.applyRetention!(suite.group, NEVER);
}

/** A session as a worker of Weir 0.5 has it. */
async function connectOldWorker(): Promise<pg.Client & AsyncDisposable> {
  const client = new pg.Client({
    connectionString: suite.weir.databaseUrl,
    application_name: "weir workers",
  });
  await client.connect();
  await client.query(
    "set weir.feature_level = 13; select pg_advisory_lock_shared(hashtext('weir.feature_level'), 13)",
  );
  return Object.assign(client, { [Symbol.asyncDispose]: () => client.end() });
}

test("the log deletes an unresolved dead letter only once it has a copy, and a resolved one without", async () => {
  const { deadLetters: api } = suite.clients;
  const resolve = (offset: bigint) =>
    api.resolveDeadLetters({ names: [suite.nameOf(offset)], dryRun: false });
  await resolve(await poison("resolved"));
  await passDays(31);
  await applyRetention({ shouldCopy: false });
  expect(await kept()).toEqual({ isInLog: false, copies: 0 });

  const offset = await poison("unresolved");
  await passDays(31);
  await applyRetention({ shouldCopy: false });
  expect(await kept()).toEqual({ isInLog: true, copies: 0 });
  await applyRetention();
  expect(await kept()).toEqual({ isInLog: false, copies: 1 });
  await resolve(offset);
});

test("a copy that 0.12.0 has made is read, and is deleted when its dead letter is resolved", async () => {
  const { deadLetters: api } = suite.clients;
  const name = suite.nameOf(await poison("kept"));
  await passDays(31);
  await applyRetention();
  await sql(suite.weir, "update event_log.dead_letter_copy set row_recorded_at = '-infinity'");
  const { deadLetter } = await api.getDeadLetter({ name });
  expect(Buffer.from(deadLetter!.record!.value!).toString()).toBe("kept");
  await api.resolveDeadLetters({ names: [name], dryRun: false });
  expect(await kept()).toEqual({ isInLog: false, copies: 0 });
});

test("a forgotten worker of 0.5.0 can neither delete a dead letter that has no copy nor run an erasure", async () => {
  await poison("old");
  await passDays(31);
  await using old = await connectOldWorker();
  const advance = "update event_log.partition set start_offset = start_offset + 1 where topic = $1";
  await expect(old.query(advance, [POSTGRES_TOPICS.deadLetters])).rejects.toThrow("would delete unresolved");
  await applyRetention();
  expect(await kept()).toEqual({ isInLog: false, copies: 1 });
  await suite.clients.erasures.startErasure({ filter: "id = other", reason: "asked", dryRun: false });
  await expect(old.query("update admin.erasure set owner = 'old'")).rejects.toThrow("Stop this process");
});

/** Does what the workers and the status do with dead letters every minute, and returns the number of unresolved ones. */
function createMinute(db: Database, log: ReturnType<typeof openLogAt>): () => Promise<bigint> {
  const copy = createCopier(db, log.admin, log.topics[1]);
  const of = { group: suite.group, topic: suite.weir.topic, letterTopic: POSTGRES_TOPICS.deadLetters };
  return async () => {
    await copy(NEVER);
    await log.applyRetention!(suite.group, NEVER);
    const { partitions } = await countDeadLetters(db, of);
    return partitions.reduce((sum, { unresolved }) => sum + unresolved, 0n);
  };
}

test("an idle minute reads no dead letter, and the next dead letter is still copied and counted", async () => {
  await using db = openDatabase(suite.weir.databaseUrl);
  await using log = openLogAt(suite.weir.databaseUrl, {
    ...POSTGRES_TOPICS,
    deadLettersRetentionMs: 30 * 86_400_000,
  });
  const minute = createMinute(db, log);
  await poison("waiting");
  await minute();
  const unresolved = await minute();
  const { copies } = await kept();

  // Without this column, every statement that looks for unresolved dead letters fails.
  await db.pool.query("alter table consumer.dead_letter rename resolved_at to hidden");
  try {
    expect(await minute()).toBe(unresolved);
  } finally {
    await db.pool.query("alter table consumer.dead_letter rename hidden to resolved_at");
  }

  await poison("next");
  expect(await minute()).toBe(unresolved + 1n);
  expect(await kept()).toMatchObject({ copies: copies + 1 });
});

test("a change that commits late, and a dead letter that was only locked, are not missed", async () => {
  await using db = openDatabase(suite.weir.databaseUrl);
  await using log = openLogAt(suite.weir.databaseUrl, POSTGRES_TOPICS);
  const minute = createMinute(db, log);
  await minute();
  const { copies } = await kept();
  const isPoisoned = `partition = 0 and "offset" = ${await poison("locked")}`;
  await transaction(db, async (tx) => {
    await tx.query({ text: `select from consumer.dead_letter where ${isPoisoned} for update` });
    await minute();
    expect(await kept()).toMatchObject({ copies });
  });
  const unresolved = await minute();
  expect(await kept()).toMatchObject({ copies: copies + 1 });

  await transaction(db, async (tx) => {
    await tx.query({ text: `update consumer.dead_letter set resolved_at = now() where ${isPoisoned}` });
    expect(await minute()).toBe(unresolved);
  });
  expect(await minute()).toBe(unresolved - 1n);
});

test("a dead letter whose copying has failed is copied although nothing else changes", async () => {
  await using db = openDatabase(suite.weir.databaseUrl);
  await using log = openLogAt(suite.weir.databaseUrl, POSTGRES_TOPICS);
  const copy = createCopier(db, log.admin, log.topics[1]);
  await copy(NEVER);
  const { copies } = await kept();
  await poison("unlucky");
  await db.pool.query("alter table event_log.dead_letter_copy add constraint refuse check (false) not valid");
  await expect(copy(NEVER)).rejects.toThrow("refuse");
  await db.pool.query("alter table event_log.dead_letter_copy drop constraint refuse");
  // The first call finishes the interrupted pass.
  await copy(NEVER);
  await copy(NEVER);
  expect(await kept()).toMatchObject({ copies: copies + 1 });
});
