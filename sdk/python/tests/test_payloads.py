"""What an event's data becomes as JSON."""

import json
import traceback
from collections import Counter
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from decimal import Decimal
from enum import Enum
from pathlib import Path
from typing import Annotated, Any, NamedTuple
from uuid import UUID

import pytest
from pydantic import AfterValidator, BaseModel, Field, HttpUrl, WrapSerializer, computed_field, create_model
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


class Colour(Enum):
    RED = "red"


class Tagged(BaseModel):
    tags: set[str] = []  # type: ignore[assignment]


class TaggedRow(Tagged):
    password: str = "secret"


type Owner = User | Tagged


def model_with(annotation: object, default: object) -> BaseModel:
    """pydantic does not validate a default."""
    fields: dict[str, Any] = {
        "value": (annotation, Field(default_factory=lambda: default)),
        "users": (list[User], [ROW]),
    }
    model_class: type[BaseModel] = create_model("Model", **fields)
    return model_class()


@pytest.mark.parametrize(
    ("annotation", "value", "expected"),
    [
        (HttpUrl, "http://localhost/a", "http://localhost/a"),
        (list[HttpUrl] | None, ["http://localhost/a"], ["http://localhost/a"]),
        (str, HttpUrl("http://localhost/a"), "http://localhost/a"),
        (str, Colour.RED, "red"),
        (str, Path("/a"), "/a"),
        (Decimal, 0, 0),
        (set[str], [], []),
        (set[User], [], []),
        (set[str] | str, ["a"], ["a"]),
        (list[list[int]], ((1, 2),), [[1, 2]]),
        (dict[str, set[str]], {"a": ["b"]}, {"a": ["b"]}),
        (dict[str, int], frozendict(a=1), {"a": 1}),
        (Counter[str], {"a": 1}, {"a": 1}),
        (Tagged, TaggedRow(), {"tags": []}),
        (Sequence[Tagged], [Tagged()], [{"tags": []}]),
        (Annotated[Tagged, WrapSerializer(lambda value, dump: dump(value))], Tagged(), {"tags": []}),
        (User | Tagged, Tagged(), {"tags": []}),
        (list[Owner], [Tagged()], [{"tags": []}]),
    ],
)
def test_a_value_that_lacks_its_type_but_adds_no_field_is_sent(
    annotation: object, value: object, expected: object
) -> None:
    assert json.loads(sent(model_with(annotation, value)) or "") == {"value": expected, "users": [{"id": 1}]}


def test_a_validator_may_change_the_type() -> None:
    class Link(BaseModel):
        url: Annotated[HttpUrl, AfterValidator(str)]

    assert sent(Link.model_validate({"url": "http://localhost/a"})) == b'{"url":"http://localhost/a"}'


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (User, {}),
        (User, (1, "secret")),
        (User | None, ROW.model_dump()),
        (User | list[str], ROW.model_dump()),
        (list[User], (ROW,)),
        (list[User], [ROW.model_dump()]),
        (set[str], [ROW.model_dump()]),
        (list[str], ROW.model_dump()),
        (dict[str, User], frozendict(a=ROW)),
        (dict[str, int], ROW),
        (str, ROW),
        (HttpUrl, ROW.model_dump()),
        (User | Tagged, TaggedRow()),
        (User | Signup, Tagged()),
        (User | Tagged, create_model("Tagged", __base__=TaggedRow)()),
    ],
)
def test_a_value_that_could_add_fields_is_refused_by_name(annotation: object, value: object) -> None:
    with pytest.raises(
        TypeError, match=r"data does not fit the types of its model Model.*(field 'value'|HttpUrl)"
    ) as raised:
        sent(model_with(annotation, value))
    assert "secret" not in "".join(traceback.format_exception(raised.value, limit=0))


def test_a_computed_field_is_judged_like_any_other() -> None:
    class Report(Tagged):
        @computed_field
        def user(self) -> User:
            return ROW.model_dump()  # type: ignore[return-value]

    with pytest.raises(TypeError, match="field 'user'"):
        sent(Report())


def test_an_iterator_is_not_sent_empty() -> None:
    class Numbers(BaseModel):
        total: Decimal = 0  # type: ignore[assignment]
        numbers: Iterable[int]

    with pytest.raises(TypeError, match="field 'total'"):
        sent(Numbers(numbers=[1, 2]))
