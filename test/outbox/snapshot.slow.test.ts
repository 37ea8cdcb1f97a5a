import { afterAll, beforeAll, beforeEach, expect, inject, it } from "vitest";

import { runInProcess } from "../support/cli/command.ts";
import { type Application, begin, createApplication } from "../support/outbox/application.ts";

let shop: Application;
beforeAll(async () => void (shop = await createApplication()));
afterAll(() => shop[Symbol.asyncDispose]());
beforeEach(() => shop.takeEntries());

const run = async (sql: string): Promise<Record<string, unknown>[]> => (await shop.owner.query(sql)).rows;
const snapshot = (table: string, ...args: string[]) =>
  runInProcess(["outbox", "snapshot", table, shop.ownerUrl, ...args]);
const takeSubjects = async (): Promise<string[]> => (await shop.takeEntries()).map(({ subject }) => subject);

async function createCounters(table: string, rows: number): Promise<void> {
  await run(`create table ${table} (id int primary key, n int default 0, secret text default 'hidden');
    insert into ${table} select generate_series(1, ${rows});
    select weir.watch_table('${table}', '/shop', 'counter', except_columns => '{secret}', key_column => 'id')`);
}

it("records each row as a change event would, in chunks that continue each other", async () => {
  await createCounters("few", 4);
  expect(await run("select weir.snapshot_table('few', max_rows => 2) as after")).toEqual([
    { after: '["2"]' },
  ]);
  expect(await run(`select weir.snapshot_table('few', '["2"]', 2) as after`)).toEqual([{ after: null }]);
  expect(await shop.takeEntries()).toMatchObject(
    [1, 2, 3, 4].map((id) => ({
      type: "counter.snapshot",
      subject: String(id),
      data: expect.toSatisfy((data) => JSON.stringify(data) === `{"new":{"n":0,"id":${id}},"old":null}`),
      extensions: {
        dbtable: "public.few",
        partitionkey: String(id),
        sequence: expect.stringMatching(/^\d{19}$/),
      },
    })),
  );
});

it("follows the index's order for composite keys, extension types and partitions", async () => {
  await shop.superuser.query("create extension citext schema public");
  await run(`create table tags (t citext, at timestamptz, primary key (t, at)) partition by hash (t);
    create table tags_0 partition of tags for values with (modulus 2, remainder 0);
    create table tags_1 partition of tags for values with (modulus 2, remainder 1);
    insert into tags select t, at from unnest(array['a', 'B', 'c''s', 'D']) t, unnest('{2026-01-01Z,infinity}'::timestamptz[]) at;
    select weir.watch_table('tags', '/shop', 'tag')`);
  expect(await snapshot("tags", "--chunk-size", "1")).toMatchObject({
    code: 0,
    stdout: expect.stringContaining("8 rows"),
  });
  expect(new Set(await takeSubjects()).size).toBe(8);
});

it("leaves a consumer with the table's state, while writers change it", async () => {
  await createCounters("live", 600);
  let isDone = false;
  const writers = [1, 2, 3].map(async (writer) => {
    for (let step = 0; step < 1_500 && !isDone; step += 1) {
      const id = 1 + ((step * 37 + writer * 211) % 650);
      await run(
        step % 5 === 0
          ? `delete from live where id = ${id}`
          : `insert into live values (${id}) on conflict (id) do update set n = live.n + 1; select pg_sleep(0.002)`,
      );
    }
  });
  const { code } = await snapshot("live", "--chunk-size", "20");
  isDone = true;
  await Promise.all(writers);
  const entries = await shop.takeEntries();
  const state = new Map(entries.map(({ subject, data }) => [Number(subject), data.new]));
  const rows = [...state].sort(([a], [b]) => a - b).flatMap(([, row]) => row ?? []);
  expect(code).toBe(0);
  expect(new Set(entries.map(({ type }) => type))).toContain("counter.updated");
  expect(rows).toEqual(await run("select id, n from live order by id"));
});

it("retries a chunk whose row is being written, and lets other writers through meanwhile", async () => {
  await createCounters("locked", 3);
  using writer = await begin(shop.owner);
  await writer.query("update locked set n = 1 where id = 3");
  await expect(run("select weir.snapshot_table('locked')")).rejects.toMatchObject({ code: "55P03" });
  const running = snapshot("locked");
  const rolledBack = "select from pg_stat_activity where datname = current_database() and query = 'rollback'";
  await expect.poll(() => run(rolledBack)).toHaveLength(1);
  await run("update locked set n = 1 where id = 1");
  await writer.query("commit");
  expect(await running).toMatchObject({ code: 0 });
  expect((await shop.takeEntries()).slice(-3).map(({ data }) => data.new?.["n"])).toEqual([1, 0, 1]);
});

it("prints where to continue after a failure", async () => {
  await createCounters("resumed", 5);
  await run("alter table weir.outbox add constraint full_disk check (subject <> '4')");
  const failed = await snapshot("resumed", "--chunk-size", "2");
  await run("alter table weir.outbox drop constraint full_disk");
  expect(failed).toMatchObject({
    code: 3,
    stderr: expect.stringContaining(`2 rows. To continue from here, add --after '["2"]'`),
  });
  expect(await snapshot("resumed", "--after", '["2"]')).toMatchObject({ code: 0 });
  expect(await takeSubjects()).toEqual(["1", "2", "3", "4", "5"]);
});

it("says what to do in a database without an outbox", async () => {
  const url = Object.assign(new URL(inject("databaseUrl")), { pathname: "/postgres" }).href;
  expect(await runInProcess(["outbox", "snapshot", "pg_class", url])).toMatchObject({
    code: 3,
    stderr: expect.stringContaining("Run `weir outbox install` first."),
  });
});

it("works for a role that does not own the table, unless a policy would hide rows from it", async () => {
  await createCounters("shared", 2);
  await run(`grant select, update on shared to ${shop.appRole}`);
  await shop.app.query("select weir.snapshot_table('shared')");
  expect(await takeSubjects()).toEqual(["1", "2"]);
  await run("alter table shared enable row level security");
  await expect(shop.app.query("select weir.snapshot_table('shared')")).rejects.toThrow("row-level security");
});

it.each([
  ["'pg_class'", "is not watched"],
  ["'few', '17'", "what the previous call"],
  [`'few', '["1", "2"]'`, "what the previous call"],
  ["'few', null, 0", "from 1 to 10000"],
])("rejects (%s)", async (args, message) => {
  await expect(run(`select weir.snapshot_table(${args})`)).rejects.toThrow(message);
});
