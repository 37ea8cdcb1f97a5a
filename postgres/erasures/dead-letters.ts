import { type DeadLetterIdentity } from "#core/dead-letters/name.ts";
import { type FullKey } from "#core/store/writer.ts";

import { encodeArray } from "../db/binary-format.ts";
import { type Tx } from "../db/tx.ts";
import { namesAsArrays } from "../dead-letters/names.ts";

// The row stays, because it accounts for an offset. With an event_time, reading the record again restores no attribute.
// Rows are locked in the same order as by a replay, so that the two cannot deadlock.
const CLEAR = `
update consumer.dead_letter
set erased_at = now(), subject = null, preview = null, detail = 'The record was erased.',
  event_time = coalesce(event_time, record_time), resolved_at = coalesce(resolved_at, case when replayed_at is null then now() end)
where erased_at is null and (group_id, topic, partition, "offset") in (
  select group_id, topic, partition, "offset" from consumer.dead_letter where (group_id, topic, partition, "offset") in (
    select g, t, p, o from unnest($1::text[], $2::text[], $3::int4[], $4::int8[], $5::timestamptz[]) as named (g, t, p, o, at)
    join consumer.dead_letter on (group_id, topic, partition, "offset", record_time) = (g, t, p, o, at)
    union all
    select group_id, topic, partition, "offset" from unnest($6::timestamptz[], $7::text[], $8::text[]) as wanted (at, s, i)
    cross join lateral (select * from consumer.dead_letter where id = i and source = s and event_time = at offset 0) as of_event
  ) order by group_id, topic, partition, "offset" for update
)`;

/** Clears these dead letters, and those of these events, from the index. Returns how many were not cleared before. */
export async function eraseDeadLetters(
  tx: Tx,
  letters: readonly (DeadLetterIdentity & { readonly recordTime: bigint })[],
  events: readonly FullKey[],
): Promise<number> {
  const [recordTimes, times] = [
    letters.map(({ recordTime }) => recordTime),
    events.map(({ occurredAt }) => occurredAt),
  ];
  const { rowCount } = await tx.query({
    text: CLEAR,
    values: [
      ...namesAsArrays(letters),
      encodeArray("timestamptz", recordTimes),
      encodeArray("timestamptz", times),
      events.map(({ source }) => source),
      events.map(({ eventId }) => eventId),
    ],
  });
  return rowCount ?? 0;
}
