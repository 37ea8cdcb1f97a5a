import { type Database } from "../../db/pool.ts";
import { transaction, type Tx } from "../../db/tx.ts";

/** How many months before and after the current one get a partition. */
const MONTHS_BACK = 4;
const MONTHS_AHEAD = 3;

/** A SQL condition: whether `relname` is the name of a monthly partition. */
export const IS_MONTHLY_PARTITION: string = "relname ~ '^event_[0-9]{4}_[0-9]{2}$'";
/**
 * SQL to follow `from`: the pg_class rows of the monthly partitions of events.event. It ends in a `where` condition.
 */
export const MONTHLY_PARTITIONS: string = `pg_inherits join pg_class on pg_class.oid = inhrelid where inhparent = 'events.event'::regclass and ${IS_MONTHLY_PARTITION}`;

interface Month {
  /** The partition's table name, without the schema. */
  readonly name: string;
  /** The first instants of this month and the next, in UTC, as timestamp literals. */
  readonly start: string;
  readonly end: string;
}

/**
 * Creates the missing monthly partitions of events.event, from four months before `now` to three months after, and
 * returns their names. Each is created in its own transaction, which also moves that month's rows out of the default
 * partition. Safe to call from several processes at once. Throws after waiting 5 s for a lock; call it again later.
 */
export async function ensurePartitions(db: Database, now: Date): Promise<readonly string[]> {
  const created: string[] = [];
  for (let index = -MONTHS_BACK; index <= MONTHS_AHEAD; index++) {
    const month = monthOf(now, index);
    if (await transaction(db, (tx) => ensurePartition(tx, month))) created.push(month.name);
  }
  return created;
}

/**
 * Like {@link ensurePartitions}, for one month given as `YYYY-MM`. Returns "attached" if the partition already exists,
 * and "detached" if retention has detached its table, in which case the month's rows stay in the default partition.
 */
export async function ensureMonthlyPartition(
  db: Database,
  month: string,
): Promise<"made" | "attached" | "detached"> {
  const bounds = parseMonth(month);
  return transaction(db, async (tx) => {
    if (await ensurePartition(tx, bounds)) return "made";
    const { rowCount } = await tx.query({
      text: "select from pg_inherits where inhrelid = to_regclass($1) and inhparent = 'events.event'::regclass",
      values: [`events.${bounds.name}`],
    });
    return rowCount === 1 ? "attached" : "detached";
  });
}

/** The limits on creating a partition while events are being stored. */
export interface PartitionLimits {
  /** No partition is created if there are already this many. */
  readonly maxPartitions: number;
  /** How long to wait for each lock. Searches queue behind the request. */
  readonly lockTimeoutMs: number;
  /** How long each statement may take. Moving rows out of the default partition blocks storing. */
  readonly statementTimeoutMs: number;
}

/**
 * Like {@link ensureMonthlyPartition}, within limits. Returns "exists" also for a detached table.
 *
 * @throws a lock timeout or a query timeout, with nothing changed.
 */
export async function createPartitionWithin(
  db: Database,
  month: string,
  { maxPartitions, lockTimeoutMs, statementTimeoutMs }: PartitionLimits,
): Promise<"created" | "exists" | "too many"> {
  return transaction(db, async (tx) => {
    await tx.query({ text: `set local statement_timeout = ${statementTimeoutMs}` });
    const bounds = parseMonth(month);
    if (await lockAndFind(tx, bounds, lockTimeoutMs)) return "exists";
    const { rowCount } = await tx.query({ text: `select from ${MONTHLY_PARTITIONS}` });
    if (rowCount! >= maxPartitions) return "too many";
    await createPartition(tx, bounds);
    return "created";
  });
}

/** Returns those of the months (`YYYY-MM`) that have no table, attached or detached. */
export async function monthsWithoutTable(
  db: Database,
  months: readonly string[],
): Promise<readonly string[]> {
  const { rows } = await db.pool.query<{ month: string }>({
    name: "partitions.missing",
    text: `select month from unnest($1::text[]) as month
      where to_regclass('events.event_' || replace(month, '-', '_')) is null`,
    values: [months],
  });
  return rows.map(({ month }) => month);
}

/** Returns a time in each month that has rows in the default partition, from `from` until `before`. Reads one row per month. */
export async function sampleDefaultPartition(
  db: Database,
  from: Date,
  before: Date,
): Promise<readonly Date[]> {
  const { rows } = await db.pool.query<{ time: Date }>({
    text: `with recursive month (time) as (
        select max(occurred_at) from events.event_default where occurred_at < $2
        union all
        select (select max(occurred_at) from events.event_default where occurred_at < date_trunc('month', time, 'UTC'))
        from month where time >= $1
      )
      select time from month where time >= $1`,
    values: [from, before],
  });
  return rows.map(({ time }) => time);
}

/**
 * Counts the rows in the default partition by month (`YYYY-MM`), for the first 1,000 months. Months before year 1 end
 * in " BC". Neither those nor years above 9999 can have a partition.
 */
export async function listDefaultPartitionMonths(
  db: Database,
): Promise<readonly { readonly month: string; readonly rows: bigint }[]> {
  const { rows } = await db.pool.query<{ month: string; rows: string }>(
    `select to_char(start at time zone 'UTC', 'YYYY-MM') || case when extract(year from start at time zone 'UTC') < 0 then ' BC' else '' end
       as month, count(*) as rows
     from events.event_default cross join lateral (select date_trunc('month', occurred_at, 'UTC') as start) as of
     group by start order by start limit 1000`,
  );
  return rows.map((row) => ({ month: row.month, rows: BigInt(row.rows) }));
}

/** Counts the rows in the default partition, up to 10,001. It should be empty. */
export async function countDefaultRows(db: Database): Promise<number> {
  const { rows } = await db.pool.query<{ count: number }>(
    "select count(*)::int as count from (select from events.event_default limit 10001) as counted",
  );
  return rows[0]!.count;
}

/** Counts the partitions for months after that of `now`. */
export async function countMonthsAhead(db: Database, now: Date): Promise<number> {
  const { rows } = await db.pool.query<{ count: number }>({
    text: `select count(*)::int as count from ${MONTHLY_PARTITIONS} and relname > $1`,
    values: [monthOf(now, 0).name],
  });
  return rows[0]!.count;
}

/** A smaller partition is fast to read with any plan. */
const MIN_ANALYZE_BYTES = 1024 * 1024;

/**
 * Analyzes `occurred_at` in partitions that have never been analyzed, and returns their names. This invalidates plans
 * that were cached while a partition was empty, which scan hours of rows. Autovacuum would take a minute or more to
 * start, and analyzes every column.
 */
export async function analyzeNewPartitions(db: Database): Promise<readonly string[]> {
  const { rows } = await db.pool.query<{ name: string }>({
    name: "partitions.new-months",
    text: `select relname as name from ${MONTHLY_PARTITIONS} and reltuples < 0 and pg_relation_size(pg_class.oid) > ${MIN_ANALYZE_BYTES}`,
  });
  for (const { name } of rows) await db.pool.query({ text: `analyze events.${name} (occurred_at)` });
  return rows.map(({ name }) => name);
}

async function ensurePartition(tx: Tx, month: Month): Promise<boolean> {
  if (await lockAndFind(tx, month, 5_000)) return false;
  await createPartition(tx, month);
  return true;
}

/** Excludes other changes to the partitions until the transaction ends, and returns whether the month has a table. */
async function lockAndFind(tx: Tx, { name }: Month, lockTimeoutMs: number): Promise<boolean> {
  await tx.query({ text: `set local lock_timeout = ${lockTimeoutMs}` });
  await tx.query({ text: "select pg_advisory_xact_lock(hashtext('weir.partitions'))" });
  const existing = await tx.query({
    text: "select 1 where to_regclass($1) is not null",
    values: [`events.${name}`],
  });
  return existing.rowCount === 1;
}

// DDL takes no parameters. The name and bounds are built from integers only, so they are safe to interpolate.
async function createPartition(tx: Tx, { name, start, end }: Month): Promise<void> {
  // Unlike CREATE TABLE … PARTITION OF, ATTACH does not block writers to the other partitions.
  await tx.query({ text: `create table events.${name} (like events.event including all)` });
  // LIKE does not copy the columns' statistics targets.
  const { rows: targets } = await tx.query<{ target: string }>({
    text: `select format('alter column %I set statistics %s', attname, attstattarget) as target
      from pg_attribute where attrelid = 'events.event'::regclass and attnum > 0 and not attisdropped and attstattarget >= 0`,
  });
  if (targets.length > 0)
    await tx.query({
      text: `alter table events.${name} ${targets.map(({ target }) => target).join(", ")}`,
    });
  const range = `occurred_at >= '${start}' and occurred_at < '${end}'`;
  const misplaced = await tx.query({ text: `select from events.event_default where ${range} limit 1` });
  if (misplaced.rowCount === 1) {
    // A query lists the partitions before it locks them. If it waited for the default partition alone, it would then
    // miss the moved rows, and rollups and tails would skip them for good.
    await tx.query({ text: "lock table only events.event, events.event_default in access exclusive mode" });
    await tx.query({
      text: `with moved as (delete from events.event_default where ${range} returning *) insert into events.${name} select * from moved`,
    });
  }
  await tx.query({
    text: `alter table events.event attach partition events.${name} for values from ('${start}') to ('${end}')`,
  });
}

function parseMonth(month: string): Month {
  return monthOf(new Date(`${month}-01T00:00:00Z`), 0);
}

function monthOf(now: Date, offset: number): Month {
  const first = (index: number): Date => {
    const day = new Date(0);
    // Date.UTC would map the years 0 to 99 to the 1900s.
    day.setUTCFullYear(now.getUTCFullYear(), now.getUTCMonth() + index, 1);
    return day;
  };
  const start = first(offset);
  const [year, month] = [start.getUTCFullYear(), start.getUTCMonth() + 1];
  const name = `event_${String(year).padStart(4, "0")}_${String(month).padStart(2, "0")}`;
  return { name, start: toInstant(start), end: toInstant(first(offset + 1)) };
}

/** Formats as ISO 8601, but without the plus sign before years of more than four digits. */
function toInstant(day: Date): string {
  return day.toISOString().replace(/^\+0*/, "");
}
