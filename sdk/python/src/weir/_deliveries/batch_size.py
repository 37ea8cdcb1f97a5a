"""Learns from the results of calls which events are not worth putting into batches."""

from collections.abc import Sequence

from .handler import PostponeDelivery, RejectDelivery, postpones_whole_batch
from .task import Task
from .verdicts import Verdicts

# If this many events in a row have failed alone, the next will probably fail too, and splitting would double the calls.
FAILURES_IN_A_ROW = 3
# It is short because a long series of bad events looks like an outage, and good ones wait behind it.
MAX_PAUSE = 0.05
# Beyond this many groups with failures, the oldest is forgotten.
MAX_GROUPS = 1000


class BatchSizer:
    def __init__(self, max_size: int) -> None:
        self.max_size = max_size
        self.size = max_size
        """The most tasks in the next batch. It is 1 in an outage, and then doubles with each success."""
        # How many of each group's events have failed alone since its last success.
        self.group_failures: dict[str, int] = {}
        # How many events have failed alone since the last success, and how many of those no failing group explains.
        self.failures, self.unexplained = 0, 0

    def is_failing(self, task: Task) -> bool:
        """Whether the task will probably fail, because every call does, or every call with its group."""
        return self.unexplained >= FAILURES_IN_A_ROW or self.is_group_failing(task.group)

    def is_group_failing(self, group: str) -> bool:
        return self.group_failures.get(group, 0) >= FAILURES_IN_A_ROW

    def record(self, tasks: Sequence[Task], verdicts: Verdicts) -> float:
        """Takes note of a call's result, and returns how long its slot should pause."""
        if verdicts.ack:
            self.failures, self.unexplained, self.size = 0, 0, min(2 * self.size, self.max_size)
        for task in verdicts.ack:
            self.group_failures.pop(task.group, None)
        error = verdicts.fail.get(tasks[0])
        if self.max_size == 1 or len(tasks) > 1 or error is None or postpones_whole_batch(error):
            return 0
        self.record_failure(tasks[0].group)
        return 0 if isinstance(error, RejectDelivery | PostponeDelivery) else min((self.failures - 1) / 1000, MAX_PAUSE)

    def record_failure(self, group: str) -> None:
        self.failures += 1
        if self.is_group_failing(group):
            return
        if group:
            self.group_failures[group] = self.group_failures.get(group, 0) + 1
        if len(self.group_failures) > MAX_GROUPS:
            del self.group_failures[next(iter(self.group_failures))]
        self.unexplained = 0 if self.is_group_failing(group) else self.unexplained + 1
        if self.unexplained >= FAILURES_IN_A_ROW:
            self.size = 1
