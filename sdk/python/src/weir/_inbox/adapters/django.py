"""The adapter for Django. It is tested with 5.2 and 6.1."""

import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from ..errors import NO_TRANSACTION
from ..guard import Gate, InboxConnection
from ..loan import Command, Lender, Loan
from ..statements import Statement, for_dbapi
from .psycopg import IN_ERROR, PsycopgDriver

AFTER_FAILURE = "django.db.transaction", "TransactionManagementError"
# psycopg_pool's, which applies with `"pool": True`.
DEFAULT_POOL_SIZE = 4
DURABLE = (
    "A handler cannot use atomic(durable=True), because the inbox commits only after the handler has returned. "
    "Write atomic() instead, and move what must follow the commit into on_commit. "
    "Or consume without the option inbox, and call weir.mark_all_handled inside the durable block."
)


def db() -> Any:  # noqa: ANN401
    return sys.modules["django.db"]


class DjangoLender(Lender):
    """Django keeps a connection for each thread, but a transaction of the inbox moves between threads."""

    def __init__(self, alias: str) -> None:
        wrapper = db().connections.create_connection(alias) if alias in db().connections else None
        if wrapper is None or wrapper.vendor != "postgresql":
            raise TypeError(f"create_inbox needs the alias of a PostgreSQL database in DATABASES, not {alias!r}.")
        size = 0
        if pool := wrapper.settings_dict["OPTIONS"].get("pool"):
            options = pool if isinstance(pool, dict) else {}
            size = options.get("max_size") or options.get("min_size", DEFAULT_POOL_SIZE)
        super().__init__(DjangoLoan, alias, pool=db().connections.settings[alias], size=size)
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
    savepoint = "a nested atomic()"
    atomic: Any = None

    def using(self, wrapper: Any, function: Callable[[], object]) -> object:  # noqa: ANN401
        """Calls the function with `wrapper` as this thread's connection for the alias."""
        own = db().connections.all(initialized_only=True)
        db().connections[self.source] = wrapper
        try:
            return function()
        finally:
            del db().connections[self.source]
            for each in own:
                db().connections[each.alias] = each

    async def call(self, function: Callable[[], object]) -> object:
        return await self.threads.run(self.using, self.connection, function)

    def is_closed(self) -> bool:
        # Django forgets a connection that it has closed, or returned to its pool.
        return self.driver is not None and (
            self.driver.is_closed() or self.connection.connection is not self.driver.connection
        )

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
            wrapper = db().connections.create_connection(self.source)
            wrapper.inc_thread_sharing()
        # The result may be there already, and then `undo` is called in the thread of the event loop.
        return await self.take_in_thread(partial(self.using, wrapper, connect), undo=self.close_in_thread)

    def close_in_thread(self, wrapper: Any) -> None:  # noqa: ANN401
        self.threads.submit(wrapper.close)

    async def begin(self) -> None:
        self.driver = PsycopgDriver(self.connection.connection, self.threads)
        atomic = db().transaction.atomic(self.source)
        await self.call(atomic.__enter__)
        self.atomic = atomic

    def for_handler(self, gate: Gate) -> object:
        self.gate, self.tx, self.wrapper = gate, DjangoConnection(self.connection, gate), self.connection
        return self.tx

    def call_handler(self, handler: Callable[[], object]) -> object:
        def check_query(execute: Callable[..., object], *arguments: object) -> object:
            self.gate.refuse_after_rollback()
            return execute(*arguments)

        try:
            with self.wrapper.execute_wrapper(check_query):
                return self.using(self.tx, handler)
        except RuntimeError as error:
            if "durable atomic block" in str(error):
                raise RuntimeError(DURABLE) from error
            raise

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
            callbacks = [(callback, is_robust) for _, callback, is_robust in wrapper.run_on_commit]
            # If the atomic block did this, it would hide a failed rollback, and reconnect after any failure.
            with wrapper.wrap_database_errors:
                getattr(driver.connection, command)()
            self.callbacks, wrapper.run_on_commit = callbacks, []
            if atomic is not None:
                atomic.__exit__(None, None, None)

        driver: Any = self.driver
        wrapper, atomic, self.atomic = self.connection, self.atomic, None
        await self.call(end)

    async def put(self, connection: Any, *, is_clean: bool) -> None:  # noqa: ANN401
        if is_clean and not connection.in_atomic_block:
            await self.threads.run(connection.close_if_unusable_or_obsolete)
            if connection.connection is not None:
                self.lender.idle.append(connection)
        elif connection.connection is not None:
            try:
                await PsycopgDriver(connection.connection, self.threads).force_close()
            finally:
                await self.threads.run(connection.close)


def write(alias: str, statement: Statement) -> None:
    connection = db().connections[alias]
    if connection.get_autocommit():
        advice = f"Make your change and record its event inside one `transaction.atomic(using={alias!r})`."
        raise TypeError(NO_TRANSACTION % advice)
    with connection.cursor() as cursor:
        cursor.execute(*for_dbapi(statement))


def on_silent_rollback(connection: Any, callback: Callable[[], object]) -> None:  # noqa: ANN401
    """Calls back if the open transaction ends with a failed statement whose error was caught. Only Django can tell."""
    if not getattr(connection, "in_atomic_block", False):
        return
    # `django.db.connection` is only a proxy for this thread's connection.
    own = db().connections[connection.alias]
    # The application may have replaced these methods too. An earlier call in this transaction has kept those.
    replaced = {name: vars(own)[name] for name in ("commit", "rollback") if name in vars(own)}
    replaced = getattr(own.commit, "__dict__", {}).get("weir_replaced", replaced)

    def watch(method: str) -> None:
        def end() -> None:
            del own.commit, own.rollback
            vars(own).update(replaced)
            # While an exception leaves `atomic`, the handler knows about the rollback.
            if sys.exception() is None and own.connection and own.connection.info.transaction_status == IN_ERROR:
                callback()
            getattr(own, method)()

        vars(end)["weir_replaced"] = replaced
        setattr(own, method, end)

    # Django has a hook for a commit, but none for a rollback.
    watch("commit")
    watch("rollback")
