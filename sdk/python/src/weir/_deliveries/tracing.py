"""Gives each attempt of `consume` a span, and its background calls none. The rules are those of sdk/deliveries/."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from opentelemetry import context, trace
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from .._redaction import redacted
from ..gen.weir.v1.delivery_connect import DeliveryServiceClient
from .handler import PostponeDelivery
from .leases import Lease
from .results import describe

# The key that `suppress_instrumentation` sets. It is in opentelemetry-instrumentation, which an application may lack.
SUPPRESSED = context.Context({"suppress_instrumentation": True})


@contextmanager
def within(active: context.Context) -> Iterator[None]:
    token = context.attach(active)
    try:
        yield
    finally:
        context.detach(token)


class UntracedDeliveryClient(DeliveryServiceClient):
    """Hides its calls from the application's HTTP instrumentation, which would start a trace for each."""

    async def execute_unary(self, **arguments: Any) -> Any:  # noqa: ANN401
        with within(SUPPRESSED):
            return await super().execute_unary(**arguments)


class ProcessSpans:
    """The spans of one consumer. There are none unless the application has set a tracer provider."""

    def __init__(self) -> None:
        self.caller_context = context.get_current()
        self.tracer = trace.get_tracer("weir-sdk")

    def context_of(self, lease: Lease, *others: Lease) -> context.Context:
        """Has the attempt's span, or else the one that published its event, or else the one that called `consume`."""
        if lease.span.get_span_context().is_valid:
            return trace.set_span_in_context(lease.span, self.caller_context)
        return self.caller_context if others else self.publisher_of(lease)

    def publisher_of(self, lease: Lease) -> context.Context:
        headers = {"traceparent": lease.pulled.trace_parent, "tracestate": lease.pulled.trace_state}
        return TraceContextTextMapPropagator().extract(headers, self.caller_context)

    def start(self, *batch: Lease) -> None:
        """The leases of a batch share a span, which only links to the spans that published their events."""
        if isinstance(trace.get_tracer_provider(), trace.ProxyTracerProvider):
            return
        pulled, parent = batch[0].pulled, self.context_of(*batch)
        subscription = pulled.name.rpartition("/deliveries/")[0]
        attributes: dict[str, str | int] = {
            "messaging.system.name": "weir",
            "messaging.operation.name": "process",
            "messaging.operation.type": "process",
            "messaging.destination.name": subscription,
            "weir.subscription.name": subscription,
        }
        if len(batch) > 1:
            attributes["messaging.batch.message_count"] = len(batch)
        else:
            attributes["messaging.message.id"] = attributes["weir.delivery.name"] = pulled.name
            attributes["weir.attempt.number"] = pulled.attempt
            if pulled.event is not None and (event := pulled.event.cloud_event) is not None:
                attributes |= {"cloudevents.event_id": event.id, "cloudevents.event_type": event.type}
        # The messaging conventions ask for this link even if the same span is the parent.
        publishers = [trace.get_current_span(self.publisher_of(each)) for each in batch if each.pulled.trace_parent]
        links = [trace.Link(each.get_span_context()) for each in publishers]
        span = self.tracer.start_span(f"process {subscription}", parent, trace.SpanKind.CONSUMER, attributes, links)
        for lease in batch:
            lease.span = span

    def end(self, lease: Lease, error: BaseException | None = None) -> None:
        """Ends the span, unless it has ended already. A postponement is not recorded as an error."""
        if not (span := lease.span).is_recording():
            return
        if isinstance(error, PostponeDelivery):
            span.set_attribute("weir.delivery.postponed", True)
        elif error is not None:
            span.set_status(trace.Status(trace.StatusCode.ERROR, describe(error)))
            span.set_attribute("error.type", type(error).__qualname__)
            # An error's __str__ can raise, which must not keep the result from being reported.
            with suppress(Exception):
                span.record_exception(redacted(error))
        span.end()
