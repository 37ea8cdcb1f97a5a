import pg from "pg";

import { and, desc, eq, gt, isNotNull, isNull, lt, lte, ne, or, sql } from "../db/drizzle.ts";
import { announceJob } from "../db/jobs.ts";
import { createLeases, fromNow, isLeased, keepLease, type Lease } from "../db/lease.ts";
import { orm, ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { replaceNul } from "../db/encoding/text.ts";
import { transaction, type Tx } from "../db/tx.ts";
import { type RedriveCounts, redrives, type RedriveState } from "../schema/tables/dead-letters.ts";
import { type DeadLetterCursor, markReplayedStatement, type ReplayedDeadLetter } from "./dead-letters.ts";

export type { RedriveCounts, RedriveOutcome, RedriveState } from "../schema/tables/dead-letters.ts";

/** The parameters of a new redrive. */
export interface NewRedrive {
  readonly id: string;
  readonly group: string;
  /** In canonical form. "" matches every dead letter. */
  readonly filter: string;
  /** Replays only dead letters with this reason. */
  readonly reason: string | undefined;
  /** The maximum number of records published per second. */
  readonly maxPerSecond: number;
  /** The subject of the caller's token. */
  readonly startedBy: string;
  /** Only dead letters recorded before this time are replayed. Default: now. */
  readonly snapshotTime?: bigint;
  /** How many dead letters it covers, if they were all counted. */
  readonly planned?: number | undefined;
}

/** A bulk replay of dead letters. Times are in microseconds since 1970. */
export interface Redrive extends NewRedrive, Lease {
  readonly state: RedriveState;
  readonly startedAt: bigint;
  readonly updatedAt: bigint;
  readonly endedAt: bigint | undefined;
  readonly snapshotTime: bigint;
  /** The last dead letter of the last finished chunk. */
  readonly cursor: DeadLetterCursor | undefined;
  readonly counts: RedriveCounts;
  /** Why the last chunk failed, in words for an operator. */
  readonly error: string | undefined;
  /** The worker that runs it. */
  readonly owner: string | undefined;
  /** Its worker's lease has not expired. */
  readonly isLeased: boolean;
  /** The number of consecutive failed chunks. */
  readonly failures: number;
}

const leases = createLeases(redrives);

/**
 * Starts a redrive. If the group already has one that has not ended, `begun` is
 * undefined and `open` is that redrive's id.
 */
export async function startRedrive(
  db: Database,
  request: NewRedrive,
): Promise<{ readonly begun: Redrive } | { readonly begun: undefined; readonly open: string | undefined }> {
  try {
    const [row] = await orm(db.pool)
      .insert(redrives)
      .values({ snapshotTime: sql`clock_timestamp()`, ...request, state: "RUNNING", dryRun: false })
      .returning();
    await announceJob(db.pool);
    return { begun: toRedrive(row!) };
  } catch (error) {
    if (!(error instanceof pg.DatabaseError && error.constraint === "redrive_open_idx")) throw error;
    const [open] = await orm(db.pool).select({ id: redrives.id }).from(redrives).where(openIn(request.group));
    return { begun: undefined, open: open?.id };
  }
}

/** Returns a group's redrive, or undefined if it has none with this id. */
export async function getRedrive(db: Database, group: string, id: string): Promise<Redrive | undefined> {
  const [row] = await ormRead(db)
    .select()
    .from(redrives)
    .where(and(eq(redrives.id, id), eq(redrives.group, group)));
  return row && toRedrive(row);
}

/** Lists up to `limit` of a group's redrives, newest first. `after` is the start time and id of the previous page's last one. */
export async function listRedrives(
  db: Database,
  page: {
    readonly group: string;
    readonly after: { readonly time: bigint; readonly id: string } | undefined;
    readonly limit: number;
  },
): Promise<readonly Redrive[]> {
  const { group, after, limit } = page;
  const { startedAt, id } = redrives;
  const isAfter = after && and(lte(startedAt, after.time), or(lt(startedAt, after.time), gt(id, after.id)));
  const rows = await ormRead(db)
    .select()
    .from(redrives)
    .where(and(eq(redrives.group, group), isAfter))
    .orderBy(desc(startedAt), id)
    .limit(limit);
  return rows.map(toRedrive);
}

/**
 * Pauses, resumes or cancels a redrive, and returns it, or undefined if it does not exist. A redrive that has ended does
 * not change. Resuming also ends the backoff after a failure. Its worker sees the change before the next chunk.
 */
export async function controlRedrive(
  db: Database,
  group: string,
  id: string,
  state: Exclude<RedriveState, "COMPLETED">,
): Promise<Redrive | undefined> {
  const { owner, leaseUntil } = redrives;
  const isBackingOff = and(isNull(owner), isNotNull(leaseUntil));
  const changes = or(ne(redrives.state, state), state === "RUNNING" ? isBackingOff : undefined);
  await orm(db.pool)
    .update(redrives)
    .set({
      state,
      updatedAt: sql`now()`,
      leaseUntil: sql`case when ${owner} is not null then ${leaseUntil} end`,
      ...(state === "CANCELLED" && { endedAt: sql`now()` }),
      ...(state === "RUNNING" && { failures: 0 }),
    })
    .where(and(eq(redrives.id, id), openIn(group), changes));
  if (state === "RUNNING") await announceJob(db.pool);
  return getRedrive(db, group, id);
}

/**
 * Leases the group's running redrive and fences its previous worker. Returns undefined if there is none, or if another
 * worker holds it.
 */
export async function claimRedrive(
  db: Database,
  { group, owner, leaseMs }: { readonly group: string; readonly owner: string; readonly leaseMs: number },
): Promise<Redrive | undefined> {
  const where = and(openIn(group), eq(redrives.state, "RUNNING"));
  const [row] = await leases
    .claim(db.pool, { owner, leaseMs, where, limit: 1, reclaimOwn: true })
    .returning();
  return row && toRedrive(row);
}

/** Whether the group has a running redrive, whoever leases it. */
export async function hasRunningRedrive(db: Database, group: string): Promise<boolean> {
  const where = and(openIn(group), eq(redrives.state, "RUNNING"));
  return (await orm(db.pool).select({ id: redrives.id }).from(redrives).where(where)).length > 0;
}

/**
 * Extends a lease and returns the redrive's current state, or "fenced" if the lease is lost. It uses the probe connection,
 * so a transaction can wait for it even if the pool is exhausted.
 */
export async function renewRedrive(
  db: Database,
  lease: Lease,
  leaseMs: number,
): Promise<RedriveState | "fenced"> {
  const [row] = await leases.renew(db.probes, [lease], leaseMs).returning({ state: redrives.state });
  return row?.state ?? "fenced";
}

/** Keeps a lease however long a chunk takes, until the result is disposed of. */
export function keepRedrive(db: Database, lease: Lease, leaseMs: number): Disposable {
  return keepLease(leaseMs, () => leases.renewWithoutWaiting(db.probes, lease, leaseMs));
}

/** Records why a chunk failed without saving any progress, until the next chunk succeeds. */
export async function recordFailure(db: Database, lease: Lease, error: string): Promise<void> {
  await orm(db.pool)
    .update(redrives)
    .set({ error: replaceNul(error) })
    .where(leases.fence(lease));
}

/** Releases a lease, so that any worker can claim the redrive at once. */
export async function releaseRedrive(db: Database, lease: Lease): Promise<void> {
  await leases.release(db.pool, [lease]);
}

/** The result of one chunk. */
export interface RedriveProgress {
  /** The chunk's dead letters whose records were published. */
  readonly replayed: readonly ReplayedDeadLetter[];
  /** The redrive's totals, including this chunk. */
  readonly counts: RedriveCounts;
  /** The last dead letter that was handled. */
  readonly cursor: DeadLetterCursor | undefined;
  /** The last chunk completes the redrive, unless it was paused or cancelled in the meantime. */
  readonly isLast: boolean;
  /** Set if the chunk did not finish: the lease is given up, and no worker can claim the redrive for `waitMs`. */
  readonly failure: { readonly error: string; readonly waitMs: number } | undefined;
  /** How long to extend the lease for. */
  readonly leaseMs: number;
}

/**
 * Marks a chunk's dead letters as replayed and saves the redrive's progress, in one transaction. A published chunk counts
 * even if the redrive was paused or cancelled in the meantime. Returns the redrive's state, or "fenced" if the lease is lost.
 * A fenced worker still marks the dead letters, because it did publish them, but saves no progress.
 */
export function saveProgress(
  db: Database,
  redrive: Lease & Pick<Redrive, "startedBy">,
  progress: RedriveProgress,
): Promise<RedriveState | "fenced"> {
  return transaction(db, (tx) => saveProgressIn(tx, redrive, progress));
}

/** Like {@link saveProgress}, but in the transaction that has locked the chunk's dead letters. */
export async function saveProgressIn(
  tx: Tx,
  redrive: Lease & Pick<Redrive, "startedBy">,
  { replayed, counts, cursor, isLast, failure, leaseMs }: RedriveProgress,
): Promise<RedriveState | "fenced"> {
  const { state, endedAt, failures } = redrives;
  const [row] = await orm(tx)
    .update(redrives)
    .set({
      updatedAt: sql`now()`,
      counts,
      cursorTime: cursor?.time ?? null,
      cursorTopic: cursor?.topic ?? null,
      cursorPartition: cursor?.partition ?? null,
      cursorOffset: cursor?.offset ?? null,
      ...(failure === undefined
        ? { error: null, failures: 0, leaseUntil: fromNow(leaseMs) }
        : {
            error: failure.error,
            failures: sql`${failures} + 1`,
            leaseUntil: fromNow(failure.waitMs),
            owner: null,
          }),
      ...(isLast && {
        state: sql`case when ${state} = 'RUNNING' then 'COMPLETED' else ${state} end`,
        endedAt: sql`case when ${state} = 'RUNNING' then now() else ${endedAt} end`,
      }),
    })
    .where(leases.fence(redrive))
    .returning({ state });
  if (replayed.length > 0) {
    await tx.query(
      markReplayedStatement(replayed, { principal: redrive.startedBy, cause: redriveName(redrive.id) }),
    );
  }
  return row?.state ?? "fenced";
}

/** The resource name of a redrive. */
export function redriveName(id: string): string {
  return `redrives/${id}`;
}

function openIn(group: string) {
  return and(eq(redrives.group, group), isNull(redrives.endedAt));
}

function toRedrive(row: typeof redrives.$inferSelect): Redrive {
  const { cursorTime: time, cursorTopic: topic, cursorPartition: partition, cursorOffset: offset } = row;
  const hasCursor = time !== null && topic !== null && partition !== null && offset !== null;
  return {
    id: row.id,
    group: row.group,
    state: row.state,
    filter: row.filter,
    reason: row.reason ?? undefined,
    maxPerSecond: row.maxPerSecond,
    startedBy: row.startedBy,
    startedAt: row.startedAt,
    updatedAt: row.updatedAt,
    endedAt: row.endedAt ?? undefined,
    snapshotTime: row.snapshotTime,
    planned: row.planned ?? undefined,
    cursor: hasCursor ? { time, topic, partition, offset } : undefined,
    counts: row.counts,
    error: row.error ?? undefined,
    owner: row.owner ?? undefined,
    isLeased: isLeased(row, Date.now()),
    epoch: row.epoch,
    failures: row.failures,
  };
}
