"""Records events in the application's own transaction. No database library is imported before the application has."""

from collections.abc import Awaitable, Coroutine
from typing import Any, NamedTuple, Protocol

from ._admission import DEFAULT_LIMITS, Limits, as_received, violations_of
from ._inbox.adapters import write, write_async
from ._inbox.statements import Statement, record_statement
from ._new_event import NewEvent, to_message, with_derived_key, with_id_and_time, without_copied_key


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
    write(tx, entry.statement)
    return entry.name


def record_async(tx: AsyncExecutor, event: NewEvent, *, limits: Limits | None = None) -> Coroutine[Any, Any, str]:
    """Like `record`, for a connection of asyncpg, psycopg's AsyncConnection, or SQLAlchemy's asyncio classes."""
    entry = to_entry(event, limits)
    executing = write_async(tx, entry.statement)

    async def recorded() -> str:
        await executing
        return entry.name

    return recorded()


def to_entry(event: NewEvent, limits: Limits | None) -> Entry:
    """Raises a TypeError or ValueError for an event that Weir would reject."""
    if unknown := [key for key in limits or {} if key not in DEFAULT_LIMITS]:
        raise TypeError(f"Unknown limit {unknown[0]!r}. The limits are {', '.join(DEFAULT_LIMITS)}.")
    message = to_message(with_id_and_time(with_derived_key(without_copied_key(event))))
    if violations := list(violations_of(message, {**DEFAULT_LIMITS, **(limits or {})})):
        is_limit = any(each.reason != "INVALID_ATTRIBUTES" for each in violations)
        advice = " If your Weir has other limits, pass the argument limits." if is_limit else ""
        raise ValueError(" ".join(each.description for each in violations) + advice)
    if "time" not in event:
        del message.attributes["time"]
    return Entry(as_received(message).name, record_statement(message))
