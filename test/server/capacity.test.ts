import { beforeEach, expect, onTestFinished, test } from "vitest";

import { KEEP_FOREVER } from "#core/retention/rule.ts";
import { readDatabaseSize } from "#postgres/db/health/size.ts";
import { transaction } from "#postgres/db/tx.ts";
import { confirmRule } from "#postgres/retention/confirmed-rule.ts";
import { insertShortPart } from "#postgres/retention/short-parts.ts";
import { recordSize } from "#postgres/retention/sizes.ts";
import { loadConfig } from "#runtime/config.ts";
import { detailOf } from "#runtime/finding.ts";

import { checkCapacity } from "../../server/accounting/capacity.ts";
import { checkDisk } from "../../commands/doctor/disk.ts";
import { useDatabase } from "../support/postgres/fixture.ts";

const GIB = 1024 ** 3;
const suite = useDatabase();
beforeEach(() => suite.db.pool.query("delete from admin.database_size"));

const details = async (capacity?: number): Promise<string[]> =>
  (await checkCapacity(suite.db, capacity)).map((each) => `${each.status}: ${detailOf(each)}`);
const doctor = (env: Record<string, string> = {}): Promise<unknown> =>
  checkDisk(loadConfig(["database", "maintenance"], { WEIR_DATABASE_URL: suite.url, ...env }));
const recordGrowth = (): Promise<unknown> =>
  suite.db.pool.query(`insert into admin.database_size (day, bytes, lowest_bytes)
    select date_trunc('day', now(), 'UTC') - n * interval '24 h', (20 - n) * 2 ^ 30, 0 from generate_series(1, 20) as n`);

test("warns at 80% of the capacity, and says what to set", async () => {
  const bytes = Number(await readDatabaseSize(suite.db));
  expect(await details()).toEqual([]);
  expect(await details(bytes / 0.77)).toEqual([]);
  expect(await details(bytes / 0.81)).toEqual([
    expect.stringMatching(/^warning: .*\(8\d%\).* WEIR_RETENTION_DROP=true/),
  ]);
});

test("warns two weeks before the capacity is reached", async () => {
  await recordGrowth();
  expect(await details(16 * GIB)).toEqual([]);
  expect(await details(13 * GIB)).toEqual([
    expect.stringContaining("At 1.0 GiB a day, it will be full around 2"),
  ]);
});

test("keeps the last and the lowest size of nine days", async () => {
  await recordGrowth();
  for (const bytes of [7n, 3n, 5n])
    await recordSize(suite.db, bytes, { capacity: undefined, retention: undefined });
  const { rows } = await suite.db.pool.query(
    "select bytes, lowest_bytes from admin.database_size order by day offset 8",
  );
  expect(rows).toEqual([{ bytes: "5", lowest_bytes: "3" }]);
});

test("says when how much space will return, and that detaching returns none", async () => {
  const periods = [1, 5, 2].map((size, month) => ({
    from: Date.UTC(2200, month),
    before: Date.UTC(2200, month + 1),
    bytes: size * GIB,
  }));
  const record = (drop: boolean): Promise<void> =>
    recordSize(suite.db, 1n, {
      capacity: undefined,
      retention: { age: { months: 0, days: 1 }, drop, periods },
    });
  await record(true);
  expect(await details()).toEqual([
    "note: Retention will delete 1.0 GiB on 2200-02-02 UTC: the events dated before 2200-02-01 UTC. Its largest amount is 5.0 GiB, on 2200-03-02 UTC.",
  ]);
  expect(await doctor()).toMatchObject([{ status: "ok" }]);
  await record(false);
  expect(await details()).toEqual([expect.stringContaining("frees no space")]);
  expect((await details(1))[0]).toMatch(/or drop any detached partitions and set WEIR_RETENTION_DROP=true/);
});

test("follows a newly confirmed retention before a worker has measured again", async () => {
  onTestFinished(async () => void (await suite.db.pool.query("delete from admin.confirmed_retention")));
  const day = { from: Date.UTC(2200, 0, 1), before: Date.UTC(2200, 0, 2), bytes: GIB };
  const measured = { periods: [day], shortPeriods: [{ ...day, pattern: "/api" }] };
  const rule = { age: { months: 13, days: 0 }, drop: true, short: { days: 7, sources: ["/api"] } };
  await recordSize(suite.db, 1n, { capacity: undefined, retention: { ...rule, ...measured } });

  await confirmRule(suite.db, { ...rule, age: { months: 4, days: 0 }, short: { ...rule.short, days: 2 } });
  expect(await details()).toEqual([expect.stringMatching(/GiB on 2200-01-04 .*GiB on 2200-05-02 /)]);
  await confirmRule(suite.db, { drop: false, short: { days: 2, sources: ["/other"] } });
  expect((await details()).join()).not.toContain("will delete");
  await confirmRule(suite.db, KEEP_FOREVER);
  expect(await details()).toEqual([]);
});

test("without a capacity or a retention, the doctor says that events are kept forever, and how fast they grow", async () => {
  await recordGrowth();
  expect(await doctor()).toMatchObject([
    { status: "note", message: expect.stringMatching(/^Events are kept forever\..* 1\.0 GiB a day/) },
  ]);
  expect(await doctor({ WEIR_RETENTION: "7d", WEIR_RETENTION_DROP: "false" })).toMatchObject([
    { status: "ok" },
  ]);
  expect(await doctor({ WEIR_DATABASE_CAPACITY: "1TB" })).toMatchObject([{ status: "ok" }]);
  expect(await doctor({ WEIR_DATABASE_CAPACITY: "10GB" })).toMatchObject([
    { title: "The database is filling up" },
  ]);
  expect(() => doctor({ WEIR_DATABASE_CAPACITY: "10" })).toThrow("such as 10GB");
});

test("says which events the short retention deletes and when, and that earlier ones stay", async () => {
  const day = (date: number): number => Date.UTC(2200, 0, date);
  await transaction(suite.db, async (tx) => {
    for (const [pattern, from, before] of [
      ["/api", 11, 32],
      ["/api", 60, 91],
      ["/devices/*", 20, 32],
    ] as const) {
      const id = await insertShortPart(tx, pattern, { from: day(from), before: day(before) });
      await tx.query({ text: `create table events.event_short_${id} ()` });
    }
  });
  const shortPeriods = [11, 12].map((date) => ({
    pattern: "/api",
    from: day(date),
    before: day(date + 1),
    bytes: GIB,
  }));
  const retention = {
    drop: false,
    short: { days: 7, sources: ["/api", "/devices/*"] },
    periods: [],
    shortPeriods,
  };
  await recordSize(suite.db, 1n, { capacity: undefined, retention });
  const [note] = await checkCapacity(suite.db, undefined);
  expect(note!.title).not.toMatch(/old/i);
  expect(note!.message.split(/(?<=\.) /)).toEqual([
    "The short retention will delete 1.0 GiB on 2200-01-19 UTC: the events of /api dated 2200-01-11 UTC.",
    "With the later days, it will free 2.0 GiB.",
    "The short retention applies to the events of /api dated 2200-01-11 UTC or later, and deletes the first of them on 2200-01-19 UTC.",
    "Earlier events stay forever.",
    "The events of /api dated from 2200-02-01 UTC to 2200-02-28 UTC may stay forever, because events of that time were stored before the source was listed.",
    "The short retention applies to the events of /devices/* dated 2200-01-20 UTC or later, and deletes the first of them on 2200-01-28 UTC.",
    "Earlier events stay forever.",
  ]);
});
