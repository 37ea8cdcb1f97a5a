"""Notices when a Django transaction that a handler has begun itself rolls back, although the handler sees no error."""

import sys
from collections.abc import Callable
from typing import Any

# libpq's status of a transaction in which a statement has failed.
IN_ERROR = 3


def on_silent_rollback(connection: Any, callback: Callable[[], object]) -> None:  # noqa: ANN401
    """Calls back if the open transaction ends with a failed statement whose error was caught. Only Django can tell."""
    if not getattr(connection, "in_atomic_block", False):
        return
    # `django.db.connection` is only a proxy for this thread's connection.
    own = sys.modules["django.db"].connections[connection.alias]

    # The application may have replaced these methods too, or an earlier call in this transaction.
    replaced = {name: vars(own)[name] for name in ("commit", "rollback") if name in vars(own)}
    replaced = getattr(replaced.get("commit"), "__dict__", {}).get("weir_replaced", replaced)

    def watch(method: str) -> None:
        def end() -> None:
            del own.commit, own.rollback
            vars(own).update(replaced)
            # While an exception leaves `atomic`, the handler knows about the rollback.
            if sys.exception() is None and own.connection and own.connection.info.transaction_status == IN_ERROR:
                callback()
            getattr(own, method)()

        vars(end)["weir_replaced"] = replaced
        setattr(own, method, end)

    # Django has a hook for a commit, but none for a rollback.
    watch("commit")
    watch("rollback")
