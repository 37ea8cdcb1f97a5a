"""Marks events as handled in the application's own PostgreSQL transaction."""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from typing import Any, Protocol

from .._event import Event
from .errors import marked_twice
from .own_marks import Mark, note, running
from .statements import Statement, identities, mark_all_sql

# The process id tells apart the transactions of different servers.
TRANSACTION_ID = "txid_current()::text || '/' || pg_backend_pid()::text"
# Outside a transaction, each statement has an id of its own, so this marks nothing and returns null.
MARK_ALL = f"select case when {TRANSACTION_ID} = %s::text then {mark_all_sql('%s::text', '%s::text')}::text end"
# txid_status fails for an id in the future, which is from another server.
COMMITTED = """select coalesce(json_agg(id), '[]')::text from json_array_elements_text(%s::text::json) as id
where case when id::bigint < txid_current() then txid_status(id::bigint) = 'committed' end"""


class Connection(Protocol):
    def cursor(self) -> Any: ...  # noqa: ANN401


def mark_all_handled(connection: Connection, consumer: str, events: Iterable[Event]) -> list[Event]:
    """Records in the open transaction that `consumer` has handled the events, and returns the new events in order.

    `connection` is a psycopg or Django connection, or SQLAlchemy's `session.connection().connection`. An event that is
    listed twice is returned once. Transactions with overlapping batches wait for each other without a deadlock,
    provided that each transaction calls this function once, before its other work. Outside a transaction, the function
    raises a TypeError and marks nothing.

    With `consume` or `consume_batch`, prefer `create_inbox`, which runs the transaction for you.
    """
    marking = Marking(connection, consumer, events)
    if hasattr(connection, "__aenter__"):
        raise TypeError("The connection is asynchronous. Use mark_all_handled_async.")
    with closing(connection.cursor()) as cursor:
        for statement in marking.statements():
            cursor.execute(*statement)
            marking.row = cursor.fetchone()
    return marking.new


async def mark_all_handled_async(connection: Connection, consumer: str, events: Iterable[Event]) -> list[Event]:
    """Like `mark_all_handled`, for psycopg's AsyncConnection."""
    marking = Marking(connection, consumer, events)
    if not hasattr(connection, "__aenter__"):
        raise TypeError("mark_all_handled_async needs an AsyncConnection of psycopg.")
    async with connection.cursor() as cursor:
        for statement in marking.statements():
            await cursor.execute(*statement)
            marking.row = await cursor.fetchone()
    return marking.new


class Marking:
    """What the blocking and the asynchronous function share. They run each of its statements, and set `row`."""

    row: Mapping[str, Any] | Sequence[Any]

    def __init__(self, connection: Connection, consumer: str, events: Iterable[Event]) -> None:
        self.consumer, self.events, self.new = consumer, list(events), list[Event]()
        if not hasattr(connection, "cursor"):
            raise TypeError(
                "mark_all_handled needs the connection of your transaction, not a pool, cursor or session. "
                "With SQLAlchemy, pass session.connection().connection."
            )
        if not (isinstance(consumer, str) and consumer):
            raise TypeError(
                'mark_all_handled needs the name of the consumer, such as "billing", as its second argument.'
            )
        if not all(isinstance(each, Event) for each in self.events):
            raise TypeError("mark_all_handled needs events as consume_batch, consume or search gives them.")
        if any((found := running.get(id(each))) and found[0].inbox_name == consumer for each in self.events):
            raise marked_twice(consumer)

    def value(self) -> Any:  # noqa: ANN401
        return next(iter(self.row.values() if isinstance(self.row, Mapping) else self.row))

    def statements(self) -> Iterator[Statement]:
        yield f"select {TRANSACTION_ID} as id", ()
        transaction = self.value()
        yield MARK_ALL, (transaction, self.consumer, identities(self.events))
        if self.value() is None:
            raise TypeError(
                "mark_all_handled needs a transaction, but none is open. "
                "Begin one on a connection that only this handler uses."
            )
        positions = dict.fromkeys(json.loads(self.value()))
        self.new, suspects = [self.events[position] for position in positions], list[tuple[Event, list[str]]]()
        for position, event in enumerate(self.events):
            key = self.consumer, event.source, event.id, event.time
            if earlier := note(event, Mark(key, transaction.partition("/")[0], position in positions)):
                suspects.append((event, earlier))
        if suspects:
            yield COMMITTED, (json.dumps(list({each for _, earlier in suspects for each in earlier})),)
            committed = set(json.loads(self.value()))
            for event, earlier in suspects:
                if committed.issuperset(earlier) and (found := running.get(id(event))):
                    found[0].skipped.add(found[1])
