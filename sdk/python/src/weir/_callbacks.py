"""Calls the application's functions for a consumer, and reports errors to `on_error` or the log."""

import asyncio
import inspect
import logging
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from typing import Any

from ._handler import DaemonThreads
from ._leases import Lease
from ._tracing import ProcessSpans, within

log = logging.getLogger("weir")

# Further errors are logged instead.
MAX_ERROR_CALLS = 100


@dataclass
class Callbacks:
    on_error: Callable[[BaseException, Any], object] | None
    is_async: bool
    slots: int
    threads: DaemonThreads
    spans: ProcessSpans
    fail: Callable[[BaseException], None]
    """Stops the consumer with an error."""
    error_tasks: set[asyncio.Task[None]] = field(default_factory=set)
    unlogged_losses: dict[str, list[str]] = field(default_factory=dict)

    def notify(self, error: BaseException, lease: Lease) -> None:
        if not self.start_on_error(error, lease):
            with within(self.spans.context_of(lease)):
                log.error("The handler failed on %s", lease.pulled.name, exc_info=error)

    def notify_loss(self, lease: Lease, message: str) -> None:
        # Hundreds can be lost at once, so those with the same message share a line.
        def log_all() -> None:
            first, *others = self.unlogged_losses.pop(message)
            log.error("Lost the lease of %s. %s", f"{first} and {len(others)} more" if others else first, message)

        if not self.start_on_error(RuntimeError(message), lease):
            if message not in self.unlogged_losses:
                asyncio.get_running_loop().call_soon(log_all)
            self.unlogged_losses.setdefault(message, []).append(lease.pulled.name)

    def start_on_error(self, error: BaseException, lease: Lease) -> bool:
        async def call(on_error: Callable[..., object]) -> None:
            try:
                await self.call(on_error, error, lease.delivery)
            except Exception:
                log.exception("on_error failed on %r of %s", error, lease.pulled.name)

        if self.on_error is None or len(self.error_tasks) >= self.slots + MAX_ERROR_CALLS:
            return False
        with within(self.spans.context_of(lease)):
            start(call(self.on_error), self.error_tasks)
        return True

    async def call(self, function: Callable[..., object], *arguments: object) -> object:
        if inspect.iscoroutinefunction(function):
            return await function(*arguments)
        try:
            running = self.threads.run(function, *arguments)
        except RuntimeError as error:
            # No thread can be started, as when Python is exiting, so every other delivery would fail too.
            self.fail(error)
            raise
        returned = await running
        return await returned if self.is_async and inspect.isawaitable(returned) else returned


def start(coroutine: Coroutine[None, None, None], unfinished: set[asyncio.Task[None]]) -> None:
    unfinished.add(task := asyncio.create_task(coroutine))
    task.add_done_callback(unfinished.discard)
