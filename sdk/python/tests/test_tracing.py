"""`consume` in an application with OpenTelemetry's SDK and its instrumentation of HTTPX2."""

import threading
from collections.abc import Iterator

import pytest
from conftest import LIMIT, Consuming, Proxy, until
from opentelemetry import trace
from opentelemetry.instrumentation.httpx import HTTPX2ClientInstrumentor
from opentelemetry.sdk.trace import ReadableSpan, TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.sdk.trace.sampling import ALWAYS_ON
from test_consume import subscribe

import weir


@pytest.fixture
def exporter(monkeypatch: pytest.MonkeyPatch) -> Iterator[InMemorySpanExporter]:
    provider, exporter = TracerProvider(ALWAYS_ON), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    # set_tracer_provider cannot be undone, and the other tests run without a provider.
    monkeypatch.setattr(trace, "_TRACER_PROVIDER", provider)
    instrumentor = HTTPX2ClientInstrumentor()
    instrumentor.instrument()
    yield exporter
    instrumentor.uninstrument()


def attempts(exporter: InMemorySpanExporter) -> dict[str, ReadableSpan]:
    """The process spans by event id and attempt, such as "a 1"."""
    spans = [each for each in exporter.get_finished_spans() if each.kind == trace.SpanKind.CONSUMER]
    return {
        f"{attribute(each, 'cloudevents.event_id')} {attribute(each, 'weir.attempt.number')}": each for each in spans
    }


def attribute(span: ReadableSpan, key: str) -> object:
    return (span.attributes or {}).get(key)


def test_each_attempt_has_a_span_and_background_calls_have_none(
    client: weir.Client, consuming: Consuming, proxy: Proxy, source: str, exporter: InMemorySpanExporter
) -> None:
    name, delivery_names = subscribe(client, source, "a", attempts=2), {}
    exporter.clear()

    def handle(event: weir.Event, delivery: weir.Delivery) -> None:
        delivery_names[event.id] = delivery.name
        if event.id == "b":
            raise weir.PostponeDelivery(delay=600)
        if delivery.attempt == 1:
            raise LookupError("No customer")
        client.publish({"source": source, "type": "t", "id": "b"})

    with consuming(name, handle):
        until(lambda: len(attempts(exporter)) == 3)
    failed, succeeded, postponed = (attempts(exporter)[each] for each in ("a 1", "a 2", "b 1"))
    assert failed.name == f"process {name}"
    assert dict(failed.attributes or {}) == {
        "messaging.system.name": "weir",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.destination.name": name,
        "messaging.message.id": delivery_names["a"],
        "cloudevents.event_id": "a",
        "cloudevents.event_type": "t",
        "weir.subscription.name": name,
        "weir.delivery.name": delivery_names["a"],
        "weir.attempt.number": 1,
        "error.type": "LookupError",
    }
    assert [each.status.is_ok for each in (failed, succeeded, postponed)] == [False, True, True]
    assert (failed.status.description, failed.events[0].name) == ("LookupError: No customer", "exception")
    assert attribute(postponed, "weir.delivery.postponed") is True

    # The handler's own request is the only one with a span, and it leads to the next event's attempt.
    (publish,) = (each for each in exporter.get_finished_spans() if each.kind == trace.SpanKind.CLIENT)
    assert publish.parent == succeeded.context
    assert postponed.parent is not None
    assert postponed.parent.span_id == publish.context.span_id
    assert [link.context for link in postponed.links] == [postponed.parent]
    assert {headers["traceparent"] for headers in proxy.headers.values()} == {None}


def test_a_handler_that_hangs_has_a_span_before_it_returns(
    client: weir.Client, consuming: Consuming, source: str, exporter: InMemorySpanExporter
) -> None:
    name, may_return = subscribe(client, source, "a", lease=1, attempts=1), threading.Event()
    with consuming(name, lambda _event, _delivery: may_return.wait(LIMIT), max_lease=0.1):
        until(lambda: attempts(exporter))
        may_return.set()
    assert {key: span.status.description for key, span in attempts(exporter).items()} == {
        "a 1": "TimeoutError: The handler did not finish within max_lease, and is abandoned.",
    }


def test_a_batch_has_one_span_that_links_to_its_events(
    client: weir.Client, source: str, exporter: InMemorySpanExporter
) -> None:
    with trace.get_tracer("test").start_as_current_span("publish") as publisher:
        name, stop = subscribe(client, source, "abc"), threading.Event()
    client.consume_batch(name, lambda *_: stop.set(), max_size=3, stop=stop)
    [span] = attempts(exporter).values()
    assert (span.parent, attribute(span, "messaging.batch.message_count")) == (None, 3)
    assert [link.context.trace_id for link in span.links] == [publisher.get_span_context().trace_id] * 3
