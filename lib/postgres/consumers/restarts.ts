import { randomUUID } from "node:crypto";

import { type GroupRejection } from "#core/consumers/state.ts";
import { type Reason, REASONS } from "#core/reason.ts";
import { type EventWriter } from "#core/store/writer.ts";

import { and, desc, eq, getTableColumns, isNull, type PgUpdateSetSource, sql } from "../db/drizzle.ts";
import { createLeases, fromNow, type Lease } from "../db/lease.ts";
import { orm, ormRead, type Queryable } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { transaction, type Tx } from "../db/tx.ts";
import { adoptClearedCheckpoints } from "./claims.ts";
import { replaceNul } from "../db/encoding/text.ts";
import { type RestartKind, restarts, type RestartStep, type SeekJson } from "../schema/tables/consumers.ts";
import { type Checkpoint, type CheckpointMove, fenceCheckpoints, moveCheckpoints } from "./checkpoints.ts";
import { commandGroup, type CommandResult, lockGroup } from "./control.ts";
import { terminateStalledSessionsDuring } from "./stalled-sessions.ts";

export type { RestartKind, RestartStep } from "../schema/tables/consumers.ts";

/** A move of one partition to another offset, with the state of the log when the offset was chosen. */
export interface Seek extends CheckpointMove {
  /** The group's previous offset, or undefined if it had none on this log. */
  readonly from: bigint | undefined;
  /** The log end offset: one past the last record. */
  readonly logEnd: bigint;
}

/** A restart of a consumer group. Times are in microseconds since 1970. */
export interface Restart extends Lease {
  readonly group: string;
  readonly kind: RestartKind;
  readonly step: RestartStep;
  readonly seeks: readonly Seek[];
  /** The new generation of the checkpoints, or undefined until they have been moved. */
  readonly generation: bigint | undefined;
  /** Set if the restart failed at `step`. */
  readonly failure: { readonly reason: Reason; readonly error: string } | undefined;
  /** The subject of the caller's token. */
  readonly startedBy: string;
  readonly startedAt: bigint;
  readonly endedAt: bigint | undefined;
  /** The time since it started, by the database's clock. */
  readonly ageMs: number;
}

/** The parameters of a new restart. */
export interface NewRestart extends Pick<Restart, "group" | "kind" | "seeks" | "startedBy"> {
  /** The server that gets the first lease, which lasts `leaseMs`. */
  readonly owner: string;
  readonly leaseMs: number;
}

/** What a server needs to know about a restart that it has leased. */
export type LeasedRestart = Lease & Pick<Restart, "group" | "startedBy">;

const IS_OPEN = isNull(restarts.endedAt);
const leases = createLeases(restarts, IS_OPEN);

const FIELDS = {
  ...getTableColumns(restarts),
  ageMs: sql`(extract(epoch from clock_timestamp() - ${restarts.startedAt}) * 1000)::bigint`.mapWith(Number),
};

/** Starts a restart, which makes the workers leave the group. It ends an earlier restart that is only waiting for a worker to start. */
export function beginRestart(
  db: Database,
  request: NewRestart,
): Promise<{ readonly begun: Restart } | { readonly refused: GroupRejection }> {
  const { group, kind, seeks, startedBy, owner, leaseMs } = request;
  return transaction(db, async (tx) => {
    const result = await commandGroup(tx, { group, command: "RESTART", by: startedBy });
    if ("refused" in result) return result;
    await orm(tx)
      .update(restarts)
      .set({ endedAt: sql`now()`, updatedAt: sql`now()` })
      .where(openIn(group));
    const [row] = await orm(tx)
      .insert(restarts)
      .values({
        id: randomUUID(),
        group,
        step: "DRAINING",
        startedBy,
        target: { kind },
        seeks: seeks.map(toSeekJson),
        owner,
        epoch: 1n,
        leaseUntil: fromNow(leaseMs),
      })
      .returning(FIELDS);
    return { begun: toRestart(row!) };
  });
}

/** Returns a group's most recent restart, if any. */
export async function lastRestart(db: Database, group: string): Promise<Restart | undefined> {
  const [row] = await ormRead(db)
    .select(FIELDS)
    .from(restarts)
    .where(eq(restarts.group, group))
    .orderBy(desc(restarts.startedAt))
    .limit(1);
  return row && toRestart(row);
}

/** Returns the restart with this id, if any. */
export async function readRestart(db: Database, id: string): Promise<Restart | undefined> {
  const [row] = await ormRead(db).select(FIELDS).from(restarts).where(eq(restarts.id, id));
  return row && toRestart(row);
}

/** Leases the oldest open restart that no server holds, if any, and fences its previous server. */
export async function claimRestart(
  db: Database,
  { owner, leaseMs }: Pick<NewRestart, "owner" | "leaseMs">,
): Promise<Restart | undefined> {
  const [row] = await leases
    .claim(db.pool, { owner, leaseMs, orderBy: [restarts.startedAt], limit: 1 })
    .returning(FIELDS);
  return row && toRestart(row);
}

/**
 * Extends a lease, or lets it expire at once if `leaseMs` is 0. Returns false if the restart has ended or another server
 * holds it. While a transaction has the restart locked, nobody can claim it, and its lease is left as it is.
 */
export function renewRestart(
  db: Pick<Database, "probes">,
  leased: LeasedRestart,
  leaseMs: number,
): Promise<boolean> {
  return leases.renewWithoutWaiting(db.probes, leased, leaseMs);
}

/**
 * Enters the MOVING step once the members have left. Fences any worker that could still write, then calls `chooseSeeks` with
 * the final checkpoints. Returns undefined if the lease is lost.
 *
 * @throws OtherGroupError if another group stores the topic. This is checked here, before the log's committed offsets are changed.
 */
export function beginMoving(
  db: Database,
  leased: LeasedRestart,
  chooseSeeks: (checkpoints: readonly Checkpoint[]) => readonly Seek[],
): Promise<Restart | undefined> {
  const moving = transaction(db, async (tx) => {
    if (!(await lockRestart(tx, leased))) return undefined;
    const seeks = chooseSeeks(await fenceCheckpoints(tx, leased.group));
    await adoptClearedCheckpoints(tx, leased.group, seeks);
    return updateLeased(tx, leased, { step: "MOVING", seeks: seeks.map(toSeekJson) });
  });
  return terminateStalledSessionsDuring(db, moving);
}

/**
 * Enters the STARTING step once the log's committed offsets have been changed: moves the checkpoints and tells the group to run.
 * Returns undefined if the lease is lost.
 */
export function beginStarting(
  db: Database,
  store: EventWriter<Tx>,
  leased: LeasedRestart & Pick<Restart, "seeks">,
): Promise<Restart | undefined> {
  return transaction(db, async (tx) => {
    const { group, startedBy: by, seeks } = leased;
    if (!(await lockRestart(tx, leased))) return undefined;
    const generation = await moveCheckpoints(tx, store, { group, moves: seeks });
    await commandGroup(tx, { group, command: "MOVED", by });
    return updateLeased(tx, leased, { step: "STARTING", generation });
  });
}

/** Ends a restart: as completed if the group runs from the new offsets, or at its current step if a later command superseded it. */
export async function endRestart(db: Database, leased: LeasedRestart, isCompleted: boolean): Promise<void> {
  await updateLeased(db.pool, leased, { endedAt: sql`now()`, ...(isCompleted && { step: "COMPLETED" }) });
}

/** Ends a restart that cannot succeed and stops its group. The restart keeps its step and records the failure. */
export function giveUpRestart(
  db: Database,
  leased: LeasedRestart,
  { reason, error }: NonNullable<Restart["failure"]>,
): Promise<void> {
  return transaction(db, async (tx) => {
    const { group, startedBy: by } = leased;
    if (!(await lockRestart(tx, leased))) return;
    await commandGroup(tx, { group, command: "GIVE_UP", by });
    await updateLeased(tx, leased, { endedAt: sql`now()`, reason, error: replaceNul(error) });
  });
}

/** Stops a group and abandons its open restart. Rejected with RESTART_OPEN during the brief step in which a restart moves offsets. */
export function stopGroup(
  db: Database,
  { group, by }: { readonly group: string; readonly by: string },
): Promise<CommandResult> {
  return transaction(db, async (tx): Promise<CommandResult> => {
    await lockGroup(tx, group);
    const [open] = await orm(tx)
      .select({ id: restarts.id, step: restarts.step })
      .from(restarts)
      .where(openIn(group))
      .for("update");
    if (open?.step === "MOVING") return { from: "RESTARTING", refused: "RESTART_OPEN" };
    if (open !== undefined) {
      const error = replaceNul(`abandoned because ${by} has stopped the group`);
      await orm(tx)
        .update(restarts)
        .set({ endedAt: sql`now()`, updatedAt: sql`now()`, reason: "RESTART_ENDED", error })
        .where(eq(restarts.id, open.id));
    }
    return commandGroup(tx, { group, command: "STOP", by });
  });
}

function openIn(group: string) {
  return and(eq(restarts.group, group), IS_OPEN);
}

/** Returns whether the lease is still current. Locks the group before the restart, as commands do, to avoid a deadlock. */
async function lockRestart(tx: Tx, leased: LeasedRestart): Promise<boolean> {
  await lockGroup(tx, leased.group);
  return leases.lock(tx, leased);
}

async function updateLeased(
  target: Queryable,
  lease: Lease,
  changes: PgUpdateSetSource<typeof restarts>,
): Promise<Restart | undefined> {
  const [row] = await orm(target)
    .update(restarts)
    .set({ ...changes, updatedAt: sql`now()` })
    .where(leases.fence(lease))
    .returning(FIELDS);
  return row && toRestart(row);
}

function toSeekJson({ topic, partition, from, to, logStart, logEnd, topicId, lostFrom }: Seek): SeekJson {
  return {
    topic,
    partition,
    from: from === undefined ? null : String(from),
    to: String(to),
    logStart: String(logStart),
    logEnd: String(logEnd),
    topicId: topicId ?? null,
    ...(lostFrom !== undefined && { lostFrom: String(lostFrom) }),
  };
}

function toSeek({ topic, partition, from, to, logStart, logEnd, topicId, lostFrom }: SeekJson): Seek {
  return {
    topic,
    partition,
    from: from === null ? undefined : BigInt(from),
    to: BigInt(to),
    logStart: BigInt(logStart),
    logEnd: BigInt(logEnd),
    topicId: topicId ?? undefined,
    ...(lostFrom !== undefined && { lostFrom: BigInt(lostFrom) }),
  };
}

function toRestart(row: typeof restarts.$inferSelect & Pick<Restart, "ageMs">): Restart {
  const reason = REASONS.find((each) => each === row.reason);
  return {
    id: row.id,
    group: row.group,
    kind: row.target.kind,
    step: row.step,
    seeks: row.seeks.map(toSeek),
    generation: row.generation ?? undefined,
    failure: reason && { reason, error: row.error ?? "" },
    startedBy: row.startedBy,
    startedAt: row.startedAt,
    endedAt: row.endedAt ?? undefined,
    ageMs: row.ageMs,
    epoch: row.epoch,
  };
}
