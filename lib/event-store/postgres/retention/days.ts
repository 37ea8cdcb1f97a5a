import { MAX_DAY_TABLES, SHORT_DAYS_AHEAD, type ShortRetention } from "#core/retention/rule.ts";
import { periodOfSize, type TimeSpan } from "#core/store/periods.ts";
import { DAY_MS } from "#core/time-units.ts";
import { type Database } from "#postgres/db/pool.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { LOCK_GROUPS } from "../../row-groups/lock.ts";
import { changePartitions, lockEvents, waitingLonger } from "../partitions/change.ts";
import { attachTable, createTable, timeIsIn } from "../partitions/tables.ts";
import {
  type AttachedPart,
  dayTable,
  hasEvents,
  lateTable,
  listAttachedParts,
  MAX_READ_BYTES,
  partTable,
} from "./catalog.ts";

// Creates the day tables of the short parts that catalog.ts shows.

/** A day's rows move out of the late table while storing waits. A day that has more rows there gets no table. */
const MAX_MOVED_ROWS = 5_000;

/**
 * Creates the missing day tables of the parts that a rule covers, and moves their rows out of the late tables. It passes
 * over a day for which that would pause storing for long. Returns the names of the tables that it has not created.
 *
 * @throws a lock timeout if the tables stay in use.
 */
export async function createDays(
  db: Database,
  rule: ShortRetention,
  now: number,
): Promise<readonly string[]> {
  const parts = await listAttachedParts(db.pool, rule.sources);
  const skipped: string[] = [];
  for (const day of wantedDays(rule, now))
    for (const part of parts.filter((each) => lacksTable(each, day))) {
      const outcome = await changePartitions(db, (tx) => createDay(tx, part.id, day, rule, now));
      if (outcome === "skipped") skipped.push(dayTable(part, day.from));
    }
  return skipped;
}

/** The days that should have a table. Today comes first, because its events are arriving, and the days that are still kept come last. */
function wantedDays({ days }: ShortRetention, now: number): readonly TimeSpan[] {
  const ahead = Array.from({ length: 1 + SHORT_DAYS_AHEAD }, (_, index) => index);
  const behind = Array.from({ length: days }, (_, index) => -1 - index);
  return [...ahead, ...behind].map((offset) => periodOfSize(now + offset * DAY_MS, "day"));
}

function lacksTable({ from, before, days }: AttachedPart, day: TimeSpan): boolean {
  return day.from >= from && day.before <= before && !days.includes(day.from);
}

async function createDay(
  tx: Tx,
  partId: number,
  day: TimeSpan,
  rule: ShortRetention,
  now: number,
): Promise<"done" | "skipped"> {
  const parts = await listAttachedParts(tx, rule.sources);
  const part = parts.find(({ id }) => id === partId);
  if (part === undefined || !lacksTable(part, day)) return "done";
  const isFull = parts.flatMap(({ days }) => days).length >= MAX_DAY_TABLES;
  const spare = isFull ? await findSpareTable(tx, parts, now) : undefined;
  if (isFull && spare === undefined) return "skipped";
  const late = `events.${lateTable(part)}`;
  const tooLarge = await tx.query({
    text: `select where pg_relation_size('${late}') > ${MAX_READ_BYTES}
      or exists (select from ${late} where ${timeIsIn(day)} offset ${MAX_MOVED_ROWS})`,
  });
  if (tooLarge.rowCount === 1) return "skipped";
  const table = dayTable(part, day.from);
  // While a partition is being ended early, its parts have a further constraint, which the new table must have too.
  await createTable(tx, table, { like: partTable(part) });
  // Whoever builds row groups relies on the rows staying in their places.
  await waitingLonger(tx, () => tx.query({ text: LOCK_GROUPS }));
  await lockEvents(tx);
  // An event may have been stored before the lock was granted.
  if (spare !== undefined && !(await hasEvents(tx, spare)))
    await tx.query({ text: `drop table events.${spare}` });
  await tx.query({
    text: `with moved as (delete from ${late} where ${timeIsIn(day)} returning *) insert into events.${table} select * from moved`,
  });
  await attachTable(tx, partTable(part), table, day);
  return "done";
}

/** Finds an empty table of a day that is too far ahead, as a clock that was ahead leaves them. */
async function findSpareTable(
  tx: Tx,
  parts: readonly AttachedPart[],
  now: number,
): Promise<string | undefined> {
  for (const part of parts)
    for (const day of part.days) {
      const isTooFarAhead = day > now + SHORT_DAYS_AHEAD * DAY_MS;
      if (isTooFarAhead && !(await hasEvents(tx, dayTable(part, day)))) return dayTable(part, day);
    }
  return undefined;
}
