import { type DeadLetterIdentity } from "#core/dead-letters/name.ts";

import { encodeArray } from "../db/binary-format.ts";
import { type Tx } from "../db/tx.ts";
import { type DeadLetterState } from "./dead-letters.ts";
import { namesAsArrays } from "./names.ts";

/** A dead letter with its replay count and state at the time the replay was planned. */
export interface PlannedDeadLetter extends DeadLetterIdentity {
  readonly replays: number;
  readonly state: DeadLetterState | undefined;
}

/** How long to wait for another replay's locks, and how long publishing may take while the locks are held. */
const [LOCK_TIMEOUT, PUBLISH_TIMEOUT] = ["15s", "60s"];

const LOCK = `
select planned.n from unnest($1::text[], $2::text[], $3::int[], $4::bigint[], $5::int[], $6::text[])
  with ordinality as planned (g, t, p, o, r, state, n)
join consumer.dead_letter as d
  on d.group_id = g and d.topic = t and d.partition = p and d."offset" = o and d.replays = r and d.erased_at is null
  and (d.resolved_at is null or state <> 'UNRESOLVED')
order by group_id, topic, partition, "offset" for update of d`;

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
    name: "dead-letters.lock",
    text: LOCK,
    values: [
      ...namesAsArrays(deadLetters),
      encodeArray(
        "int4",
        deadLetters.map(({ replays }) => replays),
      ),
      encodeArray(
        "text",
        deadLetters.map(({ state }) => state),
      ),
    ],
  });
  return new Set(rows.map(({ n }) => deadLetters[Number(n) - 1]!));
}
