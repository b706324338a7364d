"""PREPARE and DEALLOCATE.

Invariants:
- A prepared statement belongs to its session.  A rollback neither removes nor restores it.
- PREPARE finds the same errors as running the statement would, and decides the types of all parameters.
"""

from dsdb.sql.bind.statements.bound_statement import Prepare
from dsdb.sql.errors import (
    DuplicatePreparedStatementError,
    ProgramLimitError,
    UndefinedPreparedStatementError,
)
from dsdb.sql.parse.session.calls import DeallocateStatement
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Result

PREPARED_MAX = 10_000
"""Prepared statements of one session."""


class PreparePlan:
    """A planned PREPARE."""

    is_writing = False
    is_reading = True  # the catalogue, under its lease

    def __init__(self, prepare: Prepare) -> None:
        self._name, self._prepared = prepare.name, prepare.prepared

    async def run(self, execution: Execution) -> Result:
        """Keep the statement in the session."""
        prepared = execution.session.prepared
        if self._name in prepared:
            raise DuplicatePreparedStatementError(f'prepared statement "{self._name}" already exists')
        if len(prepared) >= PREPARED_MAX:
            raise ProgramLimitError(f"a session has at most {PREPARED_MAX} prepared statements", hint="DEALLOCATE some.")
        execution.session.take_prepared(self._name, self._prepared)
        return Result("PREPARE")


class DeallocatePlan:
    """DEALLOCATE."""

    is_writing = is_reading = False

    def __init__(self, statement: DeallocateStatement) -> None:
        self._name = statement.name

    async def run(self, execution: Execution) -> Result:
        """Forget one prepared statement, or all."""
        prepared = execution.session.prepared
        if self._name is None:
            prepared.clear()
            return Result("DEALLOCATE ALL")
        if prepared.pop(self._name, None) is None:
            raise UndefinedPreparedStatementError(f'prepared statement "{self._name}" does not exist')
        return Result("DEALLOCATE")
