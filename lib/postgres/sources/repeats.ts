import { parseSourceName, SOURCE_PREFIX } from "#core/sources/name.ts";
import { type Written } from "#core/store/writer.ts";

import { type Tx } from "../db/tx.ts";

// A record that is read again keeps its row, which then has the time of an earlier transaction. The sources are locked in the
// order in which servers lock them.
const ADD_REPEATS = `
with counted as (
  select key, duplicates, conflicts from admin.source join (
    select repeat.id, count(*) filter (where not differs) as duplicates, count(*) filter (where differs) as conflicts
    from unnest($1::text[], $2::text[], $3::int4[], $4::int8[]) as repeat (id, topic, partition, "offset")
    join events.duplicate using (topic, partition, "offset")
    where recorded_at = now() group by repeat.id
  ) as added using (id)
  order by key for no key update of source)
update admin.source set duplicate_count = duplicate_count + duplicates, conflict_count = conflict_count + conflicts
from counted where source.key = counted.key`;

/**
 * Adds the duplicates and conflicts that this transaction has recorded to the counts of their sources. It runs no statement
 * unless a source's event is among them. Call it once, because it locks those sources until the transaction ends.
 */
export async function countSourceRepeats(tx: Tx, outcomes: readonly Written[]): Promise<void> {
  const repeats = outcomes
    .flatMap(({ repeated }) => repeated)
    .flatMap(({ event: { principal, position } }) => {
      const id = principal.startsWith(SOURCE_PREFIX) ? parseSourceName(principal, "") : undefined;
      return id?.ok ? [{ id: id.value, ...position }] : [];
    });
  if (repeats.length === 0) return;
  await tx.query({
    text: ADD_REPEATS,
    values: (["id", "topic", "partition", "offset"] as const).map((column) =>
      repeats.map((each) => each[column]),
    ),
  });
}
