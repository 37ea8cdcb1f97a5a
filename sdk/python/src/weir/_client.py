"""The blocking client, with the three things that most programs do: publish, search and consume."""

import asyncio
import math
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from functools import cached_property
from typing import Literal, Unpack, cast, overload

from connectrpc.errors import ConnectError

from ._base_client import BaseClient, export_request, search_request
from ._deliveries.consume import STOP_POLL, BatchOptions, ConsumeOptions, Consumer
from ._deliveries.handler import Delivery, Handlers, InboxDelivery, Tx
from ._deliveries.threads import DaemonThreads
from ._errors import WeirError, decoded_errors
from ._event import Event, to_event
from ._inbox.inbox import Inbox
from ._new_event import NewEvent
from ._publish import Publication
from ._subscriptions.declaration import Declaration, SubscriptionSettings
from ._subscriptions.ensure import ensure
from .gen.weir.v1.event_pb import Receipt
from .gen.weir.v1.ingest_connect import IngestServiceClientSync
from .gen.weir.v1.search_connect import SearchServiceClientSync
from .gen.weir.v1.search_pb import GetEventRequest
from .gen.weir.v1.subscription_connect import SubscriptionServiceClient
from .gen.weir.v1.subscription_pb import Subscription


class Client(BaseClient):
    """A client of Weir. Threads can share it, it survives a fork, and it needs no closing.

    `url` is such as "http://127.0.0.1:8080", and may have a path. `key` is an API key, or any other token that Weir
    accepts. `timeout` limits each call, in seconds. `logger` gets warnings and errors instead of the logger "weir".
    """

    @cached_property
    def _ingest(self) -> IngestServiceClientSync:
        return self.service(IngestServiceClientSync)

    def publish(self, event: NewEvent, *, retry_for: float = 30) -> Receipt:
        """Publishes an event, and returns once it is on the log.

        The id and time are filled in first, so retries never store it twice. Transient failures are retried for
        `retry_for` seconds. Raises a TypeError or ValueError for a value that cannot be sent, and else a PublishError.
        """
        return self._send(Publication([event], retry_for, self._has_succeeded)).receipt()

    def publish_all(self, events: Iterable[NewEvent], *, retry_for: float = 30) -> list[Receipt]:
        """Publishes events like `publish`, but in batches. Events with the same partition key keep their order.

        All are read and converted before the first is sent. One that Weir rejects does not stop the others; a
        BatchError at the end has the result of each. It gives up after `retry_for` seconds without progress.
        """
        return self._send(Publication(events, retry_for, self._has_succeeded)).receipts()

    def _send(self, publication: Publication) -> Publication:
        while publication.queue:
            try:
                with decoded_errors():
                    delay = publication.record(self._ingest.batch_create_events(publication.next_request()))
            except WeirError as error:
                delay = publication.record(error)
            if delay:
                time.sleep(delay)
        return publication

    def get(self, name: str) -> Event:
        """Returns a stored event with its data. `name` is that of a receipt or an event: "events/{source}:{id}".

        Raises a WeirError, with the reason EVENT_NOT_FOUND if the event is not stored yet or has expired.
        """
        with decoded_errors():
            event = self.service(SearchServiceClientSync).get_event(GetEventRequest(name=name)).event
        assert event is not None
        return to_event(event)

    def search(
        self, filter: str = "", *, order_by: Literal["time desc", "time"] = "time desc", with_data: bool = False
    ) -> Iterator[Event]:
        """Yields all stored events that match a filter, newest first by default, and fetches them as the loop goes.

        With their data, they arrive as one stream, which only the server limits in time. The loop raises a WeirError.
        """
        if with_data:
            search = self.service(SearchServiceClientSync, timeout=math.inf)
            try:
                for batch in search.export_events(export_request(filter, order_by)):
                    yield from map(to_event, batch.events)
            except ConnectError as error:
                raise WeirError.of(error) from error.__cause__
            return
        search, request = self.service(SearchServiceClientSync), search_request(filter, order_by)
        while True:
            with decoded_errors():
                page = search.search_events(request)
            yield from map(to_event, page.events)
            if not page.next_page_token:
                return
            request.page_token = page.next_page_token

    def ensure_subscription(
        self, name: str, *, update: bool = False, retry_for: float = 120, **settings: Unpack[SubscriptionSettings]
    ) -> Subscription:
        """Creates a pull subscription if it is missing, and returns it. Many processes can call this at once.

        If a given field of an existing subscription differs, it logs a warning, or with `update`, changes that field.
        It never resumes a paused subscription, and `start_time` applies only to a new subscription. `retry` and `pull`
        are dictionaries, and a duration is a number of seconds or a timedelta.

        It needs the scope subscriptions.read. Creating and updating also need subscriptions.write and events.read.
        Transient failures are retried for `retry_for` seconds. Raises a TypeError for an unknown key, and a WeirError
        if Weir rejects a field or is too old for it.
        """
        service, declaration = self.service(SubscriptionServiceClient), Declaration(name, settings)
        ensuring = ensure(service, self._log, declaration, update=update, retry_for=retry_for)
        # The caller's thread may already run an event loop.
        with closing(DaemonThreads()) as threads:
            return cast(Subscription, threads.submit(lambda: asyncio.run(ensuring)).result())

    @overload
    def consume(
        self,
        subscription: str,
        handler: Handlers[Delivery],
        *,
        inbox: None = None,
        **options: Unpack[ConsumeOptions[threading.Event, Delivery]],
    ) -> None: ...
    @overload
    def consume(
        self,
        subscription: str,
        handler: Handlers[InboxDelivery[Tx]],
        *,
        inbox: Inbox[Tx],
        **options: Unpack[ConsumeOptions[threading.Event, Delivery]],
    ) -> None: ...
    def consume(self, subscription: str, handler: object, **options: object) -> None:
        """Calls `handler` for each delivery of a pull subscription, given by id or name, in threads.

        Returning acknowledges the delivery. Raising records a failed attempt, which Weir retries; see also
        RejectDelivery, RetryDelivery and PostponeDelivery. Errors and lost leases go to `on_error`, or else to the log.
        Outages are waited out. Weir lists the consumer as `name`, which by default is the host and process id.
        Each attempt keeps that name and `version`, such as a commit, so you can redo what a bad deploy handled.

        Returning an exception is the same as raising it. The consumer also waits for returned futures, reads lazy
        results such as `map`, and looks into lists and sets of those. `handler` can be a dictionary with a handler
        for each event type, and under "*" one for the others.

        With an `inbox` from `create_inbox`, the handler runs in the transaction `delivery.tx`, and repeats are skipped.

        `concurrency` handlers run at once, 10 by default, or up to 9 with an inbox. Add `prefetch=True` to keep quick
        ones busy. Without that, it also limits the deliveries that are held, so each handler waits for Weir in between.

        `prefetch` fetches ahead at any `concurrency`. It is on by default unless `concurrency` is set, and does nothing
        with a maximum age, a limit or coalescing. If you set it to True, consecutive events of an ordered key
        also come together, and run one after another. A crash can then repeat several of them.

        A lease is extended while its handler runs. After `max_lease` seconds, the handler is abandoned: that is
        reported as a TimeoutError, and another delivery takes its place. The default is 3600, or 300 with an inbox.

        It stops pulling when `stop` is set, on KeyboardInterrupt, or on a WeirError that a retry would not help. It
        returns or raises once the running handlers have finished and their results are reported, or abandons them
        after `stop_timeout` seconds, which uses no attempt. An abandoned handler does not keep Python from exiting.
        """
        self._run(self._consumer(subscription, handler, options, is_async=False, takes_batches=False))

    @overload
    def consume_batch(
        self,
        subscription: str,
        handler: Callable[[list[Event], list[Delivery]], object],
        *,
        inbox: None = None,
        **options: Unpack[BatchOptions[threading.Event, Delivery]],
    ) -> None: ...
    @overload
    def consume_batch(
        self,
        subscription: str,
        handler: Callable[[list[Event], list[InboxDelivery[Tx]], Tx], object],
        *,
        inbox: Inbox[Tx],
        **options: Unpack[BatchOptions[threading.Event, Delivery]],
    ) -> None: ...
    def consume_batch(self, subscription: str, handler: object, **options: object) -> None:
        """Like `consume`, but `handler` gets lists of up to `max_size` events and their deliveries.

        A batch waits for at most `max_wait` seconds for more events, and is also full at about 16 MiB of payload.
        The events of an ordered key are in order, within a batch and across batches.

        Returning acknowledges them all. If the handler raises, it is called again with each half, so it must be atomic
        or idempotent. An error, even a RejectDelivery, applies to an event only if that event was alone in the call.
        To fail one event without a split, call `fail` on its delivery.

        With an `inbox`, the handler gets only the new events, and `tx` as a third argument. They commit or roll back
        together, so after `fail`, it is called again with the others.

        `concurrency` batches are handled at once. `prefetch` fetches the next batch while a quick handler runs, and
        lets a batch have several events of an ordered key.

        The defaults are max_size=100, max_wait=1, concurrency=1 and prefetch=True.
        """
        self._run(self._consumer(subscription, handler, options, is_async=False, takes_batches=True))

    def _run(self, consumer: Consumer) -> None:
        running = None
        try:
            running = consumer.threads.submit(lambda: asyncio.run(consumer.run()))
            # Signal handlers run in this thread, so it holds no lock that `stop.set()` would wait for.
            while not running.done():
                time.sleep(STOP_POLL)
        finally:
            consumer.stopping.set()
            if running is not None:
                running.result()
        if consumer.fatal is not None:
            raise consumer.fatal
