"""What the inbox needs of each database library. The adapters implement it."""

import asyncio
import sys
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import suppress
from contextvars import Context
from typing import Any, ClassVar, Literal

from .._deliveries.threads import DaemonThreads
from .guard import Gate, InboxConnection
from .permits import permits_of
from .statements import Statement

type Command = Literal["commit", "rollback"]

# In seconds. It is for each step of closing a connection.
CLOSE_TIMEOUT = 1


class Driver(ABC):
    """A connection of a database driver, which may be behind an ORM."""

    def __init__(self, connection: Any, threads: DaemonThreads) -> None:  # noqa: ANN401
        self.connection, self.threads = connection, threads

    @abstractmethod
    def is_closed(self) -> bool: ...
    @abstractmethod
    def is_idle(self) -> bool:
        """Whether it is open, and has no transaction."""

    @abstractmethod
    def can_cancel(self) -> bool: ...
    @abstractmethod
    async def force_close(self) -> None:
        """Closes it although a handler may be using it, and whether or not the database answers.

        It also cancels the running statement, if `can_cancel`.
        """


class Lender:
    """Lends all but one of a pool's connections. Handlers that also query the pool would otherwise wait for ever."""

    def __init__(self, kind: type[Loan], source: object, *, pool: object, size: int) -> None:
        """`source` is what a loan takes its connection from. A `size` of 0 means that the pool has no limit."""
        self.kind, self.source = kind, source
        self.permits = permits_of(pool, max(size - 1, 1) if size else sys.maxsize)

    def close_idle(self) -> None:
        """Closes the connections that it keeps between loans, if any."""


class Loan(ABC):
    """The use of one connection for one transaction."""

    is_async: ClassVar[bool] = True
    can_roll_back_under_handler: ClassVar[bool] = True
    """False if a handler that is still running could go on outside the transaction."""
    savepoint: ClassVar[str]
    """How a handler makes a savepoint, for error messages."""
    resources: ClassVar[Sequence[tuple[str, str]]] = ()
    """The module and the class of each result of `tx` that can write through coroutines of its own."""
    connection: Any = None
    driver: Driver | None = None
    """`begin` sets it."""
    handlers_context: Context | None = None
    """The context variables as the handler has left them."""
    has_ended = False
    callbacks: Sequence[tuple[Callable[[], object], bool]] = ()
    """The blocking functions that the handler wants to be called after the commit, and whether each may fail."""

    def __init__(self, lender: Lender, threads: DaemonThreads) -> None:
        self.lender, self.threads = lender, threads
        self.source: Any = lender.source

    async def borrow(self, timeout: float) -> None:
        """To end the wait, call `give_back` and cancel it. `timeout` only ends what cannot be cancelled."""
        self.connection = await self.take(timeout)
        # A pool can swallow a cancellation while it checks a connection.
        if self.has_ended:
            await self.give_back(is_clean=True)
            raise asyncio.CancelledError

    async def give_back(self, *, is_clean: bool) -> None:
        """Closes the connection unless it is clean, and then also cancels its statement if it can."""
        connection, self.connection, self.has_ended = self.connection, None, True
        if connection is not None:
            # The transaction is over either way, and the pool replaces a connection that is broken.
            with suppress(Exception):
                await self.put(connection, is_clean=is_clean)

    async def take_in_thread(self, take: Callable[[], object], undo: Callable[[Any], object]) -> object:
        """A thread cannot be cancelled, so `undo` gets a result that comes too late."""
        taking = self.threads.submit(take)
        try:
            return await asyncio.wrap_future(taking)
        except asyncio.CancelledError:
            taking.add_done_callback(lambda _: taking.exception() or undo(taking.result()))
            raise

    def can_cancel(self) -> bool:
        """Whether `give_back` can cancel a running statement."""
        return self.driver is None or self.driver.can_cancel()

    def is_closed(self) -> bool:
        return self.driver is not None and self.driver.is_closed()

    def is_idle(self) -> bool:
        return self.driver is not None and self.driver.is_idle()

    def in_handlers_context(self, function: Callable[..., object], *arguments: object) -> object:
        """Hooks that run after the handler may read what it has set, such as the current user or language."""
        context = self.handlers_context
        return function(*arguments) if context is None else context.copy().run(function, *arguments)

    def for_handler(self, gate: Gate) -> object:
        """Returns the handler's `tx`."""
        return InboxConnection(self.connection, gate)

    def call_handler(self, handler: Callable[[], object]) -> object:
        """Runs in the thread of a blocking handler."""
        return handler()

    async def flush(self) -> None:  # noqa: B027
        """Writes what the handler has left in the library's memory."""

    def query_blocking(self, statement: Statement, tx: Any = None) -> str:  # noqa: ANN401
        """Like `query`, for a handler's thread."""
        raise NotImplementedError

    @abstractmethod
    async def take(self, timeout: float) -> object: ...
    @abstractmethod
    async def begin(self) -> None: ...
    @abstractmethod
    async def query(self, statement: Statement, tx: Any = None) -> str:  # noqa: ANN401
        """Runs it through a handler's `tx` if that is given."""

    @abstractmethod
    async def end(self, command: Command) -> None: ...
    @abstractmethod
    async def put(self, connection: Any, *, is_clean: bool) -> None: ...  # noqa: ANN401
