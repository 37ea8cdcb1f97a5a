"""pydantic dumps only the fields that are in memory, and SQLAlchemy unloads a SQLModel row's fields at each commit."""

import sys
from collections import deque
from collections.abc import Mapping, Set
from dataclasses import fields, is_dataclass
from typing import Any

from ._libraries import is_a

NOT_LOADED = (
    "{path}, a row of {model}, has expired or deferred fields that cannot be loaded here. Load them first with "
    "session.refresh(row, {names}), which you await in an async session, or set expire_on_commit=False."
)


def load_rows(path: str, value: Any, seen: set[int]) -> None:  # noqa: ANN401
    """Loads the expired and deferred fields of every row in the value, or raises a ValueError."""
    if id(value) in seen or isinstance(value, str | int | float | None) or "sqlalchemy.orm" not in sys.modules:
        return
    if is_a(value, "pydantic", "BaseModel"):
        names = [name for name, field in type(value).model_fields.items() if not field.exclude]
        load_fields(path, value, names)
        members = {name: vars(value).get(name) for name in names} | (getattr(value, "model_extra", None) or {})
    elif is_dataclass(value) and not isinstance(value, type):
        members = {field.name: getattr(value, field.name, None) for field in fields(value)}
    elif isinstance(value, Mapping | list | tuple | Set | deque):
        members = dict(value if isinstance(value, Mapping) else enumerate(value))
    else:
        return
    seen.add(id(value))
    for key, member in members.items():
        load_rows(f"{path}[{key!r}]", member, seen)


def load_fields(path: str, model: object, names: list[str]) -> None:
    sqlalchemy = sys.modules["sqlalchemy"]
    if (state := sqlalchemy.inspect(model, raiseerr=False)) is None or not state.has_identity:
        return
    missing = [*filter(state.unloaded.__contains__, names)]
    for name in missing:
        problem = ValueError(NOT_LOADED.format(path=path, model=type(model).__name__, names=missing))
        # Without `await`, an async session would fail halfway through its query.
        if state.async_session is not None:
            raise problem
        try:
            getattr(model, name)
        except (sqlalchemy.exc.InvalidRequestError, sqlalchemy.orm.exc.DetachedInstanceError) as error:
            raise problem from error
