import { occurredAt } from "#core/event-time.ts";
import { type StoredEvent } from "#core/event.ts";
import { parseTimestamp } from "#core/encoding/timestamp.ts";
import { type Duplicate } from "#core/store/writer.ts";
import { encodeArray } from "#postgres/db/binary-format.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { extensionsJson, chunkBySize } from "./event-values.ts";

const KEYS = `unnest($1::text[], $2::text[], $3::timestamptz[]) with ordinality as offered (source, id, occurred_at, ordinal)`;
const JOIN = `join events.event as stored using (source, id, occurred_at)`;

const STORED_POSITIONS = `
select ordinal, stored.topic, stored.partition, stored."offset" from ${KEYS} ${JOIN} where stored_at >= $4::timestamptz`;

const COMPARE = `
select ordinal, stored.time_text,
  (stored.type, stored.subject, stored.dataschema, stored.datacontenttype, stored.data_type_url, stored.extensions, stored.data)
    is distinct from (other.type, other.subject, other.dataschema, other.datacontenttype, other.data_type_url,
      other.extensions::jsonb, other.data) as differs
from unnest($1::text[], $2::text[], $3::timestamptz[], $4::text[], $5::text[], $6::text[], $7::text[], $8::text[], $9::text[], $10::bytea[])
  with ordinality as other (source, id, occurred_at, type, subject, dataschema, datacontenttype, data_type_url, extensions, data, ordinal)
${JOIN}`;

/**
 * Compares events that were not inserted with the rows that hold their keys. A redelivery is recognised by its position
 * alone. Other duplicates are compared inside the database, to avoid fetching payloads. A row that retention has
 * removed in the meantime counts as identical. A row stored before `logSince` came from a previous log, so it is never
 * a redelivery, even at the same offset.
 */
export async function classifyDuplicates(
  tx: Tx,
  events: readonly StoredEvent[],
  logSince: string,
): Promise<readonly Duplicate[]> {
  if (events.length === 0) return [];
  const { rows } = await tx.query<{ ordinal: string; topic: string; partition: number; offset: string }>({
    name: "duplicates.positions",
    text: STORED_POSITIONS,
    values: [...keysOf(events), logSince],
  });
  const same = new Set<StoredEvent>();
  for (const row of rows) {
    const event = events[Number(row.ordinal) - 1]!;
    const { topic, partition, offset } = event.position;
    if (row.topic === topic && row.partition === partition && BigInt(row.offset) === offset) same.add(event);
  }
  const differing = await findDiffering(
    tx,
    events.filter((event) => !same.has(event)),
  );
  return events.map((event) => ({ event, isSamePosition: same.has(event), differs: differing.has(event) }));
}

async function findDiffering(tx: Tx, events: readonly StoredEvent[]): Promise<ReadonlySet<StoredEvent>> {
  const differing = new Set<StoredEvent>();
  for (const part of chunkBySize(events)) {
    const texts = (valueOf: (event: StoredEvent["event"]) => string | undefined): Buffer =>
      encodeArray(
        "text",
        part.map(({ event }) => valueOf(event)),
      );
    const { rows } = await tx.query<{ ordinal: string; time_text: string | null; differs: boolean }>({
      name: "duplicates.compare",
      text: COMPARE,
      values: [
        ...keysOf(part),
        texts(({ type }) => type),
        texts(({ subject }) => subject),
        texts(({ dataschema }) => dataschema),
        texts(({ datacontenttype }) => datacontenttype),
        texts(({ data }) => data?.protoType),
        texts(extensionsJson),
        encodeArray(
          "bytea",
          part.map(({ event }) => event.data?.bytes),
        ),
      ],
    });
    for (const row of rows) {
      const event = part[Number(row.ordinal) - 1]!;
      if (row.differs || !isSameInstant(event.event.time, row.time_text)) differing.add(event);
    }
  }
  return differing;
}

/** The events' sources, ids and values of occurred_at, as three array parameters. */
export function keysOf(events: readonly StoredEvent[]): Buffer[] {
  return [
    encodeArray(
      "text",
      events.map(({ event }) => event.source),
    ),
    encodeArray(
      "text",
      events.map(({ event }) => event.id),
    ),
    encodeArray("timestamptz", events.map(occurredAt)),
  ];
}

/** The key has only microsecond precision, so compare nanoseconds too. Different spellings of one instant are equal. */
function isSameInstant(time: StoredEvent["event"]["time"], rowText: string | null): boolean {
  const row = rowText === null ? undefined : parseTimestamp(rowText);
  return time?.seconds === row?.seconds && time?.nanos === row?.nanos;
}
