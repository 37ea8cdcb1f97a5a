"""The part of SQLAlchemy's adapter that lets a handler's session commit, begin and close as any other session does."""

import sys
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from typing import Any
from weakref import WeakKeyDictionary

from ..errors import InboxError
from ..guard import Gate
from .sqlalchemy_writes import UncommittedWrites

# As in SQLAlchemy's own commit. A listener can add work during each flush.
MAX_FLUSHES = 100
RELOAD_BATCH_SIZE = 500
NEVER_LOADED_LAZILY = ("raise", "raise_on_sql", "noload")

UNCOMMITTED_CLOSE = (
    "The handler closed its session with uncommitted work, which rolls back. The end of `with delivery.tx:` also "
    "closes the session. Call commit() first, or leave the session open."
)
COMMIT_WITH_LISTENERS = (
    "A handler cannot call commit() or begin() on a session that has before_commit or after_commit listeners, because "
    "the work commits only once, after the handler. Leave the commit to the inbox, and use flush(). If you need "
    "begin_nested(), whose end also runs those listeners, make them return if session.in_nested_transaction(). "
    "Or consume without the option inbox, and call weir.mark_all_handled in a transaction of your own."
)


class SingleCommit:
    """Replaces a session's `commit`, `begin` and `close` with methods that leave the inbox's transaction open.

    Service code calls them, and a real commit would split its work from the rest of the transaction. One commit cannot
    look like several to a listener, so `commit` and `begin` raise if the session has listeners for commits.
    """

    def __init__(self, session: Any, gate: Gate, writes: UncommittedWrites, *, is_async: bool) -> None:  # noqa: ANN401
        self.session, self.gate, self.writes, self.is_async = session, gate, writes, is_async
        self.expiry: Expiry | None = None
        session.commit, session.begin, session.close = self.commit, self.begin, self.close

    def refuse_listeners(self) -> None:
        if self.session.dispatch.before_commit or self.session.dispatch.after_commit:
            error = InboxError("NOT_COMMITTED", COMMIT_WITH_LISTENERS)
            self.gate.failure = self.gate.failure or error
            raise error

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
            self.expiry.preloaded.note_loaded()

    def commit(self) -> None:
        # A flush can add a listener.
        self.flush()
        self.refuse_listeners()
        if self.session.expire_on_commit:
            self.expire()
        self.writes.restart()

    def begin(self, nested: bool = False) -> object:
        """Without `nested`, the savepoint stands in for a transaction."""

        def commit(**options: object) -> None:
            self.commit()
            vars(savepoint).pop("close", None)
            type(savepoint).commit(savepoint, **options)

        def close_after_rollback(*arguments: object) -> None:
            type(savepoint).close(savepoint, *arguments)
            # The rollback of a savepoint expires only the changed objects. Until the `with` block has ended, the
            # session would refuse to load the others.
            with replaced(self.session, _trans_context_manager=None):
                self.expire()
            self.writes.restart(are_certain=had_writes)

        if not nested:
            self.refuse_listeners()
        savepoint = type(self.session).begin(self.session, nested=True)
        if not nested:
            had_writes = self.writes.exist()
            savepoint.commit, savepoint.close = commit, close_after_rollback
        return savepoint

    def close(self) -> None:
        if self.is_clean() and not (self.gate.is_open and self.writes.exist()):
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
            self.expiry.preloaded.forget()
            self.expiry.forget()


class Expiry:
    """Expires a session's objects as a commit does, and loads them again for code that cannot load them lazily."""

    def __init__(self, session: Any) -> None:  # noqa: ANN401
        self.session, self.sqlalchemy = session, sys.modules["sqlalchemy"]
        # These are by identity key, and refer to no object, so that the session still forgets the unused objects.
        self.columns = defaultdict[object, dict[str, object]](dict)
        self.relationships = defaultdict[object, set[str]](set)
        self.preloaded = Preloaded(session, self.load_columns)
        for name in ("persistent_to_deleted", "persistent_to_detached"):
            self.sqlalchemy.event.listen(session, name, lambda _, entity: self.restore(entity))

    def expire(self) -> None:
        self.preloaded.forget()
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


class Preloaded:
    """The attributes that the inbox has loaded after a commit, and that an ordinary session would have left expired.

    They count as expired while a query runs, so the query refreshes those that it finds. Code may also read them
    without a query, so their columns are loaded again after each statement that may have written.
    """

    def __init__(self, session: Any, load_columns: Callable[[list[object]], None]) -> None:  # noqa: ANN401
        self.session, self.load_columns, self.sqlalchemy = session, load_columns, sys.modules["sqlalchemy"]
        self.names = WeakKeyDictionary[Any, set[str]]()
        self.is_loading = False
        self.sqlalchemy.event.listen(session, "do_orm_execute", self.execute)
        self.own_get, session.get = session.get, self.get

    def note_loaded(self) -> None:
        for state in self.session.identity_map.all_states():
            # A query would empty these instead of loading them.
            skipped = {each.key for each in state.mapper.relationships if each.lazy in ("noload", None)}
            if names := {name for name in state.dict if name in state.mapper.attrs} - skipped:
                self.names[state] = names

    def forget(self) -> None:
        self.names.clear()

    def get(self, *arguments: object, **options: object) -> object:
        """`get` runs no query for an object that is in the session, unless that has expired."""
        entity = self.own_get(*arguments, **options)
        state = self.sqlalchemy.inspect(entity, raiseerr=False)
        if state is None or self.is_busy() or not self.columns_of(state):
            return entity
        self.session._autoflush()
        with self.expired({state: self.names.get(state, set())}):
            return self.own_get(*arguments, **options)

    def execute(self, execution: Any) -> object:  # noqa: ANN401
        if self.is_busy():
            return None
        if not execution.is_select:
            result = execution.invoke_statement()
            self.reload_columns()
            return result
        options = execution.execution_options
        is_streamed = options.get("yield_per") or options.get("stream_results") or execution.load_options._yield_per
        if is_streamed or execution.is_column_load or execution.is_relationship_load or not execution.is_orm_statement:
            return None
        # A flush can change and expire attributes, so it must not happen while their values are set aside.
        if options.get("autoflush", True) and execution.load_options._autoflush:
            self.session._autoflush()
        with self.expired(dict(self.names)):
            return execution.invoke_statement(execution_options={"prebuffer_rows": True})

    def is_busy(self) -> bool:
        return not self.names or self.is_loading or self.session._flushing

    def columns_of(self, state: Any) -> set[str]:  # noqa: ANN401
        return {name for name in self.names.get(state, ()) if name in state.mapper.column_attrs}

    def reload_columns(self) -> None:
        columns = {state: self.columns_of(state) for state in self.names}
        with self.session.no_autoflush, self.expired(columns):
            self.load_columns([state.object for state in columns if state.persistent])
        for state, names in columns.items():
            self.names.setdefault(state, set()).update(names)

    @contextmanager
    def expired(self, attributes: dict[Any, set[str]]) -> Iterator[None]:
        """Afterwards, an attribute that has not been loaded has its value again. The handler's changes stay."""
        aside = []
        for state, names in attributes.items():
            entity, values = state.object, state.dict
            if state.persistent and (unchanged := (names & values.keys()).difference(state.committed_state)):
                aside.append((state, entity, {name: values.pop(name) for name in unchanged}))
                state.expired_attributes.update(unchanged)
                state.expired = True
        self.is_loading = True
        try:
            yield
        finally:
            self.is_loading = False
            for state, entity, old in aside:
                self.names[state] -= old.keys() & vars(entity).keys()
                if not self.names[state]:
                    del self.names[state]
                vars(entity).update(old | vars(entity))
                state.expired_attributes.difference_update(old)
                state.expired = False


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
