"""The inbox's SQL, as in sdk/inbox/shared-sql.ts. Each statement returns one text, whatever a driver's type parsers."""

import json
import math
import re
from base64 import b64encode
from collections.abc import Sequence

from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from .._admission import as_received, attributes_of, violations_of
from .._event import Event
from .._new_event import NewEvent, to_message, with_derived_key, with_id_and_time, without_copied_key
from ..gen.io.cloudevents.v1.cloudevents_pb import CloudEvent

type Statement = tuple[str, tuple[str | None, ...]]
"""SQL, and the values of its placeholders. Those are $1, $2 and so on, each once and in that order."""

# The longest wait for another transaction that has marked the same event.
MARK_WAIT_MS = 2000
# PostgreSQL's largest timeout.
MAX_TIMEOUT_MS = 2**31 - 1


def for_dbapi(statement: Statement) -> Statement:
    """With the placeholder %s of Python's database API."""
    return re.sub(r"\$\d+", "%s", statement[0]), statement[1]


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


# Changes when the server starts, and when it recovers from a crash, which resets its statistics. In both cases, and on
# another server, the number of a transaction that did not commit may be used again. PostgreSQL 14 would read its
# statistics file in every transaction, so there a recovery goes unnoticed.
SERVER = """concat(extract(epoch from pg_postmaster_start_time()), '+',
  case when current_setting('server_version_num')::int >= 150000
  then extract(epoch from pg_stat_get_bgwriter_stat_reset_time()) end)"""
TRANSACTION_ID = f"concat_ws('/', txid_current(), {SERVER}, pg_backend_pid())"
# Whether the whole session is read-only, and not just a transaction that the application has made so.
IS_READ_ONLY = """(pg_is_in_recovery()
  or current_setting('default_transaction_read_only')::bool and current_setting('transaction_read_only')::bool)"""
# Otherwise, a crash could undo a commit whose delivery was acknowledged. Every other level waits for the disk.
COMMIT_DURABLY = """case when current_setting('synchronous_commit') = 'off'
  then set_config('synchronous_commit', 'on', true) end"""
# After `weir.mark_handled` has inserted a row, the full id of the transaction or savepoint on which that row depends.
MARKED_IN = (
    f"concat_ws('/', coalesce(nullif(current_setting('weir.marked_in', true), ''), txid_current()::text), {SERVER})"
)
# A JSON object with the outcome of each full id in the JSON array $1. That is null on another server.
OUTCOMES = f"""select json_object_agg(id, case when split_part(id, '/', 2) = {SERVER}
  then txid_status(split_part(id, '/', 1)::bigint) end)::text from json_array_elements_text($1::text::json) as id"""


def marking_sql(*settings: str, condition: str = "true") -> str:
    """Applies the settings, and marks the events in $2 for the consumer in $1. It restores the lock timeout afterwards.

    The settings and the condition can read $3 as `argument`. $4 is the value of `weir.subscriptions`.

    Returns JSON with the transaction's id and the positions of the new events, from 0. Each step uses the one before
    it, which fixes their order. All batches take their locks in the order of `order by`, so they cannot deadlock.
    """
    return f"""
with given as materialized (
  select $1::text as consumer, $2::text as events, $3::text as argument,
    current_setting('lock_timeout') as lock_timeout, set_config('weir.subscriptions', $4::text, true) as subscriptions
), limited as materialized (
  select given.*, array[{", ".join([COMMIT_DURABLY, *settings])}] as settings from given where {condition}
), done as materialized (
  select lock_timeout, (
    select coalesce(json_agg(ordinality - 1 order by ordinality) filter (where is_new), '[]') from (
      select ordinality, weir.mark_handled(limited.consumer, source, id, time) as is_new
      from rows from (json_to_recordset(limited.events::json) as (source text, id text, time timestamptz))
        with ordinality
      order by source collate "C", id collate "C", time, ordinality
    ) as marked
  ) as positions from limited
)
select (select json_build_object('transactionId', {TRANSACTION_ID}, 'positions', positions,
  'markedIn', {MARKED_IN}, 'subscriptions', set_config('weir.subscriptions', '', true),
  'lockTimeout', set_config('lock_timeout', lock_timeout, true))::text from done)"""


LIMIT_LOCK_WAIT = lower("lock_timeout", MARK_WAIT_MS)
# These timeouts free the locks of a process that has frozen.
BEGIN = marking_sql(
    lower("idle_in_transaction_session_timeout", "argument::int"),
    lower("statement_timeout", "argument::int"),
    LIMIT_LOCK_WAIT,
)
# The parts of the TRANSACTION_ID in $1.
GIVEN_ID = """(select split_part(id, '/', 1)::bigint as number, split_part(id, '/', 2) as server
  from (select $1::text as id) as whole) as given"""
# The handler may have turned synchronous_commit off.
STATUS = f"""select case when txid_current_if_assigned() = number then 'open' when server <> {SERVER} then 'unknown'
  when txid_status(number) = 'committed' then 'committed' when {IS_READ_ONLY} then 'read-only' else 'aborted' end,
  {COMMIT_DURABLY} from {GIVEN_ID}"""
CANCEL = f"""select count(pg_cancel_backend(pid))::text from pg_stat_activity, (select $1::text as id) as given
  where split_part(id, '/', 2) = {SERVER} and pid::text = split_part(id, '/', 3)
  and backend_xid::text = mod(split_part(id, '/', 1)::bigint, 4294967296)::text"""
# A session stays read-only after the database accepts writes again. Only the server can end one that a pooler keeps.
END_IF_READ_ONLY = f"case when {IS_READ_ONLY} then pg_terminate_backend(pg_backend_pid()) end"
RECORD = """select weir.record_event_bytes($1::text, $2::text,
  decode($3::text, 'base64'), $4::text, $5::text, $6::text, $7::text::jsonb,
  coalesce($8::text::timestamptz, clock_timestamp())) as name"""


def begin_statement(consumer: str, subscriptions: Sequence[str], events: Sequence[Event], timeout: float) -> Statement:
    """Sets the transaction's timeouts, makes its commit durable and marks events, in one round trip.

    `subscriptions` has the id of the events' subscription, and then the ids that it replaces.
    """
    timeout_ms = math.ceil(min(timeout * 1000, MAX_TIMEOUT_MS))
    return BEGIN, (consumer, identities(events), str(timeout_ms), " ".join(subscriptions))


def status_statement(transaction_id: str) -> Statement:
    """Returns "open" if it runs in that transaction, and otherwise "committed" or "aborted".

    Instead of "aborted", a read-only session returns "read-only". Another or a restarted server returns "unknown".
    """
    return STATUS, (transaction_id,)


def cancel_statement(transaction_id: str) -> Statement:
    """Cancels what that transaction is running, which frees its locks. A role may do that to its own sessions."""
    return CANCEL, (transaction_id,)


def effect_of(cause: Event, event: NewEvent) -> CloudEvent:
    """Fills in the cause. Raises a TypeError or ValueError for what Weir would reject whatever its limits."""
    filled = with_id_and_time(with_derived_key(without_copied_key(event)))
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
