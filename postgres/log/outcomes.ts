import { type LogPosition } from "#core/event.ts";

import { encodeArray } from "../db/binary-format.ts";
import { IS_OF_LOG, logBegins } from "./resets.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";

/**
 * What became of a record that the checkpoint has passed: its event has a row (its own, or the one that it repeats); its row is
 * another event's, of the same source, id and time, so that it is on the log alone; it is a dead letter; or the checkpoint went past
 * it without looking at it.
 */
export type Fate = "stored" | "conflict" | "dead_lettered" | "skipped";

// A checkpoint alone does not tell of a record: it may be of the log that was there before the topic was made anew. So it is looked for,
// and what was written before the present log does not count.
const FATES = `
select place.nth::int, coalesce(
    (select 'stored' from events.event where topic = $2 and partition = place.partition and "offset" = place."offset" and ${IS_OF_LOG} limit 1),
    (select case when differs then 'conflict' else 'stored' end from events.duplicate
      where topic = $2 and partition = place.partition and "offset" = place."offset" and recorded_at >= log.log_since),
    (select 'dead_lettered' from consumer.dead_letter
      where group_id = $1 and topic = $2 and partition = place.partition and "offset" = place."offset" and recorded_at >= log.log_since),
    'skipped') as fate
from unnest($3::int4[], $4::int8[]) with ordinality as place (partition, "offset", nth)
left join ${logBegins("$2")} as log on log_partition = place.partition`;

/**
 * What became of records of a topic that its consumer group's checkpoint has passed, by their index: one statement.
 *
 * @throws QueryTimeoutError where PostgreSQL did not answer within the pool's statement timeout.
 */
export async function fatesOf(
  db: Database,
  { group, topic }: { readonly group: string; readonly topic: string },
  positions: readonly Pick<LogPosition, "partition" | "offset">[],
): Promise<readonly Fate[]> {
  const partitions = positions.map(({ partition }) => partition);
  const offsets = positions.map(({ offset }) => offset);
  const rows = await read<{ readonly nth: number; readonly fate: Fate }>(db, {
    name: "fates.of",
    text: FATES,
    values: [group, topic, encodeArray("int4", partitions), encodeArray("int8", offsets)],
  });
  const fates: Fate[] = positions.map(() => "skipped");
  for (const { nth, fate } of rows) fates[nth - 1] = fate;
  return fates;
}
