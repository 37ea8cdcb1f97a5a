"""Lets `mark_all_handled` and `consume` see what the other has done.

A handler with a transaction of its own can commit its marks and still not do the work: a `with` block commits when the
handler returns from it, even if it returns an error. The next attempt would skip the event, in any process.
"""

import asyncio
import inspect
import json
import threading
from collections import defaultdict, deque
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Literal, NamedTuple

from .._deliveries.threads import DaemonThreads
from .._event import Event
from .adapters.elsewhere import Query
from .statements import OUTCOMES

# In seconds, the longest wait for PostgreSQL to say what has become of a transaction.
OUTCOME_WAIT = 5
POLL = 0.25
ADVICE = "Raise inside a transaction, or use the option inbox."
COMMITTED = f"the handler committed its mark, but returned a failure or called fail. {ADVICE}"
UNKNOWN = (
    "the handler returned a failure or called fail, and PostgreSQL did not confirm that its mark was rolled back. "
    + ADVICE
)
SHARED_CONNECTION = (
    "Concurrent handlers called mark_all_handled on one connection, where each one's commit or rollback also applies "
    "to the others. Give each handler its own connection from a pool, or set the concurrency to 1."
)


class Mark(NamedTuple):
    """An inbox row that a handler has inserted itself."""

    transaction_id: str
    marked_in: str
    """The full id of the transaction or savepoint."""
    query: Query


class OwnMarks:
    """The marks that one call of a handler makes itself. Its events are known by their positions."""

    def __init__(self, events: Sequence[Event], inbox_name: str | None) -> None:
        self.events, self.inbox_name = events, inbox_name
        self.marks = defaultdict[int, list[Mark]](list)
        """The events that it has tried to mark. A duplicate has no marks."""
        self.rolled_back: set[int] = set()
        """The events whose transaction has rolled back without an error that the handler could see."""
        self.errors: list[BaseException] = []
        """The errors of marking that are the database's fault, such as a closed connection or a locked row."""
        self.sharing: Literal["first", "disturbed", "refused"] | None = None
        """Set if it shares its connection. The refused wait for the first to end, and disturb it if they give up."""
        self.has_ended = False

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
            with lock:
                self.has_ended = True
                transactions.pop(self, None)
            for event in self.events:
                del running[id(event)]

    def ids_of(self, positions: Iterable[int]) -> dict[str, Query]:
        return {mark.marked_in: mark.query for position in positions for mark in self.marks.get(position, ())}

    def may_hide_commit(self, returned: BaseException, *, was_raised: bool) -> bool:
        """An error that is raised in an event's own transaction rolls that back. `gather` returns such errors."""
        count = len(self.ids_of(self.marks))
        if count > 1:
            return returned.__traceback__ is None
        return not was_raised or len(self.marks) == len(self.events) > 1

    async def find_without_work(
        self, failed: Collection[int], unacknowledged: Collection[int], threads: DaemonThreads, *, has_returned: bool
    ) -> dict[int, str]:
        """Returns the events that must not be retried, each with the reason. It queries only after a failure.

        `failed` has the events that were failed by name, and `unacknowledged` also those that must wait for them.
        """
        is_disturbed, failed_ids = self.sharing == "disturbed", self.ids_of(failed)
        asked = self.ids_of(self.marks) if has_returned or is_disturbed else failed_ids
        outcomes = await ask_for_outcomes(asked, threads, waits_for_end=not self.inbox_name) if asked else {}
        # A rollback explains the failure, and the work of the other transactions is then done.
        doubts_all = is_disturbed or (has_returned and "aborted" not in outcomes.values())
        mistakes = dict[int, str]()
        for position in self.marks if doubts_all else unacknowledged:
            for each in self.ids_of([position]).keys() & (asked if doubts_all else failed_ids).keys():
                if outcomes.get(each) == "committed":
                    mistakes[position] = SHARED_CONNECTION if is_disturbed else COMMITTED
                # An inbox's own transaction is still open, and will roll back.
                elif outcomes.get(each) != "aborted" and not self.inbox_name:
                    mistakes[position] = UNKNOWN
        return mistakes


async def ask_for_outcomes(ids: dict[str, Query], threads: DaemonThreads, *, waits_for_end: bool) -> dict[str, str]:
    """An outcome is missing if PostgreSQL does not say. One server answers for all of its transactions."""
    outcomes, statement = dict[str, str](), (OUTCOMES, (json.dumps([*ids]),))
    with suppress(Exception):
        async with asyncio.timeout(OUTCOME_WAIT):
            for each, query in ids.items():
                while each not in outcomes or (waits_for_end and outcomes[each] == "in progress"):
                    await asyncio.sleep(POLL if each in outcomes else 0)
                    is_async = inspect.iscoroutinefunction(query)
                    answer: Any = await (query(statement) if is_async else threads.run(query, statement))
                    found = json.loads(answer)
                    outcomes |= {key: outcome for key, outcome in found.items() if outcome}
                    if not found[each]:
                        break
    return outcomes


# By the id of an Event, the call that has it, and its position there.
running: dict[int, tuple[OwnMarks, int]] = {}
# The running calls that have called `mark_all_handled`, with the full id of their latest transaction.
transactions: dict[OwnMarks, str] = {}
# psycopg never ends a transaction whose blocks were left out of order, so later handlers would join it.
shared_transactions = deque[str](maxlen=100)
lock = threading.Lock()


def find_sharing(calls: Collection[OwnMarks], transaction_id: str) -> list[OwnMarks] | None:
    """Returns None if the calls have their connection to themselves, and otherwise the calls to wait for."""
    connection = transaction_id[transaction_id.index("/") :]
    with lock:
        if not calls or any(call.sharing == "first" for call in calls):
            return None
        others = [
            other
            for other, each in transactions.items()
            # A call that was refused will roll back whichever transaction its connection then has.
            if other not in calls
            and (each.endswith(connection) if other.sharing == "refused" else each == transaction_id)
        ]
        transactions.update({call: transaction_id for call in calls if not call.has_ended})
        if not others and transaction_id not in shared_transactions:
            return None
        shared_transactions.append(transaction_id)
        for call in calls:
            call.sharing = call.sharing or "refused"
        for other in others:
            other.sharing = other.sharing or "first"
        return [other for other in others if other.sharing != "refused"]


def note_rollback(transaction_id: str, calls: Iterable[OwnMarks]) -> None:
    for call in calls:
        call.rolled_back.update(
            position
            for position, marks in call.marks.items()
            if any(mark.transaction_id == transaction_id for mark in marks)
        )


def note(event: Event, mark: Mark | None) -> None:
    """`mark` is None for a duplicate."""
    if found := running.get(id(event)):
        found[0].marks[found[1]].extend([mark] if mark else [])
        found[0].rolled_back.discard(found[1])
