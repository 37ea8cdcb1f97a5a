import { type FullKey } from "#core/store/writer.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { encodeKeys } from "../fetch.ts";
import { isProcessed } from "../log/segments.ts";
import { KINDS } from "./counts.ts";

// An event is counted under its type or source if the hour tracks that value, and otherwise under ''.
const MOVE = `
with counted as (
  select event.* from unnest($1::timestamptz[], $2::text[], $3::text[]) as wanted (time, source, id) cross join lateral (
    select date_bin('1 hour', occurred_at, '2000-01-01Z') as hour, (severity + 3) / 4 as severity, type, source from events.event
    where occurred_at = wanted.time and source = wanted.source and id = wanted.id and severity is not null
      and ${isProcessed("next_offset")}
    limit 1
  ) as event
), delta as (
  select kind, hour, coalesce((
    select value from events.rollup as known where (known.kind, known.hour, known.value) = (named.kind, counted.hour, named.value) limit 1
  ), '') as value, severity, count(*) as n
  from counted, lateral (values (${KINDS.all}, ''), (${KINDS.type}, type), (${KINDS.source}, source)) as named (kind, value)
  group by 1, 2, 3, 4
), taken as (
  update events.rollup as known set count = count - n from delta
  where (known.kind, known.hour, known.value, known.severity) = (delta.kind, delta.hour, delta.value, delta.severity)
  returning delta.*, count
), added as (
  insert into events.rollup as known (kind, hour, value, severity, count)
  select kind, hour, value, 0, sum(n) from taken group by kind, hour, value
  on conflict (kind, hour, value, severity) do update set count = known.count + excluded.count
)
select array_agg(distinct hour::text) as hours from taken where count = 0`;

const DELETE_EMPTY = `
delete from events.rollup where kind in (${Object.values(KINDS).join()}) and hour = any($1::timestamptz[]) and count = 0`;

/** Counts these events as having no severity. Call it before their rows lose it, with the lock of the rollups. */
export async function removeSeverities(tx: Tx, keys: readonly FullKey[]): Promise<void> {
  const { rows } = await tx.query<{ hours: string[] | null }>({ text: MOVE, values: encodeKeys(keys) });
  const { hours } = rows[0]!;
  if (hours !== null) await tx.query({ text: DELETE_EMPTY, values: [hours] });
}
