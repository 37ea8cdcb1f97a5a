"""Weir for Django's ORM. Only this module of the package needs Django."""

from collections.abc import Sequence

from django.db import DEFAULT_DB_ALIAS
from django.db.backends.base.base import BaseDatabaseWrapper

from ._admission import Limits
from ._inbox.adapters.django import DjangoLender, write
from ._inbox.inbox import Inbox
from ._new_event import NewEvent
from ._outbox import to_entry

__all__ = ["create_inbox", "record"]


def create_inbox(
    *, name: str, using: str = DEFAULT_DB_ALIAS, replaces: Sequence[str] = ()
) -> Inbox[BaseDatabaseWrapper]:
    """Creates the option `inbox` of a `Client`, like `weir.create_inbox`, for the database with the alias `using`.

    The handler runs inside `transaction.atomic(using)`, and uses its models as usual. Another alias or another thread
    is outside that transaction. `on_commit` callbacks run after the commit. If one raises, the work stays committed and
    the delivery fails permanently. With `robust=True`, the error is only logged.
    """
    return Inbox(name, DjangoLender(using), replaces)


def record(event: NewEvent, using: str = DEFAULT_DB_ALIAS, *, limits: Limits | None = None) -> str:
    """Records an event in the outbox, and returns its name. Weir publishes it if and only if the transaction commits.

    Call it inside `transaction.atomic(using)`, or it raises a TypeError. It has the rules of `weir.record`, so an event
    that Weir would reject raises a TypeError or ValueError before anything is written.
    """
    entry = to_entry(event, limits)
    write(using, entry.statement)
    return entry.name
