"""Writes a client's warnings and errors."""

import logging
import math
import sys
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from contextlib import closing, suppress
from contextvars import copy_context
from functools import partial
from traceback import print_exception, walk_tb
from typing import Any, Protocol

from ._deliveries.django_connections import is_refused_in_event_loop, open_connections
from ._deliveries.threads import DaemonThreads
from ._redaction import redacted

# In seconds. How long an event loop waits for a log handler that runs in another thread.
THREAD_WAIT = 1


class Logger(Protocol):
    """A `logging.Logger`, or anything else whose two methods take the same arguments."""

    def warning(self, msg: str, /, *args: object, exc_info: Any) -> object: ...  # noqa: ANN401
    def error(self, msg: str, /, *args: object, exc_info: Any) -> object: ...  # noqa: ANN401


class Log:
    """It never raises, because a broken logger must not decide what becomes of an event.

    If a log handler fails, the other handlers still get the message, and so does standard error.
    """

    def __init__(self, logger: Logger | None) -> None:
        self.logger = logging.getLogger("weir") if logger is None else logger
        if not all(callable(getattr(self.logger, name, None)) for name in ("warning", "error")):
            raise TypeError("logger must have the methods warning and error, as a logging.Logger does.")
        self.quiet_until: dict[str, float] = {}
        self.in_thread: tuple[Future[object], float] | None = None
        """The latest call of a log handler in another thread, and its deadline."""

    def warn(self, message: str, *arguments: object, error: BaseException | None = None) -> None:
        self.write("warning", message, arguments, error)

    def warn_once(
        self, message: str, subject: str, *, error: BaseException | None = None, per: float = math.inf
    ) -> None:
        """Skips a warning that it has written for the same subject within `per` seconds."""
        if (now := time.monotonic()) >= self.quiet_until.get(message % subject, now):
            self.quiet_until[message % subject] = now + per
            self.warn(message, subject, error=error)

    def error(self, message: str, *arguments: object, error: BaseException | None = None) -> None:
        self.write("error", message, arguments, error)

    def write(self, level: str, message: str, arguments: tuple[object, ...], error: BaseException | None) -> None:
        with suppress(Exception):
            *shown, exc_info = (
                redacted(each) if isinstance(each, BaseException) else each for each in (*arguments, error)
            )
            call_logger = partial(getattr(self.logger, level), message, *shown, exc_info=exc_info)
            if self.is_stuck() or not self.attempt(call_logger):
                print(message % tuple(shown) if shown else message, file=sys.stderr)
                if isinstance(exc_info, BaseException):
                    print_exception(exc_info)

    def is_stuck(self) -> bool:
        """Whether a log handler hangs in its thread. It then holds its lock, for which the logger would wait."""
        if self.in_thread is None:
            return False
        call, deadline = self.in_thread
        return not wait([call], max(0, deadline - time.monotonic())).done

    def attempt(self, write: Callable[[], object]) -> bool:
        """Returns whether every log handler has taken the message."""
        try:
            write()
        except Exception as failure:  # noqa: BLE001
            failed, *remaining = unfinished_handlers(failure) or [write]
            is_written = is_refused_in_event_loop(failure) and not self.is_stuck() and self.write_in_thread(failed)
            return all([is_written, *map(self.attempt, remaining)])
        return True

    def write_in_thread(self, write: Callable[[], object]) -> bool:
        """For a log handler that uses Django's ORM, which refuses to run in the thread of an event loop."""

        def write_and_close() -> None:
            try:
                write()
            finally:
                for each in open_connections():
                    each.close()

        with suppress(Exception), closing(DaemonThreads()) as threads:
            call = threads.submit(partial(copy_context().run, write_and_close))
            self.in_thread = call, time.monotonic() + THREAD_WAIT
            call.result(THREAD_WAIT)
            return True
        return False


def unfinished_handlers(failure: Exception) -> list[Callable[[], object]]:
    """Returns a call of the log handler that has raised, and one of each handler that the logger has then skipped."""
    # Only the traceback shows how far the logger got. It has Logger.handle(record), and then Handler.handle(record).
    calls = [frame.f_locals for frame, _ in walk_tb(failure.__traceback__) if frame.f_code.co_name == "handle"]
    with suppress(StopIteration, LookupError, ValueError):
        logger = next(each["self"] for each in calls if isinstance(each.get("self"), logging.Logger))
        failed = next(each for each in calls if isinstance(each.get("self"), logging.Handler))
        handlers, record = [*logger.handlers], failed["record"]
        while logger.propagate and (logger := logger.parent):
            handlers += logger.handlers
        handlers = handlers[handlers.index(failed["self"]) :]
        return [partial(each.handle, record) for each in handlers if record.levelno >= each.level]
    return []
