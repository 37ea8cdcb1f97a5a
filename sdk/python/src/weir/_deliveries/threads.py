"""The threads in which blocking code runs."""

import asyncio
import contextvars
import queue
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial

# Gets a call's result, or else its error.
type Settle = Callable[[object, BaseException | None], object]


class DaemonThreads:
    """A pool that grows on demand. Python could not exit while a thread of a ThreadPoolExecutor hangs."""

    def __init__(self) -> None:
        # gevent can replace this class after the import.
        self.calls: queue.SimpleQueue[tuple[Callable[[], object], Settle] | None] = queue.SimpleQueue()
        self.idle: list[None] = []
        """An item for each idle thread. A list needs no lock, so it is much cheaper than a semaphore."""

    def submit(self, function: Callable[[], object]) -> Future[object]:
        """Raises a RuntimeError if no thread can be started."""

        def settle(result: object, error: BaseException | None) -> None:
            if error is None:
                future.set_result(result)
            else:
                future.set_exception(error)

        future = Future[object]()
        future.set_running_or_notify_cancel()
        self.enqueue(function, settle)
        return future

    def run(self, function: Callable[..., object], *arguments: object) -> Awaitable[object]:
        """Like asyncio.to_thread. It runs several times for each event, so it avoids the locks of `submit`'s future."""

        def settle(result: object, error: BaseException | None) -> None:
            # An abandoned handler can outlive the event loop.
            with suppress(RuntimeError):
                loop.call_soon_threadsafe(lambda: None if future.cancelled() else future.set_result((result, error)))

        async def outcome() -> object:
            result, error = await future
            if isinstance(error, StopIteration):
                # A coroutine cannot raise this error.
                raise RuntimeError("The handler raised StopIteration.") from error
            if error is not None:
                raise error
            return result

        loop = asyncio.get_running_loop()
        future = loop.create_future()
        self.enqueue(partial(contextvars.copy_context().run, function, *arguments), settle)
        return outcome()

    def close(self) -> None:
        """Each thread ends when its call has."""
        self.calls.put(None)

    def enqueue(self, function: Callable[[], object], settle: Settle) -> None:
        try:
            self.idle.pop()
        except IndexError:
            self.add_thread()
        self.calls.put((function, settle))

    def add_thread(self) -> None:
        threading.Thread(target=self.work, name="weir-consume", daemon=True).start()

    def work(self) -> None:
        for function, settle in iter(self.calls.get, None):
            try:
                finish = partial(settle, function(), None)
            except BaseException as error:  # noqa: BLE001
                finish = partial(settle, None, error)
            # First, or the next call would start another thread, with its own connection to the user's database.
            self.idle.append(None)
            finish()
        self.close()
