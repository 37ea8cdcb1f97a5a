"""What the inbox's transaction has in common with that of weir.testing, which has no database."""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Literal

from .._event import Event
from .._new_event import NewEvent
from ..gen.io.cloudevents.v1.cloudevents_pb import CloudEvent
from .guard import Gate
from .statements import effect_of

type Phase = Literal["waiting", "connecting", "marking", "handling", "checking", "committing"]
"""How far a transaction has come. transaction.py draws the phases."""

type Work = Callable[[list[int]], Coroutine[None, None, BaseException | None]]
"""Calls the handler with the events at these positions, and returns its error."""


class BaseTransaction(ABC):
    """What a call of a handler needs of a transaction."""

    def __init__(self, name: str) -> None:
        self.name, self.gate = name, Gate()
        self.phase: Phase = "connecting"
        self.id: str | None = None
        """It is set once the events are marked."""
        self.tx: Any = None
        self.handling: asyncio.Task[BaseException | None] | None = None
        self.failure = asyncio.get_running_loop().create_future()
        """Its result is the first reason to roll back."""
        self.aborted = asyncio.get_running_loop().create_future()
        self.wait_ended = 0.0
        """When it got the permit for which it had to wait, by time.monotonic."""
        self.is_database_at_fault = False
        """Whether the call should use no attempt, although its handler has run."""

    @property
    def is_queued(self) -> bool:
        """Whether it is waiting for a permit, or has ended that wait without a use for one."""
        return self.phase == "waiting"

    def enter(self, phase: Phase) -> None:
        """A transaction that has failed stays in the phase in which it failed."""
        if not self.failure.done():
            self.phase = phase

    def abort(self, reason: BaseException) -> None:
        """Like `fail`, for a consumer that no longer wants to wait for anything."""
        self.fail(reason)
        if not self.aborted.done():
            self.aborted.set_result(None)

    def call_handler(self, handler: Callable[[], object]) -> object:
        """Runs in the thread of a blocking handler."""
        return handler()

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
