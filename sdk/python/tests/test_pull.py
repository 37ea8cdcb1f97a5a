"""The calls that a consumer makes, and what it reports about its deliveries."""

import asyncio
import threading
import time

import pytest
from conftest import LIMIT, Answer, Consuming, Forward, Proxy, async_client, lose_response, respond, until
from test_bad_events import by_id, count, last_error
from test_consume import DELIVERED, deliveries, subscribe

import weir
from weir._deliveries.results import describe
from weir.gen.weir.v1 import delivery_pb as pb
from weir.gen.weir.v1.delivery_connect import DeliveryServiceClientSync

PULL = "PullDeliveries"
IDS = [str(n) for n in range(20)]


@pytest.fixture(autouse=True)
def no_time_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy machine, these would change which calls are made."""
    for name in ("scheduler.PREFETCH_TIME", "scheduler.CATCH_UP", "next_step.MAX_WAIT", "event_loop.MIN_BLOCK"):
        monkeypatch.setattr(f"weir._deliveries.{name}", 2 * LIMIT)
    for name in ("results.LINGER", "results.MAX_CARRY", "pull.LAST_PULL", "pull.TIMEOUT"):
        monkeypatch.setattr(f"weir._deliveries.{name}", 2 * LIMIT)


def unchanged(body: bytes, forward: Forward) -> Answer:
    return forward(body)


def test_each_pull_of_an_ordered_key_carries_the_last_ack(
    client: weir.Client, consuming: Consuming, proxy: Proxy, source: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("weir._deliveries.scheduler.QUICK_HANDLER", LIMIT)
    name = subscribe(client, source, "abc", ordered=True)
    with consuming(name, print):
        until(lambda: count(client, name, DELIVERED) == 3)
    assert [(len(each.ack_ids), each.wait) for each in proxy.pulls()[:4]] == [(0, None)] + [(1, None)] * 3
    assert not proxy.requests["AckDeliveries"]
    assert not any(each.accepts_runs for each in proxy.pulls())


def test_a_wait_holds_up_neither_an_ack_nor_a_stop_and_leases_nothing(
    client: weir.Client, consuming: Consuming, proxy: Proxy, source: str
) -> None:
    name, has_stopped, answers = subscribe(client, source, "a", ordered=True), threading.Event(), []

    def outlive_the_consumer(body: bytes, forward: Forward) -> None:
        has_stopped.wait(2 * LIMIT)
        answers.append(pb.PullDeliveriesResponse.from_binary(forward(body).body))

    proxy.faults[PULL] = [unchanged, outlive_the_consumer]
    with consuming(name, lambda *_: until(lambda: not proxy.faults[PULL])):
        until(lambda: count(client, name, DELIVERED))
    client.publish({"source": source, "type": "t", "id": "b"})
    has_stopped.set()
    until(lambda: answers)
    assert (answers[0].more_due, by_id(client, name)["b"].leased) == (True, False)


def test_an_ack_that_nothing_waits_for_goes_with_the_next_pull_or_at_the_stop(
    client: weir.Client, consuming: Consuming, proxy: Proxy, source: str
) -> None:
    name, seen = subscribe(client, source, "a"), []
    with consuming(name, lambda event, _: seen.append(event.id)):
        until(lambda: seen and len(proxy.pulls()) > 1)
        assert not proxy.acks()
        client.publish({"source": source, "type": "t", "id": "b"})
        until(lambda: len(seen) == 2)
    assert (len(proxy.requests["AckDeliveries"]), count(client, name, DELIVERED)) == (1, 2)


@pytest.mark.parametrize("fate", ["arrives", "is cut off", "meets a stop"])
def test_a_handover_is_attempt_1_and_is_never_left_leased(
    client: weir.Client, consuming: Consuming, proxy: Proxy, source: str, fate: str
) -> None:
    name, has_stopped = subscribe(client, source, "", lease=60), threading.Event()
    handed: list[str] = []
    attempts: dict[str, int] = {}

    def intercept(body: bytes, forward: Forward) -> Answer | None:
        response = pb.PullDeliveriesResponse.from_binary((answer := forward(body)).body)
        if response.waited is None:
            return answer
        handed.append(response.deliveries[0].name)
        if fate == "meets a stop":
            has_stopped.wait(LIMIT)
        return answer if fate == "arrives" else None

    def is_handed_over(event_id: str) -> bool:
        """An event that meets the server's poll is pulled instead."""
        until(lambda: proxy.pulls() and proxy.pulls()[-1].wait_id)
        client.publish({"source": source, "type": "t", "id": event_id})
        until(lambda: event_id in attempts or (handed and fate == "meets a stop"))
        return bool(handed)

    proxy.faults[PULL] = [intercept] * 1000
    # The first report meets a dead connection.
    proxy.faults["ReportConsumer"] = [lambda *_: None]
    with consuming(name, lambda event, delivery: attempts.update({event.id: delivery.attempt})):
        last = next(filter(is_handed_over, IDS))
    has_stopped.set()
    assert (attempts.get(last), by_id(client, name)[last].leased) == (None if fate == "meets a stop" else 1, False)
    assert any(each.abandoned_wait_id for each in proxy.pulls()) == (fate == "is cut off")


def test_an_ack_never_overtakes_one_in_a_pull_that_hangs(
    client: weir.Client, consuming: Consuming, proxy: Proxy, source: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("weir._deliveries.results.MAX_CARRY", 0.2)
    name = subscribe(client, source, "ab")
    proxy.faults[PULL] = [unchanged, lambda *_: until(lambda: count(client, name, DELIVERED) == 2)]
    with consuming(name, lambda event, _: until(lambda: event.id == "a" or proxy.acks()), concurrency=2):
        until(proxy.acks)
    carried, alone, *_ = proxy.acks()
    assert carried == alone[:1]


def test_it_waits_less_after_a_proxy_has_cut_a_wait(
    client: weir.Client, consuming: Consuming, proxy: Proxy, source: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("weir._deliveries.pull.MIN_WAIT", 0)
    proxy.faults[PULL] = [unchanged, respond(504)]
    with consuming(subscribe(client, source, ""), print):
        until(lambda: len(proxy.pulls()) >= 4)
    first, second, *_ = (each.wait.to_seconds() for each in proxy.pulls() if each.wait is not None)
    assert second < first


@pytest.mark.parametrize("options", [{"concurrency": 2, "prefetch": True}, {"concurrency": 2}, {"prefetch": False}])
def test_prefetch_decides_whether_it_fetches_ahead(
    client: weir.Client, consuming: Consuming, proxy: Proxy, source: str, options: dict[str, object]
) -> None:
    with consuming(subscribe(client, source, IDS), print, **options):
        until(lambda: len(proxy.pulls()) > 1)
    assert (proxy.pulls()[1].prefetch_count > 0) == options.get("prefetch", False)


def test_a_run_is_handled_in_order_and_its_rest_goes_back_after_a_failure(
    client: weir.Client, consuming: Consuming, proxy: Proxy, source: str
) -> None:
    name, seen = subscribe(client, source, "abcde", ordered=True), []

    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        seen.append(f"{event.id}{delivery.attempt}")
        assert seen[-1] != "c1"

    with consuming(name, handle, prefetch=True):
        until(lambda: count(client, name, DELIVERED) == 5)
    assert seen == ["a1", "b1", "c1", "c2", "d1", "e1"]
    assert len(pb.ReleaseDeliveriesRequest.from_binary(proxy.requests["ReleaseDeliveries"][0]).ack_ids) == 2


def test_it_still_fetches_ahead_after_an_isolated_delivery(
    client: weir.Client, consuming: Consuming, proxy: Proxy, source: str
) -> None:
    def isolate(body: bytes, forward: Forward) -> Answer:
        response = pb.PullDeliveriesResponse.from_binary((answer := forward(body)).body)
        response.deliveries[0].isolated = True
        return Answer(200, response.to_binary(), answer.headers)

    proxy.faults[PULL] = [unchanged, isolate]
    with consuming(subscribe(client, source, "ab"), print, concurrency=1, prefetch=True):
        until(lambda: len(proxy.pulls()) > 2)
    assert proxy.pulls()[2].prefetch_count == 1


def test_work_that_blocked_the_event_loop_is_acknowledged_before_more_begins(
    client: weir.Client, source: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("weir._deliveries.event_loop.MIN_BLOCK", 0.1)
    name, stop, delivered = subscribe(client, source, "abc"), asyncio.Event(), []

    async def handle(event: weir.Event, delivery: weir.AsyncDelivery) -> None:
        delivered.append(count(client, name, DELIVERED))
        time.sleep(0.1)
        if len(delivered) == 3:
            stop.set()

    asyncio.run(async_client().consume(name, handle, stop=stop))
    assert delivered == [0, 1, 2]


@pytest.mark.release
def test_leases_lost_to_a_blocked_event_loop_share_a_line_and_are_given_back(
    client: weir.Client, source: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("weir._deliveries.event_loop.MIN_BLOCK", 1)
    name, stop = subscribe(client, source, "abc", lease=1), asyncio.Event()

    async def handle(event: weir.Event, delivery: weir.AsyncDelivery) -> None:
        stop.set()
        time.sleep(1)

    asyncio.run(async_client().consume(name, handle, stop=stop))
    assert "and 1 more. The lease of 1 s expired" in caplog.text
    assert "The event loop was blocked" in caplog.text
    assert not any(each.leased for each in deliveries(client, name))


@pytest.mark.parametrize("is_lost", [True, False])
def test_a_refused_ack_is_reported_unless_it_was_a_repeat(
    client: weir.Client, consuming: Consuming, proxy: Proxy, source: str, is_lost: bool
) -> None:
    name, errors = subscribe(client, source, "a"), []

    def end_the_lease(body: bytes, forward: Forward) -> Answer:
        request = pb.RejectDeliveriesRequest(subscription=name, ack_ids=proxy.acks()[0])
        client.service(DeliveryServiceClientSync).reject_deliveries(request)
        return forward(body)

    proxy.faults[PULL] = [unchanged, end_the_lease if is_lost else lose_response]
    with consuming(name, print, concurrency=1, on_error=lambda error, _: errors.append(str(error))):
        until(proxy.acks)
    assert [each.partition(",")[0] for each in errors] == (["Weir ended the lease early"] if is_lost else [])


def test_on_error_learns_which_attempt_is_the_last(client: weir.Client, consuming: Consuming, source: str) -> None:
    name, seen = subscribe(client, source, "a", attempts=2), []
    with consuming(name, lambda *_: 1 / 0, on_error=lambda _, each: seen.append((each.attempt, each.is_last_attempt))):
        until(lambda: len(seen) == 2)
    assert sorted(seen) == [(1, False), (2, True)]


def test_an_attempt_has_the_causes_of_its_error(client: weir.Client, consuming: Consuming, source: str) -> None:
    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        raise TimeoutError("a") from ExceptionGroup("b", [OSError("c"), OSError("d")])

    with consuming(name := subscribe(client, source, "a"), handle):
        until(lambda: last_error(by_id(client, name)["a"]))
    causes = last_error(by_id(client, name)["a"]).split("; which caused ")
    assert causes == ["ExceptionGroup: b (2 sub-exceptions); [1] OSError: c; [2] OSError: d", "TimeoutError: a"]


def test_a_context_survives_a_long_message_and_a_cycle_unless_it_is_suppressed() -> None:
    error, context = ValueError("€" * 5000), OSError("refused")
    error.__context__, context.__context__ = context, error
    assert describe(error).startswith("OSError: refused; which caused ValueError: €")
    assert len(describe(error).encode()) <= 4096
    context.__suppress_context__ = True
    assert describe(context) == "OSError: refused"
