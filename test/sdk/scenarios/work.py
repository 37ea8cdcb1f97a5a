"""The application behind a scenario's handler, like work.ts.

Everything is written as coroutines. For the blocking client they never suspend, because `Blocking` blocks instead.
"""

import asyncio
import inspect
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

import asyncpg
import psycopg
import psycopg_pool

import weir

HOUR = 3600
CONNECT_TIMEOUT = 5
INSERT = "insert into work (source, id) values (%s, %s)"


async def result_of(value):
    return await value if inspect.isawaitable(value) else value


class Asyncio:
    """weir.AsyncClient, with psycopg."""

    Client, Event, sleep = weir.AsyncClient, asyncio.Event, staticmethod(asyncio.sleep)
    # The event loop keeps only weak references.
    tasks = set()
    settings = {"connect_timeout": CONNECT_TIMEOUT}
    data_errors = (psycopg.DataError, asyncpg.DataError)
    # What a write after the end of its transaction raises.
    refusals = (weir.InboxError,)

    def spawn(self, coroutine):
        self.tasks.add(task := asyncio.create_task(coroutine))
        return task

    async def gather(self, coroutines, return_exceptions=False):
        return await asyncio.gather(*coroutines, return_exceptions=return_exceptions)

    async def open_pool(self, url, size):
        pool = psycopg_pool.AsyncConnectionPool(url, min_size=0, max_size=size, kwargs=self.settings, open=False)
        await pool.open()
        return pool

    def create_inbox(self, pool, name):
        return weir.create_inbox(pool, name=name)

    async def close_pool(self, pool):
        await result_of(await asyncio.to_thread(pool.close))

    async def query_pool(self, pool):
        async with pool.connection() as connection:
            await connection.execute("select 1")

    async def execute(self, tx, text, *values):
        await result_of(tx.execute(text, values))

    async def insert(self, tx, source, id):
        await self.execute(tx, INSERT, source, id)

    async def prepare_insert(self, tx, *values):
        """Returns a function that inserts a row without using tx again."""
        return partial(tx.cursor().execute, INSERT, values)

    async def connect(self, url):
        return await psycopg.AsyncConnection.connect(url)

    async def mark_all_handled(self, *arguments):
        return await weir.mark_all_handled_async(*arguments)


class Asyncpg(Asyncio):
    """weir.AsyncClient, with asyncpg. Handlers that mark events themselves still need psycopg."""

    async def open_pool(self, url, size):
        return await asyncpg.create_pool(url, min_size=0, max_size=size, timeout=CONNECT_TIMEOUT)

    async def query_pool(self, pool):
        await pool.execute("select 1")

    async def execute(self, tx, text, *values):
        if type(tx) is psycopg.AsyncConnection:
            await tx.execute(text, values)
        else:
            await tx.execute(text % tuple(f"${at + 1}" for at in range(len(values))), *values)

    async def prepare_insert(self, tx, *values):
        # asyncpg checks its connection when the coroutine is created, and not when it runs.
        insert = (await tx.prepare(INSERT % ("$1", "$2"))).fetch(*values)
        return lambda: insert


def run_blocking(coroutine):
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("A coroutine of the blocking client was suspended.")


class Blocking(Asyncio):
    """weir.Client, with psycopg and threads."""

    Client, Event = weir.Client, threading.Event
    threads = ThreadPoolExecutor(64)

    async def sleep(self, seconds):
        time.sleep(seconds)

    def spawn(self, coroutine):
        return self.threads.submit(run_blocking, coroutine)

    async def gather(self, coroutines, return_exceptions=False):
        futures = [self.spawn(each) for each in coroutines]
        return [(return_exceptions and each.exception()) or each.result() for each in futures]

    async def open_pool(self, url, size):
        return psycopg_pool.ConnectionPool(url, min_size=0, max_size=size, kwargs=self.settings, open=True)

    async def query_pool(self, pool):
        with pool.connection() as connection:
            connection.execute("select 1")

    async def connect(self, url):
        return psycopg.connect(url)

    async def mark_all_handled(self, *arguments):
        return weir.mark_all_handled(*arguments)


@dataclass
class Item:
    """An event with its delivery. If its work is to be done in the database, it also has `tx` and `record`."""

    event: weir.Event
    delivery: Any = None
    tx: Any = None
    record: Any = None


class Work:
    """Does the work, suffers the faults, and writes the ledger."""

    def __init__(self, runtime, consumer, pool, write):
        self.runtime, self.pool, self.write, self.url = runtime, pool, write, consumer["databaseUrl"]
        self.always, self.once = consumer.get("always", {}), consumer.get("once", {})
        self.hangs_end = runtime.Event()

    def repair(self):
        self.always.clear()
        self.write("repair")

    async def do(self, *items):
        """Does the work of all these items, or none."""
        ids = [item.event.id for item in items]
        self.write("began", ids=ids)
        try:
            await self.runtime.sleep(0)
            for item in items:
                if item.tx is not None and self.always.get(item.event.id) != "returnUnrunQuery":
                    await self.insert(item)
                    await self.record(item)
                await self.suffer_fault(item)
        except BaseException:
            self.write("failed", ids=ids)
            raise
        self.write("done", ids=ids)

    async def hang(self):
        self.write("hang")
        await result_of(self.hangs_end.wait())

    async def insert(self, item):
        await self.runtime.insert(item.tx, item.event.source, item.event.id)

    async def record(self, item):
        await result_of(item.record({"source": item.event.source, "type": "worked"}))

    async def suffer_fault(self, item):
        if fault := self.once.pop(item.event.id, None) or self.always.get(item.event.id):
            await self.suffer(fault, item)

    async def suffer(self, fault, item):
        match fault:
            case "throw":
                raise LookupError(f"{item.event.id} is bad")
            case "reject":
                raise weir.RejectDelivery(f"{item.event.id} is rejected")
            case "retryAtOnce":
                raise weir.RetryDelivery(f"{item.event.id} is early", delay=0)
            case "postponeForAnHour":
                raise weir.PostponeDelivery(delay=HOUR)
            case "postponeForASecond":
                raise weir.PostponeDelivery(delay=1)
            case "postponeWholeBatch":
                raise weir.PostponeDelivery(delay=HOUR, whole_batch=True)
            case "beSlow":
                await self.runtime.sleep(0.3)
            case "hang":
                await self.hang()
            case "hangInSql":
                self.write("hang")
                await self.runtime.execute(item.tx, "select pg_sleep(3600)")
            case "runBadSql":
                await self.runtime.execute(item.tx, "select 1 / 0")
            case "catchSqlError":
                with suppress(*self.runtime.data_errors):
                    await self.suffer("runBadSql", item)
            case "commit":
                await self.runtime.execute(item.tx, "commit")
            case "commitAndThrow":
                await self.suffer("commit", item)
                await self.suffer("throw", item)
            case "rollBack":
                await self.runtime.execute(item.tx, "rollback")
            case "queryPool":
                await self.runtime.query_pool(self.pool)
            case "writeLater":
                self.runtime.spawn(self.write_later(partial(self.insert, item), partial(self.record, item)))
            case "hangAndWriteLater":
                await self.suffer("writeLater", item)
                await self.suffer("hang", item)
            case "prepareAndThrow" | "prepareAndHang":
                insert = await self.runtime.prepare_insert(item.tx, item.event.source, item.event.id)
                self.runtime.spawn(self.write_later(insert))
                await self.suffer("throw" if fault == "prepareAndThrow" else "hang", item)
            case "returnUnrunQuery":
                # The consumer would run a returned coroutine, so the mistake in Python is to drop it.
                insert = await self.runtime.prepare_insert(item.tx, item.event.source, item.event.id)
                insert()
            case _:
                raise NotImplementedError(fault)

    async def write_later(self, *writes):
        await result_of(self.hangs_end.wait())
        for write in writes:
            try:
                await result_of(write())
            except self.runtime.refusals:
                self.write("refusedWrite")
