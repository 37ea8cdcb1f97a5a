import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";

import { WATCHES_QUERY } from "#core/outbox/watches-sql.ts";

import {
  type Application,
  begin,
  createApplication,
  noticesOf,
  untilRetryingLock,
} from "../support/outbox/application.ts";

let shop: Application;
beforeAll(async () => void (shop = await createApplication()));
afterAll(() => shop[Symbol.asyncDispose]());
beforeEach(() => shop.owner.query("delete from weir.outbox"));

const run = async (sql: string): Promise<unknown[]> => (await shop.owner.query(sql)).rows;

/** Removes the pending entries, and returns their type, subject and data in order. */
const takeEvents = async (): Promise<unknown[]> =>
  (await shop.takeEntries()).map(({ type, subject, data }) => [type, subject, data]);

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
    ["'keyed', '/shop', 'p', '{{n},{n}}'", "one-dimensional"],
    ["'keyed', '', 'p'", "needs a table, a source"],
    ["'keyed', 'order service', 'p'", "source must be a URI-reference"],
    ["'keyed', '/shop', e'p\\n'", "type may not contain control characters"],
    ["'keyed', '/shop', repeat('p', 250)", "type may have at most 256 bytes"],
    ["'keyed', '/shop', 'p', except_columns => '{nope}'", "has no column 'nope'"],
    ["'keyed', '/shop', 'p', key_column => 'nope'", "has no column 'nope'"],
    ["'keyed', '/shop', 'p', except_columns => '{n}'", "cannot hide the primary key"],
    ["'keyed', '/shop', 'p', '{n}', except_columns => '{n}'", "but not both"],
    ["'weir.outbox', '/shop', 'p'", "its own table"],
  ])("rejects (%s)", async (args, message) => {
    await run(
      "create table if not exists keyless (n int); create table if not exists keyed (n int primary key)",
    );
    await expect(run(`select weir.watch_table(${args})`)).rejects.toThrow(message);
  });
});

describe("columns", () => {
  it("reports a changed key with the old one, although no watched column changed", async () => {
    await run(`create table accounts (id int primary key, status text);
      insert into accounts values (1, 'new'), (3, repeat('x', 200));
      select weir.watch_table('accounts', '/shop', 'account', '{status}', 100); update accounts set id = id + 1`);
    expect(await takeEvents()).toEqual([
      ["account.updated", "2", { old: { status: "new" }, new: { status: "new" }, old_key: { id: 1 } }],
      ["account.updated", "4", { key: { id: 4 }, old_key: { id: 3 }, truncated: true }],
    ]);
  });

  it.each(["columns => '{id,note}'", "except_columns => '{raw}'"])(
    "gives a column that is not watched no effect, with %s",
    async (choice) => {
      await run(`drop table if exists raws; create table raws (id int primary key, note json, raw json);
        select weir.watch_table('raws', '/shop', 'raw', ${choice});
        insert into raws values (1, '1', '"\\u0000"'), (2, '"\\u0000"', null);
        update raws set raw = '["\\u0000"]'; delete from raws where id = 1`);
      expect(await takeEvents()).toEqual([
        ["raw.created", "1", { old: null, new: { id: 1, note: 1 } }],
        ["raw.created", "2", { key: { id: 2 }, truncated: true }],
        ["raw.deleted", "1", { old: { id: 1, note: 1 }, new: null }],
      ]);
    },
  );

  it("warns once in each transaction about a watched column that is gone", async () => {
    await run(`create table states (id int primary key, status text); insert into states values (1), (2);
      select weir.watch_table('states', '/shop', 'state', '{status}'); alter table states rename status to state`);
    for (const state of ["blocked", "open"])
      expect(await noticesOf(shop.owner, `update states set state = '${state}'`)).toEqual([
        "Table public.states no longer has a column that its watch names: status.",
      ]);
  });

  it("publishes new columns beside except_columns, but never a renamed secret", async () => {
    await run(`create table users (id int primary key, password text);
      select weir.watch_table('users', '/shop', 'user', except_columns => '{password}');
      alter table users add name text; insert into users values (1, 'secret', 'a');
      alter table users rename password to hash; insert into users values (2, 'secret', 'b')`);
    expect((await shop.takeEntries()).map(({ data }) => data.new)).toEqual([{ id: 1, name: "a" }, { id: 2 }]);
  });

  describe("an excepted column", () => {
    const REPLACE =
      "alter table logins rename password to old; alter table logins add password text, add later text";
    const watch = (names: string) =>
      run(`select weir.watch_table('logins', '/shop', 'login', except_columns => '{${names}}')`);
    const published = async () => (await shop.takeEntries()).map(({ data }) => data.new);
    /** Gives the table the triggers that it has after these settings were stored elsewhere, or by another release. */
    const rewatch = (settings: string) =>
      run(`select weir.create_watch_triggers(watched_table, ${settings})
        from (${WATCHES_QUERY}) watches where watched_table = 'logins'::regclass`);

    beforeEach(async () => {
      // The partition numbers its columns differently.
      await run(`drop table if exists logins;
        create table logins (id int primary key, name text, password text default 'secret') partition by hash (id);
        create table logins_0 (password text, name text, id int not null);
        alter table logins attach partition logins_0 for values with (modulus 1, remainder 0);
        grant all on logins to ${shop.appRole}`);
      await watch("password");
    });

    it.each([
      [REPLACE, { id: 1, name: null, later: null }],
      [`${REPLACE}; alter table logins rename name to title`, { id: 1, title: null, later: null }],
      ["alter table logins drop name; alter table logins rename password to name", { id: 1 }],
      [
        "alter table logins rename password to x; alter table logins rename name to password; alter table logins rename x to name",
        { id: 1 },
      ],
      [
        "alter table logins drop password, add later text, add password text",
        { id: 1, name: null, later: null },
      ],
      ["alter table logins alter password type varchar(99)", { id: 1, name: null }],
    ])("stays out of changes and snapshots after: %s", async (change, row) => {
      await run(change);
      await shop.app.query("insert into logins (id) values (1)");
      await run("select weir.snapshot_table('logins')");
      expect(await published()).toEqual([row, row]);
    });

    it("stays out for a transaction that began before the change", async () => {
      using tx = await begin(shop.app);
      await tx.query("set transaction isolation level repeatable read; select 1");
      await run(REPLACE);
      await tx.query("insert into logins (id) values (1); commit");
      expect(await published()).toEqual([{ id: 1, name: null, later: null }]);
    });

    it("stays out of a table that was created again from a dump, which numbers its columns anew", async () => {
      const [{ triggers }] = (await run(`select string_agg(pg_get_triggerdef(oid), ';') as triggers
        from pg_trigger where tgrelid = 'logins'::regclass`)) as [{ triggers: string }];
      await run(`drop table logins;
        create table logins (id int primary key, password text default 'secret', added text) partition by hash (id);
        create table logins_0 partition of logins for values with (modulus 1, remainder 0);
        ${triggers}; insert into logins (id) values (1); alter table logins drop added; ${REPLACE}`);
      expect(await noticesOf(shop.owner, "insert into logins (id) values (2)")).toEqual([
        expect.stringContaining("may be excepted columns under new names: old"),
      ]);
      expect(await published()).toEqual([
        { id: 1, added: null },
        { id: 2, later: null },
      ]);
    });

    it("stays out of a watch that 0.12.0 has set up, whose other columns can be renamed", async () => {
      await rewatch("watch_settings[:8]");
      await run(`alter table logins rename name to title; insert into logins (id) values (1);
        alter table logins rename title to name; ${REPLACE}; insert into logins (id) values (2)`);
      expect(await published()).toEqual([
        { id: 1, title: null },
        { id: 2, name: null, later: null },
      ]);
    });

    it("is not published by repeating the call that excepted it", async () => {
      await run(REPLACE);
      await expect(watch("password")).rejects.toThrow("under new names: old");
      await watch("password,old");
      await run("insert into logins (id) values (1)");
      await watch("password");
      await run("insert into logins (id) values (2)");
      expect(await published()).toEqual([
        { id: 1, name: null, later: null },
        { id: 2, name: null, later: null, old: "secret" },
      ]);
    });
  });

  it("keeps only the key and the changed columns of an update with changes_only", async () => {
    await run(`create table wide (id int primary key, n int, body text); insert into wide values (1, null, repeat('x', 500));
      select weir.watch_table('wide', '/shop', 'wide', max_bytes => 100, changes_only => true);
      update wide set n = 2; insert into wide values (2, 3, 'y')`);
    expect((await shop.takeEntries()).map(({ data }) => data)).toEqual([
      { old: { id: 1, n: null }, new: { id: 1, n: 2 } },
      { old: null, new: { id: 2, n: 3, body: "y" } },
    ]);
  });
});

describe("extensions", () => {
  beforeAll(() =>
    run(`create table lines (id int primary key, order_id text, n int) partition by hash (id);
      create table lines_0 partition of lines for values with (modulus 1, remainder 0);
      select weir.watch_table('lines', '/shop', 'line', '{n}', key_column => 'order_id')`),
  );
  const takeExtensions = async () => (await shop.takeEntries()).map(({ extensions }) => extensions);

  it("name the table, the transaction, the entry's number and the partition key", async () => {
    using tx = await begin(shop.owner);
    await tx.query("set local array_nulls = off; insert into lines values (1, 'order-7'), (2, null)");
    const { rows } = await tx.query(`select pg_current_xact_id()::text as txid, 'public.lines' as dbtable,
      lpad(seq::text, 19, '0') as sequence from weir.outbox order by seq`);
    await tx.query("commit");
    expect(await takeExtensions()).toEqual([{ ...rows[0], partitionkey: "order-7" }, rows[1]]);
  });

  it("include a transaction's own, which cannot replace the others", async () => {
    await run(`set local weir.extensions = '{"actor": "ada", "dbtable": "x", "partitionkey": "x"}';
      insert into lines values (3)`);
    await run("insert into lines values (4)");
    const usual = { dbtable: "public.lines", txid: expect.any(String), sequence: expect.any(String) };
    expect(await takeExtensions()).toEqual([{ ...usual, actor: "ada" }, usual]);
  });

  it.each(["actor=ada", "null", '{"actorId": 1}'])(
    "leave out the invalid setting %s, with a warning",
    async (given) => {
      const write = `set local weir.extensions = '${given}'; update lines set n = coalesce(n, 0) + 1 where id = 1`;
      expect(await noticesOf(shop.owner, write)).toEqual([
        expect.stringContaining("weir.extensions is invalid"),
      ]);
      expect(Object.keys((await takeExtensions())[0]!).sort()).toEqual([
        "dbtable",
        "partitionkey",
        "sequence",
        "txid",
      ]);
    },
  );
});

describe("beside an open transaction", () => {
  beforeAll(() => run("create table busy (id serial primary key)"));

  it.each([
    ["watch_table('busy', '/shop', 'busy')", 1],
    ["unwatch_table('busy')", 0],
  ])("%s lets other writers through while it waits", async (call, events) => {
    using open = await begin(shop.owner);
    await open.query("insert into busy default values");
    const calling = run(`select weir.${call}`);
    await untilRetryingLock(shop);
    await run("insert into busy default values");
    await open.query("commit");
    await calling;
    await shop.takeEntries();
    await run("insert into busy default values");
    expect(await shop.count("outbox")).toBe(events);
  });

  it("gives up after the caller's lock_timeout", async () => {
    using open = await begin(shop.owner);
    await open.query("insert into busy default values");
    const call = "set local lock_timeout = '1ms'; select weir.watch_table('busy', '/shop', 'busy')";
    await expect(run(call)).rejects.toMatchObject({
      code: "55P03",
      hint: expect.stringContaining("Try again"),
    });
  });
});
