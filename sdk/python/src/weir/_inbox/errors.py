"""The errors of a consumer with the option `inbox`."""

from typing import Literal

from .._deliveries.handler import RejectDelivery
from .._libraries import is_a

Reason = Literal[
    "CONNECTION_TIMEOUT", "EVENT_LOCKED", "DATABASE_ERROR", "CONNECTION_LOST", "NOT_COMMITTED", "TRANSACTION_ENDED"
]

# PostgreSQL's code for "current transaction is aborted".
IN_FAILED_TRANSACTION = "25P02"
# Its code for a write in a read-only transaction.
READ_ONLY = "25006"
# Its codes for an event that cannot be marked, such as one whose id has a character that the database's encoding lacks.
INVALID_DATA = ("22008", "22021", "22P05")


class InboxError(Exception):
    """The inbox could not begin or commit a handler's transaction, or the handler used a transaction that had ended."""

    def __init__(self, reason: Reason, message: str) -> None:
        super().__init__(message)
        self.reason: Reason = reason
        """With CONNECTION_TIMEOUT, EVENT_LOCKED or DATABASE_ERROR, the delivery comes again, and no attempt is used."""


class MarkedWithoutWork(RejectDelivery):
    """A retry would skip the event, so a person has to look."""

    def __init__(self, mistake: str, cause: BaseException | None = None) -> None:
        super().__init__(
            f"The event is marked as handled, but its work may not be done: {mistake} "
            "If the work is missing, delete the event's row from weir.handled, and then retry the delivery."
        )
        self.__cause__ = cause


def marked_twice(name: str) -> TypeError:
    return TypeError(
        f"The option inbox has already marked this event for {name!r}, so marking it again would report a repeat, "
        "and the work would be skipped. Remove that from the handler."
    )


def sqlstate_of(error: BaseException | None) -> str | None:
    """psycopg2 has its own name for it. Django and SQLAlchemy raise their own errors from those of the driver."""
    errors = (error, getattr(error, "__cause__", None))
    return next(filter(None, (getattr(each, name, None) for each in errors for name in ("sqlstate", "pgcode"))), None)


def follows_failure(error: BaseException) -> bool:
    """Whether the error only says that an earlier statement of the transaction has failed."""
    return (
        sqlstate_of(error) == IN_FAILED_TRANSACTION
        or is_a(error, "django.db.transaction", "TransactionManagementError")
        or is_a(error, "sqlalchemy.exc", "PendingRollbackError")
    )
