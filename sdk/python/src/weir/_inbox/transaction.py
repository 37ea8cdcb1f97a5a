"""Runs one call of a handler in a transaction that marks its events. All durations are in seconds."""

import asyncio
import json
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from .._deliveries.handler import OUTCOMES
from .._deliveries.returned import is_fatal
from .._deliveries.threads import DaemonThreads
from .._event import Event
from .._log import Log
from .._new_event import NewEvent
from ..gen.io.cloudevents.v1.cloudevents_pb import CloudEvent
from .errors import IN_FAILED_TRANSACTION, InboxError, MarkedWithoutWork, Reason, sqlstate_of
from .guard import Gate, InboxConnection
from .inbox import BaseInbox
from .pools import query_blocking
from .statements import MARK_WAIT_MS, begin_statement, effect_of, record_statement, status_statement

CONNECTION_WAIT = 10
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
CAUGHT_ERROR = (
    "The transaction was rolled back, because one of its statements failed and the handler went on. "
    "Catch an SQL error only around a savepoint, which tx.transaction() makes."
)
OWN_ROLLBACK = "The handler rolled back the inbox's transaction. Raise an error instead, or return to commit."
OWN_COMMIT = (
    "A handler committed the transaction of the inbox %s itself, so what it did afterwards is not part of it. "
    "Remove its COMMIT."
)
LOST_WORK = (
    "Some work for %s, or for another event of its batch, came after the commit, and was not done. "
    "To handle the event again, delete its row from weir.handled, and then recover it."
)

Work = Callable[[list[int]], Coroutine[None, None, BaseException | None]]
"""Calls the handler with the events at these positions, and returns its error."""


class BaseTransaction(ABC):
    """What a call needs of a transaction. weir.testing has one without a database."""

    def __init__(self, name: str) -> None:
        self.name, self.gate = name, Gate(name)
        self.id: str | None = None
        """It is set once the events are marked."""
        self.tx: Any = None
        self.handling: asyncio.Task[BaseException | None] | None = None
        self.failure = asyncio.get_running_loop().create_future()
        """Its result is the first reason to roll back."""

    def fail(self, error: BaseException) -> None:
        """Stops waiting for the handler, and rolls back, unless the commit has begun."""
        self.gate.is_open = False
        if not self.failure.done():
            self.failure.set_result(error)

    @abstractmethod
    async def run(self, events: Sequence[Event], work: Work) -> BaseException | None:
        """Runs `work` unless all events are repeats. Returns None only if the transaction has committed."""

    @abstractmethod
    def write(self, event: CloudEvent) -> str: ...
    @abstractmethod
    async def write_async(self, event: CloudEvent) -> str: ...

    def record(self, cause: Event, event: NewEvent) -> str:
        with self.recording():
            return self.write(effect_of(cause, event))

    def record_async(self, cause: Event, event: NewEvent) -> Coroutine[Any, Any, str]:
        async def record() -> str:
            with self.recording():
                return await self.write_async(effect_of(cause, event))

        return self.gate.track(record())

    @contextmanager
    def recording(self) -> Iterator[None]:
        """The handler's other work must not commit without its event, even if it catches the error."""
        self.gate.check()
        try:
            yield
        except BaseException as error:
            self.gate.failure = self.gate.failure or error
            raise


class Transaction(BaseTransaction):
    def __init__(self, inbox: BaseInbox, max_lease: float, threads: DaemonThreads, log: Log) -> None:
        super().__init__(inbox.name)
        self.loan, self.timeout, self.log = inbox.lender.kind(inbox.lender, threads), max_lease + TIMEOUT_MARGIN, log
        self.is_checked = False
        """Whether the handler is known to have left the transaction open."""

    def write(self, event: CloudEvent) -> str:
        return query_blocking(self.tx, record_statement(event))

    async def write_async(self, event: CloudEvent) -> str:
        return await self.loan.query(record_statement(event), self.tx)

    async def run(self, events: Sequence[Event], work: Work) -> BaseException | None:
        transacting = asyncio.create_task(self.transact(events, work))
        try:
            await asyncio.wait([transacting, self.failure], return_when=asyncio.FIRST_COMPLETED)
            if not transacting.done() and self.loan.connection is not None:
                await asyncio.wait([transacting], timeout=ROLLBACK_WAIT)
        finally:
            is_clean = transacting.done() and not transacting.cancelled() and transacting.exception() is None
            self.gate.is_open = False
            # First, or the driver would wait for a statement that it had failed to cancel.
            await self.loan.give_back(is_clean=is_clean)
            transacting.cancel()
            transacting.add_done_callback(lambda task: task.cancelled() or task.exception())
        return transacting.result() if is_clean else self.failure.result()

    async def transact(self, events: Sequence[Event], work: Work) -> BaseException | None:
        """Raises if the connection cannot be used again."""
        try:
            await self.mark_and_handle(events, work)
            with self.time_limit(REPLY_WAIT, "CONNECTION_LOST", NO_COMMIT):
                if self.id is not None and self.handling is not None and not self.failure.done():
                    await self.check_open(self.id)
                if self.gate.failure is not None:
                    self.fail(self.gate.failure)
                if not self.failure.done():
                    self.gate.on_lost_work = lambda late: self.log.error(LOST_WORK, events[0].name, error=late)
                    await self.loan.end("commit")
                    return None
        except Exception as error:  # noqa: BLE001
            self.fail(self.explain(error))
        return await self.roll_back(self.failure.result())

    @contextmanager
    def time_limit(self, seconds: float, reason: Reason, message: str) -> Iterator[None]:
        """Unlike asyncio.timeout, it does not rely on a cancellation, after which psycopg waits for the database."""
        timer = asyncio.get_running_loop().call_later(seconds, self.fail, InboxError(reason, message))
        try:
            yield
        finally:
            timer.cancel()

    def explain(self, error: BaseException) -> BaseException:
        """Names the database if the connection has closed. asyncpg says only that it was released to the pool."""
        is_explained = isinstance(error, (InboxError, *OUTCOMES)) or is_fatal(error)
        if is_explained or self.loan.connection is None or not self.loan.is_closed():
            return error
        lost = InboxError("CONNECTION_LOST", CONNECTION_LOST)
        lost.__cause__ = error
        return lost

    async def mark_and_handle(self, events: Sequence[Event], work: Work) -> None:
        with explained_begin():
            with self.time_limit(CONNECTION_WAIT, "CONNECTION_TIMEOUT", NO_CONNECTION):
                await self.loan.borrow(CONNECTION_WAIT + TIMEOUT_MARGIN)
            with self.time_limit(REPLY_WAIT, "DATABASE_ERROR", NO_BEGIN):
                await self.loan.begin()
                begun = json.loads(await self.loan.query(begin_statement(self.name, events, self.timeout)))
        if self.failure.done():
            return
        self.id, self.tx = begun["transactionId"], InboxConnection(self.loan.connection, self.gate)
        if not begun["positions"]:
            return
        self.handling = asyncio.create_task(work(begun["positions"]))
        await asyncio.wait([self.handling, self.failure], return_when=asyncio.FIRST_COMPLETED)
        self.gate.close()
        if self.failure.done():
            return
        error = asyncio.CancelledError() if self.handling.cancelled() else self.handling.result()
        if (error := self.gate.failure if error is None else error) is not None:
            self.fail(self.explain(error))

    async def check_open(self, transaction_id: str) -> None:
        """After an SQL error, even one that the handler has caught, COMMIT would roll back and report success."""
        try:
            status = await self.loan.query(status_statement(transaction_id))
        except Exception as error:
            if sqlstate_of(error) == IN_FAILED_TRANSACTION:
                raise InboxError("NOT_COMMITTED", CAUGHT_ERROR) from error
            raise
        self.is_checked = status == "open"
        if status == "committed":
            self.log.warn_once(OWN_COMMIT, self.name)
        elif status != "open":
            raise InboxError("NOT_COMMITTED", OWN_ROLLBACK)

    async def roll_back(self, error: BaseException) -> BaseException:
        if self.handling is not None and self.loan.is_async and self.handling.cancel():
            await asyncio.wait([self.handling], timeout=ROLLBACK_WAIT / 2)
        # A call of asyncpg can have several steps, and a step after the rollback would commit by itself.
        for ended in [*self.gate.running]:
            await ended.wait()
        if self.loan.connection is not None:
            await self.loan.end("rollback")
        if self.id is None or self.is_checked:
            return error
        # This comes after the rollback, because PostgreSQL would refuse it after an SQL error.
        status = await self.loan.query(status_statement(self.id))
        await self.loan.end("rollback")
        mistake = "the handler committed the inbox's transaction itself, and then failed. Remove its COMMIT."
        return MarkedWithoutWork(mistake, error) if status == "committed" else error


@contextmanager
def explained_begin() -> Iterator[None]:
    try:
        yield
    except TimeoutError as error:
        message = "The pool's attempt to reach the database timed out. Check the database and the network."
        raise InboxError("CONNECTION_TIMEOUT", message) from error
    except Exception as error:
        message = "The inbox could not begin its database transaction, so the handler was not called."
        match sqlstate_of(error):
            case "55P03":
                message = (
                    f"Another transaction is handling the same event, and did not end within {MARK_WAIT_MS / 1000:g} s."
                )
                raise InboxError(
                    "EVENT_LOCKED", f"{message} If this goes on, look for a consumer that hangs."
                ) from error
            case "3F000" | "42883":
                message += " Run `weir outbox install` on this database."
            case "42501":
                message += " Grant its role usage on the schema weir, and execute on the function weir.mark_handled."
        raise InboxError("DATABASE_ERROR", message) from error
