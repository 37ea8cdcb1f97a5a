import { type StoredEvent } from "#core/event.ts";
import { fullKeyOf } from "#core/store/writer.ts";
import { type Tx } from "#postgres/db/tx.ts";
import { keyValues, lockTimelessKeys } from "#postgres/persist/timeless-keys.ts";

import { encodeKeys } from "../fetch.ts";

const MOVE_KEYS = `
update events.timeless_key set occurred_at = time from unnest($1::text[], $2::timestamptz[]) as moved (hash, time)
where event_hash = hash::uuid`;

const STORED = `
select ordinal::int from unnest($1::timestamptz[], $2::text[], $3::text[]) with ordinality as offered (time, source, id, ordinal)
cross join lateral (
  select from events.event where occurred_at = offered.time and source = offered.source and id = offered.id limit 1
) as stored`;

/**
 * Finds the retries among the events without a time: those whose source and id are already stored without a time, or
 * appear earlier in the list. Maps each retry to a copy with the original's accept time, which has the key of the
 * original's row. The caller must insert the other events in the same transaction.
 *
 * Runs no statement if every event has a time.
 */
export async function findTimelessRetries(
  tx: Tx,
  events: readonly StoredEvent[],
): Promise<ReadonlyMap<StoredEvent, StoredEvent>> {
  const retries = new Map<StoredEvent, StoredEvent>();
  const timeless = events.filter(({ event }) => event.time === undefined);
  if (timeless.length === 0) return retries;
  const repeated = (await lockTimelessKeys(tx, timeless)).filter(({ records, original }) =>
    records.some(({ acceptTime }) => acceptTime !== original.acceptTime),
  );
  if (repeated.length === 0) return retries;

  const stored = await findStored(
    tx,
    repeated.flatMap(({ records, original }) => [original, ...records]),
  );
  const moved: [hash: string, record: StoredEvent][] = [];
  for (const { hash, records, original } of repeated) {
    // Retention removes an event before its key. The first record then takes the key over.
    const owner = stored.has(original) ? original : records[0]!;
    if (owner.acceptTime !== original.acceptTime) moved.push([hash, owner]);
    for (const record of records) {
      // A record can have a row without owning the key if a version that kept no keys stored it.
      if (record.acceptTime !== owner.acceptTime && !stored.has(record))
        retries.set(record, { ...record, acceptTime: owner.acceptTime });
    }
  }
  if (moved.length > 0) await tx.query({ name: "timeless.move", text: MOVE_KEYS, values: keyValues(moved) });
  return retries;
}

async function findStored(tx: Tx, events: readonly StoredEvent[]): Promise<ReadonlySet<StoredEvent>> {
  const { rows } = await tx.query<{ ordinal: number }>({
    name: "timeless.stored",
    text: STORED,
    values: encodeKeys(events.map(fullKeyOf)),
  });
  return new Set(rows.map(({ ordinal }) => events[ordinal - 1]!));
}
