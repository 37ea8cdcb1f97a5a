import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from conftest import LIMIT, Proxy, until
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


def test_a_whole_batch_is_prefetched_even_after_a_small_batch(
    client: weir.Client, proxy: Proxy, source: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def prefetches() -> list[int]:
        return [each.max_count + each.prefetch_count for each in proxy.pulls() if each.max_count == 1]

    # The handler counts as quick even on a busy machine.
    monkeypatch.setattr("weir._deliveries.scheduler.PREFETCH_TIME", HOUR)
    name = subscribe(client, source, "a")
    with batches(proxy.client, name, lambda ids: until(lambda: ids == ["a"] or prefetches()), max_size=30):
        until(lambda: states(client, name) == {"DELIVERED 1": 1})
        client.publish({"source": source, "type": "t", "id": "b"})
        until(prefetches)
    assert prefetches()[0] == 30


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


def test_bad_arguments_are_rejected(client: weir.Client) -> None:
    with pytest.raises(TypeError, match="unexpected keyword argument 'max_size'"):
        client.consume("unknown", print, max_size=2)  # type: ignore[call-overload]
    with pytest.raises(ValueError, match="max_size"):
        client.consume_batch("any", print, max_size=0)
    with pytest.raises(ValueError, match="seconds"):
        client.consume_batch("any", print, max_wait=5000)
    with pytest.raises(NotImplementedError):
        create_test_client().consume_batch("any", print)
