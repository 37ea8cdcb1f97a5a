import { type Database } from "../db/pool.ts";
import { transaction, type Tx } from "../db/tx.ts";

/** Whole months before and after the current one that have a partition (design § 6). */
const MONTHS_BACK = 4;
const MONTHS_AHEAD = 3;

/** SQL: whether `relname` is the name of a monthly partition. */
export const IS_MONTHLY_PARTITION: string = "relname ~ '^event_[0-9]{4}_[0-9]{2}$'";
/** SQL for behind `from`: the monthly partitions of events.event, as rows of pg_class, with the condition that makes them so. */
export const MONTHLY_PARTITIONS: string = `pg_inherits join pg_class on pg_class.oid = inhrelid where inhparent = 'events.event'::regclass and ${IS_MONTHLY_PARTITION}`;

interface Month {
  /** Of the partition, without its schema. */
  readonly name: string;
  /** The first instant of the month and that of the next, UTC, as PostgreSQL writes a time. */
  readonly start: string;
  readonly end: string;
}

/**
 * Makes the monthly partitions of events.event that are missing, from four months before `now` to three after it, each
 * in a transaction of its own, and answers their names. Rows of such a month that had fallen into the default partition
 * move to where they belong. Several processes may call it at once. Waits at most 5 s for a lock that readers or
 * writers hold, and then throws: call it again later.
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
 * Makes the partition of one month, `YYYY-MM`, as {@link ensurePartitions} does, with the rows of it that fell into the
 * default partition, and says so; "detached" where its table is there and no partition any more (retention), so that rows
 * of the month stay in the default partition.
 */
export async function ensureMonthlyPartition(
  db: Database,
  month: string,
): Promise<"made" | "attached" | "detached"> {
  const bounds = monthOf(new Date(`${month}-01T00:00:00Z`), 0);
  return transaction(db, async (tx) => {
    if (await ensurePartition(tx, bounds)) return "made";
    const { rowCount } = await tx.query({
      text: "select from pg_inherits where inhrelid = to_regclass($1) and inhparent = 'events.event'::regclass",
      values: [`events.${bounds.name}`],
    });
    return rowCount === 1 ? "attached" : "detached";
  });
}

/**
 * The months, `YYYY-MM`, of the rows in the default partition, with how many there are of each: the first 1,000. One before
 * the year 1 ends in " BC"; there is no partition for those, nor for years of more than four digits.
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

/** How many rows are in the default partition, where none should be; counted up to 10,001. */
export async function countDefaultRows(db: Database): Promise<number> {
  const { rows } = await db.pool.query<{ count: number }>(
    "select count(*)::int as count from (select from events.event_default limit 10001) as counted",
  );
  return rows[0]!.count;
}

/** How many months after the one of `now` have a partition. */
export async function countMonthsAhead(db: Database, now: Date): Promise<number> {
  const { rows } = await db.pool.query<{ count: number }>({
    text: `select count(*)::int as count from ${MONTHLY_PARTITIONS} and relname > $1`,
    values: [monthOf(now, 0).name],
  });
  return rows[0]!.count;
}

/** A month of fewer bytes is read sooner than it is thought about. */
const MIN_ANALYZE_BYTES = 1024 * 1024;

/**
 * Has PostgreSQL look at when the events of a month happened where it never did, and answers the names of such months. Plans that were made
 * while a month was empty read all of some hours of it, and are made anew then. Autovacuum comes a minute later or more, and looks at all of it.
 */
export async function analyzeNewPartitions(db: Database): Promise<readonly string[]> {
  const { rows } = await db.pool.query<{ name: string }>({
    name: "partitions.new-months",
    text: `select relname as name from ${MONTHLY_PARTITIONS} and reltuples < 0 and pg_relation_size(pg_class.oid) > ${MIN_ANALYZE_BYTES}`,
  });
  for (const { name } of rows) await db.pool.query({ text: `analyze events.${name} (occurred_at)` });
  return rows.map(({ name }) => name);
}

// Names and bounds are made of whole numbers alone, so they may stand in the text; DDL takes no parameters.
async function ensurePartition(tx: Tx, { name, start, end }: Month): Promise<boolean> {
  await tx.query({ text: "set local lock_timeout = '5s'" });
  await tx.query({ text: "select pg_advisory_xact_lock(hashtext('weir.partitions'))" });
  const existing = await tx.query({
    text: "select 1 where to_regclass($1) is not null",
    values: [`events.${name}`],
  });
  if (existing.rowCount === 1) return false;
  // ATTACH lets writers to the other partitions go on, which CREATE TABLE … PARTITION OF does not.
  await tx.query({ text: `create table events.${name} (like events.event including all)` });
  // How closely columns are analyzed is what LIKE does not copy.
  const { rows: targets } = await tx.query<{ target: string }>({
    text: `select format('alter column %I set statistics %s', attname, attstattarget) as target
      from pg_attribute where attrelid = 'events.event'::regclass and attstattarget >= 0`,
  });
  if (targets.length > 0)
    await tx.query({
      text: `alter table events.${name} ${targets.map(({ target }) => target).join(", ")}`,
    });
  const range = `occurred_at >= '${start}' and occurred_at < '${end}'`;
  const misplaced = await tx.query({ text: `select from events.event_default where ${range} limit 1` });
  if (misplaced.rowCount === 1) {
    await tx.query({ text: "lock table events.event_default in access exclusive mode" });
    await tx.query({
      text: `with fallen as (delete from events.event_default where ${range} returning *) insert into events.${name} select * from fallen`,
    });
  }
  await tx.query({
    text: `alter table events.event attach partition events.${name} for values from ('${start}') to ('${end}')`,
  });
  return true;
}

function monthOf(now: Date, offset: number): Month {
  const first = (index: number): Date => {
    const day = new Date(0);
    // Date.UTC takes the years 0 to 99 for those of the twentieth century.
    day.setUTCFullYear(now.getUTCFullYear(), now.getUTCMonth() + index, 1);
    return day;
  };
  const start = first(offset);
  const [year, month] = [start.getUTCFullYear(), start.getUTCMonth() + 1];
  const name = `event_${String(year).padStart(4, "0")}_${String(month).padStart(2, "0")}`;
  return { name, start: toInstant(start), end: toInstant(first(offset + 1)) };
}

/** Without the sign that ISO 8601 puts before years of more than four digits. */
function toInstant(day: Date): string {
  return day.toISOString().replace(/^\+0*/, "");
}
