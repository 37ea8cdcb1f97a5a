import { type EventSummary, type StoredEvent } from "#core/event.ts";
import { declaredKind } from "#core/payload/read.ts";
import { haveSamePayload, isConflict } from "#core/store/conflict.ts";
import { type Duplicate, type FullKey, fullKeyOf } from "#core/store/writer.ts";
import { encodeArray } from "#postgres/db/encoding/binary-format.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { SUMMARY_COLUMNS, type SummaryRow, toSummary } from "../event-row.ts";
import { encodeKeys, fetchEvents } from "../fetch.ts";
import { chunkBy, chunkBySize } from "./event-values.ts";

const KEYS = `unnest($1::timestamptz[], $2::text[], $3::text[]) with ordinality as offered (occurred_at, source, id, ordinal)`;
const JOIN = `join events.event as stored using (source, id, occurred_at)`;

const STORED_POSITIONS = `
select ordinal, stored.topic, stored.partition, stored."offset" from ${KEYS} ${JOIN} where stored_at >= $4::timestamptz`;

const COMPARE = `
select ordinal, ${SUMMARY_COLUMNS}, (data_type_url, data) is not distinct from (other_type_url, other_data) as is_same_payload
from unnest($1::timestamptz[], $2::text[], $3::text[], $4::text[], $5::bytea[])
  with ordinality as other (occurred_at, source, id, other_type_url, other_data, ordinal)
${JOIN}`;

/**
 * Compares events that were not inserted with the rows that hold their keys. A redelivery is recognised by its position
 * alone. Payloads are compared inside the database, and fetched only to compare JSON by value. A row that retention has
 * removed in the meantime counts as identical. A row stored before `logSince` came from a previous log, so it is never
 * a redelivery, even at the same offset.
 *
 * @param firsts the rows of those events that repeat an idempotency key.
 */
export async function classifyDuplicates(
  tx: Tx,
  events: readonly StoredEvent[],
  logSince: string,
  firsts: ReadonlyMap<StoredEvent, FullKey> = new Map(),
): Promise<readonly Duplicate[]> {
  if (events.length === 0) return [];
  const { rows } = await tx.query<{ ordinal: string; topic: string; partition: number; offset: string }>({
    name: "duplicates.positions",
    text: STORED_POSITIONS,
    values: [...encodeKeys(events.map(fullKeyOf)), logSince],
  });
  const same = new Set<StoredEvent>();
  for (const row of rows) {
    const event = events[Number(row.ordinal) - 1]!;
    const { topic, partition, offset } = event.position;
    if (row.topic === topic && row.partition === partition && BigInt(row.offset) === offset) same.add(event);
  }
  const others = events.filter((event) => !same.has(event));
  const conflicts = await findConflicts(tx, others, firsts);
  return events.map((event) => {
    const first = firsts.get(event);
    return { event, isSamePosition: same.has(event), differs: conflicts.has(event), ...(first && { first }) };
  });
}

/** A stored event, and one that repeats its identity or idempotency key. */
interface Pair {
  readonly first: EventSummary;
  readonly event: StoredEvent;
}

async function findConflicts(
  tx: Tx,
  events: readonly StoredEvent[],
  firsts: ReadonlyMap<StoredEvent, FullKey>,
): Promise<ReadonlySet<StoredEvent>> {
  const conflicts = new Set<StoredEvent>();
  const undecided: Pair[] = [];
  for (const part of chunkBySize(events)) {
    const keys = part.map((event) => firsts.get(event) ?? fullKeyOf(event));
    const types = part.map(({ event }) => event.data?.protoType);
    const payloads = part.map(({ event }) => event.data?.bytes);
    const { rows } = await tx.query<SummaryRow & { ordinal: string; is_same_payload: boolean }>({
      name: "duplicates.compare",
      text: COMPARE,
      values: [...encodeKeys(keys), encodeArray("text", types), encodeArray("bytea", payloads)],
    });
    for (const row of rows) {
      const event = part[Number(row.ordinal) - 1]!;
      const first = toSummary(row);
      if (!isConflict(first, event, row.is_same_payload)) continue;
      conflicts.add(event);
      if (declaredKind(event.event) === "json" && !isConflict(first, event, true))
        undecided.push({ first, event });
    }
  }
  for (const event of await findSamePayloads(tx, undecided)) conflicts.delete(event);
  return conflicts;
}

/** Returns the events that have the payload of their stored event, each of which is fetched once. */
async function findSamePayloads(tx: Tx, pairs: readonly Pair[]): Promise<readonly StoredEvent[]> {
  const byFirst = Map.groupBy(pairs, ({ first }) => Object.values(fullKeyOf(first)).join("\0"));
  const same: StoredEvent[] = [];
  for (const groups of chunkBy([...byFirst.values()], ([pair]) => pair!.first.dataSize)) {
    const keys = groups.map(([pair]) => fullKeyOf(pair!.first));
    for (const [index, first] of (await fetchEvents(tx, keys)).entries()) {
      for (const { event } of groups[index]!)
        if (first !== undefined && haveSamePayload(first.event, event.event)) same.push(event);
    }
  }
  return same;
}
