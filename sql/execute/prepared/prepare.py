"""PREPARE and DEALLOCATE.

Invariants:
- A prepared statement belongs to its session.  A rollback neither removes nor restores it.
- PREPARE finds the same errors as running the statement would, and decides the types of all parameters.
"""

from collections.abc import Callable

import msgspec
from sqlglot import exp

from dsdb.sql.bind.statements.binder import StatementBinder
from dsdb.sql.errors import (
    DuplicatePreparedStatementError,
    IndeterminateTypeError,
    ProgramLimitError,
    UndefinedPreparedStatementError,
)
from dsdb.sql.execute.result import Result
from dsdb.sql.execute.services import Execution, Plan
from dsdb.sql.execute.session_state import PreparedStatement
from dsdb.sql.parse.parser import ParsedStatement, PrepareStatement
from dsdb.sql.parse.session.prepared import DeallocateStatement
from dsdb.sql.parse.writes.parts import WRITES, writes_in
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.types.sql_type import TEXT, UNKNOWN, SqlType

PREPARED_MAX = 10_000
"""Prepared statements of one session."""


class PreparePlan:
    """A planned PREPARE."""

    is_writing = False
    is_reading = True  # the catalogue, under its lease

    def __init__(
        self, prepare: PrepareStatement, binder: StatementBinder, plan: Callable[[ParsedStatement, StatementBinder], Plan]
    ) -> None:
        """plan: plans a statement."""
        statement = prepare.statement
        count = max(statement.parameters, len(prepare.types))
        declared = [UNKNOWN if node is None else binder.type_named(node) for node in prepare.types]
        declared += [UNKNOWN] * (count - len(declared))
        statement = msgspec.structs.replace(statement, parameters=count)
        inner = StatementBinder(binder.catalog, binder.session, declared, count)
        types = decide_types(statement, inner, plan)
        self._name = prepare.name
        self._prepared = PreparedStatement(statement=statement, types=types, columns=columns_of(statement, inner))

    async def run(self, execution: Execution) -> Result:
        """Keep the statement in the session."""
        prepared = execution.session.prepared
        if self._name in prepared:
            raise DuplicatePreparedStatementError(f'prepared statement "{self._name}" already exists')
        if len(prepared) >= PREPARED_MAX:
            raise ProgramLimitError(f"a session has at most {PREPARED_MAX} prepared statements", hint="DEALLOCATE some.")
        execution.session.take_prepared(self._name, self._prepared)
        return Result("PREPARE")


def decide_types(
    statement: ParsedStatement, binder: StatementBinder, plan: Callable[[ParsedStatement, StatementBinder], Plan]
) -> tuple[SqlType, ...]:
    """Plan a statement, and return the types of its parameters.  Raises IndeterminateTypeError, and the errors of the statement."""
    plan(statement, binder)
    types = list(binder.parameter_types.types(statement.parameters))
    used = _parameters_in(statement)
    for number, type_ in enumerate(types, start=1):
        if type_ == UNKNOWN and number not in used:
            raise IndeterminateTypeError(f"could not determine data type of parameter ${number}")
        types[number - 1] = TEXT if type_ == UNKNOWN else type_
    return tuple(types)


def _parameters_in(statement: ParsedStatement) -> set[int]:
    assert isinstance(statement.tree, exp.Expr), "as the parser checks"
    return {int(node.this.this) for node in statement.tree.find_all(exp.Parameter)}


def columns_of(statement: ParsedStatement, binder: StatementBinder) -> tuple[ResultColumn, ...] | None:
    """Return the columns of the result of a query or a change of rows; None if it returns no rows."""
    tree = statement.tree
    if not isinstance(tree, exp.Query | exp.Values) and not (isinstance(tree, WRITES) and tree.args.get("returning")):
        return None
    return binder.bind_writing(statement).columns if writes_in(tree) else binder.bind_query(tree).columns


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
