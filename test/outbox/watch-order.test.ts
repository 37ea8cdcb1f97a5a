import { afterAll, beforeAll, beforeEach, describe, expect, it } from "vitest";

import { type Application, createApplication } from "../support/outbox/application.ts";

let shop: Application;
beforeAll(async () => void (shop = await createApplication()));
afterAll(() => shop[Symbol.asyncDispose]());

const run = (sql: string): Promise<unknown> => shop.owner.query(sql);

/** Creates a trigger of the application. Its name sorts before the outbox's own, so it fires first. */
const trigger = (when: string, body: string, condition = "true", name = "a"): string => `
  create function ${name}() returns trigger language plpgsql as $$ begin ${body}; return coalesce(new, old); end $$;
  create trigger ${name} ${when} on t for each row when (${condition}) execute function ${name}();`;

/** Each case has its triggers, its statements, and the events of row 1 with the value of n that they leave. */
const CASES: readonly (readonly [name: string, triggers: string, statements: string, events: string])[] = [
  [
    "a trigger updates the inserted row",
    trigger("after insert", "update t set n = 1 where id = new.id"),
    "insert into t values (1)",
    "created 0, updated 1",
  ],
  [
    "an earlier row's trigger updates it",
    trigger("after insert", "update t set n = n + 1"),
    "insert into t values (2), (3), (1)",
    "created 0, updated 1, updated 2, updated 3",
  ],
  [
    "a later row's BEFORE trigger updates it",
    trigger("before insert", "update t set n = n + 1"),
    "insert into t values (1), (2)",
    "created 0, updated 1",
  ],
  [
    "a trigger calls itself",
    trigger("after insert or update", "update t set n = n + 1 where id = new.id", "new.n < 3"),
    "insert into t values (1)",
    "created 0, updated 1, updated 2, updated 3",
  ],
  [
    "a trigger first changes a column that is not watched",
    trigger("after insert", "update t set other = 1; update t set n = 1; update t set n = 2"),
    "insert into t values (1)",
    "created 0, updated 1, updated 2",
  ],
  [
    "a trigger undoes an update, twice",
    trigger("after update", "update t set n = 0", "new.n > 0"),
    "insert into t values (1); update t set n = 5; update t set n = 6",
    "created 0, updated 5, updated 0, updated 6, updated 0",
  ],
  [
    "a trigger deletes the inserted row",
    trigger("after insert", "delete from t"),
    "insert into t values (1)",
    "created 0, deleted",
  ],
  [
    "a trigger inserts the deleted row again",
    trigger("after delete", "insert into t values (old.id, old.n + 1)"),
    "insert into t values (1), (2); delete from t; delete from t",
    "created 0, deleted, created 1, deleted, created 2",
  ],
  [
    "a BEFORE trigger deletes the row that an insert replaces",
    trigger("before insert", "delete from t where id = new.id"),
    "insert into t values (1); insert into t values (1, 1)",
    "created 0, deleted, created 1",
  ],
  [
    "a row that a trigger inserted is deleted later",
    trigger("after insert", "insert into t values (1)", "new.id = 3") +
      trigger("after insert", "update t set n = 1 where id = 1", "new.id = 1", "b"),
    "insert into t values (2); delete from t; insert into t values (3); delete from t",
    "created 0, updated 1, deleted",
  ],
  [
    "a function that the statement calls updates the inserted row",
    "create function a(int) returns void language sql as 'update t set n = 1 where id = $1';",
    "with added as (insert into t values (1) returning id) select a(id) from added",
    "created 0, updated 1",
  ],
  [
    "TRUNCATE gives a new row the address of one that was updated",
    "",
    "truncate t; insert into t values (1); update t set n = 1; truncate t; insert into t values (1, 2)",
    "created 0, updated 1, created 2",
  ],
  [
    "a trigger's change is rolled back",
    trigger(
      "after insert",
      "begin update t set n = 9; raise 'no'; exception when others then update t set n = 1; end",
    ),
    "insert into t values (1)",
    "created 0, updated 1",
  ],
];

describe.each([
  ["a table", "", ""],
  [
    "a partitioned table with a key column",
    "partition by list (id); create table rest partition of t default",
    ", key_column => 'other'",
  ],
])("the events of a row in %s are in the order of its changes", (_name, partitions, options) => {
  beforeEach(() =>
    run(`drop function if exists a, b cascade; drop table if exists t;
      create table t (id int primary key, n int default 0, other int) ${partitions};
      select weir.watch_table('t', '/shop', 't', '{n}' ${options})`),
  );

  it.each(CASES)("when %s", async (_case, triggers, statements, expected) => {
    await run(triggers + statements);
    const entries = (await shop.takeEntries()).filter(({ subject }) => subject === "1");
    const events = entries.map(({ type, data }) => [type.slice(2), data.new?.["n"]].join(" ").trim());
    expect(events.join(", ")).toBe(expected);
    for (const values of [
      entries.map(({ micros }) => micros),
      entries.map(({ extensions }) => extensions["sequence"]!),
    ])
      expect(values).toEqual(values.toSorted());
  });
});

it("lets a trigger delete a row on a server that does not count deletions", async () => {
  await run(`drop function if exists a, b cascade; drop table if exists t; create table t (id int primary key);
    select weir.watch_table('t', '/shop', 't'); ${trigger("after insert", "delete from t")}`);
  await shop.superuser.query("set local track_counts = off; insert into t values (1)");
  expect((await shop.takeEntries()).map(({ type }) => type)).toEqual(["t.created", "t.deleted"]);
});
