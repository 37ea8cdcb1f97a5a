"""Runs one call of a handler in a transaction that marks its events. All durations are in seconds.

                                     ┌──── only duplicates ────────────────┐
                                     │                                     ▼
    waiting ──▶ connecting ◀──▶ marking ──▶ handling ──▶ checking ──▶ committing

    waiting      for a permit of the connection limit, unless one is free
    connecting   The adapter takes a connection from the pool. If that turns out to be closed, it takes another.
    marking      One statement sets the timeouts and inserts the inbox rows.
    handling     The handler runs, and may use `tx` and `record`. Then the adapter flushes what it has left in memory.
    checking     One statement asks whether the transaction is still open.
    committing   The adapter sends COMMIT. The handler's callbacks run afterwards, without the permit.

`fail` can come in any phase. The transaction then stays in that phase and rolls back, or closes its connection if the
rollback takes too long. Once it has an id, it asks the database whether it has committed nevertheless: the handler may
have sent its own COMMIT, and in "committing" the outcome is unknown.
"""

import asyncio
import json
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from contextvars import copy_context
from typing import Any, NamedTuple

from .._deliveries.django_connections import like_a_request
from .._deliveries.handler import OUTCOMES
from .._deliveries.returned import is_fatal, ordinary_errors
from .._deliveries.threads import DaemonThreads
from .._event import Event
from .._log import Log
from ..gen.io.cloudevents.v1.cloudevents_pb import CloudEvent
from .base_transaction import BaseTransaction, Work
from .errors import (
    READ_ONLY,
    CallbackFailed,
    InboxError,
    MarkedWithoutWork,
    Reason,
    rolled_back_by_handler,
    sqlstate_of,
)
from .explanations import explained_begin, explained_caught_error
from .inbox import BaseInbox
from .statements import (
    END_IF_READ_ONLY,
    Statement,
    begin_statement,
    cancel_statement,
    record_statement,
    status_statement,
)

# After this long, a delivery is released, so that a less busy process can have it.
PERMIT_WAIT = 10
CONNECTION_WAIT = 10
# How many closed connections a call skips, if the pool has no limit or a higher one.
MAX_CLOSED_CONNECTIONS = 100
# The longest wait for the inbox's statements before the handler, and again for its statements after the handler.
REPLY_WAIT = 20
# A rollback waits behind the handler's statements. After this long, those are cancelled.
ROLLBACK_WAIT = 1
# The database's timeouts are this much longer than `max_lease`, so that a process that still runs reports the cause.
TIMEOUT_MARGIN = 5

NO_CONNECTION = (
    f"The inbox got no database connection within {CONNECTION_WAIT} s. "
    "Check the database and the pool's connection timeout, enlarge the pool, or lower the concurrency."
)
NO_REPLY = f"The database did not answer within {REPLY_WAIT} s %s. Check the database and the network."
NO_BEGIN = NO_REPLY % "when the inbox tried to begin, so the handler was not called"
NO_COMMIT = NO_REPLY % "when the inbox tried to commit. If the work was committed, the retry will skip it"
CONNECTION_LOST = "The database connection failed during the transaction. The cause or PostgreSQL's log says why."
SERVER_CHANGED = (
    "The database went down, became read-only or moved to another server during the transaction. "
    "The event will be delivered again, which uses no attempt."
)
FAILED_AFTER_COMMIT = "the handler committed the inbox's transaction itself, and then failed. Remove its COMMIT."
OWN_COMMIT = (
    "A handler committed the transaction of the inbox %s itself, so what it did afterwards is not part of it. "
    "Remove its COMMIT."
)
LOST_WORK = (
    "A query or a record for %s, or for another event of its batch, came after the commit, and was not run. "
    "The handler's earlier work was committed, so running the handler again would repeat it. Do only the missing work."
)
CALLBACK_FAILED = "A callback or listener failed after the commit of %s, or of another event of its batch."


class InboxUser(NamedTuple):
    """What the transactions of one consumer share."""

    inbox: BaseInbox
    subscription_id: str
    key: object
    """Identifies the consumer to the pool's permits."""
    max_lease: float
    threads: DaemonThreads
    log: Log
    should_stop: Callable[[], bool]


class Transaction(BaseTransaction):
    def __init__(self, user: InboxUser) -> None:
        super().__init__(user.inbox.name)
        self.user, self.lender, self.log = user, user.inbox.lender, user.log
        self.loan = self.handlers_loan = self.lender.kind(self.lender, user.threads)
        """The latest loan, and the one behind `tx`. An abandoned handler may outlive its own."""
        self.has_handler_committed = False

    def has_sent_commit(self) -> bool:
        """Whether a transaction that turns out to have committed did so through the inbox, with all of its work."""
        return self.phase == "committing" and not self.has_handler_committed

    def call_handler(self, handler: Callable[[], object]) -> object:
        try:
            return self.handlers_loan.call_handler(handler)
        finally:
            self.handlers_loan.handlers_context = copy_context()

    def write(self, event: CloudEvent) -> str:
        return self.handlers_loan.query_blocking(record_statement(event), self.tx)

    async def write_async(self, event: CloudEvent) -> str:
        return await self.handlers_loan.query(record_statement(event), self.tx)

    async def run(self, events: Sequence[Event], work: Work) -> BaseException | None:
        with self.lender.permits.request(self.user.key) as permit:
            if not permit.done():
                self.phase = "waiting"
                await first_of(asyncio.wrap_future(permit), self.failure, timeout=PERMIT_WAIT)
                if not permit.done() or self.failure.done() or self.user.should_stop():
                    return RuntimeError("The inbox did not begin its transaction.")
                self.phase, self.wait_ended = "connecting", time.monotonic()
            error = await self.run_with_permit(events, work)
        if error is None and self.loan.callbacks:
            in_context, name = self.loan.in_handlers_context, events[0].name
            calling = asyncio.ensure_future(self.user.threads.run(in_context, like_a_request, self.run_callbacks, name))
            await first_of(calling, self.aborted)
            if calling.done() and isinstance(failure := calling.exception() or calling.result(), BaseException):
                return CallbackFailed(failure)
        return error

    def run_callbacks(self, event_name: str) -> BaseException | None:
        """Returns the first error that fails the delivery, and logs the others. No retry follows, so all must run."""
        first = None
        for callback, is_robust in self.loan.callbacks:
            try:
                callback()
            except ordinary_errors() as error:
                if is_robust or first is not None or self.aborted.done():
                    self.log.error(CALLBACK_FAILED, event_name, error=error)
                else:
                    first = error
        return first

    async def run_with_permit(self, events: Sequence[Event], work: Work) -> BaseException | None:
        transacting = asyncio.create_task(self.transact(events, work))
        try:
            await first_of(transacting, self.failure)
            if not transacting.done() and self.loan.connection is not None:
                await asyncio.wait([transacting], timeout=ROLLBACK_WAIT)
            if has_returned(transacting):
                return transacting.result()
            # A driver may notice the closed connection only in the rollback.
            error: BaseException = self.failure.result() if self.aborted.done() else self.explain(self.failure.result())
        finally:
            self.gate.is_open = False
            await self.give_back(transacting)
        if self.id is None or self.handling is None:
            return error
        if isinstance(error, InboxError) and error.reason == "CONNECTION_LOST":
            return await self.explain_loss(self.id, error)
        if not self.loan.can_cancel():
            await self.ask_elsewhere(cancel_statement(self.id), ROLLBACK_WAIT)
        return error

    async def give_back(self, using: asyncio.Task[Any]) -> None:
        """Ends the loan, and the task that uses it. The connection is kept only if that task has returned."""
        try:
            # First, or the driver would wait for a statement that it had failed to cancel.
            await self.loan.give_back(is_clean=has_returned(using))
        finally:
            using.cancel()
            using.add_done_callback(has_returned)

    async def explain_loss(self, transaction_id: str, lost: InboxError) -> BaseException:
        """A session that ends on a healthy server may be the handler's fault, and must not be retried without limit."""
        status = await self.ask_elsewhere(status_statement(transaction_id), CONNECTION_WAIT, self.aborted)
        if status == "committed" and not self.has_sent_commit():
            return MarkedWithoutWork(FAILED_AFTER_COMMIT, lost)
        if status in ("committed", "aborted"):
            return lost
        self.is_database_at_fault = True
        changed = InboxError("DATABASE_ERROR", SERVER_CHANGED)
        changed.__cause__ = lost.__cause__ or lost
        return changed

    async def ask_elsewhere(self, statement: Statement, timeout: float, *ends: asyncio.Future[Any]) -> str | None:
        """Runs a statement on another connection. Returns None if the database does not answer."""

        async def ask() -> str:
            answer = await self.open(statement)
            await self.loan.end("rollback")
            return answer

        asking = asyncio.create_task(ask())
        try:
            await first_of(asking, *ends, timeout=timeout)
            return asking.result() if has_returned(asking) else None
        finally:
            await self.give_back(asking)

    async def open(self, statement: Statement) -> str:
        """Borrows a connection, and begins a transaction with this statement.

        A pool does not notice that the server has closed its idle connections, so all of them may have to be tried.
        """
        spare_tries = min(self.lender.permits.limit + 1, MAX_CLOSED_CONNECTIONS)
        while True:
            loan = self.loan = self.lender.kind(self.lender, self.user.threads)
            self.enter("connecting")
            with self.time_limit(CONNECTION_WAIT, "CONNECTION_TIMEOUT", NO_CONNECTION):
                await loan.borrow(CONNECTION_WAIT + TIMEOUT_MARGIN)
            self.enter("marking")
            with self.time_limit(REPLY_WAIT, "DATABASE_ERROR", NO_BEGIN):
                try:
                    await loan.begin()
                    return await loan.query(statement)
                except Exception as error:
                    if sqlstate_of(error) == READ_ONLY:
                        await self.discard_read_only()
                    if loan.has_ended or not loan.is_closed() or spare_tries == 0:
                        raise
                    spare_tries -= 1
                    await loan.give_back(is_clean=False)

    async def discard_read_only(self) -> None:
        with suppress(Exception):
            async with asyncio.timeout(ROLLBACK_WAIT):
                await self.loan.end("rollback")
                await self.loan.query((f"select {END_IF_READ_ONLY}", ()))
        await self.loan.give_back(is_clean=False)

    async def transact(self, events: Sequence[Event], work: Work) -> BaseException | None:
        """Raises if the connection cannot be used again."""
        try:
            await self.mark_and_handle(events, work)
            with self.time_limit(REPLY_WAIT, "CONNECTION_LOST", NO_COMMIT):
                if self.id is not None and self.phase == "handling" and not self.failure.done():
                    await self.check_open(self.id)
                if self.gate.failure is not None:
                    self.fail(self.gate.failure)
                if not self.failure.done():
                    self.enter("committing")
                    self.gate.on_lost_work = lambda late: self.log.error(LOST_WORK, events[0].name, error=late)
                    await self.loan.end("commit")
                    return None
        except ordinary_errors() as error:
            self.gate.on_lost_work = None
            self.fail(self.explain(error))
        return await self.roll_back(self.failure.result(), events[0].name)

    @contextmanager
    def time_limit(self, seconds: float, reason: Reason, message: str) -> Iterator[None]:
        """Unlike asyncio.timeout, it does not rely on a cancellation, after which a driver may wait for an answer."""
        timer = asyncio.get_running_loop().call_later(seconds, self.fail, InboxError(reason, message))
        try:
            yield
        finally:
            timer.cancel()

    def explain(self, error: BaseException) -> BaseException:
        """Names the database if the connection has closed. A driver's own error may not say so."""
        is_explained = isinstance(error, (InboxError, *OUTCOMES)) or is_fatal(error)
        if is_explained or self.loan.connection is None or not self.loan.is_closed():
            return error
        lost = InboxError("CONNECTION_LOST", CONNECTION_LOST)
        lost.__cause__ = error
        return lost

    async def mark_and_handle(self, events: Sequence[Event], work: Work) -> None:
        with explained_begin():
            subscriptions = [self.user.subscription_id, *self.user.inbox.replaces]
            statement = begin_statement(self.name, subscriptions, events, self.user.max_lease + TIMEOUT_MARGIN)
            begun = json.loads(await self.open(statement))
        if self.failure.done():
            return
        self.id = begun["transactionId"]
        if not begun["positions"]:
            return
        self.enter("handling")
        self.handlers_loan = self.gate.loan = self.loan
        self.gate.status_statement = status_statement(begun["transactionId"])
        self.tx = self.loan.for_handler(self.gate)
        self.handling = asyncio.create_task(self.handle(work, begun["positions"]))
        await first_of(self.handling, self.failure)
        self.gate.close()
        if self.failure.done():
            return
        error = asyncio.CancelledError() if self.handling.cancelled() else self.handling.result()
        if (error := self.gate.failure if error is None else error) is not None:
            self.fail(self.explain(error))

    async def handle(self, work: Work, positions: list[int]) -> BaseException | None:
        """The flush counts as the handler's work, so it may take as long as that."""
        error = await work(positions)
        self.gate.close()
        if self.loan.is_async:
            self.loan.handlers_context = copy_context()
        if error is None and self.gate.failure is None and not self.failure.done():
            try:
                with explained_caught_error(self.loan.savepoint):
                    await self.loan.flush()
            except ordinary_errors() as failure:
                return failure
        return error

    async def check_open(self, transaction_id: str) -> None:
        """After an SQL error, even one that the handler has caught, COMMIT would roll back and report success."""
        self.enter("checking")
        with explained_caught_error(self.loan.savepoint):
            status = await self.loan.query(status_statement(transaction_id))
        if status == "committed":
            self.has_handler_committed = True
            self.log.warn_once(OWN_COMMIT, self.name)
        elif status != "open":
            raise rolled_back_by_handler(self.loan.savepoint)

    async def roll_back(self, error: BaseException, event_name: str) -> BaseException | None:
        """Returns the error to report, if any. Raises if the connection must be closed instead."""
        if self.handling is not None and self.loan.is_async and self.handling.cancel():
            await asyncio.wait([self.handling], timeout=ROLLBACK_WAIT / 2)
        if self.handling is not None and not self.handling.done() and not self.loan.can_roll_back_under_handler:
            raise ConnectionAbortedError
        # A call of a driver can have several steps, and a step after the rollback would commit by itself.
        for ended in [*self.gate.running]:
            await ended.wait()
        if self.loan.connection is not None:
            # An ORM would reconnect.
            if self.loan.is_closed():
                raise ConnectionAbortedError
            await self.loan.end("rollback")
        if self.id is None:
            return error
        # This comes after the rollback, because PostgreSQL would refuse it after an SQL error.
        status = await self.loan.query(status_statement(self.id))
        await self.loan.end("rollback")
        if status != "committed":
            return error
        if not self.has_sent_commit():
            return MarkedWithoutWork(FAILED_AFTER_COMMIT, error)
        if self.handling is not None:
            return CallbackFailed(error)
        # All events were duplicates, so the listener had no work to do.
        self.log.error(CALLBACK_FAILED, event_name, error=error)
        return None


async def first_of(*futures: asyncio.Future[Any], timeout: float | None = None) -> None:
    await asyncio.wait(futures, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)


def has_returned(task: asyncio.Future[Any]) -> bool:
    return task.done() and not task.cancelled() and task.exception() is None
