"""Replaces the errors of the inbox's own statements with errors that say what to do."""

from collections.abc import Iterator
from contextlib import contextmanager

from .adapters import follows_failure
from .errors import NAME_IN_USE, InboxError, sqlstate_of
from .statements import MARK_WAIT_MS

SHARED_NAME = (
    "Two subscriptions share an inbox name, so the handler was not called. "
    "If this subscription takes over the other one's work, "
    "pass the other one's id to create_inbox, in the option replaces. "
    "Only if it does different work, give its inbox another name, under which every event is handled again."
)
CAUGHT_ERROR = (
    "Catch an SQL error only around a savepoint, which %s makes. "
    "The transaction was rolled back, because one of its statements failed and the handler went on."
)


@contextmanager
def explained_caught_error(savepoint: str) -> Iterator[None]:
    try:
        yield
    except Exception as error:
        if follows_failure(error):
            raise InboxError("NOT_COMMITTED", CAUGHT_ERROR % savepoint) from error
        raise


@contextmanager
def explained_begin() -> Iterator[None]:
    try:
        yield
    except TimeoutError as error:
        message = "The pool's attempt to reach the database timed out. Check the database and the network."
        raise InboxError("CONNECTION_TIMEOUT", message) from error
    except Exception as error:
        if sqlstate_of(error) == NAME_IN_USE:
            raise InboxError("NAME_IN_USE", SHARED_NAME) from error
        message = "The inbox could not begin its database transaction, so the handler was not called."
        match sqlstate_of(error):
            case "55P03":
                message = (
                    f"Another transaction is handling the same event, and did not end within {MARK_WAIT_MS / 1000:g} s."
                )
                raise InboxError(
                    "EVENT_LOCKED", f"{message} If this goes on, look for a consumer that hangs."
                ) from error
            case "3F000" | "42883":
                message += " Run `weir outbox install` on this database."
            case "25006":
                message += " The database is read-only."
            case "42501":
                message += " Grant its role usage on the schema weir, and execute on the function weir.mark_handled."
        raise InboxError("DATABASE_ERROR", message) from error
