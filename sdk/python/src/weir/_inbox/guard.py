"""Keeps a handler from using its connection after its call has ended, when another handler may have it."""

import asyncio
import inspect
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from types import MethodType
from typing import Any, ClassVar, Protocol, cast

from .._libraries import is_a
from .errors import InboxError, rolled_back_by_handler
from .statements import Statement

ENDED = (
    "The handler used tx or record after its call had ended. "
    "Wait for all of its work before it returns, and do not keep either for later."
)


class Watched(Protocol):
    """What a gate needs of a `Loan`."""

    is_async: ClassVar[bool]
    savepoint: ClassVar[str]
    resources: ClassVar[Sequence[tuple[str, str]]]

    def is_idle(self) -> bool: ...
    def query_blocking(self, statement: Statement) -> str: ...
    async def query(self, statement: Statement) -> str: ...


class Gate:
    """Watches the uses of one transaction."""

    def __init__(self) -> None:
        self.is_open = True
        self.failure: BaseException | None = None
        """Why the transaction must not commit."""
        self.unfinished: list[str] = []
        """The name of each coroutine that has not ended."""
        self.running: set[asyncio.Event] = set()
        """An event for each coroutine that has passed the gate, which is set when the coroutine ends."""
        self.on_lost_work: Callable[[InboxError], None] | None = None
        """It is set once it is too late to roll back."""
        self.loan: Watched | None = None
        self.status_statement: Statement | None = None
        """It is set with `loan`, and used once, if the handler ends the transaction itself."""
        self.rollback_error: InboxError | None = None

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
            message = (
                f"The handler did not await {self.unfinished[0]}(). "
                "Await each call of tx, of a cursor, of delivery.record and of weir.record_async."
            )
            self.failure = self.failure or InboxError("NOT_COMMITTED", message)

    def track[T](self, coroutine: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
        """A coroutine that nobody awaits never runs, so its event would be marked without the work."""

        async def tracked() -> T:
            self.running.add(ended := asyncio.Event())
            try:
                self.check()
                if name != "rollback":
                    await self.refuse_after_rollback_async()
                    self.check()
                return cast(T, self.guard(await coroutine))
            finally:
                coroutine.close()
                self.unfinished.remove(name)
                self.running.remove(ended)
                ended.set()

        name = getattr(coroutine, "__name__", "a coroutine")
        self.unfinished.append(name)
        return tracked()

    def call(self, method: Callable[..., object], /, *arguments: object, **options: object) -> object:
        self.check()
        # A library calls its private methods in the middle of a statement.
        if self.loan is not None and not self.loan.is_async and not getattr(method, "__name__", "").startswith("_"):
            self.refuse_after_rollback()
        return self.guard(method(*arguments, **options))

    def refuse_after_rollback(self) -> None:
        """After its own commit, a handler may go on, because its event is marked and will not come again."""
        if self.loan is not None and self.status_statement is not None and self.loan.is_idle():
            statement, self.status_statement = self.status_statement, None
            self.note_status(self.loan, self.loan.query_blocking(statement))
        if self.rollback_error is not None:
            raise self.rollback_error

    async def refuse_after_rollback_async(self) -> None:
        if self.loan is not None and self.status_statement is not None and self.loan.is_idle():
            statement, self.status_statement = self.status_statement, None
            self.note_status(self.loan, await self.loan.query(statement))
        if self.rollback_error is not None:
            raise self.rollback_error

    def note_status(self, loan: Watched, status: str) -> None:
        if status != "committed":
            self.rollback_error = rolled_back_by_handler(loan.savepoint)
            self.failure = self.failure or self.rollback_error

    def guard(self, result: object) -> object:
        """Puts coroutines and the loan's resources behind the gate. Returns anything else, such as rows, unchanged."""
        if inspect.iscoroutine(result):
            return self.track(result)
        # Tracing libraries wrap cursors in proxies, which only isinstance sees through.
        is_resource = self.loan is not None and any(is_a(result, *each) for each in self.loan.resources)
        return InboxResource(result, self) if is_resource and not isinstance(result, Proxy) else result


class Proxy:
    """Stands in for an object of the database library."""

    __slots__ = ("__weakref__", "_weir_gate", "_weir_target")
    _weir_gate: Gate
    _weir_target: Any

    def __init__(self, target: object, gate: Gate) -> None:
        object.__setattr__(self, "_weir_target", target)
        object.__setattr__(self, "_weir_gate", gate)

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        """Libraries that take a connection or a cursor check it with isinstance."""
        return type(self._weir_target)

    def __setattr__(self, name: str, value: object) -> None:
        self._weir_gate.check()
        setattr(self._weir_target, name, value)


class InboxConnection(Proxy):
    """A handler's `tx`. It acts as the connection until its gate closes."""

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401
        self._weir_gate.check()
        value = getattr(self._weir_target, name)
        if not (inspect.ismethod(value) and value.__self__ is self._weir_target):
            return value
        # With this object as their `self`, the methods make cursors that pass the gate too.
        return partial(self._weir_gate.call, MethodType(value.__func__, self))


class InboxResource(Proxy):
    """An asynchronous cursor, COPY or prepared statement of `tx`. Its calls pass the gate, unless they close it."""

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401
        value = getattr(self._weir_target, name)
        return partial(self._weir_gate.call, value) if inspect.ismethod(value) and name != "close" else value

    def __aenter__(self) -> object:
        return self._weir_gate.call(self._weir_target.__aenter__)

    def __aexit__(self, *error: object) -> object:
        return self._weir_target.__aexit__(*error)

    def __aiter__(self) -> object:
        return aiter(self._weir_target)

    def __anext__(self) -> object:
        return anext(self._weir_target)

    def __call__(self, function: object) -> object:
        """A context manager may also be a decorator."""
        return self._weir_target(function)
