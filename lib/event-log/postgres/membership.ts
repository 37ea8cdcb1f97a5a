import { hostname } from "node:os";

import { encodeArray } from "#postgres/db/encoding/binary-format.ts";
import { and, eq, inArray } from "#postgres/db/drizzle.ts";
import { createLeases, type Lease } from "#postgres/db/lease.ts";
import { logAssignments } from "#postgres/schema/tables/event-log.ts";

import { type GroupMember } from "../log.ts";
import { type Connections, describeMissing } from "./connections.ts";
import { IS_ALIVE, SESSION_MS } from "./groups.ts";

/** Who a member is. A consumer that rejoins under the same id gets its leases back without waiting for them to expire. */
export type MemberIdentity = Pick<GroupMember, "id" | "clientId">;

/** What a heartbeat found. */
export interface Standing {
  /** The partitions that the member should have. */
  readonly share: readonly number[];
  /** The time until the first session of another member ends, unless that is renewed. */
  readonly expiryMs: number;
}

/** One member's rows in the database: its heartbeat, and its leases on partitions. Its calls must not overlap. */
export interface Membership {
  /** The partitions that it leases, in order. */
  readonly partitions: readonly number[];
  /** @throws Error if the topic does not exist. */
  join(): Promise<void>;
  /** Shows that the member is alive, and renews its leases. */
  heartbeat(): Promise<Standing>;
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

// A heartbeat does not wait for the disk. If PostgreSQL crashes and loses it, the session and the leases only expire sooner.
// Whoever then claims a partition raises its lease's epoch, so this member can no longer commit an offset for it.
const HEARTBEAT = `
with own as (
  insert into event_log.member (id, group_id, topic, client_id, host, alive_until)
  values ($1, $2, $3, $4, $5, clock_timestamp() + interval '${SESSION_MS} ms')
  on conflict (id) do update set alive_until = excluded.alive_until
), renewed as (
  update event_log.assignment as known set lease_until = clock_timestamp() + interval '${SESSION_MS} ms'
  from unnest($6::int4[], $7::int8[]) as leased (id, epoch)
  where known.id = leased.id and known.epoch = leased.epoch and known.owner is not null returning partition
)
select count(*)::int4 + 1 as members, (count(*) filter (where id < $1))::int4 as rank, array(select * from renewed) as renewed,
  date_part('epoch', min(alive_until) - clock_timestamp()) * 1000 as "expiryMs", set_config('synchronous_commit', 'off', true)
from event_log.member where group_id = $2 and topic = $3 and id <> $1 and ${IS_ALIVE}`;

// Consumers resume from their checkpoints, so losing the latest commit in a crash is harmless and need not cost a disk write.
const COMMIT = `
update event_log.assignment as known set committed_offset = given.committed
from unnest($1::int4[], $2::int8[], $3::int8[]) as given (id, epoch, committed),
  set_config('synchronous_commit', 'off', true)
where known.id = given.id and known.epoch = given.epoch and known.owner is not null`;

interface HeartbeatRow {
  readonly members: number;
  readonly rank: number;
  readonly renewed: readonly number[];
  readonly expiryMs: number | null;
}

const leases = createLeases(logAssignments);

/** Members that are alive take the partitions in turn, in the order of their ids. */
export function createMembership(
  { requests: { pool }, notifier }: Connections,
  { id, clientId }: MemberIdentity,
  group: string,
  topic: string,
): Membership {
  const leased = new Map<number, Lease<number>>();
  const lease = { id: logAssignments.id, epoch: logAssignments.epoch, partition: logAssignments.partition };
  let partitionCount = 0;

  async function release(partitions: readonly number[]): Promise<void> {
    const given = partitions.flatMap((partition) => leased.get(partition) ?? []);
    // Forgotten first: if the statement fails, the leases expire.
    for (const partition of partitions) leased.delete(partition);
    if (given.length > 0) await leases.release(pool, given);
  }

  async function heartbeat(): Promise<Standing> {
    const own = [...leased.values()];
    const { rows } = await pool.query<HeartbeatRow>({
      name: "event-log.heartbeat",
      text: HEARTBEAT,
      values: [
        id,
        group,
        topic,
        clientId,
        hostname(),
        own.map((each) => each.id),
        own.map((each) => each.epoch),
      ],
    });
    const { members, rank, renewed, expiryMs } = rows[0]!;
    for (const partition of leased.keys()) if (!renewed.includes(partition)) leased.delete(partition);
    const share = Array.from({ length: partitionCount }, (_, index) => index).filter(
      (index) => index % members === rank,
    );
    return { share, expiryMs: expiryMs ?? Infinity };
  }

  return {
    get partitions() {
      return [...leased.keys()].toSorted((a, b) => a - b);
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
      for (const row of await leases.claim(pool, options).returning(lease)) leased.set(row.partition, row);
    },
    async release(partitions) {
      await release(partitions);
      notifier.send(group);
    },
    async commit(offsets) {
      const own = [...offsets.keys()].filter((partition) => leased.has(partition));
      const column = <T>(value: (partition: number) => T): T[] => own.map(value);
      await pool.query({
        name: "event-log.commit",
        text: COMMIT,
        values: [
          encodeArray(
            "int4",
            column((partition) => leased.get(partition)!.id),
          ),
          encodeArray(
            "int8",
            column((partition) => leased.get(partition)!.epoch),
          ),
          encodeArray(
            "int8",
            column((partition) => offsets.get(partition)),
          ),
        ],
      });
    },
    async leave() {
      await release([...leased.keys()]);
      await pool.query("delete from event_log.member where id = $1", [id]);
      notifier.send(group);
    },
  };
}
