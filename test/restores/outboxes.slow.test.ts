import { randomUUID } from "node:crypto";
import { tmpdir } from "node:os";
import { create } from "@bufbuild/protobuf";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test } from "vitest";

import { type ErasedItem } from "#core/erasures/erasure.ts";
import { formatEventName } from "#core/event-name.ts";
import { KEEP_FOREVER } from "#core/retention/rule.ts";
import { ResendOutboxEntriesRequestSchema } from "#gen/weir/admin/v1/outbox_pb.ts";
import { Stage } from "#gen/weir/v1/event_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { EVENT_COLUMNS } from "#postgres/outbox/columns.ts";
import { openOutboxDatabase, type OutboxDatabase } from "#postgres/outbox/database.ts";
import { reportRelay } from "#postgres/outbox/status.ts";
import { confirmRule } from "#postgres/retention/confirmed-rule.ts";

import { createWeirAdminClient } from "../../sdk/admin.ts";
import { toResendToken } from "../../server/outbox/resend-request.ts";
import { resendEntries } from "../../server/outbox/resend.ts";
import { holdRestored, releaseRestored } from "../../commands/restores/restore.ts";
import { runInProcess, startCommand } from "../support/cli/command.ts";
import { readCompleteness } from "../support/cli/status.ts";
import { erase } from "../support/erasures/fixture.ts";
import {
  type Application,
  begin,
  createApplication,
  markAsPublished,
  record,
} from "../support/outbox/application.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { createClients } from "../support/server/clients.ts";
import { sketch, toMessage } from "../support/server/events.ts";
import { silentLogger } from "../support/logger.ts";
import { startWeir, type Weir } from "../support/weir.ts";

// The entries here are marked as published without reaching the log, which is what a restore leaves behind.
// test/faults/shop.ts restores a real backup.

const DAY_MS = 86_400_000;
const SLOWLY = { timeout: 30_000 };
const stack = new AsyncDisposableStack();
let shop: Application;
let weir: Weir;
let db: Database;
let outbox: OutboxDatabase;

function openOutbox(id: string, { relayUrl: url }: Application): OutboxDatabase {
  const limits = { poolSize: 1, connectTimeoutMs: 10_000, timeoutMs: 10_000 };
  return openOutboxDatabase({ id, url, applicationName: "test", log: silentLogger, ...limits });
}

beforeAll(async () => {
  shop = stack.use(await createApplication());
  weir = stack.use(await startWeir({ env: { WEIR_OUTBOXES: `shop=${shop.relayUrl}` } }));
  db = stack.use(openDatabase(weir.databaseUrl));
  outbox = stack.use(openOutbox("shop", shop));
  await cli("publish", "--source", "/other", "--type", "in.backup");
});
afterAll(() => stack.disposeAsync());
beforeEach(async () => {
  await shop.owner.query("truncate weir.outbox, weir.published, weir.relays");
  await db.pool.query(
    "delete from admin.restore; delete from admin.confirmed_retention; delete from admin.outbox_check",
  );
});

const cli = async (...args: string[]) =>
  runInProcess([...args, "--url", weir.baseUrl, "--token", await weir.token()]);
const resend = (since: string, flag = "--yes") => cli("outbox", "resend", "shop", "--since", since, flag);
const restore = (erased: readonly ErasedItem[] = [], databases = [outbox]) =>
  holdRestored(db, erased, { databases, outboxRetentionMs: 7 * DAY_MS, eventRetention: KEEP_FOREVER });
let worker: Promise<unknown> | undefined;
const startWorkerOnce = () => (worker ??= weir.startWorker());
const rowsOf = async (table: string) =>
  (await shop.owner.query(`select * from weir.${table} order by seq`)).rows;
const idsOf = async (table: string) => (await rowsOf(table)).map(({ id }) => id);

const markPublished = (ago = "0s", position = { partition: 0, offset: 1_000 }) =>
  markAsPublished(shop.owner, { topic: weir.topic, ...position }, ago);

test("a resend plans first, and then makes the entries pending as they were recorded", async () => {
  await cli("subscriptions", "create", "strict", "--pull", "--ordered", "--max-age", "1h");
  await cli("subscriptions", "create", "alerts", "--pull", "--ordered");
  await record(shop.app, { id: "early" });
  await markPublished("2h");
  await record(shop.app, { id: "lost", subject: "s", extensions: { region: "eu" } });
  const recorded = await rowsOf("outbox");
  await markPublished();

  expect((await resend("now-8d", "--dry-run")).stdout).toMatch(
    /Would resend 2 entries[^]*WEIR_OUTBOX_RETENTION[^]*Ordered subscriptions: 1[^]*maximum age: 1/,
  );
  expect(await idsOf("outbox")).toEqual([]);
  expect((await resend("2999-01-01T00:00:00Z")).stderr).toContain("a time in the past");
  const run = await resend("now-1h");
  expect(run.stdout).toContain("Resent 1 entry.");
  expect(run.stderr).not.toContain("WEIR_OUTBOX_RETENTION");
  expect((await resend("now-1h")).code).toBe(0);
  expect(await rowsOf("outbox")).toEqual(recorded);
  expect(await idsOf("published")).toEqual(["early"]);
});

test("a long resend goes on where it stopped, beside a producer's open transaction and a relay", async () => {
  await shop.app.query(
    "select weir.record_event('t', '/shop', id => n::text) from generate_series(1, 2500) n",
  );
  await markPublished();
  using producer = await begin(shop.app);
  await record(producer, { id: "uncommitted" });
  const { resent, rest } = await resendEntries({
    db,
    outbox,
    since: 0n,
    outboxRetentionMs: DAY_MS,
    expiredBefore: undefined,
    isRelayed: true,
    dryRun: false,
    budgetMs: 0,
  });
  const first = await idsOf("outbox");
  expect(resent).toBeLessThan(2_500);
  await markPublished();

  const { outboxes } = createWeirAdminClient({ baseUrl: weir.baseUrl, token: await weir.token() });
  const request = create(ResendOutboxEntriesRequestSchema, {
    parent: "outboxes/shop",
    since: timestampFromMs(0),
    dryRun: false,
  });
  request.pageToken = toResendToken(request, rest!);
  for (const change of [{ dryRun: true }, { pageToken: "nonsense" }])
    await expect(outboxes.resendOutboxEntries({ ...request, ...change })).rejects.toThrow(/page.token/);
  while (request.pageToken !== "")
    request.pageToken = (await outboxes.resendOutboxEntries(request)).nextPageToken;
  expect([...first, ...(await idsOf("outbox"))]).toEqual(
    Array.from({ length: 2_500 }, (_, index) => String(index + 1)),
  );
});

test("an entry that is 15 minutes old is a warning, unless it is in the backlog of a resend that moves", async () => {
  const { status } = createWeirAdminClient({ baseUrl: weir.baseUrl, token: await weir.token() });
  const late = async () => (await status.getStatus({})).findings.filter(({ code }) => code === "OUTBOX_LATE");
  const pass = async (minutes: number) => {
    const back = (columns: string) => columns.replaceAll(/\w+/g, `$& = $& - interval '${minutes} min'`);
    await shop.owner.query(`update weir.outbox set ${back("recorded_at")};
      update weir.published set ${back("recorded_at, published_at")}`);
    await db.pool.query(`update admin.outbox_check set ${back("resent_at")}`);
  };
  const publish = (id: string) =>
    shop.owner.query(
      `with moved as (delete from weir.outbox where id = $1 returning *)
      insert into weir.published (seq, ${EVENT_COLUMNS}, failures, published_at, kafka_topic, kafka_partition, kafka_offset)
      select seq, ${EVENT_COLUMNS}, 0, now(), 'other', 0, 0 from moved`,
      [id],
    );
  await reportRelay(outbox, "healthy", undefined);
  for (const id of ["a", "b", "c"]) await record(shop.app, { id });
  await pass(14);
  expect(await late()).toEqual([]);
  await pass(2);
  await publish("a");
  await resend("now-1h", "--dry-run");
  expect(await late()).toMatchObject([{ resource: "outboxes/shop" }]);
  expect((await cli("status")).stdout).toMatch(/^outboxes\/shop +warning .*pending: 2\./m);

  await publish("b");
  await publish("c");
  await resend("now-1h");
  await pass(14);
  expect(await late()).toEqual([]);
  await publish("a");
  await pass(14);
  expect(await late()).toEqual([]);
  await pass(2);
  await record(shop.app, { id: "newer" });
  await publish("newer");
  expect(await late()).toHaveLength(1);
});

test("a restore leaves an outbox that is being relayed alone", async () => {
  await record(shop.app, { id: "live" });
  await markPublished();
  await reportRelay(outbox, "production", undefined);
  expect(await restore()).toContain("outboxes/shop: WARNING: It was left alone");
  expect(await idsOf("published")).toEqual(["live"]);
  expect(await releaseRestored(db)).toMatch(/WARNING: outboxes\/shop .*outbox resend shop --since 2/);

  await restore();
  await resend("now-1h");
  expect(await releaseRestored(db)).not.toContain("WARNING");
});

test("a restore after which every outbox has resent its events lets the workers start", async () => {
  await record(shop.app, { id: "lost" });
  await markPublished();
  const report = await restore();
  expect(report).toMatch(/outboxes\/shop: 1 pending again[^]*1\. Start Weir/);
  expect(report).not.toContain("Start no worker");
});

test("a restore resends from shortly before the backup, and names an outbox that it cannot reach", async () => {
  for (const ago of ["1h", "5min", "0s"]) {
    await record(shop.app, { id: ago });
    await markPublished(ago);
  }
  const env = {
    WEIR_DATABASE_URL: weir.databaseUrl,
    WEIR_OUTBOXES: `gone=${shop.relayUrl}_gone,shop=${shop.relayUrl}`,
  };
  const { code, stdout } = await startCommand(["restore", "--yes"], { cwd: tmpdir(), env }).ended;
  expect(code).toBe(4);
  expect(stdout).toMatch(/outboxes\/gone: WARNING: It is unavailable.*\n.*outboxes\/shop: 2 pending again/);
  expect(stdout).toMatch(/cancelled after the backup.*Cancel them again/);
  expect(stdout).toMatch(/Start no worker yet.*\n\nNext:/);
  expect(stdout).not.toContain("Start Weir");
  expect(await idsOf("outbox")).toEqual(["5min", "0s"]);

  // Events that arrive long after the first run must not move the time from which a second one resends.
  await markPublished();
  await db.pool.query("update event_log.batch set appended_at = now() + interval '1h'");
  onTestFinished(async () => void (await db.pool.query("update event_log.batch set appended_at = now()")));
  expect(await restore()).toContain("2 pending again");
  expect((await releaseRestored(db)).match(/outboxes\/\w+/g)).toEqual(["outboxes/gone"]);
});

test.each(["restore", "resend"])(
  "a %s brings back nothing that was erased or has expired",
  async (command) => {
    const now = Date.now();
    const extensions = { weiridempotencykey: "k" };
    await record(shop.app, { id: "erased", time: new Date(now).toISOString(), extensions });
    await record(shop.app, { id: "repeat", extensions });
    await record(shop.app, { id: "other-tenant", extensions: { ...extensions, tenant: "acme" } });
    await record(shop.app, { id: "other-source", source: "/other", extensions });
    await record(shop.app, { id: "expired", time: new Date(now - 3 * DAY_MS).toISOString() });
    await markPublished();
    await confirmRule(db, { age: { months: 0, days: 1 }, drop: true });
    const time = BigInt(now) * 1_000n;
    const list = [
      {
        name: formatEventName("/shop", "erased"),
        time,
        isTimeless: false,
        erasedAt: time,
        erasedBy: "alice",
      },
    ];

    if (command === "resend") await holdRestored(db, list);
    const report = command === "resend" ? (await resend("now-1h")).stdout : await restore(list);
    expect(report).toContain("Left out: 2 erased, 1 older than the retention.");
    expect(await idsOf("outbox")).toEqual(["other-tenant", "other-source"]);
    expect(await idsOf("published")).toEqual(["expired"]);
  },
);

test("the journey of a lost event names the command that brings it back, even if its offset was used again", async () => {
  const { rows } = await db.pool.query(
    "select partition, 0 as offset from event_log.partition_range where end_offset > 0",
  );
  const names = [await record(shop.app, { id: "replaced" })];
  await markPublished("0s", rows[0]);
  names.push(await record(shop.app, { id: "beyond-the-end" }));
  await markPublished();
  const where = async (name: string) => (await cli("where", name)).stdout;
  for (const name of names) {
    expect(await where(name)).toContain("It was lost");
    expect(await where(name)).toMatch(/status` reports the loss, use the resend command in that report/);
    expect(await where(name)).not.toMatch(/in ?flight/i);
  }

  expect(await lostSince()).toBeDefined();
  await startWorkerOnce();
  await expect
    .poll(async () => (await db.pool.query("select from events.event")).rowCount, SLOWLY)
    .toBeGreaterThan(0);
  await resend(/outbox resend shop --since (\S+Z)/.exec(await where(names[0]!))![1]!);
  for (const name of names) await expect.poll(() => where(name), SLOWLY).toMatch(/accepted[^]*stored/);
  expect(await where(names[0]!)).not.toContain("lost");
  expect(await lostSince()).toBeUndefined();
});

/** The time from which `weir status` says to resend, if it reports a loss. */
const lostSince = async () => /outbox resend shop --since (\S+Z)/.exec((await cli("status")).stdout)?.[1];
const relayed = () => expect.poll(() => idsOf("outbox"), SLOWLY).toEqual([]);

/** Records events, waits until they are in the log, and dates their entries back. */
async function relay(ago: string, ...ids: string[]): Promise<void> {
  for (const id of ids) await record(shop.app, { id, subject: "one-key" });
  await relayed();
  await shop.owner.query(
    "update weir.published set published_at = now() - $1::interval where id = any ($2)",
    [ago, ids],
  );
}

const rewindCheck = () =>
  db.pool.query(
    "delete from admin.outbox_check; insert into admin.outbox_check values ('shop', now() - interval '1h')",
  );

test.each([
  ["are beyond the end of the log", "kafka_offset + 1000"],
  ["were used again", "kafka_offset + 2"],
])("lost events whose offsets %s are a problem until they are resent", async (_, offset) => {
  await startWorkerOnce();
  await relay("30min", "kept");
  await relay("20min", "a");
  await relay("10min", "b");
  await relay("5min", "newer", "newest");
  await rewindCheck();
  expect(await lostSince()).toBeUndefined();

  await shop.owner.query(`update weir.published set kafka_offset = ${offset} where id in ('a', 'b')`);
  await rewindCheck();
  const since = await lostSince();
  expect((await resend(since!, "--dry-run")).stdout).toContain("Would resend 4 entries");
  const env = { WEIR_DATABASE_URL: weir.databaseUrl, WEIR_OUTBOXES: `shop=${shop.relayUrl}` };
  expect((await startCommand(["doctor"], { cwd: tmpdir(), env }).ended).stdout).toContain(since);
  await resend("now-15m");
  expect(await lostSince()).toBe(since);
  expect(await readCompleteness(weir)).toMatchObject({ complete: false, mayBeLost: true });
  await resend(since!);
  await relayed();
  expect(await lostSince()).toBeUndefined();
  expect(await readCompleteness(weir)).toMatchObject({ complete: true });
});

test("a sum is incomplete from a restore until its loss is acknowledged, but not because of an outbox that is no longer configured", async () => {
  await startWorkerOnce();
  await db.pool.query(
    "insert into admin.outbox_check (outbox, checked_until, lost_at) values ('gone', now(), now())",
  );
  expect(await readCompleteness(weir)).toMatchObject({ complete: true });
  await restore();
  expect(await readCompleteness(weir)).toMatchObject({ complete: false, mayBeLost: true });
  expect(await releaseRestored(db)).toContain("audit --acknowledge-loss");
  expect(await readCompleteness(weir)).toMatchObject({ complete: false, mayBeLost: true });
  expect((await cli("status")).stdout).toMatch(/no sum is complete[^]*audit --acknowledge-loss/);
  expect((await cli("audit", "--acknowledge-loss")).stderr).toContain("Acknowledged the restore.");
  expect(await readCompleteness(weir)).toMatchObject({ complete: true });
});

test("in a copy of another Weir's application database, the advice clears the problem and sends nothing", async () => {
  using copying = await begin(shop.owner);
  await record(copying, { id: "of-production" });
  await markAsPublished(copying, { topic: weir.topic, partition: 0, offset: 1_000 });
  await copying.query("commit");
  const since = await lostSince();
  const [, sql] = /is a copy[^]*?`(delete [^`]+)`/.exec((await cli("status")).stdout)!;
  await shop.owner.query(sql!);
  expect((await resend(since!)).code).toBe(0);
  expect(await lostSince()).toBeUndefined();
  expect([await idsOf("outbox"), await idsOf("published")]).toEqual([[], []]);
});

const clients = async () => createClients(weir.baseUrl, await weir.token());
const deadLetters = async () =>
  (await (await clients()).deadLetters.listDeadLetters({ unresolved: true })).deadLetters;

test.each([{}, { tenant: "acme" }])(
  "an erasure deletes the repeats of an event that came by HTTP: %j",
  async (of) => {
    await startWorkerOnce();
    const [id, extensions] = [randomUUID(), { weiridempotencykey: '"é\\😀', ...of }];
    const event = toMessage(sketch({ id, source: "/shop", ...extensions }));
    await (await clients()).ingest.createEvent({ event, waitFor: Stage.STORED });
    await record(shop.app, { id: "repeat", extensions });
    await record(shop.app, { id: "other-tenant", extensions: { ...extensions, tenant: id } });
    await record(shop.app, { id: "other-source", source: `/${id}`, extensions });
    await relayed();
    await erase(await clients(), `id = "${id}"`);
    expect(await idsOf("published")).toEqual(["other-tenant", "other-source"]);
  },
);

test("a restore does not resend the repeat of an erased event that the backup has", async () => {
  await startWorkerOnce();
  await using billing = await createApplication();
  await using unrelayed = openOutbox("billing", billing);
  const [time, extensions] = [new Date().toISOString(), { weiridempotencykey: "in-backup" }];
  const event = toMessage(sketch({ id: "in-backup", time, source: "/shop", ...extensions }));
  await (await clients()).ingest.createEvent({ event, waitFor: Stage.STORED });
  await record(billing.app, { id: "repeat", extensions });
  await markAsPublished(billing.owner, { topic: weir.topic, partition: 0, offset: 1_000 });
  const [name, at] = [formatEventName("/shop", "in-backup"), BigInt(Date.parse(time)) * 1_000n];
  const list = [{ name, time: at, isTimeless: false, erasedAt: at, erasedBy: "alice" }];
  expect(await restore(list, [unrelayed])).toContain("0 pending again. Left out: 1 erased");
});

test("a resend leaves a resolved conflict resolved, and erasing the conflict deletes only its own entry", async () => {
  await startWorkerOnce();
  const twice = { id: "conflict", time: new Date().toISOString(), extensions: { partitionkey: "one" } };
  for (const subject of ["first", "private"]) await record(shop.app, { ...twice, subject });
  await expect.poll(deadLetters, SLOWLY).toHaveLength(1);
  await relayed();
  await cli("dead-letters", "resolve", "--all", "--note", "test", "--yes");
  expect((await resend("now-1h")).stdout).toMatch(/Resent 1 entry.*\n.*1 dead-lettered/);
  await relayed();
  // An erasure waits until everything that was accepted is stored.
  await erase(await clients(), "id = none");
  expect(await deadLetters()).toEqual([]);
  await erase(await clients(), "subject = private");
  expect(await rowsOf("published")).toMatchObject([{ subject: "first" }]);
});

test("a duplicate, an entry of another log and a record that retention has deleted are not lost", async () => {
  await startWorkerOnce();
  const twice = { id: "twice", time: new Date().toISOString() };
  await record(shop.app, twice);
  await record(shop.app, twice);
  await relay("5min", "elsewhere");
  await shop.owner.query(
    "update weir.published set kafka_topic = 'other', kafka_offset = 1000 where id = 'elsewhere'",
  );
  await rewindCheck();
  expect((await cli("status")).stdout).not.toMatch(/has lost|could not be checked/);

  await db.pool.query(
    "update event_log.partition as p set start_offset = end_offset from event_log.partition_range as r where r.id = p.id",
  );
  await rewindCheck();
  expect((await cli("status")).stdout).not.toMatch(/has lost|could not be checked/);
});
