import { type Database } from "../../db/pool.ts";
import { read } from "../../db/read.ts";
import { IS_CIRCUIT_OPEN, isThrottled } from "../../schema/circuit.ts";
import { IS_SENDABLE, QUEUE_FRONTS } from "./leases.ts";
import { IS_BLOCKED } from "../ordering.ts";

/** One of the operator's webhooks that has overdue deliveries, and that no worker holds. */
export interface UnattendedQueue {
  /** The subscription's id. */
  readonly id: string;
  /** How long its first delivery has been due. */
  readonly overdueMs: number;
}

/** No more than this many are returned. */
export const MAX_UNATTENDED = 1_000;

// A worker keeps its lease while it waits for a rate limit, a slot or a connection, so a missing lease means that
// nobody is sending. The exceptions are an open circuit and throttling, for which a worker gives the lease up, so
// those are left out. $1 tells IS_BLOCKED where to look for pull leases. It is empty, because webhooks have none.
const UNATTENDED = `
with recursive ${QUEUE_FRONTS}, cutoff as (select now() - $2::float8 * interval '1 ms' as time)
select found.id, date_part('epoch', now() - front.due_at) * 1000 as "overdueMs"
from front, cutoff, lateral (
  select id from delivery.subscription
  where key = front.subscription and front.due_at < cutoff.time and tenant is null and ${IS_SENDABLE} offset 0
) as found, lateral (
  select from delivery.queue
  where queue.subscription = front.subscription and (lease_until is null or lease_until < now())
    and failing_since is null and not ${IS_CIRCUIT_OPEN} and not ${isThrottled("date_part('epoch', cutoff.time) * 1000")}
    and coalesce(last_success_at, '-infinity') < cutoff.time
    and exists (
      select from (
        select * from delivery.delivery where subscription = queue.subscription and due_at >= front.due_at and due_at < cutoff.time
        order by due_at, position limit 100
      ) as delivery where not ${IS_BLOCKED})
  offset 0
) as unleased
limit ${MAX_UNATTENDED}`;

/**
 * Finds the operator's active, healthy webhooks whose deliveries have been due for `overdueMs` without a worker. Its cost
 * grows with the queues that have unfinished deliveries, and not with idle subscriptions.
 */
export function findUnattended(
  db: Database,
  overdueMs: number,
  signal: AbortSignal,
): Promise<readonly UnattendedQueue[]> {
  return read<UnattendedQueue>(db, { text: UNATTENDED, values: [[], overdueMs] }, signal);
}
