"""Django's connections, as async handlers and log handlers use them."""

import asyncio
import logging
import os
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any

import pytest
from asgiref.sync import sync_to_async
from conftest import LIMIT, Consuming, async_client, until
from django.db import connections
from test_consume import deliveries, subscribe
from test_orms import Invoice, attempts, django_database, drop_sessions, invoices, sessions, table  # noqa: F401

import weir
import weir._log

POOL = {"pool": {"min_size": 3, "timeout": 5}}


@asynccontextmanager
async def async_consumer(name: str, handler: Callable[..., Awaitable[object]]) -> AsyncIterator[None]:
    stop = asyncio.Event()
    consumer = asyncio.create_task(async_client().consume(name, handler, stop=stop))
    try:
        yield
    finally:
        stop.set()
        await consumer


@contextmanager
def shared_database(**options: Any) -> Iterator[str]:  # noqa: ANN401
    with django_database(**options) as alias:
        try:
            yield alias
        finally:
            asyncio.run(sync_to_async(connections.close_all)())


def backend_pid(alias: str) -> object:
    with connections[alias].cursor() as cursor:
        return cursor.execute("select pg_backend_pid()").fetchone()[0]


def deliver(client: weir.Client, source: str, name: str, event_id: str) -> list[int]:
    count = len(deliveries(client, name))
    client.publish({"source": source, "type": "t", "id": event_id, "idempotency_key": event_id})
    until(lambda: len(deliveries(client, name)) > count)
    return attempts(client, name)


@pytest.mark.parametrize(
    "options", [{}, {"CONN_MAX_AGE": None}, {"CONN_MAX_AGE": None, "CONN_HEALTH_CHECKS": True}, POOL], ids=str
)
def test_async_handlers_recover_from_a_closed_connection_without_an_attempt(
    client: weir.Client, source: str, options: dict[str, Any]
) -> None:
    async def handle(event: weir.Event, delivery: object) -> None:
        await Invoice.objects.using(alias).acreate(id=event.id)

    async def main() -> None:
        # The first connection is the application's, and a handler opens the next.
        await Invoice.objects.using(alias).acount()
        async with async_consumer(name, handle):
            for event_id in "ab":
                await asyncio.to_thread(drop_sessions, alias)
                assert set(await asyncio.to_thread(deliver, client, source, name, event_id)) == {1}

    name = subscribe(client, source, "", attempts=2)
    with shared_database(**options) as alias:
        asyncio.run(main())
    assert invoices() == ["a", "b"]


@pytest.mark.parametrize("has_health_checks", [False, True])
def test_blocking_handlers_reuse_a_persistent_connection_until_it_breaks(
    client: weir.Client, source: str, consuming: Consuming, has_health_checks: bool
) -> None:
    name, pids = subscribe(client, source, "ab"), set[object]()
    with (
        django_database(CONN_MAX_AGE=None, CONN_HEALTH_CHECKS=has_health_checks) as alias,
        consuming(name, lambda *_: pids.add(backend_pid(alias)), concurrency=1),
    ):
        assert (attempts(client, name), len(pids)) == ([1, 1], 1)
        drop_sessions(alias)
        assert deliver(client, source, name, "c") == [1, 1, 1]


@pytest.mark.parametrize("options", [{}, {"CONN_MAX_AGE": 600}, POOL], ids=str)
def test_async_handlers_keep_their_connection_for_conn_max_age(
    client: weir.Client, source: str, options: dict[str, Any]
) -> None:
    async def handle(event: weir.Event, delivery: object) -> None:
        pids.add(await sync_to_async(backend_pid)(alias))

    async def main() -> None:
        async with async_consumer(name, handle):
            await asyncio.to_thread(attempts, client, name)

    name, pids = subscribe(client, source, "abcdef", ordered=True), set[object]()
    with shared_database(**options) as alias:
        asyncio.run(main())
        if options == POOL:
            wrapper: Any = connections[alias]
            until(lambda: wrapper.pool.get_stats()["pool_available"] == 3)
        elif options:
            assert sessions(alias) == [(pid,) for pid in pids]
            assert len(pids) == 1
        else:
            until(lambda: not sessions(alias))


@pytest.mark.parametrize("reader", ["application", "handler"])
def test_a_handler_that_ends_closes_no_cursor_of_other_code(client: weir.Client, source: str, reader: str) -> None:
    async def read() -> None:
        async for invoice in Invoice.objects.using(alias).order_by("id").aiterator(chunk_size=1):
            seen.append(invoice.id)
            client.publish({"source": source, "type": "t"})
            await has_handled.get()
        has_read.set()

    async def handle(event: weir.Event, delivery: object) -> None:
        if event.id == "reader":
            await read()
        else:
            await Invoice.objects.using(alias).acount()
            asyncio.get_running_loop().call_later(0.01, has_handled.put_nowait, None)

    async def main() -> None:
        async with asyncio.timeout(LIMIT), async_consumer(name, handle):
            await (read() if reader == "application" else has_read.wait())

    name = subscribe(client, source, ["reader"] if reader == "handler" else [])
    seen, has_handled, has_read = list[str](), asyncio.Queue[None](), asyncio.Event()
    with shared_database() as alias:
        Invoice.objects.using(alias).bulk_create(Invoice(id=each) for each in "abc")
        asyncio.run(main())
    assert seen == ["a", "b", "c"]


def test_a_busy_shared_thread_holds_up_no_handler_that_does_not_need_it(client: weir.Client, source: str) -> None:
    async def handle(event: weir.Event, delivery: object) -> None:
        pass

    async def main() -> None:
        busy = asyncio.create_task(sync_to_async(may_end.wait)(2 * LIMIT))
        async with async_consumer(name, handle):
            assert await asyncio.to_thread(attempts, client, name) == [1] * 3
        assert asyncio.all_tasks() >= {busy}
        may_end.set()
        await busy

    name, may_end = subscribe(client, source, "abc", ordered=True), threading.Event()
    asyncio.run(main())


class Handler(logging.Handler):
    def __init__(self, write: Callable[[str], object], level: int = logging.NOTSET) -> None:
        super().__init__(level)
        self.write = write

    def emit(self, record: logging.LogRecord) -> None:
        self.write(record.getMessage())


def fail_once(event: weir.Event, delivery: weir.Delivery) -> None:
    if delivery.attempt == 1:
        raise LookupError("No such customer")


@pytest.mark.parametrize("is_broken", [False, True])
def test_every_log_handler_gets_an_error_once_although_one_uses_the_orm(
    client: weir.Client,
    source: str,
    consuming: Consuming,
    is_broken: bool,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    capsys: pytest.CaptureFixture[str],
) -> None:
    def save(line: str) -> None:
        Invoice.objects.using(alias).create(id="\0" if is_broken else line)

    monkeypatch.setattr(weir._log, "THREAD_WAIT", LIMIT)
    name, before, after, critical = subscribe(client, source, "a"), list[str](), list[str](), list[str]()
    handlers = [*map(Handler, (before.append, save, after.append)), Handler(critical.append, logging.CRITICAL)]
    monkeypatch.setattr(logging.getLogger("weir"), "handlers", handlers)
    with django_database(CONN_MAX_AGE=None) as alias:
        with consuming(name, fail_once):
            assert attempts(client, name) == [2]
        until(lambda: not sessions(alias))
    line = f"The handler failed on {deliveries(client, name)[0].name}"
    assert (before, after, caplog.messages, critical) == ([line], [line], [line], [])
    assert invoices() == ([] if is_broken else [line])
    assert ("LookupError: No such customer" in capsys.readouterr().err) == is_broken


def test_a_log_handler_whose_database_hangs_holds_up_no_event(
    client: weir.Client, source: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def save(line: str) -> None:
        Invoice.objects.using(alias).count()
        may_end.wait(2 * LIMIT)

    monkeypatch.setattr(weir._log, "THREAD_WAIT", 0.05)
    name, logger, stop, may_end = (
        subscribe(client, source, "ab"),
        logging.Logger("own"),
        threading.Event(),
        threading.Event(),
    )
    logger.addHandler(Handler(save))
    own = weir.Client(os.environ["WEIR_URL"], os.environ["WEIR_TOKEN"], logger=logger)
    with django_database() as alias:
        (consumer := threading.Thread(target=lambda: own.consume(name, fail_once, stop=stop), daemon=True)).start()
        assert attempts(client, name) == [2, 2]
        stop.set()
        consumer.join()
        may_end.set()
    assert capsys.readouterr().err.count("The handler failed on") == 2
