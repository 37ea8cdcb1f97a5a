import {
  commandGroup as transition,
  type DesiredState,
  type GroupCommand,
  type GroupRejection,
  type MemberState,
} from "#core/consumers/state.ts";

import { and, eq, gt, lt, or, sql } from "../db/drizzle.ts";
import { orm, ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { type Tx } from "../db/tx.ts";
import { replaceNul } from "../db/encoding/text.ts";
import { groupControls, members } from "../schema/tables/consumers.ts";

/** The NOTIFY channel that announces a change of a group's desired state. The payload is the group. */
export const CONTROL_CHANNEL = "weir_consumer_control";

/** The desired state of a consumer group. */
export interface GroupControl {
  readonly desired: DesiredState;
  /** Incremented by every change; 0 before the first. */
  readonly revision: bigint;
  /** The subject of the token that made the last change, if any. */
  readonly changedBy: string | undefined;
  /** The time of the last change, if any, in microseconds since 1970. */
  readonly changedAt: bigint | undefined;
}

/**
 * Returns a group's desired state, which is RUNNING by default. It uses the probe connection, so it does not queue behind
 * other work and fails within about two seconds.
 */
export async function readControl(db: Pick<Database, "probes">, group: string): Promise<GroupControl> {
  const { desired, revision, changedBy, changedAt } = groupControls;
  const [row] = await orm(db.probes)
    .select({ desired, revision, changedBy, changedAt })
    .from(groupControls)
    .where(and(eq(groupControls.group, group), gt(revision, 0n)));
  return row ?? { desired: "RUNNING", revision: 0n, changedBy: undefined, changedAt: undefined };
}

/** The result of a command. `changed` is false if the group already had the desired state. */
export type CommandResult =
  | { readonly from: DesiredState; readonly to: DesiredState; readonly changed: boolean }
  | { readonly from: DesiredState; readonly refused: GroupRejection };

/**
 * Applies a command to a group. Other commands for the group wait until the transaction ends. Workers are notified of a
 * change when it commits.
 */
export async function commandGroup(
  tx: Tx,
  { group, command, by }: { readonly group: string; readonly command: GroupCommand; readonly by: string },
): Promise<CommandResult> {
  // Ensures that there is a row to lock. Readers ignore it while its revision is 0.
  await orm(tx)
    .insert(groupControls)
    .values({ group, desired: "RUNNING", revision: 0n, changedBy: "" })
    .onConflictDoNothing();
  const from = (await lockGroup(tx, group))!;
  const step = transition(from, command);
  if ("refused" in step) return { from, refused: step.refused };
  const { to } = step;
  if (to === from) return { from, to, changed: false };
  await orm(tx)
    .update(groupControls)
    .set({
      desired: to,
      revision: sql`${groupControls.revision} + 1`,
      changedBy: by,
      changedAt: sql`clock_timestamp()`,
    })
    .where(eq(groupControls.group, group));
  await tx.query({ text: "select pg_notify($1, $2)", values: [CONTROL_CHANNEL, group] });
  return { from, to, changed: true };
}

/** Returns a group's desired state and blocks commands until the transaction ends. A group that never had a command has no row to lock. */
export async function lockGroup(tx: Tx, group: string): Promise<DesiredState | undefined> {
  const [row] = await orm(tx)
    .select({ desired: groupControls.desired })
    .from(groupControls)
    .where(eq(groupControls.group, group))
    .for("update");
  return row?.desired;
}

/** Returns whether a group is stopped. If so, it stays stopped until the transaction ends. */
export async function lockIfStopped(tx: Tx, group: string): Promise<boolean> {
  return (await lockGroup(tx, group)) === "STOPPED";
}

/** The status that a worker process reports as a member of a group. */
export interface MemberReport {
  readonly group: string;
  /** Uniquely identifies the host and process. */
  readonly worker: string;
  /** Its current or last member id; empty until it has joined. */
  readonly memberId: string;
  readonly state: MemberState;
  /** The revision of the desired state that it is acting on; 0 if there is none. */
  readonly revision: bigint;
  /** The generation of the checkpoints that it last advanced; 0 if there is none. */
  readonly generation: bigint;
  readonly partitions: readonly number[];
  /** The number of records stored since it started. */
  readonly records: bigint;
  /** Why it is not consuming, or its most recent problem; empty if it is healthy. */
  readonly error: string;
  /** In milliseconds since 1970. */
  readonly startedAt: number;
}

/** A member of a group, as of its last report. Times are in microseconds since 1970. */
export interface GroupMember extends Omit<MemberReport, "group" | "startedAt"> {
  /** Its last heartbeat is more than 12 seconds old. */
  readonly gone: boolean;
  readonly startedAt: bigint;
  readonly heartbeatAt: bigint;
}

/** Members whose last heartbeat is older than this are no longer listed, and can be deleted. */
const MEMBER_CUTOFF = sql`now() - interval '1 hour'`;

/** Saves a member's status and heartbeat. It uses the probe connection, so it does not queue behind other work. */
export async function reportMember(db: Pick<Database, "probes">, report: MemberReport): Promise<void> {
  const { group, worker, memberId, state, revision, generation, partitions, records } = report;
  const status = {
    memberId,
    state,
    revision,
    generation,
    partitions,
    records,
    error: replaceNul(report.error),
  };
  await orm(db.probes)
    .insert(members)
    .values({ group, worker, startedAt: BigInt(Math.round(report.startedAt * 1_000)), ...status })
    .onConflictDoUpdate({
      target: [members.group, members.worker],
      set: { ...status, heartbeatAt: sql`now()` },
    })
    // The next heartbeat replaces one that a crash has lost, so this need not wait for the disk.
    .returning({ setting: sql`set_config('synchronous_commit', 'off', true)` });
}

/** Lists the members of a group that have reported within the last hour, live ones first. */
export async function listMembers(db: Database, group: string): Promise<readonly GroupMember[]> {
  const {
    worker,
    memberId,
    state,
    revision,
    generation,
    partitions,
    records,
    error,
    startedAt,
    heartbeatAt,
  } = members;
  const gone = sql<boolean>`${heartbeatAt} < now() - interval '12 s'`;
  return ormRead(db)
    .select({
      worker,
      memberId,
      state,
      revision,
      generation,
      partitions,
      records,
      error,
      startedAt,
      heartbeatAt,
      gone,
    })
    .from(members)
    .where(and(eq(members.group, group), gt(heartbeatAt, MEMBER_CUTOFF)))
    .orderBy(gone, worker);
}

/** Deletes a member that has shut down cleanly, and any member of its group that has not reported for an hour. */
export async function deleteMember(
  db: Pick<Database, "probes">,
  { group, worker }: Pick<MemberReport, "group" | "worker">,
): Promise<void> {
  await orm(db.probes)
    .delete(members)
    .where(
      and(eq(members.group, group), or(eq(members.worker, worker), lt(members.heartbeatAt, MEMBER_CUTOFF))),
    );
}
