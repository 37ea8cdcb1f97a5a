import { beforeAll, expect, test } from "vitest";

import { classify } from "#postgres/db/errors.ts";
import { CommitUnknownError, pipelinedTransaction, transaction, type Tx } from "#postgres/db/tx.ts";

import { createProxy, openDatabase, useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();
const write = (tx: Tx, n: number): Promise<unknown> =>
  tx.query({ text: "insert into public.note (n) values ($1)", values: [n] });
const written = async (): Promise<number[]> =>
  (await suite.db.pool.query<{ n: number }>("select n from public.note order by n")).rows.map(({ n }) => n);
const failureOf = (work: Promise<unknown>): Promise<unknown> =>
  work.then(
    () => "none",
    (error: unknown) => error,
  );

beforeAll(async () => {
  await suite.db.pool.query("create table public.note (n int primary key deferrable initially deferred)");
});

test("a COPY that fails before it reads its data leaves the connection usable", async () => {
  await using db = openDatabase(suite.url, { poolSize: 1 });
  const input = Buffer.from("1\n2\n");
  const count = await transaction(db, async (tx) => {
    await tx.query({ text: "create temporary table copied (n int)" });
    const failing = tx.pipeline([{ text: "savepoint before" }, { text: "copy missing from stdin", input }]);
    await expect(failing).rejects.toThrow("missing");
    await tx.pipeline([{ text: "rollback to before" }, { text: "copy copied from stdin", input }]);
    return (await tx.query({ text: "select from copied" })).rowCount;
  });
  expect(count).toBe(2);
});

test("a pipelined transaction commits all its statements or none, and can be repeated on its connection", async () => {
  await using db = openDatabase(suite.url, { poolSize: 1 });
  const insert = (name: string, n: string) => ({
    name,
    text: "insert into public.note values ($1) returning n",
    values: [n],
  });
  const run = (second: string) =>
    pipelinedTransaction(db, async (tx) => {
      const [first] = await tx.pipeline([insert("first", "70")]);
      const rest = [
        insert("second", String(first!.rows[0].n + 1)),
        insert("third", second),
        insert("fourth", "73"),
      ];
      const results = rest.map((statement) => tx.defer(statement));
      expect(results[0]).toThrow("has not run yet");
      return results;
    });
  await expect(run("no number")).rejects.toMatchObject({ code: "22P02" });
  expect((await written()).filter((n) => n >= 70 && n <= 73)).toEqual([]);
  expect((await run("72")).map((result) => result().rows)).toEqual([[{ n: 71 }], [{ n: 72 }], [{ n: 73 }]]);
  expect(await written()).toEqual(expect.arrayContaining([70, 71, 72, 73]));
});

test("a transaction commits its writes and returns its work's result", async () => {
  expect(await transaction(suite.db, async (tx) => (await write(tx, 1), "done"))).toBe("done");
  expect(await written()).toContain(1);
});

test("a database error rolls back, and the connection is reused", async () => {
  await using db = openDatabase(suite.url, { poolSize: 1 });
  const pidOf = async (): Promise<unknown> => (await db.pool.query("select pg_backend_pid()")).rows;
  const pid = await pidOf();
  const failure = await failureOf(
    transaction(db, async (tx) => {
      await write(tx, 2);
      await tx.query({ text: "select 1 / 0" });
    }),
  );
  expect(failure).toMatchObject({ code: "22012" });
  expect(await written()).not.toContain(2);
  expect(await pidOf()).toEqual(pid);
});

test("a connection to a server that has become a standby is not reused", async () => {
  await using db = openDatabase(suite.url, { poolSize: 1 });
  const name = new URL(suite.url).pathname.slice(1);
  await suite.db.pool.query(`alter database ${name} set default_transaction_read_only = on`);
  await db.pool.query("select 1");
  await suite.db.pool.query(`alter database ${name} reset default_transaction_read_only`);
  expect(await failureOf(transaction(db, (tx) => write(tx, 12)))).toMatchObject({ code: "25006" });
  await transaction(db, (tx) => write(tx, 12));
  expect(await written()).toContain(12);
});

test("an application error leaves no open transaction on the connection", async () => {
  await using db = openDatabase(suite.url, { poolSize: 1 });
  const failure = transaction(db, async (tx) => {
    await write(tx, 10);
    throw new Error("application error");
  });
  await expect(failure).rejects.toThrow("application error");
  await transaction(db, (tx) => write(tx, 11));
  expect(await written()).toEqual(expect.arrayContaining([11]));
  expect(await written()).not.toContain(10);
});

test("an error that the work swallows is detected at COMMIT", async () => {
  const hidden = transaction(suite.db, async (tx) => {
    await write(tx, 3);
    await failureOf(tx.query({ text: "select 1 / 0" }));
  });
  await expect(hidden).rejects.toThrow(/rolled the transaction back/);
  expect(await written()).not.toContain(3);
});

test("an error raised by COMMIT itself is not an unknown outcome", async () => {
  const failure = await failureOf(
    transaction(suite.db, async (tx) => {
      await write(tx, 4);
      await write(tx, 4);
    }),
  );
  expect(failure).toMatchObject({ code: "23505" });
  expect(await written()).not.toContain(4);
});

test("a write is lost if the backend dies before COMMIT", async () => {
  await using db = openDatabase(suite.url, { poolSize: 1 });
  const failure = await failureOf(
    transaction(db, async (tx) => {
      await write(tx, 5);
      const { rows } = await tx.query<{ pid: number }>({ text: "select pg_backend_pid() as pid" });
      await suite.db.pool.query("select pg_terminate_backend($1)", [rows[0]!.pid]);
      await tx.query({ text: "select 1" });
    }),
  );
  expect(classify(failure)).toBe("unavailable");
  expect(failure).not.toBeInstanceOf(CommitUnknownError);
  expect(await written()).not.toContain(5);
  await transaction(db, (tx) => write(tx, 6));
  expect(await written()).toContain(6);
});

test.each([
  { when: "before", durable: false },
  { when: "after", durable: true },
] as const)("a connection lost $when COMMIT ran is an unknown outcome", async ({ when, durable }) => {
  await using proxy = await createProxy(suite.url);
  await using db = openDatabase(proxy.url);
  const n = durable ? 8 : 7;
  proxy.breakAt("commit", when);
  const failure = await failureOf(transaction(db, (tx) => write(tx, n)));
  expect(failure).toBeInstanceOf(CommitUnknownError);
  expect(classify(failure)).toBe("unavailable");
  expect((await written()).includes(n)).toBe(durable);
});

test("a transaction that has ended rejects further writes", async () => {
  let kept: Tx | undefined;
  await transaction(suite.db, async (tx) => void (kept = tx));
  expect(() => write(kept!, 9)).toThrow(/has ended/);
  expect(await written()).not.toContain(9);
});
