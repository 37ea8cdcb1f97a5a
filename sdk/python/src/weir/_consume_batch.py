"""Decides which deliveries share a call of the handler. The rules are those of sdk/deliveries/batcher.ts.

A batch that fails is split in half, and each half is a batch again. So a delivery fails only if its handler failed on
it alone, and n deliveries take fewer than 2n calls. All durations are in seconds.
"""

import asyncio
import inspect
import math
import time
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import takewhile
from weakref import WeakKeyDictionary

from ._callbacks import log
from ._consume import RELEASE_AFTER, STOP_POLL, Consumer
from ._event import to_event
from ._handler import OUTCOMES, PostponeDelivery, RejectDelivery
from ._leases import Lease
from ._results import MAX_BATCH, RELEASE

MAX_SIZE = 10_000
MAX_WAIT = 3600
# A batch is full once its payloads reach this size, and pulling pauses while as much is waiting.
MAX_BYTES = 16 * 2**20
# If this many events in a row have failed alone, the rest will probably fail too, and halving would double the calls.
OUTAGE_FAILURES = 3
# It is short because a long series of bad events looks like an outage, and good ones wait behind it.
MAX_PAUSE = 0.05
# Further abandoned handlers keep their slots.
MAX_ABANDONED_BATCHES = 10
SPLIT_LOG_INTERVAL = 60


@dataclass(kw_only=True)
class BatchConsumer(Consumer):
    """One call of `consume_batch`."""

    max_size: int
    max_wait: float

    def __post_init__(self) -> None:
        super().__post_init__()
        if type(self.max_size) is not int or not 1 <= self.max_size <= MAX_SIZE:
            raise ValueError(f"max_size must be an integer from 1 to {MAX_SIZE}, not {self.max_size!r}.")
        if not (isinstance(self.max_wait, int | float) and 0 <= self.max_wait <= MAX_WAIT):
            raise ValueError(f"max_wait must be a number of seconds from 0 to {MAX_WAIT}, not {self.max_wait!r}.")
        # The batch that is being put together. Its leases are still in `waiting`.
        self.batch: dict[Lease, None] = {}
        # For each lease of a batch that failed, the first ack id of its half.
        self.halves = WeakKeyDictionary[Lease, str]()
        self.failures_in_row, self.paused_until, self.logged = 0, 0.0, -math.inf
        # It is 1 in an outage, and then doubles with each success.
        self.size = self.max_size
        # When each lease arrived or was last rechecked. It is infinite during a recheck, so that a slow answer does
        # not get the lease released.
        self.checked = WeakKeyDictionary[Lease, float]()
        self.is_rechecking = False

    def receive(self, leases: list[Lease]) -> None:
        self.checked.update((each, each.pull.received) for each in leases)
        super().receive(leases)

    def is_fresh(self, lease: Lease) -> bool:
        return time.monotonic() < self.checked[lease] + RELEASE_AFTER

    def batch_size(self) -> int:
        return self.size

    def run_length(self, ahead: int) -> int:
        return min(self.batch_size() + ahead, MAX_BATCH)

    def pull(self) -> None:
        if bytes_of(self.waiting) < MAX_BYTES:
            super().pull()

    def has_room(self) -> bool:
        return super().has_room() and time.monotonic() >= self.paused_until and not self.is_rechecking

    def may_replace_abandoned(self) -> bool:
        # The leases of a batch began at the same time, and only the first has a slot.
        replaced = {each.began for each in self.abandoned} - {each.began for each in self.in_slots}
        return len(replaced) < MAX_ABANDONED_BATCHES

    def should_release(self, lease: Lease, waited: float) -> bool:
        # A half that was released would come back in a full batch, so the search for the bad event might never end.
        # An isolated delivery makes the partial batch begin, and would be released each time if that is slow.
        if lease in self.halves or lease.pulled.isolated:
            return self.should_stop()
        return super().should_release(lease, 0 if self.is_fresh(lease) else waited - self.max_wait)

    def may_follow(self, previous: Lease, lease: Lease) -> bool:
        return previous.has_succeeded or (previous in self.batch and lease.pulled.name not in self.running)

    def admit(self, lease: Lease) -> bool:
        if lease.pulled.isolated:
            return bool(self.fresh_part([lease])) and super().admit(lease)
        if self.halves.get(lease) == self.halves.get(next(iter(self.batch), lease)):
            self.batch[lease] = None
        return False

    async def dispatch_all(self) -> None:
        if self.failures_in_row >= OUTAGE_FAILURES:
            self.hold_few()
        while True:
            self.collect()
            if not (self.batch and self.has_room()):
                return
            if (remaining := self.time_to_wait()) > 0:
                self.wake_in(remaining)
                return
            self.batch = dict.fromkeys(self.fresh_part(list(self.batch)))
            if not self.batch:
                return
            self.waiting = deque(each for each in self.waiting if each not in self.batch)
            self.begin(list(self.batch))
            # The handler begins now, so the next one is held back if it blocks the event loop.
            await asyncio.sleep(0)

    def hold_few(self) -> None:
        """Keeps one lease for each slot. If only one group's events fail, Weir's turns then bring others forward."""
        self.ahead, kept = 0, deque[Lease]()
        for lease in self.waiting:
            if len(kept) < self.slots or lease.pulled.isolated or not self.puller.accepts_acks:
                kept.append(lease)
            else:
                self.results.add(lease, RELEASE)
        self.waiting = kept

    def fresh_part(self, batch: list[Lease]) -> list[Lease]:
        """Returns the leases that may begin. If none may, it asks Weir whether they were erased or cancelled."""
        # Those that arrived during a slow recheck are left for the next batch, or this one might never begin.
        if not (fresh := list(takewhile(self.is_fresh, batch))):
            self.is_rechecking = True
            self.checked.update(dict.fromkeys(batch, math.inf))
            self.tasks.create_task(self.recheck(batch))
        return fresh

    async def recheck(self, batch: list[Lease]) -> None:
        for start in range(0, len(batch), MAX_BATCH):
            part = batch[start : start + MAX_BATCH]
            if await self.leases.extend(max(each.pull.seconds for each in part), part, is_recheck=True) is None:
                for lease in part:
                    lease.lose()
        self.checked.update(dict.fromkeys(batch, time.monotonic()))
        self.is_rechecking = False
        self.changed.set()

    def collect(self) -> None:
        """Puts the next batch together, and gives up the leases that cannot begin any more."""
        self.batch, size, kept = {}, 0, list[Lease]()
        while self.waiting and len(self.batch) < self.batch_size() and size < MAX_BYTES:
            if not self.dispatch(lease := self.waiting.popleft()):
                kept.append(lease)
                if lease in self.batch:
                    size += bytes_of([lease])
                elif not self.has_room():
                    break
        self.waiting.extendleft(reversed(kept))

    def time_to_wait(self) -> float:
        first = next(iter(self.batch))
        is_full = len(self.waiting) >= self.batch_size() or bytes_of(self.batch) >= MAX_BYTES
        if is_full or first in self.halves or self.should_stop() or self.is_isolating():
            return 0
        waited = time.monotonic() - first.pull.received
        # Once nothing more is due, the time in Weir's queue counts too. An ordered key or an in-flight limit
        # can hold a backlog back until this batch is acknowledged, and every batch would then wait in vain.
        is_more_due = self.puller.is_more_due or self.puller.is_rate_limited
        if not is_more_due and (event := first.pulled.event) is not None and event.receive_time is not None:
            waited = max(waited, time.time() - event.receive_time.to_datetime().timestamp())
        return self.max_wait - waited

    def wake_in(self, delay: float) -> None:
        if delay < STOP_POLL:
            asyncio.get_running_loop().call_later(delay, self.changed.set)

    async def call_handler(self, batch: list[Lease]) -> object:
        events = [to_event(each.pulled.event) for each in batch]
        returned = await self.callbacks.call(self.handler, events, [each.delivery for each in batch])
        # A handler of single events that is mapped over the batch returns its results in a list.
        if isinstance(returned, list | tuple):
            return next((each for each in returned if isinstance(each, OUTCOMES) or inspect.iscoroutine(each)), None)
        return returned

    def finish(self, batch: list[Lease], error: BaseException | None) -> None:
        if error is not None and len(batch) > 1:
            self.split(batch, error)
            return
        if error is not None and not isinstance(error, RejectDelivery | PostponeDelivery):
            pause = min(self.failures_in_row / 1000, MAX_PAUSE)
            self.paused_until = time.monotonic() + pause
            self.wake_in(pause)
        self.failures_in_row = 0 if error is None else self.failures_in_row + 1
        if error is None:
            self.size = min(2 * self.size, self.max_size)
        elif self.failures_in_row >= OUTAGE_FAILURES:
            self.size = 1
        super().finish(batch, error)

    def split(self, batch: list[Lease], error: BaseException) -> None:
        # No delivery has failed yet, so this is not for `on_error`. But an error that only large batches cause must
        # be seen.
        if not isinstance(error, OUTCOMES) and time.monotonic() >= self.logged + SPLIT_LOG_INTERVAL:
            self.logged, name = time.monotonic(), self.subscription
            log.warning("A batch of %d events from %s failed, and is split.", len(batch), name, exc_info=error)
        self.free_slot(batch[0])
        # Releasing an abandoned batch would record no attempt, so it could time out again without end.
        if self.abandoned.isdisjoint(batch):
            middle = math.ceil(len(batch) / 2)
            for index, lease in enumerate(batch):
                self.halves[lease] = batch[0 if index < middle else middle].pulled.ack_id
            self.put_back(batch)


def bytes_of(leases: Iterable[Lease]) -> int:
    return sum(each.pulled.event.data_size for each in leases if each.pulled.event is not None)
