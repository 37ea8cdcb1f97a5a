"""Borrows connections from the pools of psycopg and asyncpg. Neither is imported before the application has."""

import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from .._libraries import is_a
from .force_close import CLOSE_TIMEOUT, force_close
from .loan import Command, Lender, Loan
from .sessions import lend_sessions
from .statements import Statement


class AsyncpgLoan(Loan):
    transaction: Any = None

    def is_closed(self) -> bool:
        # The pool takes a closed connection back at once, and then all its methods raise.
        with suppress(sys.modules["asyncpg"].InterfaceError):
            return bool(self.connection.is_closed())
        return True

    async def take(self, timeout: float) -> object:
        return await self.source.acquire()

    async def begin(self) -> None:
        # After a plain BEGIN, the handler could not use `tx.transaction()` for a savepoint.
        self.transaction = self.connection.transaction()
        await self.transaction.start()

    async def query(self, statement: Statement, tx: Any = None) -> str:  # noqa: ANN401
        return str(await (tx or self.connection).fetchval(statement[0], *statement[1]))

    async def end(self, command: Command) -> None:
        transaction, self.transaction = self.transaction, None
        if transaction is not None:
            await getattr(transaction, command)()

    async def put(self, connection: Any, *, is_clean: bool) -> None:  # noqa: ANN401
        if not is_clean:
            await force_close(connection, self.threads)
        await self.source.release(connection, timeout=CLOSE_TIMEOUT)


class AsyncPsycopgLoan(Loan):
    was_autocommit = False

    def is_closed(self) -> bool:
        return bool(self.connection.closed)

    def can_cancel(self) -> bool:
        return bool(sys.modules["psycopg"].capabilities.has_cancel_safe())

    async def call(self, function: Callable[..., Any], *arguments: object) -> object:
        return await function(*arguments)

    async def take(self, timeout: float) -> object:
        return await self.source.getconn(timeout)

    async def begin(self) -> None:
        # psycopg then begins with the next statement, at the connection's own isolation level.
        if self.connection.autocommit:
            await self.call(self.connection.set_autocommit, False)
            self.was_autocommit = True

    async def query(self, statement: Statement, tx: Any = None) -> str:  # noqa: ANN401
        cursor = await raw_cursor(tx or self.connection, "AsyncRawCursor").execute(*statement)
        return str((await cursor.fetchone())[0])

    async def end(self, command: Command) -> None:
        await self.call(getattr(self.connection, command))

    async def put(self, connection: Any, *, is_clean: bool) -> None:  # noqa: ANN401
        try:
            if not is_clean:
                await force_close(connection, self.threads)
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


def lender_of(pool: Any) -> Lender:  # noqa: ANN401
    """Raises a TypeError for what `create_inbox` cannot use."""
    if is_a(pool, "sqlalchemy.orm", "sessionmaker") or is_a(pool, "sqlalchemy.ext.asyncio", "async_sessionmaker"):
        return lend_sessions(pool)
    if is_a(pool, "asyncpg", "Pool"):
        return Lender(AsyncpgLoan, pool, pool=pool, size=pool.get_max_size())
    if type(pool).__module__.startswith("sqlalchemy."):
        raise TypeError(
            f"Pass a sessionmaker or async_sessionmaker to create_inbox, not this {type(pool).__name__}. "
            "The inbox opens a session for each call of the handler."
        )
    if not is_a(pool, "psycopg_pool", "ConnectionPool", "AsyncConnectionPool"):
        raise TypeError(
            "create_inbox needs a pool of psycopg_pool or asyncpg, or SQLAlchemy's sessionmaker or async_sessionmaker, "
            f"not {type(pool).__module__}.{type(pool).__name__}. With Django, call weir.django.create_inbox."
        )
    if not hasattr(sys.modules["psycopg"], "RawCursor"):
        raise TypeError("create_inbox needs psycopg 3.2 or newer.")
    kind = PsycopgLoan if is_a(pool, "psycopg_pool", "ConnectionPool") else AsyncPsycopgLoan
    return Lender(kind, pool, pool=pool, size=pool.max_size)
