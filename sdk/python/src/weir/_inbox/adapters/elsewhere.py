"""Queries the database of an application's transaction after that has ended, when its connection may be closed."""

import asyncio
import sys
from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import Any

from ..._libraries import is_a
from ..statements import Statement, for_dbapi
from . import asyncpg, sqlalchemy

type Query = Callable[[Statement], Any]
"""Runs a statement on another connection, and returns its value. It may be a coroutine function."""


def query_for(tx: Any) -> Query:  # noqa: ANN401
    """Call it while `tx` is open. It takes every connection and session but those of `async_query_for`."""
    if sqlalchemy.is_tx(tx):
        return partial(query_engine, sqlalchemy.connection_of(tx).engine)
    if hasattr(tx, "in_atomic_block"):
        return partial(query_dbapi, tx.copy)
    info: Any = getattr(tx, "info", None)
    if is_a(info, "psycopg", "ConnectionInfo"):
        return partial(query_dbapi, partial(sys.modules["psycopg"].connect, info.dsn, password=info.password))
    if is_a(info, "psycopg2.extensions", "ConnectionInfo"):
        connect = partial(sys.modules["psycopg2"].connect, **info.dsn_parameters, password=info.password)
        return partial(query_dbapi, connect)
    # Another driver reveals no way to connect, so the outcome stays unknown.
    return lambda _: None


async def async_query_for(tx: Any) -> Query:  # noqa: ANN401
    if sqlalchemy.is_async_tx(tx):
        engine = await sqlalchemy.run_sync(tx, lambda own, _: sqlalchemy.connection_of(own).engine, ("", ()))
        return partial(query_async_engine, engine)
    return partial(query_asyncpg, tx._addr, tx._params, tx._config) if asyncpg.is_connection(tx) else query_for(tx)


def query_dbapi(connect: Callable[[], Any], statement: Statement) -> object:
    with closing(connect()) as connection, connection.cursor() as cursor:
        cursor.execute(*for_dbapi(statement))
        return cursor.fetchone()[0]


def query_engine(engine: Any, statement: Statement) -> object:  # noqa: ANN401
    with engine.connect() as connection:
        return sqlalchemy.fetch_value(connection, statement)


async def query_async_engine(engine: object, statement: Statement) -> object:
    async with sys.modules[sqlalchemy.ASYNCIO].AsyncEngine(engine).connect() as connection:
        return await connection.run_sync(sqlalchemy.fetch_value, statement)


async def query_asyncpg(address: object, parameters: object, config: object, statement: Statement) -> object:
    # These parts are private. No public one reveals where a connection leads.
    library = sys.modules["asyncpg"]
    connection = await library.connect_utils._connect_addr(
        addr=address,
        loop=asyncio.get_running_loop(),
        params=parameters,
        config=config,
        connection_class=library.Connection,
        record_class=library.Record,
    )
    try:
        return await asyncpg.fetch_value(connection, statement)
    finally:
        connection.terminate()
