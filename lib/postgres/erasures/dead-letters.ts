import { type DeadLetterIdentity } from "#core/dead-letters/name.ts";
import { type EventIdentity } from "#core/event-name.ts";
import { type LogPosition } from "#core/event.ts";
import { type EventWriter, type FullKey } from "#core/store/writer.ts";
import { tenantOf } from "#core/tenants/tenant.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";
import { microsSql } from "../db/encoding/columns.ts";
import { type Database } from "../db/pool.ts";
import { type Tx } from "../db/tx.ts";
import { namesAsArrays } from "../dead-letters/names.ts";
import { fetchKeptEvents } from "../retention/kept-events.ts";

/** A dead letter, with its record's timestamp, which tells it from one that an earlier log had at the same offset. */
export type DeadLetterKey = DeadLetterIdentity & { readonly recordTime: bigint };

// A conflict has another id if it repeats a key, and another event_time if it has no time. Its duplicate row names the event.
const OF_EVENTS = `
select nth::int, group_id, topic, partition, "offset", ${microsSql("record_time")} as micros, reason, tenant
from unnest($1::timestamptz[], $2::text[], $3::text[]) with ordinality as wanted (at, s, i, nth)
cross join lateral (
  select * from consumer.dead_letter where id = i and source = s and event_time = at
  union
  select letter.* from events.duplicate join consumer.dead_letter as letter using (topic, partition, "offset")
  where duplicate.source = s and (duplicate.id = i and occurred_at = at or first_id = i and first_occurred_at = at)
    and group_id = $4 and reason = 'CONFLICT' and letter.recorded_at >= duplicate.recorded_at
) as of_event where erased_at is null`;

interface Row {
  readonly nth: number;
  readonly group_id: string;
  readonly topic: string;
  readonly partition: number;
  readonly offset: string;
  readonly micros: string;
  readonly reason: string;
  readonly tenant: string | null;
}

/**
 * Finds the dead letters that are erased with these events: those with their identity, except for conflicts that are not known
 * to be of the same tenant.
 */
export async function findDeadLettersOf(
  db: Database,
  store: Pick<EventWriter<Tx>, "fetch">,
  group: string,
  events: readonly FullKey[],
): Promise<readonly DeadLetterKey[]> {
  const times = events.map(({ occurredAt }) => occurredAt);
  const [sources, ids] = [events.map(({ source }) => source), events.map(({ eventId }) => eventId)];
  const values = [encodeArray("timestamptz", times), sources, ids, group];
  const { rows } = await db.pool.query<Row>(OF_EVENTS, values);
  const found: Row[] = [];
  for (const [nth, letters] of Map.groupBy(rows, (row) => row.nth)) {
    const key = [events[nth - 1]!];
    const first = letters.some(({ reason }) => reason === "CONFLICT")
      ? ((await store.fetch(db.pool, key))[0] ?? (await fetchKeptEvents(db.pool, key))[0])
      : undefined;
    const tenant = first && (tenantOf(first.event) ?? null);
    for (const row of letters) if (row.reason !== "CONFLICT" || row.tenant === tenant) found.push(row);
  }
  return found.map(({ group_id, topic, partition, offset, micros }) => {
    return { group: group_id, topic, partition, offset: BigInt(offset), recordTime: BigInt(micros) };
  });
}

const RECORDS = `
select source, id, topic, partition, "offset"
from unnest($1::text[], $2::text[], $3::int4[], $4::int8[], $5::timestamptz[]) as named (g, t, p, o, at)
join consumer.dead_letter on (group_id, topic, partition, "offset", record_time) = (g, t, p, o, at)
where source is not null and id is not null`;

/** Returns the source, id and position of the record of each dead letter that has them. An erasure keeps them. */
export async function findRecordsOf(
  db: Database,
  letters: readonly DeadLetterKey[],
): Promise<readonly (EventIdentity & LogPosition)[]> {
  if (letters.length === 0) return [];
  const { rows } = await db.pool.query<EventIdentity & Pick<Row, keyof LogPosition>>(
    RECORDS,
    valuesOf(letters),
  );
  return rows.map((row) => ({ ...row, offset: BigInt(row.offset) }));
}

// The row stays, because it accounts for an offset. With an event_time, reading the record again restores no attribute.
// Rows are locked in the same order as by a replay, so that the two cannot deadlock.
const CLEAR = `
update consumer.dead_letter
set erased_at = now(), subject = null, preview = null, detail = 'The record was erased.',
  event_time = coalesce(event_time, record_time), resolved_at = coalesce(resolved_at, case when replayed_at is null then now() end)
where erased_at is null and (group_id, topic, partition, "offset") in (
  select group_id, topic, partition, "offset"
  from unnest($1::text[], $2::text[], $3::int4[], $4::int8[], $5::timestamptz[]) as named (g, t, p, o, at)
  join consumer.dead_letter as letter on (group_id, topic, partition, "offset", record_time) = (g, t, p, o, at)
  order by group_id, topic, partition, "offset" for update of letter
)`;

/** Clears these dead letters from the index. Returns how many were not cleared before. */
export async function eraseDeadLetters(tx: Tx, letters: readonly DeadLetterKey[]): Promise<number> {
  return (await tx.query({ text: CLEAR, values: valuesOf(letters) })).rowCount ?? 0;
}

function valuesOf(letters: readonly DeadLetterKey[]): unknown[] {
  const times = letters.map(({ recordTime }) => recordTime);
  return [...namesAsArrays(letters), encodeArray("timestamptz", times)];
}
