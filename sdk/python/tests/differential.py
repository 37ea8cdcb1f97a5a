"""Runs one piece of service code in its library's own transaction and in the inbox, so that tests can compare the two.

Each run begins with one empty cart. A trigger counts a cart's lines, so the database changes rows behind an ORM's back.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextvars import ContextVar, copy_context
from dataclasses import dataclass, field
from functools import cache
from typing import Any
from uuid import uuid4

import psycopg
from conftest import async_client
from test_consume import subscribe
from test_inbox import URL, consume_once

import weir

SCHEMA = """
drop table if exists lines, carts;
create table carts (id int primary key, total int not null default 0, line_count int not null default 0);
create table lines (id serial primary key, cart_id int not null references carts deferrable, amount int unique);
create or replace function count_line() returns trigger language plpgsql
  as $$ begin update carts set line_count = line_count + 1 where id = new.cart_id; return null; end $$;
create trigger counted after insert on lines for each row execute function count_line()"""
RESET = "delete from lines; delete from carts; alter sequence lines_id_seq restart; insert into carts values (1)"
ROWS = """select array(select array[id, total, line_count]::text from carts order by id),
  array(select amount from lines order by amount)"""

user = ContextVar("user", default="nobody")


@cache
def observer() -> psycopg.Connection[Any]:
    """Another session, which sees only what has been committed."""
    connection = psycopg.connect(URL, autocommit=True, options="-c lock_timeout=60s")
    connection.execute(SCHEMA)
    return connection


def committed_amounts() -> list[int]:
    return list(observer().execute(ROWS).fetchall()[0][1])


@dataclass
class Run:
    """Everything that the service code, its hooks and other sessions have seen."""

    seen: list[object] = field(default_factory=list)
    rows: object = None
    error: str = ""

    def __post_init__(self) -> None:
        observer().execute(RESET)

    def read(self, *values: object) -> None:
        self.seen.extend(values)

    def hook(self, name: object) -> None:
        self.seen.append((name, committed_amounts()))

    def end(self, error: str) -> Run:
        self.rows, self.error = observer().execute(ROWS).fetchone(), error
        return self


def on_its_own(transact: Callable[[Run], object]) -> Run:
    """A service fails on purpose by raising a LookupError."""
    run = Run()
    try:
        copy_context().run(transact, run)
    except LookupError as error:
        return run.end(repr(error))
    return run.end("")


def new_subscription(client: weir.Client) -> str:
    return subscribe(client, f"/test-{uuid4().hex[:12]}", "a")


def in_inbox(client: weir.Client, pool: object, service: Callable[[Any, Run], object]) -> Run:
    run = Run()
    return run.end(consume_once(client, new_subscription(client), pool, lambda _, it: service(it.tx, run)))


async def in_async_inbox(client: weir.Client, pool: Any, service: Callable[[Any, Run], Awaitable[object]]) -> Run:  # noqa: ANN401
    run, stop, errors = Run(), asyncio.Event(), list[BaseException]()

    async def handle(event: weir.Event, delivery: weir.AsyncInboxDelivery[Any]) -> None:
        stop.set()
        await service(delivery.tx, run)

    name, inbox = new_subscription(client), weir.create_inbox(pool, name="billing")
    await async_client().consume(name, handle, inbox=inbox, stop=stop, on_error=lambda it, _: errors.append(it))
    return run.end("".join(map(repr, errors)))


class Services(list[Callable[..., Any]]):
    """A decorator that collects functions."""

    def __call__(self, service: Callable[..., Any]) -> Callable[..., Any]:
        self.append(service)
        return service
