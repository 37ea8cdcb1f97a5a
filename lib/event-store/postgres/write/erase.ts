import { toErased } from "#core/erasures/erased.ts";
import { occurredAt } from "#core/event-time.ts";
import { type ErasedKey, fullKeyOf } from "#core/store/writer.ts";
import { type Tx } from "#postgres/db/tx.ts";

import { LOCK_GROUPS } from "../../row-groups/lock.ts";
import { fetchSummaries } from "../fetch.ts";
import { removeSeverities } from "../rollups/remove-severities.ts";
import { regroupTimes } from "../search/row-groups/regroup.ts";
import { encodeColumns, REPLACE_EVENTS } from "./event-columns.ts";

/** SQL: keeps out whatever copies rows or derives something from them. Storing takes these locks only to create a partition. */
export const ERASURE_LOCKS: string = `
select pg_advisory_xact_lock(hashtext('weir.partitions'));
select pg_advisory_xact_lock(hashtext('weir.rollups'));
${LOCK_GROUPS}`;

/** Implements `EventWriter.erase`. */
export async function eraseEvents(tx: Tx, keys: readonly ErasedKey[]): Promise<void> {
  await tx.query({ text: ERASURE_LOCKS });
  const erased = (await fetchSummaries(tx, keys)).flatMap((found, index) =>
    found === undefined || found.eraseTime !== undefined ? [] : toErased(found, keys[index]!.eraseTime),
  );
  if (erased.length === 0) return;
  await removeSeverities(tx, erased.map(fullKeyOf));
  await tx.query({ text: REPLACE_EVENTS, values: encodeColumns(erased) });
  await regroupTimes(tx, erased.map(occurredAt));
}
