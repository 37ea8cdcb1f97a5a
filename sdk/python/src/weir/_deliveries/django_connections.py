"""Django checks a thread's database connections only around a request, so a consumer does that around each call."""

import sys
from collections.abc import Callable
from contextlib import suppress


def like_a_request(function: Callable[..., object], *arguments: object) -> object:
    """Otherwise a thread would keep a broken connection for ever, and never return one to Django's pool."""
    close_old_connections(should_ping=True)
    try:
        return function(*arguments)
    finally:
        close_old_connections(should_ping=False)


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
