import asyncio
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from conftest import LIMIT, Proxy, async_client, until
from test_consume import deliveries, subscribe

import weir
from weir.gen.weir.v1 import delivery_pb as pb
from weir.gen.weir.v1.delivery_connect import DeliveryServiceClientSync
from weir.testing import create_test_client

HOUR = 3600
IDS = [str(number) for number in range(40)]


@contextmanager
def batches(
    client: weir.Client,
    name: str,
    handler: Callable[[list[str]], object] = lambda _: None,
    **options: Any,  # noqa: ANN401
) -> Iterator[list[list[str]]]:
    """Consumes until the end of the block, and lists the ids of each call."""
    calls, stop = list[list[str]](), threading.Event()

    def handle(events: list[weir.Event], _: list[weir.Delivery]) -> object:
        calls.append(ids := [each.id for each in events])
        return handler(ids)

    options = {"max_wait": 0, "stop": stop, **options}
    thread = threading.Thread(target=lambda: client.consume_batch(name, handle, **options), daemon=True)
    thread.start()
    try:
        yield calls
    finally:
        stop.set()
    thread.join(LIMIT)
    assert not thread.is_alive()


def states(client: weir.Client, name: str) -> dict[str, int]:
    found = deliveries(client, name)
    return dict(Counter("leased" if each.leased else f"{each.state.name} {each.attempt_count}" for each in found))


def test_a_partial_batch_outlasts_its_lease_and_goes_back(client: weir.Client, proxy: Proxy, source: str) -> None:
    name = subscribe(client, source, IDS, lease=2)
    with batches(proxy.client, name, max_size=30, max_wait=HOUR) as calls:
        until(lambda: len(proxy.requests["ExtendLeases"]) > 3)
        assert proxy.requests["ReleaseDeliveries"] == []
    assert calls == [IDS[:30]]
    assert states(client, name) == {"DELIVERED 1": 30, "PENDING 0": 10}


def test_an_outcome_applies_only_to_the_events_that_cause_it(client: weir.Client, source: str) -> None:
    def handle(ids: list[str]) -> object:
        if "3" in ids or "4" in ids:
            raise weir.RetryDelivery("bad", delay=HOUR)
        if "20" in ids:
            return [None, weir.RejectDelivery("bad")]
        return weir.PostponeDelivery(delay=HOUR) if "39" in ids else None

    name = subscribe(client, source, IDS)
    with batches(client, name, handle) as calls:
        until(lambda: states(client, name) == {"DELIVERED 1": 36, "RETRYING 1": 2, "FAILED 1": 1, "PENDING 0": 1})
    assert len(calls) < 35


def test_an_outage_takes_about_one_call_for_each_attempt(client: weir.Client, source: str) -> None:
    name = subscribe(client, source, IDS[:20], attempts=2)
    with batches(client, name, lambda _: 1 / 0, max_size=16) as calls:
        until(lambda: states(client, name) == {"FAILED 2": 20})
    assert len(calls) < 47


def test_an_outage_holds_few_and_batches_grow_back(client: weir.Client, source: str) -> None:
    def handle(ids: list[str]) -> object:
        return weir.RetryDelivery("down", delay=HOUR) if int(ids[0]) < 5 else recovered.wait(LIMIT)

    name, recovered = subscribe(client, source, IDS), threading.Event()
    with batches(client, name, handle) as calls:
        until(lambda: states(client, name) == {"RETRYING 1": 5, "leased": 1, "PENDING 0": 34})
        recovered.set()
        until(lambda: states(client, name) == {"RETRYING 1": 5, "DELIVERED 1": 35})
    sizes = [len(ids) for ids in calls[calls.index(["5"]) :]]
    assert sizes[:2] == [1, 2]
    assert max(sizes) >= 8


def test_what_is_cancelled_while_it_waits_is_left_out(client: weir.Client, source: str) -> None:
    name, service = subscribe(client, source, IDS[:2], lease=HOUR), client.service(DeliveryServiceClientSync)
    with batches(client, name, max_size=3, max_wait=HOUR) as calls:
        until(lambda: states(client, name) == {"leased": 2})
        service.cancel_delivery(pb.CancelDeliveryRequest(name=deliveries(client, name)[0].name))
        service.cancel_deliveries(pb.CancelDeliveriesRequest(subscription=name, filter='type = "t"', dry_run=False))
        until(lambda: all(each.failure_reason for each in deliveries(client, name)))
        # The promise holds for deliveries that have waited for half a second.
        time.sleep(0.6)
        client.publish_all({"source": source, "type": "new", "id": each, "subject": "key"} for each in "abc")
        until(lambda: bool(calls))
    assert calls == [["a", "b", "c"]]
    assert "leased" not in states(client, name)


def test_a_rate_limit_lets_batches_fill(client: weir.Client, source: str, monkeypatch: pytest.MonkeyPatch) -> None:
    name, later = subscribe(client, source, IDS, max_per_second=100), time.time() + HOUR
    monkeypatch.setattr(time, "time", lambda: later)
    with batches(client, name, max_size=40, max_wait=HOUR) as calls:
        until(lambda: bool(calls))
    assert calls == [IDS]


def test_an_abandoned_batch_makes_room_for_the_next(client: weir.Client, source: str) -> None:
    name, end = subscribe(client, source, [str(number) for number in range(160)]), threading.Event()
    with batches(client, name, lambda ids: "0" in ids and end.wait(), max_size=150, max_lease=0.2):
        until(lambda: states(client, name) == {"DELIVERED 1": 10, "leased": 150})
        end.set()


def test_an_ordered_key_keeps_its_order_through_a_failure(client: weir.Client, source: str) -> None:
    name, stop, handled = subscribe(client, source, IDS, ordered=True), asyncio.Event(), list[list[str]]()

    async def handle(events: list[weir.Event], attempts: list[weir.AsyncDelivery]) -> None:
        await asyncio.sleep(0)
        ids = [each.id for each in events]
        if "7" in ids and attempts[ids.index("7")].attempt == 1:
            raise LookupError("bad")
        handled.append(ids)
        if IDS[-1] in ids:
            stop.set()

    asyncio.run(async_client().consume_batch(name, handle, max_size=16, max_wait=0.1, concurrency=3, stop=stop))
    assert [each for ids in handled for each in ids] == IDS
    assert max(map(len, handled)) == 16
    assert states(client, name) == {"DELIVERED 1": 39, "DELIVERED 2": 1}


def test_bad_arguments_are_rejected(client: weir.Client) -> None:
    with pytest.raises(ValueError, match="max_size"):
        client.consume_batch("any", print, max_size=0)
    with pytest.raises(ValueError, match="seconds"):
        client.consume_batch("any", print, max_wait=5000)
    with pytest.raises(NotImplementedError):
        create_test_client().consume_batch("any", print)
