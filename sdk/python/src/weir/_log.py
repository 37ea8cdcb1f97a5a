"""Writes a client's warnings and errors."""

import logging
import math
import time
from contextlib import suppress
from typing import Any, Protocol

from ._redaction import redacted


class Logger(Protocol):
    """A `logging.Logger`, or anything else whose two methods take the same arguments."""

    def warning(self, msg: str, /, *args: object, exc_info: Any) -> object: ...  # noqa: ANN401
    def error(self, msg: str, /, *args: object, exc_info: Any) -> object: ...  # noqa: ANN401


class Log:
    """It never raises, because a broken logger must not decide what becomes of an event."""

    def __init__(self, logger: Logger | None) -> None:
        self.logger = logging.getLogger("weir") if logger is None else logger
        if not all(callable(getattr(self.logger, name, None)) for name in ("warning", "error")):
            raise TypeError("logger must have the methods warning and error, as a logging.Logger does.")
        self.quiet_until: dict[str, float] = {}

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
            getattr(self.logger, level)(message, *shown, exc_info=exc_info)
