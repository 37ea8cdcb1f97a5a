import { inspect } from "node:util";

import { eq, sql } from "drizzle-orm";
import { integer, pgTable, text } from "drizzle-orm/pg-core";
import pg from "pg";
import { beforeAll, expect, test } from "vitest";

import { bytea, INFINITE_MICROS, int8, timestampMicros } from "#postgres/db/encoding/columns.ts";
import { QueryTimeoutError } from "#postgres/db/errors.ts";
import { orm, ormRead } from "#postgres/db/orm.ts";
import { transaction } from "#postgres/db/tx.ts";

import { openDatabase, useDatabase } from "../../support/postgres/fixture.ts";

const suite = useDatabase();

const samples = pgTable("sample", {
  id: integer().primaryKey(),
  note: text(),
  time: timestampMicros(),
  count: int8(),
  bytes: bytea(),
});

beforeAll(async () => {
  await suite.db.pool.query(`
    create table sample (id int primary key, note text, time timestamptz, count bigint, bytes bytea);
    insert into sample (id) values (0)`);
});

test("bigint and bytea values round-trip exactly", async () => {
  const bytes = new Uint8Array([9, 0, 92, 255]).subarray(1);
  const [row] = await orm(suite.db.pool)
    .insert(samples)
    .values({ id: 1, count: 2n ** 63n - 1n, bytes })
    .returning();
  expect(row).toEqual({ id: 1, note: null, time: null, count: 2n ** 63n - 1n, bytes: Buffer.from(bytes) });
});

test.each(["UTC", "America/St_Johns", "Asia/Kathmandu"])(
  "timestamps round-trip to the microsecond in time zone %s, whatever the server's date style",
  async (timezone) => {
    await using db = openDatabase(`${suite.url}?options=-c%20DateStyle=German`, { settings: { timezone } });
    const times = [
      0n,
      -1n,
      1_700_000_000_123_456n,
      1_709_164_800_120_000n, // a leap day
      -62_135_596_800_000_001n, // 1 BC, when zone offsets have seconds
      9_224_318_015_999_999_999n, // PostgreSQL's last timestamp
      INFINITE_MICROS,
      -INFINITE_MICROS,
    ];
    for (const time of times) {
      const rows = await orm(db.pool).update(samples).set({ time }).where(eq(samples.id, 0)).returning();
      expect(rows).toMatchObject([{ time }]);
    }
  },
);

test("a failed query rejects with pg's error, which has the SQLSTATE and not the bound parameters", async () => {
  const duplicate = { id: 0, note: "s3cret" };
  const errors = await Promise.all(
    [
      orm(suite.db.pool).insert(samples).values(duplicate),
      transaction(suite.db, (tx) => orm(tx).insert(samples).values(duplicate).returning()),
      ormRead(suite.db)
        .select()
        .from(samples)
        .where(sql`1 / ${samples.id} = length(${duplicate.note})`),
    ].map((query) => query.catch((error: unknown) => error)),
  );
  expect(errors).toMatchObject([{ code: "23505" }, { code: "23505" }, { code: "22012" }]);
  for (const error of errors) expect(error).toBeInstanceOf(pg.DatabaseError);
  expect(inspect(errors)).not.toContain(duplicate.note);
});

test("a query on a transaction is rolled back with it", async () => {
  const failed = transaction(suite.db, async (tx) => {
    await orm(tx).insert(samples).values({ id: 2 });
    throw new Error("abandoned");
  });
  await expect(failed).rejects.toThrow("abandoned");
  expect(await ormRead(suite.db).select().from(samples).where(eq(samples.id, 2))).toEqual([]);
});

test("a read rejects with the reason of its aborted signal", async () => {
  const reason = new Error("no longer needed");
  await expect(ormRead(suite.db, AbortSignal.abort(reason)).select().from(samples)).rejects.toBe(reason);
});

test("a read that exceeds the statement timeout rejects with QueryTimeoutError", async () => {
  await using db = openDatabase(suite.url, { statementTimeoutMs: 200 });
  const slow = ormRead(db)
    .select({ slept: sql`pg_sleep(60)` })
    .from(samples);
  await expect(slow).rejects.toBeInstanceOf(QueryTimeoutError);
});
