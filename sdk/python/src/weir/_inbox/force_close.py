"""Closes a driver's connection while a handler may be using it, and whether or not the database answers."""

import asyncio
import os
import socket
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from .._deliveries.threads import DaemonThreads
from .._libraries import is_a

# In seconds. It is for each step.
CLOSE_TIMEOUT = 1


def can_cancel(connection: object) -> bool:
    """The older `cancel` holds the GIL, so a silent database would freeze the process.

    psycopg2 and psycopg 3.1 have no other, and `cancel_safe` falls back to it before libpq 17.
    """
    if hasattr(connection, "cancel_safe"):
        return bool(sys.modules["psycopg"].capabilities.has_cancel_safe())
    return is_a(connection, "asyncpg", "Connection")


async def force_close(connection: Any, threads: DaemonThreads) -> None:  # noqa: ANN401
    """Also cancels the running statement, if `can_cancel`."""
    if is_a(connection, "asyncpg", "Connection"):
        await close_asyncpg(connection)
        return

    async def attempt(function: Callable[[], Any]) -> None:
        with suppress(Exception):
            async with asyncio.timeout(CLOSE_TIMEOUT):
                await (function() if is_a(connection, "psycopg", "AsyncConnection") else threads.run(function))

    if can_cancel(connection):
        await attempt(partial(connection.cancel_safe, timeout=CLOSE_TIMEOUT))
    # libpq must not free a connection that another thread or task is waiting on. This makes that one fail first.
    with suppress(Exception), socket.socket(fileno=os.dup(connection.fileno())) as duplicate:
        duplicate.shutdown(socket.SHUT_RDWR)
    if is_a(connection, "psycopg2.extensions", "connection"):
        await attempt(connection.close)
    else:
        await attempt(partial(connection.execute, "select"))
        # `close` would return it to a pool that has the option close_returns.
        connection.pgconn.finish()


async def close_asyncpg(connection: Any) -> None:  # noqa: ANN401
    transport = getattr(connection, "_transport", None)
    # asyncpg cancels the statement of a task that is cancelled, but not that of a connection that it closes.
    with suppress(Exception):
        async with asyncio.timeout(CLOSE_TIMEOUT):
            await connection.close()
    # asyncpg 0.30 leaves the socket open if the database does not confirm the cancellation.
    if transport is not None and not transport.is_closing():
        transport.abort()
