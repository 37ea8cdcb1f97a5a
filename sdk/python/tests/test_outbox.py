"""`record` with each database library."""

import asyncio
import subprocess
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from functools import partial
from typing import Any

import asyncpg
import django.db.transaction
import psycopg
import pytest
import sqlalchemy
from conftest import stored
from opentelemetry import trace
from psycopg.rows import dict_row
from psycopg_pool import ConnectionPool
from sqlalchemy.ext.asyncio import AsyncSession, async_scoped_session, async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker
from test_consume import subscribe
from test_inbox import ASYNC_DRIVERS, URL, consume_once_async
from test_orms import consume_once_async as consume_with_session
from test_orms import django_database, url_for

import weir
import weir.django

EVENT: weir.NewEvent = {"source": "/refused", "type": "t"}

type Record = Callable[[weir.NewEvent], str]


class RollbackError(Exception):
    pass


@contextmanager
def with_psycopg(**options: Any) -> Iterator[Record]:  # noqa: ANN401
    with psycopg.connect(URL, **options) as connection:
        yield partial(weir.record, connection)


@contextmanager
def with_sqlalchemy(driver: str, kind: str, **options: Any) -> Iterator[Record]:  # noqa: ANN401
    engine = sqlalchemy.create_engine(url_for(driver), poolclass=sqlalchemy.NullPool, **options)
    if kind == "connection":
        with engine.begin() as connection:
            yield lambda event: weir.record(connection, event)
    else:
        scoped = scoped_session(sessionmaker(engine))
        with scoped() as session, session.begin():
            yield lambda event: weir.record(scoped if kind == "scoped" else session, event)


@contextmanager
def with_django() -> Iterator[Record]:
    with django_database() as alias, django.db.transaction.atomic(alias):
        yield partial(weir.django.record, using=alias)


async def with_async(kind: str, event: weir.NewEvent, then: Callable[[], None], **options: Any) -> str:  # noqa: ANN401
    """Records the event, and calls `then` before the commit."""
    if kind == "psycopg":
        async with await psycopg.AsyncConnection.connect(URL, **options) as connection:
            name = await weir.record_async(connection, event)
            then()
    elif kind == "asyncpg":
        async with asyncpg.create_pool(URL, min_size=1) as pool, pool.acquire() as proxy, proxy.transaction():
            name = await weir.record_async(proxy, event)
            then()
    else:
        engine = create_async_engine(url_for(kind.split()[1]), poolclass=sqlalchemy.NullPool, **options)
        if kind.startswith("connection"):
            async with engine.begin() as tx:
                name = await weir.record_async(tx, event)
                then()
        else:
            scoped = async_scoped_session(async_sessionmaker(engine), asyncio.current_task)
            async with scoped() as session, session.begin():
                name = await weir.record_async(scoped if kind.startswith("scoped") else session, event)
                then()
    return name


BLOCKING: dict[str, Callable[[], Any]] = {
    "psycopg": with_psycopg,
    "psycopg with other factories": partial(with_psycopg, cursor_factory=psycopg.RawCursor, row_factory=dict_row),
    "session psycopg": partial(with_sqlalchemy, "psycopg", "session"),
    "session psycopg2": partial(with_sqlalchemy, "psycopg2", "session"),
    "scoped psycopg2": partial(with_sqlalchemy, "psycopg2", "scoped"),
    "connection psycopg": partial(with_sqlalchemy, "psycopg", "connection"),
    "django": with_django,
}
ASYNC = ["psycopg", "asyncpg", "session psycopg", "session asyncpg", "scoped asyncpg", "connection asyncpg"]


def test_each_library_publishes_what_publish_would_if_and_only_if_it_commits(client: weir.Client, source: str) -> None:
    event: weir.NewEvent = {
        "source": source,
        "type": "t",
        "subject": "é 100% :a $1",
        "time": datetime.now(UTC),
        "data": {"b": Decimal("19.90"), "a": 2**70, "nul": "\0"},
        "dataschema": "urn:order",
        "extensions": {"count": 1, "flag": True},
        "caused_by": {"specversion": "1.0", "source": "/cause", "id": "1"},
    }

    def roll_back() -> None:
        raise RollbackError

    names = [client.publish({**event, "id": "published"}).name]
    for kind, transaction in BLOCKING.items():
        with suppress(RollbackError), transaction() as record:
            record({**event, "id": f"rolled back {kind}"})
            roll_back()
        with transaction() as record:
            names.append(record({**event, "id": kind}))
    for kind in ASYNC:
        with suppress(RollbackError):
            asyncio.run(with_async(kind, {**event, "id": f"rolled back async {kind}"}, roll_back))
        names.append(asyncio.run(with_async(kind, {**event, "id": f"async {kind}"}, lambda: None)))

    events = stored(client, source, len(names))
    assert sorted(each.name for each in events) == sorted(names)
    first = events[0]
    for each in events:
        assert replace(each, name=first.name, id=first.id, message=first.message) == first
        assert each.data_bytes == b'{"b":19.90,"a":1180591620717411303424,"nul":"\\u0000"}'


def test_an_event_gets_the_active_trace_and_the_time_of_the_database(client: weir.Client, source: str) -> None:
    span = trace.NonRecordingSpan(trace.SpanContext(0xA, 0xB, is_remote=False, trace_flags=trace.TraceFlags(1)))
    own = f"00-{1:032x}-{2:016x}-01"
    with psycopg.connect(URL, autocommit=True) as connection, connection.transaction(), trace.use_span(span):
        [(before,)] = connection.execute("select clock_timestamp()")
        weir.record(connection, {"source": source, "type": "t"})
        weir.record(connection, {"source": source, "type": "t", "extensions": {"traceparent": own}})
    first, second = stored(client, source, 2)
    assert [each.extensions["traceparent"] for each in (first, second)] == [f"00-{0xA:032x}-{0xB:016x}-01", own]
    assert first.time is not None
    assert first.time >= before


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"extensions": {"order_id": 1}}, "'order_id' is not a valid name"),
        ({"source": "my shop"}, "must be a URI reference"),
        ({"payload": 1}, "Unknown key 'payload'"),
        ({"data": {"at": datetime(2026, 1, 1)}}, "no time zone"),  # noqa: DTZ001
        ({"idempotency_key": ""}, "may not be empty"),
        ({"data": ["a" * 2**20]}, "may have 1048576 bytes. If your Weir has other limits"),
        ({"time": "2020-01-01T00:00:00Z"}, "90 days old"),
    ],
)
def test_an_invalid_event_raises_before_anything_is_written(change: Any, message: str) -> None:  # noqa: ANN401
    with psycopg.connect(URL) as connection:
        with pytest.raises((TypeError, ValueError), match=message):
            weir.record(connection, EVENT | change)
        assert connection.info.transaction_status == psycopg.pq.TransactionStatus.IDLE
    with with_django() as record, pytest.raises((TypeError, ValueError), match=message):
        record(EVENT | change)


def test_limits_can_be_raised(client: weir.Client, source: str) -> None:
    old: weir.NewEvent = {"source": source, "type": "t", "time": datetime.now(UTC) - timedelta(91)}
    with psycopg.connect(URL) as connection:
        with pytest.raises(TypeError, match="Unknown limit 'timeBehindMs'"):
            weir.record(connection, old, limits={"timeBehindMs": 1})  # type: ignore[arg-type]
        name = weir.record(connection, old, limits={"time_behind": 100 * 86400})
    assert [each.name for each in stored(client, source, 1)] == [name]


def test_an_event_that_would_commit_on_its_own_is_refused() -> None:
    autocommit = {"isolation_level": "AUTOCOMMIT"}
    refused = partial(pytest.raises, TypeError, match="needs a transaction")
    with with_psycopg(autocommit=True) as record, refused():
        record(EVENT)
    for driver in ("psycopg", "psycopg2"):
        with with_sqlalchemy(driver, "session", **autocommit) as record, refused():
            record(EVENT)
    with django_database() as alias, refused():
        weir.django.record(EVENT, alias)
    with refused():
        asyncio.run(with_async("psycopg", EVENT, print, autocommit=True))
    for kind in ("session psycopg", "session asyncpg", "connection asyncpg"):
        with refused():
            asyncio.run(with_async(kind, EVENT, print, **autocommit))

    async def with_asyncpg() -> None:
        async with asyncpg.create_pool(URL, min_size=1) as pool, pool.acquire() as connection:
            with refused():
                await weir.record_async(connection, EVENT)
            with pytest.raises(TypeError, match="cannot use this Pool"):
                await weir.record_async(pool, EVENT)

    asyncio.run(with_asyncpg())


def test_a_pool_or_the_other_kind_of_session_is_refused() -> None:
    for pool in (ConnectionPool(open=False), sqlalchemy.create_engine(url_for("psycopg")), sessionmaker()):
        with pytest.raises(TypeError, match="not a pool"):
            weir.record(pool, EVENT)  # type: ignore[arg-type]
    with pytest.raises(TypeError, match=r"^Use `await weir\.record_async.*this AsyncSession"):
        weir.record(AsyncSession(), EVENT)
    with pytest.raises(TypeError, match=r"cannot use this Session.*weir\.record takes"):
        asyncio.run(weir.record_async(Session(), EVENT))  # type: ignore[arg-type]


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
@pytest.mark.parametrize("driver", ASYNC_DRIVERS)
def test_an_inbox_notices_a_missing_await(client: weir.Client, source: str, driver: str) -> None:
    async def handle(_event: weir.Event, delivery: weir.AsyncInboxDelivery[Any]) -> None:
        _forgotten: Awaitable[str] = weir.record_async(delivery.tx, EVENT)

    assert "did not await" in consume_once_async(driver, subscribe(client, source, "a"), handle)


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
def test_a_handler_records_through_its_session_only_with_await(client: weir.Client, source: str) -> None:
    async def forget(session: AsyncSession) -> None:
        _forgotten: Awaitable[str] = weir.record_async(session, EVENT)

    async def record(session: AsyncSession) -> None:
        await weir.record_async(session, {"source": f"{source}/out", "type": "t"})

    assert "did not await" in consume_with_session("asyncpg", subscribe(client, f"{source}-1", "a"), forget)
    assert consume_with_session("asyncpg", subscribe(client, f"{source}-2", "a"), record) == ""
    assert len(stored(client, f"{source}/out", 1)) == 1


def test_importing_weir_imports_no_database_library() -> None:
    program = "import sys, weir, weir.testing; print(*sys.modules)"
    imported = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert {"django", "sqlalchemy", "psycopg", "psycopg2", "asyncpg"}.isdisjoint(imported)
