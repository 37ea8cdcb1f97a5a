"""Borrows connections from an engine of SQLAlchemy, each with a session for the handler."""

import inspect
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial
from typing import Any

from .._deliveries.threads import DaemonThreads
from .._libraries import is_a
from .._log import Log
from .force_close import can_cancel, force_close
from .guard import Gate
from .loan import Command, Lender, Loan
from .statements import Statement, for_sqlalchemy

DRIVERS = ("psycopg", "psycopg2", "asyncpg")
AUTOCOMMIT = "The inbox needs transactions. Give its sessionmaker an engine whose isolation level is not AUTOCOMMIT."
UNKNOWN_POOL_SIZE = (
    "The inbox cannot read the pool's size with this version of SQLAlchemy, so it may take every connection. "
    "Keep the total concurrency of the pool's consumers below pool_size + max_overflow, and upgrade weir-sdk."
)


class SessionLoan(Loan):
    """The session is bound to the loan's connection, so that it cannot return that to the pool."""

    is_async, can_roll_back_under_handler = False, False
    driver: Any = None
    """The driver's own connection."""

    def __init__(self, lender: Lender, threads: DaemonThreads) -> None:
        super().__init__(lender, threads)
        self.tx: Any = None
        self.session: Any = None
        """`tx`, or the blocking session inside it."""

    async def call(self, function: Callable[..., object], *arguments: object) -> object:
        return await self.threads.run(function, *arguments)

    def is_closed(self) -> bool:
        return self.driver is not None and is_closed(self.driver)

    def can_cancel(self) -> bool:
        return can_cancel(self.driver)

    async def take(self, timeout: float) -> object:
        # With this option, a closed session cannot be used again.
        self.tx = self.source(close_resets_only=False)
        self.session = getattr(self.tx, "sync_session", self.tx)
        return await self.connect(self.session.bind)

    async def connect(self, engine: Any) -> object:  # noqa: ANN401
        return await self.take_in_thread(engine.connect, undo=lambda connection: connection.close())

    async def begin(self) -> None:
        self.driver = self.connection.connection.driver_connection
        if getattr(self.connection.connection.dbapi_connection, "autocommit", None) is True:
            raise TypeError(AUTOCOMMIT)
        self.session.bind = self.connection
        self.session.begin()
        await self.call(self.session.connection, {"bind": self.connection})

    def for_handler(self, gate: Gate) -> object:
        def begin(nested: bool = True) -> object:
            return type(session).begin(session, nested=True)

        def check_query(_connection: object, _cursor: object, sql: str, values: object, *_: object) -> None:
            gate.check_query(sql, values)

        # Handlers commit and begin out of habit. A real commit would split their work from the rest of the transaction.
        session = self.session
        session.commit, session.begin = session.flush, begin
        sys.modules["sqlalchemy"].event.listen(self.connection, "before_cursor_execute", check_query)
        return self.tx

    async def flush(self) -> None:
        def flush() -> None:
            # After a failed flush, only this raises, and says why the transaction was rolled back.
            if not self.session.is_active:
                self.session.connection()
            self.session.flush()

        await self.call(flush)

    def query_blocking(self, statement: Statement, tx: Any = None) -> str:  # noqa: ANN401
        # A session begins its savepoints only when it is next used, so a handler's statement must go through it.
        connection = self.connection if tx is None else self.session.connection()
        return str(connection.scalar(*for_sqlalchemy(statement)))

    async def query(self, statement: Statement, tx: Any = None) -> str:  # noqa: ANN401
        return str(await self.call(self.query_blocking, statement, tx))

    async def end(self, command: Command) -> None:
        def end() -> None:
            if command == "commit":
                type(self.session).commit(self.session)
            else:
                # It refuses after a commit whose listener has raised.
                with suppress(sys.modules["sqlalchemy"].exc.InvalidRequestError):
                    self.session.rollback()
            self.session.close()
            getattr(connection, command)()

        connection = self.connection
        await self.call(end)

    async def put(self, connection: Any, *, is_clean: bool) -> None:  # noqa: ANN401
        def close() -> None:
            if not (is_clean or connection.closed):
                connection.invalidate()
            connection.close()
            self.session.close()

        try:
            if not (is_clean or connection.closed or connection.invalidated):
                driver = connection.connection.driver_connection
                # This frees its place in the pool before the handler's thread fails, and tries to do the same.
                await self.call(connection.detach)
                await force_close(driver, self.threads)
        finally:
            await self.call(close)


class AsyncSessionLoan(SessionLoan):
    """Makes the same calls as the blocking loan, in SQLAlchemy's greenlets instead of threads."""

    is_async = True

    async def call(self, function: Callable[..., object], *arguments: object) -> object:
        # A subclass may override `run_sync`, and the handler's session has it behind the gate.
        run_sync = sys.modules["sqlalchemy.ext.asyncio"].AsyncSession.run_sync
        return await run_sync(self.tx, lambda _: function(*arguments))

    async def connect(self, engine: Any) -> object:  # noqa: ANN401
        return await self.call(engine.connect)

    def for_handler(self, gate: Gate) -> object:
        # Unlike a proxy, this keeps the session the same object that its entities refer to.
        for name in coroutine_methods(self.tx.__class__):
            setattr(self.tx, name, partial(gate.call, getattr(self.tx, name)))
        return super().for_handler(gate)


@cache
def coroutine_methods(kind: type) -> list[str]:
    """Those that do a handler's work."""
    names = [name for name, _ in inspect.getmembers(kind, inspect.iscoroutinefunction)]
    return [name for name in names if not name.startswith("_") and name not in ("close", "aclose")]


def is_closed(driver: Any) -> bool:  # noqa: ANN401
    return bool(driver.is_closed() if is_a(driver, "asyncpg", "Connection") else driver.closed)


def lend_sessions(factory: Any) -> Lender:  # noqa: ANN401
    """Raises a TypeError if the factory's sessions cannot have transactions of their own in PostgreSQL."""
    if "close_resets_only" not in inspect.signature(sys.modules["sqlalchemy.orm"].Session).parameters:
        raise TypeError("create_inbox needs SQLAlchemy 2.0.22 or newer.")
    bind = factory.kw.get("bind")
    engine: Any = getattr(bind, "sync_engine", bind)
    if is_a(bind, "sqlalchemy.ext.asyncio", "AsyncConnection") or not is_a(engine, "sqlalchemy", "Engine"):
        raise TypeError("create_inbox needs a session factory that is bound to an engine, as in sessionmaker(engine).")
    if engine.dialect.name != "postgresql" or engine.dialect.driver not in DRIVERS:
        raise TypeError(f"create_inbox needs PostgreSQL with one of {', '.join(DRIVERS)}, not {engine.url.drivername}.")
    is_async = is_a(factory, "sqlalchemy.ext.asyncio", "async_sessionmaker")
    if is_async != engine.dialect.is_async:
        raise TypeError("Use async_sessionmaker with create_async_engine, and sessionmaker with create_engine.")
    pool, size = engine.pool, 0
    if is_a(pool, "sqlalchemy.pool", "StaticPool", "SingletonThreadPool"):
        raise TypeError(f"A {type(pool).__name__} would give several handlers one connection. Use the default pool.")
    # SQLAlchemy has no public way to read max_overflow. It is -1 for a pool without a limit.
    if is_a(pool, "sqlalchemy.pool", "QueuePool") and not hasattr(pool, "_max_overflow"):
        Log(None).warn(UNKNOWN_POOL_SIZE)
    elif (overflow := getattr(pool, "_max_overflow", -1)) >= 0:
        size = pool.size() + overflow
    return Lender(AsyncSessionLoan if is_async else SessionLoan, factory, pool=pool, size=size)
