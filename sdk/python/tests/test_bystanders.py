"""The inbox and the outbox leave the other users of a pool, an engine, a session factory or a connection alone."""

import asyncio
import threading
from typing import Any

import asyncpg
import pytest
import sqlalchemy
from conftest import LIMIT, Consuming, async_client
from django.db import connections, transaction
from psycopg_pool import ConnectionPool
from sqlalchemy.orm import Session, sessionmaker
from test_consume import subscribe
from test_inbox import URL, consume_once
from test_orms import attempts, django_database, url_for

import weir
import weir.django

HANG = "select pg_sleep(3600)"
# The session, and the settings that the inbox changes for its own transaction.
STATE = """select pg_backend_pid(), current_setting('statement_timeout'), current_setting('lock_timeout'),
  current_setting('idle_in_transaction_session_timeout'), current_setting('synchronous_commit')"""
TRANSACTION = "select txid_current()"


def test_a_psycopg_pool(client: weir.Client, source: str) -> None:
    name = subscribe(client, source, "a")
    with ConnectionPool(URL, min_size=2, kwargs={"options": "-c synchronous_commit=off"}) as pool:
        with pool.connection() as other:
            before = other.execute(TRANSACTION).fetchone()
            assert "abandoned" in consume_once(client, name, pool, lambda _, it: it.tx.execute(HANG), stop_timeout=0.1)
            with pool.connection() as shared:
                state = shared.execute(STATE).fetchone()
            assert consume_once(client, name, pool, print) == ""
            with pool.connection() as shared:
                assert shared.execute(STATE).fetchone() == state
            assert other.execute(TRANSACTION).fetchone() == before
        assert not pool.closed


def test_an_asyncpg_pool(client: weir.Client, source: str) -> None:
    name, stop = subscribe(client, source, "a"), asyncio.Event()

    async def hang(event: weir.Event, delivery: weir.AsyncInboxDelivery[Any]) -> None:
        stop.set()
        await delivery.tx.execute(HANG)

    async def main() -> None:
        async with asyncpg.create_pool(URL, min_size=2, max_size=2) as pool, pool.acquire() as other:
            # This statement runs for as long as the consumer does.
            waiting = asyncio.create_task(other.execute(HANG))
            inbox = weir.create_inbox(pool, name="billing")
            await async_client().consume(name, hang, inbox=inbox, stop=stop, stop_timeout=0.1)
            assert (await pool.fetchval("select 1"), waiting.done()) == (1, False)
            waiting.cancel()
            await asyncio.wait([waiting])

    asyncio.run(main())


@pytest.mark.parametrize("driver", ["psycopg", "psycopg2"])
def test_an_engine_and_its_session_factory(client: weir.Client, source: str, driver: str) -> None:
    def handle(event: weir.Event, delivery: weir.InboxDelivery[Session]) -> None:
        with delivery.tx.begin_nested():
            with factory() as neighbour, neighbour.begin():
                assert (neighbour.bind, neighbour.in_nested_transaction()) == (engine, False)
            assert commits == [neighbour]

    name, engine = subscribe(client, source, "a"), sqlalchemy.create_engine(url_for(driver))
    factory, commits, hang = sessionmaker(engine), list[Session](), sqlalchemy.text(HANG)
    options, pool = dict(factory.kw), engine.pool
    sqlalchemy.event.listen(factory, "after_commit", commits.append)
    with factory() as other:
        before = other.scalar(sqlalchemy.text(TRANSACTION))
        assert "abandoned" in consume_once(client, name, factory, lambda _, it: it.tx.execute(hang), stop_timeout=0.1)
        with factory() as shared:
            state = shared.execute(sqlalchemy.text(STATE)).one()
        assert consume_once(client, name, factory, handle) == ""
        with factory() as shared:
            assert shared.execute(sqlalchemy.text(STATE)).one() == state
            weir.record(shared, {"source": source, "type": "t"})
        assert other.scalar(sqlalchemy.text(TRANSACTION)) == before
    assert (factory.kw, engine.pool) == (options, pool)
    engine.dispose()


@pytest.mark.parametrize("pool", [False, True])
def test_the_django_connection_of_the_thread_that_consumes(client: weir.Client, source: str, pool: bool) -> None:
    name, called = subscribe(client, source, "a"), threading.Event()
    with django_database(pool) as alias:
        own, inbox = connections[alias], weir.django.create_inbox(name="billing", using=alias)
        with transaction.atomic(alias), own.cursor() as cursor:
            transaction.on_commit(called.set, alias)
            before = cursor.execute(TRANSACTION).fetchone()
            errors = consume_once(client, name, inbox, lambda _, it: it.tx.cursor().execute(HANG), stop_timeout=0.1)
            assert ("abandoned" in errors, consume_once(client, name, inbox, print)) == (True, "")
            assert (cursor.execute(TRANSACTION).fetchone(), connections[alias], called.is_set()) == (before, own, False)
        assert called.wait(LIMIT)


def test_a_commit_method_that_the_application_has_replaced(
    client: weir.Client, source: str, consuming: Consuming
) -> None:
    def handle(event: weir.Event, delivery: object) -> None:
        own: Any = connections[alias]
        commit = own.commit
        own.commit = lambda: commits.append(commit())
        for _ in range(2):
            with transaction.atomic(alias):
                weir.mark_all_handled(own, "billing", [event])
                weir.mark_all_handled(own, "shipping", [event])

    name, commits = subscribe(client, source, "a"), list[None]()
    with django_database() as alias, consuming(name, handle):
        assert (attempts(client, name), len(commits)) == ([1], 2)
