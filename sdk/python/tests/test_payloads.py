"""What an event's data becomes as JSON."""

from datetime import UTC, datetime
from decimal import Decimal
from typing import Any, NamedTuple
from uuid import UUID

import pytest
from pydantic import BaseModel, Field
from pydantic.dataclasses import dataclass

from weir import _new_event
from weir.testing import create_test_client


class Point(NamedTuple):
    x: int


class User(BaseModel):
    id: int


class Row(User):
    password: str


class Signup(BaseModel):
    user: User
    token: str = Field(default="secret", exclude=True)


@dataclass
class SignupData:
    user: User
    token: str = Field(default="secret", exclude=True)


ROW = Row(id=1, password="secret")
NAIVE = datetime.now(UTC).replace(tzinfo=None)


def sent(data: object) -> bytes | None:
    client = create_test_client()
    client.publish({"source": "/a", "type": "t", "data": data})
    return client.published[0].data_bytes


@pytest.mark.parametrize(
    "data",
    [
        Signup(user=ROW),
        Signup.model_validate({"user": ROW.model_dump(), "other": "secret"}),
        Signup(user=ROW).model_copy(update={"other": "secret"}),
        SignupData(user=ROW),
    ],
)
def test_only_the_fields_of_a_model_are_sent(data: object) -> None:
    assert sent(data) == b'{"user":{"id":1}}'


def test_a_value_that_pydantic_would_send_whole_is_an_error() -> None:
    signup: Any = Signup(user=ROW)
    signup.user = ROW.model_dump()
    with pytest.raises(TypeError, match=r"data\[0\] does not fit the types of its model Signup"):
        sent([signup])
    assert sent(User.model_construct(id="1")) == b'{"id":"1"}'


def test_plain_data_takes_no_call_for_each_value(monkeypatch: pytest.MonkeyPatch) -> None:
    row = {"id": UUID(int=1), "at": datetime(2026, 1, 1, tzinfo=UTC), "é\n": (2**70, 1e-7, True, None, 'ü"\0', {})}
    # A Decimal takes the other way.
    expected = sent([row, row, Decimal(1)])
    monkeypatch.setattr(_new_event, "to_json", None)
    assert sent([row, row, 1]) == expected


@pytest.mark.parametrize(
    "value",
    [Point(1), {True: 1}, {None: 1}, {1: 1, "1": 2}, float("nan"), "\ud800", NAIVE, {1}],
)
def test_a_mistake_in_otherwise_plain_data_is_named(value: object) -> None:
    with pytest.raises((TypeError, ValueError), match=r"data\['rows'\]\[1\]"):
        sent({"rows": [{"a": [1]}, value]})
