import { formatDeadLetterName } from "#core/dead-letters/name.ts";
import { formatChildName } from "#core/subscriptions/name.ts";
import { type EventKey, type EventLookup } from "#core/store/lookup.ts";
import { type FullVisibility } from "#core/tenants/visibility.ts";

import { encodeArray } from "../db/encoding/binary-format.ts";
import { microsSql } from "../db/encoding/columns.ts";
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
  repeat.first_id, ${microsSql("repeat.first_occurred_at")} as first_time,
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
left join lateral (
  select first_id, first_occurred_at from events.duplicate
  where stored_time is null and $7::text is null and source = wanted.source and id = wanted.id and first_id is not null and not differs
    and (wanted.time is null or occurred_at = wanted.time)
  limit 1
) as repeat on true
where stored_time is not null or letter.topic is not null or repeat.first_id is not null`;

interface Row {
  readonly nth: number;
  readonly is_stored: boolean;
  readonly topic: string;
  readonly partition: number;
  readonly offset: string;
  readonly first_id: string | null;
  readonly first_time: string | null;
  readonly deliveries: readonly (readonly [subscription: string, id: string])[];
}

/**
 * Returns the arrival of each event, in order; undefined for one that has not arrived. A tenant gets only its own
 * deliveries, and no dead letters. For others, an event that repeats an idempotency key has the arrival of the stored one.
 *
 * @param group the consumer group whose dead letters are read.
 */
export async function arrivalsOf(
  db: Database,
  store: EventLookup,
  group: string,
  events: readonly EventKey[],
  visibility: FullVisibility,
  signal: AbortSignal,
): Promise<readonly (Arrival | undefined)[]> {
  const find = (keys: readonly EventKey[], storedTimes: readonly (bigint | undefined)[]) => {
    const times = keys.map(({ time }) => time);
    const values = [
      group,
      keys.map(({ source }) => source),
      keys.map(({ id }) => id),
      encodeArray("timestamptz", times),
      encodeArray("timestamptz", storedTimes),
      keys.map((key) => eventHash(key)),
      visibility.tenant ?? null,
    ];
    return read<Row>(db, { name: "journey.arrivals", text: ARRIVALS, values }, signal);
  };
  const rows = await find(events, await store.timesOf(events, visibility, signal));
  const { own = [], repeats = [] } = Object.groupBy(rows, (row) =>
    row.first_id === null ? "own" : "repeats",
  );
  const arrivals: (Arrival | undefined)[] = events.map(() => undefined);
  for (const row of own) arrivals[row.nth - 1] = toArrival(row, group);
  if (repeats.length === 0) return arrivals;

  const firsts = repeats.map((row) => ({ source: events[row.nth - 1]!.source, id: row.first_id! }));
  const firstTimes = repeats.map((row) => BigInt(row.first_time!));
  for (const row of await find(firsts, firstTimes))
    arrivals[repeats[row.nth - 1]!.nth - 1] = toArrival(row, group);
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
