import { formatDeadLetterName } from "#core/dead-letters/name.ts";
import { formatChildName } from "#core/subscriptions/name.ts";
import { type EventKey, type EventLookup } from "#core/store/lookup.ts";
import { type Visibility } from "#core/tenants/visibility.ts";

import { encodeArray } from "../db/binary-format.ts";
import { type Database } from "../db/pool.ts";
import { read } from "../db/read.ts";
import { eventHash } from "../schema/keys.ts";
import { IS_NOT_BEING_REMOVED } from "../subscriptions/restriction.ts";

/** What became of an event that the consumer has read. */
export type Arrival =
  | { readonly stage: "stored"; readonly deliveries: readonly string[]; readonly truncated: boolean }
  | { readonly stage: "dead_lettered"; readonly deadLetter: string };

const MAX_DELIVERIES = 500;

// A dead letter that has been replayed is not the event's outcome: the replay's is.
const ARRIVALS = `
select nth::int, stored_time is not null as is_stored, letter.topic, letter.partition, letter."offset",
  array(
    select array[subscription.id, delivery.id::text] from delivery.delivery join delivery.subscription on key = delivery.subscription
    where delivery.occurred_at = stored_time and event_hash = wanted.hash::uuid
      and ($7::text is null or subscription.tenant = $7 and ${IS_NOT_BEING_REMOVED})
    order by delivery.subscription limit ${MAX_DELIVERIES + 1}
  ) as deliveries
from unnest($2::text[], $3::text[], $4::timestamptz[], $5::timestamptz[], $6::text[])
  with ordinality as wanted (source, id, time, stored_time, hash, nth)
left join lateral (
  select topic, partition, "offset" from consumer.dead_letter
  where stored_time is null and $7::text is null and group_id = $1 and source = wanted.source and id = wanted.id and replays = 0
    and (wanted.time is null or coalesce(event_time, record_time) = wanted.time)
  order by recorded_at desc limit 1
) as letter on true
where stored_time is not null or letter.topic is not null`;

interface Row {
  readonly nth: number;
  readonly is_stored: boolean;
  readonly topic: string;
  readonly partition: number;
  readonly offset: string;
  readonly deliveries: readonly (readonly [subscription: string, id: string])[];
}

/**
 * Returns the arrival of each event, in order; undefined for one that has not arrived. A tenant gets only its own
 * deliveries, and no dead letters.
 *
 * @param group the consumer group whose dead letters are read.
 */
export async function arrivalsOf(
  db: Database,
  store: EventLookup,
  group: string,
  events: readonly EventKey[],
  visibility: Visibility,
  signal: AbortSignal,
): Promise<readonly (Arrival | undefined)[]> {
  const times = events.map(({ time }) => time);
  const values = [
    group,
    events.map(({ source }) => source),
    events.map(({ id }) => id),
    encodeArray("timestamptz", times),
    encodeArray("timestamptz", await store.timesOf(events, visibility, signal)),
    events.map((event) => eventHash(event)),
    visibility.tenant ?? null,
  ];
  const rows = await read<Row>(db, { name: "journey.arrivals", text: ARRIVALS, values }, signal);
  const arrivals: (Arrival | undefined)[] = events.map(() => undefined);
  for (const row of rows) arrivals[row.nth - 1] = toArrival(row, group);
  return arrivals;
}

function toArrival(
  { is_stored: isStored, deliveries, topic, partition, offset }: Row,
  group: string,
): Arrival {
  if (!isStored) {
    const deadLetter = formatDeadLetterName({ group, topic, partition, offset: BigInt(offset) });
    return { stage: "dead_lettered", deadLetter };
  }
  return {
    stage: "stored",
    deliveries: deliveries
      .slice(0, MAX_DELIVERIES)
      .map(([subscription, id]) => formatChildName("deliveries", subscription, id)),
    truncated: deliveries.length > MAX_DELIVERIES,
  };
}
