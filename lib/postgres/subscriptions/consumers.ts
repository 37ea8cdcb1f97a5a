import { CLI_CONSUMER, CONSUMER_TIMEOUT_MS, MAX_CONSUMERS } from "#core/subscriptions/consumer.ts";

import { microsSql } from "../db/encoding/columns.ts";
import { type Database } from "../db/pool.ts";
import { transaction, type Tx } from "../db/tx.ts";
import { firstDueOf, leasesOf } from "../schema/delivery-lookups.ts";

// The programs that pull a subscription. A consumer is live until it says that it stops, or goes silent. A silent one that has a
// name has vanished, and is remembered until another takes its place.
//
// Each instance of a consumer has its own row, whose `name` is the consumer's name, a tab and the instance's id. Clients that
// send no id share the row of their name.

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
  /** Tells apart the consumers that share a name. It is empty if the client sends none, or has no name. */
  readonly instance: string;
  readonly lastSeenAt: number;
  readonly stoppedAt: number | undefined;
}

/** Identifies a consumer within its subscription. */
export function storedName({ name, instance }: Pick<ConsumerActivity, "name" | "instance">): string {
  return instance === "" ? name : `${name}\t${instance}`;
}

const TIMEOUT = `interval '${CONSUMER_TIMEOUT_MS} ms'`;
/** A pull that a consumer cancelled in order to stop can reach Weir this long after the stop. It must not look like a restart. */
const STOP_MARGIN = "interval '1 s'";
/** A client that calls in this many different minutes, while a consumer is missing, is taken to be a program and not a person. */
const MINUTES_TO_REPLACE = 10;

const nameOf = (row: string): string => `split_part(${row}.name, '\t', 1)`;
const hasInstance = (row: string): string => `(${row}.name <> ${nameOf(row)})`;
const isSilent = (row: string): string => `${row}.last_seen_at < now() - ${TIMEOUT}`;
/** An instance never restarts, so its stop is final. */
const hasStopped = (row: string): string => `(${row}.stopped_at is not null
  and (${hasInstance(row)} or ${row}.stopped_at > ${row}.last_seen_at - ${STOP_MARGIN}))`;
const hasVanishedConsumer = (row: string): string =>
  `exists (select from delivery.consumer as lost where lost.subscription = ${row}.subscription and lost.has_vanished)`;

const IS_SILENT = isSilent("consumer");
const HAS_STOPPED = hasStopped("consumer");
const IS_STEADY = `(not ${IS_SILENT} and consumer.last_seen_at >= consumer.first_seen_at + ${TIMEOUT})`;
const CONSUMERS = "delivery.consumer where consumer.subscription = subscription.key";

/** SQL: the {@link LiveConsumer}s of the row `subscription`, as JSON. Each name appears once. */
export const LIVE_CONSUMERS: string = `(
  select coalesce(json_agg(live), '[]') from (
    select distinct on (1) ${nameOf("consumer")} as name, client, ${microsSql("last_seen_at")}::text as "lastSeenAt"
    from ${CONSUMERS} and not ${IS_SILENT} and not ${HAS_STOPPED} order by 1, last_seen_at desc limit ${MAX_CONSUMERS}) as live)`;

/**
 * SQL: a consumer of the row `subscription` has vanished, and all others have stopped or vanished too. A pull without a name
 * may be manual, so such clients count only once they have kept calling for a minute.
 */
export const HAS_LOST_CONSUMERS: string = `(
  select bool_and(has_vanished) from ${CONSUMERS} and not ${HAS_STOPPED} and (name <> '' or ${IS_STEADY})) is true`;

/** SQL: a consumer of the row `subscription` has neither stopped nor vanished. */
export const HAS_CONSUMER: string = `(exists (select from ${CONSUMERS} and not ${HAS_STOPPED}) and not ${HAS_LOST_CONSUMERS})`;

/** SQL: when a vanished consumer of the row `subscription` was last seen. */
export const VANISHED_AT: string = `(select max(last_seen_at) from ${CONSUMERS} and has_vanished)`;

/** SQL: what follows `from` to select the deliveries of the row `subscription` whose leases have not expired. */
export const LIVE_LEASES: string = `${leasesOf("subscription.key")} where due_at > now()`;

/** SQL: a delivery of the row `subscription` has a lease that has not expired. */
export const HAS_LIVE_LEASE: string = `exists (select from ${LIVE_LEASES})`;

/**
 * SQL: a vanished consumer of the row `subscription` may only be busy, because a lease from before it vanished is still live.
 * A later lease belongs to someone else, such as a person who pulls by hand.
 */
export const MAY_BE_HANDLING: string = `(select min(leased_at) < ${VANISHED_AT} + ${TIMEOUT} from ${LIVE_LEASES}) is true`;

// Several servers save the same consumer, in any order, so the later time wins. The sorting prevents deadlocks between them.
// After a silence, a client without a name may be a different one, so it counts as new.
const SAVE = `
insert into delivery.consumer as stored (subscription, name, client, first_seen_at, last_seen_at, stopped_at)
select subscription, name, client, seen_at, seen_at, now() - stopped_ms_ago * interval '1 ms'
from unnest($1::int4[], $2::text[], $3::text[], $4::float8[], $5::float8[]) as new (subscription, name, client, seen_ms_ago, stopped_ms_ago),
  lateral (select now() - seen_ms_ago * interval '1 ms' as seen_at) as seen
order by subscription, name
on conflict (subscription, name) do update set client = excluded.client, has_vanished = false,
  first_seen_at = case when stored.name = '' and excluded.last_seen_at > stored.last_seen_at + ${TIMEOUT}
    then excluded.first_seen_at else stored.first_seen_at end,
  substitute_minutes = case when ${hasVanishedConsumer("stored")}
    then stored.substitute_minutes + (date_trunc('minute', excluded.last_seen_at) > stored.last_seen_at)::int else 0 end,
  last_seen_at = greatest(stored.last_seen_at, excluded.last_seen_at), stopped_at = greatest(stored.stopped_at, excluded.stopped_at)`;

/** Records calls of consumers. Each consumer may appear once. */
export async function saveConsumers(db: Database, activity: readonly ConsumerActivity[]): Promise<void> {
  await transaction(db, async (tx) => {
    // Durations do not depend on this server's clock. They are taken here, after any wait for a connection.
    const now = performance.now();
    const values = [
      activity.map(({ subscription }) => subscription),
      activity.map(storedName),
      activity.map(({ client }) => client),
      activity.map(({ lastSeenAt }) => now - lastSeenAt),
      activity.map(({ stoppedAt }) => (stoppedAt === undefined ? null : now - stoppedAt)),
    ];
    await tx.query({ text: SAVE, values });
  });
}

// The stop may be the first that any server saves of a consumer. It then adds a row, unless the subscription has its limit of those.
const SAVE_STOP = `
insert into delivery.consumer as stored (subscription, name, client, first_seen_at, last_seen_at, stopped_at)
select $1::int4, $2::text, $3::text, now(), now(), now()
where exists (select from delivery.consumer where subscription = $1 and name = $2)
  or (select count(*) from delivery.consumer where subscription = $1) < ${MAX_CONSUMERS}
on conflict (subscription, name) do update set has_vanished = false,
  last_seen_at = greatest(stored.last_seen_at, now()), stopped_at = greatest(stored.stopped_at, now())`;

/** Records that a consumer of the subscription with this key stops. A client without a name stands for many, and cannot stop. */
export function saveStop(
  tx: Tx,
  key: number,
  consumer: Pick<ConsumerActivity, "name" | "instance" | "client">,
): void {
  if (consumer.name !== "")
    tx.defer({ text: SAVE_STOP, values: [key, storedName(consumer), consumer.client] });
}

// The next conditions compare a silent `consumer` with an `other` of its subscription.

const HAS_SAME_NAME = `${nameOf("other")} = ${nameOf("consumer")}`;
const MAY_BE_MANUAL = `${nameOf("other")} in ('', '${CLI_CONSUMER}') and not ${HAS_SAME_NAME}`;

/** If a new version crashes during a deployment, and the old one stops ten seconds later, that is no replacement. */
const HAS_CARRIED_ON = `other.last_seen_at > greatest(consumer.last_seen_at, other.first_seen_at) + ${TIMEOUT}`;

const HAS_LEFT_WORK = `(${firstDueOf("other.subscription")} < other.first_seen_at) is true`;

/** The next run of a short job has taken all that was due, unlike a look at a few events. Or it has vanished in its turn. */
const WAS_NEXT_RUN = `other.first_seen_at > consumer.last_seen_at
  and case when ${hasStopped("other")} then not ${HAS_LEFT_WORK} else ${isSilent("other")} end`;

const IS_REPLACED = `exists (
  select from delivery.consumer as other where other.subscription = consumer.subscription and case
    when ${MAY_BE_MANUAL} then other.substitute_minutes >= ${MINUTES_TO_REPLACE} and other.last_seen_at > consumer.last_seen_at
    else ${HAS_CARRIED_ON} or ${WAS_NEXT_RUN} end)`;

const IS_DELETED =
  "not exists (select from delivery.subscription where key = consumer.subscription and deleted_at is null)";
// Clients without a name never vanish. Their row stays while a consumer is missing, so that the runs of a periodic job add up.
const IS_OBSOLETE = `(${IS_DELETED}
  or case when name = '' then not ${hasVanishedConsumer("consumer")} else ${HAS_STOPPED} or ${IS_REPLACED} end)`;
const TO_EXPIRE = `delivery.consumer where ${IS_SILENT} and (name <> '' and not has_vanished or ${IS_OBSOLETE})`;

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
