import fc from "fast-check";
import pg from "pg";
import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";

import { formatEventName } from "#core/event-name.ts";
import { OUTBOX_INSTALL_SQL, outboxUninstallSql } from "#core/outbox/install-sql.ts";

import { createEmptyDatabase } from "../support/database.ts";
import { type Application, begin, createApplication, record } from "./application.ts";

let shop: Application;
beforeAll(async () => void (shop = await createApplication()));
afterAll(() => shop[Symbol.asyncDispose]());
beforeEach(() => shop.owner.query("delete from weir.outbox"));

const run = async (sql: string): Promise<unknown[]> => (await shop.owner.query(sql)).rows;

/** Removes the pending entries, and returns their type, subject and data in order. */
async function takeEvents(): Promise<unknown[]> {
  const { rows } = await shop.owner.query({
    rowMode: "array",
    text: `with taken as (delete from weir.outbox returning *)
      select type, subject, convert_from(data, 'UTF8')::jsonb from taken order by seq`,
  });
  return rows;
}

describe("record_event", () => {
  it("fixes the id and time when it is called, and returns the event's name", async () => {
    using tx = await begin(shop.app);
    const call = "select weir.record_event('t', '/shop') as name";
    const names = [(await tx.query(call)).rows[0].name, (await tx.query(call)).rows[0].name];
    await tx.query("commit");
    const { rows } = await shop.owner.query(
      "select id, occurred_at::text, data from weir.outbox order by seq",
    );
    expect(names).toEqual(rows.map(({ id }) => formatEventName("/shop", id)));
    expect(rows[0].id).not.toBe(rows[1].id);
    expect(rows[0].occurred_at).not.toBe(rows[1].occurred_at);
    expect(rows[0].data).toBeNull();
  });

  it("names events as Weir does", async () => {
    const text = fc.oneof(
      fc.string({ minLength: 1, unit: "grapheme" }),
      fc.string({ minLength: 1, unit: fc.constantFrom(..."aZ9/:.-_~ %\n".split("")) }),
    );
    await fc.assert(
      fc.asyncProperty(text, text, async (source, id) => {
        expect(await record(shop.app, { source, id })).toBe(formatEventName(source, id));
      }),
    );
  });

  it.each([
    ["null, '/shop'", "type"],
    ["'', '/shop'", "type"],
    ["'t', null", "source"],
    ["'t', ''", "source"],
  ])("raises at once for (%s)", async (args, missing) => {
    await expect(shop.app.query(`select weir.record_event(${args})`)).rejects.toThrow(
      `${missing} is null or empty`,
    );
  });

  it("groups entries by Weir's partition key", async () => {
    await record(shop.app, { id: "1", subject: "a" });
    await record(shop.app, { id: "2", subject: "b", extensions: { partitionkey: "/shop#a" } });
    await record(shop.app, { id: "3", subject: "a", extensions: { partitionkey: "" } });
    await record(shop.app, { id: "4" });
    await record(shop.app, { id: "5", source: "/other", extensions: { partitionkey: "/shop" } });
    expect(
      await run("select string_agg(id, '' order by id) as ids from weir.outbox group by key_hash order by 1"),
    ).toEqual([{ ids: "123" }, { ids: "45" }]);
  });

  it("lets the application record events and nothing else, and other roles not even that", async () => {
    for (const sql of ["select from weir.outbox", "delete from weir.published", "select weir.claim(0, 1)"])
      await expect(shop.app.query(sql)).rejects.toThrow("permission denied");
    await expect(shop.app.query("select weir.set_notify(false)")).rejects.toThrow("must be owner");
    expect(
      await run(`select proname from pg_proc where pronamespace = 'weir'::regnamespace
        and prosecdef and has_function_privilege('public', oid, 'execute')`),
    ).toEqual([]);
  });
});

describe("watch_table", () => {
  it("emits the watched columns of inserts, updates and deletes by a role without grants on the outbox", async () => {
    await run(`create table orders (id int primary key, status text, secret text);
      grant all on orders to ${shop.appRole};
      select weir.watch_table('orders', '/shop', 'order', '{status}')`);
    await shop.app.query(`insert into orders values (7, 'new', 'x'); update orders set secret = 'y';
      update orders set status = 'new'; update orders set status = 'paid'; delete from orders`);
    expect(await takeEvents()).toEqual([
      ["order.created", "7", { old: null, new: { status: "new" } }],
      ["order.updated", "7", { old: { status: "new" }, new: { status: "paid" } }],
      ["order.deleted", "7", { old: { status: "paid" }, new: null }],
    ]);
    await run("select weir.unwatch_table('orders'); insert into orders values (8)");
    expect(await takeEvents()).toEqual([]);
  });

  it("handles composite keys, quoted names and partitions added later", async () => {
    await run(`create schema "My Shop";
      create table "My Shop"."Line's" ("N o" int, "Re""g,ion" text, primary key ("Re""g,ion", "N o")) partition by list ("Re""g,ion");
      select weir.watch_table('"My Shop"."Line''s"', '/shop', 'it''s', array['Re"g,ion']);
      create table eu partition of "My Shop"."Line's" default;
      insert into "My Shop"."Line's" values (1, 'eu')`);
    expect(await takeEvents()).toEqual([
      ["it's.created", '["eu",1]', { old: null, new: { 'Re"g,ion': "eu" } }],
    ]);
  });

  it("survives added, dropped and renamed columns", async () => {
    await run(`create table a (id int primary key, x int); create table b (id int primary key, x int, y int);
      select weir.watch_table('a', '/shop', 'a'), weir.watch_table('b', '/shop', 'b', '{x,y}');
      alter table a add z int, drop x; alter table b add z int, drop x; alter table b rename id to key;
      insert into a values (1, 2); insert into b values (3, 4, 5)`);
    expect(await takeEvents()).toEqual([
      ["a.created", "1", { old: null, new: { id: 1, z: 2 } }],
      ["b.created", "3", { old: null, new: { y: 4 } }],
    ]);
  });

  it("gives a key the same valid subject in every session", async () => {
    await run(`create table slots (at timestamptz primary key); create table tags (tag text primary key);
      select weir.watch_table('slots', '/shop', 's'), weir.watch_table('tags', '/shop', 't');
      set local timezone = 'Asia/Tokyo';
      insert into slots values ('2026-01-01Z'); insert into tags values (''), (e'a\\nb')`);
    expect((await takeEvents()).map((event) => (event as string[])[1])).toEqual([
      "2026-01-01T00:00:00+00:00",
      '[""]',
      '["a\\nb"]',
    ]);
  });

  it("emits only the key of a row that is too large or that jsonb cannot hold", async () => {
    await run(`create table docs (id int primary key, body text, raw json); select weir.watch_table('docs', '/shop', 'doc');
      insert into docs values (1, repeat('x', 2000000), null), (2, '', '"\\u0000"'); delete from docs where id = 2`);
    expect(await takeEvents()).toEqual([
      ["doc.created", "1", { key: { id: 1 }, truncated: true }],
      ["doc.created", "2", { key: { id: 2 }, truncated: true }],
      ["doc.deleted", "2", { key: { id: 2 }, truncated: true }],
    ]);
  });

  it.each([
    ["'keyless', '/shop', 'p'", "has no primary key"],
    ["'keyed', '/shop', 'p', '{nope}'", "has no column 'nope'"],
    ["'keyed', '/shop', 'p', '{}'", "columns is empty"],
    ["'keyed', '', 'p'", "needs a table, a source"],
    ["'weir.outbox', '/shop', 'p'", "its own table"],
  ])("rejects (%s)", async (args, message) => {
    await run(
      "create table if not exists keyless (n int); create table if not exists keyed (n int primary key)",
    );
    await expect(run(`select weir.watch_table(${args})`)).rejects.toThrow(message);
  });
});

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
    expect(await run("select tgenabled from pg_trigger where tgname = 'notify_relays'")).toEqual([
      { tgenabled: "D" },
    ]);
  });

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
    expect(await takeEvents()).toHaveLength(2);
    await run(outboxUninstallSql());
    await run(outboxUninstallSql());
    await run("insert into last values (3)");
    expect(await run("select to_regnamespace('weir') as schema")).toEqual([{ schema: null }]);
  });
});
