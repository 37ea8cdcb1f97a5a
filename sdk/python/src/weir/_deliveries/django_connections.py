"""Django checks a thread's database connections only around a request, so a consumer does that around each call."""

import asyncio
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import Any
from weakref import WeakSet

from .._libraries import is_a

# In seconds. With CONN_HEALTH_CHECKS, the pool would otherwise sleep after each broken connection that it finds.
POOL_WAIT = 0.05

# These belong to the process, because all its consumers use the same shared thread.
async_calls: set[object] = set()
opened_by_handlers = WeakSet[Any]()
is_in_handler = ContextVar("is_in_handler", default=False)


def like_a_request(function: Callable[..., object], *arguments: object) -> object:
    """Otherwise a thread would keep a broken connection for ever, and never return one to Django's pool."""
    close_old_connections(should_ping=True)
    try:
        return function(*arguments)
    finally:
        close_old_connections(should_ping=False)


def with_working_pools(handler: Callable[[], object]) -> object:
    check_pools()
    return handler()


def check_pools() -> None:
    """Otherwise each connection that broke while it was idle in a pool would cost an event an attempt."""
    if (db := sys.modules.get("django.db")) is not None:
        with suppress(Exception):
            for each in db.connections.all():
                pool = getattr(each, "pool", None) if each.vendor == "postgresql" else None
                if pool is None or pool.closed or not pool.get_stats()["pool_available"]:
                    continue
                # Connections break together, so one stands for all. The pool lends the one that was idle for longest.
                try:
                    with pool.connection(POOL_WAIT) as connection:
                        pool.check_connection(connection)
                except Exception:  # noqa: BLE001
                    pool.check()


def close_old_connections(*, should_ping: bool) -> None:
    """With `should_ping`, a connection that the server closed while it was idle costs the next event no attempt."""
    if "django.db" not in sys.modules:
        return
    # Django may be imported without being configured. Any other problem is the next query's to report.
    with suppress(Exception):
        for each in open_connections():
            each.close_if_unusable_or_obsolete()
            # With health checks, Django pings before the first query.
            if should_ping and not each.settings_dict["CONN_HEALTH_CHECKS"]:
                close_if_broken(each)


def open_connections() -> list[Any]:
    """Those of this thread, except in an atomic block, where a TestCase keeps its connection."""
    known = sys.modules["django.db"].connections.all(initialized_only=True)
    return [each for each in known if each.connection is not None and not each.in_atomic_block]


def close_if_broken(connection: Any) -> None:  # noqa: ANN401
    if connection.connection is not None and not connection.is_usable():
        connection.close()


def is_refused_in_event_loop(error: BaseException | None) -> bool:
    return is_a(error, "django.core.exceptions", "SynchronousOnlyOperation")


class SharedThread:
    """Checks the connections of the one thread in which `sync_to_async` runs Django's async queries.

    The thread works in order, so nothing needs to wait for a check. Other handlers and the rest of the application use
    the same connections, for example for an open cursor. So one that works is closed only if a handler opened it, it
    has reached CONN_MAX_AGE, and no handler is running.
    """

    def __init__(self, *, is_used: bool) -> None:
        self.is_used = is_used
        self.queued: dict[Callable[[], None], asyncio.Task[None]] = {}
        """The checks that the thread has not begun. They come before any later query, so one of a kind is enough."""

    def before_call(self) -> None:
        """Call it before the handler's task is created, so that the check reaches the thread first."""
        if self.is_used and (signals := sys.modules.get("django.db.backends.signals")):
            signals.connection_created.connect(note_opener)
            self.queue(close_broken_connections)

    @contextmanager
    def during_call(self) -> Iterator[None]:
        if not self.is_used:
            yield
            return
        async_calls.add(call := object())
        token = is_in_handler.set(True)
        try:
            yield
        finally:
            async_calls.remove(call)
            is_in_handler.reset(token)
            if opened_by_handlers and not async_calls:
                self.queue(close_expired_connections)

    def queue(self, check: Callable[[], None]) -> None:
        def begin() -> None:
            self.queued.pop(check, None)
            check()

        async def run() -> None:
            with suppress(Exception):
                await sys.modules["asgiref.sync"].sync_to_async(begin)()

        if (task := self.queued.get(check)) is None or task.done():
            self.queued[check] = asyncio.create_task(run())

    def cancel_checks(self) -> None:
        for task in [*self.queued.values()]:
            task.cancel()


def note_opener(connection: object, **_: object) -> None:
    (opened_by_handlers.add if is_in_handler.get() else opened_by_handlers.discard)(connection)


def close_broken_connections() -> None:
    for each in open_connections():
        close_if_broken(each)
    check_pools()


def close_expired_connections() -> None:
    for each in open_connections():
        if each in opened_by_handlers and not async_calls:
            each.close_if_unusable_or_obsolete()
