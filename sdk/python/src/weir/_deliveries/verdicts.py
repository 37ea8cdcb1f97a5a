"""Decides what a call's result means for each of its tasks. Nothing here changes anything."""

import math
from collections.abc import Mapping, Sequence
from typing import Literal, NamedTuple

from .._inbox.errors import MarkedWithoutWork
from .handler import postpones_whole_batch
from .task import Task


class CallResult(NamedTuple):
    """How a call of the handler has ended."""

    failed: Mapping[Task, BaseException]
    """The tasks that have failed by name, with their errors."""
    rest: Literal["succeeded", "raised", "rolled_back", "not_called", "released"]
    """What holds for the others.

    They are rolled back if their work was undone only because of those that failed. They also count as not called if
    the database has kept the handler from its work. They are released if they only waited for other handlers.
    """
    error: BaseException | None = None
    """What the handler raised, or why it was not called."""


class Verdicts(NamedTuple):
    """What becomes of the tasks of a call. Each is in exactly one field."""

    fail: Mapping[Task, BaseException]
    """Each gets its error as a failed attempt, a rejection or a postponement."""
    release: Sequence[Task]
    """Given back without an attempt, because an earlier event of the same key has failed, or the consumer stops."""
    ack: Sequence[Task] = ()
    back_off: Sequence[Task] = ()
    """Given back without an attempt, so that they do not return at once."""
    retry: Sequence[Sequence[Task]] = ()
    """Each part gets another call."""
    expire: Sequence[Task] = ()
    """Their leases are left to expire."""


def judge(tasks: Sequence[Task], result: CallResult, *, was_abandoned: bool) -> Verdicts:
    """A batch that raises is split in two, and each part is a batch again.

    So a task fails only by name or alone, and n tasks take fewer than 2n calls.
    """
    fail, held_up, others = dict[Task, BaseException](), dict[Task, None](), list[Task]()
    for task in tasks:
        # An event that is marked already would come back as a repeat, and be acknowledged.
        may_come_back = not isinstance(result.failed.get(task), MarkedWithoutWork)
        if may_come_back and (task.previous in fail or task.previous in held_up):
            held_up[task] = None
        elif task in result.failed:
            fail[task] = result.failed[task]
        else:
            others.append(task)
    release = list(held_up)
    if result.rest == "succeeded":
        return Verdicts(fail, release, ack=others)
    if result.rest == "released":
        return Verdicts(fail, release + others)
    if result.rest == "not_called":
        return Verdicts(fail, release, back_off=others)
    if result.error is not None and (len(tasks) == 1 or postpones_whole_batch(result.error)):
        return Verdicts(fail | dict.fromkeys(others, result.error), release)
    # Releasing an abandoned batch would record no attempt, so it could time out again without end.
    if was_abandoned:
        return Verdicts(fail, release, expire=others)
    parts = split(others) if result.rest == "raised" else [others]
    return Verdicts(fail, release, retry=[part for part in parts if part])


def judge_interrupted(tasks: Sequence[Task], result: CallResult) -> Verdicts:
    """For a transaction that a stop has ended. Work that was rolled back uses no attempt."""
    if result.rest == "succeeded":
        return judge(tasks, result, was_abandoned=False)
    fail = {task: error for task, error in result.failed.items() if isinstance(error, MarkedWithoutWork)}
    return Verdicts(fail, release=[task for task in tasks if task not in fail])


def split(tasks: list[Task]) -> list[list[Task]]:
    """Groups that take turns are interleaved, so halving by position would leave a failing group in every part."""
    groups = list(dict.fromkeys(task.group for task in tasks))
    if len(groups) == 1:
        middle = math.ceil(len(tasks) / 2)
        return [tasks[:middle], tasks[middle:]]
    first_groups = set(groups[: math.ceil(len(groups) / 2)])
    return [[task for task in tasks if (task.group in first_groups) == is_first] for is_first in (True, False)]
