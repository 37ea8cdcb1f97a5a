import { type EventIdentity, formatEventName } from "#core/event-name.ts";
import { type LogPosition } from "#core/event.ts";

import { microsSql } from "../db/encoding/columns.ts";
import { type Database } from "../db/pool.ts";
import { findItems } from "./list.ts";

const PAGE_SIZE = 1_000;

// SQL cannot make an event's name, so this compares only times. What an erasure has yet to reach is left for it to count.
// Materializing keeps the planner from walking the whole primary key for the sake of its order.
const CANDIDATES = `
with recent as materialized (
  select topic, partition, "offset", source, id, coalesce(first_id, id) as first_id,
    coalesce(first_occurred_at, occurred_at) as first_time
  from events.duplicate
  where exists (select from admin.erased_item) and recorded_at >= now() - $1::float8 * interval '1 ms' and not differs
)
select topic, partition, "offset", source, id, first_id, ${microsSql("first_time")} as micros from recent
where (topic, partition, "offset") > ($2::text, $3::int4, $4::int8) and exists (
  select from admin.erased_item as item
  where time = first_time and not exists (select from admin.erasure where id = item.erasure and erased_item < item.id))
order by topic, partition, "offset" limit ${PAGE_SIZE}`;

interface Row extends EventIdentity, Omit<LogPosition, "offset"> {
  readonly offset: string;
  readonly first_id: string;
  readonly micros: string;
}

/**
 * Yields, in batches, the records that storing has found in the last `withinMs` to be duplicates of events that are erased: by
 * idempotency key, or by source, id and time. Conflicts are left out. It reads no duplicate if nothing was ever erased.
 */
export async function* findErasedRepeats(
  db: Database,
  withinMs: number,
): AsyncGenerator<readonly (EventIdentity & LogPosition)[]> {
  let after: Pick<Row, keyof LogPosition> | undefined = { topic: "", partition: 0, offset: "0" };
  while (after !== undefined) {
    const values: unknown[] = [withinMs, after.topic, after.partition, after.offset];
    const { rows } = await db.pool.query<Row>(CANDIDATES, values);
    const listed = await findItems(
      db,
      rows.map(({ source, first_id, micros }) => ({
        name: formatEventName(source, first_id),
        time: BigInt(micros),
        isTimeless: false,
      })),
    );
    const repeats = rows.filter((_, index) => listed[index] !== undefined);
    if (repeats.length > 0) yield repeats.map((row) => ({ ...row, offset: BigInt(row.offset) }));
    after = rows[PAGE_SIZE - 1];
  }
}
