import { encodeArray } from "#postgres/db/encoding/binary-format.ts";
import { microsSql } from "#postgres/db/encoding/columns.ts";
import { type Database } from "#postgres/db/pool.ts";
import { transaction, type Tx } from "#postgres/db/tx.ts";

import { STEP_BYTES } from "../../../row-groups/collect.ts";
import { toFloat64s } from "../../../row-groups/columns.ts";
import { LOCK_GROUPS } from "../../../row-groups/lock.ts";
import { PAYLOAD_BYTES } from "./build.ts";
import { regroupTimes } from "./regroup.ts";

// The events with the long retention have their own groups. Among much telemetry, a day's 1,000 orders may be in 500 groups
// of two, and a sum over a year would load 180,000 groups. So they are merged once the telemetry has expired.

/** A step merges groups up to this many events, which is the size of a usual group. */
const STEP_EVENTS = 2_048;
const LOCK_TIMEOUT_MS = 5_000;

/** SQL: one row for each step, with the ids of groups that are next to each other in time. */
const SMALL_GROUPS = `
select array_agg(id order by first_time) as ids from (
  select id, first_time, sum(events) over (order by first_time, id) / ${STEP_EVENTS} as step
  from events.row_group where day = $1 and short_part is null and events < ${STEP_EVENTS / 4}
) as small group by step`;

/** Merges the small row groups of a day's events with the long retention, in short transactions. */
export async function mergeSmallGroups(db: Database, day: Date, signal: AbortSignal): Promise<void> {
  const { rows } = await db.pool.query<{ ids: readonly string[] }>(SMALL_GROUPS, [day]);
  const steps = rows.map(({ ids }) => ids);
  while (steps.length > 0) {
    signal.throwIfAborted();
    const ids = steps.pop()!;
    if (ids.length < 2) continue;
    const outcome = await transaction(db, (tx) => merge(tx, ids), { lockTimeoutMs: LOCK_TIMEOUT_MS });
    const half = Math.ceil(ids.length / 2);
    if (outcome === "too large") steps.push(ids.slice(0, half), ids.slice(half));
  }
}

/** Builds new groups from the events of these groups, unless their payloads are too large for one transaction. */
async function merge(tx: Tx, ids: readonly string[]): Promise<"merged" | "too large"> {
  // The long retention deletes groups without taking their lock, so it would miss the groups that this transaction inserts.
  // The lock on the table keeps it from removing a partition meanwhile.
  await tx.query({ text: `${LOCK_GROUPS}; lock table only events.event in access share mode` });
  const { rows: groups } = await tx.query<{ day: string; times: Buffer }>({
    text: `select ${microsSql("day")} as day, times from events.row_group where id = any($1::uuid[])`,
    values: [ids],
  });
  const times = groups.flatMap((group) =>
    Array.from(toFloat64s(group.times), (time) => BigInt(group.day) + BigInt(time)),
  );
  const distinctTimes = [...new Set(times)];
  const { rows } = await tx.query<{ bytes: number }>({
    text: `select coalesce(sum(${PAYLOAD_BYTES}), 0)::float8 as bytes from events.event where occurred_at = any($1::timestamptz[])`,
    values: [encodeArray("timestamptz", distinctTimes)],
  });
  if (rows[0]!.bytes > STEP_BYTES) return "too large";
  await regroupTimes(tx, distinctTimes);
  return "merged";
}
