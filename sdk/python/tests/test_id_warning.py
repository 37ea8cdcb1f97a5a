"""An id without a time does not deduplicate, which gets one warning in a process."""

import asyncio
import threading
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

import pytest

import weir
from weir import _new_event
from weir.testing import create_async_test_client, create_test_client

EVENT: weir.NewEvent = {"source": "/a", "type": "t"}


def record_with(record: Callable[[Any, weir.NewEvent], object]) -> Callable[[weir.NewEvent], None]:
    def send(event: weir.NewEvent) -> None:
        # The warning comes before the outbox looks at the transaction.
        with pytest.raises(TypeError, match="cannot use this"):
            record(None, event)

    return send


@pytest.mark.parametrize(
    "send",
    [
        lambda event: create_test_client().publish(event),
        lambda event: asyncio.run(create_async_test_client().publish_all([event])),
        record_with(weir.record),
        record_with(weir.record_async),
    ],
)
def test_it_warns_once_and_only_without_a_remedy(
    send: Callable[[weir.NewEvent], object], caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_new_event, "bare_id_lock", threading.Lock())
    send(EVENT)
    send({**EVENT, "id": "1", "time": datetime.now(UTC)})
    send({**EVENT, "id": "1", "idempotency_key": "1"})
    send({**EVENT, "id": "1", "extensions": {"weiridempotencykey": "1"}})
    assert caplog.messages == []

    send({**EVENT, "id": "1"})
    send({**EVENT, "id": "2"})
    [message] = caplog.messages
    assert "a fixed time, or an idempotency_key" in message
