import { randomUUID } from "node:crypto";

import { type GroupRejection } from "#core/consumers/state.ts";
import { type Reason, REASONS } from "#core/reason.ts";

import { type Checkpoint, type CheckpointMove, fenceCheckpoints, moveCheckpoints } from "./checkpoints.ts";
import { adoptClearedCheckpoints } from "../persist/claims.ts";
import { commandGroup, type Commanded } from "./control.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { replaceNul } from "../persist/record-values.ts";
import { pastSilentWorkers } from "./stalled-sessions.ts";
import { transaction, type Tx } from "../db/tx.ts";

/** How far a restart came. Its group is RESTARTING in the first two, and RUNNING from the third on. */
export type RestartStep = "DRAINING" | "MOVING" | "STARTING" | "COMPLETED";

/** By what the offsets of a restart are chosen. */
export type RestartKind = "STORED" | "EARLIEST" | "LATEST" | "TIME" | "EXPLICIT";

/** A partition's way to another offset, and the log that this was chosen on. */
export interface Seek extends CheckpointMove {
  /** Where the group was on this log; undefined where it was not there yet. */
  readonly from: bigint | undefined;
  /** One past the last offset on the log. */
  readonly logEnd: bigint;
}

/** A restart of a consumer group. Times in microseconds since 1970. */
export interface Restart {
  readonly id: string;
  readonly group: string;
  readonly kind: RestartKind;
  readonly step: RestartStep;
  readonly seeks: readonly Seek[];
  /** That of the checkpoints since; undefined before they were moved. */
  readonly generation: bigint | undefined;
  /** Why it failed, at its step. */
  readonly failure: { readonly reason: Reason; readonly error: string } | undefined;
  /** The subject of the caller's token. */
  readonly startedBy: string;
  readonly startedAt: bigint;
  readonly endedAt: bigint | undefined;
  /** For how long it has been under way, by the database's clock, in milliseconds. */
  readonly ageMs: number;
  /** Raised by each server that takes it over. */
  readonly epoch: bigint;
}

interface RestartRow {
  readonly id: string;
  readonly group_id: string;
  readonly target: { readonly kind: RestartKind };
  readonly step: RestartStep;
  readonly seeks: readonly SeekJson[];
  readonly generation: string | null;
  readonly reason: string | null;
  readonly error: string | null;
  readonly started_by: string;
  readonly started_micros: string;
  readonly ended_micros: string | null;
  readonly age_millis: string;
  readonly epoch: string;
}

/** As in the table: numbers of 64 bits are text, for JSON's are not that long everywhere. */
interface SeekJson {
  readonly topic: string;
  readonly partition: number;
  readonly from: string | null;
  readonly to: string;
  readonly logStart: string;
  readonly logEnd: string;
  readonly topicId: string | null;
}

const COLUMNS = `id, group_id, target, step, seeks, generation, reason, error, started_by, epoch,
  (extract(epoch from started_at) * 1000000)::bigint as started_micros,
  (extract(epoch from ended_at) * 1000000)::bigint as ended_micros,
  (extract(epoch from clock_timestamp() - started_at) * 1000)::bigint as age_millis`;

/** What a restart is to do. */
export interface RestartOrder extends Pick<Restart, "group" | "kind" | "seeks" | "startedBy"> {
  /** The server that works on it, until `leaseMs` from now. */
  readonly owner: string;
  readonly leaseMs: number;
}

/** Begins a restart: from here on the workers leave the group. One that only waited for a worker to start gives way to it. */
export function beginRestart(
  db: Database,
  order: RestartOrder,
): Promise<{ readonly begun: Restart } | { readonly refused: GroupRejection }> {
  const { group, kind, seeks, startedBy: by, owner, leaseMs } = order;
  return transaction(db, async (tx) => {
    const commanded = await commandGroup(tx, { group, command: "RESTART", by });
    if ("refused" in commanded) return commanded;
    await tx.query({
      text: "update consumer.restart set ended_at = now(), updated_at = now() where group_id = $1 and ended_at is null",
      values: [group],
    });
    const { rows } = await tx.query<RestartRow>({
      text: `insert into consumer.restart (id, group_id, step, started_by, target, seeks, owner, epoch, lease_until)
        values ($1, $2, 'DRAINING', $3, $4, $5, $6, 1, now() + $7 * interval '1 ms') returning ${COLUMNS}`,
      values: [randomUUID(), group, by, JSON.stringify({ kind }), toJson(seeks), owner, leaseMs],
    });
    return { begun: toRestart(rows[0]!) };
  });
}

/** The restart of a group that was begun last; undefined where there was none. */
export async function lastRestart(db: Database, group: string): Promise<Restart | undefined> {
  const [row] = await read<RestartRow>(db, {
    name: "restarts.last",
    text: `select ${COLUMNS} from consumer.restart where group_id = $1 order by started_at desc limit 1`,
    values: [group],
  });
  return row && toRestart(row);
}

/** A restart as it is now. */
export async function readRestart(db: Database, id: string): Promise<Restart | undefined> {
  const [row] = await read<RestartRow>(db, {
    name: "restarts.read",
    text: `select ${COLUMNS} from consumer.restart where id = $1`,
    values: [id],
  });
  return row && toRestart(row);
}

/**
 * Takes over a restart that has not ended and that nobody works on: who did so before is fenced. undefined where there is none.
 * A lease that ends later than one of `leaseMs` can is over: the clock has gone back since.
 */
export async function claimRestart(
  db: Database,
  { owner, leaseMs }: Pick<RestartOrder, "owner" | "leaseMs">,
): Promise<Restart | undefined> {
  const { rows } = await db.pool.query<RestartRow>({
    name: "restarts.claim",
    text: `update consumer.restart set owner = $1, epoch = epoch + 1, lease_until = now() + $2 * interval '1 ms'
      where id = (
        select id from consumer.restart where ended_at is null and
          (lease_until is null or lease_until not between clock_timestamp() and clock_timestamp() + $2 * interval '1 ms')
        order by started_at limit 1 for update skip locked
      ) returning ${COLUMNS}`,
    values: [owner, leaseMs],
  });
  return rows[0] && toRestart(rows[0]);
}

/** A restart as whoever works on it knows it. */
export type HeldRestart = Pick<Restart, "id" | "group" | "epoch" | "startedBy">;

/** Makes a claim last anew, or lets it go (0 ms); false where it has ended, or another server has taken it over. */
export async function renewRestart(db: Database, held: HeldRestart, leaseMs: number): Promise<boolean> {
  const { rowCount } = await db.pool.query({
    name: "restarts.renew",
    text: `update consumer.restart set lease_until = now() + $3 * interval '1 ms'
      where id = $1 and epoch = $2 and ended_at is null`,
    values: [held.id, held.epoch, leaseMs],
  });
  return rowCount === 1;
}

/**
 * The members have left: whoever may still write is fenced, and `aim` says, by how far the group has come at last, where it goes on.
 * undefined where the restart is not ours any more.
 *
 * @throws OtherGroupError where another group stores the topic: before Kafka's offsets are moved, at which the group would go on.
 */
export function beginMoving(
  db: Database,
  held: HeldRestart,
  aim: (checkpoints: readonly Checkpoint[]) => readonly Seek[],
): Promise<Restart | undefined> {
  const begun = transaction(db, async (tx) => {
    if (!(await hold(tx, held))) return undefined;
    const seeks = aim(await fenceCheckpoints(tx, held.group));
    await adoptClearedCheckpoints(tx, held.group, seeks);
    return save(tx, held, "step = 'MOVING', seeks = $3", [toJson(seeks)]);
  });
  return pastSilentWorkers(db, begun);
}

/** Kafka's offsets are moved: the checkpoints follow, and the group is to run. undefined where the restart is not ours any more. */
export function beginStarting(
  db: Database,
  held: HeldRestart & Pick<Restart, "seeks">,
): Promise<Restart | undefined> {
  return transaction(db, async (tx) => {
    const { group, startedBy: by, seeks } = held;
    if (!(await hold(tx, held))) return undefined;
    const generation = await moveCheckpoints(tx, { group, moves: seeks });
    await commandGroup(tx, { group, command: "MOVED", by });
    return save(tx, held, "step = 'STARTING', generation = $3", [generation]);
  });
}

/** The group runs from the new offsets on, or is to do something else by now. */
export async function endRestart(db: Database, held: HeldRestart, isCompleted: boolean): Promise<void> {
  await db.pool.query({
    text: `update consumer.restart set step = case when $3 then 'COMPLETED' else step end, ended_at = now(), updated_at = now()
      where id = $1 and epoch = $2 and ended_at is null`,
    values: [held.id, held.epoch, isCompleted],
  });
}

/** Gives a restart up that cannot be done: the group is stopped, and the step and the reason stay in the record. */
export function giveUpRestart(
  db: Database,
  held: HeldRestart,
  { reason, error }: NonNullable<Restart["failure"]>,
): Promise<void> {
  return transaction(db, async (tx) => {
    const { group, startedBy: by } = held;
    if (!(await hold(tx, held))) return;
    await commandGroup(tx, { group, command: "GIVE_UP", by });
    await save(tx, held, "ended_at = now(), reason = $3, error = $4", [reason, replaceNul(error)]);
  });
}

/**
 * Stops a group. A restart of it is given up with that; but not one that is moving offsets, which is RESTART_OPEN and over in a
 * moment.
 */
export function stopGroup(
  db: Database,
  { group, by }: { readonly group: string; readonly by: string },
): Promise<Commanded> {
  return transaction(db, async (tx): Promise<Commanded> => {
    await lockGroup(tx, group);
    const { rows } = await tx.query<{ id: string; step: RestartStep }>({
      text: "select id, step from consumer.restart where group_id = $1 and ended_at is null for update",
      values: [group],
    });
    const [open] = rows;
    if (open?.step === "MOVING") return { from: "RESTARTING", refused: "RESTART_OPEN" };
    if (open !== undefined)
      await tx.query({
        text: `update consumer.restart set ended_at = now(), updated_at = now(), reason = 'RESTART_ENDED', error = $2 where id = $1`,
        values: [open.id, replaceNul(`given up, for ${by} has stopped the group`)],
      });
    return commandGroup(tx, { group, command: "STOP", by });
  });
}

/** Whether the restart is still ours to work on, with its group locked: commands to that wait, as those before are done. */
async function hold(tx: Tx, { id, group, epoch }: HeldRestart): Promise<boolean> {
  await lockGroup(tx, group);
  const { rowCount } = await tx.query({
    text: "select from consumer.restart where id = $1 and epoch = $2 and ended_at is null for update",
    values: [id, epoch],
  });
  return rowCount === 1;
}

async function lockGroup(tx: Tx, group: string): Promise<void> {
  await tx.query({ text: "select from consumer.control where group_id = $1 for update", values: [group] });
}

async function save(
  tx: Tx,
  { id, epoch }: HeldRestart,
  change: string,
  values: readonly unknown[],
): Promise<Restart> {
  const { rows } = await tx.query<RestartRow>({
    text: `update consumer.restart set ${change}, updated_at = now() where id = $1 and epoch = $2 returning ${COLUMNS}`,
    values: [id, epoch, ...values],
  });
  return toRestart(rows[0]!);
}

function toJson(seeks: readonly Seek[]): string {
  return JSON.stringify(
    seeks.map(({ topic, partition, from, to, logStart, logEnd, topicId }): SeekJson => ({
      topic,
      partition,
      from: from === undefined ? null : String(from),
      to: String(to),
      logStart: String(logStart),
      logEnd: String(logEnd),
      topicId: topicId ?? null,
    })),
  );
}

function toRestart(row: RestartRow): Restart {
  const reason = REASONS.find((each) => each === row.reason);
  return {
    id: row.id,
    group: row.group_id,
    kind: row.target.kind,
    step: row.step,
    seeks: row.seeks.map(({ topic, partition, from, to, logStart, logEnd, topicId }) => ({
      topic,
      partition,
      from: from === null ? undefined : BigInt(from),
      to: BigInt(to),
      logStart: BigInt(logStart),
      logEnd: BigInt(logEnd),
      topicId: topicId ?? undefined,
    })),
    generation: row.generation === null ? undefined : BigInt(row.generation),
    failure: reason && { reason, error: row.error ?? "" },
    startedBy: row.started_by,
    startedAt: BigInt(row.started_micros),
    endedAt: row.ended_micros === null ? undefined : BigInt(row.ended_micros),
    ageMs: Number(row.age_millis),
    epoch: BigInt(row.epoch),
  };
}
