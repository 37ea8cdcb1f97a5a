import { type LogPosition } from "#core/event.ts";
import { type FullKey } from "#core/store/writer.ts";

import { type Database } from "../db/pool.ts";

// The position alone is not enough, because a restore gives the offsets of lost records to new ones.
const DEAD_LETTERED = `
select nth::int from unnest($1::text[], $2::text[], $3::text[], $4::int4[], $5::int8[]) with ordinality as wanted (s, i, t, p, o, nth)
where exists (select from consumer.dead_letter where id = i and source = s and (topic, partition, "offset") = (t, p, o))`;

/** Returns those of the records that have become dead letters, whether or not these are resolved. */
export async function findDeadLettered<T extends FullKey & LogPosition>(
  db: Database,
  records: readonly T[],
): Promise<ReadonlySet<T>> {
  const fields = ["source", "eventId", "topic", "partition", "offset"] as const;
  const values = fields.map((field) => records.map((record) => String(record[field])));
  const { rows } = await db.pool.query<{ nth: number }>(DEAD_LETTERED, values);
  return new Set(rows.map(({ nth }) => records[nth - 1]!));
}
