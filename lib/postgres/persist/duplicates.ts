import { occurredAt } from "#core/event-time.ts";
import { type Duplicate } from "#core/store/writer.ts";

import { type ElementType, type ElementValue, encodeArray } from "../db/encoding/binary-format.ts";
import { type Tx } from "../db/tx.ts";

const INSERT_DUPLICATES = `
insert into events.duplicate as known (topic, partition, "offset", source, id, occurred_at, differs, first_id, first_occurred_at)
select topic, partition, "offset", source, id, occurred_at, differs = 1, first_id, first_time
from unnest($1::text[], $2::int4[], $3::int8[], $4::text[], $5::text[], $6::timestamptz[], $7::int2[], $8::text[], $9::timestamptz[])
  as repeat (topic, partition, "offset", source, id, occurred_at, differs, first_id, first_time)
on conflict (topic, partition, "offset") do update
set source = excluded.source, id = excluded.id, occurred_at = excluded.occurred_at, differs = excluded.differs,
  first_id = excluded.first_id, first_occurred_at = excluded.first_occurred_at, recorded_at = now()
where known.recorded_at < $10`;

/**
 * Records each duplicate. Redeliveries of the same record are left out, because their offset already has an event row.
 * Rows older than `logSince` (see `Claim`) belong to a previous log and are replaced.
 */
export async function insertDuplicates(
  tx: Tx,
  duplicates: readonly Duplicate[],
  logSince: string,
): Promise<void> {
  const others = duplicates.filter(({ isSamePosition }) => !isSamePosition);
  if (others.length === 0) return;
  const list = <T extends ElementType>(type: T, valueOf: (repeat: Duplicate) => ElementValue<T>): Buffer =>
    encodeArray(type, others.map(valueOf));
  await tx.query({
    name: "accounting.duplicates",
    text: INSERT_DUPLICATES,
    values: [
      list("text", ({ event }) => event.position.topic),
      list("int4", ({ event }) => event.position.partition),
      list("int8", ({ event }) => event.position.offset),
      list("text", ({ event }) => event.event.source),
      list("text", ({ event }) => event.event.id),
      list("timestamptz", ({ event }) => occurredAt(event)),
      list("int2", ({ differs }) => Number(differs)),
      list("text", ({ first }) => first?.eventId),
      list("timestamptz", ({ first }) => first?.occurredAt),
      logSince,
    ],
  });
}
