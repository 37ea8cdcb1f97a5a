import { and, eq, isNotNull, sql } from "../db/drizzle.ts";
import { encodeArray } from "../db/encoding/binary-format.ts";
import { orm } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { outboxChecks } from "../schema/tables/restores.ts";

type Progress = Omit<typeof outboxChecks.$inferSelect, "resentAt">;
type Started = Progress & { readonly serverStart: string };

const SERVER_START = sql<string>`extract(epoch from pg_postmaster_start_time())::text`;
/** Earlier entries may have gone to another Weir, and there can be too many to catch up with. */
const FIRST_CHECKED = sql`(select applied_at from migration.applied where name like '%outbox_checks%')`;

/** Returns how far an outbox has been compared with the event log. */
export async function startCheck(db: Database, id: string): Promise<Started> {
  const { outbox, checkedUntil, lostAt } = outboxChecks;
  const [found] = await orm(db.pool)
    .select({ outbox, checkedUntil, lostAt, serverStart: SERVER_START })
    .from(outboxChecks)
    .where(eq(outbox, id));
  if (found !== undefined) return found;
  await orm(db.pool)
    .insert(outboxChecks)
    .values({ outbox: id, checkedUntil: FIRST_CHECKED })
    .onConflictDoNothing();
  return startCheck(db, id);
}

/** Saves the result of a check, unless another check, a resend or a failover has outdated it. */
export async function finishCheck(
  db: Database,
  started: Started,
  result: Omit<Progress, "outbox">,
): Promise<void> {
  await orm(db.pool)
    .update(outboxChecks)
    .set(result)
    .where(
      and(
        eq(outboxChecks.outbox, started.outbox),
        eq(outboxChecks.checkedUntil, started.checkedUntil),
        eq(SERVER_START, started.serverStart),
      ),
    );
}

/** For each outbox with lost events, returns the time since which it must resend. */
export async function listLosses(db: Database): Promise<ReadonlyMap<string, bigint>> {
  const rows = await orm(db.pool).select().from(outboxChecks).where(isNotNull(outboxChecks.lostAt));
  return new Map(rows.map(({ outbox, checkedUntil }) => [outbox, checkedUntil]));
}

/** Ends a loss that a finished resend has covered. If it began after the last checked entry, the rest is checked again. */
export async function clearLoss(db: Database, outbox: string, since: bigint, until: bigint): Promise<void> {
  await db.pool.query(
    `update admin.outbox_check set lost_at = null,
      checked_until = case when ($2::timestamptz[])[1] <= checked_until then $2[2] else checked_until end
    where outbox = $1 and ($2::timestamptz[])[1] <= coalesce(lost_at, checked_until)`,
    [outbox, encodeArray("timestamptz", [since, until])],
  );
}

/** Saves when a resend made entries of an outbox pending, by the outbox's clock. */
export async function saveResendTime(db: Database, outbox: string, resentAt: bigint): Promise<void> {
  await orm(db.pool)
    .insert(outboxChecks)
    .values({ outbox, checkedUntil: FIRST_CHECKED, resentAt })
    .onConflictDoUpdate({ target: outboxChecks.outbox, set: { resentAt } });
}

/** Returns what {@link saveResendTime} saved last, if anything. */
export async function readResendTime(db: Database, outbox: string): Promise<bigint | undefined> {
  const [row] = await orm(db.pool).select().from(outboxChecks).where(eq(outboxChecks.outbox, outbox));
  return row?.resentAt ?? undefined;
}
