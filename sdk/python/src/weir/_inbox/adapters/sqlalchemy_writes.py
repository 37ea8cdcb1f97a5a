"""The part of SQLAlchemy's adapter that knows whether a handler has written anything since its session's `commit`."""

import sys
from collections.abc import Callable
from typing import Any

from ..._libraries import is_a
from ..errors import InboxError
from ..statements import Statement

# The execution options of the SDK's statements.
OWN_STATEMENT = {"weir": True}
SAVEPOINT_CLAUSES = "SavepointClause", "ReleaseSavepointClause", "RollbackToSavepointClause"
# It is 0 until the transaction writes to a table outside the schema weir, and changes with each row that it writes.
# A savepoint at each commit would tell too, but more than 64 of those in a transaction slow the whole server down.
COUNT_WRITES = """select coalesce(sum(1 + pg_stat_get_xact_tuples_inserted(oid) + pg_stat_get_xact_tuples_updated(oid)
  + pg_stat_get_xact_tuples_deleted(oid)), 0)::text
from pg_class where relkind in ('r', 'f', 'm') and relnamespace <> 'weir'::regnamespace and oid = any(array(
  select relation from pg_locks
  where pid = pg_backend_pid() and mode in ('RowExclusiveLock', 'AccessExclusiveLock')))"""


class UncommittedWrites:
    """SQLAlchemy knows its own inserts, updates and deletes. About any other statement, PostgreSQL is asked."""

    def __init__(self, query: Callable[[Statement], str]) -> None:
        self.query = query
        self.are_certain = self.are_possible = False
        self.earlier: str | None = "0"
        """The count before the first statement that may have written. It is read only if such a statement comes."""

    def restart(self, *, are_certain: bool = False) -> None:
        self.are_certain, self.are_possible, self.earlier = are_certain, False, None

    def note(self, context: Any) -> None:  # noqa: ANN401
        """Takes the execution context of a statement that is about to run."""
        is_savepoint = is_a(context.invoked_statement, "sqlalchemy.sql.expression", *SAVEPOINT_CLAUSES)
        if self.are_certain or is_savepoint or context.execution_options.items() >= OWN_STATEMENT.items():
            return
        if context.isinsert or context.isupdate or context.isdelete:
            self.are_certain = True
        elif not self.are_possible:
            self.are_possible, self.earlier = True, self.earlier or self.count()

    def exist(self) -> bool:
        return self.are_certain or (self.are_possible and (self.earlier is None or self.count() != self.earlier))

    def count(self) -> str | None:
        """Returns None if the transaction has failed or ended, so that this error does not hide the handler's own."""
        try:
            return self.query((COUNT_WRITES, ()))
        except sys.modules["sqlalchemy"].exc.SQLAlchemyError, InboxError:
            return None
