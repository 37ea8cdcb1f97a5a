"""Chooses the adapter for an object of a database library.

Each library has one adapter, which holds all of its workarounds. An adapter finds its library in `sys.modules`, so no
library is imported before the application has imported it.
"""

from collections.abc import Mapping, Sequence
from contextlib import closing
from typing import Any

from ..._libraries import is_a
from ..errors import IN_FAILED_TRANSACTION, sqlstate_of
from ..loan import Lender
from ..statements import Statement, for_dbapi
from . import asyncpg, django, psycopg, sqlalchemy
from .django import on_silent_rollback as on_silent_rollback

type Row = Mapping[str, Any] | Sequence[Any]

WRONG_TX = (
    "{} cannot use this {}. Pass the connection or session of your transaction, not a pool, engine or cursor. "
    "weir.record takes those of psycopg and SQLAlchemy. If yours is asynchronous, as with asyncpg, "
    "await weir.record_async. With Django, call weir.django.record(event)."
)


def lender_of(pool: object) -> Lender:
    """Raises a TypeError for what `create_inbox` cannot use."""
    if lender := sqlalchemy.lender_of(pool) or asyncpg.lender_of(pool) or psycopg.lender_of(pool):
        return lender
    raise TypeError(
        "create_inbox needs a pool of psycopg_pool or asyncpg, or SQLAlchemy's sessionmaker or async_sessionmaker, "
        f"not {type(pool).__module__}.{type(pool).__name__}. With Django, call weir.django.create_inbox."
    )


def follows_failure(error: BaseException) -> bool:
    """Whether the error only says that an earlier statement of the transaction has failed."""
    is_refusal = is_a(error, *django.AFTER_FAILURE) or is_a(error, *sqlalchemy.AFTER_FAILURE)
    return is_refusal or sqlstate_of(error) == IN_FAILED_TRANSACTION


def is_async(tx: object) -> bool:
    return is_a(tx, "psycopg", "AsyncConnection") or asyncpg.is_connection(tx) or sqlalchemy.is_async_tx(tx)


def write(tx: object, statement: Statement) -> None:
    """Runs a statement in the application's transaction. Raises a TypeError if it would commit on its own."""
    if is_a(tx, "psycopg", "Connection"):
        psycopg.write(tx, statement)
    elif sqlalchemy.is_tx(tx):
        sqlalchemy.write(tx, statement)
    elif is_async(tx):
        raise TypeError(f"Use `await weir.record_async(tx, event)`, because this {tx.__class__.__name__} is async.")
    else:
        raise TypeError(WRONG_TX.format("weir.record", tx.__class__.__name__))


def write_async(tx: object, statement: Statement) -> Any:  # noqa: ANN401
    """Like `write`. It calls `tx` before it is awaited, so that an inbox notices a missing `await`."""
    if is_a(tx, "psycopg", "AsyncConnection"):
        return psycopg.write(tx, statement)
    if asyncpg.is_connection(tx):
        return asyncpg.write(tx, statement)
    if sqlalchemy.is_async_tx(tx):
        return sqlalchemy.run_sync(tx, sqlalchemy.write, statement)
    raise TypeError(WRONG_TX.format("weir.record_async", tx.__class__.__name__))


def fetch_row(tx: Any, statement: Statement) -> Row:  # noqa: ANN401
    """Also takes any connection that follows Python's database API."""
    if sqlalchemy.is_tx(tx):
        return [sqlalchemy.fetch_value(tx, statement)]
    with closing(tx.cursor()) as cursor:
        cursor.execute(*for_dbapi(statement))
        return cursor.fetchone()  # type: ignore[no-any-return]


async def fetch_row_async(tx: Any, statement: Statement) -> Row:  # noqa: ANN401
    if sqlalchemy.is_async_tx(tx):
        return [await sqlalchemy.run_sync(tx, sqlalchemy.fetch_value, statement)]
    if asyncpg.is_connection(tx):
        return [await asyncpg.fetch_value(tx, statement)]
    async with tx.cursor() as cursor:
        await cursor.execute(*for_dbapi(statement))
        return await cursor.fetchone()  # type: ignore[no-any-return]
