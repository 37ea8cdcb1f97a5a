import { parseTimestamp, timestampFrom } from "../../lib/core/encoding/timestamp.ts";
import { checkReceived, type ReceivedEvent } from "../cloudevents/received-event.ts";

/** What makes an event the same as another, for `weir.mark_handled`. */
export interface EventIdentity {
  readonly source: string;
  readonly id: string;
  readonly time: string | null;
}

/**
 * SQL: makes this transaction's commit wait for the disk, because a crash must not undo work whose delivery has been
 * acknowledged. Every level but "off" waits already. An older installation's `weir.mark_handled` leaves the setting alone.
 */
export const COMMIT_DURABLY =
  "set_config('synchronous_commit', coalesce(nullif(current_setting('synchronous_commit'), 'off'), 'on'), true)";

/**
 * SQL: marks events, and returns the positions of the new ones, from 0, as a JSON array. `consumer` is SQL of the type text,
 * and so is `events`, which has a JSON array of identities.
 *
 * PostgreSQL calls a volatile function of the select list in the order of `order by`. So all batches take their locks in the
 * same order, and cannot deadlock. sdk/python/src/weir/_inbox/statements.py must sort in the same way.
 */
export function markAllSql(consumer: string, events: string): string {
  return `(
  select coalesce(json_agg(ordinality - 1 order by ordinality) filter (where is_new), '[]') from (
    select ordinality, weir.mark_handled(${consumer}, source, id, time) as is_new
    from rows from (json_to_recordset(${events}::json) as (source text, id text, time timestamptz)) with ordinality
    order by source collate "C", id collate "C", time, ordinality
  ) as marked
)`;
}

/** Throws a TypeError that names `caller` unless the value is an event with its time as text. */
export function identify(caller: string, event: ReceivedEvent): EventIdentity {
  checkReceived(caller, event);
  return {
    source: event.source,
    id: event.id,
    time: event.time === undefined ? null : inUtc(caller, event.time),
  };
}

/** RFC 3339 allows larger offsets than PostgreSQL. */
function inUtc(caller: string, time: string): string {
  const parsed = typeof time === "string" ? parseTimestamp(time) : undefined;
  if (parsed === undefined)
    throw new TypeError(
      `${caller} needs the event's time as the RFC 3339 text that Weir sent. Do not convert it to a Date, which loses its microseconds.`,
    );
  return timestampFrom(parsed.seconds, parsed.nanos).text;
}
