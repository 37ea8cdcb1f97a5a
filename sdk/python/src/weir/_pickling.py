"""Lets the package's exceptions cross between processes, as from a ProcessPoolExecutor or a Celery worker."""

from typing import Any


class PicklableError(Exception):
    """It is unpickled without a call of `__init__`, whose parameters may differ from the exception's `args`."""

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self).__new__, (type(self), *self.args), vars(self)
