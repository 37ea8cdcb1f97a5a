"""Shares a pool's connections fairly between consumers. Each may have its own thread and event loop."""

import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from weakref import WeakValueDictionary

# With fewer permits, reserving one would leave a busy consumer a single handler.
MIN_LIMIT_TO_RESERVE = 3


class Permits:
    """A fair semaphore.

    A freed permit goes to the waiting consumer that holds the fewest. The last permit is reserved for the consumers
    that hold none, so that one slow consumer cannot hold up a quick one.
    """

    def __init__(self, pool: object, limit: int) -> None:
        self.pool, self.limit, self.lock = pool, limit, threading.Lock()
        self.consumers: set[object] = set()
        # The consumer of each request. Those that wait are in the order of their arrival.
        self.waiting, self.granted = dict[Future[None], object](), dict[Future[None], object]()

    @contextmanager
    def shared_with(self, consumer: object) -> Iterator[None]:
        """Counts the consumer as running."""
        with self.lock:
            self.consumers.add(consumer)
        try:
            yield
        finally:
            with self.lock:
                self.consumers.remove(consumer)
                self.grant()

    @contextmanager
    def request(self, consumer: object) -> Iterator[Future[None]]:
        """The future is done once the permit is granted. The end of the block frees the permit, or ends the wait."""
        request = Future[None]()
        request.set_running_or_notify_cancel()
        with self.lock:
            self.waiting[request] = consumer
            self.grant()
        try:
            yield request
        finally:
            with self.lock:
                self.waiting.pop(request, None)
                self.granted.pop(request, None)
                self.grant()

    def grant(self) -> None:
        while self.waiting and (free := self.limit - len(self.granted)) > 0:
            held = Counter(self.granted.values())
            request, consumer = min(self.waiting.items(), key=lambda each: held[each[1]])
            if free == 1 and self.limit >= MIN_LIMIT_TO_RESERVE and held[consumer] and self.consumers - held.keys():
                return
            self.granted[request] = self.waiting.pop(request)
            request.set_result(None)


# By the id of the pool, because not every pool can be a weak key. Each value keeps its pool's id in use.
shared = WeakValueDictionary[int, Permits]()


def permits_of(pool: object, limit: int) -> Permits:
    """The same for all inboxes on a pool."""
    return shared.setdefault(id(pool), Permits(pool, limit))
