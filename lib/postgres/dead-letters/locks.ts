import { type DeadLetterIdentity } from "#core/dead-letters/name.ts";

import { bulkRows } from "../db/bulk-rows.ts";
import { type Database } from "../db/pool.ts";
import { transaction, type Tx } from "../db/tx.ts";
import { type DeadLetterState, type IndexedDeadLetter } from "./dead-letters.ts";
import { NAME_COLUMNS } from "./names.ts";

/** A dead letter with its replay count and state at the time the replay was planned. */
export interface PlannedDeadLetter extends DeadLetterIdentity {
  readonly replays: number;
  readonly state: DeadLetterState | undefined;
}

/** How long to wait for another replay's locks, and how long publishing may take under the locks. */
const [LOCK_TIMEOUT, PUBLISH_TIMEOUT] = ["15s", "60s"];

const PLANNED = bulkRows<PlannedDeadLetter>({
  ...NAME_COLUMNS,
  r: ["int4", (row) => row.replays],
  state: ["text", (row) => row.state],
});

// Each row is looked up as the first one from its key on, in an order that only the primary key has. With an equality, stale
// statistics can make PostgreSQL read the whole group for each row. The statement is not prepared, because a plan for a small
// table would do that too.
const LOCK = `
select n from (
  select * from ${PLANNED.unnest} with ordinality as planned (${PLANNED.names}, n) order by g collate "C", t collate "C", p, o
) as planned, lateral (
  select group_id, topic, partition, "offset", replays, erased_at, resolved_at from consumer.dead_letter
  where (group_id, topic, partition, "offset") >= (g, t, p, o) order by group_id, topic, partition, "offset" limit 1 for update
) as locked
where row(group_id, topic, partition, "offset", replays) is not distinct from row(g, t, p, o, r)
  and erased_at is null and (resolved_at is null or state <> 'UNRESOLVED')`;

/**
 * Locks dead letters until the transaction ends, and returns those that have not been replayed or resolved since they were planned.
 * Only one replay can therefore publish a dead letter at a time, and it sees the result of the previous one.
 */
export async function lockUnreplayed<T extends PlannedDeadLetter>(
  tx: Tx,
  deadLetters: readonly T[],
): Promise<ReadonlySet<T>> {
  if (deadLetters.length === 0) return new Set();
  await tx.query({
    text: `set local lock_timeout = '${LOCK_TIMEOUT}'; set local idle_in_transaction_session_timeout = '${PUBLISH_TIMEOUT}'`,
  });
  const { rows } = await tx.query<{ n: string }>({
    text: LOCK,
    values: PLANNED.values(deadLetters),
  });
  return new Set(rows.map(({ n }) => deadLetters[Number(n) - 1]!));
}

/**
 * Returns the dead letters without the replay, if any, that was recorded after `since`, a performance.now() value.
 * {@link lockUnreplayed} then treats them as if they had been planned at that time, and leaves those out.
 */
export async function withoutReplaysSince(
  db: Database,
  deadLetters: readonly IndexedDeadLetter[],
  since: number,
): Promise<readonly IndexedDeadLetter[]> {
  if (deadLetters.every(({ replayTime }) => replayTime === undefined)) return deadLetters;
  // The elapsed time is measured once there is a connection, so that a wait for one does not move the result.
  const { rows } = await transaction(db, (tx) =>
    tx.query<{ micros: string }>({
      text: "select (extract(epoch from clock_timestamp()) * 1000000 - $1::numeric * 1000)::bigint as micros",
      values: [performance.now() - since],
    }),
  );
  const cutoff = BigInt(rows[0]!.micros);
  return deadLetters.map((letter) =>
    (letter.replayTime ?? 0n) > cutoff ? { ...letter, replays: letter.replays - 1 } : letter,
  );
}
