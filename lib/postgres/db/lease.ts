import {
  and,
  eq,
  isNotNull,
  or,
  type PgColumn,
  type PgTable,
  type PgUpdateSetSource,
  type SQL,
  sql,
  text,
} from "./drizzle.ts";
import { int8, timestampMicros } from "./encoding/columns.ts";
import { orm, type Queryable } from "./orm.ts";
import { type Tx } from "./tx.ts";

/** The columns that make a table's rows leasable. Spread them into its definition. */
export function leaseColumns() {
  return {
    /** The process that has the lease, or had it when it expired. Null once it is released. */
    owner: text(),
    /** The fencing token: every claim increments it. */
    epoch: int8().notNull().default(0n),
    leaseUntil: timestampMicros("lease_until"),
  };
}

/** A table with {@link leaseColumns} whose primary key is the property `id`. */
type LeasableTable = PgTable & Readonly<Record<"id" | "owner" | "epoch" | "leaseUntil", PgColumn>>;

/** One claim on one row. It is current until it is released or the row is claimed again: expiry only allows that claim. */
export interface Lease<Id = string> {
  readonly id: Id;
  readonly epoch: bigint;
}

/** Which rows to claim, for whom and for how long. */
export interface ClaimOptions {
  readonly owner: string;
  readonly leaseMs: number;
  /** The maximum number of rows. */
  readonly limit: number;
  /** Claims only rows that match. */
  readonly where?: SQL | undefined;
  /** Which rows to prefer if more than `limit` are free. */
  readonly orderBy?: readonly (PgColumn | SQL)[];
  /** Also claims rows that `owner` still holds, which fences its earlier leases. */
  readonly reclaimOwn?: boolean;
}

/** The time `ms` milliseconds from now. Leases use only the database's clock. */
export function fromNow(ms: number): SQL {
  return sql`clock_timestamp() + ${ms} * interval '1 ms'`;
}

/** Whether a worker holds a row's lease, and it has not expired at `now`, in milliseconds since 1970. */
export function isLeased(
  { owner, leaseUntil }: { readonly owner: string | null; readonly leaseUntil: bigint | null },
  now: number,
): boolean {
  return owner !== null && leaseUntil !== null && leaseUntil > BigInt(now) * 1_000n;
}

/**
 * Renews a lease until the result is disposed of. Work that can wait for longer than its lease needs this: otherwise two
 * processes take the row from each other for ever, and neither can save its progress or its error.
 */
export function keepLease(leaseMs: number, renew: () => Promise<unknown>): Disposable {
  // A failed renewal is harmless, because every write checks the lease.
  const timer = setInterval(() => void renew().catch(() => {}), leaseMs / 4);
  return { [Symbol.dispose]: () => clearInterval(timer) };
}

/**
 * Leases on the rows of a table. A row that does not match `active` cannot be claimed, and its lease is not current.
 * `claim`, `renew` and `release` return Drizzle updates: await one, or add `.returning()` for the rows it changed.
 */
export function createLeases<Table extends LeasableTable>(table: Table, active?: SQL) {
  type RowLease = Lease<Table["id"]["_"]["data"]>;
  const { id, owner, epoch, leaseUntil } = table;
  // Drizzle's select types cannot be resolved for a generic table.
  const source: PgTable = table;

  const update = (target: Queryable, values: Readonly<Record<string, unknown>>, where: SQL) =>
    orm(target)
      .update(table)
      .set(values as PgUpdateSetSource<Table>)
      .where(where);

  /** A condition that matches only the rows whose leases are still current. Put it on every write. */
  function fence(...leases: readonly RowLease[]): SQL {
    const rows = or(...leases.map((lease) => and(eq(id, lease.id), eq(epoch, lease.epoch))));
    return and(rows ?? sql`false`, isNotNull(owner), active)!;
  }

  return {
    fence,

    /** Claims rows whose lease is absent or expired, and fences their previous owners. Skips locked rows. */
    claim(target: Queryable, options: ClaimOptions) {
      const until = fromNow(options.leaseMs);
      const isFree = or(
        sql`${leaseUntil} is null`,
        // A lease that outlasts a fresh one was written before the clock went back, so it counts as expired.
        sql`${leaseUntil} not between clock_timestamp() and ${until}`,
        options.reclaimOwn === true ? eq(owner, options.owner) : undefined,
      );
      const free = orm(target)
        .select({ id })
        .from(source)
        .where(and(active, options.where, isFree))
        .orderBy(...(options.orderBy ?? []))
        .limit(options.limit)
        .for("no key update", { skipLocked: true });
      // array() runs the subquery once. With `in`, the planner may rerun it and exceed the limit.
      const claimed = sql`${id} = any(array${free})`;
      return update(target, { owner: options.owner, epoch: sql`${epoch} + 1`, leaseUntil: until }, claimed);
    },

    /** Extends the leases that are still current to `leaseMs` from now. The others are lost and stay unchanged. */
    renew: (target: Queryable, leases: readonly RowLease[], leaseMs: number) =>
      update(target, { leaseUntil: fromNow(leaseMs) }, fence(...leases)),

    /**
     * Like `renew` for one lease, but never waits, so it can use the probe connection. While a transaction has the row
     * locked, nobody can claim it, and its lease is left as it is. Returns whether the lease is still current.
     */
    async renewWithoutWaiting(target: Queryable, lease: RowLease, leaseMs: number): Promise<boolean> {
      const select = () => orm(target).select({ id }).from(source).where(fence(lease));
      const unlocked = select().for("no key update", { skipLocked: true });
      await update(target, { leaseUntil: fromNow(leaseMs) }, sql`${id} = any(array${unlocked})`);
      return (await select()).length > 0;
    },

    /** Gives up the leases that are still current, so that anyone can claim their rows at once. */
    release: (target: Queryable, leases: readonly RowLease[]) =>
      update(target, { owner: null, leaseUntil: null }, fence(...leases)),

    /** Fences writes to other tables: returns whether the lease is current, and if so keeps it current until `tx` ends. */
    async lock(tx: Tx, lease: RowLease): Promise<boolean> {
      const rows = await orm(tx).select({ id }).from(source).where(fence(lease)).for("no key update");
      return rows.length > 0;
    },
  };
}
