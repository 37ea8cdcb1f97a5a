"""Marks events as handled in the application's own PostgreSQL transaction."""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Protocol

from .._event import Event
from .adapters import Row, fetch_row, fetch_row_async, follows_failure, is_async, on_silent_rollback
from .errors import INVALID_DATA, InboxError, marked_twice, sqlstate_of
from .own_marks import Mark, note, note_rollback, running
from .statements import (
    END_IF_READ_ONLY,
    IS_READ_ONLY,
    LIMIT_LOCK_WAIT,
    SERVER,
    TRANSACTION_ID,
    Statement,
    identities,
    marking_sql,
)

# Outside a transaction, each statement has an id of its own, so these mark nothing and return null.
IN_SAME_TRANSACTION = f"{TRANSACTION_ID} = argument"
MARK_ALL = marking_sql(condition=IN_SAME_TRANSACTION)
MARK_ALL_IN_HANDLER = marking_sql(LIMIT_LOCK_WAIT, condition=IN_SAME_TRANSACTION)
COMMITTED = f"""select coalesce(json_agg(id), '[]')::text from json_array_elements_text($1::text::json) as id
where case when split_part(id, '/', 2) = {SERVER} then txid_status(split_part(id, '/', 1)::bigint) = 'committed' end"""
READ_ONLY = "The database was read-only, so mark_all_handled ended the session. A new one may be able to write."


class Connection(Protocol):
    @property
    def cursor(self) -> Callable[..., object]: ...


class SqlAlchemyTx(Protocol):
    def begin_nested(self) -> object: ...


def mark_all_handled(connection: Connection | SqlAlchemyTx, consumer: str, events: Iterable[Event]) -> list[Event]:
    """Records in the open transaction that `consumer` has handled the events, and returns the new events in order.

    `connection` is a psycopg or Django connection, or a session or connection of SQLAlchemy. An event that is listed
    twice is returned once. Transactions with overlapping batches wait for each other without a deadlock, provided that
    each transaction calls this function once, before its other work. Outside a transaction, the function raises a
    TypeError and marks nothing. It turns `synchronous_commit` on for the transaction if that is off.

    In a consumer's handler, it waits at most two seconds for another transaction. If it fails because of that wait or
    of the database, and the handler lets the error through, the delivery comes again without using an attempt.

    With `consume` or `consume_batch`, prefer `create_inbox`, which runs the transaction for you.
    """
    marking = Marking(connection, consumer, events)
    if hasattr(connection, "__aenter__") or is_async(connection):
        raise TypeError("The connection is asynchronous. Use mark_all_handled_async.")
    for statement in marking.statements():
        with marking.watching():
            marking.row = fetch_row(connection, statement)
    if marking.calls:
        on_silent_rollback(connection, lambda: note_rollback(marking.transaction, marking.calls))
    return marking.new


async def mark_all_handled_async(
    connection: Connection | SqlAlchemyTx, consumer: str, events: Iterable[Event]
) -> list[Event]:
    """Like `mark_all_handled`, for psycopg's AsyncConnection, a connection of asyncpg, or SQLAlchemy's AsyncSession."""
    marking = Marking(connection, consumer, events)
    if not (hasattr(connection, "__aenter__") or is_async(connection)):
        raise TypeError("The connection is not asynchronous. Use mark_all_handled.")
    for statement in marking.statements():
        with marking.watching():
            marking.row = await fetch_row_async(connection, statement)
    return marking.new


class Marking:
    """What the blocking and the asynchronous function share. They run each of its statements, and set `row`."""

    row: Row
    transaction: str

    def __init__(self, connection: object, consumer: str, events: Iterable[Event]) -> None:
        self.consumer, self.events, self.new = consumer, list(events), list[Event]()
        if not (hasattr(connection, "cursor") or hasattr(connection, "begin_nested")):
            raise TypeError(
                "mark_all_handled needs the connection or session of your transaction, not a pool, engine or cursor."
            )
        if not (isinstance(consumer, str) and consumer):
            raise TypeError(
                'mark_all_handled needs the name of the consumer, such as "billing", as its second argument.'
            )
        if not all(isinstance(each, Event) for each in self.events):
            raise TypeError("mark_all_handled needs events as consume_batch, consume or search gives them.")
        self.calls = {found[0] for each in self.events if (found := running.get(id(each)))}
        """The calls of handlers that have these events."""
        if any(call.inbox_name == consumer for call in self.calls):
            raise marked_twice(consumer)
        self.is_read_only = False

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Tells the consumer about an error that is no fault of the events."""
        try:
            yield
        except Exception as error:
            if follows_failure(error) or sqlstate_of(error) in INVALID_DATA:
                raise
            for call in self.calls:
                call.errors.append(error)
            if self.is_read_only:
                raise InboxError("DATABASE_ERROR", READ_ONLY) from error
            raise

    def value(self) -> Any:  # noqa: ANN401
        return next(iter(self.row.values() if isinstance(self.row, Mapping) else self.row))

    def statements(self) -> Iterator[Statement]:
        yield f"select case when {IS_READ_ONLY if self.calls else 'false'} then '' else {TRANSACTION_ID} end as id", ()
        if not (transaction := self.value()):
            # The application's pool would otherwise hand the session out again and again.
            self.is_read_only = True
            yield f"select {END_IF_READ_ONLY}", ()
        self.transaction = transaction
        yield MARK_ALL_IN_HANDLER if self.calls else MARK_ALL, (self.consumer, identities(self.events), transaction)
        if self.value() is None:
            raise TypeError(
                "mark_all_handled needs a transaction, but none is open. "
                "Begin one on a connection that only this handler uses."
            )
        positions = dict.fromkeys(json.loads(self.value())["positions"])
        self.new, suspects = [self.events[position] for position in positions], list[tuple[Event, list[str]]]()
        for position, event in enumerate(self.events):
            key = self.consumer, event.source, event.id, event.time
            if earlier := note(event, Mark(key, transaction, position in positions)):
                suspects.append((event, earlier))
        if suspects:
            yield COMMITTED, (json.dumps(list({each for _, earlier in suspects for each in earlier})),)
            committed = set(json.loads(self.value()))
            for event, earlier in suspects:
                if committed.issuperset(earlier) and (found := running.get(id(event))):
                    found[0].skipped.add(found[1])
