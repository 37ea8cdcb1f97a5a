import { hash } from "node:crypto";

import { type StoredEvent } from "#core/event.ts";
import { idempotencyKeyOf } from "#core/idempotency-key.ts";
import { type StoredAttributes } from "#core/store/conflict.ts";
import { type EventWriter, type FullKey, fullKeyOf } from "#core/store/writer.ts";
import { TENANT_EXTENSION } from "#core/tenants/tenant.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";
import { microsSql } from "../db/encoding/columns.ts";
import { type Statement } from "../db/pipeline.ts";
import { type Tx } from "../db/tx.ts";
import { type HashedKey } from "../schema/key-hash.ts";

// A key's row is only a claim. The key belongs to the event that the row names if that event is stored and has the key, so a
// row that a crash, a lost race or retention has left behind can be taken over.

const CLAIMS = `unnest($1::text[], $2::timestamptz[], $3::text[]) as claim (hash, time, id)`;

// A fixed order prevents deadlocks between workers.
const INSERT_KEYS = `
insert into events.timeless_key as known (event_hash, occurred_at, event_id, claimed_at)
select hash::uuid, time, id, now() from ${CLAIMS} order by 1`;

// The update changes nothing, but locks and returns a row that exists. Only such a row has an xmax.
const LOCK_KEYS = `${INSERT_KEYS}
on conflict (event_hash) do update set occurred_at = known.occurred_at
returning replace(event_hash::text, '-', '') as hash, ${microsSql("occurred_at")} as micros, event_id, xmax = 0 as is_new,
  xmax <> 0 and claimed_at > clock_timestamp() - $4 * interval '1 ms' as is_leased`;

const MOVE_KEYS = `
update events.timeless_key set occurred_at = time, event_id = id, claimed_at = now() from ${CLAIMS} where event_hash = hash::uuid`;

const DELETE_KEYS = "delete from events.timeless_key where event_hash = any($1::uuid[])";

const FIND_KEYS = `
select nth::int, ${microsSql("occurred_at")} as micros, event_id
from unnest($1::uuid[]) with ordinality as wanted (event_hash, nth) join events.timeless_key using (event_hash)`;

const KEYS_OF_EVENTS = `
select source, replace(event_hash::text, '-', '') as hash
from unnest($1::timestamptz[], $2::text[], $3::text[]) as event (time, source, id)
join events.timeless_key on occurred_at = time and event_id = id where occurred_at = any($1)`;

interface KeyRow {
  readonly hash: string;
  readonly micros: string;
  readonly event_id: string;
  readonly is_new: boolean;
  readonly is_leased: boolean;
}

type Claim = readonly [hash: string, event: FullKey];

/** What {@link claimIdempotencyKeys} needs of an event store. */
export interface KeyStore {
  /** Returns the stored event with each key, in order; undefined where there is none. */
  find(keys: readonly FullKey[]): Promise<readonly (StoredAttributes | undefined)[]>;
  /** For how long after a key was claimed its event may still appear. 0 if both commit together. */
  readonly leaseMs: number;
}

/** Another record has claimed an idempotency key, and its event is not stored yet. */
export class KeyLeasedError extends Error {
  override readonly name = "KeyLeasedError";
  override readonly message = "An event must wait until another with the same idempotency key is stored.";
}

/** Whether any of the events has an idempotency key. */
export function hasIdempotencyKeys(events: readonly StoredEvent[]): boolean {
  return events.some((each) => keyOf(each) !== undefined);
}

/** The statement that claims the events' idempotency keys. It fails with a unique violation if one is claimed already. */
export function insertIdempotencyKeys(events: readonly StoredEvent[]): Statement {
  const claims = Array.from(hashesOf(events), ([event, key]): Claim => [key, fullKeyOf(event)]);
  return { name: "idempotency.insert", text: INSERT_KEYS, values: valuesOf(claims) };
}

/**
 * Gives each free idempotency key to the first event that will be stored with it, and locks the keys until the transaction
 * ends. Maps each event that repeats a key to the event that has it. The caller must offer all others to the store, in order.
 * They include those whose own source, id and time are taken, because that identity comes first.
 *
 * Runs no statement if no event has a key.
 *
 * @throws KeyLeasedError if it is too early to tell. The transaction must be rolled back.
 */
export async function claimIdempotencyKeys(
  tx: Pick<Tx, "query">,
  store: KeyStore,
  events: readonly StoredEvent[],
): Promise<ReadonlyMap<StoredEvent, FullKey>> {
  const firsts = new Map<StoredEvent, FullKey>();
  const hashes = hashesOf(events);
  if (hashes.size === 0) return firsts;
  const claims = await lockKeys(tx, hashes, store.leaseMs);
  const stored = await findStored(store, [
    ...Array.from(hashes.keys(), fullKeyOf),
    ...Array.from(claims.values(), ({ event }) => event),
  ]);

  const owners = new Map<string, FullKey>();
  for (const [key, { event, isNew }] of claims) {
    const found = stored.get(nameOf(event));
    if (found === undefined) continue;
    // An erased event no longer shows its key.
    if (found.eraseTime === undefined ? hashOf(found) === key : !isNew) owners.set(key, event);
  }
  const moved: Claim[] = [];
  const offered = new Set<string>();
  for (const event of events) {
    const own = fullKeyOf(event);
    const [name, key] = [nameOf(own), hashes.get(event)];
    if (offered.has(name)) continue;
    const [found, owner] = [stored.get(name), key === undefined ? undefined : owners.get(key)];
    if (found === undefined && owner !== undefined) {
      firsts.set(event, owner);
      continue;
    }
    // A duplicate takes no key. The stored event's own record does, because a restore may have lost the row.
    if (found !== undefined && !isSameRecord(found, event)) continue;
    offered.add(name);
    if (key === undefined || owner !== undefined) continue;
    const { event: claimant, isNew, isLeased } = claims.get(key)!;
    const isOwn = nameOf(claimant) === name;
    if (isLeased && !isOwn && !stored.has(nameOf(claimant))) throw new KeyLeasedError();
    // Claiming it again renews the lease.
    if (!isNew || !isOwn) moved.push([key, own]);
    owners.set(key, own);
  }

  if (moved.length > 0)
    await tx.query({ name: "idempotency.move", text: MOVE_KEYS, values: valuesOf(moved) });
  const unused = [...claims].flatMap(([key, { isNew }]) => (isNew && !owners.has(key) ? key : []));
  if (unused.length > 0) await tx.query({ text: DELETE_KEYS, values: [unused] });
  return firsts;
}

/** Returns the stored event that has the idempotency key of each event, in order; undefined where the key is free. Locks nothing. */
export async function findKeyOwners(
  tx: Pick<Tx, "query">,
  store: Pick<EventWriter<Tx>, "fetch">,
  events: readonly StoredEvent[],
): Promise<readonly (StoredEvent | undefined)[]> {
  const hashes = events.map(hashOf);
  const { rows } = await tx.query<Pick<KeyRow, "micros" | "event_id"> & { nth: number }>({
    text: FIND_KEYS,
    values: [hashes],
  });
  const keys = rows.map((row) => ({
    source: events[row.nth - 1]!.event.source,
    occurredAt: BigInt(row.micros),
    eventId: row.event_id,
  }));
  const claimants = keys.length === 0 ? [] : await store.fetch(tx, keys);
  const byIndex = new Map(rows.map((row, at) => [row.nth - 1, claimants[at]]));
  return hashes.map((key, index) => {
    const found = byIndex.get(index);
    return found && (found.eraseTime !== undefined || hashOf(found) === key) ? found : undefined;
  });
}

/** Returns the hashes of the idempotency keys that belong to these events. Unlike the keys, they outlast an erasure. */
export async function findHashedKeys(
  tx: Pick<Tx, "query">,
  events: readonly FullKey[],
): Promise<readonly HashedKey[]> {
  const times = events.map(({ occurredAt }) => occurredAt);
  const [sources, ids] = [events.map(({ source }) => source), events.map(({ eventId }) => eventId)];
  const values = [encodeArray("timestamptz", times), sources, ids];
  return (await tx.query<HashedKey>({ text: KEYS_OF_EVENTS, values })).rows;
}

/** Claims each new key for the first event with it, and returns the claims on all keys. */
async function lockKeys(
  tx: Pick<Tx, "query">,
  hashes: ReadonlyMap<StoredEvent, string>,
  leaseMs: number,
): Promise<ReadonlyMap<string, { event: FullKey; isNew: boolean; isLeased: boolean }>> {
  const wanted = new Map<string, FullKey>();
  for (const [event, key] of hashes) if (!wanted.has(key)) wanted.set(key, fullKeyOf(event));
  const values = [...valuesOf([...wanted]), leaseMs];
  const { rows } = await tx.query<KeyRow>({ name: "idempotency.lock", text: LOCK_KEYS, values });
  return new Map(
    rows.map((row) => {
      const event = { ...wanted.get(row.hash)!, occurredAt: BigInt(row.micros), eventId: row.event_id };
      return [row.hash, { event, isNew: row.is_new, isLeased: row.is_leased }];
    }),
  );
}

async function findStored(
  store: KeyStore,
  keys: readonly FullKey[],
): Promise<ReadonlyMap<string, StoredAttributes>> {
  const distinct = [...new Map(keys.map((key) => [nameOf(key), key]))];
  const found = await store.find(distinct.map(([, key]) => key));
  return new Map(found.flatMap((event, index) => (event ? [[distinct[index]![0], event]] : [])));
}

function keyOf({ event, erasedKey }: StoredAttributes): string | undefined {
  return idempotencyKeyOf(event) ?? erasedKey;
}

function hashOf(stored: StoredAttributes): string | undefined {
  const { source, extensions } = stored.event;
  const key = keyOf(stored);
  return key && hash("sha256", JSON.stringify([source, extensions.get(TENANT_EXTENSION), key])).slice(0, 32);
}

function hashesOf(events: readonly StoredEvent[]): ReadonlyMap<StoredEvent, string> {
  const hashes = new Map<StoredEvent, string>();
  for (const event of events) {
    const key = hashOf(event);
    if (key !== undefined) hashes.set(event, key);
  }
  return hashes;
}

function nameOf({ occurredAt, source, eventId }: FullKey): string {
  return `${occurredAt} ${source}\0${eventId}`;
}

function isSameRecord({ position: a }: StoredAttributes, { position: b }: StoredAttributes): boolean {
  return a.offset === b.offset && a.partition === b.partition && a.topic === b.topic;
}

function valuesOf(claims: readonly Claim[]): Buffer[] {
  const [hashes, events] = [claims.map(([key]) => key), claims.map(([, event]) => event)];
  const [times, ids] = [events.map(({ occurredAt }) => occurredAt), events.map(({ eventId }) => eventId)];
  return [encodeArray("text", hashes), encodeArray("timestamptz", times), encodeArray("text", ids)];
}
