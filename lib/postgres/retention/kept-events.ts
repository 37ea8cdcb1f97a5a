import { occurredAt } from "#core/event-time.ts";
import { type CloudEvent, type LogPosition, type StoredEvent } from "#core/event.ts";
import { type EventKey } from "#core/store/lookup.ts";
import { type EventWriter, type FullKey } from "#core/store/writer.ts";
import { isVisible, type FullVisibility } from "#core/tenants/visibility.ts";

import { encodeArray, encodeTimestamptz } from "../db/encoding/binary-format.ts";
import { INFINITE_MICROS, microsSql } from "../db/encoding/columns.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { type Tx } from "../db/tx.ts";
import { ITS_SUBSCRIPTION } from "../schema/delivery-lookups.ts";
import { eventHash } from "../schema/keys.ts";

// A kept event is a copy of an expired event that a delivery still needs. Only deliveries and journeys read it.

/** A position in the order of {@link listKeptEvents}. */
type KeptEventKey = readonly [hash: string, time: Buffer];

/** Sorts before every key. */
const FIRST_KEY: KeptEventKey = ["0".repeat(32), encodeTimestamptz(-INFINITE_MICROS)];

/** An event without its payload's bytes, in types that JSON has. */
interface Envelope extends Omit<StoredEvent, "event" | "position"> {
  readonly event: Omit<CloudEvent, "extensions" | "data"> & { readonly extensions: [string, string][] };
  readonly protoType: string | undefined;
  readonly position: Omit<LogPosition, "offset"> & { readonly offset: string };
}

interface Row {
  readonly envelope: string;
  readonly data: Buffer | null;
}

const KEYS = "unnest($1::uuid[], $2::timestamptz[]) with ordinality as wanted (event_hash, occurred_at, nth)";
/** How many kept events with one name a look-up considers. */
const MAX_NAMESAKES = 100;
/** Every process must take the lock by the same name, also during a rolling upgrade. */
const LOCK = "hashtext('weir.held-events')";

// An expired event can be sent again with other content, and deliveries then read that one from the store.
const KEEP = `
insert into delivery.held_event as kept (event_hash, occurred_at, envelope, data)
select * from unnest($1::uuid[], $2::timestamptz[], $3::text[], $4::bytea[]) order by 1, 2
on conflict (event_hash, occurred_at) do update set envelope = excluded.envelope, data = excluded.data
where (kept.envelope, kept.data) is distinct from (excluded.envelope, excluded.data)`;

/** Copies these events from the store, if it has them. The keys must be distinct. */
export async function keepEvents(
  tx: Tx,
  store: Pick<EventWriter<Tx>, "fetch">,
  keys: readonly FullKey[],
): Promise<void> {
  await tx.query({ text: `select pg_advisory_xact_lock_shared(${LOCK})` });
  const events = (await store.fetch(tx, keys)).filter((each) => each !== undefined);
  const payloads = events.map(({ event }) => event.data?.bytes);
  await tx.query({
    text: KEEP,
    values: [...keyValues(events.map(keyOf)), events.map(toEnvelope), encodeArray("bytea", payloads)],
  });
}

/** Returns the kept events with these keys, in order; undefined where there is none. */
export async function fetchKeptEvents(
  db: Pick<Tx, "query">,
  keys: readonly FullKey[],
  { withPayloads = true } = {},
): Promise<readonly (StoredEvent | undefined)[]> {
  if (keys.length === 0) return [];
  const { rows } = await db.query<Row & { readonly nth: number }>({
    text: `select nth::int, envelope, ${withPayloads ? "data" : "null as data"}
      from ${KEYS} join delivery.held_event using (event_hash, occurred_at)`,
    values: keyValues(keys),
  });
  const found = new Map(rows.map((row) => [row.nth - 1, toEvent(row)]));
  return keys.map((_, index) => found.get(index));
}

/** Returns these events in order, from the store or else from the kept events; undefined where there is none. */
export async function fetchStoredOrKept(
  db: Pick<Tx, "query">,
  store: Pick<EventWriter<Tx>, "fetch">,
  keys: readonly FullKey[],
): Promise<readonly (StoredEvent | undefined)[]> {
  const stored = await store.fetch(db, keys);
  const kept = await fetchKeptEvents(
    db,
    keys.filter((_, index) => stored[index] === undefined),
  );
  let next = 0;
  return stored.map((event) => event ?? kept[next++]);
}

/** Returns the kept event that a key selects. Without a time, it is the oldest visible one with the name. */
export async function findKeptEvent(
  db: Database,
  key: EventKey,
  visibility: FullVisibility,
  signal: AbortSignal,
): Promise<StoredEvent | undefined> {
  const text = `select envelope, null as data from delivery.held_event
    where event_hash = $1 and ($2::timestamptz is null or occurred_at = $2) order by occurred_at limit ${MAX_NAMESAKES}`;
  const values = [eventHash(key), key.time === undefined ? null : encodeTimestamptz(key.time)];
  const rows = await read<Row>(db, { name: "kept-events.find", text, values }, signal);
  const found = rows.map(toEvent).find(({ event }) => isVisible(event, visibility));
  return found && (await fetchKeptEvents(db.pool, [keyOf(found)]))[0];
}

/** Counts the kept events. */
export async function countKeptEvents(db: Database, signal: AbortSignal): Promise<bigint> {
  const [row] = await read<{ count: string }>(
    db,
    { text: "select count(*) from delivery.held_event" },
    signal,
  );
  return BigInt(row!.count);
}

/**
 * Lists up to `limit` kept events after one, in a fixed order. It first waits for the copies in progress, so a change
 * that the store made before the call is either in a later copy or precedes the listing.
 */
export async function listKeptEvents(
  tx: Tx,
  after: FullKey | undefined,
  limit: number,
): Promise<readonly StoredEvent[]> {
  await tx.query({ text: `select pg_advisory_xact_lock(${LOCK})` });
  const { rows } = await tx.query<Row>({
    text: `select envelope, data from delivery.held_event where (event_hash, occurred_at) > ($1::uuid, $2::timestamptz)
      order by event_hash, occurred_at limit $3`,
    values: [
      ...(after === undefined ? FIRST_KEY : [hashOf(after), encodeTimestamptz(after.occurredAt)]),
      limit,
    ],
  });
  return rows.map(toEvent);
}

/** Deletes the kept copies of these events, including those in progress. Their deliveries can then no longer be sent. */
export async function deleteKeptEvents(tx: Tx, keys: readonly FullKey[]): Promise<void> {
  await tx.query({ text: `select pg_advisory_xact_lock(${LOCK})` });
  await tx.query({
    text: `delete from delivery.held_event as kept using ${KEYS}
      where (kept.event_hash, kept.occurred_at) = (wanted.event_hash, wanted.occurred_at)`,
    values: keyValues(keys),
  });
}

const RELEASE = `
with page as materialized (
  select event_hash, occurred_at from delivery.held_event where (event_hash, occurred_at) > ($1::uuid, $2::timestamptz)
  order by event_hash, occurred_at limit 5000
), released as (
  delete from delivery.held_event as kept using page
  where (kept.event_hash, kept.occurred_at) = (page.event_hash, page.occurred_at) and not exists (
    select from delivery.delivery join delivery.subscription on ${ITS_SUBSCRIPTION}
    where (delivery.occurred_at, delivery.event_hash) = (page.occurred_at, page.event_hash) and deleted_at is null offset 0)
)
select event_hash, ${microsSql("occurred_at")} as micros from page order by event_hash desc, occurred_at desc limit 1`;

/** Deletes the kept events that have no delivery left, other than those of deleted subscriptions. */
export async function pruneKeptEvents(db: Database, signal: AbortSignal): Promise<void> {
  for (let after = FIRST_KEY; !signal.aborted;) {
    const { rows } = await db.pool.query<{ event_hash: string; micros: string }>(RELEASE, [...after]);
    if (rows[0] === undefined) return;
    after = [rows[0].event_hash, encodeTimestamptz(BigInt(rows[0].micros))];
  }
}

function keyOf(stored: StoredEvent): FullKey {
  return { occurredAt: occurredAt(stored), source: stored.event.source, eventId: stored.event.id };
}

function hashOf({ source, eventId: id }: FullKey): string {
  return eventHash({ source, id });
}

function keyValues(keys: readonly FullKey[]): unknown[] {
  const times = keys.map((key) => key.occurredAt);
  return [keys.map(hashOf), encodeArray("timestamptz", times)];
}

function toEnvelope({ event: { extensions, data, ...attributes }, position, ...rest }: StoredEvent): string {
  return JSON.stringify({
    ...rest,
    event: { ...attributes, extensions: [...extensions] },
    protoType: data?.protoType,
    position: { ...position, offset: String(position.offset) },
  } satisfies Envelope);
}

function toEvent({ envelope, data }: Row): StoredEvent {
  const { event, protoType, position, ...rest } = JSON.parse(envelope) as Envelope;
  return {
    ...rest,
    event: {
      ...event,
      extensions: new Map(event.extensions),
      data: data === null ? undefined : { bytes: new Uint8Array(data), protoType },
    },
    position: { ...position, offset: BigInt(position.offset) },
  };
}
