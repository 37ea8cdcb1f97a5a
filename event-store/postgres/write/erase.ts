import { toErased } from "#core/erasures/erased.ts";
import { occurredAt } from "#core/event-time.ts";
import { type ErasedKey } from "#core/store/writer.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { SUMMARY_COLUMNS, type SummaryRow, toSummary } from "../event-row.ts";
import { encodeKeys } from "../fetch.ts";
import { removeSeverities } from "../rollups/remove-severities.ts";
import { regroupTimes } from "../search/row-groups/regroup.ts";
import { encodeColumns, REPLACE_EVENTS } from "./event-columns.ts";

// Keeps out whatever copies rows or derives something from them. Storing takes these locks only to create a partition.
const LOCK = `
select pg_advisory_xact_lock(hashtext('weir.partitions'));
select pg_advisory_xact_lock(hashtext('weir.rollups'));
select pg_advisory_xact_lock(hashtext('weir.row-groups'))`;

// LIMIT keeps it a lookup by index, whatever the planner estimates.
const FIND = `
select nth::int, event.*
from unnest($1::timestamptz[], $2::text[], $3::text[]) with ordinality as wanted (time, source, id, nth)
cross join lateral (
  select ${SUMMARY_COLUMNS} from events.event
  where occurred_at = wanted.time and source = wanted.source and id = wanted.id and erased_at is null limit 1
) as event`;

/** Implements `EventWriter.erase`. */
export async function eraseEvents(tx: Tx, keys: readonly ErasedKey[]): Promise<void> {
  await tx.query({ text: LOCK });
  const { rows } = await tx.query<SummaryRow & { readonly nth: number }>({
    text: FIND,
    values: encodeKeys(keys),
  });
  if (rows.length === 0) return;
  await removeSeverities(
    tx,
    rows.map(({ nth }) => keys[nth - 1]!),
  );
  const erased = rows.map((row) => toErased(toSummary(row), keys[row.nth - 1]!.eraseTime));
  await tx.query({ text: REPLACE_EVENTS, values: encodeColumns(erased) });
  await regroupTimes(tx, erased.map(occurredAt));
}
