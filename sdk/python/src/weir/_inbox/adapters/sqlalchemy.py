"""The adapter for SQLAlchemy. It is tested with 2.0 and 2.1, each on psycopg, psycopg2 and asyncpg."""

import inspect
import re
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial
from typing import Any

from ..._libraries import is_a
from ..errors import NO_TRANSACTION
from ..guard import Gate
from ..loan import Command, Driver, Lender, Loan
from ..statements import Statement
from .asyncpg import AsyncpgDriver
from .psycopg import PsycopgDriver
from .sqlalchemy_session import SingleCommit, muted, replaced
from .sqlalchemy_writes import OWN_STATEMENT, UncommittedWrites

ASYNCIO = "sqlalchemy.ext.asyncio"
DRIVERS: dict[str, type[Driver]] = {"psycopg": PsycopgDriver, "psycopg2": PsycopgDriver, "asyncpg": AsyncpgDriver}
AFTER_FAILURE = "sqlalchemy.exc", "PendingRollbackError"

AUTOCOMMIT = "The inbox needs transactions. Give its sessionmaker an engine whose isolation level is not AUTOCOMMIT."
SCOPED_SESSION = (
    "Pass this scoped session's session_factory to create_inbox, and call its registry.set(delivery.tx) in the "
    "handler. With Flask-SQLAlchemy, first call db.session.configure(bind=db.engine), and let the handler open "
    "its own app.app_context()."
)


class SessionLoan(Loan):
    """The session is bound to the loan's connection, so that it cannot return that to the pool."""

    is_async, can_roll_back_under_handler = False, False
    savepoint = "begin_nested()"
    tx: Any = None
    session: Any = None
    """`tx`, or the blocking session inside it."""
    single_commit: SingleCommit | None = None
    """It is set while the session is a handler's."""

    async def call(self, function: Callable[..., object], *arguments: object) -> object:
        return await self.threads.run(self.in_handlers_context, function, *arguments)

    async def take(self, timeout: float) -> object:
        # With this option, a closed session cannot be used again.
        self.tx = self.source(close_resets_only=False)
        self.session = getattr(self.tx, "sync_session", self.tx)
        return await self.connect(self.session.bind)

    async def connect(self, engine: Any) -> object:  # noqa: ANN401
        return await self.take_in_thread(engine.connect, undo=lambda connection: connection.close())

    def driver_of(self, connection: Any) -> Driver:  # noqa: ANN401
        return DRIVERS[connection.dialect.driver](connection.connection.driver_connection, self.threads)

    async def begin(self) -> None:
        self.driver = self.driver_of(self.connection)
        if is_autocommit(self.connection):
            raise TypeError(AUTOCOMMIT)
        self.session.bind = self.connection
        self.session.begin()
        await self.call(connection_of, self.session)

    def for_handler(self, gate: Gate) -> object:
        def check_query(context: object, **_: object) -> None:
            if self.single_commit is not None:
                gate.refuse_after_rollback()
                writes.note(context)

        writes = UncommittedWrites(self.query_blocking)
        self.single_commit = SingleCommit(self.session, gate, writes, is_async=self.is_async)
        sys.modules["sqlalchemy"].event.listen(self.connection, "before_cursor_execute", check_query, named=True)
        return self.tx

    async def flush(self) -> None:
        def flush() -> None:
            # After a failed flush, only this raises, and says why the transaction was rolled back.
            if not self.session.is_active:
                connection_of(self.session)
            # Otherwise the handler has rolled back or closed the session, which the inbox finds out next.
            if self.single_commit is not None and self.session.in_transaction():
                self.single_commit.prepare()

        await self.call(flush)

    def query_blocking(self, statement: Statement, tx: Any = None) -> str:  # noqa: ANN401
        # A session begins its savepoints only when it is next used, so a handler's statement must go through it.
        return str(fetch_value(self.connection if tx is None else self.session, statement))

    async def query(self, statement: Statement, tx: Any = None) -> str:  # noqa: ANN401
        return str(await self.call(self.query_blocking, statement, tx))

    async def end(self, command: Command) -> None:
        def end() -> None:
            if command == "commit":
                with muted(self.session, *already_run):
                    type(self.session).commit(self.session)
            else:
                # It refuses after a commit whose listener has raised.
                with suppress(sys.modules["sqlalchemy"].exc.InvalidRequestError):
                    self.session.rollback()
            type(self.session).close(self.session)
            getattr(connection, command)()

        already_run = ["before_commit"] if self.single_commit else []
        connection, self.single_commit = self.connection, None
        await self.call(end)

    async def put(self, connection: Any, *, is_clean: bool) -> None:  # noqa: ANN401
        def close() -> None:
            if not (is_clean or connection.closed):
                connection.invalidate()
            connection.close()
            type(self.session).close(self.session)

        try:
            if not (is_clean or connection.closed or connection.invalidated):
                driver = self.driver_of(connection)
                # This frees its place in the pool before the handler's thread fails, and tries to do the same.
                await self.call(connection.detach)
                await driver.force_close()
        finally:
            await self.call(close)


class AsyncSessionLoan(SessionLoan):
    """Makes the same calls as the blocking loan, in SQLAlchemy's greenlets instead of threads."""

    is_async = True
    resources = ((ASYNCIO, "AsyncConnection"), ("contextlib", "AsyncContextDecorator"))

    async def call(self, function: Callable[..., object], *arguments: object) -> object:
        # A subclass may override `run_sync`, and the handler's session has it behind the gate.
        run_sync = sys.modules[ASYNCIO].AsyncSession.run_sync
        return await run_sync(self.tx, lambda _: self.in_handlers_context(function, *arguments))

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


def lender_of(factory: Any) -> Lender | None:  # noqa: ANN401
    """Raises a TypeError if the factory's sessions cannot have transactions of their own in PostgreSQL."""
    if is_a(factory, "sqlalchemy.orm", "scoped_session") or is_a(factory, ASYNCIO, "async_scoped_session"):
        raise TypeError(SCOPED_SESSION)
    if not (is_a(factory, "sqlalchemy.orm", "sessionmaker") or is_a(factory, ASYNCIO, "async_sessionmaker")):
        if type(factory).__module__.startswith("sqlalchemy."):
            raise TypeError(
                f"Pass a sessionmaker or async_sessionmaker to create_inbox, not this {type(factory).__name__}. "
                "The inbox opens a session for each call of the handler."
            )
        return None
    bind = factory.kw.get("bind")
    engine: Any = getattr(bind, "sync_engine", bind)
    if is_a(bind, ASYNCIO, "AsyncConnection") or not is_a(engine, "sqlalchemy", "Engine"):
        raise TypeError("create_inbox needs a session factory that is bound to an engine, as in sessionmaker(engine).")
    if engine.dialect.name != "postgresql" or engine.dialect.driver not in DRIVERS:
        raise TypeError(f"create_inbox needs PostgreSQL with one of {', '.join(DRIVERS)}, not {engine.url.drivername}.")
    is_async = is_a(factory, ASYNCIO, "async_sessionmaker") or hasattr(factory.class_, "run_sync")
    if is_async != engine.dialect.is_async:
        raise TypeError("Use async_sessionmaker with create_async_engine, and sessionmaker with create_engine.")
    return Lender(AsyncSessionLoan if is_async else SessionLoan, factory, pool=engine.pool, size=size_of(engine.pool))


def size_of(pool: Any) -> int:  # noqa: ANN401
    """Returns 0 for a pool without a limit."""
    if is_a(pool, "sqlalchemy.pool", "StaticPool", "SingletonThreadPool"):
        raise TypeError(f"A {type(pool).__name__} would give several handlers one connection. Use the default pool.")
    if not is_a(pool, "sqlalchemy.pool", "QueuePool"):
        return 0
    # SQLAlchemy has no public way to read max_overflow, and 0 is always safe. It is -1 for a pool without a limit.
    overflow = getattr(pool, "_max_overflow", 0)
    return int(pool.size() + overflow) if overflow >= 0 else 0


def is_tx(tx: object) -> bool:
    return is_a(tx, "sqlalchemy", "Connection") or is_a(tx, "sqlalchemy.orm", "Session", "scoped_session")


def is_async_tx(tx: object) -> bool:
    return is_a(tx, ASYNCIO, "AsyncSession", "async_scoped_session", "AsyncConnection")


def run_sync(tx: Any, function: Callable[[Any, Statement], object], statement: Statement) -> Any:  # noqa: ANN401
    return (tx() if is_a(tx, ASYNCIO, "async_scoped_session") else tx).run_sync(function, statement)


def connection_of(tx: Any) -> Any:  # noqa: ANN401
    """The connection on which a session writes. Its `get_bind` may send everything else to a replica."""
    if is_a(tx, "sqlalchemy", "Connection"):
        return tx
    session, sqlalchemy = tx() if is_a(tx, "sqlalchemy.orm", "scoped_session") else tx, sys.modules["sqlalchemy"]
    if not is_a(bind := session.bind, "sqlalchemy", "Connection"):
        # The `get_bind` in SQLAlchemy's documentation knows a write by these two signs, and others use one of them.
        with replaced(session, _flushing=True):
            bind = session.get_bind(clause=sqlalchemy.update(sqlalchemy.table("outbox", schema="weir")))
    return session.connection({"bind": bind})


def is_autocommit(connection: Any) -> bool:  # noqa: ANN401
    """With this isolation level, SQLAlchemy still reports a transaction after `begin`, but the database has none."""
    return getattr(connection.connection.dbapi_connection, "autocommit", None) is True


def fetch_value(tx: object, statement: Statement) -> object:
    # Without the parentheses, SQLAlchemy would overlook a placeholder that is followed by a cast.
    sql = sys.modules["sqlalchemy"].text(re.sub(r"\$(\d+)", r"(:p\1)", statement[0])).execution_options(**OWN_STATEMENT)
    return connection_of(tx).scalar(sql, {f"p{number}": value for number, value in enumerate(statement[1], 1)})


def write(tx: Any, statement: Statement) -> None:  # noqa: ANN401
    connection = connection_of(tx)
    if is_autocommit(connection):
        raise TypeError(NO_TRANSACTION % "Use an isolation level other than AUTOCOMMIT.")
    # Since 2.1, a session flushes before any statement. The row locks of that flush put concurrent events in order.
    if tx is not connection and not sys.modules["sqlalchemy"].__version__.startswith("2.0."):
        (tx() if callable(tx) else tx)._autoflush()
    fetch_value(connection, statement)
