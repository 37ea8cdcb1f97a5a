"""Decides what a consumer does next with the tasks that have not begun. Nothing here changes anything."""

import math
from collections.abc import Callable, Collection, Container
from itertools import takewhile
from typing import Literal, NamedTuple

from .task import State, Task

# A task that has not begun after this long is released. If it had to wait, as for its batch, it is rechecked instead.
MAX_WAIT = 0.5
# How long an isolated task waits for the others to finish, and how long it then holds up new ones.
ISOLATION_WAIT = 1
# How long a blocked task waits for the earlier handler, before other consumers get a chance.
BLOCKED_WAIT = 1
# A batch is full once its payloads reach this size, and pulling pauses while as much is waiting.
MAX_BATCH_BYTES = 16 * 2**20


class Snapshot(NamedTuple):
    """What the decision depends on."""

    now: float
    """By time.monotonic."""
    date: float
    """By time.time."""
    waiting: Collection[Task]
    """In the order in which they should begin."""
    blocked: Collection[Task]
    in_handler: Container[str]
    """The names of the deliveries that are running or abandoned."""
    busy_count: int
    """How many tasks are running or reporting."""
    slots: int
    may_begin: bool
    """Whether a slot is free, and nothing holds new calls back."""
    is_stopping: bool
    is_isolating: bool
    """Whether an isolated task is waiting or running."""
    is_more_due: bool
    """Whether the last pull left deliveries that are due, even if they wait for the rate limit."""
    is_batching: bool
    batch_size: int
    """The most tasks in the next call."""
    batch_wait: float
    """How long a batch waits for more tasks."""
    is_failing: Callable[[Task], bool]
    """Whether a task will probably fail, because every call does, or every call with its group."""


class Step(NamedTuple):
    kind: Literal["begin", "recheck", "release", "block", "back_off", "wait"]
    """A recheck asks Weir about a batch, whose events may have been erased or cancelled, or its subscription paused."""
    tasks: list[Task]
    delay: float = 0
    """For "wait", how long a partial batch still waits."""


def next_step(snapshot: Snapshot) -> Step:
    now, is_stopping = snapshot.now, snapshot.is_stopping
    if overdue := [task for task in snapshot.blocked if is_stopping or now - task.received >= BLOCKED_WAIT]:
        return Step("release" if is_stopping else "back_off", overdue)
    released, clashing, alone, batch, is_full = scan(snapshot)
    if released:
        return Step("release", released)
    if clashing:
        return Step("block", clashing)
    remaining = math.inf if not batch else 0 if is_full else remaining_wait(batch[0], snapshot)
    is_batch_next = remaining <= 0 and not (alone and alone[0].received <= batch[0].received)
    if not (tasks := batch if is_batch_next else alone[:1]):
        return Step("wait", [], remaining)
    # Tasks that arrived during a slow recheck are left for the next batch, or this one might never begin.
    fresh = list(takewhile(lambda task: not is_stale(task, now), tasks))
    return Step("begin", fresh) if fresh else Step("recheck", tasks)


class Scan(NamedTuple):
    released: list[Task]
    clashing: list[Task]
    """Those whose deliveries are still in a handler."""
    alone: list[Task]
    """Those that can begin, and need a call of their own."""
    batch: list[Task]
    """Those that can begin together."""
    is_full: bool


def scan(snapshot: Snapshot) -> Scan:
    """Sorts the waiting tasks. It stops early where it can, because it runs after every call, and hundreds may wait."""
    released, batch, clashing, alone = dict[Task, None](), dict[Task, None](), list[Task](), list[Task]()
    size, failing_count, is_full = 0, 0, False
    for task in snapshot.waiting:
        previous = None if task.previous is None or task.previous.has_succeeded else task.previous
        fails = not task.is_isolated and snapshot.is_failing(task)
        failing_count += fails
        # Of those that will probably fail, one for each slot is enough. Weir's turns then bring other groups forward.
        is_surplus = fails and failing_count > snapshot.slots
        follows_failure = previous is not None and (previous in released or has_failed(previous))
        if is_surplus or follows_failure or should_release(task, snapshot):
            released[task] = None
        elif not task.lease.is_confirmed() or (previous is not None and previous not in batch):
            continue
        elif task.name in snapshot.in_handler:
            clashing.append(task)
        elif not snapshot.may_begin:
            break
        elif task.is_isolated or fails:
            if previous is None and (fails or may_begin_isolated(task, snapshot)):
                alone.append(task)
        elif not is_full and task.part is next(iter(batch), task).part:
            batch[task], size = None, size + task.size
            is_full = len(batch) >= snapshot.batch_size or size >= MAX_BATCH_BYTES
            if is_full and failing_count == 0:
                break
    return Scan(list(released), clashing, alone, list(batch), is_full)


def has_failed(task: Task) -> bool:
    """Whether the next task of its run must go back, because this one will not succeed here."""
    return task.state not in (State.WAITING, State.CHECKING, State.RUNNING)


def should_release(task: Task, snapshot: Snapshot) -> bool:
    # A lease that has run out is released too. Unless Weir has recorded the expiry, the delivery then loses no attempt.
    if snapshot.is_stopping or task.lease.end_reason is not None or task.lease.is_unwanted:
        return True
    # Part of a failed batch would come back in a full one, so the search for the bad event might never end. An isolated
    # task makes the partial batch begin, and would be released each time if that is slow.
    must_keep = task.part is not None or (snapshot.is_batching and task.is_isolated)
    is_overdue = waited(task, snapshot.now) >= MAX_WAIT + (ISOLATION_WAIT if task.is_isolated else snapshot.batch_wait)
    return is_overdue and task.lease.pull.may_prefetch and not must_keep and is_stale(task, snapshot.now)


def waited(task: Task, now: float) -> float:
    """The wait for Weir to confirm its lease does not count, or a slow network would let no task begin."""
    return now - max(task.received, task.lease.confirmed_since())


def is_stale(task: Task, now: float) -> bool:
    return now - max(task.checked, task.lease.confirmed_since()) >= MAX_WAIT


def may_begin_isolated(task: Task, snapshot: Snapshot) -> bool:
    return len(snapshot.waiting) + snapshot.busy_count == 1 or waited(task, snapshot.now) >= ISOLATION_WAIT


def remaining_wait(first: Task, snapshot: Snapshot) -> float:
    """How long a partial batch with this first task should still wait for more."""
    has_room = len(snapshot.waiting) < snapshot.batch_size
    if snapshot.is_stopping or snapshot.is_isolating or not has_room or first.part is not None:
        return 0
    elapsed = snapshot.now - first.received
    # Once nothing more is due, the time in Weir's queue counts too. An ordered key or an in-flight limit can hold
    # a backlog back until this batch is acknowledged, and every batch would then wait in vain.
    if not snapshot.is_more_due and (event := first.lease.pulled.event) is not None and event.receive_time is not None:
        elapsed = max(elapsed, snapshot.date - event.receive_time.to_datetime().timestamp())
    return snapshot.batch_wait - elapsed
