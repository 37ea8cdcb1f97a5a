import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { type TimeSpan } from "#core/store/periods.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";
import { type Statement } from "../db/pipeline.ts";
import { type Database } from "../db/pool.ts";
import { type Tx } from "../db/tx.ts";
import { eventHash } from "../schema/keys.ts";

// A fixed order prevents deadlocks between workers.
const INSERT_KEYS = `
insert into events.timeless_key as known (event_hash, occurred_at)
select hash::uuid, time from unnest($1::text[], $2::timestamptz[]) as offered (hash, time) order by 1`;

// The update changes nothing, but locks and returns a key that exists, also one that was committed during this statement.
const LOCK_KEYS = `${INSERT_KEYS}
on conflict (event_hash) do update set occurred_at = known.occurred_at
returning replace(event_hash::text, '-', '') as hash, (extract(epoch from occurred_at) * 1000)::int8 as millis`;

/** The records of one event without a time. */
export interface TimelessGroup {
  readonly hash: string;
  readonly records: readonly StoredEvent[];
  /** The first record, with the accept time that the event's key points to. */
  readonly original: StoredEvent;
}

/** Creates the missing keys of events without a time, and locks all of them until the transaction ends. */
export async function lockTimelessKeys(
  tx: Pick<Tx, "query">,
  events: readonly StoredEvent[],
): Promise<readonly TimelessGroup[]> {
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

/** The statement that creates the keys of events without a time. It fails with a unique violation if one exists. */
export function insertTimelessKeys(events: readonly StoredEvent[]): Statement {
  const values = keyValues(events.map((stored) => [eventHash(stored.event), stored]));
  return { name: "timeless.insert", text: INSERT_KEYS, values };
}

/** The hashes and times of keys, as two array parameters. */
export function keyValues(keys: readonly (readonly [hash: string, record: StoredEvent])[]): Buffer[] {
  const [hashes, times] = [keys.map(([hash]) => hash), keys.map(([, record]) => occurredAt(record))];
  return [encodeArray("text", hashes), encodeArray("timestamptz", times)];
}

const DELETE_BATCH_SIZE = 10_000;

/** Deletes the keys that point into a period. */
export async function deleteTimelessKeysIn(
  db: Database,
  { from, before }: TimeSpan,
  signal: AbortSignal,
): Promise<void> {
  const text = `delete from events.timeless_key where ctid = any(array(
    select ctid from events.timeless_key where occurred_at >= $1 and occurred_at < $2 limit ${DELETE_BATCH_SIZE}))`;
  for (let count: number | null = DELETE_BATCH_SIZE; count === DELETE_BATCH_SIZE;) {
    signal.throwIfAborted();
    ({ rowCount: count } = await db.pool.query(text, [new Date(from), new Date(before)]));
  }
}
