"""Pulls deliveries, runs a handler for each, and keeps their leases meanwhile.

It needs an event loop, which the blocking client runs in a thread.
"""

import asyncio
import contextvars
import inspect
import logging
import threading
import time
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Any

from protobuf.wkt import Duration

from ._errors import WeirError, backoff, decoded_errors, is_retryable
from ._event import Event, to_event
from .gen.weir.v1 import delivery_pb as pb
from .gen.weir.v1.delivery_connect import DeliveryServiceClient

log = logging.getLogger("weir")

MAX_BATCH = 500
# In seconds. It is short because stopping lets a pull finish: an abandoned pull would cost its deliveries an attempt.
PULL_WAIT = 2
# In seconds. `stop` is polled, because it can be an event of threading or of asyncio.
STOP_POLL = 0.05
# A lease is extended this many times within its duration, so that it survives a failed call.
EXTENSIONS_PER_LEASE = 3
# These carry no RetryInfo, but are not caused by the request.
TRANSIENT_REASONS = ("INTERNAL", "CANCELLED")


@dataclass(frozen=True)
class BaseDelivery:
    name: str
    """The resource name, "subscriptions/{id}/deliveries/{id}". It is the same for every attempt."""
    attempt: int
    """The number of this attempt, from 1."""


@dataclass(frozen=True)
class Delivery(BaseDelivery):
    """The delivery that a handler is working on."""

    lease_lost: threading.Event = field(default_factory=threading.Event, repr=False)
    """Set if the lease has ended or has reached `max_lease`. Another consumer may then receive the event."""


@dataclass(frozen=True)
class AsyncDelivery(BaseDelivery):
    """The delivery that a handler of `AsyncClient` is working on."""

    lease_lost: asyncio.Event = field(default_factory=asyncio.Event, repr=False)
    """Set if the lease has ended or has reached `max_lease`. Another consumer may then receive the event."""


@dataclass
class Consumer:
    """One call of `consume`."""

    service: DeliveryServiceClient
    subscription: str
    handler: Callable[[Event, Any], object]
    concurrency: int
    max_lease: float
    stop: threading.Event | asyncio.Event | None
    is_async: bool
    stopping: threading.Event = field(default_factory=threading.Event)
    fatal: BaseException | None = None
    """What `consume` must raise once `run` has returned."""

    def __post_init__(self) -> None:
        check_handler(self.handler)
        if not isinstance(self.concurrency, int) or self.concurrency < 1:
            raise ValueError(f"concurrency must be an integer of at least 1, not {self.concurrency!r}.")
        if not self.max_lease > 0:
            raise ValueError(f"max_lease must be more than 0 seconds, not {self.max_lease}.")
        if "/" not in self.subscription:
            self.subscription = f"subscriptions/{self.subscription}"
        self.threads = ThreadPoolExecutor(self.concurrency, "weir-handler")

    async def run(self) -> None:
        """Returns once it has stopped, the handlers have finished and their results are reported."""
        try:
            async with asyncio.TaskGroup() as tasks:
                await self.pull_until_stopped(tasks)
        finally:
            self.threads.shutdown(wait=False)

    def should_stop(self) -> bool:
        return self.stopping.is_set() or (self.stop is not None and self.stop.is_set())

    async def pause(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while not self.should_stop() and (left := end - time.monotonic()) > 0:
            await asyncio.sleep(min(left, STOP_POLL))

    def fail(self, error: BaseException) -> None:
        self.fatal = self.fatal or error
        self.stopping.set()

    def should_retry(self, error: WeirError, action: str) -> bool:
        """Stops the consumer if a retry would not help."""
        if is_retryable(error) or error.reason in TRANSIENT_REASONS:
            log.warning("Could not %s %s: %s", action, self.subscription, error)
            return True
        self.fail(error)
        return False

    async def pull_until_stopped(self, tasks: asyncio.TaskGroup) -> None:
        busy: set[asyncio.Task[None]] = set()
        failures = 0
        while not self.should_stop():
            busy = {task for task in busy if not task.done()}
            if len(busy) == self.concurrency:
                await asyncio.wait(busy, return_when=asyncio.FIRST_COMPLETED)
                continue
            request = pb.PullDeliveriesRequest(
                subscription=self.subscription,
                max_count=min(self.concurrency - len(busy), MAX_BATCH),
                wait=Duration(seconds=PULL_WAIT),
            )
            try:
                with decoded_errors():
                    response = await self.service.pull_deliveries(request, timeout_ms=(PULL_WAIT + 10) * 1000)
            except WeirError as error:
                if self.should_retry(error, "pull from"):
                    await self.pause(backoff(failures, error.retry_after))
                failures += 1
                continue
            failures = 0
            if not response.deliveries or response.lease is None:
                # A server that is shutting down ends every wait at once.
                await self.pause(backoff(0))
                continue
            leases = Leases(self, response.deliveries, response.lease.to_seconds(), tasks)
            busy |= {tasks.create_task(self.handle(pulled, leases)) for pulled in response.deliveries}

    async def handle(self, pulled: pb.PulledDelivery, leases: "Leases") -> None:
        failure = None
        try:
            await self.call_handler(to_event(pulled.event), leases.deliveries[pulled.ack_id])
        except BaseException as error:
            # A handler also raises CancelledError if something that it awaits is cancelled, which is only a failure.
            if isinstance(error, asyncio.CancelledError) and (task := asyncio.current_task()) and task.cancelling():
                leases.release([pulled.ack_id], is_lost=True)
                raise
            log.exception("The handler failed on %s", pulled.name)
            # Weir keeps 4 KiB.
            failure = "".join(traceback.format_exception_only(error)).strip()[:4096].encode(errors="replace").decode()
            if not isinstance(error, Exception | asyncio.CancelledError):
                self.fail(error)
        await leases.end(pulled.ack_id, failure)

    async def call_handler(self, event: Event, delivery: BaseDelivery) -> None:
        is_async = inspect.iscoroutinefunction(self.handler)
        result = self.handler(event, delivery) if is_async else await self.start_in_thread(event, delivery)
        if self.is_async and inspect.isawaitable(result):
            result = await result
        if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
            unfinished = TypeError("The handler returned a coroutine or generator, so its work was not done.")
            self.fail(unfinished)
            raise unfinished

    def start_in_thread(self, event: Event, delivery: BaseDelivery) -> asyncio.Future[object]:
        def call() -> object:
            try:
                return self.handler(event, delivery)
            except StopIteration as error:
                # A future cannot hold this error, and would never end.
                raise RuntimeError("The handler raised StopIteration.") from error

        try:
            return asyncio.wrap_future(self.threads.submit(contextvars.copy_context().run, call))
        except RuntimeError as error:
            # No thread can be started, as when Python is exiting, so every other delivery would fail too.
            self.fail(error)
            raise


def check_handler(handler: Callable[..., object]) -> None:
    """A handler that cannot be called would use up an attempt of every waiting delivery."""
    try:
        # A decorator may supply some arguments of the function that it wraps.
        inspect.signature(handler, follow_wrapped=False).bind(None, None)
    except ValueError:
        pass  # Some built-in functions have no signature.
    except TypeError:
        raise TypeError("handler must be a function with two arguments: the event and the delivery.") from None


class Leases:
    """The leases of one pull. They are extended until each is released."""

    def __init__(
        self, consumer: Consumer, pulled: list[pb.PulledDelivery], seconds: float, tasks: asyncio.TaskGroup
    ) -> None:
        self.consumer = consumer
        self.seconds = seconds
        delivery_class = AsyncDelivery if consumer.is_async else Delivery
        self.deliveries = {each.ack_id: delivery_class(each.name, each.attempt) for each in pulled}
        self.running = set(self.deliveries)
        self.extending = tasks.create_task(self.extend_while_running())

    def release(self, ack_ids: list[str], *, is_lost: bool) -> None:
        for ack_id in self.running.intersection(ack_ids):
            self.running.remove(ack_id)
            if is_lost:
                self.deliveries[ack_id].lease_lost.set()
        if not self.running:
            self.extending.cancel()

    async def extend_while_running(self) -> None:
        consumer = self.consumer
        limit = time.monotonic() + consumer.max_lease
        delay = interval = self.seconds / EXTENSIONS_PER_LEASE
        failures = 0
        while self.running:
            await asyncio.sleep(min(delay, limit - time.monotonic()))
            ack_ids = list(self.running)
            if time.monotonic() >= limit:
                self.release(ack_ids, is_lost=True)
                return
            lease = Duration.from_seconds(self.seconds)
            request = pb.ExtendLeasesRequest(subscription=consumer.subscription, ack_ids=ack_ids, lease=lease)
            try:
                with decoded_errors():
                    response = await consumer.service.extend_leases(request)
                self.release(response.expired_ack_ids, is_lost=True)
                delay, failures = interval, 0
            except WeirError as error:
                if not consumer.should_retry(error, "extend the leases of"):
                    self.release(ack_ids, is_lost=True)
                delay, failures = min(interval, backoff(failures, error.retry_after)), failures + 1

    async def end(self, ack_id: str, failure: str | None) -> None:
        """Acks or nacks. Retries until the lease must have expired; Weir then hands the delivery out again."""
        self.release([ack_id], is_lost=False)
        service, name = self.consumer.service, self.consumer.subscription
        expiry, failures = time.monotonic() + self.seconds, 0
        while time.monotonic() < expiry:
            try:
                with decoded_errors():
                    if failure is None:
                        await service.ack_deliveries(pb.AckDeliveriesRequest(subscription=name, ack_ids=[ack_id]))
                    else:
                        request = pb.NackDeliveriesRequest(subscription=name, ack_ids=[ack_id], error=failure)
                        await service.nack_deliveries(request)
                return
            except WeirError as error:
                if not self.consumer.should_retry(error, "report a result to"):
                    return
                await asyncio.sleep(min(backoff(failures, error.retry_after), expiry - time.monotonic()))
                failures += 1
