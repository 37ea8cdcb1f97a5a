"""Weir for Django's ORM. Only this module of the package needs Django."""

from django.db import DEFAULT_DB_ALIAS, connections

from ._admission import Limits
from ._new_event import NewEvent
from ._outbox import NO_TRANSACTION, to_entry

__all__ = ["record"]


def record(event: NewEvent, using: str = DEFAULT_DB_ALIAS, *, limits: Limits | None = None) -> str:
    """Records an event in the outbox, and returns its name. Weir publishes it if and only if the transaction commits.

    Call it inside `transaction.atomic(using)`, or it raises a TypeError. It has the rules of `weir.record`, so an event
    that Weir would reject raises a TypeError or ValueError before anything is written.
    """
    entry, connection = to_entry(event, limits), connections[using]
    if connection.get_autocommit():
        raise TypeError(NO_TRANSACTION % f"Record it inside `transaction.atomic(using={using!r})`.")
    with connection.cursor() as cursor:
        cursor.execute(*entry.with_placeholders("%({})s"))
    return entry.name
