"""The client for asyncio."""

import asyncio
import math
from collections.abc import AsyncGenerator, Callable, Iterable
from functools import cached_property
from typing import Literal, Unpack, overload

from connectrpc.errors import ConnectError

from ._base_client import BaseClient, export_request, search_request
from ._deliveries.consume import BatchOptions, ConsumeOptions, Consumer
from ._deliveries.handler import AsyncDelivery, AsyncInboxDelivery, Handlers
from ._errors import WeirError, decoded_errors
from ._event import Event, to_event
from ._inbox.inbox import AsyncInbox
from ._new_event import NewEvent
from ._publish import Publication
from ._publish_queue import PublishQueue
from ._stats import Stats, StatsCall, StatsOptions
from ._subscriptions.declaration import Declaration, SubscriptionSettings
from ._subscriptions.ensure import ensure
from .gen.weir.v1.event_pb import Receipt
from .gen.weir.v1.ingest_connect import IngestServiceClient
from .gen.weir.v1.search_connect import SearchServiceClient
from .gen.weir.v1.search_pb import GetEventRequest
from .gen.weir.v1.subscription_connect import SubscriptionServiceClient
from .gen.weir.v1.subscription_pb import Subscription


class AsyncClient(BaseClient):
    """`Client` for asyncio, with the same arguments. Tasks and event loops can share it, and it needs no closing."""

    @cached_property
    def _ingest(self) -> IngestServiceClient:
        return self.service(IngestServiceClient)

    @cached_property
    def _queues(self) -> dict[asyncio.AbstractEventLoop, PublishQueue]:
        return {}

    async def publish(self, event: NewEvent, *, retry_for: float = 30) -> Receipt:
        """Like `Client.publish`. If the task is cancelled, the event may have been published."""
        return (await self._send(Publication([event], retry_for, self._has_succeeded))).receipt()

    async def publish_all(self, events: Iterable[NewEvent], *, retry_for: float = 30) -> list[Receipt]:
        """Like `Client.publish_all`. If the task is cancelled, any of the events may have been published."""
        return (await self._send(Publication(events, retry_for, self._has_succeeded))).receipts()

    async def _send(self, publication: Publication) -> Publication:
        loop, queues = asyncio.get_running_loop(), self._queues
        queue = queues[loop] = queues.get(loop) or PublishQueue(self._ingest)
        queue.size += 1
        try:
            await queue.send(publication)
        finally:
            queue.size -= 1
            if queue.size == 0:
                del queues[loop]
        return publication

    async def get(self, name: str) -> Event:
        """Like `Client.get`."""
        with decoded_errors():
            event = (await self.service(SearchServiceClient).get_event(GetEventRequest(name=name))).event
        assert event is not None
        return to_event(event)

    async def search(
        self, filter: str = "", *, order_by: Literal["time desc", "time"] = "time desc", with_data: bool = False
    ) -> AsyncGenerator[Event]:
        """Like `Client.search`, for `async for`."""
        if with_data:
            search = self.service(SearchServiceClient, timeout=math.inf)
            try:
                async for batch in search.export_events(export_request(filter, order_by)):
                    for event in batch.events:
                        yield to_event(event)
            except ConnectError as error:
                raise WeirError.of(error) from error.__cause__
            return
        search, request = self.service(SearchServiceClient), search_request(filter, order_by)
        while True:
            with decoded_errors():
                page = await search.search_events(request)
            for event in page.events:
                yield to_event(event)
            if not page.next_page_token:
                return
            request.page_token = page.next_page_token

    async def stats(self, filter: str = "", **options: Unpack[StatsOptions]) -> Stats:
        """Like `Client.stats`. Cancelling the task ends the call."""
        call = StatsCall(filter, options)
        search = self.service(SearchServiceClient, timeout=math.inf)
        while True:
            try:
                async for response in search.aggregate_events(call.request):
                    call.add(response)
                return call.finish()
            except ConnectError as error:
                delay = call.fail(error)
            await asyncio.sleep(delay)

    async def ensure_subscription(
        self,
        name: str,
        *,
        update: bool | None = None,
        retry_for: float = 120,
        **settings: Unpack[SubscriptionSettings],
    ) -> Subscription:
        """Like `Client.ensure_subscription`."""
        service, declaration = self.service(SubscriptionServiceClient), Declaration(name, settings)
        return await ensure(service, self._log, declaration, update=update, retry_for=retry_for)

    @overload
    async def consume(
        self,
        subscription: str,
        handler: Handlers[AsyncDelivery],
        *,
        inbox: None = None,
        **options: Unpack[ConsumeOptions[asyncio.Event, AsyncDelivery]],
    ) -> None: ...
    @overload
    async def consume[Tx](
        self,
        subscription: str,
        handler: Handlers[AsyncInboxDelivery[Tx]],
        *,
        inbox: AsyncInbox[Tx],
        **options: Unpack[ConsumeOptions[asyncio.Event, AsyncDelivery]],
    ) -> None: ...
    async def consume(self, subscription: str, handler: object, **options: object) -> None:
        """Like `Client.consume`. An async handler runs as a task, and an ordinary function in a thread.

        Cancelling the task is like setting `stop`: the running handlers finish, and their results are reported.
        Cancelling the task again cancels the handlers, as `stop_timeout` does, and Weir redelivers their events when
        the leases expire.
        """
        await self._run(self._consumer(subscription, handler, options, is_async=True, takes_batches=False))

    @overload
    async def consume_batch(
        self,
        subscription: str,
        handler: Callable[[list[Event], list[AsyncDelivery]], object],
        *,
        inbox: None = None,
        **options: Unpack[BatchOptions[asyncio.Event, AsyncDelivery]],
    ) -> None: ...
    @overload
    async def consume_batch[Tx](
        self,
        subscription: str,
        handler: Callable[[list[Event], list[AsyncInboxDelivery[Tx]], Tx], object],
        *,
        inbox: AsyncInbox[Tx],
        **options: Unpack[BatchOptions[asyncio.Event, AsyncDelivery]],
    ) -> None: ...
    async def consume_batch(self, subscription: str, handler: object, **options: object) -> None:
        """Like `Client.consume_batch`. Handlers and cancellation work as they do in `consume`."""
        await self._run(self._consumer(subscription, handler, options, is_async=True, takes_batches=True))

    async def _run(self, consumer: Consumer) -> None:
        running = asyncio.create_task(consumer.run())
        try:
            await asyncio.shield(running)
        except asyncio.CancelledError:
            consumer.stopping.set()
            await running
            raise
        if consumer.fatal is not None:
            raise consumer.fatal
