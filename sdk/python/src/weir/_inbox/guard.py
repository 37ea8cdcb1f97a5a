"""Keeps a handler from using its connection after its call has ended, when another handler may have it."""

import inspect
from collections.abc import Callable, Coroutine
from functools import partial
from types import MethodType
from typing import Any, TypeVar

from .errors import InboxError, marked_twice

T = TypeVar("T")

ENDED = (
    "The handler used tx or record after its call had ended. "
    "Wait for all of its work before it returns, and do not keep either for later."
)


class Gate:
    """Watches the uses of one transaction."""

    def __init__(self, name: str) -> None:
        self.name, self.is_open = name, True
        self.failure: BaseException | None = None
        """Why the transaction must not commit."""
        self.unfinished = 0
        self.on_lost_work: Callable[[InboxError], None] | None = None
        """It is set once it is too late to roll back."""

    def check(self) -> None:
        if not self.is_open:
            error = InboxError("TRANSACTION_ENDED", ENDED)
            self.failure = self.failure or error
            if self.on_lost_work is not None:
                self.on_lost_work(error)
            raise error

    def close(self) -> None:
        self.is_open = False
        if self.unfinished:
            message = "The handler returned before a call of tx or record had finished. Await each of them."
            self.failure = self.failure or InboxError("NOT_COMMITTED", message)

    def track(self, coroutine: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
        """A coroutine that nobody awaits never runs, so its event would be marked without the work."""

        async def tracked() -> T:
            try:
                self.check()
                return await coroutine
            finally:
                coroutine.close()
                self.unfinished -= 1

        self.unfinished += 1
        return tracked()

    def call(self, method: Callable[..., object], /, *arguments: object, **options: object) -> object:
        self.check()
        # A handler that has moved to the option inbox may still call the SQL function.
        query = arguments[0] if arguments and isinstance(arguments[0], str) else ""
        if "mark_handled" in query and (f"'{self.name}'" in query or repr(self.name) in repr(arguments[1:])):
            raise marked_twice(self.name)
        result = method(*arguments, **options)
        return self.track(result) if inspect.iscoroutine(result) else result


class InboxConnection:
    """A handler's `tx`. It acts as the connection until its gate closes."""

    __slots__ = ("_weir_connection", "_weir_gate")

    def __init__(self, connection: object, gate: Gate) -> None:
        object.__setattr__(self, "_weir_connection", connection)
        object.__setattr__(self, "_weir_gate", gate)

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        """Libraries that take a connection check it with isinstance."""
        return type(self._weir_connection)

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401
        self._weir_gate.check()
        value = getattr(self._weir_connection, name)
        if not (inspect.ismethod(value) and value.__self__ is self._weir_connection):
            return value
        # With this object as their `self`, psycopg's methods make cursors that pass the gate too. asyncpg's own
        # cursors and statements stop working when their connection returns to the pool.
        return partial(self._weir_gate.call, MethodType(value.__func__, self))

    def __setattr__(self, name: str, value: object) -> None:
        self._weir_gate.check()
        setattr(self._weir_connection, name, value)
