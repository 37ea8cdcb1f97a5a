import knex from "knex";
import pg from "pg";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";

import { OUTBOX_INSTALL_SQL, outboxUninstallSql } from "#core/outbox/install-sql.ts";

import { findPgDump, run as runProgram } from "../support/programs/find.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { createEmptyDatabase } from "../support/database.ts";
import {
  type Application,
  begin,
  createApplication,
  markAsPublished,
  record,
  untilRetryingLock,
} from "../support/outbox/application.ts";

const pgDump = findPgDump();

let shop: Application;
beforeAll(async () => void (shop = await createApplication()));
afterAll(() => shop[Symbol.asyncDispose]());
beforeEach(() => shop.owner.query("delete from weir.outbox"));

const run = async (sql: string): Promise<unknown[]> => (await shop.owner.query(sql)).rows;

describe("installing", () => {
  it("again keeps entries, grants, watched tables and the NOTIFY setting, and does not wait for writers", async () => {
    await run(
      "create table kept (id int primary key); select weir.watch_table('kept', '/shop', 'kept'), weir.set_notify(false)",
    );
    using writer = await begin(shop.app);
    await record(writer, { id: "before" });
    await Promise.all([run(OUTBOX_INSTALL_SQL), run(OUTBOX_INSTALL_SQL)]);
    await writer.query("commit");
    await record(shop.app, { id: "after" });
    await run("insert into kept values (1)");
    expect(await shop.count("outbox")).toBe(3);
    expect(await run("select weir.notifies()")).toEqual([{ notifies: false }]);
  });

  it.each(["all tables", "tables in schema weir"])("works beside a publication for %s", async (tables) => {
    await using database = await createEmptyDatabase();
    await queryOnce(database.url, `create schema weir; create publication everything for ${tables}`);
    for (const sql of [OUTBOX_INSTALL_SQL, OUTBOX_INSTALL_SQL]) await queryOnce(database.url, sql);
    expect(await queryOnce(database.url, "select version from weir.outbox_version")).toEqual([
      { version: 2 },
    ]);
  });

  it("works through Knex, which takes every question mark for a placeholder", async () => {
    await using database = await createEmptyDatabase();
    const db = knex({ client: "pg", connection: database.url });
    try {
      await db.raw(OUTBOX_INSTALL_SQL);
      await db.raw(outboxUninstallSql());
    } finally {
      await db.destroy();
    }
    expect(OUTBOX_INSTALL_SQL + outboxUninstallSql()).not.toContain("?");
  });

  it.skipIf(pgDump === undefined).each(
    [
      ["--schema-only", ""],
      ["--data-only", OUTBOX_INSTALL_SQL],
    ].map(([part, first]) => ({ part: part!, first: first! })),
  )("works after a load of pg_dump $part", async ({ part, first }) => {
    await using original = await createEmptyDatabase();
    await using copy = await createEmptyDatabase();
    const watched = `create table public.days (day int primary key) partition by list (day);
      create table public.rest partition of public.days default; select weir.watch_table('public.days', '/shop', 'day');`;
    await queryOnce(original.url, `${OUTBOX_INSTALL_SQL} ${watched}`);
    if (first !== "") await queryOnce(copy.url, `${first} ${watched}`);
    const dump = await runProgram(pgDump!, [part, "--inserts", original.url]);
    await queryOnce(copy.url, dump.replaceAll(/^\\.*/gm, ""));
    await queryOnce(copy.url, `${OUTBOX_INSTALL_SQL} insert into days values (1)`);
    expect(await queryOnce(copy.url, "select type, version from weir.outbox, weir.outbox_version")).toEqual([
      { type: "day.created", version: 2 },
    ]);
  });

  it.each(["delete from weir.published", "truncate weir.published"])(
    "repairs the sequence after a move, although `%s` has left no entry",
    async (removal) => {
      await using moved = await createApplication();
      await moved.owner.query(`create table orders (id int primary key);
        select weir.watch_table('orders', '/shop', 'order'); insert into orders select generate_series(1, 5)`);
      await markAsPublished(moved.owner, { topic: "t", partition: 0, offset: 0 });
      await moved.owner.query(`${removal}; alter sequence weir.outbox_seq restart`);
      await moved.owner.query(`${OUTBOX_INSTALL_SQL} delete from orders where id = 5`);
      expect(Number((await moved.takeEntries())[0]!.extensions["sequence"])).toBeGreaterThan(5);
    },
  );

  it("refuses to downgrade", async () => {
    using tx = await begin(shop.owner);
    await tx.query("update weir.outbox_version set version = 99");
    await expect(tx.query(OUTBOX_INSTALL_SQL)).rejects.toThrow("newer than this installer");
  });

  it("keeps the new tables of a role named weir out of the outbox's schema", async () => {
    await using database = await createEmptyDatabase();
    const client = new pg.Client({ connectionString: database.url });
    await client.connect();
    try {
      await client.query(`begin;
        do $$ begin if to_regrole('weir') is null then create role weir superuser; end if; end $$; set local role weir;
        ${OUTBOX_INSTALL_SQL} create table later ()`);
      const { rows } = await client.query(`select to_regclass('public.later') is not null as public, setconfig
        from pg_db_role_setting join pg_database d on d.oid = setdatabase where datname = current_database()`);
      expect(rows).toEqual([{ public: true, setconfig: ["search_path=public"] }]);
    } finally {
      await client.end();
    }
  });

  it("is undone by uninstalling, which refuses while entries are pending", async () => {
    await run(
      "create table last (id int primary key); select weir.watch_table('last', '/shop', 'last'); insert into last values (1)",
    );
    await expect(run(outboxUninstallSql())).rejects.toThrow("1 pending and 0 poisoned");
    await run("insert into last values (2)");
    expect(await shop.takeEntries()).toHaveLength(2);
    using open = await begin(shop.owner);
    await open.query("select from last");
    const uninstalling = run(outboxUninstallSql({ force: true }));
    await untilRetryingLock(shop);
    await run("insert into last values (4)");
    await open.query("commit");
    await uninstalling;
    await run(outboxUninstallSql());
    await run("insert into last values (3)");
    expect(await run("select to_regnamespace('weir') as schema")).toEqual([{ schema: null }]);
  });
});
