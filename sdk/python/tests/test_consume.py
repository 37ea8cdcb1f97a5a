import signal
import sys
import threading
from collections.abc import Sequence
from functools import partial

import pytest
from conftest import LIMIT, Consuming, Proxy, lose_response, respond, until, until_stored
from protobuf.wkt import Duration, FieldMask

import weir
from weir._deliveries.consume import Consumer
from weir._new_event import oneof
from weir.gen.weir.v1 import delivery_pb as pb
from weir.gen.weir.v1.delivery_connect import DeliveryServiceClientSync
from weir.gen.weir.v1.subscription_connect import SubscriptionServiceClientSync
from weir.gen.weir.v1.subscription_pb import (
    CreateSubscriptionRequest,
    Pull,
    RetryPolicy,
    Subscription,
    UpdateSubscriptionRequest,
)

DELIVERED = pb.DeliveryState.DELIVERED


def subscribe(
    client: weir.Client,
    source: str,
    ids: Sequence[str],
    lease: int = LIMIT,
    attempts: int = 21,
    *,
    ordered: bool = False,
    max_per_second: int = 0,
) -> str:
    """Creates a pull subscription with one delivery for each id, and returns its name."""
    subscription = Subscription(
        filter=f'source = "{source}"',
        ordered=ordered,
        destination=oneof("pull", Pull(lease=Duration(seconds=lease), max_per_second=max_per_second)),
        retry=RetryPolicy(delays=[Duration.from_seconds(0.01)] * (attempts - 1)),
    )
    request = CreateSubscriptionRequest(subscription_id=source[1:], subscription=subscription)
    client.service(SubscriptionServiceClientSync).create_subscription(request)
    client.publish_all(
        {"source": source, "type": "t", "id": each, "subject": "key", "data": {"id": each}} for each in ids
    )
    until_stored(client, source, len(ids))
    return f"subscriptions{source}"


def deliveries(client: weir.Client, name: str) -> list[pb.Delivery]:
    request = pb.ListDeliveriesRequest(parent=name, page_size=200)
    return client.service(DeliveryServiceClientSync).list_deliveries(request).deliveries


def test_acks_on_return_and_nacks_on_raise_through_outages(client: weir.Client, proxy: Proxy, source: str) -> None:
    name = subscribe(client, source, "a")
    proxy.faults["PullDeliveries"] = [respond(503)]
    proxy.faults["NackDeliveries"] = [lose_response]
    proxy.faults["AckDeliveries"] = [respond(502)]
    stop, seen = threading.Event(), []

    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        seen.append((event.data, delivery.attempt))
        if delivery.attempt == 1:
            raise LookupError("no \ud800 stock")
        stop.set()

    proxy.client.consume(source[1:], handle, stop=stop)
    assert seen == [({"id": "a"}, 1), ({"id": "a"}, 2)]
    request = pb.GetDeliveryRequest(name=deliveries(client, name)[0].name)
    delivery = client.service(DeliveryServiceClientSync).get_delivery(request).delivery
    assert delivery is not None
    assert delivery.state == DELIVERED
    assert [attempt.error for attempt in delivery.attempts] == ["LookupError: no ? stock", ""]


def test_leases_no_more_than_its_concurrency_and_drains_on_ctrl_c(
    client: weir.Client, source: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    name = subscribe(client, source, "abcde")
    all_running, is_stopping = threading.Barrier(3), threading.Event()
    leased: list[pb.Delivery] = []
    monkeypatch.setattr("weir._base_client.Consumer", partial(Consumer, stopping=is_stopping))
    # A process that was started in the background inherits an ignored SIGINT.
    signal.signal(signal.SIGINT, signal.default_int_handler)

    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        if all_running.wait(LIMIT) == 0:
            leased.extend(each for each in deliveries(client, name) if each.leased)
            signal.raise_signal(signal.SIGINT)
        assert is_stopping.wait(LIMIT)

    with pytest.raises(KeyboardInterrupt):
        client.consume(name, handle, concurrency=3)
    assert len(leased) == 3
    states = sorted((each.state, each.leased) for each in deliveries(client, name))
    assert states == [(pb.DeliveryState.PENDING, False)] * 2 + [(DELIVERED, False)] * 3


def test_gives_its_name_while_busy_and_says_when_it_stops(
    client: weir.Client, proxy: Proxy, source: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("weir._deliveries.presence.HEARTBEAT", 0.05)
    stop = threading.Event()

    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        until(lambda: proxy.requests["ReportConsumer"])
        stop.set()

    name = subscribe(client, source, "a")
    proxy.client.consume(name, handle, name="billing", version="3f2a9c1", concurrency=1, stop=stop)
    attempt = deliveries(client, name)[0].last_attempt
    assert attempt is not None
    assert (attempt.consumer, attempt.consumer_version) == ("billing", "3f2a9c1")
    pull = pb.PullDeliveriesRequest.from_binary(proxy.requests["PullDeliveries"][0])
    assert pull.consumer == "billing"
    assert pull.client.startswith("weir-sdk (Python) 0.")
    reports = map(pb.ReportConsumerRequest.from_binary, proxy.requests["ReportConsumer"])
    assert {(each.consumer, each.stopped) for each in reports} == {("billing", False), ("billing", True)}
    bodies = proxy.requests["PullDeliveries"] + proxy.requests["ReportConsumer"]
    [instance] = {proxy.headers[body]["weir-consumer-instance"] for body in bodies}
    assert instance


@pytest.mark.release
def test_extends_a_lease_until_it_is_lost(client: weir.Client, proxy: Proxy, source: str) -> None:
    name = subscribe(client, source, "a", lease=3)
    proxy.faults["ExtendLeases"] = [respond(503)]
    stop, lost = threading.Event(), []

    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        stop.set()
        until(lambda: len(proxy.requests["ExtendLeases"]) >= 2)
        client.service(DeliveryServiceClientSync).cancel_delivery(pb.CancelDeliveryRequest(name=delivery.name))
        lost.append(delivery.lease_lost.wait(LIMIT))

    proxy.client.consume(name, handle, concurrency=1, stop=stop)
    assert lost == [True]
    assert pb.ExtendLeasesRequest.from_binary(proxy.requests["ExtendLeases"][1]).lease == Duration(seconds=3)


def test_tells_a_handler_that_has_reached_max_lease(client: weir.Client, source: str) -> None:
    stop, lost = threading.Event(), []

    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        stop.set()
        lost.append(delivery.lease_lost.wait(LIMIT))

    client.consume(subscribe(client, source, "a"), handle, concurrency=1, max_lease=0.01, stop=stop)
    assert lost == [True]


def test_a_handler_with_the_wrong_parameters_is_refused_before_pulling(client: weir.Client) -> None:
    with pytest.raises(TypeError, match="two arguments"):
        client.consume("unknown", lambda _event: None)  # type: ignore[arg-type, misc]


def test_never_acks_work_that_was_not_done(client: weir.Client, source: str) -> None:
    async def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        pass

    name = subscribe(client, source, "a")
    with pytest.raises(TypeError, match="not async"):
        client.consume(name, handle)
    with pytest.raises(TypeError, match="coroutine"):
        client.consume(name, lambda event, delivery: handle(event, delivery), concurrency=1)
    with pytest.raises(SystemExit):
        client.consume(name, lambda _event, _delivery: sys.exit(), concurrency=1)
    assert [(each.state, each.attempt_count) for each in deliveries(client, name)] == [(pb.DeliveryState.RETRYING, 2)]


@pytest.mark.release
def test_stop_iteration_is_a_failure_like_any_other(client: weir.Client, source: str) -> None:
    name, stop = subscribe(client, source, "a"), threading.Event()

    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        stop.set()
        raise StopIteration

    client.consume(name, handle, concurrency=1, stop=stop)
    assert [each.state for each in deliveries(client, name)] == [pb.DeliveryState.RETRYING]


def test_raises_what_a_retry_would_not_help(client: weir.Client) -> None:
    with pytest.raises(weir.WeirError) as raised:
        client.consume("missing", print)
    assert raised.value.reason == "SUBSCRIPTION_NOT_FOUND"


def test_an_update_warns_of_what_it_cleared(client: weir.Client, source: str, caplog: pytest.LogCaptureFixture) -> None:
    name = subscribe(client, source, ["a"], max_per_second=5)
    subscription = Subscription(name=name, destination=oneof("pull", Pull(lease=Duration(seconds=LIMIT))))
    request = UpdateSubscriptionRequest(subscription=subscription, update_mask=FieldMask(paths=["pull"]))
    client.service(SubscriptionServiceClientSync).update_subscription(request)
    assert "UpdateSubscription cleared what its mask selects and the request left out: pull.max_per" in caplog.text


def test_stop_timeout_uses_no_attempt_and_holds_the_delivery_back(
    client: weir.Client, consuming: Consuming, source: str
) -> None:
    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        has_begun.set()
        until(delivery.lease_lost.is_set)
        raise LookupError

    name, has_begun = subscribe(client, source, "a", lease=3600), threading.Event()
    with consuming(name, handle, stop_timeout=0):
        assert has_begun.wait(LIMIT)
    assert [(each.leased, each.last_attempt) for each in deliveries(client, name)] == [(False, None)]
    pull = pb.PullDeliveriesRequest(subscription=name, max_count=1)
    assert client.service(DeliveryServiceClientSync).pull_deliveries(pull).deliveries == []
