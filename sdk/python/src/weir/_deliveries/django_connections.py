"""Django checks a thread's database connections only around a request, so a consumer does that around each call."""

import sys
from collections.abc import Callable
from contextlib import suppress

# In seconds. With CONN_HEALTH_CHECKS, the pool would otherwise sleep after each broken connection that it finds.
POOL_WAIT = 0.05


def like_a_request(function: Callable[..., object], *arguments: object) -> object:
    """Otherwise a thread would keep a broken connection for ever, and never return one to Django's pool."""
    close_old_connections(should_ping=True)
    try:
        return function(*arguments)
    finally:
        close_old_connections(should_ping=False)


def with_working_pools(handler: Callable[[], object]) -> object:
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
    return handler()


def close_old_connections(*, should_ping: bool) -> None:
    """With `should_ping`, a connection that the server closed while it was idle costs the next event no attempt."""
    if (db := sys.modules.get("django.db")) is None:
        return
    # Django may be imported without being configured. Any other problem is the next query's to report.
    with suppress(Exception):
        for each in db.connections.all(initialized_only=True):
            # A TestCase keeps its connection in an atomic block.
            if not each.in_atomic_block:
                each.errors_occurred |= should_ping
                each.close_if_unusable_or_obsolete()
