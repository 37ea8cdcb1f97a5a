import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";

import { isCopy } from "#postgres/restores/copies.ts";

import { startCluster } from "../support/postgres/cluster.ts";
import { type Run, startCommand } from "../support/cli/command.ts";
import { CLOSED_ADDRESS } from "../support/closed-address.ts";
import {
  copyDatabase,
  createDatabaseBefore,
  createEmptyDatabase,
  createTestDatabase,
  runOnce,
  type TestDatabase,
} from "../support/database.ts";
import { type Application, createApplication, record } from "../support/outbox/application.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { findPgDump, run } from "../support/programs/find.ts";
import { startWeir } from "../support/weir.ts";

// test/docs/backup.slow.test.ts has a copy of an installation with Kafka, and test/postgres/moves/ has pg_upgrade and logical replication.

const pgDump = findPgDump();
const REFUSAL = /restored copy[^]*restore --take-over/;
const SLOWLY = { timeout: 30_000 };
const MARK = "select 'admin.mark'::regtype::oid";
const AS_REPLICA = "?options=-csession_replication_role%3Dreplica";
const TRUNCATE_ALL = `do $$ begin
  execute (
    select 'truncate ' || string_agg(format('%I.%I', schemaname, tablename), ', ') from pg_tables
    where schemaname not in ('pg_catalog', 'information_schema'));
end $$`;

async function countsAsCopy(url: string): Promise<boolean> {
  await using db = openDatabase(url);
  return await isCopy(db.pool);
}

/** Uses the database at `url` as a template. */
function clone(url: string): Promise<TestDatabase> {
  return copyDatabase(new URL("/postgres", url).href, new URL(url).pathname.slice(1));
}

describe.skipIf(pgDump === undefined)("while production is stopped", { timeout: 120_000 }, () => {
  const stack = new AsyncDisposableStack();
  let shop: Application;
  let production: URL;
  let folder: string;

  const adminUrl = (): string => new URL("/postgres", production).href;
  const dump = (url: string, file: string, ...options: string[]) =>
    run(pgDump!, ["--format=custom", `--file=${join(folder, file)}`, ...options, url]);
  const load = (url: string, file = "weir.dump", ...options: string[]) =>
    run(
      ["pg_restore"],
      ["--no-owner", "--no-privileges", "--exit-on-error", ...options, `--dbname=${url}`, join(folder, file)],
    );

  /** Runs a command with production's settings, except for the database. */
  function weir(url: string, line: string, own: Record<string, string> = {}): Promise<Run> {
    const env = {
      WEIR_DATABASE_URL: url,
      WEIR_OUTBOXES: `shop=${shop.relayUrl}`,
      WEIR_PORT: "0",
      WEIR_TOPIC_EVENTS_PARTITIONS: "3",
      WEIR_TOPIC_DEAD_LETTERS_PARTITIONS: "1",
      WEIR_STOP_DELAY: "0s",
      ...own,
    };
    return startCommand(line.split(" "), { cwd: folder, env }).ended;
  }

  async function expectRefusal(url: string): Promise<void> {
    expect(await countsAsCopy(url)).toBe(true);
    const { code, stdout, stderr } = await weir(url, "workers");
    expect([code, stdout + stderr]).toEqual([1, expect.stringMatching(REFUSAL)]);
  }

  /** Starts Weir on a database, has it publish the outbox's entries, and stops it. */
  async function relay(databaseUrl: string): Promise<void> {
    const env = { WEIR_OUTBOXES: `shop=${shop.relayUrl}` };
    await using _weir = await startWeir({ serve: true, eventLog: "postgres", databaseUrl, env });
    await vi.waitFor(async () => expect(await shop.count("outbox")).toBe(0), SLOWLY);
  }

  beforeAll(async () => {
    folder = stack.use(mkdtempDisposableSync(join(tmpdir(), "weir-copies-"))).path;
    shop = stack.use(await createApplication());
    production = new URL(stack.use(await createTestDatabase()).url);
    await record(shop.app, { id: "order" });
    await relay(production.href);
    await dump(production.href, "weir.dump");
  }, 120_000);
  afterAll(() => stack.disposeAsync());

  test("nothing runs on a loaded dump, and the outbox resends only when the copy takes over", async () => {
    await using copy = await createEmptyDatabase();
    await load(copy.url);
    for (const [line, own] of [
      ["serve", {}],
      ["server", {}],
      ["workers", {}],
      ["store cancel --yes", {}],
      ["log move --yes", { WEIR_KAFKA_BROKERS: CLOSED_ADDRESS }],
      ["doctor", {}],
    ] as const) {
      const { code, stdout, stderr } = await weir(copy.url, line, own);
      expect([line, code, stdout + stderr]).toEqual([line, 1, expect.stringMatching(REFUSAL)]);
    }

    expect(await weir(copy.url, "migrate")).toMatchObject({ code: 0 });
    const rehearsal = await weir(copy.url, "restore", { WEIR_OUTBOXES: "" });
    expect(rehearsal).toMatchObject({ code: 0, stdout: expect.stringContaining("you are done") });
    expect(rehearsal.stdout).not.toContain("Next:");
    expect(await weir(copy.url, "restore --yes")).toMatchObject({
      code: 4,
      stdout: expect.stringMatching(REFUSAL),
    });
    expect(await shop.count("outbox")).toBe(0);

    expect(await weir(copy.url, "restore --take-over")).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/1 pending again[^]*Next:/),
    });
    await relay(copy.url);
  });

  test("separate dumps of the schema and the data make a copy, even if they are loaded as a replica", async () => {
    await using copy = await createEmptyDatabase();
    await dump(production.href, "schema.dump", "--schema-only");
    await dump(production.href, "data.dump", "--data-only");
    await load(copy.url, "schema.dump");
    // Supabase's guide turns the triggers off in this way.
    await load(copy.url + AS_REPLICA, "data.dump");
    await expectRefusal(copy.url);
  });

  test("emptied tables that are loaded with a data-only dump make a copy, however triggers are turned off", async () => {
    await using database = await clone(production.href);
    const { url } = database;
    const takeOver = () => runOnce(url, "select admin.become_original(null)");
    await takeOver();
    // Each round but the first also shows that the take-over has turned the triggers on again.
    for (const [query, options] of [
      ["", ["--disable-triggers"]],
      [AS_REPLICA, []],
    ] as const) {
      await dump(url, "rows.dump", "--data-only");
      expect(await countsAsCopy(url)).toBe(false);
      await runOnce(url + query, TRUNCATE_ALL);
      await load(url + query, "rows.dump", ...options);
      await expectRefusal(url);
      await takeOver();
    }

    await dump(url, "rows.dump", "--data-only", "--table=admin.original");
    await runOnce(url, "delete from admin.original");
    await load(url, "rows.dump", "--disable-triggers");
    expect(await countsAsCopy(url)).toBe(true);
    expect(await weir(url, "restore --take-over", { WEIR_OUTBOXES: "" })).toMatchObject({ code: 0 });
    expect(await countsAsCopy(url)).toBe(false);
    expect(await queryOnce(url, "select from admin.restore where released_at is null")).toHaveLength(1);
  });

  test("a clone of a template is a copy, and `weir doctor` offers it no way around the hold", async () => {
    await using copy = await clone(production.href);
    await expectRefusal(copy.url);
    const { stdout } = await weir(copy.url, "doctor");
    expect(stdout).toMatch(REFUSAL);
    expect(stdout).not.toMatch(/nothing-lost|without a hold|REFRESH/);
  });

  test("refreshing every materialized view changes nothing", async () => {
    await runOnce(
      production.href,
      `do $$ declare view regclass; begin
        for view in select oid from pg_class where relkind = 'm' loop
          execute format('refresh materialized view %s', view);
        end loop;
      end $$`,
    );
    expect(await countsAsCopy(production.href)).toBe(false);
  });

  test("nothing runs on a copy of the database's files after `weir restore`, even without the hold", async () => {
    await using copy = await clone(production.href);
    // A copy of the files has the original's oids.
    await runOnce(copy.url, "update admin.original set database = admin.database_oid()");
    expect(await countsAsCopy(copy.url)).toBe(false);
    expect(await weir(copy.url, "restore")).toMatchObject({ code: 4 });
    expect(await weir(copy.url, "restore --release")).toMatchObject({ code: 0 });
    await expectRefusal(copy.url);
    expect(await shop.count("outbox")).toBe(0);
  });

  test("a moved database takes over without a hold or a resend, and a dump of it is a copy again", async () => {
    await using moved = await createEmptyDatabase();
    await load(moved.url);
    const loadedMark = await queryOnce(moved.url, MARK);
    expect(await weir(moved.url, "restore --nothing-lost")).toMatchObject({ code: 0 });
    expect(await countsAsCopy(moved.url)).toBe(false);
    expect(await queryOnce(moved.url, "select from admin.restore")).toEqual([]);
    expect(await shop.count("outbox")).toBe(0);
    // Otherwise the next dump that is loaded into a new cluster would get the same oids.
    expect(await queryOnce(moved.url, MARK)).not.toEqual(loadedMark);

    await using copy = await createEmptyDatabase();
    await dump(moved.url, "moved.dump");
    await load(copy.url, "moved.dump");
    expect(await countsAsCopy(copy.url)).toBe(true);
  });

  test("a copy that is on hold cannot take over without the hold", async () => {
    await using copy = await clone(production.href);
    await weir(copy.url, "restore");
    expect(await weir(copy.url, "restore --nothing-lost")).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("on hold after a restore"),
    });
    expect(await countsAsCopy(copy.url)).toBe(true);
  });

  test("a dump that is loaded in the original's place needs no --take-over", async () => {
    const name = production.pathname.slice(1);
    await runOnce(adminUrl(), `drop database ${name} with (force)`);
    await runOnce(adminUrl(), `create database ${name}`);
    await load(production.href);
    expect(await weir(production.href, "restore")).toMatchObject({
      code: 0,
      stdout: expect.stringContaining("1 pending again"),
    });
    await relay(production.href);
  });
});

test("a failover makes no copy", async () => {
  await using cluster = await startCluster();
  await runOnce(cluster.urlOf(0), "select admin.become_original('here')");
  await cluster.catchUp(1);
  await cluster.promote();
  expect(await countsAsCopy(cluster.url)).toBe(false);
});

describe("the upgrade from 0.13", () => {
  const REFRESHED = /counts as a restored copy[^]*REFRESH MATERIALIZED VIEW[^]*Taking over without a hold/;
  let previous: TestDatabase;
  beforeAll(async () => {
    previous = await createDatabaseBefore("0190");
  });
  afterAll(() => previous[Symbol.asyncDispose]());

  async function command(url: string, line: string): Promise<{ code: Run["code"]; output: string }> {
    const options = { cwd: tmpdir(), env: { WEIR_DATABASE_URL: url } };
    const { code, stdout, stderr } = await startCommand(line.split(" "), options).ended;
    return { code, output: stdout + stderr };
  }

  test.each([
    ["the original", "select", false],
    [
      "a database that logical replication moved",
      "refresh materialized view admin.dump_load with no data",
      false,
    ],
    ["a rehearsal's copy", "update admin.original set is_copy = true", true],
  ])("keeps the meaning of %s", async (_, sql, expected) => {
    await using database = await clone(previous.url);
    await runOnce(database.url, sql);
    expect(await countsAsCopy(database.url)).toBe(expected);
    expect(await command(database.url, "migrate")).toEqual({
      code: 0,
      output: expect.not.stringContaining("REFRESH"),
    });
    expect(await countsAsCopy(database.url)).toBe(expected);
  });

  test("leaves a refreshed database a copy, and the commands say how to repair it", async () => {
    await using database = await clone(previous.url);
    await runOnce(database.url, "refresh materialized view admin.dump_load");
    expect((await command(database.url, "doctor")).output).toMatch(REFRESHED);
    expect(await command(database.url, "migrate")).toEqual({
      code: 0,
      output: expect.stringMatching(REFRESHED),
    });
    expect((await command(database.url, "doctor")).output).toMatch(REFRESHED);
    expect(await countsAsCopy(database.url)).toBe(true);

    expect(await command(database.url, "restore --nothing-lost")).toMatchObject({ code: 0 });
    expect(await countsAsCopy(database.url)).toBe(false);
  });

  test("lets a clone of a used database be recognised before a worker has restarted", async () => {
    await using database = await clone(previous.url);
    await runOnce(
      database.url,
      "insert into consumer.checkpoint (group_id, topic, partition, owner, epoch) values ('g', 't', 0, 'a', 1)",
    );
    await command(database.url, "migrate");
    await using copy = await clone(database.url);
    expect([await countsAsCopy(database.url), await countsAsCopy(copy.url)]).toEqual([false, true]);
  });
});
