import { occurredAt } from "#core/event-time.ts";
import { type Duplicate } from "#core/store/writer.ts";

import { bulkRows } from "../db/bulk-rows.ts";
import { type Tx } from "../db/tx.ts";

const DUPLICATES = bulkRows<Duplicate>({
  topic: ["text", ({ event }) => event.position.topic],
  partition: ["int4", ({ event }) => event.position.partition],
  offset: ["int8", ({ event }) => event.position.offset],
  source: ["text", ({ event }) => event.event.source],
  id: ["text", ({ event }) => event.event.id],
  occurred_at: ["timestamptz", ({ event }) => occurredAt(event)],
  differs: ["bool", ({ differs }) => differs],
  first_id: ["text", ({ first }) => first?.eventId],
  first_occurred_at: ["timestamptz", ({ first }) => first?.occurredAt],
});

const INSERT_DUPLICATES = `
insert into events.duplicate as known (${DUPLICATES.names}) select * from ${DUPLICATES.unnest}
on conflict (topic, partition, "offset") do update
set source = excluded.source, id = excluded.id, occurred_at = excluded.occurred_at, differs = excluded.differs,
  first_id = excluded.first_id, first_occurred_at = excluded.first_occurred_at, recorded_at = now()
where known.recorded_at < $${DUPLICATES.nextParameter}`;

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
  await tx.query({
    name: "accounting.duplicates",
    text: INSERT_DUPLICATES,
    values: [...DUPLICATES.values(others), logSince],
  });
}
