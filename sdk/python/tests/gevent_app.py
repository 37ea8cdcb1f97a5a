"""A program that gevent has patched, for test_gevent.py. Its arguments are a scenario, a source and options."""

# ruff: noqa: E402
# mypy: disable-error-code=import-untyped

import sys

if "preloaded" in sys.argv:
    import weir

from gevent import monkey

monkey.patch_all()

import asyncio
import logging
import os
import socket
import threading
from typing import Any

import django
import gevent
import greenlet
import psycopg
import psycopg_pool
import pytest

import weir
from weir.testing import run_handler

scenario, source, *options = sys.argv[1:]
URL, TOKEN, DATABASE_URL = (os.environ[name] for name in ("WEIR_URL", "WEIR_TOKEN", "DATABASE_URL"))
client, name = weir.Client(URL, TOKEN, timeout=60), source[1:]

if "django" in options:
    import django.conf
    import django.db

    import weir.django

    database: dict[str, Any] = psycopg.conninfo.conninfo_to_dict(DATABASE_URL)
    engine = "django.db.backends.postgresql"
    django.conf.settings.configure(
        DATABASES={"default": {"ENGINE": engine, "NAME": database.pop("dbname"), "OPTIONS": database}}
    )
    django.setup()


def query() -> None:
    if "django" in options:
        with django.db.connection.cursor() as cursor:
            cursor.execute("select 1")


class DatabaseLog(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        query()
        print(record.getMessage().partition(" on ")[0])


def beside_other_code() -> None:
    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        query()
        assert (event.id, delivery.attempt) != ("a", 1)
        # A socket of gevent can wait only in the thread that created it.
        if event.id == "a":
            gevent.spawn_later(0.01, far.sendall, b"!")
            assert near.recv(1) == b"!"
        near.sendall(event.id.encode())

    def trace(event: str, greenlets: object) -> None:
        switches.append(event)

    switches: list[str] = []
    greenlet.settrace(trace)
    logging.getLogger("weir").addHandler(DatabaseLog())
    (near, far), stop, extra = socket.socketpair(), threading.Event(), dict[str, Any]()
    with psycopg_pool.ConnectionPool(DATABASE_URL, min_size=2) as pool:
        if "inbox" in options:
            is_django = "django" in options
            extra["inbox"] = weir.django.create_inbox(name=name) if is_django else weir.create_inbox(pool, name=name)
        consumer = gevent.spawn(client.consume, name, handle, stop=stop, **extra)
        assert far.recv(1) == b"a"
        switches.clear()
        query()
        asyncio.run(asyncio.sleep(0.01))
        client.ensure_subscription(name)
        with pytest.raises(weir.WeirError):
            client.ensure_subscription(f"{name}-bad", filter="type = (")
        gevent.joinall(
            [gevent.spawn(client.publish, {"source": source, "type": "t"}) for _ in range(5)], raise_error=True
        )
        assert len(far.makefile("rb").read(5 * 36)) == 5 * 36
        assert switches
        stop.set()
        consumer.get()
    run_handler(lambda *_: query(), {"source": source, "type": "t"})
    assert greenlet.gettrace() is trace


def timeouts() -> None:
    def time_out() -> None:
        with gevent.Timeout(0.01):
            threading.Event().wait()

    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        if delivery.attempt == 1:
            time_out()
        stop.set()

    stop = threading.Event()
    logging.getLogger("weir").addHandler(DatabaseLog())
    client.consume(name, handle, stop=stop, on_error=lambda *_: time_out())


def async_client() -> None:
    with pytest.raises(RuntimeError, match="Use Client with ordinary functions"):
        asyncio.run(weir.AsyncClient(URL, TOKEN).consume(name, lambda *_: query(), on_error=lambda *_: None))


globals()[scenario]()
