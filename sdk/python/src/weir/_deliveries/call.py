"""One call of the application's handler, in the inbox's transaction if there is one."""

import asyncio
import inspect
import math
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from opentelemetry.trace import INVALID_SPAN

from .._event import Event, to_event
from .._gevent import uses_gevent
from .._inbox.adapters import follows_failure
from .._inbox.base_transaction import BaseTransaction
from .._inbox.errors import CANNOT_BE_MARKED, InboxError, MarkedWithoutWork, sqlstate_of
from .._inbox.own_marks import SHARED_CONNECTION, OwnMarks
from .callbacks import Callbacks
from .django_connections import is_refused_in_event_loop, with_working_pools
from .handler import (
    OUTCOMES,
    AsyncDelivery,
    AsyncInboxDelivery,
    BaseDelivery,
    Delivery,
    InboxDelivery,
    PostponeDelivery,
    handler_of,
    postpones_whole_batch,
)
from .returned import Returned, is_fatal
from .task import Task
from .tracing import within
from .verdicts import CallResult, Verdicts

# The error for rolling back, when there is nothing to report but the events that have failed by name.
ROLL_BACK = RuntimeError("Some events of the batch have failed.")
NOT_WANTED = "The consumer was stopped, or the delivery withdrawn, while the inbox waited for the database."
SILENT_ROLLBACK = (
    "The handler caught an SQL error inside atomic(), so the transaction rolled back, and nothing was committed. "
    "Catch such an error only around a nested atomic()."
)
DJANGO_UNDER_GEVENT = (
    "Django refuses all queries while an event loop runs in a process that gevent has patched. "
    "Use Client with ordinary functions instead of AsyncClient, or consume in a process without gevent."
)
SPLIT_WARNING = (
    "A batch from %s failed, and is split, so some of its work may be repeated. "
    "To fail one event of a batch, call fail(error) on its delivery, or handle each event with consume."
)


class Handling(NamedTuple):
    """What the calls of a consumer share."""

    subscription: str
    handlers: Mapping[str, Callable[..., object]]
    takes_batches: bool
    create_transaction: Callable[[], BaseTransaction] | None
    callbacks: Callbacks


class Call:
    def __init__(self, handling: Handling, tasks: list[Task]) -> None:
        self.handling, self.callbacks, self.tasks = handling, handling.callbacks, tasks
        self.leases, self.began, self.has_ended = [task.lease for task in tasks], time.monotonic(), False
        self.is_interrupted = False
        self.deliveries: dict[Task, BaseDelivery[Any]] = {}
        self.failed: dict[Task, BaseException] = {}
        self.transaction = handling.create_transaction() if handling.create_transaction else None
        self.own_marks: OwnMarks | None = None

    def timed_since(self) -> float:
        """When the time for `max_lease` began. The wait for a permit of the inbox does not count."""
        if self.transaction is None:
            return self.began
        return math.inf if self.transaction.is_queued else max(self.began, self.transaction.wait_ended)

    async def run(self) -> CallResult:
        """It raises only if it is cancelled."""
        spans, error = self.callbacks.spans, None
        spans.start(*self.leases)
        try:
            with within(spans.context_of(*self.leases)):
                result = await self.call()
            error = result.error or (result.failed.get(self.tasks[0]) if len(self.tasks) == 1 else None)
            return result
        finally:
            self.has_ended = True
            spans.end(self.leases[0], error)

    async def call(self) -> CallResult:
        try:
            events = [to_event(lease.pulled.event) for lease in self.leases]
            handler = handler_of(self.handling.handlers, events[0])
        except (ValueError, TypeError) as unreadable:
            return CallResult({}, "raised", unreadable)
        if (transaction := self.transaction) is None:
            result = self.interpret(await self.handle(handler, self.tasks, events))
            is_blameless = self.own_marks is not None and self.own_marks.could_not_mark(result.error)
            return result._replace(rest="not_called") if is_blameless else result

        async def work(positions: list[int]) -> BaseException | None:
            return await self.handle(handler, [self.tasks[at] for at in positions], [events[at] for at in positions])

        # Another consumer may get the event of a lease that has ended, and would wait for this transaction's mark.
        for lease in self.leases:
            lease.on_end = transaction.abort
            if lease.end_reason is not None:
                transaction.abort(lease.end_reason)
        error = await transaction.run(events, work)
        if transaction.is_queued:
            return CallResult({}, "released")
        if transaction.is_database_at_fault:
            return CallResult({}, "not_called", error)
        if error is not None and not self.deliveries and sqlstate_of(error.__cause__) not in CANNOT_BE_MARKED:
            return CallResult({}, "not_called", error)
        return self.interpret(error)

    def end_unwanted_wait(self, *, is_stopping: bool) -> None:
        """The wait for a connection can be long, and a stop or a pause also holds for a call that is still in it."""
        if self.transaction is None or self.transaction.id is not None:
            return
        if is_stopping or any(lease.is_unwanted for lease in self.leases):
            self.transaction.abort(RuntimeError(NOT_WANTED))

    async def handle(
        self, handler: Callable[..., object], tasks: list[Task], events: list[Event]
    ) -> BaseException | None:
        """Returns what the handler raises, or what counts as that."""
        for task in tasks:
            task.lease.was_handled = True
        deliveries = [self.delivery_of(task, event) for task, event in zip(tasks, events, strict=True)]
        arguments: list[object] = [events[0], deliveries[0]]
        if self.handling.takes_batches:
            # The handler may change its lists.
            arguments = [[*events], [*deliveries], *([self.transaction.tx] if self.transaction else [])]
        returned = Returned(self.callbacks.threads, is_async=self.callbacks.is_async)
        marks, error, failure = OwnMarks(events, self.transaction.name if self.transaction else None), None, None
        self.own_marks, call = marks, self.transaction.call_handler if self.transaction else with_working_pools
        try:
            with marks.watching():
                if inspect.iscoroutinefunction(handler):
                    returned.add(await handler(*arguments))
                else:
                    await self.callbacks.in_thread(call, lambda: returned.add(handler(*arguments)))
                await returned.wait()
        except BaseException as raised:
            # A handler also raises CancelledError if something that it awaits is cancelled, which is only a failure.
            if isinstance(raised, asyncio.CancelledError) and (own := asyncio.current_task()) and own.cancelling():
                raise
            error = raised
        else:
            error = failure = returned.error()
        self.collect_failures()
        if marks.marks:
            await self.judge_own_marks(marks, tasks, failure, was_raised=returned.has_raised)
        if marks.sharing and error is None:
            return TypeError(SHARED_CONNECTION)
        return self.implied_error() if error is None else error

    def implied_error(self) -> BaseException | None:
        """Why a call must not succeed, although its handler has returned."""
        for task, delivery in self.deliveries.items():
            # The handler may have stopped early.
            if delivery._is_watched and task.lease.end_reason is not None:
                return task.lease.end_reason
        return ROLL_BACK if self.transaction and self.failed else None

    def collect_failures(self) -> None:
        """After this, `fail` has no effect, because the inbox may commit."""
        for task, delivery in self.deliveries.items():
            if delivery._on_late_failure is None:
                # First, so that a `fail` in another thread is either seen here or logged.
                delivery._on_late_failure = self.log_late_failure
                if delivery.failure is not None:
                    self.failed[task] = delivery.failure

    def delivery_of(self, task: Task, event: Event) -> BaseDelivery[Any]:
        is_async, transaction = self.callbacks.is_async, self.transaction
        kinds: Any = (InboxDelivery, AsyncInboxDelivery) if transaction else (Delivery, AsyncDelivery)
        delivery = self.deliveries[task] = kinds[is_async](
            task.name, task.lease.pulled.attempt, task.lease.lost, is_last_attempt=task.lease.pulled.last_attempt
        )
        if transaction:
            delivery._tx = transaction.tx
            delivery._record = partial(transaction.record_async if is_async else transaction.record, event)
        return delivery  # type: ignore[no-any-return]

    async def judge_own_marks(
        self, marks: OwnMarks, tasks: Sequence[Task], returned: BaseException | None, *, was_raised: bool
    ) -> None:
        """Keeps a handler with a transaction of its own from skipping work, because of marks that came too early."""
        for at in marks.rolled_back:
            self.failed.setdefault(tasks[at], InboxError("NOT_COMMITTED", SILENT_ROLLBACK))
        failed = {task: at for at, task in enumerate(tasks) if task in self.failed}
        unacknowledged, is_postponed = dict(failed), any(map(postpones_whole_batch, self.failed.values()))
        for at, task in enumerate(tasks):
            if is_postponed or task.previous in unacknowledged:
                unacknowledged[task] = at
        has_returned = returned is not None and marks.may_hide_commit(returned, was_raised=was_raised)
        mistakes = await marks.find_without_work(
            failed.values(), unacknowledged.values(), self.callbacks.threads, has_returned=has_returned
        )
        for at, mistake in mistakes.items():
            self.failed[tasks[at]] = MarkedWithoutWork(mistake, self.failed.get(tasks[at], returned))

    def interpret(self, error: BaseException | None) -> CallResult:
        """Ends the call, and handles the errors that say something about other events than their own."""
        self.collect_failures()
        if error is not None and is_fatal(error):
            self.callbacks.fail(error)
        if self.callbacks.is_async and uses_gevent() and is_refused_in_event_loop(error):
            self.callbacks.fail(RuntimeError(DJANGO_UNDER_GEVENT))
        if isinstance(error, MarkedWithoutWork):
            return CallResult(dict.fromkeys(self.deliveries, error), "rolled_back")
        failed = dict[Task, BaseException]()
        for task, failure in self.failed.items():
            # After one statement has failed, PostgreSQL refuses those of the later events too. So does the gate, if an
            # ORM or the handler has rolled back.
            gate = self.transaction.gate if self.transaction and len(self.tasks) > 1 else None
            is_echo = gate and (follows_failure(failure) or failure is gate.rollback_error)
            if not (is_echo or postpones_whole_batch(failure)):
                failed[task] = failure
            elif not postpones_whole_batch(error):
                error = failure
        if error is None or error is ROLL_BACK:
            return CallResult(failed, "succeeded" if error is None else "rolled_back")
        return CallResult(failed, "raised", error)

    def log_late_failure(self, name: str, error: BaseException) -> None:
        self.callbacks.log.error(
            "fail was called for %s after its handler had ended, and has no effect.", name, error=error
        )

    def abandon(self, reason: BaseException) -> None:
        """Reports that the consumer no longer waits for the handler."""
        self.callbacks.spans.end(self.leases[0], reason)
        for lease in self.leases:
            lease.lose(reason)
            self.callbacks.notify(reason, lease)

    def interrupt(self) -> None:
        """Ends the call at `stop_timeout`, through no fault of the handler. Its leases are kept for the release."""
        self.is_interrupted = True
        reason = TimeoutError("The handler did not finish within stop_timeout, and is abandoned.")
        self.callbacks.spans.end(self.leases[0], reason)
        for lease in self.leases:
            lease.abort(reason)
            self.callbacks.notify(reason, lease, "The consumer stopped while it was handling %s")

    def after_handler(self, callback: Callable[[], None]) -> None:
        """With the inbox, a call can end while its handler still hangs."""
        if self.transaction is None or (handling := self.transaction.handling) is None or handling.done():
            callback()
        else:
            handling.add_done_callback(lambda _: callback())

    def report(self, result: CallResult, verdicts: Verdicts) -> None:
        """Passes the errors behind the verdicts to the application."""
        # The end of a lease has been reported already.
        known = {id(lease.end_reason) for lease in self.leases}
        for task, error in verdicts.fail.items():
            if not isinstance(error, PostponeDelivery) and id(error) not in known:
                self.callbacks.notify(error, task.lease)
        if result.error is not None and id(result.error) not in known:
            if verdicts.back_off:
                self.callbacks.notify(result.error, self.leases[0])
            # No delivery has failed yet, so this is not for `on_error`. But only large batches may cause the error.
            elif verdicts.retry and not isinstance(result.error, OUTCOMES):
                self.callbacks.log.warn_once(SPLIT_WARNING, self.handling.subscription, error=result.error, per=60)
        for part in verdicts.retry:
            for task in part:
                task.lease.span, task.lease.on_end = INVALID_SPAN, None
