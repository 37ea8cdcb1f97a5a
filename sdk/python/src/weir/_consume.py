"""Decides when to pull, and when each delivery's handler runs. The rules are those of sdk/deliveries/.

It needs an event loop, which the blocking client runs in a thread. All durations are in seconds.
"""

import asyncio
import inspect
import logging
import threading
import time
from collections import deque
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

from opentelemetry import context
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
from protobuf.wkt import Duration

from ._errors import WeirError, backoff, decoded_errors, is_retryable
from ._event import Event, to_event
from ._handler import AsyncDelivery, DaemonThreads, Delivery, check_callback
from ._leases import MAX_BATCH, Lease, Leases, Result, result_of
from .gen.weir.v1.delivery_connect import DeliveryServiceClient
from .gen.weir.v1.delivery_pb import PullDeliveriesRequest

log = logging.getLogger("weir")

DEFAULT_CONCURRENCY = 10
# It is short because stopping lets a pull finish: a cancelled pull would cost its deliveries an attempt.
PULL_WAIT = 2.0
# `stop` is polled, because it can be an event of threading or of asyncio. The time limits are checked as often.
STOP_POLL = 0.05
# It fetches ahead what the handlers can begin in this time.
PREFETCH_TIME = 0.2
RELEASE_AFTER = 0.5
# How long an isolated delivery waits for the others, and then they for it.
ISOLATION_WAIT = 1
# How long stopping waits for `on_error`, and for a handler that has just reached `max_lease`.
GRACE = 1
# Further abandoned handlers keep their slots.
MAX_ABANDONED = 100
MAX_UNREPORTED = 1000
# Further errors are logged instead.
MAX_ERROR_CALLS = 100
# These carry no RetryInfo, but are not caused by the request.
TRANSIENT_REASONS = ("INTERNAL", "CANCELLED")


@dataclass
class Consumer:
    """One call of `consume`."""

    service: DeliveryServiceClient
    subscription: str
    handler: Callable[[Event, Any], object]
    concurrency: int | None
    max_lease: float
    stop: threading.Event | asyncio.Event | None
    stop_timeout: float | None
    on_error: Callable[[BaseException, Any], object] | None
    is_async: bool
    stopping: threading.Event = field(default_factory=threading.Event)
    fatal: BaseException | None = None
    """What `consume` must raise once `run` has returned."""

    def __post_init__(self) -> None:
        check_callback("handler", self.handler, "the event", is_async=self.is_async)
        if self.on_error is not None:
            check_callback("on_error", self.on_error, "the error", is_async=self.is_async)
        self.slots = DEFAULT_CONCURRENCY if self.concurrency is None else self.concurrency
        if not isinstance(self.slots, int) or self.slots < 1:
            raise ValueError(f"concurrency must be an integer of at least 1, not {self.concurrency!r}.")
        if not self.max_lease > 0:
            raise ValueError(f"max_lease must be more than 0 seconds, not {self.max_lease}.")
        if self.stop_timeout is not None and not self.stop_timeout >= 0:
            raise ValueError(f"stop_timeout must be 0 or more seconds, not {self.stop_timeout}.")
        if "/" not in self.subscription:
            self.subscription = f"subscriptions/{self.subscription}"
        self.caller_context = context.get_current()
        self.threads, self.tasks, self.changed = DaemonThreads(), asyncio.TaskGroup(), asyncio.Event()
        self.leases = Leases(self.service, self.subscription, self.tasks, self.should_retry, self.free_slot)
        # The user's code runs outside the task group, which would wait for it.
        self.handler_tasks: set[asyncio.Task[None]] = set()
        self.error_tasks: set[asyncio.Task[None]] = set()
        self.waiting = deque[Lease]()
        self.running: dict[str, Lease] = {}
        self.abandoned: set[Lease] = set()
        self.in_slots: set[Lease] = set()
        self.is_pulling = self.is_closed = self.may_prefetch = False
        self.pull_failures, self.next_pull = 0, 0.0
        self.ahead, self.mean_duration = 0, 0.0

    async def run(self) -> None:
        """Returns once it has stopped and all results are reported, or `stop_timeout` later."""
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(None) as deadline, self.tasks:
                    await self.schedule(deadline)
            for lease in {*self.running.values()} - self.abandoned:
                self.abandon(lease, "stop_timeout")
            if self.error_tasks:
                await asyncio.wait(self.error_tasks, timeout=GRACE)
        finally:
            for lease in self.running.values():
                lease.lose()
            for task in self.handler_tasks | self.error_tasks:
                task.cancel()
            self.threads.close()

    async def schedule(self, deadline: asyncio.Timeout) -> None:
        try:
            while not self.should_stop():
                await self.step()
            self.stopping.set()
            if self.stop_timeout is not None:
                deadline.reschedule(asyncio.get_running_loop().time() + self.stop_timeout)
            while self.is_pulling or self.waiting or self.has_work(self.max_lease + GRACE):
                await self.step()
        finally:
            self.is_closed = True

    async def step(self) -> None:
        """Does all that is due, and waits for a change."""
        self.changed.clear()
        for lease in self.running.values():
            if lease.run_time() >= self.max_lease and lease not in self.abandoned:
                self.abandon(lease, "max_lease")
        for lease in self.abandoned & self.in_slots:
            if len(self.abandoned - self.in_slots) < MAX_ABANDONED:
                self.free_slot(lease)
        kept: list[Lease] = []
        while self.waiting and not (kept and len(self.in_slots) >= self.slots):
            if not self.dispatch(lease := self.waiting.popleft()):
                kept.append(lease)
        self.waiting.extendleft(reversed(kept))
        if (request := self.next_request()) is not None:
            self.is_pulling = True
            self.tasks.create_task(self.pull(request))
        timer = asyncio.get_running_loop().call_later(STOP_POLL, self.changed.set)
        await self.changed.wait()
        timer.cancel()

    def has_work(self, max_run_time: float) -> bool:
        return bool(self.leases.unreported) or any(each.run_time() < max_run_time for each in self.running.values())

    def should_stop(self) -> bool:
        return self.stopping.is_set() or (self.stop is not None and self.stop.is_set())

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

    def next_request(self) -> PullDeliveriesRequest | None:
        if self.is_pulling or self.should_stop() or time.monotonic() < self.next_pull:
            return None
        free, ahead = self.slots - len(self.in_slots) - len(self.waiting), 0
        if self.concurrency is not None:
            free -= len(self.leases.unreported.keys() - self.in_slots)
        elif len(self.leases.unreported) >= MAX_UNREPORTED:
            return None
        elif self.may_prefetch:
            ahead = self.ahead
        if free + ahead / 2 <= 0 or self.is_isolating():
            return None
        count = min(max(free, 1), MAX_BATCH)
        return PullDeliveriesRequest(
            subscription=self.subscription,
            max_count=count,
            prefetch_count=min(free + ahead, MAX_BATCH) - count,
            wait=Duration.from_seconds(PULL_WAIT),
        )

    def is_isolating(self) -> bool:
        # One that waits for its own earlier handler could hold up the others until `max_lease`.
        startable = (each for each in self.waiting if each.pulled.name not in self.running)
        return any(each.pulled.isolated and each.run_time() < ISOLATION_WAIT for each in (*startable, *self.in_slots))

    async def pull(self, request: PullDeliveriesRequest) -> None:
        sent = time.monotonic()
        try:
            with decoded_errors():
                response = await self.service.pull_deliveries(request, timeout_ms=int(PULL_WAIT + 10) * 1000)
        except WeirError as error:
            if self.should_retry(error, "pull from"):
                self.next_pull = time.monotonic() + backoff(self.pull_failures, error.retry_after)
            self.pull_failures += 1
        else:
            self.pull_failures, self.may_prefetch = 0, response.may_prefetch
            if response.deliveries:
                self.waiting += self.leases.hold(response, sent, AsyncDelivery if self.is_async else Delivery)
            else:
                # A server that is shutting down ends every wait at once.
                self.next_pull = time.monotonic() + backoff(0)
        self.is_pulling = False
        self.changed.set()

    def dispatch(self, lease: Lease) -> bool:
        """Starts the handler or gives the lease up. Returns False if it must go on waiting."""
        now, earlier = time.monotonic(), self.running.get(lease.pulled.name)
        due = lease.pull.received + (ISOLATION_WAIT if lease.pulled.isolated else 0)
        if lease.delivery.lease_lost.is_set() or now >= lease.pull.expiry:
            lease.lose()
        elif lease.pull.may_release and (self.should_stop() or now >= due + RELEASE_AFTER):
            self.ahead = 0
            self.leases.report(lease, Result("release"))
        elif earlier in self.abandoned:
            error = TimeoutError("The handler of an earlier attempt is still running.")
            self.leases.report(lease, result_of(error))
            self.notify(error, lease)
        elif earlier or len(self.in_slots) >= self.slots or (now < due and self.has_work(self.max_lease)):
            return False
        else:
            lease.began, self.running[lease.pulled.name] = now, lease
            self.in_slots.add(lease)
            start(self.handle(lease), self.handler_tasks)
        return True

    def free_slot(self, lease: Lease) -> None:
        self.changed.set()
        if lease in self.in_slots:
            self.in_slots.remove(lease)
            duration = max(lease.run_time(), 1e-6)
            self.mean_duration = 0.9 * (self.mean_duration or duration) + 0.1 * duration
            justified = 0 if lease.pulled.isolated else self.slots * int(PREFETCH_TIME / self.mean_duration)
            self.ahead = min(self.ahead + 1, MAX_BATCH, justified)

    def abandon(self, lease: Lease, limit: str) -> None:
        self.abandoned.add(lease)
        lease.lose()
        self.notify(TimeoutError(f"The handler did not finish within {limit}, and is abandoned."), lease)

    async def handle(self, lease: Lease) -> None:
        result = Result("ack")
        try:
            with self.trace_of(lease):
                returned = await self.call(self.handler, to_event(lease.pulled.event), lease.delivery)
            if inspect.isawaitable(returned) or inspect.isgenerator(returned) or inspect.isasyncgen(returned):
                unfinished = TypeError("The handler returned a coroutine or generator, so its work was not done.")
                self.fail(unfinished)
                raise unfinished
        except BaseException as error:
            # A handler also raises CancelledError if something that it awaits is cancelled, which is only a failure.
            is_cancelled = isinstance(error, asyncio.CancelledError)
            if self.is_closed or (is_cancelled and (task := asyncio.current_task()) and task.cancelling()):
                lease.lose()
                self.free_slot(lease)
                raise
            result = result_of(error)
            self.notify(error, lease)
            if not isinstance(error, Exception) and not is_cancelled:
                self.fail(error)
        finally:
            del self.running[lease.pulled.name]
            self.abandoned.discard(lease)
        if not self.is_closed:
            self.leases.report(lease, result)
        # A failure keeps its slot until it is reported, because each may need a call of its own. So does an
        # isolated delivery, because the next one could crash the process.
        if result.kind == "ack" and not lease.pulled.isolated:
            self.free_slot(lease)

    def notify(self, error: BaseException, lease: Lease) -> None:
        async def call(on_error: Callable[..., object]) -> None:
            try:
                await self.call(on_error, error, lease.delivery)
            except Exception:
                log.exception("on_error failed on %r of %s", error, lease.pulled.name)

        with self.trace_of(lease):
            if self.on_error is not None and len(self.error_tasks) < self.slots + MAX_ERROR_CALLS:
                start(call(self.on_error), self.error_tasks)
            else:
                log.error("The handler failed on %s", lease.pulled.name, exc_info=error)

    async def call(self, function: Callable[..., object], *arguments: object) -> object:
        if inspect.iscoroutinefunction(function):
            return await function(*arguments)
        try:
            running = self.threads.run(function, *arguments)
        except RuntimeError as error:
            # No thread can be started, as when Python is exiting, so every other delivery would fail too.
            self.fail(error)
            raise
        returned = await running
        return await returned if self.is_async and inspect.isawaitable(returned) else returned

    @contextmanager
    def trace_of(self, lease: Lease) -> Iterator[None]:
        headers = {"traceparent": lease.pulled.trace_parent, "tracestate": lease.pulled.trace_state}
        token = context.attach(TraceContextTextMapPropagator().extract(headers, self.caller_context))
        try:
            yield
        finally:
            context.detach(token)


def start(coroutine: Coroutine[None, None, None], unfinished: set[asyncio.Task[None]]) -> None:
    unfinished.add(task := asyncio.create_task(coroutine))
    task.add_done_callback(unfinished.discard)
