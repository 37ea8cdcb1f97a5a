"""The threads in which blocking code runs."""

import asyncio
import contextvars
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from queue import SimpleQueue


class DaemonThreads:
    """A pool that grows on demand. Python could not exit while a thread of a ThreadPoolExecutor hangs."""

    def __init__(self) -> None:
        self.calls = SimpleQueue[tuple[Callable[[], object], Future[object]] | None]()
        self.idle = threading.Semaphore(0)

    def submit(self, function: Callable[[], object]) -> Future[object]:
        """Raises a RuntimeError if no thread can be started."""
        if not self.idle.acquire(blocking=False):
            self.add_thread()
        future = Future[object]()
        future.set_running_or_notify_cancel()
        self.calls.put((function, future))
        return future

    def add_thread(self) -> None:
        threading.Thread(target=self.work, name="weir-consume", daemon=True).start()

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
