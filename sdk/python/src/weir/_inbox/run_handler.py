"""Runs a handler in a unit test, with a consumer's own rules for its result, but without Weir or a database."""

import asyncio
import math
import threading
from collections.abc import Callable, Iterable, Sequence
from contextvars import copy_context
from functools import partial
from typing import Any, NamedTuple, cast

from .._admission import as_received, rejection_of
from .._deliveries.call import Call, Handling
from .._deliveries.callbacks import Callbacks
from .._deliveries.handler import AsyncInboxDelivery, Handlers, InboxDelivery, handlers_by_type
from .._deliveries.leases import Lease, Pull, Term
from .._deliveries.task import Task
from .._deliveries.threads import DaemonThreads
from .._deliveries.tracing import ProcessSpans
from .._deliveries.verdicts import judge
from .._event import Event
from .._gevent import run_event_loop
from .._log import Log
from .._new_event import NewEvent, to_message, with_id_and_time
from ..gen.io.cloudevents.v1.cloudevents_pb import CloudEvent
from ..gen.weir.v1.delivery_pb import PulledDelivery
from .base_transaction import BaseTransaction, Work

SUBSCRIPTION = "subscriptions/test"


class HandlerRun(NamedTuple):
    """The result of running a handler in a test."""

    recorded: list[Event]
    """The events that the handler's successful calls passed to `delivery.record`, as a consumer would get them."""
    failures: dict[int, BaseException]
    """The error of each event that ultimately failed, by the event's index in the batch."""


def run_handler(
    handler: Handlers[InboxDelivery[Any]], event: NewEvent | Event, *, tx: object = None, is_last_attempt: bool = False
) -> HandlerRun:
    """Runs a handler of `consume`, or a dictionary of handlers, with the delivery of the option `inbox`.

    It raises the error that the handler raises, or a failure that the handler returns. No event is skipped as a
    duplicate. `tx` is a connection or session that you roll back, or a test double. The handler runs in the calling
    thread, so it shares the transaction of Django's TestCase.

    `tx` becomes `delivery.tx` unchanged, and is not flushed, committed or checked. So a caught SQL error, a rollback or
    a missing `await` on `tx` passes here, although it fails in a consumer.
    """
    return without_failure(run_blocking(handler, [event], tx, is_last_attempt, takes_batches=False))


async def run_handler_async(
    handler: Handlers[AsyncInboxDelivery[Any]],
    event: NewEvent | Event,
    *,
    tx: object = None,
    is_last_attempt: bool = False,
) -> HandlerRun:
    """Like `run_handler`, for a handler of `AsyncClient`."""
    return without_failure(await run(handler, [event], tx, is_last_attempt, takes_batches=False, is_async=True))


def run_batch_handler(
    handler: Callable[[list[Event], list[InboxDelivery[Any]], Any], object],
    events: Iterable[NewEvent | Event],
    *,
    tx: object = None,
    is_last_attempt: bool = False,
) -> HandlerRun:
    """Like `run_handler`, for a handler of `consume_batch`, but it returns the failures.

    As in a consumer, the handler is called again after a failure. Changes that the handler makes through `tx` are not
    rolled back.
    """
    return run_blocking(handler, events, tx, is_last_attempt, takes_batches=True)


async def run_batch_handler_async(
    handler: Callable[[list[Event], list[AsyncInboxDelivery[Any]], Any], object],
    events: Iterable[NewEvent | Event],
    *,
    tx: object = None,
    is_last_attempt: bool = False,
) -> HandlerRun:
    """Like `run_batch_handler`, for a handler of `AsyncClient`."""
    return await run(handler, events, tx, is_last_attempt, takes_batches=True, is_async=True)


class TestTransaction(BaseTransaction):
    def __init__(self, tx: object, committed: list[Event]) -> None:
        super().__init__("test")
        self.id, self.tx, self.committed, self.written = "test", tx, committed, list[Event]()

    def write(self, event: CloudEvent) -> str:
        self.written.append(as_received(event))
        return self.written[-1].name

    async def write_async(self, event: CloudEvent) -> str:
        return self.write(event)

    async def run(self, events: Sequence[Event], work: Work) -> BaseException | None:
        error = await work(list(range(len(events))))
        self.gate.close()
        if (error := self.gate.failure if error is None else error) is None:
            self.committed += self.written
        return error


def run_blocking(
    handler: object, events: Iterable[NewEvent | Event], tx: object, is_last_attempt: bool, *, takes_batches: bool
) -> HandlerRun:
    """Runs the event loop in another thread, because Django refuses queries in a thread that has one."""
    caller, other = CallingThread(), DaemonThreads()
    running = run(
        handler, list(events), tx, is_last_attempt, takes_batches=takes_batches, is_async=False, threads=caller
    )
    result = other.submit(partial(copy_context().run, run_event_loop, running))
    other.close()
    result.add_done_callback(lambda _: caller.close())
    caller.work()
    return cast(HandlerRun, result.result())


class CallingThread(DaemonThreads):
    """Makes all calls in the thread that calls `work`."""

    def add_thread(self) -> None:
        pass


async def run(
    handler: object,
    events: Iterable[NewEvent | Event],
    tx: object,
    is_last_attempt: bool,
    *,
    takes_batches: bool,
    is_async: bool,
    threads: DaemonThreads | None = None,
) -> HandlerRun:
    handlers = handlers_by_type(handler, takes_batches, has_inbox=True, is_async=is_async)
    tasks = [to_task(event, number, is_last_attempt, is_async=is_async) for number, event in enumerate(events, 1)]
    recorded, failed, threads = list[Event](), dict[Task, BaseException](), threads or DaemonThreads()
    callbacks = Callbacks(None, is_async, 1, threads, ProcessSpans(), Log(None), fail=lambda _: None)
    handling = Handling(SUBSCRIPTION, handlers, takes_batches, lambda: TestTransaction(tx, recorded), callbacks)
    batches = [tasks] if tasks else []
    try:
        for batch in batches:
            verdicts = judge(batch, await Call(handling, batch).run(), was_abandoned=False)
            failed |= verdicts.fail
            batches += map(list, verdicts.retry)
    finally:
        threads.close()
    return HandlerRun(recorded, {at: failed[task] for at, task in enumerate(tasks) if task in failed})


def to_task(event: NewEvent | Event, number: int, is_last_attempt: bool, *, is_async: bool) -> Task:
    """Raises for an event that `publish` would reject."""
    if not isinstance(event, Event):
        if rejection := rejection_of(message := to_message(with_id_and_time(event))):
            raise rejection
        event = as_received(message)
    pulled = PulledDelivery(
        name=f"{SUBSCRIPTION}/deliveries/{number}", attempt=1, last_attempt=is_last_attempt, event=event.message
    )
    pull = Pull(math.inf, received=0, may_prefetch=False, may_delay_acks=False)
    return Task(Lease(pulled, asyncio.Event() if is_async else threading.Event(), pull, Term(0, math.inf, 0)), None)


def without_failure(result: HandlerRun) -> HandlerRun:
    if result.failures:
        raise result.failures[0]
    return result
