import { type DeadLetterIdentity } from "#core/dead-letters/name.ts";

import { type ElementType, type ElementValue, encodeArray } from "../db/binary-format.ts";
import { type Tx } from "../db/tx.ts";

/** A dead letter with its replay count at the time the replay was planned. */
export interface PlannedDeadLetter extends DeadLetterIdentity {
  readonly replays: number;
}

/** How long to wait for another replay's locks, and how long publishing may take while the locks are held. */
const [LOCK_TIMEOUT, PUBLISH_TIMEOUT] = ["15s", "60s"];

const LOCK = `
select planned.n from unnest($1::text[], $2::text[], $3::int[], $4::bigint[], $5::int[]) with ordinality as planned (g, t, p, o, r, n)
join consumer.dead_letter as d
  on d.group_id = g and d.topic = t and d.partition = p and d."offset" = o and d.replays = r
order by group_id, topic, partition, "offset" for update of d`;

/**
 * Locks dead letters until the transaction ends, and returns those that have not been replayed since they were planned.
 * Only one replay can therefore publish a dead letter at a time, and it sees the result of the previous one.
 */
export async function lockUnreplayed<T extends PlannedDeadLetter>(
  tx: Tx,
  deadLetters: readonly T[],
): Promise<ReadonlySet<T>> {
  if (deadLetters.length === 0) return new Set();
  const list = <E extends ElementType>(type: E, valueOf: (deadLetter: T) => ElementValue<E>): Buffer =>
    encodeArray(type, deadLetters.map(valueOf));
  await tx.query({
    text: `set local lock_timeout = '${LOCK_TIMEOUT}'; set local idle_in_transaction_session_timeout = '${PUBLISH_TIMEOUT}'`,
  });
  const { rows } = await tx.query<{ n: string }>({
    name: "dead-letters.lock",
    text: LOCK,
    values: [
      list("text", ({ group }) => group),
      list("text", ({ topic }) => topic),
      list("int4", ({ partition }) => partition),
      list("int8", ({ offset }) => offset),
      list("int4", ({ replays }) => replays),
    ],
  });
  return new Set(rows.map(({ n }) => deadLetters[Number(n) - 1]!));
}
