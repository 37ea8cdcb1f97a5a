"""What the inbox does with each of Python's drivers. test/sdk/scenarios/ has the cases that both SDKs share."""

import asyncio
import inspect
import os
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, nullcontext, suppress
from decimal import Decimal
from typing import Any, assert_type

import asyncpg
import psycopg
import pytest
from conftest import LIMIT, Consuming, async_client, stored, until
from opentelemetry import trace
from psycopg.rows import DictRow, TupleRow, dict_row
from psycopg_pool import AsyncConnectionPool, ConnectionPool
from test_consume import DELIVERED, deliveries, subscribe

import weir
from weir._inbox import own_marks

Connection = psycopg.Connection[TupleRow]
URL = os.environ["DATABASE_URL"]
MARK_IN_SQL = "select weir.mark_handled('billing', %s, %s, %s)"
ASYNC_DRIVERS = ["psycopg", "asyncpg"]


@pytest.fixture
def pool() -> Iterator[ConnectionPool[Connection]]:
    with ConnectionPool[Connection](URL, min_size=2) as opened:
        yield opened


@pytest.fixture
def table(source: str) -> str:
    name = source[1:].replace("-", "_")
    with psycopg.connect(URL) as connection:
        connection.execute(f"create table {name} (id text primary key)")
    return name


def rows(table: str) -> list[str]:
    """The lock shows that no transaction which wrote to the table is still open."""
    with psycopg.connect(URL) as connection:
        connection.execute(f"set local lock_timeout = '{LIMIT}s'; lock {table}")
        return [id for (id,) in connection.execute(f"select id from {table} order by id")]


def consume_once(client: weir.Client, name: str, pool: Any, handler: Callable[..., object], **options: Any) -> str:  # noqa: ANN401
    """Stops after the first call, and returns the errors. `pool` may also be an inbox."""
    stop, errors = threading.Event(), list[BaseException]()

    def handle(event: weir.Event, delivery: weir.InboxDelivery[Any]) -> object:
        stop.set()
        return handler(event, delivery)

    inbox: Any = pool if isinstance(pool, weir.Inbox) else weir.create_inbox(pool, name="billing")
    client.consume(name, handle, inbox=inbox, stop=stop, on_error=lambda error, _: errors.append(error), **options)
    return "".join(map(repr, errors))


def with_async_pool(driver: str, use: Callable[[Any], Awaitable[object]]) -> None:
    async def main() -> None:
        pool = AsyncConnectionPool(URL, min_size=1, open=False) if driver == "psycopg" else None
        async with pool or asyncpg.create_pool(URL, min_size=1, max_size=1) as opened:
            await use(weir.create_inbox(opened, name="billing"))

    asyncio.run(main())


def consume_once_async(driver: str, name: str, handler: Callable[..., Awaitable[object]]) -> str:
    stop, errors = asyncio.Event(), list[BaseException]()

    async def handle(event: weir.Event, delivery: weir.AsyncInboxDelivery[Any]) -> None:
        stop.set()
        await handler(event, delivery)

    options: Any = {"stop": stop, "on_error": lambda error, _: errors.append(error)}
    with_async_pool(driver, lambda inbox: async_client().consume(name, handle, inbox=inbox, **options))
    return "".join(map(repr, errors))


async def tx_has_the_type_of_the_pools_connections(
    blocking: ConnectionPool[psycopg.Connection[DictRow]],
    psycopg_async: AsyncConnectionPool[psycopg.AsyncConnection[TupleRow]],
    other: asyncpg.Pool[asyncpg.Record],
    client: weir.Client,
) -> None:
    """Only mypy reads this."""

    def handle(event: weir.Event, delivery: weir.InboxDelivery[Connection]) -> None:
        assert_type(delivery.tx, Connection)

    inbox = assert_type(weir.create_inbox(blocking, name="a"), weir.Inbox[psycopg.Connection[DictRow]])
    client.consume("a", handle, inbox=inbox)  # type: ignore[arg-type]
    client.consume("a", {"t": handle}, inbox=weir.create_inbox(ConnectionPool[Connection](), name="a"))
    client.consume("a", handle)  # type: ignore[arg-type]
    assert_type(weir.create_inbox(psycopg_async, name="a"), weir.AsyncInbox[psycopg.AsyncConnection[TupleRow]])
    proxies = weir.create_inbox(other, name="a")
    assert_type(proxies, "weir.AsyncInbox[asyncpg.pool.PoolConnectionProxy[asyncpg.Record]]")
    client.consume("a", print, inbox=proxies)  # type: ignore[call-overload]


def test_a_recorded_event_is_what_publish_would_send(client: weir.Client, source: str, pool: ConnectionPool) -> None:
    event: weir.NewEvent = {
        "source": f"{source}/out",
        "type": "t",
        "subject": "é",
        "data": {"b": Decimal("19.90"), "a": 2**70},
        "extensions": {"count": 1, "flag": True},
    }

    def handle(cause: weir.Event, delivery: weir.InboxDelivery[Connection]) -> None:
        with trace.use_span(trace.NonRecordingSpan(trace.SpanContext(1, 1, is_remote=False))):
            names.append(delivery.record(event))
        client.publish({**event, "caused_by": cause})

    names: list[str] = []
    assert consume_once(client, subscribe(client, source, "a"), pool, handle) == ""
    recorded, published = stored(client, event["source"], 2)
    assert ([recorded.name], recorded.subject, recorded.data_bytes) == (names, "é", published.data_bytes)
    assert recorded.extensions.items() >= published.extensions.items() >= {("causationid", "a")}
    assert recorded.extensions["traceparent"] == f"00-{1:032}-{1:016}-00"


def test_the_pools_own_settings_apply_and_survive(client: weir.Client, source: str, table: str) -> None:
    def configure(connection: Connection) -> None:
        connection.isolation_level = psycopg.IsolationLevel.SERIALIZABLE

    def handle(event: weir.Event, delivery: weir.InboxDelivery[Any]) -> None:
        assert isinstance(delivery.tx, psycopg.Connection)
        with suppress(psycopg.DataError), delivery.tx.transaction():
            delivery.tx.execute("select 1 / 0")
        with delivery.tx.cursor() as cursor, cursor.copy(f"copy {table} from stdin") as copy:
            copy.write_row(["a"])
        assert delivery.tx.execute("show transaction_isolation").fetchone() == {"transaction_isolation": "serializable"}
        if delivery.attempt == 1:
            raise LookupError

    name = subscribe(client, source, "a")
    settings = {"autocommit": True, "row_factory": dict_row, "cursor_factory": psycopg.ClientCursor}
    with ConnectionPool(URL, min_size=1, kwargs=settings, configure=configure) as pool:
        assert (consume_once(client, name, pool, handle), rows(table)) == ("LookupError()", [])
        assert (consume_once(client, name, pool, handle), rows(table)) == ("", ["a"])
        with pool.connection() as connection:
            assert connection.autocommit


@pytest.mark.parametrize(("level", "expected"), [("off", "on"), ("local", "local")])
def test_marks_commit_durably(level: str, expected: str) -> None:
    with psycopg.connect(URL, options=f"-c synchronous_commit={level}") as connection:
        # Without events, weir.mark_handled is not called. That of an older outbox leaves the setting alone.
        weir.mark_all_handled(connection, "billing", [])
        assert connection.execute("show synchronous_commit").fetchone() == (expected,)
        connection.commit()
        assert connection.execute("show synchronous_commit").fetchone() == (level,)


def test_the_commit_is_durable_even_if_the_handler_turns_that_off(
    client: weir.Client, source: str, pool: ConnectionPool, table: str
) -> None:
    def handle(event: weir.Event, delivery: weir.InboxDelivery[Connection]) -> None:
        delivery.tx.execute(f"""
            create function {table}() returns trigger language plpgsql
              as $$ begin update {table} set id = current_setting('synchronous_commit'); return null; end $$;
            create constraint trigger at_commit after insert on {table} initially deferred
              for each row execute function {table}();
            set local synchronous_commit = off;
            insert into {table} values ('unknown')""")

    assert (consume_once(client, subscribe(client, source, "a"), pool, handle), rows(table)) == ("", ["on"])


def test_connections_that_closed_while_idle_are_skipped_at_once(client: weir.Client, source: str) -> None:
    with ConnectionPool(URL, min_size=5, kwargs={"application_name": source}) as pool, psycopg.connect(URL) as other:
        pool.wait()
        other.execute(
            "select pg_terminate_backend(pid, 60000) from pg_stat_activity where application_name = %s", [source]
        )
        assert consume_once(client, subscribe(client, source, "a"), pool, print) == ""


def test_a_cursor_that_a_handler_keeps_stops_working(
    client: weir.Client, source: str, pool: ConnectionPool, table: str, caplog: pytest.LogCaptureFixture
) -> None:
    kept: list[psycopg.Cursor] = []
    consume_once(client, subscribe(client, source, "a"), pool, lambda _, it: kept.append(it.tx.execute("select")))
    with pytest.raises(weir.InboxError, match="after its call had ended"):
        kept[0].execute(f"insert into {table} values ('late')")
    assert "came after the commit" in caplog.text
    assert "Do only the missing work" in caplog.text
    assert rows(table) == []


def test_a_thread_that_hangs_in_a_copy_does_not_keep_its_connection(
    client: weir.Client, source: str, table: str
) -> None:
    def hang(event: weir.Event, delivery: weir.InboxDelivery[Connection]) -> None:
        with delivery.tx.cursor().copy(f"copy {table} from stdin") as copy:
            copy.write_row(["a"])
            may_end.wait()

    name, may_end = subscribe(client, source, "a"), threading.Event()
    with ConnectionPool(URL, min_size=1) as pool:
        assert "within stop_timeout" in consume_once(client, name, pool, hang, stop_timeout=0.3)
        with pool.connection() as connection:
            connection.execute(f"insert into {table} values ('next')")
    assert rows(table) == ["next"]
    may_end.set()


@pytest.mark.parametrize("consuming", ["blocking"], indirect=True)
def test_two_subscriptions_share_a_name_only_if_one_replaces_the_other(
    client: weir.Client, source: str, pool: ConnectionPool, consuming: Consuming
) -> None:
    old, other, new = (f"{source[1:]}-{each}" for each in ("old", "other", "new"))
    for each in (old, other, new):
        client.ensure_subscription(each, filter=f'source = "{source}"')
    client.publish({"source": source, "type": "t"})
    consume_once(client, old, pool, print)
    inbox, calls, errors = weir.create_inbox(pool, name="billing"), list[object](), list[BaseException]()
    with consuming(other, lambda *it: calls.append(it), inbox=inbox, on_error=lambda error, _: errors.append(error)):
        until(lambda: deliveries(client, f"subscriptions/{other}")[0].attempt_count)
    assert str(errors[0]).index("option replaces") < str(errors[0]).index("another name")
    with consuming(new, lambda *it: calls.append(it), inbox=weir.create_inbox(pool, name="billing", replaces=[old])):
        until(lambda: deliveries(client, f"subscriptions/{new}")[0].state == DELIVERED)
    assert calls == []
    with pytest.raises(TypeError, match="must be a list"):
        weir.create_inbox(pool, name="billing", replaces=old)


@pytest.mark.parametrize("has_blocks", [False, True])
def test_concurrent_handlers_that_mark_on_one_connection_both_fail(
    client: weir.Client, source: str, table: str, consuming: Consuming, has_blocks: bool
) -> None:
    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        if event.id == "b":
            assert has_marked.wait(LIMIT)
        with shared.transaction() if has_blocks else nullcontext():
            if not weir.mark_all_handled(shared, "billing", [event]):
                return
            has_marked.set()
            # A retry may begin before the consumer stops, and have the connection to itself.
            until(lambda: delivery.attempt > 1 or any(call.sharing for call in [*own_marks.transactions]))
            shared.execute(f"insert into {table} values ('{event.id}')")
        shared.commit()

    name, has_marked, errors = subscribe(client, source, "ab"), threading.Event(), dict[str, BaseException]()
    with (
        closing(psycopg.connect(URL)) as shared,
        consuming(name, handle, on_error=lambda error, delivery: errors.setdefault(delivery.name, error)),
    ):
        until(lambda: len(errors) == 2)
    delivered = [each.event.rpartition(":")[2] for each in deliveries(client, name) if each.state == DELIVERED]
    assert set(delivered) <= set(rows(table))
    assert has_blocks or all("own connection" in str(each) for each in errors.values())


def test_a_stop_ends_the_wait_for_a_connection_and_loses_none(client: weir.Client, source: str) -> None:
    def stop_while_it_waits() -> None:
        until(lambda: pool.get_stats()["requests_waiting"])
        stop.set()

    name, stop, errors = subscribe(client, source, "a"), threading.Event(), list[BaseException]()
    with ConnectionPool(URL, min_size=1) as pool:
        inbox = weir.create_inbox(pool, name="billing")
        with pool.connection():
            threading.Thread(target=stop_while_it_waits).start()
            client.consume(name, print, inbox=inbox, stop=stop, on_error=lambda error, _: errors.append(error))
        with pool.connection():
            assert "was stopped" in str(errors)
    assert [(each.leased, each.attempt_count) for each in deliveries(client, name)] == [(False, 0)]


@pytest.mark.parametrize(
    ("mistake", "error"),
    [
        (lambda event, it: weir.mark_all_handled(it.tx, "billing", [event]), "already marked"),
        (lambda event, it: it.tx.execute(MARK_IN_SQL, [event.source, event.id, event.time]), "already marked"),
        (lambda _, it: it.record({"source": "/a", "type": "t", "extensions": {"Bad": "a"}}), "not a valid name"),
    ],
)
def test_a_mistake_that_would_lose_work_fails_the_attempt(
    client: weir.Client, source: str, pool: ConnectionPool, mistake: Callable[..., object], error: str
) -> None:
    def handle(*arguments: object) -> None:
        with suppress(ValueError):
            mistake(*arguments)

    assert error in consume_once(client, subscribe(client, source, "a"), pool, handle)


def test_a_batch_that_commits_and_fails_leaves_no_event_of_a_key_delivered(
    client: weir.Client, source: str, pool: ConnectionPool
) -> None:
    def handle(events: list[weir.Event], _: object, tx: Connection) -> None:
        stop.set()
        tx.commit()
        tx.execute("select 1 / 0")

    name, stop = subscribe(client, source, "abc", ordered=True), threading.Event()
    client.consume_batch(name, handle, inbox=weir.create_inbox(pool, name="billing"), max_size=3, stop=stop)
    assert [each.failure_reason for each in deliveries(client, name)] == ["REJECTED"] * 3


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
@pytest.mark.parametrize("driver", ASYNC_DRIVERS)
def test_a_call_that_is_not_awaited_fails_the_attempt(
    client: weir.Client, source: str, table: str, driver: str
) -> None:
    async def handle(event: weir.Event, delivery: weir.AsyncInboxDelivery[Any]) -> None:
        async with delivery.tx.transaction():
            await delivery.tx.execute(f"insert into {table} values ('{delivery.attempt}')")
        if delivery.attempt == 1:
            delivery.tx.execute("select")
        if delivery.attempt == 2:
            assert inspect.iscoroutine(delivery.record({"source": source, "type": "t"}))

    name = subscribe(client, source, "a")
    assert ["Await each" in consume_once_async(driver, name, handle) for _ in range(3)] == [True, True, False]
    assert (rows(table), [each.state for each in deliveries(client, name)]) == (["3"], [DELIVERED])


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
def test_async_cursors_work_as_usual_but_must_be_awaited(client: weir.Client, source: str, table: str) -> None:
    async def handle(event: weir.Event, delivery: weir.AsyncInboxDelivery[Any]) -> None:
        async with delivery.tx.transaction() as savepoint:
            await delivery.tx.execute(f"insert into {table} values ('undone')")
            raise psycopg.Rollback(savepoint)
        async with delivery.tx.cursor("named") as named:
            assert isinstance(named, psycopg.AsyncServerCursor)
            assert [row async for row in await named.execute("select 1")] == [(1,)]
        async with delivery.tx.cursor() as cursor:
            assert [row async for row in cursor.stream("select 1")] == [(1,)]
            insert = cursor.executemany(f"insert into {table} values (%s)", [["inserted"]])
            if delivery.attempt != 1:
                await insert
            async with cursor.copy(f"copy {table} from stdin") as copy:
                write = copy.write_row(["copied"])
                if delivery.attempt != 2:
                    await write

    name = subscribe(client, source, "a")
    for _ in range(2):
        assert "Await each" in consume_once_async("psycopg", name, handle)
    assert (consume_once_async("psycopg", name, handle), rows(table)) == ("", ["copied", "inserted"])


def test_a_closed_connection_of_asyncpg_is_named(client: weir.Client, source: str) -> None:
    async def handle(event: weir.Event, delivery: weir.AsyncInboxDelivery[Any]) -> None:
        closed = asyncio.Event()
        delivery.tx.add_termination_listener(lambda _: closed.set())
        await delivery.tx.execute("set local idle_in_transaction_session_timeout = 50")
        await closed.wait()
        await delivery.tx.execute("select")

    assert "database connection failed" in consume_once_async("asyncpg", subscribe(client, source, "a"), handle)


@pytest.mark.release
def test_a_connection_check_that_hangs_frees_its_permit(client: weir.Client, source: str) -> None:
    may_end, first = threading.Event(), threading.Lock()

    def check(connection: Connection) -> None:
        if first.acquire(blocking=False):
            may_end.wait(LIMIT)

    with ConnectionPool(URL, min_size=2, check=check) as pool:
        errors = consume_once(client, subscribe(client, source, "a"), pool, lambda *_: may_end.set())
        assert errors.count("no database connection") == 1
        until(lambda: pool.get_stats()["pool_available"] == 2)


@pytest.mark.parametrize("driver", ASYNC_DRIVERS)
def test_cancelling_twice_cancels_the_statement_and_frees_the_connection(
    client: weir.Client, source: str, table: str, driver: str
) -> None:
    name, has_begun, stop = subscribe(client, source, "a", lease=1), asyncio.Event(), asyncio.Event()

    async def handle(event: weir.Event, delivery: weir.AsyncInboxDelivery[Any]) -> None:
        await delivery.tx.execute(f"insert into {table} values ('{delivery.attempt}')")
        if delivery.attempt == 1:
            has_begun.set()
            await delivery.tx.execute("select pg_sleep(3600)")
        stop.set()

    async def use(inbox: weir.AsyncInbox[Any]) -> None:
        consuming = asyncio.create_task(async_client().consume(name, handle, inbox=inbox))
        await has_begun.wait()
        for _ in range(2):
            await asyncio.to_thread(deliveries, client, name)
            consuming.cancel()
        await asyncio.wait([consuming])
        assert await asyncio.to_thread(rows, table) == []
        await async_client().consume(name, handle, inbox=inbox, stop=stop)

    with_async_pool(driver, use)
    assert rows(table) == ["2"]


def test_what_cannot_work_is_refused_before_pulling(client: weir.Client, pool: ConnectionPool) -> None:
    inbox: Any = weir.create_inbox(pool, name="billing")
    with pool.connection() as connection, pytest.raises(TypeError, match=r"needs a pool .* not psycopg\.Connection"):
        weir.create_inbox(connection, name="billing")  # type: ignore[call-overload]
    with pytest.raises(TypeError, match="name of the consumer"):
        weir.create_inbox(pool, name="")
    with pytest.raises(TypeError, match="AsyncConnectionPool"):
        asyncio.run(async_client().consume("unknown", print, inbox=inbox))
    with pytest.raises(TypeError, match="three arguments"):
        client.consume_batch("unknown", lambda _events, _deliveries: None, inbox=inbox)


def test_stop_timeout_rolls_back_and_uses_no_attempt(
    client: weir.Client, source: str, pool: ConnectionPool, table: str
) -> None:
    def hang(event: weir.Event, delivery: weir.InboxDelivery[Connection]) -> None:
        delivery.tx.execute(f"insert into {table} values ('abandoned'); select pg_sleep(3600)")

    def finish(event: weir.Event, delivery: weir.InboxDelivery[Connection]) -> None:
        delivery.tx.execute(f"insert into {table} values ('{delivery.attempt}')")

    name = subscribe(client, source, "a", lease=10)
    assert "within stop_timeout" in consume_once(client, name, pool, hang, stop_timeout=0.1)
    assert [(each.leased, each.attempt_count) for each in deliveries(client, name)] == [(False, 0)]
    assert (consume_once(client, name, pool, finish), rows(table)) == ("", ["1"])


@pytest.mark.parametrize("count", [1, 7])
def test_skipped_events_are_recorded(client: weir.Client, source: str, pool: ConnectionPool, count: int) -> None:
    name = subscribe(client, source, [*"abcdefg"[:count], "new"], ordered=True)
    with pool.connection() as connection:
        weir.mark_all_handled(connection, "billing", [each for each in stored(client, source, 1) if each.id != "new"])
    if count == 1:
        # After a stop, acknowledgements have a call of their own. Otherwise, pulls carry them.
        stop, inbox = threading.Event(), weir.create_inbox(pool, name="billing")
        client.consume_batch(name, lambda *_: stop.set(), inbox=inbox, stop=stop, max_size=2)
    else:
        consume_once(client, name, pool, print)
    skipped = {
        each.event.rpartition(":")[2]: each.last_attempt and each.last_attempt.skipped
        for each in deliveries(client, name)
    }
    assert skipped == {**dict.fromkeys("abcdefg"[:count], True), "new": False}


def test_before_libpq_17_a_statement_is_cancelled_from_another_connection(
    client: weir.Client, source: str, pool: ConnectionPool, table: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def hang(event: weir.Event, delivery: weir.InboxDelivery[Connection]) -> None:
        delivery.tx.execute(f"insert into {table} values ('abandoned'); select pg_sleep(3600)")

    # With such a libpq, `cancel_safe` calls `cancel`, which holds the GIL until the database answers.
    cancelled: list[Connection] = []
    monkeypatch.setattr(psycopg.capabilities, "has_cancel_safe", lambda: False)
    monkeypatch.setattr(psycopg.Connection, "cancel", lambda connection: cancelled.append(connection))
    assert "within stop_timeout" in consume_once(client, subscribe(client, source, "a"), pool, hang, stop_timeout=0.1)
    assert cancelled == []
    assert rows(table) == []
