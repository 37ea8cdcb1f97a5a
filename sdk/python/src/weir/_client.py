"""The client: a URL, a key, and the three things that most programs do with them."""

import inspect
import math
import os
import re
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cached_property
from typing import Any, ClassVar, Literal, TypeVar

from connectrpc.client import ConnectClient, ConnectClientSync
from connectrpc.errors import ConnectError
from connectrpc.request import RequestContext

from ._consume import Consumer, Delivery
from ._errors import WeirError, call
from ._event import Event, to_event
from ._new_event import NewEvent
from ._publish import BatchError, PublishError, publish
from .gen.weir.v1.delivery_connect import DeliveryServiceClientSync
from .gen.weir.v1.event_pb import Receipt
from .gen.weir.v1.ingest_connect import IngestServiceClientSync
from .gen.weir.v1.search_connect import SearchServiceClientSync
from .gen.weir.v1.search_pb import ExportEventsRequest, SearchEventsRequest, Summary

Service = TypeVar("Service", bound=ConnectClientSync | ConnectClient)


class Client:
    """A client of Weir. Threads can share it, and it needs no closing.

    `url` is such as "http://127.0.0.1:8080", and may have a path. `key` is an API key, or any other token that Weir
    accepts. `timeout` limits each call, in seconds.
    """

    def __init__(self, url: str, key: str, *, timeout: float = 10) -> None:
        # Neither message quotes its argument, because the two may have been swapped.
        if not isinstance(url, str) or not re.fullmatch(r"https?://[^\s/?#@]+(/[^\s?#]*)?", url):
            raise ValueError('url must be such as "http://127.0.0.1:8080", without credentials or a query.')
        if not isinstance(key, str) or not re.fullmatch(r"[!-~]+", key.strip()):
            raise ValueError('key must be an API key or a token: ASCII text without spaces, and without "Bearer".')
        self._url = url.rstrip("/")
        self._interceptor = Interceptor(key.strip())
        self._timeout_ms = to_timeout_ms(timeout)

    # Created on first use, so that a server can create a Client and then fork its workers.
    @cached_property
    def _ingest(self) -> IngestServiceClientSync:
        return self.service(IngestServiceClientSync)

    def __repr__(self) -> str:
        return f"<weir.Client {self._url}>"

    def service(self, client_class: type[Service], *, timeout: float | None = None) -> Service:
        """Creates a generated client from `weir.gen`, synchronous or asynchronous, with this URL and key.

        `timeout` defaults to this client's. For a stream, pass `math.inf`. The generated clients do not retry, and
        raise ConnectError, which `WeirError.of` decodes.
        """
        timeout_ms = self._timeout_ms if timeout is None else to_timeout_ms(timeout)
        Interceptor.first_pid = Interceptor.first_pid or os.getpid()
        return client_class(self._url, timeout_ms=timeout_ms, send_compression=None, interceptors=[self._interceptor])

    def publish(self, event: NewEvent, *, retry_for: float = 30) -> Receipt:
        """Publishes an event, and returns once it is on the log.

        The id and time are filled in first, so retries never store it twice. Transient failures are retried for
        `retry_for` seconds. Raises a TypeError or ValueError for a value that cannot be sent, and else a PublishError.
        """
        [result] = publish(self._ingest, [event], retry_for)
        if isinstance(result, PublishError):
            raise result
        return result

    def publish_all(self, events: Iterable[NewEvent], *, retry_for: float = 30) -> list[Receipt]:
        """Publishes events like `publish`, but in batches. Events with the same partition key keep their order.

        All are read and converted before the first is sent. One that Weir rejects does not stop the others; a
        BatchError at the end has the result of each. It gives up after `retry_for` seconds without progress.
        """
        if isinstance(events, Mapping):
            raise TypeError("publish_all takes a list of events. For one event, use publish.")
        results = publish(self._ingest, events, retry_for)
        if failed := [result for result in results if isinstance(result, PublishError)]:
            first = failed[0]
            error = BatchError(f"{len(failed)} of {len(results)} events were not acknowledged. {first}")
            error.code, error.reason, error.violations = first.code, first.reason, first.violations
            error.results = results
            raise error
        return [result for result in results if isinstance(result, Receipt)]

    def search(
        self, filter: str = "", *, order_by: Literal["time desc", "time"] = "time desc", with_data: bool = False
    ) -> Iterator[Event]:
        """Yields all stored events that match a filter, newest first by default, and fetches them as the loop goes.

        With their data, they arrive as one stream, which only the server limits in time. The loop raises a WeirError.
        """
        if with_data:
            export = ExportEventsRequest(filter=filter, order_by=order_by, allow_partial=True)
            try:
                for batch in self.service(SearchServiceClientSync, timeout=math.inf).export_events(export):
                    yield from map(to_event, batch.events)
            except ConnectError as error:
                raise WeirError.of(error) from error.__cause__
            return
        search = self.service(SearchServiceClientSync)
        request = SearchEventsRequest(filter=filter, order_by=order_by, summaries=[Summary.NONE], allow_partial=True)
        while True:
            page = call(search.search_events, request)
            yield from map(to_event, page.events)
            if not page.next_page_token:
                return
            request.page_token = page.next_page_token

    def consume(
        self,
        subscription: str,
        handler: Callable[[Event, Delivery], object],
        *,
        concurrency: int = 10,
        max_lease: float = 3600,
        stop: threading.Event | None = None,
    ) -> None:
        """Calls `handler` for each delivery of a pull subscription, given by id or name, in `concurrency` threads.

        Returning acknowledges the delivery. Raising records a failed attempt, which Weir retries. While a handler
        runs, its lease is extended, for at most `max_lease` seconds. Outages are logged and waited out.

        It stops pulling when `stop` is set, on KeyboardInterrupt, or on a WeirError that a retry would not help. It
        returns or raises once the running handlers have finished and their results are reported.
        """
        if not callable(handler) or inspect.iscoroutinefunction(handler):
            raise TypeError("handler must be an ordinary function, not async.")
        check_parameters(handler)
        if not isinstance(concurrency, int) or concurrency < 1:
            raise ValueError(f"concurrency must be an integer of at least 1, not {concurrency!r}.")
        if not max_lease > 0:
            raise ValueError(f"max_lease must be more than 0 seconds, not {max_lease}.")
        name = subscription if "/" in subscription else f"subscriptions/{subscription}"
        service = self.service(DeliveryServiceClientSync)
        Consumer(service, name, handler, concurrency, max_lease).run(stop or threading.Event())


def to_timeout_ms(seconds: float) -> int | None:
    if not seconds > 0:
        raise ValueError(f"timeout must be more than 0 seconds, not {seconds}.")
    return None if seconds == math.inf else math.ceil(seconds * 1000)


class Interceptor:
    """Sends the key with every call, for both kinds of generated client."""

    first_pid: ClassVar[int | None] = None
    """The process that started the threads of Connect's HTTP client. A fork lacks them, and would wait for ever."""

    def __init__(self, key: str) -> None:
        # In a closure, so that tools that print an object's attributes do not find it.
        self._header: Callable[[], str] = lambda: f"Bearer {key}"

    def on_start_sync(self, ctx: RequestContext[Any, Any]) -> None:
        if self.first_pid != os.getpid():
            raise RuntimeError(
                "This process was forked after its parent had used a weir.Client, so it cannot make calls. "
                'Use the client only after the fork, or start processes with multiprocessing\'s "spawn" method.'
            )
        ctx.request_headers["authorization"] = self._header()

    def on_end_sync(self, token: None, ctx: RequestContext[Any, Any], error: Exception | None) -> None:
        pass

    async def on_start(self, ctx: RequestContext[Any, Any]) -> None:
        self.on_start_sync(ctx)

    async def on_end(self, token: None, ctx: RequestContext[Any, Any], error: Exception | None) -> None:
        pass


def check_parameters(handler: Callable[..., object]) -> None:
    """A handler that cannot be called would use up an attempt of every waiting delivery."""
    try:
        # A decorator may supply some arguments of the function that it wraps.
        signature = inspect.signature(handler, follow_wrapped=False)
    except ValueError:
        return  # Some built-in functions have no signature.
    try:
        signature.bind(None, None)
    except TypeError:
        raise TypeError("handler must take two arguments: the event and the delivery.") from None
