"""The inbox's SQL, which is that of sdk/inbox/. Each statement returns one text, whatever a driver's type parsers."""

import json
import math
import re
from base64 import b64encode
from collections.abc import Sequence

from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from .._admission import as_received, attributes_of, violations_of
from .._event import Event
from .._new_event import NewEvent, to_message, with_id_and_time
from ..gen.io.cloudevents.v1.cloudevents_pb import CloudEvent

Statement = tuple[str, Sequence[str | None]]
"""SQL, and the values of its placeholders."""

# The longest wait for another transaction that has marked the same event.
MARK_WAIT_MS = 2000
# PostgreSQL's largest timeout.
MAX_TIMEOUT_MS = 2**31 - 1


def mark_all_sql(consumer: str, events: str) -> str:
    """Marks events, and returns the positions of the new ones, from 0, as a JSON array. The arguments are SQL.

    All batches take their locks in the order of `order by`, so they cannot deadlock.
    """
    return f"""(
  select coalesce(json_agg(ordinality - 1 order by ordinality) filter (where is_new), '[]') from (
    select ordinality, weir.mark_handled({consumer}, source, id, time) as is_new
    from rows from (json_to_recordset({events}::json) as (source text, id text, time timestamptz)) with ordinality
    order by source collate "C", id collate "C", time, ordinality
  ) as marked
)"""


def identities(events: Sequence[Event]) -> str:
    return json.dumps([{"source": each.source, "id": each.id, "time": in_utc(each)} for each in events])


def in_utc(event: Event) -> str | None:
    """RFC 3339 allows larger offsets than PostgreSQL. The nanoseconds are kept, because PostgreSQL rounds them."""
    if event.time is None:
        return None
    fraction = re.search(r"\.\d{1,9}", event.message.time_text or event.time.isoformat())
    return f"{event.time.replace(microsecond=0, tzinfo=None).isoformat()}{fraction[0] if fraction else ''}Z"


def lower(setting: str, milliseconds: object) -> str:
    """Lowers a timeout for this transaction, unless the application has set a lower one."""
    current = f"nullif(extract(epoch from current_setting('{setting}')::interval) * 1000, 0)"
    return f"set_config('{setting}', least({current}, {milliseconds})::int::text, true)"


# Each step uses the one before it, which fixes their order. The timeouts free the locks of a process that has frozen.
BEGIN = f"""
with given as materialized (
  select $1::text as consumer, $2::text as events, $3::text::int as timeout_ms,
    current_setting('lock_timeout') as lock_timeout
), limited as materialized (
  select given.*, {lower("idle_in_transaction_session_timeout", "timeout_ms")} as idle,
    {lower("statement_timeout", "timeout_ms")} as statement, {lower("lock_timeout", MARK_WAIT_MS)} as lock
  from given
), done as materialized (
  select lock_timeout, {mark_all_sql("limited.consumer", "limited.events")} as positions from limited
)
select json_build_object('transactionId', txid_current()::text, 'positions', positions,
  'lockTimeout', set_config('lock_timeout', lock_timeout, true))::text
from done"""
STATUS = """select case when txid_current_if_assigned() = id then 'open' else txid_status(id) end
from (select $1::text::bigint as id) as given"""
RECORD = """select weir.record_event_bytes($1::text, $2::text,
  decode($3::text, 'base64'), $4::text, $5::text, $6::text, $7::text::jsonb, $8::text::timestamptz)"""


def begin_statement(consumer: str, events: Sequence[Event], timeout: float) -> Statement:
    """Sets the transaction's timeouts and marks events, in one round trip."""
    return BEGIN, (consumer, identities(events), str(math.ceil(min(timeout * 1000, MAX_TIMEOUT_MS))))


def status_statement(transaction_id: str) -> Statement:
    """Returns "open" if it runs in that transaction, and otherwise what has become of it."""
    return STATUS, (transaction_id,)


def effect_of(cause: Event, event: NewEvent) -> CloudEvent:
    """Fills in the cause. Raises a TypeError or ValueError for what Weir would reject whatever its limits."""
    filled = with_id_and_time(event)
    filled["caused_by"] = filled.get("caused_by") or cause
    message = to_message(filled)
    if problems := [each.description for each in violations_of(message) if each.reason == "INVALID_ATTRIBUTES"]:
        raise ValueError(" ".join(problems))
    return message


def record_statement(message: CloudEvent) -> Statement:
    """Records an event in the outbox, in the active trace, and returns its name."""
    rest, data = attributes_of(message), as_received(message).data_bytes
    media_type, subject, time = (rest.pop(name, None) for name in ("datacontenttype", "subject", "time"))
    extensions = {name: value for name, value in rest.items() if name not in ("specversion", "id", "source", "type")}
    if "traceparent" not in extensions:
        TraceContextTextMapPropagator().inject(extensions)
    payload = None if data is None else b64encode(data).decode()
    return RECORD, (
        message.type,
        message.source,
        payload,
        media_type,
        subject,
        message.id,
        json.dumps(extensions),
        time,
    )
