"""The private parts of other libraries that the inbox and the outbox use. A test fails if its library has changed."""

import asyncio

import asyncpg
import pytest
import sqlalchemy
from django.db import connections, transaction
from sqlalchemy.orm import ORMExecuteState, Session, sessionmaker
from test_inbox import URL
from test_orms import django_database, url_for

import weir
from weir._inbox.adapters.sqlalchemy_session import muted


def test_django_lists_the_callbacks_of_a_transaction() -> None:
    with django_database() as alias, transaction.atomic(alias):
        transaction.on_commit(print, alias)
        assert connections[alias].run_on_commit == [(set(), print, False)]


def test_sqlalchemy_reveals_its_overflow_or_the_inbox_does_without() -> None:
    engine = sqlalchemy.create_engine(url_for("psycopg"), pool_size=3, max_overflow=7)
    assert vars(engine.pool).pop("_max_overflow") == 7
    assert weir.create_inbox(sessionmaker(engine), name="a").lender.permits.limit == 2


def test_a_session_of_sqlalchemy_has_the_parts_that_are_replaced_for_a_moment() -> None:
    session, other, commits = Session(), Session(), list[Session]()
    for each in (session, other):
        sqlalchemy.event.listen(each, "after_commit", commits.append)
    with muted(session, "after_commit"):
        session.commit()
        other.commit()
    with session.begin() as block:
        assert (session._trans_context_manager, session._flushing, callable(session._autoflush)) == (block, False, True)
    assert commits == [other, session]


def test_a_query_of_sqlalchemy_says_whether_it_flushes_and_streams() -> None:
    def check(execution: ORMExecuteState) -> None:
        raise LookupError(execution.load_options._autoflush, execution.load_options._yield_per)

    sqlalchemy.event.listen(session := Session(), "do_orm_execute", check)
    with pytest.raises(LookupError, match="False, 7"):
        session.query(sqlalchemy.literal(1)).autoflush(False).yield_per(7).all()


def test_asyncpg_reveals_the_transport_of_a_connection() -> None:
    async def main() -> None:
        async with asyncpg.create_pool(URL, min_size=1) as pool, pool.acquire() as connection:
            assert isinstance(getattr(connection, "_transport", None), asyncio.Transport)

    asyncio.run(main())
