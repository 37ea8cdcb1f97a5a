"""Records events in the application's own transaction. No database library is imported before the application has."""

import sys
from collections.abc import Awaitable, Coroutine
from typing import Any, NamedTuple, Protocol

from ._admission import DEFAULT_LIMITS, Limits, as_received, violations_of
from ._inbox.statements import Statement, for_dbapi, for_sqlalchemy, record_statement
from ._libraries import classes, is_a
from ._log import Log
from ._new_event import NewEvent, to_message, warn_of_bare_id, with_id_and_time

NO_TRANSACTION = "The outbox needs a transaction, but none is open, so the event would commit on its own. %s"
WRONG_TX = (
    "{} cannot use this {}. Pass the connection or session of your transaction, not a pool, engine or cursor. "
    "weir.record takes those of psycopg and SQLAlchemy. If yours is asynchronous, as with asyncpg, "
    "await weir.record_async. With Django, call weir.django.record(event)."
)
ASYNC_EXECUTORS = (
    ("sqlalchemy.ext.asyncio", "AsyncSession", "async_scoped_session", "AsyncConnection"),
    ("psycopg", "AsyncConnection"),
    ("asyncpg", "Connection"),
)


class Executor(Protocol):
    """A connection or a session. A pool of psycopg, an engine and a session factory have no such method."""

    def execute(self, statement: Any, /) -> object: ...  # noqa: ANN401


class AsyncExecutor(Protocol):
    def execute(self, statement: Any, /) -> Awaitable[object]: ...  # noqa: ANN401


class Entry(NamedTuple):
    """A valid event's name, and the statement that records it."""

    name: str
    statement: Statement


def record(tx: Executor, event: NewEvent, *, limits: Limits | None = None) -> str:
    """Records an event in the outbox, and returns its name. Weir publishes it if and only if the transaction commits.

    `tx` is a connection of psycopg, or a session or connection of SQLAlchemy. The event's time defaults to the
    database's clock, and the active OpenTelemetry span becomes its `traceparent`.

    Raises a TypeError or ValueError, and writes nothing, if Weir would reject the event. Pass `limits` if your Weir's
    limits differ from the defaults. Raises a TypeError if the event would commit on its own, as in autocommit mode.
    """
    entry = to_entry(event, limits)
    if is_a(tx, "psycopg", "Connection"):
        execute_with_psycopg(tx, entry)
    elif is_a(tx, "sqlalchemy", "Connection") or is_a(tx, "sqlalchemy.orm", "Session", "scoped_session"):
        execute_with_sqlalchemy(tx, entry)
    elif any(is_a(tx, *each) for each in ASYNC_EXECUTORS):
        raise TypeError(f"Use `await weir.record_async(tx, event)`, because this {tx.__class__.__name__} is async.")
    else:
        raise TypeError(WRONG_TX.format("weir.record", tx.__class__.__name__))
    return entry.name


def record_async(tx: AsyncExecutor, event: NewEvent, *, limits: Limits | None = None) -> Coroutine[Any, Any, str]:
    """Like `record`, for a connection of asyncpg, psycopg's AsyncConnection, or SQLAlchemy's asyncio classes."""
    entry = to_entry(event, limits)
    # This function calls `tx` before it is awaited, so that an inbox notices a missing `await`.
    executing = start_executing(tx, entry)

    async def recorded() -> str:
        await executing
        return entry.name

    return recorded()


def to_entry(event: NewEvent, limits: Limits | None) -> Entry:
    """Raises a TypeError or ValueError for an event that Weir would reject."""
    if unknown := [key for key in limits or {} if key not in DEFAULT_LIMITS]:
        raise TypeError(f"Unknown limit {unknown[0]!r}. The limits are {', '.join(DEFAULT_LIMITS)}.")
    message = to_message(with_id_and_time(event))
    if violations := list(violations_of(message, {**DEFAULT_LIMITS, **(limits or {})})):
        is_limit = any(each.reason != "INVALID_ATTRIBUTES" for each in violations)
        advice = " If your Weir has other limits, pass the argument limits." if is_limit else ""
        raise ValueError(" ".join(each.description for each in violations) + advice)
    warn_of_bare_id(event, Log(None))
    if "time" not in event:
        del message.attributes["time"]
    return Entry(as_received(message).name, record_statement(message))


def start_executing(tx: Any, entry: Entry) -> Any:  # noqa: ANN401
    if is_a(tx, "psycopg", "AsyncConnection"):
        return execute_with_psycopg(tx, entry)
    if is_a(tx, "asyncpg", "Connection") or is_a(tx, "asyncpg.pool", "PoolConnectionProxy"):
        if not tx.is_in_transaction():
            raise TypeError(NO_TRANSACTION % "Record it inside `async with connection.transaction()`.")
        return tx.execute(entry.statement[0], *entry.statement[1])
    if is_a(tx, "sqlalchemy.ext.asyncio", "async_scoped_session"):
        tx = tx()
    if is_a(tx, "sqlalchemy.ext.asyncio", "AsyncSession", "AsyncConnection"):
        return tx.run_sync(execute_with_sqlalchemy, entry)
    raise TypeError(WRONG_TX.format("weir.record_async", tx.__class__.__name__))


def execute_with_psycopg(connection: Any, entry: Entry) -> object:  # noqa: ANN401
    psycopg = sys.modules["psycopg"]
    # Without autocommit, the statement itself begins a transaction.
    if connection.autocommit and connection.info.transaction_status == psycopg.pq.TransactionStatus.IDLE:
        raise TypeError(NO_TRANSACTION % "Record it inside the block of `connection.transaction()`.")
    if issubclass(connection.cursor_factory, classes("psycopg", "RawCursor", "AsyncRawCursor")):
        return connection.execute(*entry.statement)
    return connection.execute(*for_dbapi(entry.statement))


def execute_with_sqlalchemy(tx: Any, entry: Entry) -> None:  # noqa: ANN401
    connection = tx if is_a(tx, "sqlalchemy", "Connection") else tx.connection()
    # With this isolation level, SQLAlchemy still reports a transaction after `begin`, but the database has none.
    if getattr(connection.connection.dbapi_connection, "autocommit", None) is True:
        raise TypeError(NO_TRANSACTION % "Use an isolation level other than AUTOCOMMIT.")
    tx.execute(*for_sqlalchemy(entry.statement))
