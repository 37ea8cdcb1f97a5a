"""The option `inbox` of `consume` and `consume_batch`."""

import re
from collections.abc import Awaitable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Protocol, overload

from .adapters import lender_of
from .loan import Lender


@dataclass(frozen=True)
class BaseInbox:
    name: str
    """The inbox name, which is stored in each inbox row."""
    lender: Lender = field(repr=False)
    replaces: Sequence[str] = field(default=(), hash=False)

    def __post_init__(self) -> None:
        if not (isinstance(self.name, str) and self.name):
            raise TypeError('create_inbox needs the name of the consumer, as in name="billing".')
        is_list = isinstance(self.replaces, list | tuple)
        if not (is_list and all(isinstance(each, str) and re.fullmatch(r"[^\s/]+", each) for each in self.replaces)):
            raise TypeError('replaces must be a list of the ids of subscriptions, such as ["invoicing"].')

    @contextmanager
    def used_by(self, consumer: object) -> Iterator[None]:
        """Gives a running consumer its share of the pool."""
        try:
            with self.lender.permits.shared_with(consumer):
                yield
        finally:
            self.lender.close_idle()


class Inbox[Tx](BaseInbox):
    """The inbox that `create_inbox` returns for a `Client`. `Tx` is the type of a handler's `tx`."""


class AsyncInbox[Tx](BaseInbox):
    """The inbox that `create_inbox` returns for an `AsyncClient`."""


class AsyncpgPool[Tx](Protocol):
    def acquire(self) -> Awaitable[Tx]: ...


class AsyncPsycopgPool[Tx](Protocol):
    async def getconn(self) -> Tx: ...


class PsycopgPool[Tx](Protocol):
    def getconn(self) -> Tx: ...


class AsyncSession(Protocol):
    async def flush(self) -> None: ...


class Session(Protocol):
    def flush(self) -> None: ...


class SessionFactory[Tx](Protocol):
    def __call__(self) -> Tx: ...
    def configure(self) -> None: ...


@overload
def create_inbox[Tx](  # type: ignore[overload-overlap]
    pool: AsyncpgPool[Tx] | AsyncPsycopgPool[Tx], *, name: str, replaces: Sequence[str] = ()
) -> AsyncInbox[Tx]: ...
@overload
def create_inbox[Tx](pool: PsycopgPool[Tx], *, name: str, replaces: Sequence[str] = ()) -> Inbox[Tx]: ...
@overload
def create_inbox[Tx: AsyncSession](
    pool: SessionFactory[Tx], *, name: str, replaces: Sequence[str] = ()
) -> AsyncInbox[Tx]: ...
@overload
def create_inbox[Tx: Session](pool: SessionFactory[Tx], *, name: str, replaces: Sequence[str] = ()) -> Inbox[Tx]: ...
def create_inbox(pool: object, *, name: str, replaces: Sequence[str] = ()) -> Inbox[Any] | AsyncInbox[Any]:
    """Creates the option `inbox`, which makes a consumer idempotent.

    Each call of the handler runs in a transaction that also inserts an inbox row for each event. Duplicates are
    skipped, and a delivery is acknowledged only after the transaction has committed. `mark_all_handled` uses the same
    inbox rows.

    `name` is the inbox name, such as "billing". An event is handled once per inbox name, so give each subscription its
    own inbox name. An attempt fails if another subscription has handled its event under the same name, unless
    `replaces` has the id of that subscription.

    For a `Client`, `pool` is a ConnectionPool of psycopg_pool, or SQLAlchemy's sessionmaker. For an `AsyncClient`, it
    is an AsyncConnectionPool, a pool of asyncpg, or an async_sessionmaker. The inbox leaves one of the pool's
    connections free for other queries. With Django, call `weir.django.create_inbox` instead.

    With SQLAlchemy, the handler's `tx` is a session. Its `commit` flushes and expires the session's objects without
    ending the transaction, and its `begin` makes a savepoint. Both raise if the session has commit listeners.
    """
    lender = lender_of(pool)
    return AsyncInbox(name, lender, replaces) if lender.kind.is_async else Inbox(name, lender, replaces)
