import { timestampMs } from "@bufbuild/protobuf/wkt";
import pg from "pg";
import { expect, test } from "vitest";

import { POSTGRES_TOPICS } from "#core/postgres-topics.ts";
import { transaction } from "#postgres/db/tx.ts";
import { findDeadLetters } from "#postgres/dead-letters/dead-letters.ts";
import { eraseDeadLetters } from "#postgres/erasures/dead-letters.ts";

import { createWeirAdminClient } from "../../sdk/admin.ts";
import { runWithEnv } from "../support/cli/command.ts";
import { untilCompleted } from "../support/erasures/fixture.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { publish, publishRejected, sql, usePoisoned } from "../support/server/poison.ts";
import { startWeir } from "../support/weir.ts";
import { openLogAt } from "../support/event-log/postgres-harness.ts";

const DAY_MS = 86_400_000;
const suite = usePoisoned(() => ({ eventLog: "postgres" }));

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

async function applyRetention(days?: number): Promise<void> {
  await using log = openLogAt(suite.weir.databaseUrl, {
    ...POSTGRES_TOPICS,
    deadLettersRetentionMs: days && days * DAY_MS,
  });
  await log.applyRetention!(suite.group, new AbortController().signal);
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

test("an unresolved dead letter outlives the log, and can be read and replayed until it is resolved", async () => {
  const { deadLetters: api } = suite.clients;
  const repair = await publishRejected(suite.weir, 4);
  await suite.untilListed(4);
  await repair();
  await api.resolveDeadLetters({ names: [suite.nameOf(0)], dryRun: false });
  const get = async () => (await api.getDeadLetter({ name: suite.nameOf(1) })).deadLetter!;
  const { record, expireTime } = await get();
  expect(expireTime).toBeUndefined();

  await passDays(29);
  await applyRetention();
  expect(await kept()).toEqual({ isInLog: true, copies: 0 });
  await passDays(2);
  await applyRetention();
  // The retention of 30 days is over, and three of the four dead letters are unresolved.
  expect(await kept()).toEqual({ isInLog: false, copies: 3 });
  expect((await get()).record).toEqual(record);

  await api.replayDeadLetters({ names: [suite.nameOf(1)], dryRun: false });
  await api.resolveDeadLetters({ names: [suite.nameOf(2)], dryRun: false });
  expect(await kept()).toMatchObject({ copies: 1 });
  await api.startRedrive({ dryRun: false });
  await expect.poll(() => count("events.event where id in ('1', '3')")).toBe(2);
  await expect.poll(kept).toMatchObject({ copies: 0 });
});

test("an erasure finds a text that only the copy has, and deletes the copy", async () => {
  await poison(`${"x".repeat(600)} carol@example.com`);
  await passDays(31);
  await applyRetention();
  expect(await kept()).toEqual({ isInLog: false, copies: 1 });
  const { erasure } = await suite.clients.erasures.startErasure({
    containing: { text: "carol@example.com" },
    reason: "asked",
    dryRun: false,
  });
  expect((await untilCompleted(suite.clients, erasure!.name)).counts).toMatchObject({ deadLetters: 1n });
  expect(await kept()).toMatchObject({ copies: 0 });
});

test("a dead letter that is being erased is not copied", async () => {
  const offset = await poison("personal");
  await passDays(31);
  await using db = openDatabase(suite.weir.databaseUrl);
  const letters = await findDeadLetters(db, [
    { group: suite.group, topic: suite.weir.topic, partition: 0, offset },
  ]);
  const { copying } = await transaction(db, async (tx) => {
    await eraseDeadLetters(tx, letters);
    const started = { copying: applyRetention() };
    const waiting = "pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'";
    await expect.poll(() => count(waiting)).toBeGreaterThan(0);
    return started;
  });
  await copying;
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
  await expect(old.query("update admin.erasure set owner = 'old'")).rejects.toThrow("Stop this process");
});

test("a retention that the operator sets also deletes copies, and its deadline is shown and warned of", async () => {
  const { weir, group } = suite;
  await applyRetention(32);
  expect(await kept()).toMatchObject({ copies: 1 });
  await applyRetention(30);
  expect(await kept()).toMatchObject({ copies: 0 });
  await suite.clients.deadLetters.resolveDeadLetters({ all: true, dryRun: false });

  await using limited = await startWeir({
    eventLog: "postgres",
    databaseUrl: weir.databaseUrl,
    env: { WEIR_TOPIC_DEAD_LETTERS_RETENTION: "30d", WEIR_PERSIST_GROUP: group },
  });
  const env = { WEIR_URL: limited.baseUrl, WEIR_TOKEN: await limited.token() };
  const run = async (...args: string[]): Promise<string> => (await runWithEnv(env, args)).stdout;
  const admin = createWeirAdminClient({ baseUrl: env.WEIR_URL, token: env.WEIR_TOKEN });
  const warning = async () =>
    (await admin.status.getStatus({})).findings.find(({ code }) => code === "DEAD_LETTERS_EXPIRING")?.detail;
  const name = suite.nameOf(await poison("expiring"));
  await passDays(22);
  expect(await warning()).toBeUndefined();
  await passDays(2);
  const { deadLetter } = await admin.deadLetters.getDeadLetter({
    name,
  });
  const deadline = timestampMs(deadLetter!.time!) + 30 * DAY_MS;
  expect(timestampMs(deadLetter!.expireTime!)).toBe(deadline);
  const day = new Date(deadline).toISOString().slice(0, 10);
  expect(await run("dead-letters", "list")).toContain(day);
  expect(await run("dead-letters", "get", name)).toContain(day);
  expect(await warning()).toContain(`dead letter expires at ${day}`);

  await passDays(7);
  await applyRetention(30);
  expect(await kept()).toEqual({ isInLog: false, copies: 0 });
});
