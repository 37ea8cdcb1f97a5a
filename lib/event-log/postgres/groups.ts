import { encodeArray } from "#postgres/db/encoding/binary-format.ts";
import { and, eq, isNotNull, sql } from "#postgres/db/drizzle.ts";
import { orm } from "#postgres/db/orm.ts";
import { type Database } from "#postgres/db/pool.ts";
import { logAssignments, logMembers } from "#postgres/schema/tables/event-log.ts";

import { type GroupMember } from "../log.ts";

/** How long a member counts, and keeps its partitions, after its last heartbeat. */
export const SESSION_MS = 10_000;

/**
 * SQL: whether a row of event_log.member has a live session. A session that ends more than SESSION_MS from now was written
 * before the clock was set back. It counts as ended, or a dead member would keep its share until the clock caught up.
 */
export const IS_ALIVE: string = `alive_until between clock_timestamp() and clock_timestamp() + interval '${SESSION_MS} ms'`;

/** Implements `Admin.groupMembers`. */
export async function listMembers(db: Database, group: string): Promise<readonly GroupMember[]> {
  const { id, clientId, host } = logMembers;
  return orm(db.pool)
    .select({ id, clientId, host })
    .from(logMembers)
    .where(and(eq(logMembers.group, group), sql.raw(IS_ALIVE)))
    .orderBy(id);
}

/** Implements `Admin.committedOffsets`. */
export async function readCommitted(
  db: Database,
  group: string,
  topic: string,
): Promise<ReadonlyMap<number, bigint>> {
  const { partition, committedOffset } = logAssignments;
  const rows = await orm(db.pool)
    .select({ partition, committedOffset })
    .from(logAssignments)
    .where(and(eq(logAssignments.group, group), eq(logAssignments.topic, topic), isNotNull(committedOffset)))
    .orderBy(partition);
  return new Map(rows.map((row) => [row.partition, row.committedOffset!]));
}

// Ending the leases fences a member that has missed its heartbeats, or that joins at this moment.
const MOVE = `
with state as (
  select not exists (select from event_log.member where group_id = $1 and ${IS_ALIVE}) as is_empty
), moved as (
  insert into event_log.assignment as known (group_id, topic, partition, committed_offset)
  select $1, $2, partition, committed from state, unnest($3::int4[], $4::int8[]) as given (partition, committed)
  where is_empty order by partition
  on conflict (group_id, topic, partition) do update
  set committed_offset = excluded.committed_offset, owner = null, epoch = known.epoch + 1, lease_until = null
)
select is_empty from state`;

/** Implements `Admin.moveOffsets`. */
export async function moveOffsets(
  db: Database,
  group: string,
  topic: string,
  offsets: ReadonlyMap<number, bigint>,
): Promise<boolean> {
  const values = [
    group,
    topic,
    encodeArray("int4", [...offsets.keys()]),
    encodeArray("int8", [...offsets.values()]),
  ];
  const { rows } = await db.pool.query<{ is_empty: boolean }>(MOVE, values);
  return rows[0]!.is_empty;
}
