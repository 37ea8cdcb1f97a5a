"""What a handler of `consume` gets and can raise, and how it is called."""

import asyncio
import contextvars
import inspect
import math
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from functools import partial
from queue import SimpleQueue

MAX_RETRY_DELAY = 86400
MAX_POSTPONEMENT = 90 * 86400


@dataclass(frozen=True)
class BaseDelivery:
    name: str
    """The resource name, "subscriptions/{id}/deliveries/{id}". It is the same for every attempt."""
    attempt: int
    """The number of this attempt, from 1."""


@dataclass(frozen=True)
class Delivery(BaseDelivery):
    """The delivery that a handler is working on."""

    lease_lost: threading.Event = field(default_factory=threading.Event, repr=False)
    """Set if the lease has ended or the handler is abandoned. Another consumer may then receive the event."""


@dataclass(frozen=True)
class AsyncDelivery(BaseDelivery):
    """The delivery that a handler of `AsyncClient` is working on."""

    lease_lost: asyncio.Event = field(default_factory=asyncio.Event, repr=False)
    """Set if the lease has ended or the handler is abandoned. Another consumer may then receive the event."""


class RejectDelivery(Exception):  # noqa: N818
    """Raised by a handler to fail its delivery as REJECTED, without a retry. A server of Weir 0.5 retries it."""


class RetryDelivery(Exception):  # noqa: N818
    """Raised by a handler to retry after `delay` seconds instead of the schedule's. It uses an attempt."""

    def __init__(self, message: str, *, delay: float | None = None) -> None:
        if delay is not None and not (isinstance(delay, int | float) and 0 <= delay <= MAX_RETRY_DELAY):
            raise ValueError(f"delay must be a number of seconds from 0 to {MAX_RETRY_DELAY}, not {delay!r}.")
        super().__init__(message)
        self.delay = delay


class PostponeDelivery(Exception):  # noqa: N818
    """Raised by a handler to get the event again at `until`, or after `delay` seconds, within 90 days.

    It uses no attempt, and is neither logged nor a failure. Weir waits for at least a second, and later events of an
    ordered key wait too. If the time is beyond the subscription's maximum age, the delivery expires at once.
    """

    def __init__(self, *, until: datetime | None = None, delay: float | None = None) -> None:
        now = datetime.now(UTC)
        if isinstance(until, datetime) and delay is None:
            if until.utcoffset() is None:
                raise ValueError("until must have a time zone, as in datetime.now(UTC).")
            delay = (until - now).total_seconds()
        elif until is not None or isinstance(delay, bool) or not isinstance(delay, int | float) or math.isnan(delay):
            raise TypeError("PostponeDelivery takes either until with a datetime, or delay with a number of seconds.")
        if delay > MAX_POSTPONEMENT:
            raise ValueError("A delivery can be postponed by at most 90 days.")
        super().__init__("The handler postponed the delivery.")
        self.until = now + timedelta(seconds=max(delay, 0))
        self.delay = max(delay, 0) if until is None else None
        """The delay, if one was given. Weir measures it with its own clock, so `until` is then only an estimate."""


OUTCOMES = (PostponeDelivery, RejectDelivery, RetryDelivery)


def check_callback(name: str, function: Callable[..., object], first_argument: str, *, is_async: bool) -> None:
    """A handler that cannot be called would use up an attempt of every waiting delivery."""
    if not is_async and inspect.iscoroutinefunction(function):
        raise TypeError(f"{name} must be an ordinary function, not async. For an async one, use AsyncClient.")
    try:
        # A decorator may supply some arguments of the function that it wraps.
        inspect.signature(function, follow_wrapped=False).bind(None, None)
    except ValueError:
        pass  # Some built-in functions have no signature.
    except TypeError:
        raise TypeError(f"{name} must be a function with two arguments: {first_argument} and the delivery.") from None


class DaemonThreads:
    """A pool that grows on demand. Python could not exit while a thread of a ThreadPoolExecutor hangs."""

    def __init__(self) -> None:
        self.calls = SimpleQueue[tuple[Callable[[], object], Future[object]] | None]()
        self.idle = threading.Semaphore(0)

    def submit(self, function: Callable[[], object]) -> Future[object]:
        """Raises a RuntimeError if no thread can be started."""
        if not self.idle.acquire(blocking=False):
            threading.Thread(target=self.work, name="weir-consume", daemon=True).start()
        future = Future[object]()
        future.set_running_or_notify_cancel()
        self.calls.put((function, future))
        return future

    def run(self, function: Callable[..., object], *arguments: object) -> Awaitable[object]:
        """Like asyncio.to_thread."""

        def call() -> object:
            try:
                return function(*arguments)
            except StopIteration as error:
                # A future of asyncio cannot hold this error, and would never end.
                raise RuntimeError("The handler raised StopIteration.") from error

        async def outcome(future: Future[object]) -> object:
            # asyncio replaces this error with a copy that lacks its cause.
            with suppress(TimeoutError):
                await asyncio.wrap_future(future)
            return future.result()

        return outcome(self.submit(partial(contextvars.copy_context().run, call)))

    def close(self) -> None:
        """Each thread ends when its call has."""
        self.calls.put(None)

    def work(self) -> None:
        for function, future in iter(self.calls.get, None):
            try:
                settle = partial(future.set_result, function())
            except BaseException as error:  # noqa: BLE001
                settle = partial(future.set_exception, error)
            # First, or the next call would start another thread, with its own connection to the user's database.
            self.idle.release()
            settle()
        self.close()
