import { type DeadLetterIdentity } from "#core/dead-letters/name.ts";

import { bulkRows } from "../db/bulk-rows.ts";
import { type Database } from "../db/pool.ts";
import { type Tx } from "../db/tx.ts";
import { NAME_COLUMNS, NAMED, namesAsArrays } from "./names.ts";

// Each failed replay of a record adds a dead letter. They all share the position of the first, and at most one of them
// is unresolved.

/** SQL condition: a row of consumer.dead_letter needs attention. */
export const IS_UNRESOLVED = "(replayed_at is null and resolved_at is null)";

/**
 * SQL condition: a row of consumer.dead_letter was not erased. The planner assumes that nearly all rows match it, whereas it
 * expects none to match `erased_at is null` if all were erased when the table was analysed.
 */
export const IS_NOT_ERASED = "num_nulls(erased_at) <> 0";

// Locks rows in the same order as a replay, so that the two cannot deadlock.
const DISMISS = `
update consumer.dead_letter set resolved_at = now(), resolved_by = $5, resolve_note = nullif($6, '')
where (group_id, topic, partition, "offset") in (
  select group_id, topic, partition, "offset" from consumer.dead_letter as d
  join ${NAMED} on group_id = g and topic = t and partition = p and "offset" = o
  where ${IS_UNRESOLVED} order by group_id, topic, partition, "offset" for update of d
)`;

/** Resolves dead letters without replaying them, and returns how many of them were unresolved. */
export async function dismissDeadLetters(
  db: Database,
  names: readonly DeadLetterIdentity[],
  { principal, note }: { readonly principal: string; readonly note: string },
): Promise<number> {
  const { rowCount } = await db.pool.query({
    text: DISMISS,
    values: [...namesAsArrays(names), principal, note],
  });
  return rowCount ?? 0;
}

// A locked row is being replayed or dismissed, and storing must not wait for that. Any producer can set the header that
// links two dead letters, so their values must match too.
const supersede = (condition: string): string => `
update consumer.dead_letter set resolved_at = now() where ctid = any(array(
  select earlier.ctid from ${NAMED}
  join consumer.dead_letter as latest on group_id = g and topic = t and partition = p and "offset" = o
  cross join lateral (
    select ctid from consumer.dead_letter as other
    where other.group_id = g and other.topic = t and ${IS_UNRESOLVED}
      and (other.partition = latest.first_partition and other."offset" = latest.first_offset
        or other.first_partition = coalesce(latest.first_partition, p) and other.first_offset = coalesce(latest.first_offset, o))
      and (other.value_size, other.preview) is not distinct from (latest.value_size, latest.preview)
      and ${condition}
    for update skip locked
  ) as earlier
))`;

const order = (table: string): string =>
  `(${table}.recorded_at, ${table}.attempt, ${table}."offset", ${table}.partition)`;
const SUPERSEDE_BY_FAILURE = supersede(`${order("other")} < ${order("latest")}`);
// The transaction began before the record was published, so this spares the dead letter of the replay itself.
const SUPERSEDE_BY_REPLAY = supersede("other.recorded_at < now()");

const FAILED_REPLAYS = bulkRows<FailedReplay>({
  ...NAME_COLUMNS,
  from_partition: ["int4", (row) => row.replayOf.partition],
  from_offset: ["int8", (row) => row.replayOf.offset],
});

const LINK = `
update consumer.dead_letter as failed
set (first_partition, first_offset) = (
  select coalesce(min(first_partition), replay.from_partition), coalesce(min(first_offset), replay.from_offset)
  from consumer.dead_letter
  where group_id = g and topic = t and partition = replay.from_partition and "offset" = replay.from_offset
)
from ${FAILED_REPLAYS.unnest} as replay (${FAILED_REPLAYS.names})
where failed.group_id = g and failed.topic = t and failed.partition = p and failed."offset" = o and failed.first_offset is null`;

/** The dead letter of a record that was replayed from another dead letter of the same group and topic. */
export interface FailedReplay extends DeadLetterIdentity {
  readonly replayOf: DeadLetterIdentity;
}

/** Links new dead letters to the earlier ones of their records, and resolves those. */
export async function linkFailedReplays(tx: Tx, failed: readonly FailedReplay[]): Promise<void> {
  if (failed.length === 0) return;
  await tx.query({ text: LINK, values: FAILED_REPLAYS.values(failed) });
  await tx.query({ text: SUPERSEDE_BY_FAILURE, values: namesAsArrays(failed) });
}

/** Resolves the other dead letters of a record that this transaction has replayed. */
export async function supersedeOthers(tx: Tx, replayed: DeadLetterIdentity): Promise<void> {
  await tx.query({ text: SUPERSEDE_BY_REPLAY, values: namesAsArrays([replayed]) });
}
