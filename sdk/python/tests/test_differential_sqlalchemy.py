"""Service code does the same with the inbox's session as with its own, apart from what the inbox reference lists."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

import flask
import pytest
import sqlalchemy
from conftest import stored
from differential import Run, Services, in_async_inbox, in_inbox, new_subscription, on_its_own, user
from flask_sqlalchemy import SQLAlchemy
from sqlalchemy import ForeignKey, delete, insert, select, text, update
from sqlalchemy.event import listen
from sqlalchemy.exc import IntegrityError
from sqlalchemy.ext.asyncio import AsyncAttrs, AsyncSession, async_sessionmaker, create_async_engine
from sqlalchemy.orm import (
    DeclarativeBase,
    Mapped,
    Session,
    mapped_column,
    object_session,
    relationship,
    selectinload,
    sessionmaker,
)
from test_consume import subscribe
from test_inbox import consume_once
from test_orms import attempts, url_for

import weir

type Service = Callable[[Any, Run], Any]
type Compare = Callable[..., tuple[Run, Run]]


class Base(AsyncAttrs, DeclarativeBase):
    pass


class Line(Base):
    __tablename__ = "lines"
    id: Mapped[int] = mapped_column(primary_key=True)
    cart_id: Mapped[int] = mapped_column(ForeignKey("carts.id"))
    amount: Mapped[int]
    cart: Mapped[Cart] = relationship(back_populates="lines")


class Cart(Base):
    __tablename__ = "carts"
    id: Mapped[int] = mapped_column(primary_key=True)
    total: Mapped[int] = mapped_column(server_default="0")
    line_count: Mapped[int] = mapped_column(server_default="0")
    lines: Mapped[list[Line]] = relationship(back_populates="cart", order_by=Line.id, cascade="all, delete-orphan")
    strict_lines: Mapped[list[Line]] = relationship(lazy="raise", viewonly=True)


def line(amount: int) -> Line:
    return Line(cart_id=1, amount=amount)


def amounts(lines: list[Line]) -> list[int]:
    return [each.amount for each in lines]


def watch(session: Session, run: Run, *events: str) -> None:
    for name in events or ("before_commit", "after_commit"):
        listen(session, name, lambda *_, name=name: run.hook(name))


def compare_blocking(client: weir.Client, driver: str, service: Service, **options: Any) -> tuple[Run, Run]:  # noqa: ANN401
    def transact(run: Run) -> None:
        with factory() as session:
            service(session, run)
            if session.in_transaction():
                session.commit()

    engine = sqlalchemy.create_engine(url_for(driver))
    factory = sessionmaker(engine, **options)
    try:
        return on_its_own(transact), in_inbox(client, factory, service)
    finally:
        engine.dispose()


def async_factory(driver: str, maker: Any = async_sessionmaker, **options: Any) -> Any:  # noqa: ANN401
    return maker(create_async_engine(url_for(driver), poolclass=sqlalchemy.NullPool), **options)


def compare_async(client: weir.Client, driver: str, service: Service, **options: Any) -> tuple[Run, Run]:  # noqa: ANN401
    async def transact(run: Run) -> None:
        async with factory() as session:
            await service(session, run)
            if session.in_transaction():
                await session.commit()

    factory = async_factory(driver, **options)
    return on_its_own(lambda run: asyncio.run(transact(run))), asyncio.run(in_async_inbox(client, factory, service))


@pytest.fixture(
    params=[
        "psycopg",
        "async asyncpg",
        pytest.param("psycopg2", marks=pytest.mark.release),
        pytest.param("async psycopg", marks=pytest.mark.release),
    ]
)
def compare(request: pytest.FixtureRequest, client: weir.Client) -> Compare:
    """Returns the run with an ordinary session, and that with the inbox. An async session runs it with `run_sync`."""

    def compare(service: Service, **options: object) -> tuple[Run, Run]:
        kind, _, driver = request.param.rpartition(" ")
        if kind == "async":
            return compare_async(client, driver, lambda session, run: session.run_sync(service, run), **options)
        return compare_blocking(client, driver, service, **options)

    return compare


same = Services()


@same
def a_commit_refreshes_relationships_and_columns(session: Session, run: Run) -> None:
    cart = session.get_one(Cart, 1)
    for amount in (10, 20):
        run.read(amounts(cart.lines), cart.line_count)
        session.add(line(amount))
        session.commit()
        cart.total = sum(amounts(cart.lines))


@same
def objects_keep_their_identity_and_get_the_databases_values(session: Session, run: Run) -> None:
    session.add(cart := Cart(id=2, lines=[added := Line(amount=10)]))
    session.commit()
    run.read(cart.total, cart.line_count, added.id, added.cart is cart, object_session(cart) is session)
    run.read(session.get(Cart, 2) is cart, session.merge(Cart(id=2, total=5)) is cart, cart.lines == [added])


@same
def a_commit_shows_what_sql_has_changed(session: Session, run: Run) -> None:
    session.add(removed := line(10))
    cart = session.get_one(Cart, 1)
    run.read(amounts(cart.lines), removed.id)
    session.execute(text("update carts set total = 7"))
    session.execute(text("delete from lines"))
    session.execute(insert(Line), [{"cart_id": 1, "amount": 20}])
    session.commit()
    run.read(cart.total, amounts(cart.lines))


@same
def deleting_cascades_after_a_commit(session: Session, run: Run) -> None:
    cart = session.get_one(Cart, 1)
    run.read(amounts(cart.lines))
    session.add(line(10))
    session.commit()
    session.delete(cart)
    session.commit()
    run.read(session.get(Cart, 1), cart.id)


@same
def a_relationship_keeps_its_criteria(session: Session, run: Run) -> None:
    cart = session.scalars(select(Cart).options(selectinload(Cart.lines.and_(Line.amount > 10)))).one()
    session.add_all([line(10), line(20)])
    session.commit()
    run.read(amounts(cart.lines))


@same
def a_relationship_that_is_never_loaded_lazily(session: Session, run: Run) -> None:
    cart = session.scalars(select(Cart).options(selectinload(Cart.strict_lines))).one()
    session.add(line(10))
    session.commit()
    run.read(cart.line_count, amounts(cart.strict_lines))


@same
def a_block_refreshes_when_it_commits_or_rolls_back(session: Session, run: Run) -> None:
    with session.begin():
        cart = session.get_one(Cart, 1)
        run.read(amounts(cart.lines))
        session.add(line(10))
    with suppress(LookupError), session.begin():
        session.add(undone := line(20))
        session.refresh(cart, ["lines"])
        run.read(amounts(cart.lines))
        raise LookupError
    with suppress(IntegrityError), session.begin():
        run.read(amounts(cart.lines), undone in session)
        session.add(line(30))
        session.flush()
        session.refresh(cart)
        session.add(line(10))
        session.flush()
    run.read(amounts(cart.lines), cart.line_count)


@same
def transactions_that_are_ended_by_hand(session: Session, run: Run) -> None:
    transaction = session.begin()
    session.add(line(10))
    transaction.rollback()
    session.begin()
    session.add(line(20))
    session.commit()


@same
def listeners_see_the_pending_objects_and_the_context(session: Session, run: Run) -> None:
    watch(session, run, "before_commit", "before_flush", "after_flush", "after_commit")
    for name in ("before_commit", "before_flush", "after_commit"):
        listen(session, name, lambda *_: run.read(len(session.new), user.get()))
    listen(session, "before_commit", lambda _: session.add(line(20)))
    session.add(line(10))
    user.set("ann")


@same
def a_listener_reads_attributes_after_the_commit(session: Session, run: Run) -> None:
    cart = session.get_one(Cart, 1)
    cart.lines.append(Line(amount=10))
    cart.total = 10
    listen(session, "after_commit", lambda _: run.hook((cart.total, amounts(cart.lines))))


@same
def a_flush_adds_work_and_a_listener(session: Session, run: Run) -> None:
    def after_flush(*_: object) -> None:
        session.add(line(20))
        listen(session, "after_commit", lambda _: run.hook("job"), once=True)

    listen(session, "after_flush_postexec", after_flush, once=True)
    session.add(line(10))


@same
def a_listener_is_added_after_the_last_commit(session: Session, run: Run) -> None:
    session.add(line(10))
    session.commit()
    watch(session, run, "after_commit")
    session.add(line(20))


@same
def savepoints_call_their_listeners(session: Session, run: Run) -> None:
    watch(session, run, "before_commit", "after_commit", "after_rollback")
    cart = session.get_one(Cart, 1)
    for amount in (10, 10, 20):
        with suppress(IntegrityError), session.begin_nested():
            cart.total += amount
            session.add(line(amount))
        run.read(cart.total, cart.line_count)
    session.begin_nested()
    session.add(line(30))


@same
def a_failure_commits_nothing_and_queues_no_job(session: Session, run: Run) -> None:
    watch(session, run)
    session.add(line(10))
    session.flush()
    raise LookupError


@same
def a_session_is_closed_after_its_commit(session: Session, run: Run) -> None:
    with session:
        session.add(added := line(10))
        session.commit()
        amount = added.amount
    assert (amount, added.id, added in session) == (10, 1, False)


READS = "with found as (table lines) select * from found", "/* why */ select 1", "select from carts for update"


@same
def a_session_that_has_only_read_is_closed(session: Session, run: Run) -> None:
    with session:
        for sql in READS:
            session.execute(text(sql))


@same
def a_session_is_closed_after_reads_that_follow_its_commit(session: Session, run: Run) -> None:
    with session:
        session.execute(text("update carts set total = 5"))
        session.commit()
        with suppress(LookupError), session.begin():
            session.execute(text("update carts set total = 6"))
            raise LookupError
        for sql in READS:
            session.execute(text(sql))


@same
def an_error_passes_through_the_close(session: Session, run: Run) -> None:
    with pytest.raises(sqlalchemy.exc.DBAPIError, match="division by zero"), session:
        session.execute(text("select 1 / 0"))
    raise LookupError


@same
def a_triggers_change_shows_after_a_commit(session: Session, run: Run) -> None:
    cart = session.get_one(Cart, 1)
    session.commit()
    session.execute(text("insert into lines (cart_id) values (1)"))
    run.read(cart.line_count)


@same
def a_query_after_a_commit_is_fresh(session: Session, run: Run) -> None:
    query = select(Cart).options(selectinload(Cart.lines))
    cart = session.scalars(query).one()
    session.commit()
    session.add(line(10))
    run.read(session.scalars(query).one() is cart, amounts(cart.lines), cart.line_count)
    # The query has loaded the object, so it is no longer expired.
    session.add(line(20))
    run.read(amounts(session.scalars(query).one().lines), cart.line_count)
    session.commit()
    session.add(line(30))
    run.read(session.get_one(Cart, 1).line_count)
    session.commit()
    run.read(amounts(session.query(Line).filter(Line.cart == cart).order_by(Line.id).all()))


@same
def sql_after_a_commit_shows_in_the_objects(session: Session, run: Run) -> None:
    cart = session.get_one(Cart, 1)
    session.commit()
    for _ in range(2):
        run.read(session.execute(text("update carts set total = total + 5 returning total")).scalar())
    cart.total += 1
    session.commit()
    session.execute(update(Cart).values(total=Cart.total + 5))
    cart.total += 1


@same
def a_change_after_a_commit_survives_queries_and_sql(session: Session, run: Run) -> None:
    cart = session.get_one(Cart, 1, options=[selectinload(Cart.lines)])
    session.commit()
    with session.no_autoflush:
        cart.total = 7
        cart.lines.append(Line(amount=10))
        session.execute(text("update carts set total = 5"))
        session.scalars(select(Cart).options(selectinload(Cart.lines))).one()
        run.read(cart.total, amounts(cart.lines))


@pytest.mark.parametrize("service", same)
def test_the_same_as_in_its_own_session(compare: Compare, service: Service) -> None:
    own, inbox = compare(service)
    assert inbox == own


def test_the_same_without_expire_on_commit(compare: Compare) -> None:
    own, inbox = compare(a_commit_refreshes_relationships_and_columns, expire_on_commit=False)
    assert inbox == own


def end_a_block(session: Session, run: Run) -> None:
    with session.begin():
        session.add(line(20))
        watch(session, run, "after_commit")


def commit(session: Session, run: Run) -> None:
    watch(session, run, "after_commit")
    session.commit()


def begin(session: Session, run: Run) -> None:
    watch(session, run, "before_commit")
    session.begin()


@pytest.mark.parametrize("mistake", [commit, begin, end_a_block])
def test_a_session_with_commit_listeners_refuses_to_commit(
    client: weir.Client, engine: sqlalchemy.Engine, mistake: Service
) -> None:
    def service(session: Session, run: Run) -> None:
        session.add(line(10))
        with pytest.raises(weir.InboxError):
            mistake(session, run)

    async def async_service(session: AsyncSession, run: Run) -> None:
        await session.run_sync(service, run)

    blocking = in_inbox(client, sessionmaker(engine), service)
    assert (blocking.seen, blocking.rows) == ([], (["{1,0,0}"], []))
    assert "Leave the commit to the inbox" in blocking.error
    # A savepoint in place of `begin()` would otherwise send the listeners' jobs before the commit.
    assert "return if session.in_nested_transaction()" in blocking.error
    assert asyncio.run(in_async_inbox(client, async_factory("asyncpg"), async_service)) == blocking


same_async = Services()


@same_async
async def awaited_attributes_are_fresh(session: AsyncSession, run: Run) -> None:
    cart = await session.get_one(Cart, 1)
    run.read(amounts(await cart.awaitable_attrs.lines))
    session.add(line(10))
    await session.commit()
    run.read(amounts(await cart.awaitable_attrs.lines), await cart.awaitable_attrs.line_count)


@same_async
async def a_query_after_a_block_is_fresh(session: AsyncSession, run: Run) -> None:
    query = select(Cart).options(selectinload(Cart.lines))
    async with session.begin():
        cart = (await session.scalars(query)).one()
        session.add(line(10))
    async with session.begin() as transaction:
        await session.execute(text("update carts set total = 5"))
        await session.refresh(cart)
        await transaction.rollback()
    run.read(await session.scalar(query) is cart, amounts(cart.lines), cart.total)


@same_async
async def listeners_run_once_and_see_the_context(session: AsyncSession, run: Run) -> None:
    watch(session.sync_session, run)
    listen(session.sync_session, "after_commit", lambda _: run.read(user.get()))
    user.set("ann")
    session.add(line(10))


@same_async
async def a_session_is_closed_after_a_block_and_a_read(session: AsyncSession, run: Run) -> None:
    async with session:
        async with session.begin():
            session.add(line(10))
        run.read(await session.scalar(text("with found as (table lines) select amount from found")))


@pytest.mark.parametrize("service", same_async)
@pytest.mark.parametrize("driver", ["asyncpg", pytest.param("psycopg", marks=pytest.mark.release)])
def test_the_same_as_in_its_own_async_session(client: weir.Client, driver: str, service: Service) -> None:
    own, inbox = compare_async(client, driver, service)
    assert inbox == own


def test_a_sessionmaker_can_make_async_sessions(client: weir.Client) -> None:
    own, inbox = compare_async(client, "asyncpg", awaited_attributes_are_fresh, maker=sessionmaker, class_=AsyncSession)
    assert inbox == own


# The differences that the inbox reference lists.


def test_a_failure_undoes_an_earlier_commit(compare: Compare) -> None:
    def service(session: Session, run: Run) -> None:
        with session.begin():
            session.add(line(10))
        raise LookupError

    own, inbox = compare(service)
    assert (own.rows, inbox.rows, inbox.error) == ((["{1,0,1}"], [10]), (["{1,0,0}"], []), own.error)


def test_a_block_is_a_savepoint(compare: Compare) -> None:
    def service(session: Session, run: Run) -> None:
        listen(session, "after_rollback", lambda _: run.read(session.in_nested_transaction()))
        run.read(session.in_transaction())
        with suppress(LookupError), session.begin():
            raise LookupError

    assert [each.seen for each in compare(service)] == [[False, False], [True, True]]


def test_a_deleted_object_is_detached_only_by_the_real_commit(compare: Compare) -> None:
    def service(session: Session, run: Run) -> None:
        session.delete(cart := session.get_one(Cart, 1))
        session.commit()
        run.read(sqlalchemy.inspect(cart).detached, sqlalchemy.inspect(cart).deleted, cart in session)

    assert [each.seen for each in compare(service)] == [[True, False, False], [False, True, False]]


HIDDEN_WRITE = text("with changed as (update carts set total = 5 returning id) select id from changed")


@pytest.mark.parametrize("has_committed", [False, True])
@pytest.mark.parametrize(
    "write", [update(Cart).values(total=5), HIDDEN_WRITE, select(update(Cart).values(total=5).returning(Cart.id).cte())]
)
def test_closing_a_session_with_uncommitted_work_says_what_to_write(
    compare: Compare, write: sqlalchemy.Executable, has_committed: bool
) -> None:
    def service(session: Session, run: Run) -> None:
        with session:
            if has_committed:
                session.execute(text("update carts set total = 4"))
                session.commit()
            session.execute(write)

    inbox = compare(service)[1]
    assert (inbox.rows, "Call commit() first" in inbox.error) == ((["{1,0,0}"], []), True)


def test_an_event_that_is_recorded_before_the_close_is_published(
    client: weir.Client, source: str, engine: sqlalchemy.Engine
) -> None:
    def handle(event: weir.Event, delivery: weir.InboxDelivery[Session]) -> None:
        with delivery.tx:
            delivery.tx.execute(text("select 1"))
            delivery.record({"source": source, "type": "t"})

    assert consume_once(client, new_subscription(client), sessionmaker(engine), handle) == ""
    assert len(stored(client, source, 1)) == 1


def test_a_write_after_the_sql_rollback_is_refused(compare: Compare) -> None:
    def service(session: Session, run: Run) -> None:
        session.execute(text("ROLLBACK -- why"))
        session.add(line(10))

    inbox = compare(service)[1]
    assert (inbox.rows, "rolled back the inbox's transaction" in inbox.error) == ((["{1,0,0}"], []), True)


# An ordinary session would raise for these, but handlers may rely on them.


def test_an_async_handler_reads_fresh_values_without_await(client: weir.Client) -> None:
    async def service(session: AsyncSession, run: Run) -> None:
        await session.execute(insert(Line), [{"cart_id": 1, "amount": 10}, {"cart_id": 1, "amount": 20}])
        gone = await session.get_one(Line, 1)
        options = selectinload(Cart.lines).selectinload(Line.cart), selectinload(Cart.strict_lines)
        cart = await session.get_one(Cart, 1, options=options)
        await session.execute(text("delete from lines where id = 1"))
        session.add(line(30))
        await session.commit()
        run.read(amounts(cart.lines), sorted(amounts(cart.strict_lines)), gone.amount)
        await session.scalars(select(Line))
        await session.get(Cart, 1)
        await session.execute(text("update carts set total = 5"))
        run.read([each.cart.line_count for each in cart.lines])
        async with session.begin():
            session.add(line(40))
        run.read(amounts(cart.lines))

    run = asyncio.run(in_async_inbox(client, async_factory("asyncpg"), service))
    assert (run.error, run.seen) == ("", [[20, 30], [20, 30], 10, [3, 3], [20, 30, 40]])


def test_an_object_stays_readable_after_it_has_left_the_session(client: weir.Client) -> None:
    def service(session: Session, run: Run) -> None:
        session.add_all([expunged := line(10), deleted := line(20)])
        cart = session.get_one(Cart, 1, options=[selectinload(Cart.strict_lines)])
        session.commit()
        run.read(len(cart.strict_lines))
        session.commit()
        session.expunge(expunged)
        session.execute(delete(Line).filter_by(amount=20), execution_options={"synchronize_session": "fetch"})
        run.read(expunged.amount, deleted.amount)

    engine = sqlalchemy.create_engine(url_for("psycopg"), poolclass=sqlalchemy.NullPool)
    run = in_inbox(client, sessionmaker(engine), service)
    assert (run.error, run.seen) == ("", [2, 10, 20])


def test_a_model_that_dumps_its_loaded_attributes_keeps_them(client: weir.Client) -> None:
    class Dumped(Base):
        __table__ = Cart.__table__

        def model_dump(self) -> object:
            """Like SQLModel's, it does not load anything."""
            return {name: value for name, value in vars(self).items() if not name.startswith("_")}

    def service(session: Session, run: Run) -> None:
        cart = session.get_one(Dumped, 1)
        session.add(line(10))
        session.commit()
        run.read(cart.model_dump())
        session.commit()
        session.execute(text("update carts set total = total + 5"))
        session.scalars(select(Line)).all()
        run.read(cart.model_dump())

    engine = sqlalchemy.create_engine(url_for("psycopg"), poolclass=sqlalchemy.NullPool)
    expected = [{"id": 1, "total": total, "line_count": 1} for total in (0, 5)]
    assert in_inbox(client, sessionmaker(engine), service).seen == expected


def test_a_commit_does_not_reload_the_objects_that_async_code_has_dropped(client: weir.Client) -> None:
    async def service(session: AsyncSession, run: Run) -> None:
        for number in range(2, 30):
            session.add(cart := Cart(id=number, lines=[Line(amount=number)]))
            await session.commit()
            assert cart.lines[0].cart is cart
        run.read(len(session.identity_map))

    run = asyncio.run(in_async_inbox(client, async_factory("asyncpg"), service))
    assert (run.error, run.seen) == ("", [2])


# Sessions that applications set up in other ways.


@pytest.fixture
def engine() -> Iterator[sqlalchemy.Engine]:
    yield (created := sqlalchemy.create_engine(url_for("psycopg")))
    created.dispose()


def test_a_listener_that_raises_does_not_hold_up_a_duplicate(
    client: weir.Client, source: str, engine: sqlalchemy.Engine
) -> None:
    name, factory = subscribe(client, source, ["duplicate", "new"], ordered=True), sessionmaker(engine)
    with factory.begin() as session:
        weir.mark_all_handled(session, "billing", [each for each in stored(client, source, 2) if each.id != "new"])
    listen(factory, "after_commit", lambda session: session.info.pop("jobs"))
    assert consume_once(client, name, factory, lambda _, it: it.tx.info.update(jobs=[])) == ""
    assert attempts(client, name) == [1, 1]


@pytest.mark.parametrize(
    "is_write",
    [lambda session, _: session._flushing, lambda _, clause: isinstance(clause, sqlalchemy.Update | sqlalchemy.Delete)],
    ids=["flushing", "clause"],
)
def test_a_session_that_reads_from_a_replica_records_on_its_primary(
    client: weir.Client, source: str, engine: sqlalchemy.Engine, is_write: Callable[..., bool]
) -> None:
    class RoutingSession(Session):
        def get_bind(self, mapper: object = None, clause: object = None) -> Any:  # type: ignore[override]  # noqa: ANN401
            return engine if is_write(self, clause) else replica

    def handle(event: weir.Event, delivery: weir.InboxDelivery[Session]) -> None:
        assert delivery.tx.scalar(text("show transaction_read_only")) == "on"
        delivery.record({"source": source, "type": f"delivery {delivery.attempt}"})
        weir.record(delivery.tx, {"source": source, "type": f"tx {delivery.attempt}"})
        if delivery.attempt == 1:
            raise LookupError

    read_only = {"options": "-c default_transaction_read_only=on"}
    replica = sqlalchemy.create_engine(engine.url, connect_args=read_only, poolclass=sqlalchemy.NullPool)
    name, factory = new_subscription(client), sessionmaker(engine, class_=RoutingSession)
    assert [consume_once(client, name, factory, handle) for _ in range(2)] == ["LookupError()", ""]
    with RoutingSession() as session:
        for end in (session.rollback, session.commit):
            weir.record(session, {"source": source, "type": end.__name__})
            assert weir.mark_all_handled(session, "billing", events := stored(client, source, 2)[:2]) == events
            end()
    assert [each.type for each in stored(client, source, 3)] == ["delivery 2", "tx 2", "commit"]


def test_record_flushes_if_another_statement_would(engine: sqlalchemy.Engine) -> None:
    def is_flushed_by(statement: Callable[[Session], object], **options: Any) -> bool:  # noqa: ANN401
        with Session(engine, **options) as session:
            session.add(Cart(id=100))
            statement(session)
            return not session.new

    Run()
    for autoflush in (True, False):
        expected = is_flushed_by(lambda it: it.execute(text("select")), autoflush=autoflush)
        assert is_flushed_by(lambda it: weir.record(it, {"source": "/a", "type": "t"}), autoflush=autoflush) == expected


@pytest.mark.parametrize("has_listener", [False, True])
def test_flask_sqlalchemy_works_as_its_error_advises(client: weir.Client, has_listener: bool) -> None:
    def service(run: Run) -> None:
        cart = db.session.get_one(Cart, 1)
        run.read(amounts(cart.lines))
        db.session.add(line(10))

    def transact(session: Session | None, run: Run) -> None:
        runs.append(run)
        with app.app_context():
            if session is not None:
                db.session.registry.set(session)  # type: ignore[arg-type]
            service(run)
            if session is None or not has_listener:
                db.session.commit()
            else:
                db.session.flush()
                db.session.registry.clear()

    app, runs = flask.Flask("shop"), list[Run]()
    app.config["SQLALCHEMY_DATABASE_URI"] = url_for("psycopg")
    db = SQLAlchemy(app, engine_options={"poolclass": sqlalchemy.NullPool})
    if has_listener:
        listen(db.session, "after_commit", lambda _: runs[-1].hook("job"))
    with pytest.raises(TypeError, match=r"session_factory.*registry\.set\(delivery\.tx\).*configure\(bind=db\.engine"):
        weir.create_inbox(db.session, name="billing")
    with app.app_context():
        db.session.configure(bind=db.engine)
    own = on_its_own(lambda run: transact(None, run))
    assert in_inbox(client, db.session.session_factory, transact) == own
    assert own.seen == ([[], ("job", [10])] if has_listener else [[]])
