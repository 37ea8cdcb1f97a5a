"""Decides when to pull, and when each delivery's handler runs. The rules are those of sdk/deliveries/.

It needs an event loop, which the blocking client runs in a thread. All durations are in seconds.
"""

import asyncio
import inspect
import logging
import threading
import time
from collections import deque
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from ._errors import WeirError, is_retryable
from ._event import Event, to_event
from ._event_loop import EventLoopWatch
from ._handler import DaemonThreads, PostponeDelivery, RejectDelivery, RetryDelivery, check_callback
from ._leases import Calls, Lease, Leases
from ._presence import Presence
from ._pull import Puller
from ._results import ACK, MAX_BATCH, RELEASE, Results, result_of
from ._tracing import ProcessSpans, within
from .gen.weir.v1.delivery_connect import DeliveryServiceClient
from .gen.weir.v1.delivery_pb import PullDeliveriesRequest

log = logging.getLogger("weir")

DEFAULT_CONCURRENCY = 10
# `stop` is polled, because it can be an event of threading or of asyncio. The time limits are checked as often.
STOP_POLL = 0.05
# It fetches ahead what the handlers can begin in this time.
PREFETCH_TIME = 0.2
RELEASE_AFTER = 0.5
# A handler that is this quick may finish before a wait begins.
QUICK_HANDLER = 0.02
# After the event loop was blocked, new handlers wait for this long at most until Weir has the results so far.
CATCH_UP = 1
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
    prefetch: bool | None
    max_lease: float
    stop: threading.Event | asyncio.Event | None
    stop_timeout: float | None
    on_error: Callable[[BaseException, Any], object] | None
    name: str | None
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
        if not isinstance(self.prefetch, bool | None):
            raise TypeError("prefetch must be True or False. The consumer chooses the number of deliveries itself.")
        self.prefetches = self.concurrency is None if self.prefetch is None else self.prefetch
        if not self.max_lease > 0:
            raise ValueError(f"max_lease must be more than 0 seconds, not {self.max_lease}.")
        if self.stop_timeout is not None and not self.stop_timeout >= 0:
            raise ValueError(f"stop_timeout must be 0 or more seconds, not {self.stop_timeout}.")
        if "/" not in self.subscription:
            self.subscription = f"subscriptions/{self.subscription}"
        self.spans = ProcessSpans()
        self.threads, self.tasks, self.changed = DaemonThreads(), asyncio.TaskGroup(), asyncio.Event()
        self.watch, self.seen_blocked, self.catch_up_until = EventLoopWatch(), 0.0, 0.0
        calls = Calls(self.service, self.subscription, self.tasks, self.should_retry, self.should_stop)
        self.presence = Presence(calls, self.name)
        self.leases = Leases(calls, self.watch, self.is_async, self.notify_loss)
        self.results = Results(calls, self.leases, self.free_slot, self.notify)
        self.puller = Puller(calls, self.presence.headers, self.leases, self.results, self.receive)
        # The user's code runs outside the task group, which would wait for it.
        self.handler_tasks: set[asyncio.Task[None]] = set()
        self.error_tasks: set[asyncio.Task[None]] = set()
        self.waiting = deque[Lease]()
        self.running: dict[str, Lease] = {}
        self.abandoned: set[Lease] = set()
        self.in_slots: set[Lease] = set()
        self.unlogged_losses: dict[str, list[str]] = {}
        self.is_closed = False
        self.ahead, self.mean_duration = 0, 0.0

    async def run(self) -> None:
        """Returns once it has stopped and all results are reported, or `stop_timeout` later."""
        heartbeats = asyncio.create_task(self.presence.keep_alive(lambda: self.puller.is_waiting))
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(None) as deadline, self.tasks:
                    await self.schedule(deadline)
            for lease in {*self.running.values()} - self.abandoned:
                self.abandon(lease, "stop_timeout")
            if self.error_tasks:
                await asyncio.wait(self.error_tasks, timeout=GRACE)
            heartbeats.cancel()
            # A stop that an error caused is not reported, so that Weir treats it as a crash and can raise an alert.
            if self.fatal is None:
                await self.presence.report(stopped=True)
        finally:
            heartbeats.cancel()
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
            while self.puller.call or self.waiting or self.has_work(self.max_lease + GRACE):
                await self.step()
        finally:
            self.is_closed = True

    async def step(self) -> None:
        """Does all that is due, and waits for a change."""
        self.changed.clear()
        self.watch.tick()
        for lease in self.running.values():
            if lease.run_time() >= self.max_lease and lease not in self.abandoned:
                self.abandon(lease, "max_lease")
        for lease in self.abandoned & self.in_slots:
            if len(self.abandoned - self.in_slots) < MAX_ABANDONED:
                self.free_slot(lease)
        await self.dispatch_all()
        if self.should_stop():
            self.puller.stop()
        awaits_results = self.awaits_results()
        if self.puller.is_ready() and not awaits_results:
            self.pull()
        self.results.flush(expects_pull=self.puller.carries_acks() and not awaits_results)
        timer = asyncio.get_running_loop().call_later(STOP_POLL, self.changed.set)
        await self.changed.wait()
        timer.cancel()

    def has_work(self, max_run_time: float) -> bool:
        return bool(self.results.unreported) or any(each.run_time() < max_run_time for each in self.running.values())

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

    def pull(self) -> None:
        """Asks for as many deliveries as there is room for, if any."""
        acks = self.results.ready_acks() if self.puller.accepts_acks else []
        free, ahead = self.slots - len(self.in_slots) - len(self.waiting), 0
        if not self.prefetches:
            free -= len(self.results.unreported.keys() - self.in_slots - {*acks})
        elif self.puller.may_prefetch:
            ahead = self.ahead
        if free + ahead / 2 <= 0 or (not acks and self.should_delay_wait()):
            return
        count = min(max(free, 1), MAX_BATCH)
        request = PullDeliveriesRequest(
            subscription=self.subscription, max_count=count, prefetch_count=min(free + ahead, MAX_BATCH) - count
        )
        request.consumer, request.client = self.presence.name, self.presence.client
        if self.prefetch and ahead > 0:
            request.accepts_runs, request.max_run_length = True, self.per_handler()
        self.puller.start(request, acks)

    def should_delay_wait(self) -> bool:
        """Otherwise each event of an ordered key would take three calls: a wait, an acknowledgement and a pull."""
        would_wait = self.puller.accepts_acks and not self.puller.is_more_due
        return would_wait and any(max(each.run_time(), self.mean_duration) < QUICK_HANDLER for each in self.in_slots)

    def receive(self, leases: list[Lease]) -> None:
        self.waiting += leases
        self.changed.set()

    def awaits_results(self) -> bool:
        """Whether pulling must pause, and results be sent at once."""
        is_full = self.prefetches and len(self.results.unreported) >= MAX_UNREPORTED
        return self.is_catching_up() or self.should_stop() or is_full or self.is_isolating()

    def is_catching_up(self) -> bool:
        """Whether new handlers must wait after the event loop was blocked, so that results can be sent."""
        if (blocked := self.watch.blocked()) > self.seen_blocked:
            self.seen_blocked, self.catch_up_until = blocked, time.monotonic() + CATCH_UP
        if not self.results.unreported:
            self.catch_up_until = 0
        return time.monotonic() < self.catch_up_until

    def is_isolating(self) -> bool:
        # One that waits for its own earlier handler could hold up the others until `max_lease`.
        is_next = any(each.pulled.isolated and each.pulled.name not in self.running for each in self.waiting)
        return is_next or any(each.pulled.isolated and each.run_time() < ISOLATION_WAIT for each in self.in_slots)

    async def dispatch_all(self) -> None:
        kept: list[Lease] = []
        while self.waiting and not (kept and len(self.in_slots) >= self.slots):
            lease = self.waiting.popleft()
            if (kept and lease.previous is kept[-1]) or not self.dispatch(lease):
                kept.append(lease)
            elif self.is_async and lease.began is not None:
                # The handler begins now, so the next one is held back if it blocks the event loop.
                await asyncio.sleep(0)
        self.waiting.extendleft(reversed(kept))

    def dispatch(self, lease: Lease) -> bool:
        """Starts the handler or gives the lease up. Returns False if it must go on waiting."""
        now, earlier = time.monotonic(), self.running.get(lease.pulled.name)
        due = lease.pull.received + (ISOLATION_WAIT if lease.pulled.isolated else 0)
        if not lease.is_held() or lease.term.has_run_out():
            self.leases.report_loss(lease)
            # A released delivery loses no attempt, unless Weir has already recorded that its lease expired.
            self.results.add(lease, RELEASE)
        elif lease.pull.may_release and (self.should_stop() or now >= due + RELEASE_AFTER):
            self.ahead = 0
            self.results.add(lease, RELEASE)
        elif not lease.is_confirmed():
            # An extension is under way. Waiting for it does not count, or a slow network would let none begin.
            lease.pull.received = now
            return False
        elif lease.previous is not None and not lease.previous.has_succeeded:
            if lease.previous.is_held():
                return False
            self.results.add(lease, RELEASE)
        elif earlier in self.abandoned:
            error = TimeoutError("The handler of an earlier attempt is still running.")
            self.results.add(lease, result_of(error))
            self.spans.start(lease)
            self.spans.end(lease, error)
            self.notify(error, lease)
        elif earlier or not self.has_room() or (now < due and self.has_work(self.max_lease)):
            return False
        else:
            lease.began, self.running[lease.pulled.name] = now, lease
            self.in_slots.add(lease)
            start(self.handle(lease), self.handler_tasks)
        return True

    def has_room(self) -> bool:
        return len(self.in_slots) < self.slots and not self.is_catching_up()

    def free_slot(self, lease: Lease) -> None:
        self.changed.set()
        if lease in self.in_slots and not lease.pulled.isolated:
            duration = max(lease.run_time(), 1e-6)
            self.mean_duration = 0.9 * (self.mean_duration or duration) + 0.1 * duration
            self.ahead = min(self.ahead + 1, MAX_BATCH, self.slots * self.per_handler())
        self.in_slots.discard(lease)

    def per_handler(self) -> int:
        return min(int(PREFETCH_TIME / self.mean_duration), MAX_BATCH)

    def abandon(self, lease: Lease, limit: str) -> None:
        self.abandoned.add(lease)
        lease.lose()
        error = TimeoutError(f"The handler did not finish within {limit}, and is abandoned.")
        self.spans.end(lease, error)
        self.notify(error, lease)

    async def handle(self, lease: Lease) -> None:
        # Another task may have blocked the event loop since `dispatch`.
        if not (lease.is_held() and lease.is_confirmed()):
            del self.running[lease.pulled.name]
            self.in_slots.discard(lease)
            lease.began = None
            self.waiting.appendleft(lease)
            return
        result = ACK
        try:
            self.spans.start(lease)
            with within(self.spans.context_of(lease)):
                returned = await self.call(self.handler, to_event(lease.pulled.event), lease.delivery)
            if isinstance(returned, PostponeDelivery | RejectDelivery | RetryDelivery):
                raise returned
            if inspect.isawaitable(returned) or inspect.isgenerator(returned) or inspect.isasyncgen(returned):
                unfinished = TypeError("The handler returned a coroutine or generator, so its work was not done.")
                self.fail(unfinished)
                raise unfinished
            self.spans.end(lease)
        except BaseException as error:
            self.spans.end(lease, error)
            # A handler also raises CancelledError if something that it awaits is cancelled, which is only a failure.
            is_cancelled = isinstance(error, asyncio.CancelledError)
            if self.is_closed or (is_cancelled and (task := asyncio.current_task()) and task.cancelling()):
                lease.lose()
                self.free_slot(lease)
                raise
            result = result_of(error)
            if result.until is None:
                self.notify(error, lease)
            if not isinstance(error, Exception) and not is_cancelled:
                self.fail(error)
        finally:
            del self.running[lease.pulled.name]
            self.abandoned.discard(lease)
        if not self.is_closed:
            lease.has_succeeded = result == ACK and lease.is_held()
            self.results.add(lease, result)
            self.changed.set()
        # A failure keeps its slot until it is reported, because each may need a call of its own. So does an
        # isolated delivery, because the next one could crash the process.
        if result == ACK and not lease.pulled.isolated:
            self.free_slot(lease)

    def notify(self, error: BaseException, lease: Lease) -> None:
        if not self.start_on_error(error, lease):
            with within(self.spans.context_of(lease)):
                log.error("The handler failed on %s", lease.pulled.name, exc_info=error)

    def notify_loss(self, lease: Lease, message: str) -> None:
        # Hundreds can be lost at once, so those with the same message share a line.
        def log_all() -> None:
            first, *others = self.unlogged_losses.pop(message)
            log.error("Lost the lease of %s. %s", f"{first} and {len(others)} more" if others else first, message)

        if not self.start_on_error(RuntimeError(message), lease):
            if message not in self.unlogged_losses:
                asyncio.get_running_loop().call_soon(log_all)
            self.unlogged_losses.setdefault(message, []).append(lease.pulled.name)

    def start_on_error(self, error: BaseException, lease: Lease) -> bool:
        async def call(on_error: Callable[..., object]) -> None:
            try:
                await self.call(on_error, error, lease.delivery)
            except Exception:
                log.exception("on_error failed on %r of %s", error, lease.pulled.name)

        if self.on_error is None or len(self.error_tasks) >= self.slots + MAX_ERROR_CALLS:
            return False
        with within(self.spans.context_of(lease)):
            start(call(self.on_error), self.error_tasks)
        return True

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


def start(coroutine: Coroutine[None, None, None], unfinished: set[asyncio.Task[None]]) -> None:
    unfinished.add(task := asyncio.create_task(coroutine))
    task.add_done_callback(unfinished.discard)
