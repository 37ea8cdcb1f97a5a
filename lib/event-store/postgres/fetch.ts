import { type EventSummary, type StoredEvent } from "#core/event.ts";
import { type EventJoin, type FullKey, type KeyRange, type ListedKey } from "#core/store/writer.ts";
import { encodeArray, encodeTimestamptz } from "#postgres/db/encoding/binary-format.ts";
import { INFINITE_MICROS, microsSql } from "#postgres/db/encoding/columns.ts";
import { type Tx } from "#postgres/db/tx.ts";

import {
  EVENT_COLUMNS,
  type EventRow,
  SUMMARY_COLUMNS,
  type SummaryRow,
  toStoredEvent,
  toSummary,
} from "./event-row.ts";

/** Implements `EventWriter.join`. */
export const JOIN: EventJoin = {
  // LIMIT keeps it a lookup by index, whatever the planner estimates.
  byKey: ({ time, source, id, when = "true" }) => `select ${EVENT_COLUMNS} from events.event
  where ${when} and occurred_at = ${time} and source = ${source} and id = ${id} limit 1`,
  eventOf: (row: EventRow | { readonly topic: null }) =>
    row.topic === null ? undefined : toStoredEvent(row),
};

const FETCH = `
select nth::int, event.*
from unnest($1::timestamptz[], $2::text[], $3::text[]) with ordinality as wanted (time, source, id, nth)
cross join lateral (${JOIN.byKey({ time: "wanted.time", source: "wanted.source", id: "wanted.id" })}) as event`;

/** The times, sources and ids of the keys, as three array parameters. */
export function encodeKeys(keys: readonly FullKey[]): unknown[] {
  const times = keys.map(({ occurredAt }) => occurredAt);
  return [
    encodeArray("timestamptz", times),
    keys.map(({ source }) => source),
    keys.map(({ eventId }) => eventId),
  ];
}

/** Implements `EventWriter.fetch`. */
export async function fetchEvents(
  tx: Pick<Tx, "query">,
  keys: readonly FullKey[],
): Promise<readonly (StoredEvent | undefined)[]> {
  const { rows } = await tx.query<EventRow & { readonly nth: number }>({
    text: FETCH,
    values: encodeKeys(keys),
  });
  const found = new Map(rows.map((row) => [row.nth - 1, toStoredEvent(row)]));
  return keys.map((_, index) => found.get(index));
}

// LIMIT keeps it a lookup by index, whatever the planner estimates.
const FETCH_SUMMARIES = `
select nth::int, event.*
from unnest($1::timestamptz[], $2::text[], $3::text[]) with ordinality as wanted (time, source, id, nth)
cross join lateral (
  select ${SUMMARY_COLUMNS} from events.event where occurred_at = wanted.time and source = wanted.source and id = wanted.id limit 1
) as event`;

/** Like {@link fetchEvents}, without the payloads. */
export async function fetchSummaries(
  tx: Pick<Tx, "query">,
  keys: readonly FullKey[],
): Promise<readonly (EventSummary | undefined)[]> {
  const { rows } = await tx.query<SummaryRow & { readonly nth: number }>({
    name: "events.summaries",
    text: FETCH_SUMMARIES,
    values: encodeKeys(keys),
  });
  const found = new Map(rows.map((row) => [row.nth - 1, toSummary(row)]));
  return keys.map((_, index) => found.get(index));
}

const LIST_KEYS = `
select ${microsSql("occurred_at")} as micros, ${microsSql("stored_at")} as stored_micros, source, id, data_size
from events.event
where occurred_at >= $1::timestamptz and (occurred_at, source, id) > ($1::timestamptz, $2, $3) and occurred_at < $4::timestamptz
order by occurred_at, source, id limit $5`;

type KeyRow = Pick<EventRow, "source" | "id" | "data_size"> &
  Readonly<Record<"micros" | "stored_micros", string>>;

/** Implements `EventWriter.listKeys`. */
export async function listKeys(
  tx: Tx,
  { after, before = INFINITE_MICROS }: KeyRange,
  limit: number,
): Promise<readonly ListedKey[]> {
  const { rows } = await tx.query<KeyRow>({
    text: LIST_KEYS,
    values: [
      encodeTimestamptz(after.occurredAt),
      after.source,
      after.eventId,
      encodeTimestamptz(before),
      limit,
    ],
  });
  return rows.map((row) => ({
    occurredAt: BigInt(row.micros),
    storedAt: BigInt(row.stored_micros),
    source: row.source,
    eventId: row.id,
    dataSize: row.data_size,
  }));
}
