"""No handler begins on a lease that its consumer could know has ended."""

import threading
import time

import pytest
from conftest import LIMIT, Answer, Consuming, Forward, Proxy, until
from test_consume import subscribe

import weir

LEASE = 2


def slow_request(body: bytes, forward: Forward) -> Answer:
    time.sleep(LEASE)
    return forward(body)


@pytest.mark.parametrize("method", ["PullDeliveries", "ExtendLeases"])
def test_no_handler_begins_after_a_late_response(
    client: weir.Client, consuming: Consuming, proxy: Proxy, source: str, method: str
) -> None:
    name, taken_over = subscribe(client, source, "a", lease=LEASE), threading.Event()
    seen: list[str] = []

    def respond_after_another_consumer(body: bytes, forward: Forward) -> Answer:
        answer = forward(body)
        client.consume(name, lambda *_: taken_over.set(), stop=taken_over)
        return answer

    proxy.faults["PullDeliveries"] = [slow_request]
    proxy.faults[method] = [respond_after_another_consumer]
    with consuming(name, lambda *_: seen.append("It began."), on_error=lambda error, _: seen.append(str(error))):
        until(lambda: seen)
    taken_over.set()
    assert seen[0].startswith("The lease of 2 s expired")


def test_a_fresh_lease_is_used_although_every_call_is_slow(
    client: weir.Client, consuming: Consuming, proxy: Proxy, source: str
) -> None:
    def slow_response(body: bytes, forward: Forward) -> Answer:
        answer = forward(body)
        time.sleep(0.6)
        return answer

    proxy.faults["PullDeliveries"] = [slow_request] * 100
    proxy.faults["ExtendLeases"] = [slow_response] * 100
    began = threading.Event()
    with consuming(subscribe(client, source, "a", lease=LEASE), lambda *_: began.set()):
        assert began.wait(LIMIT)
