"""One bad event must not stop a consumer. Both clients share the code, so the async cases are in the release tier."""

import subprocess
import sys
import threading
from datetime import UTC, datetime, timedelta

import pytest
from conftest import LIMIT, Answer, Consuming, Forward, Proxy, respond, until
from opentelemetry import trace
from test_consume import DELIVERED, deliveries, subscribe
from test_transport import PRELUDE, run

import weir
from weir.gen.weir.v1 import delivery_pb as pb

FAILED, PENDING = pb.DeliveryState.FAILED, pb.DeliveryState.PENDING


def by_id(client: weir.Client, name: str) -> dict[str, pb.Delivery]:
    return {each.event.rpartition(":")[2]: each for each in deliveries(client, name)}


def count(client: weir.Client, name: str, *states: pb.DeliveryState) -> int:
    return sum(each.state in states for each in deliveries(client, name))


def last_error(delivery: pb.Delivery) -> str:
    return (delivery.last_attempt or pb.Attempt()).error


def test_a_handler_rejects_or_delays_and_on_error_is_told(
    client: weir.Client, consuming: Consuming, source: str, caplog: pytest.LogCaptureFixture
) -> None:
    name, reported = subscribe(client, source, "ab"), set()
    errors = {"a": weir.RejectDelivery("No customer"), "b": weir.RetryDelivery("Busy", delay=600)}

    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        raise errors[event.id]

    def on_error(error: BaseException, delivery: weir.Delivery) -> None:
        reported.add((error, delivery.name))
        raise LookupError

    with consuming(name, handle, on_error=on_error):
        until(lambda: len(reported) == 2)
    a, b = (by_id(client, name)[each] for each in "ab")
    assert reported == {(errors["a"], a.name), (errors["b"], b.name)}
    assert (a.state, a.failure_reason, last_error(a)) == (FAILED, "REJECTED", "RejectDelivery: No customer")
    assert b.next_attempt_time is not None
    assert timedelta(minutes=8) < b.next_attempt_time.to_datetime() - datetime.now(UTC) <= timedelta(minutes=10)
    assert caplog.text.count("on_error failed") == 2


def test_a_postponement_is_no_failure(
    client: weir.Client, consuming: Consuming, source: str, caplog: pytest.LogCaptureFixture
) -> None:
    name, due = subscribe(client, source, "ab"), datetime.now(UTC).replace(microsecond=0) + timedelta(60)

    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        raise weir.PostponeDelivery(until=due)

    with consuming(name, handle):
        until(lambda: all(each.schedule_time or each.attempt_count for each in deliveries(client, name)))
    found = [
        (each.attempt_count, each.schedule_time and each.schedule_time.to_datetime())
        for each in deliveries(client, name)
    ]
    assert (found, caplog.text) == ([(0, due)] * 2, "")


def test_a_returned_outcome_counts_and_a_delay_ignores_the_local_clock(
    client: weir.Client, consuming: Consuming, source: str
) -> None:
    name, postponement = subscribe(client, source, "abc"), weir.PostponeDelivery(delay=3600)
    # As if this machine's clock were a day behind.
    postponement.until -= timedelta(1)
    outcomes = {"a": weir.RejectDelivery("No"), "b": weir.RetryDelivery("Busy", delay=600), "c": postponement}
    earliest = datetime.now(UTC) + timedelta(minutes=59)

    with consuming(name, lambda event, _: outcomes[event.id]):
        until(lambda: all(each.schedule_time or each.attempt_count for each in deliveries(client, name)))
    a, b, c = (by_id(client, name)[each] for each in "abc")
    assert (a.failure_reason, last_error(b), c.attempt_count) == ("REJECTED", "RetryDelivery: Busy", 0)
    assert c.schedule_time is not None
    assert c.schedule_time.to_datetime() > earliest


def test_a_refused_postponement_is_a_failed_attempt(
    client: weir.Client, consuming: Consuming, source: str, caplog: pytest.LogCaptureFixture
) -> None:
    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        postponement = weir.PostponeDelivery(until=datetime.now(UTC))
        # As if this machine's clock were far ahead.
        postponement.until += timedelta(100)
        raise postponement

    name = subscribe(client, source, "a", attempts=2)
    with consuming(name, handle):
        until(lambda: count(client, name, FAILED))
    assert caplog.text.count("cannot be postponed") == 2
    assert "at most 90 days" in last_error(by_id(client, name)["a"])


def test_bad_options_are_refused(client: weir.Client) -> None:
    with pytest.raises(ValueError, match="at most 90 days"):
        weir.PostponeDelivery(delay=86_400_000)
    with pytest.raises(ValueError, match="time zone"):
        weir.PostponeDelivery(until=datetime.fromisoformat("2030-01-01"))
    with pytest.raises(TypeError, match="takes either"):
        weir.PostponeDelivery(until=datetime.now(UTC), delay=1)
    with pytest.raises(ValueError, match="delay must be"):
        weir.RetryDelivery("Milliseconds", delay=600_000)
    with pytest.raises(ValueError, match="stop_timeout must be"):
        client.consume("unknown", print, stop_timeout=-1)
    with pytest.raises(TypeError, match="prefetch must be"):
        client.consume("unknown", print, prefetch=100)  # type: ignore[call-overload]
    with pytest.raises(TypeError, match="on_error must be"):
        client.consume("unknown", print, on_error=lambda _error: None)  # type: ignore[arg-type, misc]


def test_a_handler_runs_in_the_trace_of_its_event(client: weir.Client, consuming: Consuming, source: str) -> None:
    name, seen = subscribe(client, source, "0"), {}
    for n in (1, 2):
        span = trace.SpanContext(n, n, is_remote=False, trace_state=trace.TraceState([("a", str(n))]))
        with trace.use_span(trace.NonRecordingSpan(span)):
            client.publish({"source": source, "type": "t", "id": str(n)})

    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        span = trace.get_current_span().get_span_context()
        seen[event.id] = span.trace_id, span.trace_state.get("a")

    with consuming(name, handle):
        until(lambda: len(seen) == 3)
    assert seen == {"0": (0, None), "1": (1, "1"), "2": (2, "2")}


@pytest.mark.release
def test_a_hung_handler_is_reported_and_never_doubled_and_the_others_go_on(
    client: weir.Client, consuming: Consuming, source: str, caplog: pytest.LogCaptureFixture
) -> None:
    name, seen = subscribe(client, source, "x0123456789", lease=2, attempts=3), []

    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        seen.append(event.id)
        if event.id == "x":
            threading.Event().wait()

    with consuming(name, handle, concurrency=1, max_lease=0.5):
        until(lambda: count(client, name, DELIVERED) == 10 and "given back without an attempt" in caplog.text)
    assert sorted(seen) == list("0123456789x")
    assert by_id(client, name)["x"].attempt_count == 1
    assert "did not finish within max_lease" in caplog.text


HANGS = """
import threading
stop = threading.Event()
options = {"stop": stop, "stop_timeout": 0.1, "on_error": lambda error, _: print(error, file=sys.stderr)}

def hang(event, delivery):
    stop.set()
    threading.Event().wait()

async def hang_async(event, delivery):
    stop.set()
    await asyncio.Event().wait()
"""


@pytest.mark.release
@pytest.mark.parametrize(
    "call",
    [
        "client.consume(sys.argv[1], hang, **options)",
        "asyncio.run(async_client.consume(sys.argv[1], hang, **options))",
        "asyncio.run(async_client.consume(sys.argv[1], hang_async, **options))",
    ],
)
def test_the_process_exits_after_stop_timeout(client: weir.Client, source: str, call: str) -> None:
    name = subscribe(client, source, "a")
    assert run(HANGS + call, name) == "The handler did not finish within stop_timeout, and is abandoned.\n"
    assert count(client, name, PENDING) == 1


CRASHES = """
import time
client.consume(sys.argv[1], lambda event, _: os._exit(1) if event.id == "5" else time.sleep(0.1))
"""


@pytest.mark.release
def test_only_the_event_that_crashes_the_process_fails(client: weir.Client, source: str) -> None:
    name = subscribe(client, source, "0123456789", lease=1, attempts=3)
    while count(client, name, DELIVERED, FAILED) < 10:
        with subprocess.Popen([sys.executable, "-c", PRELUDE + CRASHES, name]) as process:
            try:
                until(lambda: process.poll() or count(client, name, DELIVERED, FAILED) == 10)
            finally:
                process.kill()
    assert [id for id, each in by_id(client, name).items() if each.state == FAILED] == ["5"]


@pytest.mark.release
def test_an_isolated_delivery_runs_alone(
    client: weir.Client, consuming: Consuming, proxy: Proxy, source: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("weir._deliveries.next_step.ISOLATION_WAIT", LIMIT)
    name, seen = subscribe(client, source, "abc"), {}

    def pull_one(body: bytes, forward: Forward) -> Answer:
        answer = forward(pb.PullDeliveriesRequest(subscription=name, max_count=1).to_binary())
        response = pb.PullDeliveriesResponse.from_binary(answer.body)
        response.deliveries[0].isolated = len(proxy.requests["PullDeliveries"]) == 2
        return Answer(200, response.to_binary(), answer.headers)

    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        acks = len(proxy.requests["AckDeliveries"])
        until(lambda: event.id != "a" or by_id(client, name)["b"].leased)
        seen[event.id] = acks, by_id(client, name)["c"].leased

    proxy.faults["PullDeliveries"] = [pull_one] * 2
    with consuming(name, handle):
        until(lambda: len(seen) == 3)
    assert seen == {"a": (0, False), "b": (1, False), "c": (2, True)}


@pytest.mark.release
def test_a_lease_ends_by_the_local_clock_and_the_late_ack_is_sent(
    client: weir.Client, consuming: Consuming, proxy: Proxy, source: str, caplog: pytest.LogCaptureFixture
) -> None:
    name, has_ended = subscribe(client, source, "a", lease=1), threading.Event()

    def hang(body: bytes, forward: Forward) -> None:
        has_ended.wait(2 * LIMIT)

    proxy.faults["ExtendLeases"] = [hang] * 10
    with consuming(name, lambda *_: until(lambda: "Lost the lease" in caplog.text), concurrency=1):
        until(proxy.acks)
    has_ended.set()
    assert caplog.text.count("Weir could not be reached in time") == 1


@pytest.mark.release
def test_it_fetches_ahead_and_releases_what_has_not_begun(
    client: weir.Client, consuming: Consuming, proxy: Proxy, source: str
) -> None:
    name, may_finish, attempts = subscribe(client, source, [str(n) for n in range(150)]), threading.Event(), []

    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        attempts.append(delivery.attempt)
        assert int(event.id) < 50 or may_finish.wait(LIMIT)

    with consuming(name, handle):
        until(lambda: proxy.requests["ReleaseDeliveries"])
        until(lambda: sum(each.leased for each in deliveries(client, name)) == 10)
        may_finish.set()
        until(lambda: len(attempts) == 150)
    assert attempts == [1] * 150
    assert count(client, name, DELIVERED) == 150
    assert len(proxy.acks()) < 100


@pytest.mark.release
def test_an_explicit_concurrency_counts_what_is_not_acknowledged(
    client: weir.Client, consuming: Consuming, proxy: Proxy, source: str
) -> None:
    name = subscribe(client, source, "abcde")

    def refuse_acks(body: bytes, forward: Forward) -> Answer:
        return Answer(503) if pb.PullDeliveriesRequest.from_binary(body).ack_ids else forward(body)

    proxy.faults.update(AckDeliveries=[respond(503)] * 100, PullDeliveries=[refuse_acks] * 100)
    with consuming(name, print, concurrency=2):
        until(lambda: len(proxy.requests["AckDeliveries"]) >= 3)
        assert sum(each.leased for each in deliveries(client, name)) == 2
        proxy.faults["AckDeliveries"] = []
    assert not any(each.leased for each in deliveries(client, name))


@pytest.mark.release
def test_it_fetches_ahead_only_if_weir_allows_that(
    client: weir.Client, consuming: Consuming, proxy: Proxy, source: str
) -> None:
    name = subscribe(client, source, [str(n) for n in range(50)], attempts=2)

    def without_may_prefetch(body: bytes, forward: Forward) -> Answer:
        response = pb.PullDeliveriesResponse.from_binary((answer := forward(body)).body)
        response.may_prefetch = False
        return Answer(200, response.to_binary(), answer.headers)

    proxy.faults["PullDeliveries"] = [without_may_prefetch] * 1000
    with consuming(name, lambda _event, _delivery: None):
        until(lambda: count(client, name, DELIVERED) == 50)
    assert not any(each.prefetch_count for each in proxy.pulls())
