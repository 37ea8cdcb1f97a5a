"""Borrows connections from the pools of psycopg and asyncpg. Neither is imported before the application has."""

import asyncio
import os
import socket
import sys
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, ClassVar, Literal
from weakref import WeakValueDictionary

from .._deliveries.threads import DaemonThreads
from .statements import Statement

# In seconds. It is for each step of closing a connection by force.
CLOSE_TIMEOUT = 1


class Loan(ABC):
    """The use of one connection for one transaction."""

    is_async: ClassVar[bool] = True
    connection: Any = None
    has_permit, has_ended = False, False

    def __init__(self, lender: "Lender", threads: DaemonThreads) -> None:
        self.pool, self.permits, self.threads = lender.pool, lender.permits, threads

    async def borrow(self, timeout: float) -> None:
        """To end the wait, call `give_back` and cancel it. `timeout` only ends what cannot be cancelled."""
        await self.take_permit(timeout)
        self.has_permit = True
        self.connection = await self.take(timeout)
        # psycopg's pool can swallow a cancellation while it checks a connection.
        if self.has_ended:
            await self.give_back(is_clean=True)
            raise asyncio.CancelledError

    async def take_permit(self, timeout: float) -> None:
        await self.permits.acquire()

    async def give_back(self, *, is_clean: bool) -> None:
        """Frees the permit. Closes the connection unless it is clean, and then also cancels its statement."""
        connection, self.connection, self.has_ended = self.connection, None, True
        try:
            if connection is not None:
                # The transaction is over either way, and the pool replaces a connection that is broken.
                with suppress(Exception):
                    await self.put(connection, is_clean=is_clean)
        finally:
            if self.has_permit:
                self.has_permit = False
                self.permits.release()

    @abstractmethod
    def is_closed(self) -> bool: ...
    @abstractmethod
    async def take(self, timeout: float) -> object: ...
    @abstractmethod
    async def begin(self) -> None: ...
    @abstractmethod
    async def query(self, statement: Statement, tx: Any = None) -> str:  # noqa: ANN401
        """Runs it through a handler's `tx` if that is given."""

    @abstractmethod
    async def end(self, command: Literal["commit", "rollback"]) -> None: ...
    @abstractmethod
    async def put(self, connection: Any, *, is_clean: bool) -> None: ...  # noqa: ANN401


class AsyncpgLoan(Loan):
    transaction: Any = None

    def is_closed(self) -> bool:
        # The pool takes a closed connection back at once, and then all its methods raise.
        with suppress(sys.modules["asyncpg"].InterfaceError):
            return bool(self.connection.is_closed())
        return True

    async def take(self, timeout: float) -> object:
        return await self.pool.acquire()

    async def begin(self) -> None:
        # After a plain BEGIN, the handler could not use `tx.transaction()` for a savepoint.
        self.transaction = self.connection.transaction()
        await self.transaction.start()

    async def query(self, statement: Statement, tx: Any = None) -> str:  # noqa: ANN401
        return str(await (tx or self.connection).fetchval(statement[0], *statement[1]))

    async def end(self, command: Literal["commit", "rollback"]) -> None:
        transaction, self.transaction = self.transaction, None
        if transaction is not None:
            await getattr(transaction, command)()

    async def put(self, connection: Any, *, is_clean: bool) -> None:  # noqa: ANN401
        if not is_clean:
            transport = getattr(connection, "_transport", None)
            # asyncpg cancels the statement of a task that is cancelled, but not that of a connection that it closes.
            with suppress(Exception):
                async with asyncio.timeout(CLOSE_TIMEOUT):
                    await connection.close()
            # asyncpg 0.30 leaves the socket open if the database does not confirm the cancellation.
            if transport is not None and not transport.is_closing():
                transport.abort()
        await self.pool.release(connection, timeout=CLOSE_TIMEOUT)


class AsyncPsycopgLoan(Loan):
    was_autocommit = False

    def is_closed(self) -> bool:
        return bool(self.connection.closed)

    async def call(self, function: Callable[..., Any], *arguments: object) -> object:
        return await function(*arguments)

    async def take(self, timeout: float) -> object:
        return await self.pool.getconn(timeout)

    async def begin(self) -> None:
        # psycopg then begins with the next statement, at the connection's own isolation level.
        if self.connection.autocommit:
            await self.call(self.connection.set_autocommit, False)
            self.was_autocommit = True

    async def query(self, statement: Statement, tx: Any = None) -> str:  # noqa: ANN401
        cursor = await raw_cursor(tx or self.connection, "AsyncRawCursor").execute(*statement)
        return str((await cursor.fetchone())[0])

    async def end(self, command: Literal["commit", "rollback"]) -> None:
        await self.call(getattr(self.connection, command))

    async def put(self, connection: Any, *, is_clean: bool) -> None:  # noqa: ANN401
        try:
            if not is_clean:
                await self.close(connection)
            elif self.was_autocommit:
                await self.call(connection.set_autocommit, True)
        finally:
            await self.call(self.pool.putconn, connection)

    async def close(self, connection: Any) -> None:  # noqa: ANN401
        with suppress(Exception):
            async with asyncio.timeout(CLOSE_TIMEOUT):
                await self.call(partial(connection.cancel_safe, timeout=CLOSE_TIMEOUT))
        # libpq must not free a connection that another thread or task is waiting on. This makes that one fail first.
        with suppress(Exception):
            with socket.socket(fileno=os.dup(connection.fileno())) as duplicate:
                duplicate.shutdown(socket.SHUT_RDWR)
            async with asyncio.timeout(CLOSE_TIMEOUT):
                await self.call(connection.execute, "select")
        # `close` would return it to a pool that has the option close_returns.
        connection.pgconn.finish()


class PsycopgLoan(AsyncPsycopgLoan):
    """Makes the calls of a blocking connection in threads."""

    is_async = False

    async def call(self, function: Callable[..., Any], *arguments: object) -> object:
        return await self.threads.run(function, *arguments)

    async def take_permit(self, timeout: float) -> None:
        def acquire() -> None:
            if not self.permits.acquire(timeout=timeout):
                raise TimeoutError

        if not self.permits.acquire(blocking=False):
            await self.wait_for(acquire, undo=lambda _: self.permits.release())

    async def take(self, timeout: float) -> object:
        return await self.wait_for(partial(self.pool.getconn, timeout), undo=self.pool.putconn)

    async def wait_for(self, acquire: Callable[[], object], undo: Callable[[object], object]) -> object:
        """A thread cannot be cancelled, so `undo` gets a result that comes too late."""
        waiting = self.threads.submit(acquire)
        try:
            return await asyncio.wrap_future(waiting)
        except asyncio.CancelledError:
            waiting.add_done_callback(lambda _: waiting.exception() or undo(waiting.result()))
            raise

    async def query(self, statement: Statement, tx: Any = None) -> str:  # noqa: ANN401
        return str(await self.call(query_blocking, tx or self.connection, statement))


def query_blocking(connection: object, statement: Statement) -> str:
    return str(raw_cursor(connection, "RawCursor").execute(*statement).fetchone()[0])


def raw_cursor(connection: object, class_name: str) -> Any:  # noqa: ANN401
    """It ignores the connection's own factories of cursors and rows."""
    psycopg = sys.modules["psycopg"]
    return getattr(psycopg, class_name)(connection, row_factory=psycopg.rows.tuple_row)


LOANS: dict[tuple[str, str], type[Loan]] = {
    ("psycopg_pool", "ConnectionPool"): PsycopgLoan,
    ("psycopg_pool", "AsyncConnectionPool"): AsyncPsycopgLoan,
    ("asyncpg", "Pool"): AsyncpgLoan,
}


class Lender:
    """Lends all but one of a pool's connections. Handlers that also query the pool would otherwise wait for ever."""

    def __init__(self, pool: Any) -> None:  # noqa: ANN401
        kinds = [
            kind
            for (module, name), kind in LOANS.items()
            if isinstance(pool, getattr(sys.modules.get(module), name, ()))
        ]
        if not kinds:
            raise TypeError(
                "create_inbox needs a pool of psycopg_pool or asyncpg, "
                f"not {type(pool).__module__}.{type(pool).__name__}. "
                "With Django or SQLAlchemy, call mark_all_handled in your own transaction instead."
            )
        self.pool, self.kind = pool, kinds[0]
        if self.kind is not AsyncpgLoan and not hasattr(sys.modules["psycopg"], "RawCursor"):
            raise TypeError("create_inbox needs psycopg 3.2 or newer.")
        size = pool.get_max_size() if self.kind is AsyncpgLoan else pool.max_size
        # A NullConnectionPool without a limit has the size 0.
        self.limit: int = max(size - 1, 1) if size else sys.maxsize
        self.permits: Any = (asyncio.Semaphore if self.kind.is_async else threading.Semaphore)(self.limit)


# By the id of the pool, so that its inboxes share the limit. A pool of asyncpg cannot be a weak key.
lenders = WeakValueDictionary[int, Lender]()


def lender_of(pool: object) -> Lender:
    return lenders.setdefault(id(pool), Lender(pool))
