"""Lets `mark_all_handled` and `consume` see what the other has done.

A handler with a transaction of its own can commit its marks and still not do the work: a `with` block commits when the
handler returns from it, even if it returns a postponement. The next attempt would then skip the event. So the process
remembers such marks, and rejects the delivery if it finds that they have committed.
"""

import threading
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import NamedTuple

from .._event import Event

# Twice the largest batch.
MAX_DOUBTFUL_MARKS = 20_000


class Mark(NamedTuple):
    """An attempt to mark an event."""

    key: tuple[object, ...]
    """Identifies the consumer and the event."""
    transaction_id: str
    is_new: bool


class OwnMarks:
    """The marks that one call of a handler makes itself. Its events are known by their positions."""

    def __init__(self, events: Sequence[Event], inbox_name: str | None) -> None:
        self.events, self.inbox_name = events, inbox_name
        self.marks = defaultdict[int, list[Mark]](list)
        self.skipped: set[int] = set()
        """The events that it was told to skip, although an earlier call had not finished their work."""
        self.rolled_back: set[int] = set()
        """The events whose transaction has rolled back without an error that the handler could see."""
        self.errors: list[BaseException] = []
        """The errors of marking that are the database's fault, such as a closed connection or a locked row."""

    def could_not_mark(self, error: BaseException | None) -> bool:
        """Whether the handler's error is one of `errors`, or has one among its causes."""
        causes: list[BaseException] = []
        while error is not None and error not in causes:
            causes.append(error)
            error = error.__cause__
        return any(each in causes for each in self.errors)

    @contextmanager
    def watching(self) -> Iterator[None]:
        running.update({id(event): (self, position) for position, event in enumerate(self.events)})
        try:
            yield
        finally:
            for event in self.events:
                del running[id(event)]

    def of(self, positions: Iterable[int]) -> list[Mark]:
        return [mark for position in positions for mark in self.marks.get(position, ())]

    def doubt_failed(self, failed: list[int], unacknowledged: list[int]) -> None:
        """Remembers the marks of events that have failed by name, or wait behind those in the same transaction."""
        transactions = {mark.transaction_id for mark in self.of(failed)}
        for mark in self.of(unacknowledged):
            if mark.is_new and mark.transaction_id in transactions:
                doubt(mark, [mark.transaction_id])

    def doubt_returned(self, error: BaseException, *, was_raised: bool) -> bool:
        """Remembers the marks of a handler that has returned a failure, if any, and returns whether it did."""
        new = [mark for mark in self.of(range(len(self.events))) if mark.is_new]
        transactions = list({mark.transaction_id for mark in new})
        # An error that is raised in an event's own transaction rolls that back, so this one came after the commit.
        # `gather` returns such errors as values.
        came_later = error.__traceback__ is not None if len(transactions) > 1 else was_raised and len(self.events) == 1
        # The failure may also belong to an event that it did not mark.
        if came_later or len(self.marks) < len(self.events):
            return False
        for mark in new:
            doubt(mark, transactions)
        return bool(new)


# By the id of an Event, the call that has it, and its position there.
running: dict[int, tuple[OwnMarks, int]] = {}
# By a mark's key, the transactions that must all have committed for its work to have been skipped.
doubtful: dict[tuple[object, ...], list[str]] = {}
lock = threading.Lock()


def doubt(mark: Mark, transactions: list[str]) -> None:
    with lock:
        doubtful[mark.key] = transactions
        if len(doubtful) > MAX_DOUBTFUL_MARKS:
            del doubtful[next(iter(doubtful))]


def note_rollback(transaction_id: str, calls: Iterable[OwnMarks]) -> None:
    for call in calls:
        call.rolled_back.update(
            position
            for position, marks in call.marks.items()
            if any(mark.is_new and mark.transaction_id == transaction_id for mark in marks)
        )


def note(event: Event, mark: Mark) -> list[str] | None:
    """If an earlier call may have left the event's work undone, it returns the transactions that decide that."""
    if mark.is_new:
        with lock:
            doubtful.pop(mark.key, None)
    if (found := running.get(id(event))) is None:
        return None
    found[0].marks[found[1]].append(mark)
    found[0].rolled_back.discard(found[1])
    return doubtful.get(mark.key)
