"""The adapter for asyncpg. It is tested with 0.32."""

import asyncio
import sys
from contextlib import suppress
from typing import Any

from ..._libraries import is_a
from ..errors import NO_TRANSACTION
from ..loan import CLOSE_TIMEOUT, Command, Driver, Lender, Loan
from ..statements import Statement


class AsyncpgDriver(Driver):
    def is_closed(self) -> bool:
        # The pool takes a closed connection back at once, and then all its methods raise.
        with suppress(sys.modules["asyncpg"].InterfaceError):
            return bool(self.connection.is_closed())
        return True

    def is_idle(self) -> bool:
        return not (self.is_closed() or self.connection.is_in_transaction())

    def can_cancel(self) -> bool:
        return True

    async def force_close(self) -> None:
        # This part is private. The public `terminate` does nothing once `close` has begun.
        transport = getattr(self.connection, "_transport", None)
        # asyncpg cancels the statement of a task that is cancelled, but not that of a connection that it terminates.
        with suppress(Exception):
            async with asyncio.timeout(CLOSE_TIMEOUT):
                await self.connection.close()
        # asyncpg 0.30 leaves the socket open if the database does not confirm the cancellation.
        if transport is not None and not transport.is_closing():
            transport.abort()


class AsyncpgLoan(Loan):
    savepoint = "tx.transaction()"
    # A cursor is not among these. It works only inside a transaction, and until its connection returns to the pool.
    resources = (("asyncpg.prepared_stmt", "PreparedStatement"),)
    transaction: Any = None

    async def take(self, timeout: float) -> object:
        return await self.source.acquire()

    async def begin(self) -> None:
        self.driver = AsyncpgDriver(self.connection, self.threads)
        # After a plain BEGIN, the handler could not use `tx.transaction()` for a savepoint.
        self.transaction = self.connection.transaction()
        await self.transaction.start()

    async def query(self, statement: Statement, tx: Any = None) -> str:  # noqa: ANN401
        return str(await fetch_value(tx or self.connection, statement))

    async def end(self, command: Command) -> None:
        transaction, self.transaction = self.transaction, None
        if transaction is not None:
            await getattr(transaction, command)()

    async def put(self, connection: Any, *, is_clean: bool) -> None:  # noqa: ANN401
        if not is_clean:
            await AsyncpgDriver(connection, self.threads).force_close()
        await self.source.release(connection, timeout=CLOSE_TIMEOUT)


def lender_of(pool: Any) -> Lender | None:  # noqa: ANN401
    return Lender(AsyncpgLoan, pool, pool=pool, size=pool.get_max_size()) if is_a(pool, "asyncpg", "Pool") else None


def is_connection(tx: object) -> bool:
    return is_a(tx, "asyncpg", "Connection") or is_a(tx, "asyncpg.pool", "PoolConnectionProxy")


def fetch_value(connection: Any, statement: Statement) -> Any:  # noqa: ANN401
    return connection.fetchval(statement[0], *statement[1])


def write(connection: Any, statement: Statement) -> object:  # noqa: ANN401
    if not connection.is_in_transaction():
        raise TypeError(NO_TRANSACTION % "Record it inside `async with connection.transaction()`.")
    return connection.execute(statement[0], *statement[1])
