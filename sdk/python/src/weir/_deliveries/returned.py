"""Waits for all the work in a handler's result, and finds the failures that it shows."""

import asyncio
import inspect
from collections import deque
from collections.abc import Awaitable, Iterable, Iterator, Set, ValuesView
from concurrent.futures import Future
from typing import Any

from .._libraries import classes
from .handler import OUTCOMES, postpones_whole_batch
from .threads import DaemonThreads

# The iterators of these modules, such as generators and `map`, do their work when they are read. Others, such as
# cursors and files, only hold data.
LAZY_MODULES = ("builtins", "itertools", "multiprocessing.pool")
BATCH_ITEM_FAILURES = (
    "The handler returned batchItemFailures, which counts as raising. "
    "To fail one event of a batch, call fail(error) on its delivery."
)


class CannotRunError(TypeError):
    """Every other event would fail in the same way, so this stops the consumer."""


class Returned:
    """It never says which event has failed, because a handler may have filtered or sorted its events."""

    def __init__(self, threads: DaemonThreads, *, is_async: bool) -> None:
        self.threads, self.is_async = threads, is_async
        self.errors: list[BaseException] = []
        self.has_raised = False
        """Whether some of the handler's code has raised one of the errors, as opposed to returning it."""
        self.awaitables: list[Awaitable[object]] = []
        self.futures: list[Future[object]] = []
        # It keeps the values alive, so that their ids are not used again.
        self.seen: dict[int, object] = {}

    def add(self, value: object) -> None:
        """Call it where the handler ran, because reading a lazy result runs more of the handler's code."""
        if value is None or id(value) in self.seen:
            return
        if isinstance(value, BaseException):
            self.errors.append(value)
        elif isinstance(value, dict):
            if isinstance(failures := value.get("batchItemFailures"), list | tuple) and failures:
                self.errors.append(RuntimeError(BATCH_ITEM_FAILURES))
        elif isinstance(value, list | tuple | Set | ValuesView | deque) or is_lazy(value):
            self.seen[id(value)] = value
            self.add_all(value)  # type: ignore[arg-type]
        elif isinstance(value, Future):
            self.seen[id(value)] = value
            self.futures.append(value)
        elif inspect.isawaitable(value) and self.is_async:
            self.seen[id(value)] = value
            self.awaitables.append(value)
        elif inspect.isasyncgen(value):
            self.errors.append(CannotRunError("The handler returned an async generator, so its work was not done."))
        elif inspect.isawaitable(value):
            self.errors.append(CannotRunError("The handler returned a coroutine, which only AsyncClient can run."))

    def add_all(self, values: Iterable[object]) -> None:
        try:
            for value in values:
                self.add(value)
        except ordinary_errors() as error:
            self.add_raised(error)

    def add_raised(self, error: BaseException) -> None:
        self.has_raised = True
        self.errors.append(error)

    def add_results(self, futures: Iterable[Future[Any] | asyncio.Future[Any]]) -> None:
        for future in futures:
            try:
                self.add(future.result())
            except BaseException as error:  # noqa: BLE001
                self.add_raised(error)

    async def wait(self) -> None:
        """Runs the coroutines concurrently. The result of each can add more to wait for."""
        while self.awaitables or self.futures:
            if self.awaitables:
                tasks, self.awaitables = [asyncio.ensure_future(each) for each in self.awaitables], []
                await asyncio.gather(*tasks, return_exceptions=True)
                self.add_results(tasks)
            else:
                futures, self.futures = self.futures, []
                await self.threads.run(self.add_results, futures)

    def error(self) -> BaseException | None:
        """The error that the call counts as having raised."""
        return min(self.errors, key=precedence, default=None)


def is_lazy(value: object) -> bool:
    return isinstance(value, Iterator) and type(value).__module__ in LAZY_MODULES


def precedence(error: BaseException) -> tuple[bool, bool, bool]:
    """A rate limit may explain the other errors. An ordinary error leaves work, which an outcome could drop."""
    return not is_fatal(error), not postpones_whole_batch(error), isinstance(error, OUTCOMES)


def is_fatal(error: BaseException) -> bool:
    """Whether it stops the consumer, as SystemExit does. A CancelledError is from something that a handler awaited."""
    if isinstance(error, BaseExceptionGroup) and not isinstance(error, Exception):
        return any(map(is_fatal, error.exceptions))
    return isinstance(error, CannotRunError) or not isinstance(error, (*ordinary_errors(), asyncio.CancelledError))


def ordinary_errors() -> tuple[type[BaseException], ...]:
    """What to catch around the application's code. gevent's Timeout is no Exception, but means only a failure."""
    return Exception, *classes("gevent.timeout", "Timeout")
