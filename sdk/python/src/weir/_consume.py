"""Decides when to pull, and when each delivery's handler runs. The rules are those of sdk/deliveries/.

It needs an event loop, which the blocking client runs in a thread. All durations are in seconds.
"""

import asyncio
import inspect
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from opentelemetry.trace import INVALID_SPAN

from ._callbacks import Callbacks, log, start
from ._errors import WeirError, is_retryable
from ._event import to_event
from ._event_loop import EventLoopWatch
from ._handler import OUTCOMES, DaemonThreads, PostponeDelivery, check_callback
from ._leases import Calls, Lease, Leases
from ._presence import Presence
from ._pull import Puller
from ._results import ACK, MAX_BATCH, RELEASE, Results, may_delay, result_of
from ._tracing import ProcessSpans, within
from .gen.weir.v1.delivery_connect import DeliveryServiceClient
from .gen.weir.v1.delivery_pb import PullDeliveriesRequest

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
# These carry no RetryInfo, but are not caused by the request.
TRANSIENT_REASONS = ("INTERNAL", "CANCELLED")


@dataclass
class Consumer:
    """One call of `consume`. Its batches have one delivery each, and BatchConsumer makes larger ones."""

    service: DeliveryServiceClient
    subscription: str
    handler: Callable[[Any, Any], object]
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
        self.callbacks = Callbacks(self.on_error, self.is_async, self.slots, self.threads, self.spans, self.fail)
        self.watch, self.seen_blocked, self.catch_up_until = EventLoopWatch(), 0.0, 0.0
        calls = Calls(self.service, self.subscription, self.tasks, self.should_retry, self.should_stop)
        self.presence = Presence(calls, self.name)
        self.leases = Leases(calls, self.watch, self.is_async, self.callbacks.notify_loss)
        self.results = Results(calls, self.leases, self.free_slot, self.callbacks.notify)
        self.puller = Puller(calls, self.presence, self.leases, self.results, self.receive, self.prefetches)
        # The user's code runs outside the task group, which would wait for it.
        self.handler_tasks: set[asyncio.Task[None]] = set()
        self.waiting = deque[Lease]()
        self.running: dict[str, Lease] = {}
        self.abandoned: set[Lease] = set()
        self.in_slots: set[Lease] = set()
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
            if self.callbacks.error_tasks:
                await asyncio.wait(self.callbacks.error_tasks, timeout=GRACE)
            heartbeats.cancel()
            # A stop that an error caused is not reported, so that Weir treats it as a crash and can raise an alert.
            if self.fatal is None:
                await self.presence.report(stopped=True)
        finally:
            heartbeats.cancel()
            for lease in self.running.values():
                lease.lose()
            for task in self.handler_tasks | self.callbacks.error_tasks:
                task.cancel()
            self.threads.close()

    async def schedule(self, deadline: asyncio.Timeout) -> None:
        try:
            while not self.should_stop():
                await self.step()
            self.stopping.set()
            if self.stop_timeout is not None:
                deadline.reschedule(asyncio.get_running_loop().time() + self.stop_timeout)
            while self.puller.call or self.puller.wait_id or self.waiting or self.has_work(self.max_lease + GRACE):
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
            if self.may_replace_abandoned():
                self.free_slot(lease)
        await self.dispatch_all()
        if self.should_stop():
            self.puller.stop()
        awaits_results = self.awaits_results()
        if self.puller.is_ready() and not awaits_results:
            self.pull()
        self.results.flush(expects_pull=self.puller.carries_acks(), is_awaited=awaits_results)
        timer = asyncio.get_running_loop().call_later(STOP_POLL, self.changed.set)
        await self.changed.wait()
        timer.cancel()

    def may_replace_abandoned(self) -> bool:
        return len(self.abandoned - self.in_slots) < MAX_ABANDONED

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
        free, ahead = (self.slots - len(self.in_slots)) * self.batch_size() - len(self.waiting), 0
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
        if self.prefetch and (length := self.run_length(ahead)) > 0:
            request.accepts_runs, request.max_run_length = True, length
        self.puller.start(request, acks)

    def batch_size(self) -> int:
        return 1

    def run_length(self, ahead: int) -> int:
        return self.per_handler() if ahead > 0 else 0

    def should_delay_wait(self) -> bool:
        """Otherwise each event of an ordered key would take three calls: a wait, an acknowledgement and a pull."""
        would_wait = self.puller.accepts_acks and not self.puller.is_more_due and not may_delay(self.in_slots)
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
        elif self.should_release(lease, now - due):
            self.ahead = 0
            self.results.add(lease, RELEASE)
        elif not lease.is_confirmed():
            # An extension is under way. Waiting for it does not count, or a slow network would let none begin.
            lease.pull.received = now
            return False
        elif lease.previous is not None and not self.may_follow(lease.previous, lease):
            if lease.previous.is_held():
                return False
            self.results.add(lease, RELEASE)
        elif earlier in self.abandoned:
            error = TimeoutError("The handler of an earlier attempt is still running.")
            self.results.add(lease, result_of(error))
            self.spans.start(lease)
            self.spans.end(lease, error)
            self.callbacks.notify(error, lease)
        elif earlier or not self.has_room() or (now < due and self.has_work(self.max_lease)):
            return False
        else:
            return self.admit(lease)
        return True

    def should_release(self, lease: Lease, waited: float) -> bool:
        return lease.pull.may_release and (self.should_stop() or waited >= RELEASE_AFTER)

    def may_follow(self, previous: Lease, lease: Lease) -> bool:
        return previous.has_succeeded

    def admit(self, lease: Lease) -> bool:
        """Takes a lease that could begin now. Returns False if it must go on waiting."""
        self.begin([lease])
        return True

    def begin(self, batch: list[Lease]) -> None:
        now = time.monotonic()
        for lease in batch:
            lease.began, self.running[lease.pulled.name] = now, lease
        self.in_slots.add(batch[0])
        start(self.handle(batch), self.handler_tasks)

    def put_back(self, batch: list[Lease]) -> None:
        self.in_slots.discard(batch[0])
        for lease in reversed(batch):
            lease.began, lease.span = None, INVALID_SPAN
            self.waiting.appendleft(lease)

    def has_room(self) -> bool:
        return len(self.in_slots) < self.slots and not self.is_catching_up()

    def free_slot(self, lease: Lease) -> None:
        self.changed.set()
        if lease in self.in_slots and not lease.pulled.isolated:
            duration = max(lease.run_time(), 1e-6)
            self.mean_duration = 0.9 * (self.mean_duration or duration) + 0.1 * duration
            size = self.batch_size()
            self.ahead = min(self.ahead + size, max(MAX_BATCH, size), self.slots * self.per_handler() * size)
        self.in_slots.discard(lease)

    def per_handler(self) -> int:
        return min(int(PREFETCH_TIME / self.mean_duration), MAX_BATCH)

    def abandon(self, lease: Lease, limit: str) -> None:
        self.abandoned.add(lease)
        lease.lose()
        error = TimeoutError(f"The handler did not finish within {limit}, and is abandoned.")
        self.spans.end(lease, error)
        self.callbacks.notify(error, lease)

    async def handle(self, batch: list[Lease]) -> None:
        try:
            # Another task may have blocked the event loop since `dispatch`.
            if all(lease.is_held() and lease.is_confirmed() for lease in batch):
                self.finish(batch, await self.attempt(batch))
            else:
                self.put_back(batch)
        finally:
            for lease in batch:
                del self.running[lease.pulled.name]
                self.abandoned.discard(lease)

    async def call_handler(self, batch: list[Lease]) -> object:
        return await self.callbacks.call(self.handler, to_event(batch[0].pulled.event), batch[0].delivery)

    async def attempt(self, batch: list[Lease]) -> BaseException | None:
        """Runs the handler in its span, and returns its error."""
        lease = batch[0]
        try:
            self.spans.start(*batch)
            with within(self.spans.context_of(*batch)):
                returned = await self.call_handler(batch)
            if isinstance(returned, OUTCOMES):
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
                for each in batch:
                    each.lose()
                self.free_slot(lease)
                raise
            if not isinstance(error, Exception) and not is_cancelled:
                self.fail(error)
            return error
        return None

    def finish(self, batch: list[Lease], error: BaseException | None) -> None:
        result = ACK if error is None else result_of(error)
        if error is not None and not isinstance(error, PostponeDelivery):
            self.callbacks.notify(error, batch[0])
        if not self.is_closed:
            for lease in batch:
                lease.has_succeeded = result == ACK and lease.is_held()
                self.results.add(lease, result)
            self.changed.set()
        # A failure keeps its slot until it is reported, because each may need a call of its own. So does an
        # isolated delivery, because the next one could crash the process.
        if result == ACK and not batch[0].pulled.isolated:
            self.free_slot(batch[0])
