import { expect, test } from "vitest";

import { KEEP_FOREVER } from "#core/retention/rule.ts";
import { migrate } from "#event-store/setup.ts";
import { readRetentionLayout } from "#postgres/retention/short-parts.ts";

import { createDatabaseBefore, runOnce } from "../support/database.ts";
import { silentLogger } from "../support/logger.ts";
import { openDatabase } from "../support/postgres/fixture.ts";
import { shortRule } from "../support/retention.ts";

// The states in which Weir 0.14 leaves its short parts. A row has its times as days of January 2026, in which day 32 is 1 February,
// and ends with whether the part has a table.

type Row = readonly [
  string,
  starts: number,
  ends: number,
  expired: number | null,
  removed: number | null,
  boolean,
];

const day = (date: number): number => Date.UTC(2026, 0, date);
const RULE = shortRule(7, "/api", "/devices/*");

async function upgrade(rows: readonly Row[]) {
  await using database = await createDatabaseBefore("0216");
  const sql = (date: number | null) => (date === null ? "null" : `'${new Date(day(date)).toISOString()}'`);
  const statements = rows.map(
    ([pattern, starts, ends, expired, removed, hasTable], index) =>
      `insert into consumer.short_part (pattern, starts, ends, expired_before, removed_before, removed_types)
      values ('${pattern}', ${[starts, ends, expired, removed].map(sql).join()}, '{${removed === null ? "" : `type${index}`}}');
      ${hasTable ? `create table events.event_short_${index + 1} ();` : ""}`,
  );
  await runOnce(
    database.url,
    `${statements.join("")} insert into admin.confirmed_retention (rule) values ('${JSON.stringify(RULE)}')`,
  );
  await migrate({ url: database.url, logger: silentLogger });
  await using db = openDatabase(database.url);
  return await readRetentionLayout(db);
}

test("parts that do not overlap stay as they are, and so does the consent", async () => {
  const { rule, parts } = await upgrade([
    ["/api", 1, 12, 12, 12, false],
    ["/api", 12, 32, 14, 13, true],
    ["/devices/*", 1, 32, 14, 14, true],
  ]);
  expect(rule).toEqual(RULE);
  expect(parts).toMatchObject([
    { from: day(1), before: day(12), removedBefore: day(12), removedTypes: ["type0"] },
    { pattern: "/devices/*" },
    { from: day(12), before: day(32), removedBefore: day(13), removedTypes: ["type1"] },
  ]);
});

test("a part whose events were said to be kept needs consent again, and overlaps no dropped part", async () => {
  const { rule, parts } = await upgrade([
    ["/api", 1, 32, 32, 10, false],
    ["/api", 11, 32, null, null, true],
    ["/devices/*", 1, 32, null, null, true],
  ]);
  expect(rule).toEqual(shortRule(7, "/devices/*"));
  expect(parts.filter(({ pattern }) => pattern === "/api")).toMatchObject([
    { isDropped: true, from: day(1), before: day(11), removedBefore: day(10), removedTypes: ["type0"] },
    { isDropped: false, from: day(11), removedBefore: undefined, removedTypes: [] },
  ]);
});

test("a part that has replaced a dropped one for all of its time records what that one removed", async () => {
  const { rule, parts } = await upgrade([
    ["/api", 1, 32, 32, 10, false],
    ["/devices/*", 1, 32, 32, null, false],
    ["/api", 1, 32, null, null, true],
    ["/devices/*", 1, 32, null, null, true],
  ]);
  expect(rule).toEqual({ ...KEEP_FOREVER, drop: RULE.drop });
  expect(parts).toMatchObject([
    { pattern: "/api", isDropped: false, removedBefore: day(10), removedTypes: ["type0"] },
    { pattern: "/devices/*", isDropped: false, removedBefore: undefined },
  ]);
});
