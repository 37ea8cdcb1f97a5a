import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";

import { encodeArray } from "../../db/binary-format.ts";
import { type Tx } from "../../db/tx.ts";
import { eventHash } from "../../deliveries/keys.ts";
import { keysOf } from "./duplicates.ts";

// The update changes nothing, but locks and returns a key that exists, also one that was committed during this
// statement. Locking in a fixed order prevents deadlocks between workers.
const LOCK_KEYS = `
insert into events.timeless_key as known (event_hash, occurred_at)
select hash::uuid, time from unnest($1::text[], $2::timestamptz[]) as offered (hash, time) order by 1
on conflict (event_hash) do update set occurred_at = known.occurred_at
returning replace(event_hash::text, '-', '') as hash, (extract(epoch from occurred_at) * 1000)::int8 as millis`;

const MOVE_KEYS = `
update events.timeless_key set occurred_at = time from unnest($1::text[], $2::timestamptz[]) as moved (hash, time)
where event_hash = hash::uuid`;

const STORED = `
select ordinal::int from unnest($1::text[], $2::text[], $3::timestamptz[]) with ordinality as offered (source, id, time, ordinal)
cross join lateral (
  select from events.event where occurred_at = offered.time and source = offered.source and id = offered.id limit 1
) as stored`;

/** The records of one event in a batch. */
interface Group {
  readonly hash: string;
  readonly records: readonly StoredEvent[];
  /** The first record, with the accept time that the event's key points to. */
  readonly original: StoredEvent;
}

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
  const repeated = (await lockKeys(tx, timeless)).filter(({ records, original }) =>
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

/** Creates the missing keys, and locks all of them until the transaction ends. */
async function lockKeys(tx: Tx, events: readonly StoredEvent[]): Promise<readonly Group[]> {
  const byHash = Map.groupBy(events, ({ event }) => eventHash(event));
  const { rows } = await tx.query<{ hash: string; millis: string }>({
    name: "timeless.lock",
    text: LOCK_KEYS,
    values: keyValues(Array.from(byHash, ([hash, records]) => [hash, records[0]!])),
  });
  return rows.map(({ hash, millis }) => {
    const records = byHash.get(hash)!;
    return { hash, records, original: { ...records[0]!, acceptTime: Number(millis) } };
  });
}

async function findStored(tx: Tx, events: readonly StoredEvent[]): Promise<ReadonlySet<StoredEvent>> {
  const { rows } = await tx.query<{ ordinal: number }>({
    name: "timeless.stored",
    text: STORED,
    values: keysOf(events),
  });
  return new Set(rows.map(({ ordinal }) => events[ordinal - 1]!));
}

function keyValues(keys: readonly (readonly [hash: string, record: StoredEvent])[]): Buffer[] {
  const [hashes, times] = [keys.map(([hash]) => hash), keys.map(([, record]) => occurredAt(record))];
  return [encodeArray("text", hashes), encodeArray("timestamptz", times)];
}
