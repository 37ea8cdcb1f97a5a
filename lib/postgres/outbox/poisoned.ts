import { type PartlyKnownEvents } from "#core/filter/partly-known.ts";
import { TENANT_EXTENSION } from "#core/tenants/tenant.ts";

import { describeUnstored, type UnstoredRow, type UnstoredEventsSql } from "../accounting/unstored-events.ts";
import { type OutboxDatabase } from "./database.ts";

// An entry gets its receive time only when it is requeued and published.
const POISONED: UnstoredEventsSql = `
select source, type, subject, extensions ->> '${TENANT_EXTENSION}' as tenant, occurred_at as time,
  recorded_at as first_receive_time, null::timestamptz as last_receive_time
from weir.poisoned`;

/**
 * Describes the events of an outbox's poisoned entries.
 *
 * @throws OutboxError if the outbox's database fails.
 */
export function describePoisoned(db: OutboxDatabase): Promise<readonly PartlyKnownEvents[]> {
  return describeUnstored(POISONED, (text) => db.query<UnstoredRow>(text));
}
