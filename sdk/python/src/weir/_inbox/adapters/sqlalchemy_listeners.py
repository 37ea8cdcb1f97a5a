"""The part of SQLAlchemy's adapter that keeps a commit's jobs for the listeners, which run only at the real commit.

Code queues jobs in `session.info`, or in attributes of its own on the session. An ordinary commit hands them to its
listeners at once. In the inbox they wait, so a rollback's listener or the next block could discard them. Taking them
out of the session is no solution, because nothing tells a job from a setting, such as the tenant. So each commit takes
a snapshot, and the listeners get an extra call with whatever has since gone missing from it.
"""

import sys
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from copy import copy
from dataclasses import dataclass, field
from functools import cache, partial
from typing import Any

from ..._log import Log

COLLECTIONS = (list, set, deque, tuple, frozenset)
DICTIONARIES = (dict, defaultdict, OrderedDict)
# A dictionary may contain itself.
MAX_DEPTH = 3
LOG = Log(None)
JOBS_ELSEWHERE = (
    "A handler committed and then rolled back a block, so SQLAlchemy's %s listeners ran before the after_commit "
    "listeners. If they discard queued jobs, queue those in a list in session.info, where the inbox protects them."
)

Key = tuple[str, Any]
"""Either "info" or "attribute", and a name."""


class Snapshot:
    """Remembers what a value contains. It copies dictionaries and collections, and no other objects."""

    def __init__(self, value: Any, depth: int = MAX_DEPTH) -> None:  # noqa: ANN401
        self.value = value
        # Inside a dictionary, a tuple is one job rather than a queue.
        is_collection = type(value) in COLLECTIONS and (depth == MAX_DEPTH or type(value) is not tuple)
        self.items = [*value] if is_collection else None
        is_dict = type(value) in DICTIONARIES and depth > 0
        self.entries = {name: Snapshot(each, depth - 1) for name, each in value.items()} if is_dict else None

    def is_leaf(self) -> bool:
        return self.items is None and self.entries is None

    def missing_items(self, now: object) -> list[object]:
        items = self.items or []
        # A longer collection may have been built from this one, as in `jobs = [*jobs, job]`.
        if not isinstance(now, COLLECTIONS) or (now is not self.value and len(now) <= len(items)):
            return items
        return difference(items, now)

    def is_kept_in(self, now: object) -> bool:
        if self.entries is not None:
            entries = now if isinstance(now, dict) else {}
            return all(each.is_kept_in(entries.get(name)) for name, each in self.entries.items())
        if self.items is not None:
            return not self.missing_items(now)
        return now is self.value or self.value is None or (isinstance(now, str | int) and now == self.value)

    def without(self, now: object) -> object:
        """The value as it was, without the items that `now` still has."""
        if self.entries is None:
            return self.value if self.items is None else type(self.value)(self.missing_items(now))
        entries, result = now if isinstance(now, dict) else {}, copy(self.value)
        result.clear()
        for name, each in self.entries.items():
            result[name] = each.without(entries.get(name))
        return result

    def shared_names(self, now: object) -> list[object]:
        """The dictionary's entries that are both in `now` and in `without(now)`. Each may be a job or a setting."""
        if self.entries is None or not isinstance(now, dict):
            return []
        return [name for name, each in self.entries.items() if each.is_leaf() and now.get(name) is each.value]

    def hide(self, undo: ExitStack) -> None:
        """Takes the remembered items out of their lists and sets."""
        for each in (self.entries or {}).values():
            each.hide(undo)
        if self.items and isinstance(self.value, list) and not self.missing_items(self.value):
            self.value[:] = difference(self.value, self.items)
            undo.callback(self.value.__setitem__, slice(0, 0), self.items)
        elif self.items and isinstance(self.value, set):
            undo.callback(self.value.update, self.value.intersection(self.items))
            self.value.difference_update(self.items)


@dataclass
class Commit:
    transactions: set[object]
    """Those that were open around it. The rollback of any of them undoes it."""
    kept: dict[Key, Snapshot]
    missing: dict[Key, object] = field(default_factory=dict)
    shared: dict[Key, list[object]] = field(default_factory=dict)
    """The entries of each dictionary in `missing` that have also stayed in the session."""


class Listeners:
    """Stands in for the listeners of one event of one session. Code can still add and remove listeners."""

    def __init__(self, session: Any, event: str, call: Callable[..., None]) -> None:  # noqa: ANN401
        self.own, self.call = getattr(session.dispatch, event).for_modify(session.dispatch), call
        setattr(session.dispatch, event, self)

    def __call__(self, *arguments: object) -> None:
        self.call(partial(self.own, *arguments), *arguments[1:])

    def __bool__(self) -> bool:
        return bool(self.own)

    def __iter__(self) -> Iterator[object]:
        yield from self.own

    def __getattr__(self, name: str) -> object:
        return getattr(self.own, name)


class CommittedJobs:
    def __init__(self, session: Any) -> None:  # noqa: ANN401
        self.session = session
        self.commits: list[Commit] = []
        for event in ("before_commit", "after_commit"):
            Listeners(session, event, self.call_commit_listeners)
        for event in ("after_rollback", "after_soft_rollback"):
            Listeners(session, event, self.call_rollback_listeners)

    def values(self) -> dict[Key, Any]:
        values: dict[Key, Any] = {("info", name): value for name, value in self.session.info.items()}
        attributes = vars(self.session)
        return values | {("attribute", name): attributes[name] for name in attributes.keys() - builtin_attributes()}

    def place_of(self, key: Key) -> Any:  # noqa: ANN401
        return self.session.info if key[0] == "info" else vars(self.session)

    def note_commit(self, transaction: Any) -> None:  # noqa: ANN401
        """`transaction` is the innermost one that stays open."""
        if not (self.session.dispatch.before_commit or self.session.dispatch.after_commit):
            return
        transactions = set()
        while transaction is not None:
            transactions.add(transaction)
            transaction = transaction.parent
        self.set_missing_aside()
        if self.commits and not self.commits[-1].missing and transactions <= self.commits[-1].transactions:
            self.commits.pop()
        self.commits.append(Commit(transactions, {key: Snapshot(value) for key, value in self.values().items()}))

    def take_missing(self) -> dict[Key, object]:
        values, kept = self.values(), self.commits[-1].kept if self.commits else {}
        keys = [key for key, each in kept.items() if not each.is_kept_in(values.get(key))]
        for key in keys:
            self.commits[-1].shared[key] = kept[key].shared_names(values.get(key))
        return {key: kept.pop(key).without(values.get(key)) for key in keys}

    def set_missing_aside(self) -> None:
        if self.commits:
            self.commits[-1].missing |= self.take_missing()

    def call_rollback_listeners(self, call: Callable[[], None], ended: Any = None) -> None:  # noqa: ANN401
        """They must not see the committed jobs, because they may undo them, for example by deleting a file."""
        ended = ended or self.session.get_nested_transaction() or self.session.get_transaction()
        self.commits = [each for each in self.commits if ended not in each.transactions]
        self.set_missing_aside()
        with ExitStack() as undo:
            for each in self.commits[-1].kept.values() if self.commits else ():
                each.hide(undo)
            call()
        self.set_missing_aside()
        dispatch, kept = self.session.dispatch, [it for each in self.commits for it in each.kept.values()]
        has_jobs = any(each.missing for each in self.commits) or any(each.items or each.entries for each in kept)
        has_listeners = dispatch.after_commit and (dispatch.after_rollback or dispatch.after_soft_rollback)
        if self.commits and has_listeners and not has_jobs:
            LOG.warn_once(JOBS_ELSEWHERE, "rollback")

    def call_commit_listeners(self, call: Callable[[], None]) -> None:
        self.set_missing_aside()
        commits = [] if self.session.in_nested_transaction() else [each for each in self.commits if each.missing]
        has_more = not commits or commits[-1] is not self.commits[-1] or self.has_new_values()
        for at, commit in enumerate(commits):
            with self.as_at(commit):
                call()
            self.drop_taken_entries(commit, [*(each.missing for each in commits[at + 1 :]), self.values()])
        if has_more:
            call()
        # What the listeners have taken is not lost.
        self.take_missing()

    def drop_taken_entries(self, commit: Commit, later: list[dict[Key, Any]]) -> None:
        """A shared entry that the listeners have taken is a job, which they must not get again."""
        for key, names in commit.shared.items():
            left: Any = commit.missing.get(key) or {}
            holder = next((each[key] for each in later if key in each), None)
            for name in names:
                if name not in left and isinstance(holder, dict):
                    holder.pop(name, None)

    def has_new_values(self) -> bool:
        kept = self.commits[-1].kept
        return any(key not in kept and not Snapshot(value).is_kept_in(None) for key, value in self.values().items())

    @contextmanager
    def as_at(self, commit: Commit) -> Iterator[None]:
        def swap(values: dict[Key, object]) -> dict[Key, object]:
            taken = {key: self.place_of(key).pop(key[1]) for key in self.values() if key not in commit.kept}
            for key, value in values.items():
                self.place_of(key)[key[1]] = value
            return taken

        later = swap(commit.missing)
        try:
            yield
        finally:
            commit.missing = swap(later)


def difference(items: Iterable[object], others: Iterable[object]) -> list[object]:
    """Compares by identity, and counts an item that occurs twice as two."""
    counts, rest = Counter(map(id, others)), []
    for item in items:
        counts[id(item)] -= 1
        if counts[id(item)] < 0:
            rest.append(item)
    return rest


@cache
def builtin_attributes() -> frozenset[str]:
    return frozenset(dir(sys.modules["sqlalchemy.orm"].Session()))
