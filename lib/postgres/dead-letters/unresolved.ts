import { type PartlyKnownEvents } from "#core/filter/partly-known.ts";
import { ownEventsTopics } from "#core/postgres-topics.ts";

import { describeUnstored, type UnstoredRow, type UnstoredEventsSql } from "../accounting/unstored-events.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { IS_UNRESOLVED } from "./resolution.ts";
import { readIndexVersion } from "./version.ts";

/** Only such a record was read in full. Any other may have attributes that the index lacks. */
const IS_VALID_EVENT = "reason in ('CONFLICT', 'UNPERSISTABLE')";
const TENANTS_SINCE = "(select applied_at from migration.applied where name like '%conflict_tenant%')";
/** As in `plausibleTime`. An event with another timestamp is received when it is stored. */
const IS_PLAUSIBLE = "record_time >= '2000-01-01Z' and record_time < '2200-01-01Z'";

// A replayed record keeps its receive time, but can have a later timestamp.
const UNRESOLVED: UnstoredEventsSql = `
select coalesce(source, '') as source, coalesce(type, '') as type,
  case when ${IS_VALID_EVENT} then subject else coalesce(subject, '') end as subject,
  case when reason = 'CONFLICT' and recorded_at >= ${TENANTS_SINCE} then tenant else coalesce(tenant, '') end as tenant,
  case when ${IS_PLAUSIBLE} or event_time <> record_time then event_time end as time,
  case when ${IS_PLAUSIBLE} and attempt = 0 then record_time end as first_receive_time,
  case when ${IS_PLAUSIBLE} then record_time end as last_receive_time
from consumer.dead_letter where group_id = $1 and topic = any($2) and ${IS_UNRESOLVED}`;

/**
 * Returns a function that describes the unresolved dead letters of the group that stores events, including those from before
 * `weir log move`. That function reads no dead letter unless the index has changed since its last call.
 */
export function createUnresolvedReader(
  db: Database,
  { group, topic }: { readonly group: string; readonly topic: string },
): () => Promise<readonly PartlyKnownEvents[]> {
  const values = [group, ownEventsTopics(topic)];
  let latest: { readonly version: string; readonly letters: readonly PartlyKnownEvents[] } | undefined;
  return async () => {
    const version = await readIndexVersion(db);
    if (latest !== undefined && latest.version === version) return latest.letters;
    const letters = await describeUnstored(UNRESOLVED, (text) => read<UnstoredRow>(db, { text, values }));
    if (version !== undefined) latest = { version, letters };
    return letters;
  };
}
