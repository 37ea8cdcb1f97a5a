"""SQLModel's rows as an event's data."""

import asyncio
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

import pytest
import sqlalchemy
from pydantic import BaseModel, RootModel
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import defer
from sqlmodel import Field, Session, SQLModel, select
from test_inbox import URL

from weir.testing import create_test_client

DATABASE = sqlalchemy.make_url(URL).set(drivername="postgresql+psycopg")
FIELDS = {"id": 1, "total": 120}


class Order(SQLModel, table=True):
    __table_args__ = {"prefixes": ["temporary"]}
    id: int = Field(primary_key=True)
    total: int
    secret: str = Field(default="hidden", exclude=True)


@dataclass
class Line:
    order: Order


class Report(BaseModel, extra="allow"):
    lines: dict[str, list[Line]] = {}


@pytest.fixture
def session() -> Iterator[Session]:
    with sqlalchemy.create_engine(DATABASE, poolclass=sqlalchemy.NullPool).connect() as connection:
        SQLModel.metadata.create_all(connection, checkfirst=False)
        with Session(connection) as created:
            yield created


@pytest.fixture
def order(session: Session) -> Order:
    session.add(row := Order(id=1, total=120))
    session.commit()
    return row


def published(data: object) -> object:
    client = create_test_client()
    client.publish({"source": "/shop", "type": "t", "data": data})
    return client.published[0].data


@pytest.mark.parametrize(
    ("wrap", "expected"),
    [
        (lambda row: row, FIELDS),
        (lambda row: {"orders": [row]}, {"orders": [FIELDS]}),
        (lambda row: RootModel[tuple[Order]]((row,)), [FIELDS]),
        (lambda row: Report(lines={"a": [Line(row)]}), {"lines": {"a": [{"order": FIELDS}]}}),
        (lambda row: Report.model_validate({"extra": row}), {"lines": {}, "extra": FIELDS}),
    ],
)
def test_expired_fields_are_loaded(order: Order, wrap: Callable[[Order], object], expected: object) -> None:
    assert published(wrap(order)) == expected


def test_a_deferred_field_is_loaded_unless_it_is_excluded(session: Session, order: Order) -> None:
    columns: Any = Order
    session.expunge_all()
    row = session.exec(select(Order).options(defer(columns.total), defer(columns.secret, raiseload=True))).one()
    assert published(row) == FIELDS


def test_a_row_that_lacks_nothing_needs_no_session(session: Session, order: Order) -> None:
    session.refresh(order)
    session.close()
    assert published([order, Order(id=1, total=120)]) == [FIELDS, FIELDS]


@pytest.mark.parametrize(
    "lose", [Session.close, lambda session: session.connection().execute(sqlalchemy.delete(Order))]
)
def test_a_detached_or_deleted_row_is_an_error(session: Session, order: Order, lose: Callable[..., object]) -> None:
    lose(session)
    with pytest.raises(ValueError, match=r"data\['lines'\]\['a'\]\[0\]\['order'\].*Order.*session.refresh"):
        published(Report(lines={"a": [Line(order)]}))


def test_an_async_session_must_load_the_row_first() -> None:
    async def main() -> None:
        engine = create_async_engine(DATABASE, poolclass=sqlalchemy.NullPool)
        async with engine.connect() as connection, AsyncSession(connection) as session:
            await connection.run_sync(SQLModel.metadata.create_all, checkfirst=False)
            session.add(order := Order(id=1, total=120))
            await session.commit()
            with pytest.raises(ValueError, match=r"session.refresh\(row, \['id', 'total'\]\)"):
                published(order)
            await session.refresh(order, ["id", "total"])
            assert published(order) == FIELDS

    asyncio.run(main())
