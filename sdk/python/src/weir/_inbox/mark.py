"""Marks events as handled in the application's own PostgreSQL transaction."""

import asyncio
import json
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Protocol

from .._event import Event
from .adapters import Row, fetch_row, fetch_row_async, follows_failure, is_async, on_silent_rollback
from .adapters.elsewhere import Query, async_query_for, query_for
from .errors import CANNOT_BE_MARKED, InboxError, sqlstate_of
from .own_marks import SHARED_CONNECTION, Mark, find_sharing, note, note_rollback, running
from .statements import (
    END_IF_READ_ONLY,
    IS_READ_ONLY,
    LIMIT_LOCK_WAIT,
    MARK_WAIT_MS,
    TRANSACTION_ID,
    Statement,
    identities,
    marking_sql,
)

# Outside a transaction, each statement has an id of its own, so these mark nothing and return null.
IN_SAME_TRANSACTION = f"{TRANSACTION_ID} = argument"
MARK_ALL = marking_sql(condition=IN_SAME_TRANSACTION)
MARK_ALL_IN_HANDLER = marking_sql(LIMIT_LOCK_WAIT, condition=IN_SAME_TRANSACTION)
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
    TypeError and marks nothing. So it does if concurrent handlers share a connection.
    It turns `synchronous_commit` on for the transaction if that is off.

    In a consumer's handler, it waits at most two seconds for another transaction. If it fails because of that wait or
    of the database, and the handler lets the error through, the delivery comes again without using an attempt.

    With `consume` or `consume_batch`, prefer `create_inbox`, which runs the transaction for you.
    """
    marking = Marking(connection, consumer, events)
    if hasattr(connection, "__aenter__") or is_async(connection):
        raise TypeError("The connection is asynchronous. Use mark_all_handled_async.")
    for step in marking.steps():
        if isinstance(step, float):
            time.sleep(step)
            continue
        with marking.watching():
            marking.row = fetch_row(connection, step)
    if marking.calls:
        marking.note_marks(query_for(connection))
        on_silent_rollback(connection, lambda: note_rollback(marking.transaction, marking.calls))
    return marking.new


async def mark_all_handled_async(
    connection: Connection | SqlAlchemyTx, consumer: str, events: Iterable[Event]
) -> list[Event]:
    """Like `mark_all_handled`, for psycopg's AsyncConnection, a connection of asyncpg, or SQLAlchemy's AsyncSession."""
    marking = Marking(connection, consumer, events)
    if not (hasattr(connection, "__aenter__") or is_async(connection)):
        raise TypeError("The connection is not asynchronous. Use mark_all_handled.")
    for step in marking.steps():
        if isinstance(step, float):
            await asyncio.sleep(step)
            continue
        with marking.watching():
            marking.row = await fetch_row_async(connection, step)
    if marking.calls:
        marking.note_marks(await async_query_for(connection))
    return marking.new


class Marking:
    """What the blocking and the asynchronous function share. They run each of its steps."""

    row: Row
    transaction: str
    marked_in: str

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
            raise TypeError(
                "The option inbox has already marked this event, so mark_all_handled would take it for a duplicate. "
                "Remove the call of mark_all_handled."
            )
        self.is_read_only = False

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Tells the consumer about an error that is no fault of the events."""
        try:
            yield
        except Exception as error:
            if follows_failure(error) or sqlstate_of(error) in CANNOT_BE_MARKED:
                raise
            for call in self.calls:
                call.errors.append(error)
            if self.is_read_only:
                raise InboxError("DATABASE_ERROR", READ_ONLY) from error
            raise

    def value(self) -> Any:  # noqa: ANN401
        return next(iter(self.row.values() if isinstance(self.row, Mapping) else self.row))

    def steps(self) -> Iterator[Statement | float]:
        """Each is a statement whose result belongs in `row`, or a pause in seconds."""
        yield f"select case when {IS_READ_ONLY if self.calls else 'false'} then '' else {TRANSACTION_ID} end as id", ()
        if not (transaction := self.value()):
            # The application's pool would otherwise hand the session out again and again.
            self.is_read_only = True
            yield f"select {END_IF_READ_ONLY}", ()
        self.transaction = transaction
        if (firsts := find_sharing(self.calls, transaction)) is not None:
            # The error leads to a rollback, which would undo a part of the first handler's work.
            deadline = time.monotonic() + MARK_WAIT_MS / 1000
            while (firsts := [each for each in firsts if not each.has_ended]) and time.monotonic() < deadline:
                yield 0.02
            for each in firsts:
                each.sharing = "disturbed"
            raise TypeError(SHARED_CONNECTION)
        yield MARK_ALL_IN_HANDLER if self.calls else MARK_ALL, (self.consumer, identities(self.events), transaction, "")
        if self.value() is None:
            raise TypeError(
                "mark_all_handled needs a transaction, but none is open. "
                "Begin one on a connection that only this handler uses."
            )
        marked = json.loads(self.value())
        self.new, self.marked_in = [self.events[position] for position in marked["positions"]], marked["markedIn"]

    def note_marks(self, query: Query) -> None:
        mark, new = Mark(self.transaction, self.marked_in, query), {id(event) for event in self.new}
        for event in self.events:
            note(event, mark if id(event) in new else None)
