"""Service code does the same with the inbox's connection as with its own, apart from what the inbox reference lists."""

import asyncio
import inspect
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from typing import Any

import asyncpg
import psycopg
import pytest
from differential import Run, Services, in_async_inbox, in_inbox, on_its_own
from psycopg import sql
from psycopg.rows import dict_row
from psycopg.types import TypeInfo
from psycopg_pool import AsyncConnectionPool, ConnectionPool
from test_inbox import URL

import weir

type Service = Callable[[Any, Run], Any]
DUPLICATE = psycopg.errors.UniqueViolation, asyncpg.UniqueViolationError
NOTHING = ["{1,0,0}"], list[int]()


def add(amount: int) -> str:
    return f"insert into lines (cart_id, amount) values (1, {amount})"


# The services are coroutines, so that they serve all drivers. With a blocking connection, they never suspend.


async def done(result: Any) -> Any:  # noqa: ANN401
    return await result if inspect.isawaitable(result) else result


@asynccontextmanager
async def entered(manager: Any) -> AsyncIterator[Any]:  # noqa: ANN401
    if hasattr(type(manager), "__aenter__"):
        async with manager as value:
            yield value
    else:
        with manager as value:
            yield value


def compare(client: weir.Client, driver: str, service: Service) -> tuple[Run, Run]:
    """Returns the run with a connection of the pool, and that with the inbox."""

    def run_blocking(tx: object, run: Run) -> None:
        with suppress(StopIteration):
            service(tx, run).send(None)

    def transact_blocking(run: Run) -> None:
        with blocking.connection() as connection:
            connection.execute("select")
            run_blocking(connection, run)

    def open_pool() -> Any:  # noqa: ANN401
        if driver == "asyncpg":
            return asyncpg.create_pool(URL, min_size=1)
        return AsyncConnectionPool(URL, min_size=1, open=False)

    async def transact(run: Run) -> None:
        async with open_pool() as pool:
            if driver == "asyncpg":
                async with pool.acquire() as connection, connection.transaction():
                    await service(connection, run)
            else:
                async with pool.connection() as connection:
                    await connection.execute("select")
                    await service(connection, run)

    async def consume() -> Run:
        async with open_pool() as pool:
            return await in_async_inbox(client, pool, service)

    if driver != "psycopg":
        return on_its_own(lambda run: asyncio.run(transact(run))), asyncio.run(consume())
    with ConnectionPool(URL, min_size=1) as blocking, ConnectionPool(URL, min_size=1) as other:
        return on_its_own(transact_blocking), in_inbox(client, other, run_blocking)


for_all, for_psycopg, for_asyncpg = Services(), Services(), Services()


@for_all
async def savepoints(tx: Any, run: Run) -> None:  # noqa: ANN401
    for amount in (10, 10, 20):
        with suppress(*DUPLICATE):
            async with entered(tx.transaction()), entered(tx.transaction()):
                await done(tx.execute(add(amount)))
            run.hook(amount)
    for statement in ("savepoint a", add(30), "rollback to savepoint a", add(40), "rollback to a;", add(50)):
        await done(tx.execute(statement))


@for_all
async def a_failure(tx: Any, run: Run) -> None:  # noqa: ANN401
    async with entered(tx.transaction()):
        await done(tx.execute(add(10)))
    raise LookupError


@for_psycopg
async def savepoints_that_roll_back_on_request(tx: Any, run: Run) -> None:  # noqa: ANN401
    async with entered(tx.transaction(force_rollback=True)):
        await done(tx.execute(add(10)))
    async with entered(tx.transaction("outer")) as outer, entered(tx.transaction()):
        await done(tx.execute(add(20)))
        run.read(outer.savepoint_name, outer.connection is tx)
        raise psycopg.Rollback(outer)
    await done(tx.execute(add(30)))


@for_psycopg
async def cursors_copies_and_pipelines(tx: Any, run: Run) -> None:  # noqa: ANN401
    async with entered(tx.cursor(row_factory=dict_row)) as cursor:
        async with entered(cursor.copy("copy lines (cart_id, amount) from stdin")) as copy:
            await done(copy.write_row([1, 10]))
        async with entered(tx.pipeline()):
            await done(cursor.executemany("insert into lines (cart_id, amount) values (1, %s)", [[20], [30]]))
        await done(cursor.execute(sql.SQL("table {}").format(sql.Identifier("carts")), prepare=True))
        run.read(await done(cursor.fetchall()), cursor.rowcount, cursor.connection is tx)
    async with entered(tx.cursor("named")) as cursor:
        await done(cursor.execute("select id, amount from lines order by id"))
        run.read(await done(cursor.fetchmany(2)))
    run.read((await done(TypeInfo.fetch(tx, "int4"))).oid, sql.Literal("é").as_string(tx), tx.info.transaction_status)


@for_psycopg
async def notices(tx: Any, run: Run) -> None:  # noqa: ANN401
    tx.add_notice_handler(lambda notice: run.hook(notice.message_primary))
    await done(tx.execute(f"{add(10)}; do $$ begin raise notice 'added'; end $$"))


@for_psycopg
async def the_connection_as_a_block(tx: Any, run: Run) -> None:  # noqa: ANN401
    with suppress(LookupError):
        async with entered(tx):
            await done(tx.execute(add(10)))
            raise LookupError
    async with entered(tx) as connection:
        await done(connection.execute(add(20)))
        run.read(connection is tx)


@for_psycopg
async def a_rollback_before_a_failure(tx: Any, run: Run) -> None:  # noqa: ANN401
    await done(tx.execute(add(10)))
    for _ in range(2):
        await done(tx.rollback())
    raise LookupError


@for_psycopg
async def a_rollback_after_a_commit(tx: Any, run: Run) -> None:  # noqa: ANN401
    await done(tx.execute(add(10)))
    await done(tx.cursor().execute("commit"))
    await done(tx.execute(add(20)))
    await done(tx.rollback())
    await done(tx.execute(add(30)))
    await done(tx.commit())
    run.hook("committed")


@for_asyncpg
async def cursors_copies_and_prepared_statements(tx: Any, run: Run) -> None:  # noqa: ANN401
    await tx.copy_records_to_table("lines", records=[(1, 10)], columns=["cart_id", "amount"])
    statement = await tx.prepare("insert into lines (cart_id, amount) values (1, $1) returning id")
    await statement.executemany([(20,), (30,)])
    run.read(await statement.fetchval(40), dict(await tx.fetchrow("table carts")), tx.is_in_transaction())
    run.read([row[0] async for row in tx.cursor("select amount from lines order by id")])


@for_asyncpg
async def savepoints_by_hand(tx: Any, run: Run) -> None:  # noqa: ANN401
    for amount, end in ((10, "commit"), (20, "rollback")):
        await (savepoint := tx.transaction()).start()
        await tx.execute(add(amount))
        await getattr(savepoint, end)()
    with pytest.raises(asyncpg.InterfaceError, match="different isolation level"):
        await tx.transaction(isolation="serializable").start()


@for_all
async def a_text_that_looks_like_a_rollback(tx: Any, run: Run) -> None:  # noqa: ANN401
    for statement in ("select 'a; rollback; b'", add(10), "commit", add(20)):
        await done(tx.execute(statement))


@for_asyncpg
async def a_write_after_a_commit(tx: Any, run: Run) -> None:  # noqa: ANN401
    for statement in (add(10), "commit", add(20)):
        await tx.execute(statement)
    run.hook("committed")


@pytest.mark.parametrize(
    ("driver", "service"),
    [(driver, each) for driver in ("psycopg", "async psycopg") for each in for_all + for_psycopg]
    + [("asyncpg", each) for each in for_all + for_asyncpg],
)
def test_the_same_as_with_its_own_connection(client: weir.Client, driver: str, service: Service) -> None:
    own, inbox = compare(client, driver, service)
    assert inbox == own


# The differences that the inbox reference lists.


def test_asyncpg_ignores_readonly_for_a_savepoint(client: weir.Client) -> None:
    async def service(tx: Any, run: Run) -> None:  # noqa: ANN401
        async with tx.transaction(readonly=True):
            await tx.execute(add(10))
        run.hook("end")

    async def consume() -> Run:
        async with asyncpg.create_pool(URL, min_size=1) as pool:
            return await in_async_inbox(client, pool, service)

    run = asyncio.run(consume())
    assert (run.seen, run.rows) == ([("end", [])], (["{1,0,1}"], [10]))


@pytest.mark.parametrize(
    ("driver", "roll_back"),
    [(driver, lambda tx: tx.execute("Rollback -- why")) for driver in ("psycopg", "async psycopg", "asyncpg")]
    + [(driver, lambda tx: tx.cursor().execute("rollback")) for driver in ("psycopg", "async psycopg")]
    + [(driver, lambda tx: tx.rollback()) for driver in ("psycopg", "async psycopg")],
)
def test_a_write_after_a_rollback_is_refused(client: weir.Client, driver: str, roll_back: Callable[..., Any]) -> None:
    async def service(tx: Any, run: Run) -> None:  # noqa: ANN401
        cursor: Any = None if driver == "asyncpg" else tx.cursor()
        await done(roll_back(tx))
        with suppress(weir.InboxError):
            await done((tx if driver == "asyncpg" else cursor).execute(f"{add(10)}; commit"))
        with suppress(weir.InboxError, asyncpg.PostgresError):
            async with entered(tx.transaction()):
                await done(tx.execute(add(20)))

    own, inbox = compare(client, driver, service)
    assert own.rows != NOTHING
    assert (inbox.rows, "rolled back the inbox's transaction" in inbox.error) == (NOTHING, True)
