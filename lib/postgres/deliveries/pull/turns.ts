import { type Tx } from "../../db/tx.ts";
import { leasesOf } from "../../schema/delivery-lookups.ts";
import { CHANGE, IS, IS_DUE } from "../../schema/delivery-states.ts";
import { NO_GROUP } from "../../schema/keys.ts";
import { dueFrom, startOf } from "../../schema/queue-starts.ts";
import { IS_ISOLATED } from "../gate.ts";
import { IS_BLOCKED, MAX_PARKED_AT_ONCE } from "../ordering.ts";
import { type Selection } from "../selections.ts";
import { selectUngrouped } from "./ungrouped.ts";

// Reads the queue of a subscription with `fair_by`, whose groups take turns in the order of their keys. If A has 20,000 due
// deliveries, B has one and C has two, and A had the latest turn, then a pull of six gets B1 C1 A1 C2 A2 A3. Each of them costs
// one lookup in `delivery_group_idx`, however large A is.

/**
 * SQL: waiting deliveries in the order of `delivery_group_idx`. The condition must not compare `group_key` for equality, because
 * the index of all due deliveries would then have that order too.
 */
function byGroup(key: string, isIsolated: boolean, condition: string, limit = "1"): string {
  return `(select id, subscription, order_key, group_key, due_at, position from delivery.delivery
    where subscription = ${key} and ${IS_ISOLATED}::int = ${Number(isIsolated)} and group_key is not null and ${IS.waiting}
      and due_at >= ${dueFrom(key)} and ${condition}
    order by group_key, due_at, position limit ${limit})`;
}

/** SQL: like {@link byGroup} for one group. It jumps over what is before the queue's start. */
function ofGroup(isIsolated: boolean, group: string, limit: string): string {
  const condition = `(group_key, due_at) >= (${group}, ${dueFrom("key")}) and group_key <= ${group}`;
  return byGroup("key", isIsolated, condition, limit);
}

const HAS_COME = "due_at <= statement_timestamp()";
const LAST_GROUP = "(select group_key from last_turn)";

/** SQL: how many deliveries of a group may be read. $5 is the limit for each group, or null. */
const roomOf = (group: string): string => `case when $5::int is null then queue.size
  else least(queue.size, greatest(0, $5 - coalesce(((select counts from in_flight) ->> ${group}::text)::int, 0))) end`;

const MAX_LISTED = 200;

// During a long-running transaction, the search for the next group passes the finished deliveries of every idle one. So a short
// queue takes its groups from the index of due deliveries instead. `groups` is null for any other queue.
const SHORT_QUEUE = `
select case when ${startOf("key", "version")} is not null then (
  select case when count(*) < ${MAX_LISTED} then coalesce(array_agg(distinct group_key order by group_key), '{}') end from (
    select group_key from delivery.delivery where subscription = key and due_at >= ${dueFrom("key")} and ${IS_DUE}
    order by due_at, position limit ${MAX_LISTED}) as due) end as groups`;

// PostgreSQL evaluates a recursive query only as far as its rows are read, so the limits end the recursions.
function turnsSql(isIsolated: boolean): string {
  const firstOfEachGroup = (after: string, condition: string): string => `(
    with recursive first as (
      ${byGroup("key", isIsolated, `group_key > ${after} and ${condition}`)}
      union all
      select next.* from first, lateral ${byGroup("key", isIsolated, `group_key > first.group_key and ${condition}`)} as next)
    select * from first where (select groups is null from short_queue)
    union all
    select first.* from unnest((select groups from short_queue)) as listed, lateral ${ofGroup(isIsolated, "listed", "1")} as first
    where listed > ${after} and ${condition})`;
  const isAfterPrevious =
    "(group_key, due_at, position) > (previous.group_key, previous.due_at, previous.position)";
  const ungroupedRoom = roomOf(String(NO_GROUP));
  return `
with recursive last_turn as (
  select coalesce((select group_key from delivery.delivery
    where id = (select last_turn_delivery from delivery.queue where subscription = key)), ${NO_GROUP}) as group_key
), short_queue as materialized (${SHORT_QUEUE}
), in_flight as materialized (
  select jsonb_object_agg(group_key, count) as counts
  from (select coalesce(group_key, ${NO_GROUP}) as group_key, count(*) from ${leasesOf("key")} group by 1) as leased
), grouped as (
  (select first.*, room, 1 as round
    from (
      ${firstOfEachGroup(LAST_GROUP, HAS_COME)}
      union all ${firstOfEachGroup(String(NO_GROUP), `group_key <= ${LAST_GROUP} and ${HAS_COME}`)}
    ) as first, lateral (select ${roomOf("group_key")} as room) as limits
    where room > 0 limit queue.size)
  union all
  select next.*, room, round + 1
  from grouped as previous, lateral ${byGroup("key", isIsolated, `${isAfterPrevious} and group_key <= previous.group_key`)} as next
  where round < room and next.${HAS_COME}
), ungrouped as (
  select id, due_at, position from ${ofGroup(isIsolated, `${NO_GROUP}::int8`, ungroupedRoom)} as keyed where ${HAS_COME}
  union ${selectUngrouped(`${IS_ISOLATED} = ${isIsolated}`, ungroupedRoom)}
  order by due_at, position limit ${ungroupedRoom}
)
select found.* from (
  select id from (
    (select id, group_key, round from grouped limit queue.size)
    union all select id, ${NO_GROUP}, row_number() over (order by due_at, position) from ungrouped
  ) as candidate
  order by round, group_key <= ${LAST_GROUP}, group_key limit queue.size
) as chosen, lateral (
  select *, ${IS_BLOCKED} as is_blocked, 0 as run_index from delivery.delivery where id = chosen.id offset 0
) as found`;
}

const TURNS = { name: "turns", sql: turnsSql(false) };
const ISOLATED_TURNS = { name: "isolated-turns", sql: turnsSql(true) };

/** The due deliveries that are isolated, or those that are not, in the order of their turns and within each group's limit. */
export function inTurns(isIsolated: boolean, maxInFlightPerGroup: number | undefined): Selection {
  return { ...(isIsolated ? ISOLATED_TURNS : TURNS), values: [maxInFlightPerGroup ?? null] };
}

/** SQL: whether the subscription $1 has an isolated delivery that is due and has a group key. */
export const IS_ISOLATED_DUE_IN_GROUP: string = `(select id from ${byGroup("$1", true, HAS_COME)} as first) is not null`;

// The deliveries that follow a blocked one in its group are likely to be blocked too, so they are examined with it.
const PARK = CHANGE.park(`array(
  with listed as (select id, subscription, order_key, group_key, due_at, position from delivery.delivery where id = any($2::int8[]))
  select id from (
    select * from listed
    union all
    select next.* from (
      select subscription as key, group_key, min(due_at) as time, ${MAX_PARKED_AT_ONCE} / count(*) over () as size from listed group by 1, 2
    ) as blocked, lateral (
      ${ofGroup(false, "blocked.group_key", "size")}
      union all (
        select id, subscription, order_key, group_key, due_at, position from delivery.delivery
        where blocked.group_key is null and subscription = key and due_at >= blocked.time and ${IS_DUE}
        order by due_at, position limit size)
    ) as next
  ) as delivery where ${HAS_COME} and ${IS_BLOCKED})`);

/** Parks these deliveries if they are still blocked, and the blocked ones that soon follow in their groups. `tx` must hold the queue lock. */
export function parkInGroups(tx: Tx, key: number, ids: readonly bigint[]): void {
  tx.defer({ name: "pull.park-in-groups", text: PARK, values: [[key], ids] });
}
