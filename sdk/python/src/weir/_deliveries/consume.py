"""Checks a consumer's options, and runs it: it pulls what the scheduler asks for, and stops in good order.

It needs an event loop, which the blocking client runs in a thread.
"""

import asyncio
import math
import threading
from collections.abc import Callable
from contextlib import nullcontext, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Literal, TypedDict

from .._errors import WeirError, is_retryable
from .._inbox.inbox import AsyncInbox, BaseInbox, Inbox
from .._inbox.transaction import InboxUser, Transaction
from .._log import Log
from ..gen.weir.v1.delivery_connect import DeliveryServiceClient
from ..gen.weir.v1.delivery_pb import PullDeliveriesRequest
from .call import Call, Handling
from .callbacks import Callbacks
from .event_loop import EventLoopWatch
from .handler import checked, handlers_by_type
from .leases import Calls, Lease, Leases
from .presence import Presence
from .pull import Puller
from .results import may_delay
from .scheduler import Scheduler
from .task import State
from .threads import DaemonThreads
from .tracing import ProcessSpans

DEFAULT_CONCURRENCY = 10
DEFAULT_MAX_LEASE = 3600
# Each handler holds a connection and its locks. A pool often has 10 connections, and one stays free.
INBOX_CONCURRENCY = 9
INBOX_MAX_LEASE = 300
BATCH_DEFAULTS = {"max_size": 100, "max_wait": 1, "concurrency": 1, "prefetch": True}
MAX_SIZE = 10_000
MAX_BATCH_WAIT = 3600
# `stop` is polled, because it can be an event of threading or of asyncio. The time limits are checked as often.
STOP_POLL = 0.05
# How long stopping waits for `on_error`, and for a handler that has just reached `max_lease`.
GRACE = 1
# After `stop_timeout`, how long it waits for transactions to end, and how long for Weir to get the results.
LAST_TRANSACTION = 2
LAST_RESULTS = 3
# How long it finally waits for the remaining transactions to return their connections.
LAST_ROLLBACK = 4
# These carry no RetryInfo, but are not caused by the request.
TRANSIENT_REASONS = ("INTERNAL", "CANCELLED", "QUERY_TIMEOUT")


class SharedOptions[Flag, AnyDelivery](TypedDict, total=False):
    name: str | None
    version: str | None
    max_lease: float | None
    stop: Flag | None
    stop_timeout: float | None
    on_error: Callable[[BaseException, AnyDelivery], object] | None


class ConsumeOptions[Flag, AnyDelivery](SharedOptions[Flag, AnyDelivery], total=False):
    """The options of `consume`, except `inbox`."""

    concurrency: int | None
    prefetch: bool | None


class BatchOptions[Flag, AnyDelivery](SharedOptions[Flag, AnyDelivery], total=False):
    """The options of `consume_batch`, except `inbox`."""

    concurrency: int
    prefetch: bool
    max_size: int
    max_wait: float


@dataclass
class Consumer:
    """One call of `consume` or `consume_batch`. For the first, a batch has one delivery."""

    service: DeliveryServiceClient
    log: Log
    subscription: str
    handler: object
    is_async: bool
    takes_batches: bool
    inbox: BaseInbox | None = None
    name: str | None = None
    version: str | None = None
    concurrency: int | None = None
    prefetch: bool | None = None
    max_lease: float | None = None
    stop: threading.Event | asyncio.Event | None = None
    stop_timeout: float | None = None
    on_error: Callable[[BaseException, Any], object] | None = None
    max_size: int = 1
    max_wait: float = 0
    stopping: threading.Event = field(default_factory=threading.Event)
    fatal: BaseException | None = None
    """What `consume` must raise once `run` has returned."""

    def __post_init__(self) -> None:
        self.check_options()
        handlers = handlers_by_type(
            self.handler, self.takes_batches, has_inbox=bool(self.inbox), is_async=self.is_async
        )
        if "/" not in self.subscription:
            self.subscription = f"subscriptions/{self.subscription}"
        slots = self.concurrency or (
            min(INBOX_CONCURRENCY, self.inbox.lender.permits.limit) if self.inbox else DEFAULT_CONCURRENCY
        )
        max_lease = self.max_lease or (INBOX_MAX_LEASE if self.inbox else DEFAULT_MAX_LEASE)
        prefetch: Literal["none", "deliveries", "runs"] = "runs" if self.prefetch else "none"
        if self.prefetch is None and self.concurrency is None:
            prefetch = "deliveries"

        self.threads, self.tasks, self.changed = DaemonThreads(), asyncio.TaskGroup(), asyncio.Event()
        self.callbacks = Callbacks(
            self.on_error, self.is_async, slots, self.threads, ProcessSpans(), self.log, self.fail
        )
        self.watch = EventLoopWatch()
        calls = Calls(self.service, self.subscription, self.tasks, self.should_retry, self.should_stop)
        leases = Leases(calls, self.watch, self.is_async, self.callbacks.notify_loss)
        self.key, transact = object(), None
        if self.inbox:
            subscription_id = self.subscription.rpartition("/")[2]
            user = InboxUser(self.inbox, subscription_id, self.key, max_lease, self.threads, self.log, self.should_stop)
            transact = partial(Transaction, user)
        handling = Handling(self.subscription, handlers, self.takes_batches, transact, self.callbacks)
        self.scheduler = Scheduler(
            slots=slots,
            prefetch=prefetch,
            max_size=self.max_size,
            max_wait=self.max_wait,
            max_lease=max_lease,
            create_call=partial(Call, handling),
            leases=leases,
            callbacks=self.callbacks,
            changed=self.changed,
        )
        self.results, self.presence = self.scheduler.results, Presence(calls, self.name, self.version)
        self.puller = Puller(calls, self.presence, leases, self.results, self.receive, prefetch != "none")

    def check_options(self) -> None:
        if self.on_error is not None:
            checked("on_error", self.on_error, "the error", "the delivery", is_async=self.is_async)
        if self.inbox is not None and not isinstance(self.inbox, AsyncInbox if self.is_async else Inbox):
            pool, advice = "a blocking ConnectionPool, a sessionmaker or Django", ""
            if self.is_async:
                pool = "an AsyncConnectionPool, a pool of asyncpg or an async_sessionmaker"
                advice = " Django's inbox needs Client, and a handler that is an ordinary function."
            raise TypeError(f"For this client, inbox must be what create_inbox returns for {pool}.{advice}")
        if self.concurrency is not None and not (isinstance(self.concurrency, int) and self.concurrency >= 1):
            raise ValueError(f"concurrency must be an integer of at least 1, not {self.concurrency!r}.")
        if not isinstance(self.prefetch, bool | None):
            raise TypeError("prefetch must be True or False. The consumer chooses the number of deliveries itself.")
        if self.max_lease is not None and not self.max_lease > 0:
            raise ValueError(f"max_lease must be more than 0 seconds, not {self.max_lease}.")
        if self.stop_timeout is not None and not self.stop_timeout >= 0:
            raise ValueError(f"stop_timeout must be 0 or more seconds, not {self.stop_timeout}.")
        if type(self.max_size) is not int or not 1 <= self.max_size <= MAX_SIZE:
            raise ValueError(f"max_size must be an integer from 1 to {MAX_SIZE}, not {self.max_size!r}.")
        if not (isinstance(self.max_wait, int | float) and 0 <= self.max_wait <= MAX_BATCH_WAIT):
            raise ValueError(f"max_wait must be a number of seconds from 0 to {MAX_BATCH_WAIT}, not {self.max_wait!r}.")

    async def run(self) -> None:
        """Returns once it has stopped and all results are reported, or a few seconds after `stop_timeout`."""
        heartbeats = asyncio.create_task(self.presence.keep_alive(lambda: self.puller.is_waiting))
        try:
            with (
                suppress(TimeoutError),
                self.inbox.used_by(self.key) if self.inbox else nullcontext(),
            ):
                async with asyncio.timeout(None) as deadline, self.tasks:
                    await self.schedule(deadline)
            if self.callbacks.error_tasks:
                await asyncio.wait(self.callbacks.error_tasks, timeout=GRACE)
            heartbeats.cancel()
            # A stop that an error caused is not reported, so that Weir treats it as a crash and can raise an alert.
            if self.fatal is None:
                await self.presence.insist(stopped=True)
        finally:
            heartbeats.cancel()
            await self.close()

    async def close(self) -> None:
        """Gives up on the handlers that are left. Their transactions roll back first."""
        try:
            for lease in self.scheduler.tasks[State.RUNNING]:
                lease.lose()
            if self.inbox and self.scheduler.runs:
                await asyncio.wait(self.scheduler.runs, timeout=LAST_ROLLBACK)
        finally:
            for task in self.scheduler.runs | self.callbacks.error_tasks:
                task.cancel()
            self.scheduler.django_thread.cancel_checks()
            self.threads.close()

    async def schedule(self, deadline: asyncio.Timeout) -> None:
        try:
            while not self.should_stop():
                await self.step()
            self.stopping.set()
            clock = asyncio.get_running_loop().time
            limit = clock() + (math.inf if self.stop_timeout is None else self.stop_timeout)
            while self.puller.call or self.puller.wait_id or not self.scheduler.is_idle(GRACE):
                if clock() >= limit:
                    # The time for the results begins only now, because a handler may have blocked the event loop.
                    if deadline.when() is None:
                        limit = clock()
                        deadline.reschedule(limit + LAST_RESULTS)
                    self.scheduler.interrupt(awaits_transactions=clock() < limit + LAST_TRANSACTION)
                await self.step()
            # The task group still waits for the last calls to Weir.
            if self.stop_timeout is not None and deadline.when() is None:
                deadline.reschedule(limit + LAST_RESULTS)
        finally:
            self.scheduler.is_closed = True

    async def step(self) -> None:
        """Does all that is due, and waits for a change."""
        self.changed.clear()
        self.watch.tick()
        delay = await self.scheduler.advance()
        if self.should_stop():
            self.puller.stop()
        awaits_results = self.scheduler.awaits_results()
        if self.puller.is_ready() and not awaits_results:
            self.pull()
        self.results.flush(expects_pull=self.puller.carries_acks(), is_awaited=awaits_results)
        timer = asyncio.get_running_loop().call_later(min(delay, STOP_POLL), self.changed.set)
        await self.changed.wait()
        timer.cancel()

    def should_stop(self) -> bool:
        return self.stopping.is_set() or (self.stop is not None and self.stop.is_set())

    def fail(self, error: BaseException) -> None:
        self.fatal = self.fatal or error
        self.stopping.set()

    def should_retry(self, error: WeirError, action: str) -> bool:
        """Stops the consumer if a retry would not help."""
        if is_retryable(error, has_succeeded=self.puller.has_succeeded) or error.reason in TRANSIENT_REASONS:
            self.log.warn("Could not %s %s: %s", action, self.subscription, error)
            return True
        self.fail(error)
        return False

    def pull(self) -> None:
        """Asks for as many deliveries as there is room for, if any."""
        acks = self.results.ready_acks() if self.puller.carries_acks() else []
        demand = self.scheduler.demand(sum(lease in self.results.unreported for lease in acks))
        if demand is None or (not acks and self.should_delay_long_poll()):
            return
        request = PullDeliveriesRequest(
            subscription=self.subscription, max_count=demand.max_count, prefetch_count=demand.prefetch_count
        )
        request.consumer, request.client = self.presence.name, self.presence.client
        request.consumer_version = self.presence.version
        request.accepts_runs, request.max_run_length = demand.max_run_length > 0, demand.max_run_length
        self.puller.start(request, acks)

    def should_delay_long_poll(self) -> bool:
        """Otherwise each event of an ordered key would take three calls: a long poll, an acknowledgement and a pull."""
        would_wait = not self.puller.is_more_due
        return would_wait and self.scheduler.expects_result() and not may_delay(self.scheduler.tasks[State.RUNNING])

    def receive(self, leases: list[Lease]) -> None:
        self.scheduler.add(leases, is_more_due=self.puller.is_more_due or self.puller.is_rate_limited)
