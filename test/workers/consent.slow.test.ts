import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";

import { KEEP_FOREVER, type RetentionRule } from "#core/retention/rule.ts";
import { listPartitions } from "#event-store/postgres/partitions/catalog.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { insertEvents } from "#event-store/postgres/write/events.ts";
import { migrate } from "#event-store/setup.ts";
import { DeliveryState } from "#gen/weir/v1/delivery_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction } from "#postgres/db/tx.ts";
import { readConfirmedPeriods } from "#postgres/retention/confirmed-periods.ts";
import { adoptRule, confirmRule, readRuleInForce } from "#postgres/retention/confirmed-rule.ts";

import { writeEnvFile } from "../../dev/launcher/env-file.ts";
import { type Consent, createPeriodConsent, createRuleConsent } from "../../workers/retention/consent.ts";
import { startCommand } from "../support/cli/command.ts";
import { readStatus } from "../support/cli/status.ts";
import { createDatabaseBefore, createTestDatabase, runOnce } from "../support/database.ts";
import { startDeliveryFixture } from "../support/deliveries/fixture.ts";
import { silentLogger } from "../support/logger.ts";
import { openDatabase, sketchEvent } from "../support/postgres/fixture.ts";
import { queryOnce } from "../support/postgres/query.ts";

const soon = { timeout: 30_000, interval: 200 };
const DAY_MS = 86_400_000;
const MONTHS: RetentionRule = { age: { months: 13, days: 0 }, drop: true };
const DAYS: RetentionRule = { age: { months: 0, days: 13 }, drop: true };
const { signal } = new AbortController();

test("13d in place of 13mo deletes nothing, and is a problem until the operator confirms it", async () => {
  await using fixture = await startDeliveryFixture({
    serve: true,
    env: { WEIR_RETENTION: "13mo", WEIR_RETENTION_DROP: "true", WEIR_RETENTION_GRACE: "0s" },
  });
  const { weir, clients } = fixture;
  const queue = await fixture.pull();
  await queue.publish({ id: "old", time: new Date(Date.now() - 80 * DAY_MS).toISOString() }, "new");
  const stored = async () =>
    (await clients.search.searchEvents({ filter: `source = "${queue.source}"` })).events.length;
  const problem = async () => (await readStatus(weir)).problems["retention"];
  const env = { WEIR_DATABASE_URL: weir.databaseUrl, WEIR_RETENTION: "13d", WEIR_RETENTION_DROP: "true" };
  const confirm = (...args: string[]) =>
    startCommand(["retention", "confirm", ...args], { cwd: tmpdir(), env }).ended;

  await expect
    .poll(() => queryOnce(weir.databaseUrl, "select from admin.confirmed_retention"), soon)
    .toHaveLength(1);
  await weir.restartServer({ WEIR_RETENTION: "13d" });
  await expect
    .poll(problem, soon)
    .toMatch(/WEIR_RETENTION=13d .* deletes events after 13 months\..* retention confirm$/);
  expect(await confirm()).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/after 13 days[^]*after 13 months[^]*for good .* already: 1 \(about /),
    stderr: "Nothing was changed. To go ahead, add --yes.\n",
  });
  expect(await confirm("--yes", "--only", "WEIR_RETENTION=30d WEIR_RETENTION_DROP=true")).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("not the settings that --only allows"),
  });
  expect(await stored()).toBe(2);

  expect((await confirm("--yes", "--only", "WEIR_RETENTION_DROP=true WEIR_RETENTION=13d")).code).toBe(0);
  await expect.poll(stored, soon).toBe(1);
  await expect.poll(problem, soon).toBeUndefined();
  expect(await confirm()).toMatchObject({ code: 0, stdout: expect.stringContaining("need no consent") });
}, 120_000);

test("in the folder of a local Weir, the advised command confirms what its worker waits for", async () => {
  await using fixture = await startDeliveryFixture({ serve: true });
  const { weir } = fixture;
  const queue = await fixture.pull();
  await queue.publish("stored");
  const cwd = mkdtempSync(join(tmpdir(), "weir-local-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  mkdirSync(join(cwd, ".weir"));
  writeEnvFile(join(cwd, ".weir/env"), { WEIR_DATABASE_URL: weir.databaseUrl }, []);
  const problem = async () => (await readStatus(weir)).problems["retention"];
  await expect
    .poll(() => queryOnce(weir.databaseUrl, "select from admin.confirmed_retention"), soon)
    .toHaveLength(1);
  await weir.restartServer({ WEIR_RETENTION_SHORT: "7d", WEIR_RETENTION_SHORT_SOURCES: queue.source });
  await expect.poll(problem, soon).toMatch(/ retention confirm$/);

  const pasted = startCommand(["retention", "confirm"], { cwd, env: {}, isOnTerminal: true });
  await expect.poll(() => pasted.written, soon).toContain("Type yes or no");
  pasted.type("yes\n");
  expect(await pasted.ended).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/local Weir[^]*A worker waits[^]*WEIR_RETENTION_SHORT=7d[^]*Confirmed\./),
  });
  await expect.poll(problem, soon).toBeUndefined();

  for (const args of [["keys", "list", "--local"], ["partition"]])
    expect(await startCommand(args, { cwd, env: {} }).ended).toMatchObject({ code: 0 });
  // A variable that was meant to name another database must not select this one.
  const empty = await startCommand(["partition"], { cwd, env: { WEIR_DATABASE_URL: "" } }).ended;
  expect(empty.stderr).toContain("WEIR_DATABASE_URL is not set");
}, 120_000);

test("shorter periods for deliveries drop nothing, and are a problem until the operator confirms them", async () => {
  await using fixture = await startDeliveryFixture({ serve: true });
  const { weir, clients } = fixture;
  const queue = await fixture.pull();
  await queue.publish("waiting", "cancelled");
  await clients.deliveries.cancelDelivery({ name: (await queue.delivery("cancelled")).name });
  const problem = async () => (await readStatus(weir)).problems["retention"];
  const shorter = { WEIR_DELIVERY_EXPIRY: "1s", WEIR_DELIVERY_RETENTION_FAILED: "1s" };
  const env = { WEIR_DATABASE_URL: weir.databaseUrl, ...shorter };
  const confirm = (...args: string[]) =>
    startCommand(["retention", "confirm", ...args], { cwd: tmpdir(), env }).ended;

  await expect
    .poll(() => queryOnce(weir.databaseUrl, "select from admin.confirmed_delivery_periods"), soon)
    .toHaveLength(1);
  await weir.restartServer(shorter);
  await expect.poll(problem, soon).toMatch(/WEIR_DELIVERY_EXPIRY=1s .* applies WEIR_DELIVERY_EXPIRY=30d /);
  expect(await confirm()).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(
      /can fail as EXPIRED: 1 unfinished delivery\.\n.* deleted: 1 failed or cancelled delivery\./,
    ),
  });
  expect((await confirm("--yes", "--only", "WEIR_DELIVERY_EXPIRY=1s")).code).toBe(1);
  expect(await queue.deliveries()).toMatchObject([
    { state: DeliveryState.PENDING },
    { state: DeliveryState.CANCELLED },
  ]);

  const only = "WEIR_DELIVERY_EXPIRY=1s WEIR_DELIVERY_RETENTION_FAILED=1s";
  expect((await confirm("--yes", "--only", only)).code).toBe(0);
  await expect.poll(() => queue.deliveries(), soon).toEqual([]);
  await expect.poll(problem, soon).toBeUndefined();
}, 120_000);

test("periods for deliveries need no consent at first, while there is no delivery, or if they are longer", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url);
  for (const days of [30, 2, 60]) {
    const own = { expiryMs: days * DAY_MS, failedMs: days * DAY_MS };
    const consent = createPeriodConsent(db, own, silentLogger);
    expect((await consent.check(signal)).inForce).toEqual(own);
    expect(consent.unconfirmed).toBeUndefined();
    expect((await readConfirmedPeriods(db))!.periods).toEqual(own);
  }
});

describe("a worker's settings", () => {
  async function start(db: Database, own: RetentionRule): Promise<Consent<RetentionRule>> {
    const consent = createRuleConsent(db, createEventStore(db), own, silentLogger);
    await consent.check(signal);
    return consent;
  }
  const storeEvent = (db: Database) =>
    transaction(db, (tx) => insertEvents(tx, [sketchEvent({ offset: 0n })]));

  test("need no consent while there is no event, but do as soon as there is one, however young", async () => {
    await using database = await createTestDatabase();
    await using db = openDatabase(database.url);
    await start(db, KEEP_FOREVER);
    expect((await start(db, MONTHS)).unconfirmed).toBeUndefined();
    await storeEvent(db);
    expect((await start(db, DAYS)).unconfirmed?.message).toContain("WEIR_RETENTION=13d");
    expect(await readRuleInForce(db, DAYS)).toEqual(MONTHS);
  });

  test("need consent for a short source only if it has events", async () => {
    await using database = await createTestDatabase();
    await using db = openDatabase(database.url);
    await storeEvent(db);
    await start(db, MONTHS);
    const withShort = (pattern: string): RetentionRule => ({
      ...MONTHS,
      short: { days: 7, sources: [pattern] },
    });
    expect((await start(db, withShort("/devices/*"))).unconfirmed).toBeUndefined();
    expect((await start(db, withShort("/*"))).unconfirmed?.message).toContain(
      "WEIR_RETENTION_SHORT_SOURCES=/*",
    );
    expect(await readRuleInForce(db, withShort("/*"))).toEqual(withShort("/devices/*"));
  });

  test("withdraw the consent to a shorter period at its start, or else after a day for the rollout", async () => {
    await using database = await createTestDatabase();
    await using db = openDatabase(database.url);
    await storeEvent(db);
    expect((await start(db, DAYS)).unconfirmed).toBeUndefined();
    const running = await start(db, MONTHS);
    expect(await readRuleInForce(db, DAYS)).toEqual(MONTHS);

    await confirmRule(db, DAYS);
    await running.check(signal);
    await adoptRule(db, KEEP_FOREVER, MONTHS);
    expect(await readRuleInForce(db, DAYS)).toEqual(DAYS);
    expect(await readRuleInForce(db, MONTHS)).toEqual(MONTHS);
    await db.pool.query("update admin.confirmed_retention set confirmed_at = now() - interval '25 h'");
    await running.check(signal);
    expect(await readRuleInForce(db, DAYS)).toEqual(MONTHS);
  });
});

test("migrating with an unconfirmed period leaves the table partitions as they are", async () => {
  await using database = await createTestDatabase();
  await using db = openDatabase(database.url);
  await migrate({ url: database.url, logger: silentLogger });
  await confirmRule(db, MONTHS);
  const before = await listPartitions(db.pool);
  await migrate({ url: database.url, logger: silentLogger, retention: DAYS.age });
  expect(await listPartitions(db.pool)).toEqual(before);
});

test.each([
  [{ ...MONTHS, periods: [] }, MONTHS],
  [null, KEEP_FOREVER],
])("an upgrade confirms what the workers last applied: %j", async (last, confirmed) => {
  await using database = await createDatabaseBefore("0193");
  const retention = last === null ? "null" : `'${JSON.stringify(last)}'`;
  await runOnce(
    database.url,
    `insert into admin.database_size (day, bytes, lowest_bytes, retention)
      values ('2026-01-01Z', 1, 1, '${JSON.stringify(DAYS)}'), ('2026-01-02Z', 1, 1, ${retention})`,
  );
  await migrate({ url: database.url, logger: silentLogger });
  await using db = openDatabase(database.url);
  expect(await readRuleInForce(db, DAYS)).toEqual(confirmed);
});
