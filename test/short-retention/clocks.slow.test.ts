import { expect, test } from "vitest";

import { periodOfSize } from "#core/store/periods.ts";
import { ALL_EVENTS, limitedToTypes, type Visibility } from "#core/tenants/visibility.ts";
import { filterOf } from "#core/testing/event-sketch.ts";
import { createEventStore } from "#event-store/postgres/index.ts";
import { dayTable, listAttachedParts } from "#event-store/postgres/retention/catalog.ts";
import { type Database } from "#postgres/db/pool.ts";
import { readExpiredTimes } from "#postgres/retention/expired-times.ts";
import { listShortParts } from "#postgres/retention/short-parts.ts";

import { findKeptSince } from "../../server/retention/kept-since.ts";
import { shortRule } from "../support/retention.ts";
import {
  append,
  DAY_MS,
  HOUR_MS,
  listOverlaps,
  maintain,
  MONTH,
  noonOf,
  openTestDatabase,
  storedEvents,
  whereSays,
} from "../support/short-retention.ts";

// The short retention under outages, future events, wrong clocks and workers that disagree.

const NEVER = new AbortController().signal;
const RULE = shortRule(7, "/api");
const NEXT_MONTH = periodOfSize(periodOfSize(MONTH, "month").before, "month");

async function ids(db: Database): Promise<string[]> {
  return [...(await storedEvents(db)).keys()];
}

test("telemetry expires although no worker ran for the last ten days of the month before", async () => {
  const db = await openTestDatabase();
  await maintain(db, RULE, NEXT_MONTH.from - 10 * DAY_MS);
  await append(db, { id: "waited", source: "/api", time: NEXT_MONTH.from + DAY_MS });
  await maintain(db, RULE, NEXT_MONTH.from + 2 * DAY_MS);
  await maintain(db, RULE, NEXT_MONTH.from + 9 * DAY_MS);
  expect(await ids(db)).toEqual([]);
});

test.each(["before", "after"])(
  "an order at the end of next month, stored %s the rule began, keeps no telemetry",
  async (when) => {
    const db = await openTestDatabase();
    if (when === "after") await maintain(db, RULE, noonOf(10));
    await append(db, { id: "order", source: "/shop", time: NEXT_MONTH.before - HOUR_MS });
    await maintain(db, RULE, noonOf(10));
    await maintain(db, RULE, NEXT_MONTH.from);
    await append(db, { id: "reading", source: "/api", time: NEXT_MONTH.from + HOUR_MS });
    await maintain(db, RULE, NEXT_MONTH.from + 8 * DAY_MS);
    expect(await ids(db)).toEqual(["order"]);
  },
);

test("a future event of a source that is listed only later keeps the long retention", async () => {
  const db = await openTestDatabase();
  await append(db, { id: "early", source: "/api", time: NEXT_MONTH.from + HOUR_MS });
  for (const time of [noonOf(10), NEXT_MONTH.from]) await maintain(db, RULE, time);
  await append(db, { id: "later", source: "/api", time: NEXT_MONTH.from + 3 * DAY_MS });
  await maintain(db, RULE, NEXT_MONTH.from + 12 * DAY_MS);
  expect(await ids(db)).toEqual(["early"]);
});

test.each([
  ["has", [{ id: "order", source: "/shop", time: noonOf(9) }]],
  ["has no", []],
])(
  "after all clocks were 40 days ahead, what Weir says is true again, in a month that %s other events",
  async (_, others) => {
    const db = await openTestDatabase();
    await maintain(db, RULE, noonOf(9));
    await append(db, { id: "removed", source: "/api", time: noonOf(9) - HOUR_MS }, ...others);
    await maintain(db, RULE, noonOf(49));
    await maintain(db, RULE, noonOf(9));
    expect(await listOverlaps(db)).toEqual([]);

    const source = { database: db, store: createEventStore(db), topic: "events" };
    const filter = filterOf(`time >= "${new Date(MONTH).toISOString()}" source = "/api"`);
    const keptSince = (visibility: Visibility) =>
      findKeptSince(source, { filter, now: noonOf(9), visibility }, NEVER);
    expect(await keptSince(ALL_EVENTS)).toBe(BigInt(noonOf(9) - HOUR_MS + 1) * 1_000n);
    expect(await keptSince(limitedToTypes(["*"]))).toBe(BigInt(noonOf(9)) * 1_000n);

    const events = [10, 12].map((day) => ({ id: `day ${day}`, source: "/api", time: noonOf(day) }));
    await append(db, ...events);
    const said = await Promise.all(events.map((event) => whereSays(db, event)));
    expect(said).toEqual([
      expect.stringContaining("keeps events forever"),
      expect.stringContaining("The short retention applies"),
    ]);
    await maintain(db, RULE, noonOf(21));
    expect(await ids(db)).toEqual(["day 10", ...others.map(({ id }) => id)]);
  },
);

test("the day tables that a clock ahead has created make room for those of today", async () => {
  const db = await openTestDatabase();
  const rule = shortRule(7, "/a", "/b", "/c", "/d");
  await maintain(db, rule, noonOf(49));
  await maintain(db, rule, noonOf(2));
  const days = (await listAttachedParts(db.pool)).flatMap((part) => part.days);
  expect(days).toHaveLength(40);
  expect(days.filter((day) => day < NEXT_MONTH.from)).toHaveLength(4 * 4);
});

test("the long retention takes back that future time has expired", async () => {
  const db = await openTestDatabase();
  const rule = { age: { months: 0, days: 7 }, drop: true };
  await maintain(db, rule, noonOf(49));
  await maintain(db, rule, noonOf(9));
  expect((await readExpiredTimes(db, NEVER)).expiredBefore).toBe(MONTH + DAY_MS);
});

test("an event that arrives while its expired part waits to be dropped is not said to be kept", async () => {
  const db = await openTestDatabase();
  const rule = shortRule(1, "/api");
  await maintain(db, rule, NEXT_MONTH.from - HOUR_MS);
  const now = NEXT_MONTH.from + DAY_MS;
  const late = { id: "late", source: "/api", time: noonOf(2), acceptTime: now };
  await append(db, { id: "last", source: "/api", time: NEXT_MONTH.from - 1 }, late);
  await maintain(db, rule, now, { graceMs: HOUR_MS });
  expect(await ids(db)).toEqual(["late"]);
  expect(await whereSays(db, late)).toContain("The short retention applies");
});

test.each([
  ["lists", { own: shortRule(7, "/web"), workerClock: noonOf(10) }],
  ["clocks", { own: RULE, workerClock: noonOf(-30) }],
])("two workers with different %s leave each other's tables alone", async (_, { own, workerClock }) => {
  const db = await openTestDatabase();
  const tables = async (): Promise<string[]> =>
    (await listAttachedParts(db.pool)).flatMap((part) => part.days.map((day) => dayTable(part, day)));
  await maintain(db, RULE, noonOf(10));
  const before = [await tables(), await listShortParts(db)];
  await maintain(db, own, workerClock, { confirmed: RULE, databaseClock: noonOf(10) });
  expect([await tables(), await listShortParts(db)]).toEqual(before);
});
