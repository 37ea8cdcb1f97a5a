"""The blocking client, with the three things that most programs do: publish, search and consume."""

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
from ._deliveries.handler import Delivery, Handlers, InboxDelivery
from ._deliveries.threads import DaemonThreads
from ._errors import WeirError, decoded_errors
from ._event import Event, to_event
from ._gevent import run_event_loop
from ._inbox.inbox import Inbox
from ._new_event import NewEvent
from ._publish import Publication
from ._stats import Stats, StatsCall, StatsOptions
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

    `url` is Weir's URL, such as "http://127.0.0.1:8080", and may have a path. `key` is an API key, or any other token
    that Weir accepts. `timeout` limits each call, in seconds. `logger` gets warnings and errors instead of the logger
    "weir".
    """

    @cached_property
    def _ingest(self) -> IngestServiceClientSync:
        return self.service(IngestServiceClientSync)

    def publish(self, event: NewEvent, *, retry_for: float = 30) -> Receipt:
        """Publishes an event, and returns once it is on the log.

        The id and time are filled in first, so retries never store the event twice. Transient failures are retried for
        `retry_for` seconds. Raises a TypeError or ValueError for a value that cannot be sent, and a PublishError for
        any other failure.
        """
        return self._send(Publication([event], retry_for, self._has_succeeded)).receipt()

    def publish_all(self, events: Iterable[NewEvent], *, retry_for: float = 30) -> list[Receipt]:
        """Publishes events like `publish`, but in batches. Events with the same partition key reach the log in order.

        Handlers see this order only in an ordered subscription.

        All events are read and converted before the first event is sent. If Weir rejects an event, the other events are
        still sent, and a BatchError at the end has the result of each event. The method gives up after `retry_for`
        seconds without progress.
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
        """Returns a stored event with its data. `name` comes from a receipt or an event: "events/{source}:{id}".

        Raises a WeirError, with the reason EVENT_NOT_FOUND if the event is not stored yet or has expired.
        """
        with decoded_errors():
            event = self.service(SearchServiceClientSync).get_event(GetEventRequest(name=name)).event
        assert event is not None
        return to_event(event)

    def search(
        self, filter: str = "", *, order_by: Literal["time desc", "time"] = "time desc", with_data: bool = False
    ) -> Iterator[Event]:
        """Yields all stored events that match a filter, newest first by default, with automatic pagination.

        With `with_data`, the events arrive as one stream that has no client-side timeout. If a call fails, the loop
        raises a WeirError.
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

    def stats(self, filter: str = "", **options: Unpack[StatsOptions]) -> Stats:
        """Has the server count the events that match a filter, in total and by group, and compute with their fields.

        `sum`, `avg`, `min`, `max`, `percentile_of` and `distinct` each name a field, such as "data.amount". `by` is a
        list of up to three fields or periods, which are in UTC unless you pass `time_zone`. `order_by` and `limit`
        select the first groups. Check the result's `complete` before you rely on it.

        The call has no timeout, starts again after a transient failure, and never returns a part of a result. Raises a
        TypeError or ValueError for an argument that cannot be sent, and a WeirError for any other failure.
        """
        call = StatsCall(filter, options)
        search = self.service(SearchServiceClientSync, timeout=math.inf)
        while True:
            try:
                for response in search.aggregate_events(call.request):
                    call.add(response)
                return call.finish()
            except ConnectError as error:
                delay = call.fail(error)
            time.sleep(delay)

    def ensure_subscription(
        self,
        name: str,
        *,
        update: bool | None = None,
        retry_for: float = 120,
        **settings: Unpack[SubscriptionSettings],
    ) -> Subscription:
        """Creates a pull subscription if it is missing, and returns it. Many processes can call this concurrently.

        If an existing subscription has another filter, or differs in a field that cannot change, the method raises a
        WeirError. Other differences cause a warning. With `update=True` it changes the fields, and with `update=False`
        it only warns. It never resumes a paused subscription, and `start_time` applies only to a new subscription.
        `retry` and `pull` are dictionaries, and a duration is a number of seconds or a timedelta.

        It needs the scope subscriptions.read. Creating and updating also need subscriptions.write and events.read.
        Transient failures are retried for `retry_for` seconds. Raises a TypeError for an unknown key, and a WeirError
        if Weir rejects a field or is too old to support the field.
        """
        service, declaration = self.service(SubscriptionServiceClient), Declaration(name, settings)
        ensuring = ensure(service, self._log, declaration, update=update, retry_for=retry_for)
        # The caller's thread may already run an event loop.
        with closing(DaemonThreads()) as threads:
            return cast(Subscription, threads.submit(lambda: run_event_loop(ensuring)).result())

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
    def consume[Tx](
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
        During an outage, the consumer retries with exponential backoff. Weir lists the consumer as `name`, which by
        default is the host and process id. Weir records that name and `version`, such as a commit, with each attempt,
        so you can redeliver the events that a bad deploy handled.

        Returning an exception is the same as raising it. The consumer also waits for returned futures, reads lazy
        results such as `map`, and inspects the items of returned lists and sets in the same way. `handler` can be a
        dictionary that maps event types to handlers. The handler under "*" receives all other types.

        With an `inbox` from `create_inbox`, the handler runs in the transaction `delivery.tx`, and duplicates are
        skipped.

        `concurrency` is the number of concurrent handlers: 10 by default, or up to 9 with an inbox. If you set it, add
        `prefetch=True` to keep fast handlers busy. Otherwise, `concurrency` also limits the unacknowledged deliveries,
        so each handler waits for Weir between two events.

        `prefetch` fetches deliveries ahead at any `concurrency`. Prefetching is on by default unless `concurrency` is
        set. It has no effect if the subscription has a maximum age, a limit or coalescing. If you explicitly set it to
        True in an ordered subscription, consecutive events with the same key are also fetched together, and are handled
        one after another. A crash can then cause several events to be redelivered.

        A delivery's lease (its visibility timeout) is extended while the handler runs. After `max_lease` seconds, the
        consumer abandons the handler, reports a TimeoutError, and starts another delivery. `max_lease` defaults to
        3600, or 300 with an inbox.

        The consumer shuts down gracefully when `stop` is set, on KeyboardInterrupt, or on a WeirError that a retry
        would not help. It stops pulling, and returns or raises once the running handlers have finished and their
        results are reported. After `stop_timeout` seconds, it abandons the running handlers without using an attempt.
        An abandoned handler does not keep Python from exiting.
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
    def consume_batch[Tx](
        self,
        subscription: str,
        handler: Callable[[list[Event], list[InboxDelivery[Tx]], Tx], object],
        *,
        inbox: Inbox[Tx],
        **options: Unpack[BatchOptions[threading.Event, Delivery]],
    ) -> None: ...
    def consume_batch(self, subscription: str, handler: object, **options: object) -> None:
        """Like `consume`, but `handler` gets lists of up to `max_size` events and their deliveries.

        A batch waits for at most `max_wait` seconds for more events, and is also full at about 16 MiB of payload. In an
        ordered subscription, events with the same key stay in order, within a batch and across batches.

        Returning acknowledges every delivery. If the handler raises, it is called again with each half of the batch, so
        it must be atomic or idempotent. An error, even a RejectDelivery, applies to an event only if that event was
        alone in the call. To fail one event without splitting the batch, call `fail` on its delivery.

        With an `inbox`, the handler gets only the new events, and `tx` as a third argument. The whole batch commits or
        rolls back together, so after a call of `fail`, the handler is called again with the remaining events.

        `concurrency` is the number of batches that are handled concurrently. `prefetch` fetches the next batch while a
        fast handler runs. In an ordered subscription, it also lets a batch contain several events with the same key.

        The defaults are max_size=100, max_wait=1, concurrency=1 and prefetch=True.
        """
        self._run(self._consumer(subscription, handler, options, is_async=False, takes_batches=True))

    def _run(self, consumer: Consumer) -> None:
        running = None
        try:
            running = consumer.threads.submit(lambda: run_event_loop(consumer.run()))
            # Signal handlers run in this thread, so it holds no lock that `stop.set()` would wait for.
            while not running.done():
                time.sleep(STOP_POLL)
        finally:
            consumer.stopping.set()
            if running is not None:
                running.result()
        if consumer.fatal is not None:
            raise consumer.fatal
