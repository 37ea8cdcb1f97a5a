import { CONSUMER_TIMEOUT_MS, MAX_CONSUMERS } from "#core/subscriptions/consumer.ts";

import { microsSql } from "../db/encoding/columns.ts";
import { type Database } from "../db/pool.ts";
import { transaction } from "../db/tx.ts";
import { IS } from "../schema/delivery-states.ts";

// The programs that pull a subscription. A consumer is live until it says that it stops, or goes silent. A silent one that has a
// name has vanished, and is remembered until another takes its place.

/** A consumer that has called Weir within the last minute, and has not stopped. */
export interface LiveConsumer {
  /** Empty for the one entry that stands for all clients without a name. */
  readonly name: string;
  readonly client: string;
  /** In microseconds since 1970, in decimal. */
  readonly lastSeenAt: string;
}

/** What one server has seen of a consumer. The times are by `performance.now()`. */
export interface ConsumerActivity extends Pick<LiveConsumer, "name" | "client"> {
  /** The subscription's key. */
  readonly subscription: number;
  readonly lastSeenAt: number;
  readonly stoppedAt: number | undefined;
}

const TIMEOUT = `interval '${CONSUMER_TIMEOUT_MS} ms'`;
const IS_SILENT = `consumer.last_seen_at < now() - ${TIMEOUT}`;
/** A pull that a consumer cancelled in order to stop can reach Weir just after the stop. It must not look like a restart. */
const HAS_STOPPED = "(consumer.stopped_at > consumer.last_seen_at - interval '1 s') is true";
const CONSUMERS = "delivery.consumer where consumer.subscription = subscription.key";

/** SQL: the {@link LiveConsumer}s of the row `subscription`, as JSON. */
export const LIVE_CONSUMERS: string = `(
  select coalesce(json_agg(live), '[]') from (
    select name, client, ${microsSql("last_seen_at")}::text as "lastSeenAt"
    from ${CONSUMERS} and not ${IS_SILENT} and not ${HAS_STOPPED} order by name limit ${MAX_CONSUMERS}) as live)`;

/** SQL: a consumer of the row `subscription` has vanished, and all others have stopped or vanished too. */
export const HAS_LOST_CONSUMERS: string = `(select bool_and(has_vanished) from ${CONSUMERS} and not ${HAS_STOPPED}) is true`;

/** SQL: a consumer of the row `subscription` has neither stopped nor vanished. */
export const HAS_CONSUMER: string = `exists (select from ${CONSUMERS} and not has_vanished and not ${HAS_STOPPED})`;

/** SQL: when a vanished consumer of the row `subscription` was last seen. */
export const VANISHED_AT: string = `(select max(last_seen_at) from ${CONSUMERS} and has_vanished)`;

const LIVE_LEASES = `delivery.delivery where delivery.subscription = subscription.key and ${IS.leased} and due_at > now()`;

/** SQL: a delivery of the row `subscription` has a lease that has not expired. */
export const HAS_LIVE_LEASE: string = `(select max(due_at) from ${LIVE_LEASES}) is not null`;

/**
 * SQL: a vanished consumer of the row `subscription` may only be busy, because a lease from before it vanished is still live.
 * A later lease belongs to someone else, such as a person who pulls by hand.
 */
export const MAY_BE_HANDLING: string = `(select min(leased_at) < ${VANISHED_AT} + ${TIMEOUT} from ${LIVE_LEASES}) is true`;

// Several servers save the same consumer, in any order, so the later time wins. The sorting prevents deadlocks between them.
const SAVE = `
insert into delivery.consumer as stored (subscription, name, client, first_seen_at, last_seen_at, stopped_at)
select subscription, name, client, seen_at, seen_at, now() - stopped_ms_ago * interval '1 ms'
from unnest($1::int4[], $2::text[], $3::text[], $4::float8[], $5::float8[]) as new (subscription, name, client, seen_ms_ago, stopped_ms_ago),
  lateral (select now() - seen_ms_ago * interval '1 ms' as seen_at) as seen
order by subscription, name
on conflict (subscription, name) do update set client = excluded.client, has_vanished = false,
  last_seen_at = greatest(stored.last_seen_at, excluded.last_seen_at), stopped_at = greatest(stored.stopped_at, excluded.stopped_at)`;

/** Records calls of consumers. Each consumer may appear once. */
export async function saveConsumers(db: Database, activity: readonly ConsumerActivity[]): Promise<void> {
  await transaction(db, async (tx) => {
    // Durations do not depend on this server's clock. They are taken here, after any wait for a connection.
    const now = performance.now();
    const values = [
      activity.map(({ subscription }) => subscription),
      activity.map(({ name }) => name),
      activity.map(({ client }) => client),
      activity.map(({ lastSeenAt }) => now - lastSeenAt),
      activity.map(({ stoppedAt }) => (stoppedAt === undefined ? null : now - stoppedAt)),
    ];
    await tx.query({ text: SAVE, values });
  });
}

// Another consumer has started since, or has carried on for a minute. If a new version crashes during a deployment, and the old one
// stops ten seconds later, that is no replacement.
const IS_REPLACED = `exists (
  select from delivery.consumer as other where other.subscription = consumer.subscription
    and (other.first_seen_at > consumer.last_seen_at or other.last_seen_at > consumer.last_seen_at + ${TIMEOUT}))`;

const IS_DELETED =
  "not exists (select from delivery.subscription where key = consumer.subscription and deleted_at is null)";
const IS_OBSOLETE = `(name = '' or ${HAS_STOPPED} or ${IS_REPLACED} or ${IS_DELETED})`;
const TO_EXPIRE = `delivery.consumer where ${IS_SILENT} and (not has_vanished or ${IS_OBSOLETE})`;

const EXPIRE = `
with silent as materialized (
  select subscription, name, ${IS_OBSOLETE} as is_obsolete from ${TO_EXPIRE} for update skip locked
), deleted as (
  delete from delivery.consumer where (subscription, name) in (select subscription, name from silent where is_obsolete)
)
update delivery.consumer set has_vanished = true
where (subscription, name) in (select subscription, name from silent where not is_obsolete)`;

/** Whether {@link expireConsumers} would change anything. */
export async function hasSilentConsumers(db: Database): Promise<boolean> {
  return (await db.pool.query(`select from ${TO_EXPIRE} limit 1`)).rowCount === 1;
}

/** Marks silent consumers as vanished, or forgets them. Call it only if they could have reached Weir for the last minute. */
export async function expireConsumers(db: Database): Promise<void> {
  await db.pool.query(EXPIRE);
}
