"""The errors of a consumer with the option `inbox`."""

from typing import Literal

from .._deliveries.handler import RejectDelivery
from .._pickling import PicklableError

type Reason = Literal[
    "CONNECTION_TIMEOUT",
    "EVENT_LOCKED",
    "DATABASE_ERROR",
    "CONNECTION_LOST",
    "NAME_IN_USE",
    "NOT_COMMITTED",
    "TRANSACTION_ENDED",
]

# PostgreSQL's code for "current transaction is aborted".
IN_FAILED_TRANSACTION = "25P02"
# Its code for a write in a read-only transaction.
READ_ONLY = "25006"
# The code with which `weir.mark_handled` refuses an event that another subscription has marked.
NAME_IN_USE = "WR001"
# The codes for an event that cannot be marked, such as one whose id has a character that the database's encoding lacks.
CANNOT_BE_MARKED = ("22008", "22021", "22P05", NAME_IN_USE)

NO_TRANSACTION = "The outbox needs a transaction, but none is open, so the event would commit on its own. %s"


class InboxError(PicklableError):
    """The inbox could not begin or commit a handler's transaction, or the handler used a transaction that had ended."""

    def __init__(self, reason: Reason, message: str) -> None:
        super().__init__(message)
        self.reason: Reason = reason
        """With CONNECTION_TIMEOUT, EVENT_LOCKED or DATABASE_ERROR, the delivery comes again, and no attempt is used."""


class MarkedWithoutWork(RejectDelivery):
    """A retry would skip the event, so a person has to look."""

    def __init__(self, mistake: str, cause: BaseException | None = None) -> None:
        super().__init__(
            f"The event may be marked as handled although its work is not done: {mistake} "
            "If the work is missing, delete the event's row from weir.handled, and then retry the delivery."
        )
        self.__cause__ = cause


class CallbackFailed(MarkedWithoutWork):
    """The handler's work is committed, so deleting the event's mark would repeat it."""

    def __init__(self, cause: BaseException) -> None:
        RejectDelivery.__init__(
            self,
            "The handler's work was committed, but an on_commit callback or after_commit listener then failed. "
            "A retry would skip the event, so do only the callback's work by hand. "
            "For work that must happen, record an event with delivery.record, and consume that.",
        )
        self.__cause__ = cause


def rolled_back_by_handler(savepoint: str) -> InboxError:
    return InboxError(
        "NOT_COMMITTED",
        "The handler rolled back the inbox's transaction, or closed its session. "
        f"To go on after an SQL error, catch it around a savepoint, which {savepoint} makes. "
        "Otherwise raise an error to roll back, or return to commit.",
    )


def sqlstate_of(error: BaseException | None) -> str | None:
    """Drivers have two names for it, and an ORM raises its own error from that of its driver."""
    errors = (error, getattr(error, "__cause__", None))
    return next(filter(None, (getattr(each, name, None) for each in errors for name in ("sqlstate", "pgcode"))), None)
