import { type Subscription } from "#core/subscriptions/subscription.ts";

import { encodeArray, encodeTimestamptz } from "../db/encoding/binary-format.ts";
import { microsSql } from "../db/encoding/columns.ts";
import { type Statement } from "../db/pipeline.ts";
import { type Database } from "../db/pool.ts";
import { type Tx } from "../db/tx.ts";
import { IS_HELD } from "../restores/hold.ts";

// A subscription with `expect_every` keeps the time of its last matching event. The clock alone does not show that the next one is
// missing, because it may wait in the log. So a worker notes how far storing has come, and the subscription is silent if that is past
// the deadline. The next match moves the deadline, and so ends the silence at once.

/** Storing leaves the row alone if it is this recent, so that its transactions seldom wait for each other. */
const PRECISION = "interval '1 s'";

const DEADLINE = `greatest(watched_since, accepted_at) + subscription.expect_every_ms * interval '1 ms' + ${PRECISION}`;

const ofLastMatch = (value: string): string =>
  `(select ${value} from delivery.last_match where last_match.subscription = subscription.key)`;

/** SQL: the row `subscription` is silent. */
export const IS_SILENT: string = `(subscription.expect_every_ms is not null and subscription.state = 'ACTIVE'
  and ${ofLastMatch(`${DEADLINE} < stored_until`)} and not ${IS_HELD}) is true`;

/** SQL: the deadline of the row `subscription` passed before `time`, and no worker has yet seen storing pass it. */
export function mayBeSilentAt(time: string): string {
  return `${ofLastMatch(`${DEADLINE} between stored_until and ${time}`)} is true`;
}

/** SQL: when the last matching event of the row `subscription` was accepted, or null. */
export const LAST_MATCH_AT: string = ofLastMatch("accepted_at");

/** SQL: since when the row `subscription` has been watched for silence, or null. */
export const WATCHED_SINCE: string = ofLastMatch("watched_since");

/** Begins to watch a subscription that was just written, begins again if it was resumed or its settings have changed, or stops. */
export function watchForSilence(tx: Tx, before: Subscription | undefined, after: Subscription): void {
  const everyMs = after.expectEveryMs ?? null;
  const isResumed = after.state === "ACTIVE" && before?.state !== "ACTIVE";
  const isRestarted = everyMs !== null && (isResumed || after.filter !== before?.filter);
  if (everyMs === (before?.expectEveryMs ?? null) && !isRestarted) return;
  const text =
    everyMs === null
      ? "delete from delivery.last_match where subscription = $1"
      : `insert into delivery.last_match (subscription, watched_since) values ($1, statement_timestamp())
        on conflict (subscription) do update set watched_since = excluded.watched_since`;
  tx.defer({ text, values: [after.key] });
}

// The rows are locked in order, because several transactions store events at once. Another program that writes to Kafka can
// give a record a future time, which must not hide a silence.
const MATCHED_AT =
  "least(($2::timestamptz[])[array_position($1::int4[], subscription)], statement_timestamp())";
const NOTE_MATCHES = `
update delivery.last_match set accepted_at = ${MATCHED_AT}
where subscription = any(array(
  select subscription from delivery.last_match
  where subscription = any($1::int4[]) and (accepted_at + ${PRECISION} >= ${MATCHED_AT}) is not true
  order by subscription for no key update))`;

/** The statement that notes, by the subscription's key, the accept time of the latest event that a transaction stores for it. */
export function noteMatches(acceptTimes: ReadonlyMap<number, number>): Statement {
  const times = Array.from(acceptTimes.values(), (ms) => BigInt(ms) * 1_000n);
  return {
    name: "deliveries.note-matches",
    text: NOTE_MATCHES,
    values: [encodeArray("int4", [...acceptTimes.keys()]), encodeArray("timestamptz", times)],
  };
}

/** Notes that every event that was accepted before a time is stored, in milliseconds since 1970. */
export async function noteStoredUntil(db: Database, key: number, timeMs: number): Promise<void> {
  await db.pool.query("update delivery.last_match set stored_until = $2 where subscription = $1", [
    key,
    encodeTimestamptz(BigInt(timeMs) * 1_000n),
  ]);
}

const IS_AFTER_OUTAGE = "beat_at < now() - interval '20 s'";
const HEARTBEAT = `
update admin.ingest_heartbeat set beat_at = now(),
  outage_start = case when ${IS_AFTER_OUTAGE} then beat_at else outage_start end,
  outage_end = case when ${IS_AFTER_OUTAGE} then now() else outage_end end
where exists (select from delivery.last_match)`;

/** Notes that a server can accept events. Returns false, and writes nothing, if no subscription watches for silence. */
export async function recordIngestHeartbeat(db: Database): Promise<boolean> {
  return (await db.pool.query(HEARTBEAT)).rowCount === 1;
}

/**
 * SQL: the start and end of Weir's latest outage if it can explain a silence of the row `subscription`, or null. An outage explains
 * nothing once the producer has had a whole interval since.
 */
export const OUTAGE_IN_SILENCE: string = ofLastMatch(`(
  select json_build_array(${microsSql("outage_start")}::text, ${microsSql("outage_end")}::text) from admin.ingest_heartbeat
  where outage_start between watched_since and ${DEADLINE}
    and outage_end > now() - subscription.expect_every_ms * interval '1 ms')`);
