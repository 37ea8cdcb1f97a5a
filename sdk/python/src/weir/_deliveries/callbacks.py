"""Calls the application's functions for a consumer, and reports errors to `on_error` or the log."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass, field
from typing import Any

from .._inbox.errors import InboxError
from .._log import Log
from .django_connections import like_a_request
from .handler import AsyncDelivery, Delivery
from .leases import Lease
from .returned import ordinary_errors
from .threads import DaemonThreads
from .tracing import ProcessSpans, within

# Further errors are logged instead.
MAX_ERROR_CALLS = 100


@dataclass
class Callbacks:
    on_error: Callable[[BaseException, Any], object] | None
    is_async: bool
    slots: int
    threads: DaemonThreads
    spans: ProcessSpans
    log: Log
    fail: Callable[[BaseException], None]
    """Stops the consumer with an error."""
    error_tasks: set[asyncio.Task[None]] = field(default_factory=set)
    unlogged_losses: dict[str, list[str]] = field(default_factory=dict)

    def notify(self, error: BaseException, lease: Lease, message: str = "The handler failed on %s") -> None:
        if not self.start_on_error(error, lease):
            if isinstance(error, InboxError):
                message = "The inbox's transaction failed on %s"
            with within(self.spans.context_of(lease)):
                self.log.error(message, lease.pulled.name, error=error)

    def notify_loss(self, lease: Lease, message: str) -> None:
        # Hundreds can be lost at once, so those with the same message share a line.
        def log_all() -> None:
            first, *others = self.unlogged_losses.pop(message)
            self.log.error("Lost the lease of %s. %s", f"{first} and {len(others)} more" if others else first, message)

        if not self.start_on_error(RuntimeError(message), lease):
            if message not in self.unlogged_losses:
                asyncio.get_running_loop().call_soon(log_all)
            self.unlogged_losses.setdefault(message, []).append(lease.pulled.name)

    def start_on_error(self, error: BaseException, lease: Lease) -> bool:
        async def call(on_error: Callable[..., object]) -> None:
            try:
                returned = (
                    on_error(error, delivery)
                    if inspect.iscoroutinefunction(on_error)
                    else await self.in_thread(on_error, error, delivery)
                )
                if self.is_async and inspect.isawaitable(returned):
                    await returned
            except ordinary_errors() as failure:
                self.log.error("on_error failed on %r of %s", error, lease.pulled.name, error=failure)

        if self.on_error is None or len(self.error_tasks) >= self.slots + MAX_ERROR_CALLS:
            return False
        # It is not the handler's own object, so that reading `lease_lost` here does not count as the handler's doing.
        kind: Any = AsyncDelivery if self.is_async else Delivery
        delivery = kind(lease.pulled.name, lease.pulled.attempt, lease.lost, is_last_attempt=lease.pulled.last_attempt)
        with within(self.spans.context_of(lease)):
            start(call(self.on_error), self.error_tasks)
        return True

    def in_thread(self, function: Callable[..., object], *arguments: object) -> Awaitable[object]:
        try:
            return self.threads.run(like_a_request, function, *arguments)
        except RuntimeError as error:
            # No thread can be started, as when Python is exiting, so every other delivery would fail too.
            self.fail(error)
            raise


def start(coroutine: Coroutine[None, None, None], unfinished: set[asyncio.Task[None]]) -> None:
    unfinished.add(task := asyncio.create_task(coroutine))
    task.add_done_callback(unfinished.discard)
