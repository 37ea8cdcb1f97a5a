"""The inbox with the habits of Django and SQLAlchemy. test/sdk/scenarios/ has what holds for every library."""

import asyncio
import re
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, assert_type
from uuid import uuid4

import asyncpg
import django
import psycopg
import pytest
import sqlalchemy
from conftest import LIMIT, Consuming, async_client, stored, until
from django.conf import settings
from django.db import IntegrityError, close_old_connections, connections, models, transaction
from django.db.backends.base.base import BaseDatabaseWrapper
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, object_session, sessionmaker
from test_consume import DELIVERED, deliveries, subscribe
from test_inbox import ASYNC_DRIVERS, URL, consume_once, rows

import weir
import weir.django
from weir.testing import run_handler

pytestmark = pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")

if not settings.configured:
    settings.configure()
    django.setup()


class Invoice(models.Model):
    id = models.TextField(primary_key=True)
    objects = models.Manager["Invoice"]()

    class Meta:
        app_label, db_table = "billing", "orm_invoices"


class Base(DeclarativeBase):
    pass


class Bill(Base):
    __tablename__ = "orm_invoices"
    id: Mapped[str] = mapped_column(primary_key=True)


@pytest.fixture(autouse=True)
def table() -> None:
    with psycopg.connect(URL) as connection:
        connection.execute("create table if not exists orm_invoices (id text primary key); delete from orm_invoices")


def invoices() -> list[str]:
    return rows("orm_invoices")


@contextmanager
def django_database(pool: object = None, **more: object) -> Iterator[str]:
    """Adds an alias, which is also the application name of its sessions."""
    alias = f"shop_{uuid4().hex}"
    options: dict[str, Any] = psycopg.conninfo.conninfo_to_dict(URL, application_name=alias)
    if pool:
        options["pool"] = pool
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname"), "OPTIONS": options, **more}
    connections.settings[alias] = connections.configure_settings({"default": database})["default"]
    try:
        yield alias
    finally:
        wrapper: Any = connections[alias]
        wrapper.close()
        wrapper.close_pool()
        del connections.settings[alias]


@pytest.fixture(params=[{}, {"pool": True}, {"CONN_MAX_AGE": None, "AUTOCOMMIT": False}], ids=str)
def alias(request: pytest.FixtureRequest) -> Iterator[str]:
    with django_database(**request.param) as added:
        yield added


def url_for(driver: str) -> sqlalchemy.URL:
    return sqlalchemy.make_url(URL).set(drivername=f"postgresql+{driver}")


@pytest.fixture(params=["psycopg", pytest.param("psycopg2", marks=pytest.mark.release)])
def factory(request: pytest.FixtureRequest) -> Iterator[sessionmaker[Session]]:
    engine = sqlalchemy.create_engine(url_for(request.param), pool_size=1, max_overflow=0)
    yield sessionmaker(engine)
    engine.dispose()


def consume_once_async(driver: str, name: str, handler: Callable[[AsyncSession], Awaitable[object]]) -> str:
    stop, errors = asyncio.Event(), list[BaseException]()

    async def handle(event: weir.Event, delivery: weir.AsyncInboxDelivery[AsyncSession]) -> None:
        stop.set()
        await handler(delivery.tx)

    async def main() -> None:
        engine = create_async_engine(url_for(driver))
        inbox = weir.create_inbox(async_sessionmaker(engine), name="billing")
        await async_client().consume(name, handle, inbox=inbox, stop=stop, on_error=lambda it, _: errors.append(it))
        await engine.dispose()

    asyncio.run(main())
    return "".join(map(repr, errors))


def sessions(alias: str, column: str = "pid") -> list[object]:
    with psycopg.connect(URL) as connection:
        return [*connection.execute(f"select {column} from pg_stat_activity where application_name = %s", [alias])]


def drop_sessions(alias: str) -> None:
    # A pool may open new sessions meanwhile, so this waits only for those that it has ended.
    ended = set(sessions(alias, "case when pg_terminate_backend(pid) then pid end"))
    until(lambda: ended.isdisjoint(sessions(alias)))


def attempts(client: weir.Client, name: str) -> list[int]:
    """Waits until all events are delivered."""
    until(lambda: all(each.state == DELIVERED for each in deliveries(client, name)))
    return [each.attempt_count for each in deliveries(client, name)]


def tx_has_the_type_of_the_session(blocking: sessionmaker[Session], other: async_sessionmaker[AsyncSession]) -> None:
    """Only mypy reads this."""
    assert_type(weir.create_inbox(blocking, name="a"), weir.Inbox[Session])
    assert_type(weir.create_inbox(other, name="a"), weir.AsyncInbox[AsyncSession])
    assert_type(weir.django.create_inbox(name="a"), weir.Inbox[BaseDatabaseWrapper])


def test_django_refuses_an_async_handler_with_either_client(client: weir.Client, alias: str) -> None:
    async def handle(event: weir.Event, delivery: object) -> None:
        pass

    inbox: Any = weir.django.create_inbox(name="billing", using=alias)
    with pytest.raises(TypeError, match=r"Django's inbox.*ordinary function"):
        client.consume("billing", handle, inbox=inbox)
    with pytest.raises(TypeError, match=r"Django's inbox.*ordinary function"):
        asyncio.run(async_client().consume("billing", handle, inbox=inbox))


def test_django_catches_an_error_only_around_atomic(client: weir.Client, source: str, alias: str) -> None:
    def handle(event: weir.Event, delivery: weir.InboxDelivery[BaseDatabaseWrapper]) -> None:
        close_old_connections()
        Invoice.objects.using(alias).create(id="a")
        with suppress(IntegrityError), transaction.atomic(alias, savepoint=delivery.attempt == 3):
            Invoice.objects.using(alias).create(id="undone")
            if delivery.attempt != 2:
                Invoice.objects.using(alias).create(id="a")
        if delivery.attempt == 2:
            transaction.set_rollback(True, alias)

    name, inbox = subscribe(client, source, "a"), weir.django.create_inbox(name="billing", using=alias)
    for _ in range(2):
        assert "only around a savepoint" in consume_once(client, name, inbox, handle)
        assert invoices() == []
    assert (consume_once(client, name, inbox, handle), invoices()) == ("", ["a"])


def test_on_commit_runs_once_after_the_commit(
    client: weir.Client, source: str, alias: str, caplog: pytest.LogCaptureFixture
) -> None:
    def handle(event: weir.Event, delivery: weir.InboxDelivery[BaseDatabaseWrapper]) -> None:
        Invoice.objects.using(alias).create(id="a")
        transaction.on_commit(lambda: 1 / 0, alias, robust=True)
        transaction.on_commit(lambda: seen.append(Invoice.objects.using(alias).count()), alias)
        # With AUTOCOMMIT off, that query has begun a transaction, which the application must end.
        transaction.on_commit(lambda: transaction.commit(alias), alias)
        with suppress(LookupError), transaction.atomic(alias):
            transaction.on_commit(lambda: seen.append(-1), alias)
            raise LookupError
        if delivery.attempt == 1:
            raise LookupError

    seen: list[int] = []
    name, inbox = subscribe(client, source, "a"), weir.django.create_inbox(name="billing", using=alias)
    assert (consume_once(client, name, inbox, handle), seen) == ("LookupError()", [])
    assert (consume_once(client, name, inbox, handle), seen, attempts(client, name)) == ("", [1], [2])
    assert "ZeroDivisionError" in caplog.text
    assert invoices() == ["a"]


def assert_failed_after_commit(client: weir.Client, name: str) -> None:
    [delivery] = deliveries(client, name)
    assert (delivery.failure_reason, delivery.attempt_count, invoices()) == ("REJECTED", 1, ["a"])
    assert delivery.last_attempt is not None
    assert re.search("ZeroDivisionError.*work was committed.*record an event", delivery.last_attempt.error, re.DOTALL)


def test_an_on_commit_callback_that_raises_fails_the_delivery(client: weir.Client, source: str, alias: str) -> None:
    def handle(event: weir.Event, delivery: weir.InboxDelivery[BaseDatabaseWrapper]) -> None:
        Invoice.objects.using(alias).create(id="a")
        transaction.on_commit(lambda: 1 / 0, alias)

    name = subscribe(client, source, "a")
    consume_once(client, name, weir.django.create_inbox(name="billing", using=alias), handle)
    assert_failed_after_commit(client, name)


def test_the_models_of_an_abandoned_handler_cannot_write(client: weir.Client, source: str, alias: str) -> None:
    def hang(event: weir.Event, delivery: weir.InboxDelivery[BaseDatabaseWrapper]) -> None:
        Invoice.objects.using(alias).create(id="before")
        may_end.wait(LIMIT)
        with pytest.raises(weir.InboxError):
            Invoice.objects.using(alias).create(id="after")
        was_refused.set()

    may_end, was_refused = threading.Event(), threading.Event()
    name, inbox = subscribe(client, source, "a"), weir.django.create_inbox(name="billing", using=alias)
    assert "within stop_timeout" in consume_once(client, name, inbox, hang, stop_timeout=0.3)
    assert invoices() == []
    may_end.set()
    assert was_refused.wait(LIMIT)
    assert invoices() == []


def test_a_consumer_reuses_its_django_connection_and_closes_it(client: weir.Client, source: str) -> None:
    def handle(event: weir.Event, delivery: weir.InboxDelivery[BaseDatabaseWrapper]) -> None:
        pids.append(delivery.tx.connection.info.backend_pid)
        if len(pids) == 2:
            stop.set()

    name, stop, pids = subscribe(client, source, "ab", ordered=True), threading.Event(), list[int]()
    with django_database(CONN_MAX_AGE=None) as alias:
        inbox = weir.django.create_inbox(name="billing", using=alias)
        client.consume(name, handle, inbox=inbox, stop=stop)
        assert pids[0] == pids[1]
        until(lambda: not sessions(alias))


def test_run_handler_shares_the_transaction_of_a_test_case() -> None:
    with django_database() as alias, transaction.atomic(alias):
        run_handler(lambda *_: Invoice.objects.using(alias).create(id="a"), {"source": "/shop", "type": "t"})
        assert Invoice.objects.using(alias).count() == 1
        transaction.set_rollback(True, alias)
    assert invoices() == []


@pytest.mark.parametrize(
    "options",
    [
        {"CONN_MAX_AGE": None},
        {"pool": {"min_size": 1, "timeout": 5}},
        {"pool": {"min_size": 8, "timeout": 5}, "CONN_HEALTH_CHECKS": True},
    ],
    ids=str,
)
def test_a_consumer_without_an_inbox_treats_django_connections_like_a_request(
    client: weir.Client, source: str, consuming: Consuming, options: dict[str, Any]
) -> None:
    def handle(event: weir.Event, delivery: object) -> None:
        # Each handler has a thread of its own, and the small pool has fewer connections than that.
        if event.id != "late":
            together.wait(LIMIT)
        Invoice.objects.using(alias).count()
        with transaction.atomic(alias):
            for each in weir.mark_all_handled(connections[alias], "billing", [event]):
                Invoice.objects.using(alias).create(id=each.id)

    name, together = subscribe(client, source, "abc"), threading.Barrier(3)
    with django_database(**options) as alias, consuming(name, handle):
        assert attempts(client, name) == [1] * 3
        drop_sessions(alias)
        client.publish({"source": source, "type": "t", "id": "late"})
        until(lambda: len(deliveries(client, name)) == 4)
        assert attempts(client, name) == [1] * 4
    assert invoices() == ["a", "b", "c", "late"]


def test_an_error_that_is_caught_inside_the_handlers_own_atomic_fails_the_attempt(
    client: weir.Client, source: str, consuming: Consuming
) -> None:
    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        mistake = event.id if delivery.attempt == 1 else None
        with suppress(IntegrityError), transaction.atomic(using), connections[using].cursor() as cursor:
            weir.mark_all_handled(connections[using], "billing", [event])
            Invoice.objects.using(using).create(id=event.id)
            if mistake == "a":
                with suppress(IntegrityError):
                    Invoice.objects.using(using).create(id=event.id)
            elif mistake == "b":
                with suppress(IntegrityError):
                    cursor.execute("insert into orm_invoices values ('b')")
            # In the other cases, the handler gets what it has asked for.
            elif event.id == "c":
                with suppress(IntegrityError), transaction.atomic(using):
                    Invoice.objects.using(using).create(id=event.id)
            elif event.id == "d":
                Invoice.objects.using(using).create(id=event.id)
            elif event.id == "e":
                transaction.set_rollback(True, using)

    name = subscribe(client, source, "abcde")
    with django_database() as using, consuming(name, handle, on_error=lambda *_: None):
        assert sorted(attempts(client, name)) == [1, 1, 1, 2, 2]
    assert invoices() == ["a", "b", "c"]


@pytest.mark.parametrize("library", ["django", "django with a pool", "sqlalchemy", "async sqlalchemy", "asyncpg"])
def test_a_returned_error_is_permanent_only_if_the_mark_has_committed(
    client: weir.Client, source: str, factory: sessionmaker[Session], library: str
) -> None:
    def end(event: weir.Event) -> None:
        if event.id == "b":
            raise LookupError

    def handle(event: weir.Event, delivery: object) -> Exception:
        with suppress(LookupError), factory.begin() if library == "sqlalchemy" else transaction.atomic(using) as tx:
            weir.mark_all_handled(tx or connections[using], "billing", [event])
            end(event)
        return ValueError(event.id)

    async def handle_async(event: weir.Event, delivery: object) -> Exception:
        with suppress(LookupError):
            if library == "asyncpg":
                async with asyncpg.create_pool(URL, min_size=1) as pool, pool.acquire() as tx, tx.transaction():
                    await weir.mark_all_handled_async(tx, "billing", [event])
                    end(event)
            else:
                engine = create_async_engine(url_for("asyncpg"), poolclass=sqlalchemy.NullPool)
                async with async_sessionmaker(engine).begin() as session:
                    await weir.mark_all_handled_async(session, "billing", [event])
                    end(event)
        return ValueError(event.id)

    def on_error(error: BaseException, delivery: object) -> None:
        errors[str(error.__cause__ or error)] = error
        if len(errors) == 2:
            stop.set()

    name, errors = subscribe(client, source, "ab"), dict[str, BaseException]()
    stop: Any = threading.Event()
    with django_database("pool" in library) as using:
        if "async" in library:
            asyncio.run(async_client().consume(name, handle_async, stop=stop, on_error=on_error))
        else:
            client.consume(name, handle, stop=stop, on_error=on_error)
    assert isinstance(errors["a"], weir.RejectDelivery)
    assert "committed its mark" in str(errors["a"])
    assert type(errors["b"]) is ValueError


def test_a_frozen_replica_blocks_no_handler_that_marks_its_own_events(
    client: weir.Client, source: str, consuming: Consuming
) -> None:
    def handle(event: weir.Event, delivery: object) -> None:
        with transaction.atomic(using), connections[using].cursor() as cursor:
            weir.mark_all_handled(connections[using], "billing", [event])
            assert cursor.execute("show lock_timeout").fetchone() == ("0",)
            Invoice.objects.using(using).create(id=event.id)

    name = subscribe(client, source, "a")
    with django_database() as using, psycopg.connect(URL) as frozen:
        weir.mark_all_handled(frozen, "billing", stored(client, source, 1))
        with consuming(name, handle, concurrency=1):
            until(lambda: deliveries(client, name)[0].leased)
            client.publish({"source": source, "type": "t", "id": "b"})
            until(lambda: invoices() == ["b"])
    assert sorted(each.attempt_count for each in deliveries(client, name)) == [0, 1]


def test_a_handler_that_marks_its_own_events_gets_rid_of_a_read_only_session(
    client: weir.Client, source: str, factory: sessionmaker[Session], consuming: Consuming
) -> None:
    def handle(event: weir.Event, delivery: object) -> None:
        with factory.begin() as session:
            session.add_all(Bill(id=each.id) for each in weir.mark_all_handled(session, "billing", [event]))

    name, errors = subscribe(client, source, "a"), list[BaseException]()
    with factory.begin() as session:
        session.execute(sqlalchemy.text("set default_transaction_read_only = on"))
    with consuming(name, handle, on_error=lambda error, _: errors.append(error)):
        assert (attempts(client, name), invoices()) == ([1], ["a"])
    assert ["read-only" in str(each) for each in errors] == [True]


def test_session_commit_only_flushes(client: weir.Client, source: str, factory: sessionmaker[Session]) -> None:
    def handle(event: weir.Event, delivery: weir.InboxDelivery[Session]) -> None:
        kept.append(session := delivery.tx)
        session.add(bill := Bill(id="before"))
        session.commit()
        assert object_session(bill) is session
        with session.begin():
            session.add(Bill(id="begun"))
        with suppress(sqlalchemy.exc.IntegrityError), session.begin():
            delivery.record({"source": f"{source}/out", "type": "undone"})
            session.add(Bill(id="begun"))
        session.add(Bill(id="pending"))
        if delivery.attempt == 1:
            raise LookupError
        delivery.record({"source": f"{source}/out", "type": "kept"})

    name, kept = subscribe(client, source, "a"), list[Session]()
    assert (consume_once(client, name, factory, handle), invoices()) == ("LookupError()", [])
    assert (consume_once(client, name, factory, handle), invoices()) == ("", ["before", "begun", "pending"])
    assert [each.type for each in stored(client, f"{source}/out", 1)] == ["kept"]
    for session in kept:
        with pytest.raises(sqlalchemy.exc.InvalidRequestError, match="closed"):
            session.add(Bill(id="late"))


def test_an_after_commit_listener_that_raises_fails_the_delivery(
    client: weir.Client, source: str, factory: sessionmaker[Session]
) -> None:
    name = subscribe(client, source, "a")
    sqlalchemy.event.listen(factory, "after_commit", lambda _: 1 / 0)
    consume_once(client, name, factory, lambda _, it: it.tx.add(Bill(id="a")))
    assert_failed_after_commit(client, name)


def catch_failed_flush(session: Session) -> None:
    session.add(Bill(id=None))
    with suppress(sqlalchemy.exc.IntegrityError), pytest.warns(sqlalchemy.exc.SAWarning):
        session.flush()


def catch_failed_statement(session: Session) -> None:
    with suppress(sqlalchemy.exc.DataError):
        session.execute(sqlalchemy.text("select 1 / 0"))
    session.add(Bill(id="pending"))


def roll_back_and_commit(session: Session) -> None:
    session.rollback()
    session.add(Bill(id="unmarked"))
    session.commit()


@pytest.mark.parametrize(
    ("mistake", "error"),
    [
        (catch_failed_flush, "only around a savepoint"),
        (catch_failed_statement, "only around a savepoint"),
        (roll_back_and_commit, "rolled back the inbox's transaction"),
        (Session.rollback, "begin_nested()"),
        (Session.close, "closed its session"),
    ],
)
def test_a_mistake_with_a_session_fails_the_attempt_and_commits_nothing(
    client: weir.Client, source: str, factory: sessionmaker[Session], mistake: Callable[..., object], error: str
) -> None:
    def handle(event: weir.Event, delivery: weir.InboxDelivery[Session]) -> None:
        delivery.tx.add(Bill(id=str(delivery.attempt)))
        if delivery.attempt == 1:
            mistake(delivery.tx)

    name = subscribe(client, source, "a")
    assert error in consume_once(client, name, factory, handle)
    assert (consume_once(client, name, factory, handle), invoices()) == ("", ["2"])


@pytest.mark.parametrize("driver", ASYNC_DRIVERS)
def test_an_async_session_must_be_awaited(client: weir.Client, source: str, driver: str) -> None:
    async def forget(session: AsyncSession) -> None:
        _ = session.execute(sqlalchemy.insert(Bill).values(id="lost"))

    async def handle(session: AsyncSession) -> None:
        kept.append(session)
        async with session.begin():
            session.add(Bill(id="a"))
        await session.commit()
        assert [each.id async for each in await session.stream_scalars(sqlalchemy.select(Bill))] == ["a"]
        session.add(Bill(id="b"))

    name, kept = subscribe(client, source, "a"), list[AsyncSession]()
    assert "did not await execute(). Await each" in consume_once_async(driver, name, forget)
    assert (consume_once_async(driver, name, handle), invoices()) == ("", ["a", "b"])
    with pytest.raises(weir.InboxError, match="after its call had ended"):
        _ = kept[0].flush()


def test_marks_work_with_each_asynchronous_library(client: weir.Client, source: str) -> None:
    async def mark() -> None:
        for driver in ASYNC_DRIVERS:
            engine = create_async_engine(url_for(driver), poolclass=sqlalchemy.NullPool)
            async with async_sessionmaker(engine).begin() as session:
                assert await weir.mark_all_handled_async(session, driver, [b, b]) == [b]
            async with engine.begin() as other:
                assert await weir.mark_all_handled_async(other, driver, [b, a]) == [a]
        connection = await asyncpg.connect(URL)
        with pytest.raises(TypeError, match="none is open"):
            await weir.mark_all_handled_async(connection, "plain", [a])
        async with connection.transaction():
            assert await weir.mark_all_handled_async(connection, "plain", [b, a]) == [b, a]
        await connection.close()

    subscribe(client, source, "ab")
    a, b = stored(client, source, 2)
    asyncio.run(mark())


def test_an_engine_without_transactions_marks_nothing(client: weir.Client, source: str) -> None:
    def stop_at(error: BaseException, _: object) -> None:
        causes.append(error.__cause__)
        stop.set()

    name, stop, causes = subscribe(client, source, "a"), threading.Event(), list[object]()
    engine = sqlalchemy.create_engine(url_for("psycopg"), isolation_level="AUTOCOMMIT", poolclass=sqlalchemy.NullPool)
    inbox = weir.create_inbox(sessionmaker(engine), name="billing")
    client.consume(name, print, inbox=inbox, stop=stop, on_error=stop_at)
    assert "not AUTOCOMMIT" in str(causes)
    with psycopg.connect(URL) as connection:
        assert len(weir.mark_all_handled(connection, "billing", stored(client, source, 1))) == 1


def test_the_limit_follows_the_pool_and_what_cannot_work_is_refused() -> None:
    def limit(url: object = url_for("psycopg"), **options: Any) -> int:  # noqa: ANN401
        engine = sqlalchemy.create_engine(str(url), **options)
        return weir.create_inbox(sessionmaker(engine), name="a").lender.permits.limit

    assert (limit(), limit(pool_size=3, max_overflow=0)) == (14, 2)
    assert min(limit(max_overflow=-1), limit(pool_size=0), limit(poolclass=sqlalchemy.NullPool)) > 1000
    with django_database(pool=True) as alias:
        first, second = (weir.django.create_inbox(name=name, using=alias).lender.permits for name in "ab")
        assert (first.limit, first) == (3, second)
    with pytest.raises(TypeError, match="one connection"):
        limit(poolclass=sqlalchemy.StaticPool)
    with pytest.raises(TypeError, match="needs PostgreSQL"):
        limit("sqlite://")
    with pytest.raises(TypeError, match="Use async_sessionmaker"):
        limit(url_for("asyncpg"))
    with pytest.raises(TypeError, match="bound to an engine"):
        weir.create_inbox(sessionmaker(), name="a")
    for wrong in (AsyncSession(), sqlalchemy.create_engine(url_for("psycopg"))):
        with pytest.raises(TypeError, match=r"^Pass a sessionmaker or async_sessionmaker"):
            weir.create_inbox(wrong, name="a")  # type: ignore[call-overload]
    with pytest.raises(TypeError, match="alias of a PostgreSQL database"):
        weir.django.create_inbox(name="a", using="unknown")
