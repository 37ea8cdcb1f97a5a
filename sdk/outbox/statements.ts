import { encodeBase64 } from "../../lib/core/encoding/base64.ts";
import type { RecordedEvent } from "../../lib/core/outbox/recorded-event.ts";
import type { Statement } from "../outbox-transaction.ts";

/** An event for `weir.record_event_bytes`. The database fills in an id or a time that is null. */
export interface NewEntry extends Omit<RecordedEvent, "id" | "time"> {
  readonly id: string | null;
  readonly time: string | null;
}

/**
 * Every value is sent as text, so that no driver re-encodes it. It always passes a time, because the function would otherwise
 * derive a key from an id that the SDK has made up. The Python SDK has the same statement.
 */
const RECORD_ONE =
  "select weir.record_event_bytes($1::text, $2::text, decode($3::text, 'base64'), $4::text, $5::text, $6::text, " +
  "$7::text::jsonb, coalesce($8::text::timestamptz, clock_timestamp())) as name";

/** PostgreSQL calls a volatile function of the select list in the order of `order by`. */
const RECORD_ALL = `select count(name)::text from (
  select weir.record_event_bytes(type, source, decode(data, 'base64'), datacontenttype, subject, id, extensions,
    coalesce(time, clock_timestamp())) as name
  from rows from (json_to_recordset($1::text::json) as (
    type text, source text, data text, datacontenttype text, subject text, id text, extensions jsonb, time timestamptz
  )) with ordinality
  order by ordinality
) as recorded`;

/** The statement that records one entry, and returns its event's name. */
export function statementForOne(entry: NewEntry): Statement {
  const { type, source, datacontenttype, subject, id, time } = entry;
  const [data, extensions] = [entry.data && encodeBase64(entry.data), JSON.stringify(entry.extensions)];
  return { text: RECORD_ONE, values: [type, source, data, datacontenttype, subject, id, extensions, time] };
}

/** The statement that records entries in their order. */
export function statementForAll(entries: readonly NewEntry[]): Statement {
  const rows = entries.map((entry) => ({ ...entry, data: entry.data && encodeBase64(entry.data) }));
  return { text: RECORD_ALL, values: [JSON.stringify(rows)] };
}
