import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";

import { type Application, begin, createApplication, noticesOf } from "../support/outbox/application.ts";

// The tables belong to a role that has no rights on the outbox, and the outbox's owner watches them.

let shop: Application;
beforeAll(async () => void (shop = await createApplication()));
afterAll(() => shop[Symbol.asyncDispose]());
beforeEach(() => shop.takeEntries());

async function createWatched(table: string, definition: string): Promise<void> {
  await shop.other.query(
    `create table ${table} ${definition}; grant trigger on ${table} to ${shop.ownerRole}`,
  );
  await shop.owner.query(`select weir.watch_table('${table}', '/shop', '${table}')`);
}
const takeRows = async (): Promise<unknown[]> =>
  (await shop.takeEntries()).map(({ data }) => data.new ?? data);

describe("a cast to json", () => {
  beforeAll(async () => {
    await shop.other.query(`create type mood as enum ('calm'); create type pair as (mood mood);
      create domain count as int; create domain moody as mood;
      create function mood_json(mood) returns json language plpgsql as
        $$ begin raise notice '%', current_user; return '1'; end $$;
      create cast (mood as json) with function mood_json(mood);
      create function mood_text(mood) returns text language plpgsql as
        $$ begin raise notice '%', current_user; return '1'; end $$;
      create cast (mood as text) with function mood_text(mood) as implicit`);
    await createWatched(
      "moods",
      "(id mood primary key, list mood[], pair pair, moody moody, count count, raw json)",
    );
  });
  const insert = (raw: string): string =>
    `insert into moods values ('calm', '{calm}', '(calm)', 'calm', 7, '${raw}'); truncate moods`;

  it("runs with the writer's rights, wherever its type is used", async () => {
    for (const raw of ["null", '"\\u0000"'])
      expect(new Set(await noticesOf(shop.other, insert(raw)))).toEqual(new Set([shop.otherRole]));
    expect(await takeRows()).toEqual([
      { id: 1, list: [1], pair: { mood: 1 }, moody: 1, count: 7, raw: null },
      { key: { id: 1 }, truncated: true },
    ]);
  });

  it("does not run at all if the table's owner disables the trigger that converts rows", async () => {
    await shop.other.query("alter table moods disable trigger weir_convert");
    for (const raw of ["null", '"\\u0000"']) expect(await noticesOf(shop.other, insert(raw))).toEqual([]);
    expect(await takeRows()).toEqual([
      { id: "calm", list: ["calm"], pair: "(calm)", moody: "calm", count: 7, raw: null },
      { key: { id: "calm" }, truncated: true },
    ]);
  });

  it("is not reached through a dropped column that has a function's name", async () => {
    await createWatched("stale", "(id int primary key, mood mood, to_jsonb int)");
    await shop.other.query("alter table stale disable trigger weir_convert");
    using tx = await begin(shop.other);
    const notices: unknown[] = [];
    tx.on("notice", ({ message }) => notices.push(message));
    await tx.query("set transaction isolation level repeatable read; select 1");
    await shop.other.query("alter table stale drop to_jsonb");
    await tx.query("insert into stale values (1, 'calm'); commit");
    expect([notices, await takeRows()]).toEqual([[], [{ id: 1, mood: "calm" }]]);
  });

  it("does not run with the rights of another role that takes a snapshot", async () => {
    await expect(shop.superuser.query("select weir.snapshot_table('moods')")).rejects.toThrow(
      `Connect as ${shop.otherRole}`,
    );
  });
});

describe("a partitioned table", () => {
  beforeAll(() => createWatched("readings", "(day int primary key) partition by list (day)"));

  it("still lets its owner create, attach, detach and drop partitions, and watches the new ones", async () => {
    await shop.other.query(`create table day_1 partition of readings for values in (1);
      create table day_2 (like readings including all); alter table readings attach partition day_2 for values in (2);
      create table rest partition of readings default partition by list (day); create table day_3 partition of rest default;
      insert into readings values (1), (3); insert into day_2 values (2);
      alter table readings detach partition day_2; delete from day_2; drop table day_1`);
    expect(await takeRows()).toEqual([{ day: 1 }, { day: 3 }, { day: 2 }]);
  });

  it("records for a transaction that began before the table was watched", async () => {
    await shop.owner.query(`create table late (id int primary key) partition by list (id);
      create table late_1 partition of late default`);
    using tx = await begin(shop.owner);
    await tx.query("set transaction isolation level repeatable read; select 1");
    await shop.owner.query("select weir.watch_table('late', '/shop', 'late')");
    await tx.query("insert into late values (1); commit");
    expect(await takeRows()).toEqual([{ id: 1 }]);
  });

  it("gives its owner no way to record other events, even with access to the schema", async () => {
    await shop.owner.query(`grant usage on schema weir to ${shop.otherRole}`);
    await shop.other.query("create table own (day int primary key)");
    const settings = "'/bank', 'payment', '{day}', '{}', '1000', '{}', '', 'false'";
    const withTrigger = (
      table: string,
      name: string,
    ): string => `create or replace trigger weir_watch after insert on ${table}
      for each row execute function weir.${name}(${settings}); insert into ${table} values (9)`;
    for (const attempt of [
      withTrigger("own", "record_change"),
      withTrigger("own", "record_partition_change"),
      withTrigger("readings", "record_partition_change"),
      "select weir.watch_table('own', '/bank', 'payment')",
      "select weir.watch_table('readings', '/bank', 'payment')",
      `select weir.record_row('own', 'created', array[${settings}], '{1,1,1}')`,
      "select weir.snapshot_table('readings')",
      "select weir.repair_sequence()",
    ])
      await expect(shop.other.query(attempt)).rejects.toMatchObject({ code: "42501" });
    expect(await shop.count("outbox")).toBe(0);
  });
});

it("leaves no row where a writer that may not read the table could see it", async () => {
  await createWatched("secrets", "(id int primary key, secret text default 'hidden')");
  await shop.other.query(`grant insert on secrets to ${shop.appRole}`);
  using tx = await begin(shop.app);
  await tx.query("insert into secrets values (1)");
  expect((await tx.query("select current_setting('weir.change_1') as left")).rows).toEqual([{ left: "" }]);
});
