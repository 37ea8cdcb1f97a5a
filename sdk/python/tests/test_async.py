import asyncio
import threading
from datetime import UTC, datetime, timedelta

import pytest
from conftest import LIMIT, Forward, Proxy, async_client, lose_response, respond, stored, until
from connectrpc.errors import ConnectError
from opentelemetry import trace
from test_consume import DELIVERED, deliveries, subscribe
from test_publish import BATCH

import weir
from weir.gen.weir.v1.delivery_connect import DeliveryServiceClient
from weir.gen.weir.v1.delivery_pb import AckDeliveriesRequest, DeliveryState, PullDeliveriesRequest
from weir.gen.weir.v1.ingest_pb import BatchCreateEventsRequest


@pytest.mark.release
def test_it_publishes_with_retries_and_searches_from_one_loop_after_another(
    client: weir.Client, proxy: Proxy, source: str
) -> None:
    proxy.faults[BATCH] = [lose_response, respond(502)]
    now, ids = datetime.now(UTC), [str(n) for n in range(120)]
    events: list[weir.NewEvent] = [
        {"source": source, "type": "t", "id": n, "time": now - timedelta(seconds=int(n)), "data": [n]} for n in ids
    ]
    receipts = asyncio.run(async_client(proxy.url).publish_all(events))
    assert len(proxy.requests[BATCH]) == 3
    stored(client, source, len(ids))
    shared = async_client()

    async def search(filter: str, with_data: bool) -> list[weir.Event]:
        return [event async for event in shared.search(filter, with_data=with_data)]

    assert [each.name for each in asyncio.run(search(f'source = "{source}"', False))] == [r.name for r in receipts]
    assert [each.data for each in asyncio.run(search(f'source = "{source}"', True))] == [[n] for n in ids]
    for with_data in (False, True):
        with pytest.raises(weir.WeirError) as raised:
            asyncio.run(search("type = (", with_data))
        assert raised.value.reason == "INVALID_FILTER"
    with pytest.raises(weir.PublishError, match="was not published"):
        asyncio.run(shared.publish({"source": source, "type": ""}))


@pytest.mark.parametrize("method", [BATCH, "ExportEvents"])
def test_a_cancelled_call_ends_without_a_retry(proxy: Proxy, source: str, method: str) -> None:
    has_arrived, has_ended = threading.Event(), threading.Event()
    client = async_client(proxy.url)

    def hang(body: bytes, forward: Forward) -> None:
        has_arrived.set()
        has_ended.wait(LIMIT)

    async def call() -> object:
        if method == BATCH:
            return await client.publish({"source": source, "type": "t"})
        return await anext(client.search(with_data=True))

    async def cancel() -> bool:
        calling = asyncio.create_task(call())
        await asyncio.to_thread(has_arrived.wait, LIMIT)
        calling.cancel()
        await asyncio.wait([calling])
        has_ended.set()
        return calling.cancelled()

    proxy.faults[method] = [hang]
    assert asyncio.run(cancel())
    assert len(proxy.requests[method]) == 1


def test_busy_publishes_hold_up_only_publishes(proxy: Proxy, source: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("weir._pools.CALLS_PER_METHOD", 1)
    monkeypatch.setattr("weir._transport.CONNECT_TIMEOUT", 0.5)
    client, has_ended = async_client(proxy.url), threading.Event()
    service = client.service(DeliveryServiceClient)

    def hang(body: bytes, forward: Forward) -> None:
        has_ended.wait(LIMIT)

    async def main() -> None:
        pulls = [service.pull_deliveries(PullDeliveriesRequest()) for _ in range(2)]
        streams = [anext(client.search(with_data=True)) for _ in range(2)]
        held = asyncio.gather(*pulls, *streams, client.publish({"source": source, "type": "t"}), return_exceptions=True)
        await asyncio.to_thread(until, lambda: not any(proxy.faults.values()))
        with pytest.raises(weir.PublishError, match=r"was not published.*stayed busy"):
            await client.publish({"source": source, "type": "t"}, retry_for=0)
        with pytest.raises(ConnectError, match="subscription"):
            await service.ack_deliveries(AckDeliveriesRequest())
        has_ended.set()
        assert isinstance((await held)[-1], weir.Receipt)

    proxy.faults.update({BATCH: [hang], "PullDeliveries": [hang] * 2, "ExportEvents": [hang] * 2})
    asyncio.run(main())


def test_publishes_wait_their_turn_until_weir_is_down(
    proxy: Proxy, source: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("weir._publish_queue.CONCURRENT_CALLS", 1)
    client = async_client(proxy.url)

    async def publish_three() -> list[object]:
        calls = [client.publish({"source": source, "type": "t"}, retry_for=0) for _ in range(3)]
        return [getattr(each, "outcome", type(each)) for each in await asyncio.gather(*calls, return_exceptions=True)]

    assert asyncio.run(publish_three()) == [weir.Receipt] * 3
    proxy.faults[BATCH] = [lambda body, forward: None]
    assert asyncio.run(publish_three()) == ["unknown", "refused", "refused"]


def test_concurrent_publishes_keep_their_traces(proxy: Proxy, source: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("weir._pools.CALLS_PER_METHOD", 2)
    client = async_client(proxy.url)

    async def publish(n: int) -> None:
        with trace.use_span(trace.NonRecordingSpan(trace.SpanContext(n, n, is_remote=False))):
            await client.publish({"source": source, "type": "t", "id": f"00-{n:032}-{n:016}-00"})

    async def main() -> None:
        await asyncio.gather(*map(publish, range(1, 6)))

    asyncio.run(main())
    assert len(proxy.headers) == 5
    for body, headers in proxy.headers.items():
        assert [event.id for event in BatchCreateEventsRequest.from_binary(body).events] == [headers["traceparent"]]


@pytest.mark.release
def test_a_handler_fails_and_succeeds_until_it_is_stopped(client: weir.Client, source: str) -> None:
    name, stop = subscribe(client, source, "a"), asyncio.Event()

    async def handle(event: weir.Event, delivery: weir.AsyncDelivery) -> None:
        await asyncio.sleep(0)
        if delivery.attempt < 3:
            raise LookupError if delivery.attempt == 1 else asyncio.CancelledError
        stop.set()

    # The lambda is an ordinary function, whose result must be awaited.
    asyncio.run(async_client().consume(name, lambda *both: handle(*both), concurrency=1, stop=stop))
    assert [(each.state, each.attempt_count) for each in deliveries(client, name)] == [(DELIVERED, 3)]


def test_cancelling_lets_handlers_finish_and_cancelling_again_does_not(client: weir.Client, source: str) -> None:
    name = subscribe(client, source, "ab")
    all_running, may_finish = asyncio.Barrier(3), asyncio.Event()

    async def handle(event: weir.Event, delivery: weir.AsyncDelivery) -> None:
        await all_running.wait()
        await (may_finish if event.id == "a" else asyncio.Event()).wait()

    async def cancel_twice() -> bool:
        consuming = asyncio.create_task(async_client().consume(name, handle, concurrency=2))
        await all_running.wait()
        consuming.cancel()
        await asyncio.to_thread(deliveries, client, name)
        may_finish.set()
        while DELIVERED not in [each.state for each in await asyncio.to_thread(deliveries, client, name)]:
            assert not consuming.done()
        consuming.cancel()
        await asyncio.wait([consuming])
        return consuming.cancelled()

    assert asyncio.run(cancel_twice())
    states = sorted((each.state, each.leased) for each in deliveries(client, name))
    assert states == [(DeliveryState.PENDING, True), (DELIVERED, False)]


@pytest.mark.release
def test_a_handler_can_await_the_loss_of_its_lease(client: weir.Client, source: str) -> None:
    name, stop = subscribe(client, source, "a"), asyncio.Event()

    async def handle(event: weir.Event, delivery: weir.AsyncDelivery) -> None:
        await delivery.lease_lost.wait()
        stop.set()

    asyncio.run(async_client().consume(name, handle, concurrency=1, max_lease=0.01, stop=stop))
    assert [each.state for each in deliveries(client, name)] == [DeliveryState.RETRYING]
