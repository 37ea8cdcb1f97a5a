import asyncio
from base64 import b64encode
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from conftest import stored
from standardwebhooks import Webhook, WebhookVerificationError

import weir
from weir._outbox import to_entry
from weir._publish import Entry
from weir.testing import create_async_test_client, create_test_client, run_handler, sign_webhook

EVENT: weir.NewEvent = {"source": "/a", "type": "t"}
SECRET = f"whsec_{b64encode(bytes(range(32))).decode()}"


def test_it_accepts_and_rejects_what_weir_does(client: weir.Client, source: str) -> None:
    now = datetime.now(UTC)
    changes: list[Any] = [
        {
            "id": "é (1)/",
            "subject": "s",
            "dataschema": "https://u@[::1]:80/a%20b?c=/d#e",
            "datacontenttype": 'application/json ; a="b\\"; c";d=e;',
            "data": {"at": now},
            "extensions": {"a": True, "b": b"\xff", "c": 1, "d": now},
        },
        *({name: ""} for name in ("id", "source", "type", "subject", "idempotency_key")),
        *({name: "a b"} for name in ("specversion", "source", "dataschema", "datacontenttype")),
        *({"source": each} for each in ("/a#b#c", "1a:b", "/a[0]", "/100%")),
        *({"datacontenttype": each} for each in ("text/plain; utf-8", "text/plain ", 'a/b; c="d')),
        {"subject": "\U0001ffff"},
        *({name: "a" * 257} for name in ("type", "idempotency_key")),
        *({"time": now + timedelta(days)} for days in (-91, 2)),
        *({"extensions": each} for each in ({"tenantId": "a"}, {"a": "\n"}, {"a" * 41: ""}, {"a": "é" * 2049})),
        {"extensions": {f"a{n}": n for n in range(65)}},
        {"data": ["a" * 2**20]},
    ]

    def results(client: weir.Client) -> list[object]:
        with pytest.raises(weir.BatchError, match=f"{len(changes) - 1} of") as raised:
            client.publish_all({"source": source, "type": "t", "time": now} | each for each in changes)
        return [
            (each.name, each.partition_key, each.stage)
            if isinstance(each, weir.Receipt)
            else (each.outcome, each.code, each.reason, [violation.field for violation in each.violations])
            for each in raised.value.results
        ]

    recorder = create_test_client()
    assert results(recorder) == results(client)
    [recorded], [real] = recorder.published, stored(client, source, 1)
    assert (replace(recorded, message=real.message), recorded.data) == (real, real.data)


def test_the_async_client_records_too_and_neither_does_anything_else() -> None:
    client = create_async_test_client()
    receipt = asyncio.run(client.publish(EVENT))
    assert [event.name for event in client.published] == [receipt.name]
    with pytest.raises(NotImplementedError, match="can only publish"):
        asyncio.run(client.consume("a", print))
    with pytest.raises(NotImplementedError, match="can only publish"):
        next(create_test_client().search())


@pytest.mark.parametrize(
    ("data", "media_type", "members"),
    [
        (None, "text/plain", {}),
        ({"a": "é"}, "application/json", {"data": {"a": "é"}}),
        ("12", "text/plain", {"data": "12"}),
        ("1\n", "application/json", {"data_base64": "MQo="}),
        (b"\xff", "image/png", {"data_base64": "/w=="}),
    ],
)
def test_a_signed_webhook_is_verified(data: object, media_type: str, members: dict[str, object]) -> None:
    event: weir.NewEvent = {**EVENT, "id": "1", "time": "2026-11-01T09:30:00Z", "datacontenttype": media_type}
    request = sign_webhook({**event, "data": data}, SECRET)
    assert Webhook(SECRET).verify(*request) == {"specversion": "1.0", **event, **members}


def test_a_recorded_event_can_be_signed_with_an_id_and_a_time() -> None:
    client = create_test_client()
    client.publish(EVENT)
    request = sign_webhook(client.published[0], SECRET, id="msg_1", timestamp=datetime(2020, 1, 1, tzinfo=UTC))
    assert request.headers["webhook-id"] == "msg_1"
    with pytest.raises(WebhookVerificationError, match="too old"):
        Webhook(SECRET).verify(*request)
    with pytest.raises(ValueError, match="whsec_"):
        sign_webhook(EVENT, "secret")


def test_only_an_id_without_a_time_or_key_gets_a_derived_key() -> None:
    client = create_test_client()
    bare: weir.NewEvent = {"source": "/shop", "type": "placed", "subject": "grün"}
    event: weir.NewEvent = {**bare, "id": "order-17"}
    client.publish_all([event, bare, {**event, "time": datetime.now(UTC)}, {**event, "idempotency_key": "own"}])
    keys = [each.extensions.get("weiridempotencykey") for each in client.published]
    assert keys == ["weir-09c3d42c98678ed1188469cd65a10d82", None, None, "own"]


def test_a_copy_with_a_derived_key_is_published_with_its_time_as_text() -> None:
    client = create_test_client()
    now = datetime.now(UTC)
    event: weir.NewEvent = {"source": "/shop", "type": "placed", "subject": "grün", "id": "order-17"}
    copy: weir.NewEvent = {**event, "extensions": {"weiridempotencykey": "weir-09c3d42c98678ed1188469cd65a10d82"}}
    events: list[weir.NewEvent] = [event, copy, {**copy, "time": now}]
    times = [Entry(each).message.attributes["time"].attr for each in events]
    assert [each and each.field for each in times] == ["ce_timestamp", "ce_timestamp", "ce_string"]
    client.publish(events[2])
    assert client.published[0].time == now


def test_an_outbox_leaves_out_the_derived_key_of_a_copy_with_a_time() -> None:
    key = "weir-09c3d42c98678ed1188469cd65a10d82"
    copy: weir.NewEvent = {"source": "/shop", "type": "placed", "subject": "grün", "id": "order-17"}
    copy["extensions"] = {"weiridempotencykey": key}
    assert key in str(to_entry(copy, None))
    assert key not in str(to_entry({**copy, "time": datetime.now(UTC)}, None))


def test_the_key_of_a_replay_is_not_copied_to_another_event() -> None:
    client = create_test_client()
    suffix = "-conflict-0123456789abcdef"
    key = "weir-09c3d42c98678ed1188469cd65a10d82" + suffix
    event: weir.NewEvent = {"source": "/shop", "type": "placed", "subject": "grün", "time": datetime.now(UTC)}
    event["extensions"] = {"weiridempotencykey": key}
    client.publish_all([{**event, "id": "order-17" + suffix}, {**event, "id": "order-18"}])
    assert [each.extensions.get("weiridempotencykey") for each in client.published] == [key, None]


def test_a_handler_may_declare_a_wider_type_for_its_transaction() -> None:
    """mypy makes this check."""

    def widen(delivery: weir.InboxDelivery[bool]) -> weir.InboxDelivery[int]:
        return delivery

    assert run_handler(lambda _, delivery: widen(delivery).tx, {"source": "/a", "type": "t"}, tx=True).recorded == []
