import asyncio
import math
import os
import re
import socket
import traceback
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

import pandas  # type: ignore[import-untyped]
import pydantic
import pytest
from conftest import async_client, stored
from connectrpc.code import Code
from connectrpc.errors import ConnectError

import weir
from weir.gen.weir.v1.search_connect import SearchServiceClient
from weir.gen.weir.v1.search_pb import GetEventRequest

NAIVE = datetime(2026, 1, 1)  # noqa: DTZ001
CYCLE: list[object] = []
CYCLE.append(CYCLE)


class Status(Enum):
    PAID = "paid"
    DUE = date(2026, 11, 1)


@dataclass
class Line:
    price: object


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"subjcet": "a"}, "Unknown key 'subjcet'"),
        ({"id": 17}, "id must be a str, not int"),
        ({"id": None}, "id must be a str, not NoneType"),
        ({"id": "\ud800"}, "id contains a lone surrogate"),
        ({"subject": b"a"}, "subject must be a str, not bytes"),
        ({"time": NAIVE}, "time has no time zone"),
        ({"time": "2026-01-01T00:00:00"}, "time must be an RFC 3339 time with an offset"),
        ({"time": "2026-02-30T00:00:00Z"}, "time is not a valid time"),
        ({"time": 1_700_000_000}, "time must be a datetime or RFC 3339 text, not int"),
        ({"data": "12"}, "need a datacontenttype"),
        ({"data": b"12"}, "need a datacontenttype"),
        ({"data": {}, "datacontenttype": "text/csv"}, "'text/csv' is not a JSON media type"),
        ({"data": {"a": [1, math.nan]}}, "data['a'][1] is nan"),
        ({"data": -math.inf}, "data is -inf"),
        ({"data": {"a": b"x"}}, "data['a'] has the type bytes"),
        ({"data": Line(Decimal("NaN"))}, "data['price'] is NaN"),
        ({"data": Line}, "data has the type type"),
        ({"data": {Status.PAID: 1, "paid": 2}}, "Two keys of data are the same"),
        ({"data": {"a": {1}}}, "data['a'] has the type set"),
        ({"data": weir.Violation("a", "b", "c")}, "data has the type Violation"),
        ({"data": {"a": NAIVE}}, "data['a'] has no time zone"),
        ({"data": {0.5: "a"}}, "A key of data must be a str, not float"),
        ({"data": ["\ud800"]}, "data[0] contains a lone surrogate"),
        ({"data": CYCLE}, "data contains itself"),
        ({"extensions": {"n": 2**31}}, "extensions['n'] does not fit in the 32 bits"),
        ({"extensions": {"n": 1.0}}, "extensions['n'] must be a str, int, bool, datetime or bytes, not float"),
        ({"extensions": {"n": date(2026, 1, 1)}}, "not date"),
        ({"extensions": {"n": NAIVE}}, "extensions['n'] has no time zone"),
        ({"extensions": {"time": "a"}}, "time cannot be the name of an extension"),
        ({"caused_by": {"source": "/shop", "id": "1"}}, "A cause must be an Event"),
        ({"idempotency_key": "a", "extensions": {"weiridempotencykey": "b"}}, "Set only one of them"),
    ],
)
def test_a_value_that_would_be_misread_is_an_error(client: weir.Client, change: dict[str, Any], message: str) -> None:
    event: Any = {"source": "/a", "type": "t", **change}
    with pytest.raises((TypeError, ValueError)) as raised:
        client.publish(event)
    assert message in str(raised.value)


class Shipment(pydantic.BaseModel):
    sent: list[datetime]


@pytest.mark.parametrize(
    ("change", "path"),
    [
        ({"time": pandas.NaT}, "time"),
        ({"extensions": {"at": pandas.NaT}}, "extensions['at']"),
        ({"data": [{"at": pandas.NaT}]}, "data[0]['at']"),
        ({"data": Shipment(sent=[pandas.NaT])}, "data['sent'][0]"),
    ],
)
def test_a_missing_time_of_pandas_is_named(client: weir.Client, change: dict[str, Any], path: str) -> None:
    event: Any = {"source": "/a", "type": "t", **change}
    with pytest.raises(ValueError, match=f"^{re.escape(path)} is NaT"):
        client.publish(event)


def test_a_byte_order_mark_in_the_key_is_named() -> None:
    with pytest.raises(ValueError, match=r"byte order mark.*utf-8-sig"):
        weir.Client(os.environ["WEIR_URL"], f"\ufeff{os.environ['WEIR_TOKEN']}")


def test_a_missing_source_is_named(client: weir.Client) -> None:
    event: Any = {"type": "t"}
    with pytest.raises(TypeError, match="has no source"):
        client.publish(event)


def test_values_come_back_as_they_were_sent(client: weir.Client, source: str) -> None:
    time = datetime.now(timezone(timedelta(hours=-5))).replace(microsecond=999_999)
    moment = datetime(2026, 1, 1, 1, tzinfo=timezone(timedelta(hours=1)))
    receipt = client.publish(
        {
            "source": source,
            "type": "t",
            "id": "é/1",
            "time": time.isoformat().replace(".999999", ".999999999"),
            "subject": "s",
            "dataschema": "https://example.com/s",
            "data": {"big": 2**70 + 1, "text": "é😀", "at": moment, "list": (0.1, None, True)},
            "extensions": {"n": -(2**31), "yes": True, "raw": b"\xff", "at": moment, "absent": None},
        }
    )
    [event] = stored(client, source, 1)
    assert (event.name, event.id, event.time, event.subject) == (receipt.name, "é/1", time, "s")
    assert (event.datacontenttype, event.dataschema) == ("application/json", "https://example.com/s")
    assert event.message.time_text.endswith(".999999999Z")
    assert event.data == {"big": 2**70 + 1, "text": "é😀", "at": "2026-01-01T00:00:00Z", "list": [0.1, None, True]}
    assert event.extensions == {"n": "-2147483648", "yes": "true", "raw": "/w==", "at": "2026-01-01T00:00:00Z"}
    with pytest.raises(ValueError, match="with_data=True"):
        _ = next(client.search(f'source = "{source}"')).data


def test_common_types_become_json_and_a_decimal_keeps_its_digits(client: weir.Client, source: str) -> None:
    lines = [Line(Decimal(price)) for price in ("19.90", "0.1234567890123456789012345678901", "-1E+3")]
    data = {Status.PAID: [UUID(int=1), Status.DUE, NAIVE.time(), timedelta(minutes=1)], 7: 8, 'a"': lines}
    client.publish({"source": source, "type": "t", "data": data})
    assert stored(client, source, 1)[0].data_bytes == (
        b'{"paid":["00000000-0000-0000-0000-000000000001","2026-11-01","00:00:00",60.0],"7":8,'
        b'"a\\"":[{"price":19.90},{"price":0.1234567890123456789012345678901},{"price":-1E+3}]}'
    )


@pytest.mark.parametrize(
    ("media_type", "payload"),
    [("text/plain", b"12"), ("image/png", b"\xff\x00"), ("application/json", b"NaN"), ("application/json", b"1e400")],
)
def test_other_payloads_are_only_bytes(client: weir.Client, source: str, media_type: str, payload: bytes) -> None:
    client.publish({"source": source, "type": "t", "data": payload, "datacontenttype": media_type})
    [event] = stored(client, source, 1)
    assert event.data_bytes == payload
    with pytest.raises(ValueError, match="Read data_bytes"):
        _ = event.data


@pytest.mark.parametrize("with_data", [False, True])
def test_search_yields_every_page_and_decodes_errors(client: weir.Client, source: str, with_data: bool) -> None:
    now = datetime.now(UTC)
    ids = [str(n) for n in range(120)]
    client.publish_all({"source": source, "type": "t", "id": n, "time": now - timedelta(seconds=int(n))} for n in ids)
    stored(client, source, len(ids))
    found = client.search(f'source = "{source}"', with_data=with_data)
    assert [(event.id, event.data) for event in found] == [(n, None) for n in ids]
    with pytest.raises(weir.WeirError) as raised:
        next(client.search("type = (", with_data=with_data))
    assert (raised.value.code, raised.value.reason) == (Code.INVALID_ARGUMENT, "INVALID_FILTER")


def test_gets_one_event_with_its_data(client: weir.Client, source: str) -> None:
    name = client.publish({"source": source, "type": "t", "data": {"amount": 17}}).name
    stored(client, source, 1)
    assert client.get(name).data == asyncio.run(async_client().get(name)).data == {"amount": 17}
    with pytest.raises(weir.WeirError) as raised:
        client.get("events/a:b")
    assert raised.value.reason == "EVENT_NOT_FOUND"


def test_asynchronous_generated_clients_get_the_key(client: weir.Client) -> None:
    with pytest.raises(ConnectError) as raised:
        asyncio.run(client.service(SearchServiceClient).get_event(GetEventRequest(name="events/a:b")))
    assert weir.WeirError.of(raised.value).reason == "EVENT_NOT_FOUND"


def test_the_key_is_in_no_repr_or_error() -> None:
    url, key = os.environ["WEIR_URL"], "not-a-real-secret"
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        unreachable = f"http://127.0.0.1:{closed.getsockname()[1]}"
        with_credentials = url.replace("//", f"//me:{key}@")
        for arguments in [(url, key), (unreachable, key), (key, url), (url, f"{key}\nx"), (with_credentials, key)]:
            with pytest.raises((ValueError, weir.PublishError)) as raised:
                weir.Client(*arguments).publish({"source": "/a", "type": "t"}, retry_for=0)
            assert key not in "".join(traceback.format_exception(raised.value)) + repr(vars(raised.value))
    client = weir.Client(url, key)
    assert key not in repr([client, vars(client), vars(client._interceptor)])
