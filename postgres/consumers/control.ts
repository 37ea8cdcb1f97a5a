import {
  commandGroup as stepOf,
  type DesiredState,
  type GroupCommand,
  type GroupRejection,
  type MemberState,
} from "#core/consumers/state.ts";

import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { replaceNul } from "../persist/record-values.ts";
import { type Tx } from "../db/tx.ts";

/** The channel of PostgreSQL on which it is said that a group is to do something else; the payload is the group. */
export const CONTROL_CHANNEL = "weir_consumer_control";

/** What a consumer group is to do. */
export interface GroupControl {
  readonly desired: DesiredState;
  /** Raised with every change; 0 where there was none. */
  readonly revision: bigint;
  /** The subject of the token that it was changed with; undefined where nobody has. */
  readonly changedBy: string | undefined;
  /** Microseconds since 1970; undefined where nobody has changed it. */
  readonly changedAt: bigint | undefined;
}

const READ_CONTROL = `
select desired, revision, changed_by, (extract(epoch from changed_at) * 1000000)::bigint as changed_micros
from consumer.control where group_id = $1 and revision > 0`;

/**
 * What a group is to do; one that nobody has told anything runs. By the connection of the probes, so it waits for no work.
 *
 * @throws what PostgreSQL or the connection said, within a second or two.
 */
export async function readControl(db: Pick<Database, "probes">, group: string): Promise<GroupControl> {
  const { rows } = await db.probes.query<{
    readonly desired: DesiredState;
    readonly revision: string;
    readonly changed_by: string;
    readonly changed_micros: string;
  }>({ name: "consumer-control.read", text: READ_CONTROL, values: [group] });
  const [row] = rows;
  return {
    desired: row?.desired ?? "RUNNING",
    revision: BigInt(row?.revision ?? 0),
    changedBy: row?.changed_by,
    changedAt: row && BigInt(row.changed_micros),
  };
}

/** What a command came to: `changed` is false where the group was to do that already. */
export type Commanded =
  | { readonly from: DesiredState; readonly to: DesiredState; readonly changed: boolean }
  | { readonly from: DesiredState; readonly refused: GroupRejection };

/**
 * Commands a group. Commands of one group are done one after the other: the next waits until this transaction has ended. The
 * workers hear of a change when it is committed.
 */
export async function commandGroup(
  tx: Tx,
  { group, command, by }: { readonly group: string; readonly command: GroupCommand; readonly by: string },
): Promise<Commanded> {
  // A row to lock. As long as its revision is 0 it says nothing.
  await tx.query({
    text: `insert into consumer.control (group_id, desired, revision, changed_by) values ($1, 'RUNNING', 0, '')
      on conflict (group_id) do nothing`,
    values: [group],
  });
  const { rows } = await tx.query<{ readonly desired: DesiredState }>({
    text: "select desired from consumer.control where group_id = $1 for update",
    values: [group],
  });
  const from = rows[0]!.desired;
  const step = stepOf(from, command);
  if ("refused" in step) return { from, refused: step.refused };
  const { to } = step;
  if (to === from) return { from, to, changed: false };
  await tx.query({
    text: `with changed as (
        update consumer.control
        set desired = $2, revision = revision + 1, changed_by = $3, changed_at = clock_timestamp()
        where group_id = $1 returning group_id
      )
      select pg_notify('${CONTROL_CHANNEL}', group_id) from changed`,
    values: [group, to, by],
  });
  return { from, to, changed: true };
}

/** Whether a group is stopped; where it is it stays so until the transaction has ended. */
export async function holdStopped(tx: Tx, group: string): Promise<boolean> {
  const { rows } = await tx.query<{ readonly desired: DesiredState }>({
    text: "select desired from consumer.control where group_id = $1 for update",
    values: [group],
  });
  return rows[0]?.desired === "STOPPED";
}

/** What a worker process says of itself as a member of a group. */
export interface MemberReport {
  readonly group: string;
  /** A host and a process; no other has it. */
  readonly worker: string;
  /** By what id Kafka knows it, or knew it last; empty before it has joined. */
  readonly memberId: string;
  readonly state: MemberState;
  /** Which revision of what the group is to do it acts on; 0 where there is none. */
  readonly revision: bigint;
  /** That of the checkpoints which it moves, or moved last; 0 before. */
  readonly generation: bigint;
  readonly partitions: readonly number[];
  /** How many records it has stored since it started. */
  readonly records: bigint;
  /** Why it does not consume, or what it had trouble with last; empty where all is well. */
  readonly error: string;
  /** When it started, in milliseconds since 1970. */
  readonly startedAt: number;
}

/** A member of a group, as it last said of itself. */
export interface GroupMember extends Omit<MemberReport, "group" | "startedAt"> {
  /** It has not been heard of for more than 12 s. */
  readonly gone: boolean;
  /** Microseconds since 1970, as heartbeatAt. */
  readonly startedAt: bigint;
  readonly heartbeatAt: bigint;
}

const REPORT = `
insert into consumer.member (group_id, worker, state, revision, generation, partitions, records, error, started_at, member_id)
values ($1, $2, $3, $4, $5, $6, $7, $8, to_timestamp($9::float8 / 1000), $10)
on conflict (group_id, worker) do update
set state = excluded.state, revision = excluded.revision, generation = excluded.generation, partitions = excluded.partitions,
  records = excluded.records, error = excluded.error, member_id = excluded.member_id, heartbeat_at = now()`;

/** Writes down how a member is, and that it lives. By the connection of the probes, so it waits for no work. */
export async function reportMember(db: Pick<Database, "probes">, member: MemberReport): Promise<void> {
  const { group, worker, state, revision, generation, partitions, records, error, startedAt, memberId } =
    member;
  await db.probes.query({
    name: "consumer-control.report",
    text: REPORT,
    values: [
      group,
      worker,
      state,
      revision,
      generation,
      partitions,
      records,
      replaceNul(error),
      startedAt,
      memberId,
    ],
  });
}

const LIST = `
select worker, member_id, state, revision, generation, partitions, records, error, heartbeat_at < now() - interval '12 s' as gone,
  (extract(epoch from started_at) * 1000000)::bigint as started_micros,
  (extract(epoch from heartbeat_at) * 1000000)::bigint as heartbeat_micros
from consumer.member where group_id = $1 and heartbeat_at > now() - interval '1 hour'
order by gone, worker`;

/** The members of a group, the living ones first; one that has not been heard of for an hour is left out. */
export async function listMembers(db: Database, group: string): Promise<readonly GroupMember[]> {
  const rows = await read<{
    readonly worker: string;
    readonly member_id: string;
    readonly state: MemberState;
    readonly revision: string;
    readonly generation: string;
    readonly partitions: readonly number[];
    readonly records: string;
    readonly error: string;
    readonly gone: boolean;
    readonly started_micros: string;
    readonly heartbeat_micros: string;
  }>(db, { name: "consumer-control.members", text: LIST, values: [group] });
  return rows.map(
    ({ started_micros: started, heartbeat_micros: heartbeat, member_id: memberId, ...row }) => ({
      ...row,
      memberId,
      revision: BigInt(row.revision),
      generation: BigInt(row.generation),
      records: BigInt(row.records),
      startedAt: BigInt(started),
      heartbeatAt: BigInt(heartbeat),
    }),
  );
}

/** Forgets a member that has ended in order, and those of its group that have not been heard of for an hour. */
export async function forgetMember(
  db: Pick<Database, "probes">,
  { group, worker }: Pick<MemberReport, "group" | "worker">,
): Promise<void> {
  await db.probes.query({
    text: `delete from consumer.member
      where group_id = $1 and (worker = $2 or heartbeat_at < now() - interval '1 hour')`,
    values: [group, worker],
  });
}
