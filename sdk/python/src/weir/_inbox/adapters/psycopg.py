"""The adapter for psycopg. It is tested with 3.3, and as the driver of an ORM also with psycopg2 2.9."""

import asyncio
import os
import socket
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Self

from ..._libraries import classes, is_a
from ..errors import NO_TRANSACTION
from ..guard import Gate, InboxConnection
from ..loan import CLOSE_TIMEOUT, Command, Driver, Lender, Loan
from ..statements import Statement, for_dbapi

# libpq's statuses of a connection without a transaction, and of a transaction in which a statement has failed.
IDLE, IN_ERROR = 0, 3


class PsycopgDriver(Driver):
    """Also takes a connection of psycopg2."""

    def is_closed(self) -> bool:
        return bool(self.connection.closed)

    def is_idle(self) -> bool:
        return bool(self.connection.info.transaction_status == IDLE)

    def can_cancel(self) -> bool:
        """The older `cancel` holds the GIL, so a silent database would freeze the process.

        psycopg2 and psycopg 3.1 have no other, and `cancel_safe` falls back to it before libpq 17.
        """
        return hasattr(self.connection, "cancel_safe") and sys.modules["psycopg"].capabilities.has_cancel_safe()

    async def force_close(self) -> None:
        connection = self.connection
        if self.can_cancel():
            await self.attempt(partial(connection.cancel_safe, timeout=CLOSE_TIMEOUT))
        # libpq must not free a connection that another thread or task is waiting on. This makes that one fail first.
        with suppress(Exception), socket.socket(fileno=os.dup(connection.fileno())) as duplicate:
            duplicate.shutdown(socket.SHUT_RDWR)
        if is_a(connection, "psycopg2.extensions", "connection"):
            await self.attempt(connection.close)
        else:
            await self.attempt(partial(connection.execute, "select"))
            # `close` would return it to a pool that has the option close_returns.
            connection.pgconn.finish()

    async def attempt(self, step: Callable[[], Any]) -> None:
        with suppress(Exception):
            async with asyncio.timeout(CLOSE_TIMEOUT):
                await (step() if is_a(self.connection, "psycopg", "AsyncConnection") else self.threads.run(step))


class BaseConnection(InboxConnection):
    """psycopg commits at the end of `with connection:`. In a handler, such a block is a savepoint."""

    _weir_blocks: list[Any]

    def __init__(self, target: object, gate: Gate) -> None:
        super().__init__(target, gate)
        object.__setattr__(self, "_weir_blocks", [])

    def rollback(self) -> object:
        """It is allowed after a rollback too, so that it hides no error of the handler."""
        self._weir_gate.check()
        return self._weir_gate.guard(self._weir_target.rollback())


class PsycopgConnection(BaseConnection):
    @property
    def lock(self) -> object:
        """A cursor reads this before each statement, which is the last moment at which the gate can run its own."""
        self._weir_gate.check()
        self._weir_gate.refuse_after_rollback()
        return self._weir_target.lock

    def __enter__(self) -> Self:
        (block := self.transaction()).__enter__()
        self._weir_blocks.append(block)
        return self

    def __exit__(self, *error: object) -> object:
        return self._weir_blocks.pop().__exit__(*error)


class AsyncPsycopgConnection(BaseConnection):
    async def __aenter__(self) -> Self:
        await (block := self.transaction()).__aenter__()
        self._weir_blocks.append(block)
        return self

    def __aexit__(self, *error: object) -> object:
        return self._weir_blocks.pop().__aexit__(*error)


class AsyncPsycopgLoan(Loan):
    savepoint = "tx.transaction()"
    # `cursor.copy` and `tx.transaction` return an AsyncContextDecorator.
    resources = (("psycopg", "AsyncCursor"), ("psycopg", "AsyncCopy"), ("contextlib", "AsyncContextDecorator"))
    was_autocommit = False

    async def call(self, function: Callable[..., Any], *arguments: object) -> object:
        return await function(*arguments)

    async def take(self, timeout: float) -> object:
        return await self.source.getconn(timeout)

    async def begin(self) -> None:
        self.driver = PsycopgDriver(self.connection, self.threads)
        # psycopg then begins with the next statement, at the connection's own isolation level.
        if self.connection.autocommit:
            await self.call(self.connection.set_autocommit, False)
            self.was_autocommit = True

    def is_idle(self) -> bool:
        # psycopg also passes the gate in the middle of a statement, when a query of the gate would wait for ever.
        return self.driver is not None and self.driver.is_idle() and not self.driver.connection.lock.locked()

    def for_handler(self, gate: Gate) -> object:
        return (AsyncPsycopgConnection if self.is_async else PsycopgConnection)(self.connection, gate)

    async def query(self, statement: Statement, tx: Any = None) -> str:  # noqa: ANN401
        cursor = await raw_cursor(tx or self.connection, "AsyncRawCursor").execute(*statement)
        return str((await cursor.fetchone())[0])

    async def end(self, command: Command) -> None:
        await self.call(getattr(self.connection, command))

    async def put(self, connection: Any, *, is_clean: bool) -> None:  # noqa: ANN401
        try:
            if not is_clean:
                await PsycopgDriver(connection, self.threads).force_close()
            elif self.was_autocommit:
                await self.call(connection.set_autocommit, True)
        finally:
            await self.call(self.source.putconn, connection)


class PsycopgLoan(AsyncPsycopgLoan):
    """Makes the calls of a blocking connection in threads."""

    is_async = False

    async def call(self, function: Callable[..., Any], *arguments: object) -> object:
        return await self.threads.run(function, *arguments)

    async def take(self, timeout: float) -> object:
        return await self.take_in_thread(partial(self.source.getconn, timeout), undo=self.source.putconn)

    def query_blocking(self, statement: Statement, tx: Any = None) -> str:  # noqa: ANN401
        return str(raw_cursor(tx or self.connection, "RawCursor").execute(*statement).fetchone()[0])

    async def query(self, statement: Statement, tx: Any = None) -> str:  # noqa: ANN401
        return str(await self.call(self.query_blocking, statement, tx))


def raw_cursor(connection: object, class_name: str) -> Any:  # noqa: ANN401
    """It ignores the connection's own factories of cursors and rows."""
    psycopg = sys.modules["psycopg"]
    return getattr(psycopg, class_name)(connection, row_factory=psycopg.rows.tuple_row)


def lender_of(pool: Any) -> Lender | None:  # noqa: ANN401
    if not is_a(pool, "psycopg_pool", "ConnectionPool", "AsyncConnectionPool"):
        return None
    if not hasattr(sys.modules["psycopg"], "RawCursor"):
        raise TypeError("create_inbox needs psycopg 3.2 or newer.")
    kind = PsycopgLoan if is_a(pool, "psycopg_pool", "ConnectionPool") else AsyncPsycopgLoan
    return Lender(kind, pool, pool=pool, size=pool.max_size)


def write(connection: Any, statement: Statement) -> object:  # noqa: ANN401
    # Without autocommit, the statement itself begins a transaction.
    if connection.autocommit and connection.info.transaction_status == IDLE:
        raise TypeError(NO_TRANSACTION % "Record it inside the block of `connection.transaction()`.")
    if issubclass(connection.cursor_factory, classes("psycopg", "RawCursor", "AsyncRawCursor")):
        return connection.execute(*statement)
    return connection.execute(*for_dbapi(statement))
