import pg from "pg";

import { MAX_DAY_TABLES, SHORT_DAYS_AHEAD, type ShortRetention } from "#core/retention/rule.ts";
import { rangeOf } from "#core/retention/sources.ts";
import { periodOfSize, type TimeSpan } from "#core/store/periods.ts";
import { type Database } from "#postgres/db/pool.ts";
import { RollbackError, type Tx } from "#postgres/db/tx.ts";
import { insertShortPart, recordShortExpiry } from "#postgres/retention/short-parts.ts";

import { listPartitions, type Partition } from "../partitions/catalog.ts";
import { changePartitions, lockEvents, waitingLonger } from "../partitions/change.ts";
import { createPartitions, dropIfEmpty, hasEventsIn } from "../partitions/partitions.ts";
import { attachTable, createTable, timeIsIn } from "../partitions/tables.ts";
import { LOCK_GROUPS } from "../search/row-groups/lock.ts";
import { type AttachedPart, dayTable, lateTable, listAttachedParts, partTable } from "./catalog.ts";

// Builds the tables that catalog.ts shows. Only an empty partition is ever divided, and no row moves from one part to
// another. So an event has the short or the long retention from the moment when it is stored.

const DAY_MS = 86_400_000;
/** An empty table slows searches down too, so a partition is divided only this long before it begins. */
const DIVIDE_AHEAD_MS = 7 * DAY_MS;
/**
 * To create a day table, PostgreSQL reads the whole late table, and the day's rows move out of that table. Storing waits for
 * both. So beyond these limits, the day gets no table, and its events stay in the late table.
 */
const MAX_LATE_BYTES = 128 * 1024 * 1024;
const MAX_MOVED_ROWS = 5_000;

/** A current or future partition whose short parts differ from those of a rule. */
export interface OutdatedPartition extends Partition {
  /** Whether the partition lacks a part for one of the rule's patterns. If not, it has a part that the rule does not want. */
  readonly lacksPart: boolean;
  readonly hasEvents: boolean;
}

/**
 * Lists the current and future partitions that do not have exactly one short part for each of these source patterns. It
 * leaves out a partition that is not divided yet and begins more than {@link DIVIDE_AHEAD_MS} from now.
 */
export async function listOutdated(
  db: Database,
  sources: readonly string[],
  now: number,
): Promise<readonly OutdatedPartition[]> {
  const parts = await listAttachedParts(db.pool);
  if (parts.length === 0 && sources.length === 0) return [];
  const outdated: OutdatedPartition[] = [];
  for (const partition of await listPartitions(db.pool)) {
    if (partition.before <= now || hasExactly(parts, partition, sources)) continue;
    const patterns = patternsOf(parts, partition);
    if (patterns.size === 0 && partition.from > now + DIVIDE_AHEAD_MS) continue;
    const lacksPart = !patterns.isSupersetOf(new Set(sources));
    const hasEvents = await hasEventsIn(db.pool, partition);
    outdated.push({ ...partition, lacksPart, hasEvents });
  }
  return outdated;
}

function patternsOf(parts: readonly AttachedPart[], { name }: Partition): ReadonlySet<string> {
  return new Set(parts.filter(({ partition }) => partition === name).map(({ pattern }) => pattern));
}

function hasExactly(
  parts: readonly AttachedPart[],
  partition: Partition,
  sources: readonly string[],
): boolean {
  return patternsOf(parts, partition).symmetricDifference(new Set(sources)).size === 0;
}

/**
 * Replaces an empty partition with one that has the short parts of a rule, or with a plain table if there is no rule.
 * Returns false if it has events by now, or if another process has replaced it.
 *
 * @throws a lock timeout if the tables stay in use.
 */
export async function replacePartition(
  db: Database,
  old: Partition,
  rule: ShortRetention | undefined,
  now: number,
): Promise<boolean> {
  const replace = async (tx: Tx, existing: readonly Partition[]): Promise<void> => {
    const exists = existing.some(({ name }) => name === old.name);
    if (!exists) throw new RollbackError();
    const isUpToDate = hasExactly(await listAttachedParts(tx), old, rule?.sources ?? []);
    if (isUpToDate) throw new RollbackError();
    // Creating the tables takes a while, so it comes before the lock for which storing waits.
    const attachParts = rule && (await createParts(tx, old, rule, now));
    const wasDropped = await dropIfEmpty(tx, old);
    if (!wasDropped) throw new RollbackError();
    if (attachParts === undefined) await createPartitions(tx, [old]);
    else await attachParts();
  };
  try {
    await changePartitions(db, replace);
    return true;
  } catch (error) {
    if (error instanceof RollbackError) return false;
    throw error;
  }
}

/** Creates the tables below a partition. The function that it returns creates the partition itself, and attaches them. */
async function createParts(
  tx: Tx,
  partition: Partition,
  rule: ShortRetention,
  now: number,
): Promise<() => Promise<void>> {
  const parts: Pick<AttachedPart, "id" | "pattern">[] = [];
  for (const pattern of rule.sources) {
    const id = await insertShortPart(tx, pattern, partition);
    const part = { id, pattern };
    await createTable(tx, partTable(part), { partitionedBy: "occurred_at" });
    await createTable(tx, lateTable(part));
    await attachTable(tx, partTable(part), lateTable(part), "default");
    for (const day of wantedDays(partition, rule, now)) {
      await createTable(tx, dayTable(part, day.from));
      await attachTable(tx, partTable(part), dayTable(part, day.from), day);
    }
    parts.push(part);
  }
  const longTable = `event_long_${parts[0]!.id}`;
  await createTable(tx, longTable);
  return async () => {
    await createTable(tx, partition.name, { partitionedBy: "source" });
    await attachTable(tx, partition.name, longTable, "default");
    for (const part of parts) {
      const { from, before } = rangeOf(part.pattern);
      await tx.query({
        text: `alter table events.${partition.name} attach partition events.${partTable(part)}
          for values from (${pg.escapeLiteral(from)}) to (${pg.escapeLiteral(before)})`,
      });
    }
    await attachTable(tx, "event", partition.name, partition);
  };
}

/** The days within a span that should have a table: those that have not expired, today, and a few ahead. */
function wantedDays({ from, before }: TimeSpan, { days }: ShortRetention, now: number): readonly TimeSpan[] {
  const window = Array.from({ length: days + 1 + SHORT_DAYS_AHEAD }, (_, index) =>
    periodOfSize(now + (index - days) * DAY_MS, "day"),
  );
  return window.filter((day) => day.from >= from && day.before <= before);
}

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
  const skipped: string[] = [];
  for (const part of await listAttachedParts(db.pool, rule.sources))
    for (const day of wantedDays(part, rule, now)) {
      if (part.days.includes(day.from)) continue;
      const outcome = await changePartitions(db, (tx) => createDay(tx, part.id, day, rule));
      if (outcome === "skipped") skipped.push(dayTable(part, day.from));
    }
  return skipped;
}

async function createDay(
  tx: Tx,
  partId: number,
  day: TimeSpan,
  rule: ShortRetention,
): Promise<"done" | "skipped"> {
  const parts = await listAttachedParts(tx, rule.sources);
  const part = parts.find(({ id }) => id === partId);
  if (part === undefined || day.before > part.before || part.days.includes(day.from)) return "done";
  const dayTables = parts.flatMap(({ days }) => days).length;
  if (dayTables >= MAX_DAY_TABLES) return "skipped";
  const late = `events.${lateTable(part)}`;
  const tooLarge = await tx.query({
    text: `select where pg_relation_size('${late}') > ${MAX_LATE_BYTES}
      or exists (select from ${late} where ${timeIsIn(day)} offset ${MAX_MOVED_ROWS})`,
  });
  if (tooLarge.rowCount === 1) return "skipped";
  const table = dayTable(part, day.from);
  // While a partition is being ended early, its parts have a further constraint, which the new table must have too.
  await createTable(tx, table, { like: partTable(part) });
  // Whoever builds row groups relies on the rows staying in their places.
  await waitingLonger(tx, () => tx.query({ text: LOCK_GROUPS }));
  await lockEvents(tx);
  await tx.query({
    text: `with moved as (delete from ${late} where ${timeIsIn(day)} returning *) insert into events.${table} select * from moved`,
  });
  await attachTable(tx, partTable(part), table, day);
  return "done";
}

/**
 * Drops the parts that a rule covers, if they end by `cutoff` and have no events left. Their sources then have the long
 * retention in that partition.
 */
export async function dropExpiredParts(
  db: Database,
  sources: readonly string[],
  cutoff: number,
): Promise<void> {
  for (const part of await listAttachedParts(db.pool, sources)) {
    if (part.before > cutoff) continue;
    const table = `events.${partTable(part)}`;
    await changePartitions(db, async (tx) => {
      const isEmpty = async (): Promise<boolean> =>
        (await tx.query({ text: `select from ${table} limit 1` })).rowCount === 0;
      const isAttached = (await listAttachedParts(tx)).some(({ id }) => id === part.id);
      if (!isAttached || !(await isEmpty())) return;
      await lockEvents(tx);
      // An event may have been stored before the lock was granted.
      if (!(await isEmpty())) return;
      await recordShortExpiry(tx, part.id, part.before, []);
      await tx.query({ text: `drop table ${table}` });
    });
  }
}
