"""The part of SQLAlchemy's adapter that lets a handler's session commit, begin and close as any other session does."""

import re
import sys
from collections import defaultdict
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from typing import Any

from ..errors import InboxError
from ..guard import Gate

# As in SQLAlchemy's own commit. A listener can add work during each flush.
MAX_FLUSHES = 100
RELOAD_BATCH_SIZE = 500
NEVER_LOADED_LAZILY = ("raise", "raise_on_sql", "noload")
NOT_A_WRITE = re.compile(r"\s*(select|show|savepoint|release|rollback)\b", re.IGNORECASE)

UNCOMMITTED_CLOSE = (
    "The handler closed its session with uncommitted work, which rolls back. The end of `with delivery.tx:` also "
    "closes the session. Call commit() first, or leave the session open."
)


class SingleCommit:
    """Replaces a session's `commit`, `begin` and `close` with methods that leave the inbox's transaction open.

    Service code calls them, and a real commit would split its work from the rest of the transaction. The listeners for
    `before_commit` and `after_commit` run once, around the real commit.
    """

    def __init__(self, session: Any, gate: Gate, *, is_async: bool) -> None:  # noqa: ANN401
        self.session, self.gate, self.is_async = session, gate, is_async
        self.expiry: Expiry | None = None
        self.has_uncommitted_writes = False
        session.commit, session.begin, session.close = self.commit, self.begin, self.close

    def check_query(self, _connection: object, _cursor: object, sql: str, values: object, *_: object) -> None:
        self.gate.check_query(sql, values)
        self.has_uncommitted_writes |= not NOT_A_WRITE.match(sql)

    def is_clean(self) -> bool:
        return not (self.session.new or self.session.dirty or self.session.deleted)

    def flush(self) -> None:
        for _ in range(MAX_FLUSHES):
            self.session.flush()
            if self.is_clean():
                break

    def expire(self) -> None:
        if self.session.is_active and self.is_clean():
            self.expiry = self.expiry or Expiry(self.session)
            self.expiry.expire()
            # In async code, reading an expired attribute raises.
            if self.is_async:
                self.expiry.reload()

    def commit(self) -> None:
        self.flush()
        self.has_uncommitted_writes = False
        if self.session.expire_on_commit:
            self.expire()

    def begin(self, nested: bool = False) -> object:
        """Without `nested`, the savepoint stands in for a transaction."""

        def commit(**options: object) -> None:
            self.commit()
            vars(savepoint).pop("close", None)
            with muted(self.session, "before_commit", "after_commit"):
                type(savepoint).commit(savepoint, **options)

        def close_after_rollback(*arguments: object) -> None:
            type(savepoint).close(savepoint, *arguments)
            self.has_uncommitted_writes = had_writes
            # The rollback of a savepoint expires only the changed objects. Until the `with` block has ended, the
            # session would refuse to load the others.
            with replaced(self.session, _trans_context_manager=None):
                self.expire()

        savepoint = type(self.session).begin(self.session, nested=True)
        had_writes = self.has_uncommitted_writes
        if not nested:
            savepoint.commit, savepoint.close = commit, close_after_rollback
        return savepoint

    def close(self) -> None:
        if self.is_clean() and not self.has_uncommitted_writes:
            self.session.expunge_all()
        else:
            self.gate.failure = self.gate.failure or InboxError("NOT_COMMITTED", UNCOMMITTED_CLOSE)
            type(self.session).close(self.session)

    def prepare(self) -> None:
        """Does what SQLAlchemy does before it sends COMMIT, in the same order."""
        while savepoint := self.session.get_nested_transaction():
            savepoint.commit()
        self.session.dispatch.before_commit(self.session)
        self.flush()
        if self.expiry is not None:
            # These listeners can read attributes, but not load them.
            if self.session.dispatch.after_commit:
                self.expiry.reload()
            self.expiry.forget()


class Expiry:
    """Expires a session's objects as a commit does, and loads them again for code that cannot load them lazily."""

    def __init__(self, session: Any) -> None:  # noqa: ANN401
        self.session, self.sqlalchemy = session, sys.modules["sqlalchemy"]
        # These are by identity key, and refer to no object, so that the session still forgets the unused objects.
        self.columns = defaultdict[object, dict[str, object]](dict)
        self.relationships = defaultdict[object, set[str]](set)
        for name in ("persistent_to_deleted", "persistent_to_detached"):
            self.sqlalchemy.event.listen(session, name, lambda _, entity: self.restore(entity))

    def expire(self) -> None:
        unloadable = []
        for state in self.session.identity_map.all_states():
            values, mapper = state.dict, state.mapper
            self.columns[state.key] |= {name: values[name] for name in values if name in mapper.column_attrs}
            loaded = [name for name in values if name in mapper.relationships]
            self.relationships[state.key].update(loaded)
            unloadable += [(state.object, name) for name in loaded if is_never_loaded_lazily(state, name)]
        self.session.expire_all()
        # SQLModel's `model_dump` silently leaves out expired attributes.
        self.load_columns(
            [entity for entity in self.session.identity_map.values() if hasattr(type(entity), "model_dump")]
        )
        for entity, name in unloadable:
            self.load(entity, name)

    def reload(self) -> None:
        """Loading a relationship can bring back objects that the session had forgotten, so this takes rounds."""
        while entities := [entity for key, entity in self.session.identity_map.items() if key in self.columns]:
            self.load_columns(entities)
            for entity in entities:
                key = self.sqlalchemy.inspect(entity).key
                for name in [*self.columns[key], *self.relationships.pop(key)]:
                    self.load(entity, name)
                self.restore(entity)
                del self.columns[key]
        self.forget()

    def forget(self) -> None:
        self.columns.clear()
        self.relationships.clear()

    def load_columns(self, entities: list[object]) -> None:
        """Takes few round trips, because a query fills in the expired columns of the objects that it finds."""
        identities = defaultdict[Any, list[object]](list)
        for state in map(self.sqlalchemy.inspect, entities):
            if state.expired:
                identities[state.mapper].append(state.identity)
        for mapper, wanted in identities.items():
            for at in range(0, len(wanted), RELOAD_BATCH_SIZE):
                is_wanted = self.sqlalchemy.tuple_(*mapper.primary_key).in_(wanted[at : at + RELOAD_BATCH_SIZE])
                self.session.scalars(self.sqlalchemy.select(mapper).where(is_wanted)).unique().all()

    def load(self, entity: object, name: str) -> None:
        # The row may have been deleted with SQL.
        with suppress(self.sqlalchemy.exc.InvalidRequestError):
            if name not in vars(entity) and is_never_loaded_lazily(self.sqlalchemy.inspect(entity), name):
                self.session.refresh(entity, [name])
            getattr(entity, name)

    def restore(self, entity: object) -> None:
        """An object that can no longer be loaded keeps the last values of its columns."""
        for name, value in self.columns.get(self.sqlalchemy.inspect(entity).key, {}).items():
            vars(entity).setdefault(name, value)


def is_never_loaded_lazily(state: Any, name: str) -> bool:  # noqa: ANN401
    return name in state.mapper.relationships and state.mapper.relationships[name].lazy in NEVER_LOADED_LAZILY


def muted(session: Any, *events: str) -> AbstractContextManager[None]:  # noqa: ANN401
    """Keeps one session from calling the listeners for these events."""
    return replaced(session.dispatch, **dict.fromkeys(events, lambda _: None))


@contextmanager
def replaced(owner: object, **values: object) -> Iterator[None]:
    """Replaces private attributes for the length of a block. Raises if SQLAlchemy no longer has one of them."""
    own = {name: getattr(owner, name) for name in values}
    for name, value in values.items():
        setattr(owner, name, value)
    try:
        yield
    finally:
        for name, value in own.items():
            setattr(owner, name, value)
