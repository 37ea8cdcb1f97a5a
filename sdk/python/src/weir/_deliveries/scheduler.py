"""Keeps a consumer's tasks by state, and carries out two decisions that are made elsewhere.

next_step.py says what to do with the tasks that have not begun, and verdicts.py what a call's result means for its own.
"""

import asyncio
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Literal, NamedTuple

from . import next_step as decision
from .batch_size import BatchSizer
from .call import Call
from .callbacks import Callbacks, start
from .django_connections import SharedThread
from .leases import MAX_BATCH, Lease, Leases
from .next_step import MAX_BATCH_BYTES, Snapshot, Step, next_step
from .results import ACK, BACK_OFF, RELEASE, Result, Results, release_at_expiry, result_of
from .task import State, Task
from .verdicts import Verdicts, judge, judge_interrupted

# A consumer prefetches what its handlers can finish in this time.
PREFETCH_TIME = 0.2
# After the event loop was blocked, new handlers wait for this long at most until Weir has the results so far.
CATCH_UP = 1
# A handler is quick if it usually takes less than this.
QUICK_HANDLER = 0.02
# How long a slot rests after its handler could not be called. The next call would probably meet the same trouble.
NOT_CALLED_PAUSE = 1
# Pulling pauses while this many results have not reached Weir.
MAX_UNSENT = 2 * MAX_BATCH
# Further abandoned handlers keep their slots, so that they cannot fill the memory.
MAX_ABANDONED = 100
MAX_ABANDONED_BATCHES = 10
BLOCKED_WARNING = (
    "A delivery of %s is given back without an attempt, because the handler of its earlier attempt has not returned. "
    "Give the handler's calls a timeout, or end it when delivery.lease_lost is set."
)


class Demand(NamedTuple):
    """How many deliveries to pull."""

    max_count: int
    prefetch_count: int
    max_run_length: int
    """How many of them may have the same order key, or 0 for no runs."""


@dataclass(kw_only=True)
class Scheduler:
    """Runs a consumer's tasks, and knows how many more it should pull."""

    slots: int
    prefetch: Literal["none", "deliveries", "runs"]
    max_size: int
    max_wait: float
    max_lease: float
    create_call: Callable[[list[Task]], Call]
    leases: Leases
    callbacks: Callbacks
    changed: asyncio.Event
    """Set whenever `advance` may have something to do."""

    def __post_init__(self) -> None:
        self.results = Results(self.leases.calls, self.leases, self.on_reported, self.callbacks.notify)
        self.sizer, self.is_batching = BatchSizer(self.max_size), self.max_size > 1
        self.tasks: dict[State, dict[Lease, Task]] = {state: {} for state in State if state != State.ENDED}
        self.in_handler: set[str] = set()
        # The calls that have a slot, and those that have lost it although their handlers have not returned.
        self.calls, self.abandoned = set[Call](), set[Call]()
        # The user's code runs outside the consumer's task group, which would wait for it.
        self.runs: set[asyncio.Task[None]] = set()
        self.reported = asyncio.Event()
        self.django_thread = SharedThread(is_used=self.callbacks.is_async)
        # What holds up pulls and new calls. Each ends when its time is up, or earlier.
        self.isolated: Task | None = None
        self.isolated_until, self.catch_up_until = 0.0, 0.0
        # What the consumer has learnt so far, which decides how much it pulls.
        self.mean_duration, self.last_began, self.ahead, self.seen_blocked = 0.0, 0.0, 0, 0.0
        self.is_more_due, self.last_pulled = True, list[Task]()
        self.is_closed = False

    def add(self, leases: list[Lease], *, is_more_due: bool) -> None:
        """Takes the leases of a pull, which may be none."""
        added: list[Task] = []
        for lease in leases:
            added.append(task := Task(lease, added[-1] if added and lease.pulled.continues_run else None))
            self.tasks[State.WAITING][lease] = task
            if task.is_isolated:
                self.isolated, self.isolated_until = task, task.received + 2 * decision.ISOLATION_WAIT
        self.is_more_due, self.last_pulled = is_more_due, added or self.last_pulled
        self.changed.set()

    def move(self, tasks: Iterable[Task], state: State) -> None:
        for task in tasks:
            if task.state != State.ENDED:
                del self.tasks[task.state][task.lease]
            task.state = state
            if state != State.ENDED:
                self.tasks[state][task.lease] = task
            if task is self.isolated and state in (State.ENDED, State.BLOCKED):
                self.isolated_until = 0

    def put_back(self, tasks: list[Task]) -> None:
        """Makes tasks wait again, ahead of those that came after them."""
        if tasks:
            self.move(tasks, State.WAITING)
            self.tasks[State.WAITING] = {task.lease: task for task in tasks} | self.tasks[State.WAITING]
            self.changed.set()

    def count(self, *states: State) -> int:
        return sum(len(self.tasks[state]) for state in states)

    def free_slots(self) -> int:
        limit = MAX_ABANDONED_BATCHES if self.is_batching else MAX_ABANDONED
        return self.slots - len(self.calls) - max(0, len(self.abandoned) - limit)

    def is_isolating(self) -> bool:
        return time.monotonic() < self.isolated_until

    def is_catching_up(self) -> bool:
        """Whether new handlers must wait after the event loop was blocked, so that results can be sent."""
        if (blocked := self.leases.watch.blocked()) > self.seen_blocked:
            self.seen_blocked, self.catch_up_until = blocked, time.monotonic() + CATCH_UP
        if not self.tasks[State.REPORTING]:
            self.catch_up_until = 0
        return time.monotonic() < self.catch_up_until

    def awaits_results(self) -> bool:
        """Whether pulling must pause, and results be sent at once."""
        is_held = self.is_catching_up() or self.is_isolating()
        return is_held or self.leases.calls.should_stop() or self.count(State.REPORTING) >= MAX_UNSENT

    def expects_result(self) -> bool:
        """Whether a quick handler has just begun."""
        is_quick = max(self.mean_duration, time.monotonic() - self.last_began) < QUICK_HANDLER
        return is_quick and bool(self.tasks[State.RUNNING])

    def is_idle(self, grace: float) -> bool:
        """Whether nothing is left but handlers that were abandoned at least `grace` ago."""
        since = time.monotonic() - self.max_lease - grace
        is_busy = any(tasks for state, tasks in self.tasks.items() if state != State.ABANDONED)
        return not is_busy and not any(call.timed_since() > since and not call.has_ended for call in self.abandoned)

    def snapshot(self) -> Snapshot:
        return Snapshot(
            now=time.monotonic(),
            date=time.time(),
            waiting=self.tasks[State.WAITING].values(),
            blocked=self.tasks[State.BLOCKED].values(),
            in_handler=self.in_handler,
            busy_count=self.count(State.RUNNING, State.REPORTING),
            slots=self.slots,
            may_begin=not self.is_catching_up() and self.free_slots() > 0 and not self.tasks[State.CHECKING],
            is_stopping=self.leases.calls.should_stop(),
            is_isolating=self.is_isolating(),
            is_more_due=self.is_more_due,
            is_batching=self.is_batching,
            batch_size=self.sizer.size,
            batch_wait=self.max_wait if self.is_batching else 0,
            is_failing=self.sizer.is_failing,
        )

    async def advance(self) -> float:
        """Takes every step that is due, and returns how long a partial batch still waits."""
        now = time.monotonic()
        for call in [*self.calls]:
            if now >= call.timed_since() + self.max_lease:
                self.abandon(call)
            elif now >= call.began + decision.MAX_WAIT:
                call.end_unwanted_wait(is_stopping=self.leases.calls.should_stop())
        while (step := next_step(self.snapshot())).kind != "wait":
            self.take(step)
            if step.kind == "begin" and self.callbacks.is_async:
                # The handler begins now, so the next one is held back if it blocks the event loop.
                await asyncio.sleep(0)
        return step.delay

    def take(self, step: Step) -> None:
        match step.kind:
            case "begin":
                self.begin(step.tasks)
            case "recheck":
                self.move(step.tasks, State.CHECKING)
                self.leases.calls.tasks.create_task(self.recheck(step.tasks))
            case "release":
                self.ahead = 0
                for task in step.tasks:
                    if task.lease.term.has_run_out():
                        self.leases.report_loss(task.lease)
                self.report(step.tasks, RELEASE)
            case "block":
                self.move(step.tasks, State.BLOCKED)
            case "back_off":
                self.callbacks.log.warn_once(BLOCKED_WARNING, self.leases.calls.subscription, per=60)
                self.report(step.tasks, BACK_OFF)

    async def recheck(self, batch: list[Task]) -> None:
        await self.leases.recheck([task.lease for task in batch])
        for task in batch:
            task.checked = time.monotonic()
        self.put_back(batch)

    def begin(self, batch: list[Task]) -> None:
        self.calls.add(call := self.create_call(batch))
        self.last_began = call.began
        self.move(batch, State.RUNNING)
        self.in_handler.update(task.name for task in batch)
        if batch[0].is_isolated:
            self.isolated, self.isolated_until = batch[0], call.began + decision.ISOLATION_WAIT
        self.django_thread.before_call()
        start(self.run(call), self.runs)

    async def run(self, call: Call) -> None:
        try:
            if (verdicts := await self.verdicts_of(call)) is None:
                return
            pause = NOT_CALLED_PAUSE if verdicts.back_off else self.sizer.record(call.tasks, verdicts)
            # Failures keep their slot until they are reported, because each may need a call of its own.
            for task in verdicts.fail:
                while task.state == State.REPORTING:
                    await self.reported.wait()
            if pause > 0:
                await asyncio.sleep(pause)
            self.adjust_prefetch(call)
        finally:
            self.calls.discard(call)
            self.abandoned.add(call)
            call.after_handler(lambda: self.abandoned.discard(call))
            self.changed.set()

    async def verdicts_of(self, call: Call) -> Verdicts | None:
        """Calls the handler, and acts on the result. Returns None if there is none."""
        batch = call.tasks
        try:
            if self.is_given_back(call):
                return None
            # Another task may have blocked the event loop since the decision.
            if batch[0].state == State.RUNNING and not all(
                each.is_held() and each.is_confirmed() for each in call.leases
            ):
                self.put_back(batch)
                return None
            with self.django_thread.during_call():
                result = await call.run()
        except BaseException:
            for task in batch:
                task.lease.lose()
            if not self.is_given_back(call):
                self.move(batch, State.ENDED)
            raise
        finally:
            self.in_handler.difference_update(task.name for task in batch)
            self.put_back([task for task in self.tasks[State.BLOCKED].values() if task.name not in self.in_handler])
        if self.is_closed or self.is_given_back(call):
            return None
        if call.is_interrupted:
            verdicts = judge_interrupted(batch, result)
        else:
            verdicts = judge(batch, result, was_abandoned=batch[0].state == State.ABANDONED)
        call.report(result, verdicts)
        self.carry_out(verdicts)
        return verdicts

    def carry_out(self, verdicts: Verdicts) -> None:
        for task in verdicts.ack:
            task.has_succeeded = task.lease.end_reason is None
        self.report(verdicts.ack, ACK)
        for task, error in verdicts.fail.items():
            self.report([task], result_of(error))
        self.report(verdicts.release, RELEASE)
        self.report(verdicts.back_off, BACK_OFF)
        self.move(verdicts.expire, State.ENDED)
        for part in verdicts.retry:
            for task in part:
                task.part = part[0]
        self.put_back([task for part in verdicts.retry for task in part])
        self.changed.set()

    def report(self, tasks: Sequence[Task], result: Result) -> None:
        self.move(tasks, State.REPORTING)
        for task in tasks:
            self.results.add(task.lease, result)

    def on_reported(self, lease: Lease) -> None:
        self.move([self.tasks[State.REPORTING][lease]], State.ENDED)
        self.changed.set()
        self.reported.set()
        self.reported.clear()

    def abandon(self, call: Call) -> None:
        if not (call.has_ended or call.is_interrupted):
            self.calls.remove(call)
            self.abandoned.add(call)
            self.move(call.tasks, State.ABANDONED)
            call.abandon(TimeoutError("The handler did not finish within max_lease, and is abandoned."))

    def interrupt(self, *, awaits_transactions: bool) -> None:
        """Gives deliveries back without an attempt, once `stop_timeout` has passed. It can be called repeatedly."""
        self.report([*self.tasks[State.WAITING].values()], RELEASE)
        for call in [each for each in self.calls if not each.has_ended]:
            if not call.is_interrupted:
                call.interrupt()
            if call.transaction is not None and awaits_transactions:
                continue
            self.calls.remove(call)
            # The handler may still be working, so another consumer must not get its events at once.
            for task in call.tasks:
                self.report([task], release_at_expiry(task.lease))

    def is_given_back(self, call: Call) -> bool:
        return call.is_interrupted and call not in self.calls

    def adjust_prefetch(self, call: Call) -> None:
        """It starts at 0 and grows by one for each handled delivery, which about doubles it with each pull.

        So a consumer that crashes soon after its start costs few deliveries an attempt.
        """
        first, size, duration = call.tasks[0], self.sizer.size, max(time.monotonic() - call.began, 1e-6)
        self.mean_duration = 0.9 * (self.mean_duration or duration) + 0.1 * duration
        if not first.is_isolated:
            limit = min(self.slots * self.per_handler() * size, max(MAX_BATCH, size))
            may_prefetch = self.prefetch != "none" and first.lease.pull.may_prefetch
            # Less than a batch would become a small batch, and a failing group's releases would keep it from growing.
            self.ahead = min(max(self.ahead + len(call.tasks), size), limit) if may_prefetch else 0

    def per_handler(self) -> int:
        return min(int(PREFETCH_TIME / self.mean_duration), MAX_BATCH)

    def demand(self, ack_count: int) -> Demand | None:
        """None if nothing should be pulled now. `ack_count` is how many acknowledgements the pull would carry."""
        size, ahead, waiting = self.sizer.size, self.ahead, self.tasks[State.WAITING].values()
        unsent = max(0, self.count(State.REPORTING) - ack_count) if self.prefetch == "none" else 0
        free = self.free_slots() * size - self.count(State.WAITING, State.CHECKING) - unsent
        if self.is_batching and sum(task.size for task in waiting) >= MAX_BATCH_BYTES:
            return None
        # More would only be released again. One at a time is enough for Weir's turns to bring another group forward.
        if self.last_pulled and all(map(self.sizer.is_failing, self.last_pulled)):
            free, ahead = min(free, self.free_slots() - sum(map(self.sizer.is_failing, waiting))), 0
        if free + ahead / 2 <= 0:
            return None
        count, run_length = min(max(free, 1), MAX_BATCH), 0
        if self.prefetch == "runs":
            run_length = min(size + ahead, MAX_BATCH) if self.is_batching else ahead and self.per_handler()
        return Demand(count, min(free + ahead, MAX_BATCH) - count, run_length)
