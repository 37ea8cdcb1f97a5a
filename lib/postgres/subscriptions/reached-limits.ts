import { SAVED_MS } from "#core/deliveries/pull-limits.ts";
import { type PullLimit } from "#core/subscriptions/sharing.ts";

import { eq, inArray, sql } from "../db/drizzle.ts";
import { ormRead } from "../db/orm.ts";
import { type Database } from "../db/pool.ts";
import { NO_GROUP } from "../schema/keys.ts";
import { queues, subscriptions } from "../schema/tables/deliveries.ts";
import { LIVE_LEASES } from "./consumers.ts";

// Tells which limits of a pull subscription hold its deliveries back at this moment. This is only for explanations: pulls
// enforce the limits. Every expression here is about a row `subscription`, joined to its `queue`.

const valueOf = (limit: PullLimit): string => `(subscription.destination ->> '${limit}')::int4`;
const isSet = (limit: PullLimit): string =>
  `subscription.destination ->> 'kind' = 'pull' and ${valueOf(limit)} is not null`;

/**
 * SQL: the {@link PullLimit} that the subscription as a whole has reached, or null. A queue saves up {@link SAVED_MS}
 * of its rate, so `next_lease_at` is older than that only if the consumers leave some of the rate unused.
 */
export const REACHED_LIMIT: string = `case
  when ${isSet("maxInFlight")} and (select count(*) from ${LIVE_LEASES}) >= ${valueOf("maxInFlight")} then 'maxInFlight'
  when ${isSet("maxPerSecond")} and queue.next_lease_at > now() - interval '${SAVED_MS} ms' then 'maxPerSecond' end`;

/** SQL: a query for the keys of the groups that have reached their limit. */
export const FULL_GROUPS: string = `
  select coalesce(group_key, ${NO_GROUP}) from ${LIVE_LEASES} and ${isSet("maxInFlightPerGroup")}
  group by 1 having count(*) >= ${valueOf("maxInFlightPerGroup")}`;

/** Gives the limit that keeps a delivery from being pulled, or null. */
type LimitLookup = (delivery: { subscription: number; groupKey: bigint | null }) => PullLimit | null;

/** Reads which limits the subscriptions with these keys have reached. Without keys, it makes no query. */
export async function readReachedLimits(
  db: Database,
  keys: readonly number[],
  signal: AbortSignal | undefined,
): Promise<LimitLookup> {
  if (keys.length === 0) return () => null;
  const rows = await ormRead(db, signal)
    .select({
      key: subscriptions.key,
      limit: sql<PullLimit | null>`${sql.raw(REACHED_LIMIT)}`,
      fullGroups: sql<string[]>`to_json(array(${sql.raw(FULL_GROUPS)})::text[])`,
    })
    .from(subscriptions)
    .innerJoin(queues, eq(queues.id, subscriptions.key))
    .where(inArray(subscriptions.key, [...new Set(keys)]));
  const byKey = new Map(
    rows.map(({ key, limit, fullGroups }) => [key, { limit, full: new Set(fullGroups) }]),
  );
  return ({ subscription, groupKey }) => {
    const reached = byKey.get(subscription);
    return reached?.full.has(String(groupKey ?? NO_GROUP)) ? "maxInFlightPerGroup" : (reached?.limit ?? null);
  };
}
