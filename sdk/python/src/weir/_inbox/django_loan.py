"""Borrows Django's connections. Only weir.django imports this module."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from django.db import connections, transaction

from .force_close import can_cancel, force_close
from .guard import Gate, InboxConnection
from .loan import Command, Lender, Loan
from .statements import Statement, for_dbapi

# psycopg_pool's, which applies with `"pool": True`.
DEFAULT_POOL_SIZE = 4


class DjangoLender(Lender):
    """Django keeps a connection for each thread, but a transaction of the inbox moves between threads."""

    def __init__(self, alias: str) -> None:
        wrapper = connections.create_connection(alias) if alias in connections else None
        if wrapper is None or wrapper.vendor != "postgresql":
            raise TypeError(f"create_inbox needs the alias of a PostgreSQL database in DATABASES, not {alias!r}.")
        size = 0
        if pool := wrapper.settings_dict["OPTIONS"].get("pool"):
            options = pool if isinstance(pool, dict) else {}
            size = options.get("max_size") or options.get("min_size", DEFAULT_POOL_SIZE)
        super().__init__(DjangoLoan, alias, pool=connections.settings[alias], size=size)
        self.idle: list[Any] = []
        """The connections that CONN_MAX_AGE keeps open."""

    def close_idle(self) -> None:
        with suppress(IndexError):
            while True:
                # Django's own `close` refuses to run in the thread of an event loop.
                self.idle.pop().connection.close()


class DjangoConnection(InboxConnection):
    def close_if_unusable_or_obsolete(self) -> None:
        """Handlers call `close_old_connections` out of habit, which would close a connection in a transaction."""


class DjangoLoan(Loan):
    """Its `connection` is Django's wrapper. One that is not clean stays in its atomic block, so it cannot reconnect."""

    is_async, can_roll_back_under_handler = False, False
    lender: DjangoLender
    atomic: transaction.Atomic | None = None
    driver: Any = None
    """The driver's own connection."""

    def using(self, wrapper: Any, function: Callable[[], object]) -> object:  # noqa: ANN401
        """Calls the function with `wrapper` as this thread's connection for the alias."""
        own = connections.all(initialized_only=True)
        connections[self.source] = wrapper
        try:
            return function()
        finally:
            del connections[self.source]
            for each in own:
                connections[each.alias] = each

    async def call(self, function: Callable[[], object]) -> object:
        return await self.threads.run(self.using, self.connection, function)

    def is_closed(self) -> bool:
        return self.driver is not None and (self.driver.closed or self.connection.connection is not self.driver)

    def can_cancel(self) -> bool:
        return can_cancel(self.driver)

    async def take(self, timeout: float) -> object:
        def connect() -> object:
            try:
                wrapper.close_if_unusable_or_obsolete()
                # With the setting AUTOCOMMIT off, `atomic` would only make a savepoint.
                wrapper.set_autocommit(True)
            except BaseException:
                wrapper.close()
                raise
            return wrapper

        try:
            wrapper = self.lender.idle.pop()
        except IndexError:
            wrapper = connections.create_connection(self.source)
            wrapper.inc_thread_sharing()
        # The result may be there already, and then `undo` is called in the thread of the event loop.
        return await self.take_in_thread(partial(self.using, wrapper, connect), undo=self.close_in_thread)

    def close_in_thread(self, wrapper: Any) -> None:  # noqa: ANN401
        self.threads.submit(wrapper.close)

    async def begin(self) -> None:
        self.driver, atomic = self.connection.connection, transaction.atomic(self.source)
        await self.call(atomic.__enter__)
        self.atomic = atomic

    def for_handler(self, gate: Gate) -> object:
        self.gate, self.tx, self.wrapper = gate, DjangoConnection(self.connection, gate), self.connection
        return self.tx

    def call_handler(self, handler: Callable[[], object]) -> object:
        def check_query(execute: Callable[..., object], sql: str, values: object, *rest: object) -> object:
            self.gate.check_query(sql, values)
            return execute(sql, values, *rest)

        with self.wrapper.execute_wrapper(check_query):
            return self.using(self.tx, handler)

    def query_blocking(self, statement: Statement, tx: Any = None) -> str:  # noqa: ANN401
        with (tx or self.connection).cursor() as cursor:
            cursor.execute(*for_dbapi(statement))
            return str(cursor.fetchone()[0])

    async def query(self, statement: Statement, tx: Any = None) -> str:  # noqa: ANN401
        return str(await self.call(partial(self.query_blocking, statement, tx)))

    async def end(self, command: Command) -> None:
        def end() -> None:
            # The callbacks run later, so that they neither hold the permit nor count as a part of the commit.
            # Their list is private. It is read first, so that nothing is committed if Django has changed it.
            callbacks = [callback for _, callback, _ in wrapper.run_on_commit]
            # If the atomic block did this, it would hide a failed rollback, and reconnect after any failure.
            with wrapper.wrap_database_errors:
                getattr(self.driver, command)()
            self.callbacks, wrapper.run_on_commit = callbacks, []
            if atomic is not None:
                atomic.__exit__(None, None, None)

        wrapper, atomic, self.atomic = self.connection, self.atomic, None
        await self.call(end)

    async def put(self, connection: Any, *, is_clean: bool) -> None:  # noqa: ANN401
        if is_clean and not connection.in_atomic_block:
            await self.threads.run(connection.close_if_unusable_or_obsolete)
            if connection.connection is not None:
                self.lender.idle.append(connection)
        elif connection.connection is not None:
            try:
                await force_close(connection.connection, self.threads)
            finally:
                await self.threads.run(connection.close)
