import { occurredAt } from "#core/event-time.ts";
import { type EventSummary } from "#core/event.ts";
import { encodeArray } from "#postgres/db/encoding/binary-format.ts";
import { type Database } from "#postgres/db/pool.ts";
import { read } from "#postgres/db/read.ts";

// A statement of its own, because in a page's select list PostgreSQL would read the payload of every candidate before it
// sorts them.
const PAYLOAD_STARTS = `
select (
  select substring(data for $4::int4) from events.event
  where occurred_at = key.time and source = key.source and id = key.id limit 1
) as start
from unnest($1::timestamptz[], $2::text[], $3::text[]) with ordinality as key (time, source, id, nth)
order by nth`;

/** Implements `EventSearch.payloadStarts`. */
export async function payloadStarts(
  db: Database,
  events: readonly EventSummary[],
  bytes: number,
  signal?: AbortSignal,
): Promise<readonly (Uint8Array | undefined)[]> {
  if (events.length === 0) return [];
  const values = [
    encodeArray("timestamptz", events.map(occurredAt)),
    events.map(({ event }) => event.source),
    events.map(({ event }) => event.id),
    bytes,
  ];
  const rows = await read<{ readonly start: Buffer | null }>(db, { text: PAYLOAD_STARTS, values }, signal);
  return rows.map(({ start }) => start ?? undefined);
}
