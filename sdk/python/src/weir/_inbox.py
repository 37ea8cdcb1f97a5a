"""Marks events as handled in the application's own PostgreSQL transaction. The statements are those of sdk/inbox.ts."""

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing
from typing import Any, Protocol

from ._event import Event

TRANSACTION_ID = "txid_current()::text || '/' || pg_backend_pid()::text"
# Outside a transaction, each statement has an id of its own, so this marks nothing and returns null. All batches take
# their locks in the order of `order by`, so they cannot deadlock.
MARK_ALL = f"""select case when {TRANSACTION_ID} = %s::text then (
  select coalesce(json_agg(ordinality - 1 order by ordinality) filter (where is_new), '[]')::text from (
    select ordinality, weir.mark_handled(%s::text, source, id, time) as is_new
    from rows from (json_to_recordset(%s::text::json) as (source text, id text, time timestamptz)) with ordinality
    order by source collate "C", id collate "C", time, ordinality
  ) as marked
) end as positions"""


class Connection(Protocol):
    def cursor(self) -> Any: ...  # noqa: ANN401


def mark_all_handled(connection: Connection, consumer: str, events: Iterable[Event]) -> list[Event]:
    """Records in the open transaction that `consumer` has handled the events, and returns the new ones in their order.

    `connection` is one of psycopg or Django, or SQLAlchemy's `session.connection().connection`. An event that is listed
    twice is returned once. Transactions with overlapping batches wait for each other without a deadlock, if each makes
    one such call, before its other work. Outside a transaction, it raises a TypeError and marks nothing.
    """
    values = values_of(connection, consumer, batch := list(events))
    if hasattr(connection, "__aenter__"):
        raise TypeError("The connection is asynchronous. Use mark_all_handled_async.")
    with closing(connection.cursor()) as cursor:
        cursor.execute(f"select {TRANSACTION_ID} as id")
        cursor.execute(MARK_ALL, (only_value(cursor.fetchone()), *values))
        return new_events(batch, only_value(cursor.fetchone()))


async def mark_all_handled_async(connection: Connection, consumer: str, events: Iterable[Event]) -> list[Event]:
    """Like `mark_all_handled`, for psycopg's AsyncConnection."""
    values = values_of(connection, consumer, batch := list(events))
    if not hasattr(connection, "__aenter__"):
        raise TypeError("mark_all_handled_async needs an AsyncConnection of psycopg.")
    async with connection.cursor() as cursor:
        await cursor.execute(f"select {TRANSACTION_ID} as id")
        await cursor.execute(MARK_ALL, (only_value(await cursor.fetchone()), *values))
        return new_events(batch, only_value(await cursor.fetchone()))


def values_of(connection: Connection, consumer: str, events: list[Event]) -> tuple[str, str]:
    if not hasattr(connection, "cursor"):
        raise TypeError(
            "mark_all_handled needs the connection of your transaction, not a pool, cursor or session. "
            "With SQLAlchemy, pass session.connection().connection."
        )
    if not (isinstance(consumer, str) and consumer):
        raise TypeError('mark_all_handled needs the name of the consumer, such as "billing", as its second argument.')
    if not all(isinstance(each, Event) for each in events):
        raise TypeError("mark_all_handled needs events as consume_batch, consume or search gives them.")
    return consumer, json.dumps([{"source": each.source, "id": each.id, "time": in_utc(each)} for each in events])


def in_utc(event: Event) -> str | None:
    """RFC 3339 allows larger offsets than PostgreSQL. The nanoseconds are kept, because PostgreSQL rounds them."""
    if event.time is None:
        return None
    fraction = re.search(r"\.\d{1,9}", event.message.time_text or event.time.isoformat())
    return f"{event.time.replace(microsecond=0, tzinfo=None).isoformat()}{fraction[0] if fraction else ''}Z"


def only_value(row: Mapping[str, str | None] | Sequence[str | None]) -> str | None:
    return next(iter(row.values() if isinstance(row, Mapping) else row))


def new_events(events: list[Event], positions: str | None) -> list[Event]:
    if positions is None:
        raise TypeError(
            "mark_all_handled needs a transaction, but none is open. "
            "Begin one on a connection that only this handler uses."
        )
    return [events[position] for position in json.loads(positions)]
