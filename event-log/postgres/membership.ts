import { hostname } from "node:os";

import { encodeArray } from "#postgres/db/binary-format.ts";
import { and, eq, inArray } from "#postgres/db/drizzle.ts";
import { createLeases, type Lease } from "#postgres/db/lease.ts";
import { logAssignments } from "#postgres/schema/tables/event-log.ts";

import { type GroupMember } from "../log.ts";
import { type Connections, describeMissing } from "./connections.ts";
import { IS_ALIVE, SESSION_MS } from "./groups.ts";

/** Who a member is. A consumer that rejoins under the same id gets its leases back without waiting for them to expire. */
export type MemberIdentity = Pick<GroupMember, "id" | "clientId">;

/** One member's rows in the database: its heartbeat, and its leases on partitions. Its calls must not overlap. */
export interface Membership {
  /** The partitions that it leases, in order. */
  readonly partitions: readonly number[];
  /** @throws Error if the topic does not exist. */
  join(): Promise<void>;
  /** Shows that the member is alive, renews its leases, and returns the partitions that are its share. */
  heartbeat(): Promise<readonly number[]>;
  /** Leases those of the partitions that are free. */
  claim(partitions: readonly number[]): Promise<void>;
  release(partitions: readonly number[]): Promise<void>;
  /** Commits the offsets of those partitions that it still leases. */
  commit(offsets: ReadonlyMap<number, bigint>): Promise<void>;
  leave(): Promise<void>;
}

const JOIN = `
with forgotten as (
  delete from event_log.member where id = any(array(select id from event_log.member where not (${IS_ALIVE}) for update skip locked))
), added as (
  insert into event_log.assignment (group_id, topic, partition)
  select $1, topic, partition from event_log.partition as p
  where topic = $2 and not exists (select from event_log.assignment where group_id = $1 and topic = $2 and partition = p.partition)
  order by partition on conflict do nothing
)
select count(*)::int4 as count from event_log.partition where topic = $2`;

const HEARTBEAT = `
with own as (
  insert into event_log.member (id, group_id, topic, client_id, host, alive_until)
  values ($1, $2, $3, $4, $5, clock_timestamp() + interval '${SESSION_MS} ms')
  on conflict (id) do update set alive_until = excluded.alive_until
)
select count(*)::int4 + 1 as members, (count(*) filter (where id < $1))::int4 as rank
from event_log.member where group_id = $2 and topic = $3 and id <> $1 and ${IS_ALIVE}`;

// Consumers resume from their checkpoints, so losing the latest commit in a crash is harmless and need not cost a disk write.
const COMMIT = `
update event_log.assignment as known set committed_offset = given.committed
from unnest($1::int4[], $2::int8[], $3::int8[]) as given (id, epoch, committed),
  set_config('synchronous_commit', 'off', true)
where known.id = given.id and known.epoch = given.epoch and known.owner is not null`;

const leases = createLeases(logAssignments);

/** Members that are alive take the partitions in turn, in the order of their ids. */
export function createMembership(
  { requests: { pool }, notifier }: Connections,
  { id, clientId }: MemberIdentity,
  group: string,
  topic: string,
): Membership {
  const held = new Map<number, Lease<number>>();
  const lease = { id: logAssignments.id, epoch: logAssignments.epoch, partition: logAssignments.partition };
  let partitionCount = 0;

  async function renew(): Promise<void> {
    if (held.size === 0) return;
    const renewed = await leases.renew(pool, [...held.values()], SESSION_MS).returning(lease);
    held.clear();
    for (const row of renewed) held.set(row.partition, row);
  }

  async function release(partitions: readonly number[]): Promise<void> {
    const given = partitions.flatMap((partition) => held.get(partition) ?? []);
    // Forgotten first: if the statement fails, the leases expire.
    for (const partition of partitions) held.delete(partition);
    if (given.length > 0) await leases.release(pool, given);
  }

  async function heartbeat(): Promise<readonly number[]> {
    const { rows } = await pool.query<{ members: number; rank: number }>({
      name: "event-log.heartbeat",
      text: HEARTBEAT,
      values: [id, group, topic, clientId, hostname()],
    });
    await renew();
    const { members, rank } = rows[0]!;
    return Array.from({ length: partitionCount }, (_, index) => index).filter(
      (index) => index % members === rank,
    );
  }

  return {
    get partitions() {
      return [...held.keys()].toSorted((a, b) => a - b);
    },
    async join() {
      partitionCount = (await pool.query<{ count: number }>(JOIN, [group, topic])).rows[0]!.count;
      if (partitionCount === 0) throw new Error(describeMissing(topic));
      await heartbeat();
      notifier.send(group);
    },
    heartbeat,
    async claim(partitions) {
      const where = and(
        eq(logAssignments.group, group),
        eq(logAssignments.topic, topic),
        inArray(logAssignments.partition, [...partitions]),
      );
      // It may still own some from before it rejoined.
      const options = { owner: id, leaseMs: SESSION_MS, limit: partitions.length, where, reclaimOwn: true };
      for (const row of await leases.claim(pool, options).returning(lease)) held.set(row.partition, row);
    },
    async release(partitions) {
      await release(partitions);
      notifier.send(group);
    },
    async commit(offsets) {
      const own = [...offsets.keys()].filter((partition) => held.has(partition));
      const column = <T>(value: (partition: number) => T): T[] => own.map(value);
      await pool.query({
        name: "event-log.commit",
        text: COMMIT,
        values: [
          encodeArray(
            "int4",
            column((partition) => held.get(partition)!.id),
          ),
          encodeArray(
            "int8",
            column((partition) => held.get(partition)!.epoch),
          ),
          encodeArray(
            "int8",
            column((partition) => offsets.get(partition)),
          ),
        ],
      });
    },
    async leave() {
      await release([...held.keys()]);
      await pool.query("delete from event_log.member where id = $1", [id]);
      notifier.send(group);
    },
  };
}
