"""SET CONSTRAINTS: when the transaction runs its deferrable constraints and constraint triggers.  COMMIT runs it for all of them."""

from dsdb.sql.bind.statements.session import current_database
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.errors import NoActiveTransactionError, UndefinedObjectError, WrongObjectTypeError
from dsdb.sql.execute.connection.result import Notice, Result
from dsdb.sql.execute.connection.trigger_queue import Constraint
from dsdb.sql.execute.context.services import Execution
from dsdb.sql.execute.writes.statement_end import run_deferred
from dsdb.sql.parse.constraint_words import SetConstraints

_TAG = "SET CONSTRAINTS"
_NOT_IN_BLOCK = Notice("SET CONSTRAINTS can only be used in transaction blocks", NoActiveTransactionError.sqlstate, "WARNING")


class SetConstraintsPlan:
    """A planned SET CONSTRAINTS."""

    is_writing = False
    is_reading = True

    def __init__(self, statement: SetConstraints) -> None:
        self._statement = statement

    async def run(self, execution: Execution) -> Result:
        """Set the constraints, and run those that are no longer deferred.  Raises their errors."""
        transaction, is_deferred = execution.session.transaction, self._statement.is_deferred
        if transaction is None:
            return Result(_TAG, notices=(_NOT_IN_BLOCK,))
        if self._statement.is_commit:
            await run_deferred(transaction.deferred, execution, is_commit=True)
            return Result(_TAG)
        names = [parts[-1] for parts in self._statement.names]
        for name in names:
            _check_name(name, execution, is_deferred=is_deferred)
        before = transaction.constraint_modes
        transaction.constraint_modes = {**before, **dict.fromkeys(names, is_deferred)} if names else {"": is_deferred}
        if not is_deferred:
            try:
                await run_deferred(transaction.deferred, execution, is_commit=False)
            except BaseException:
                transaction.constraint_modes = before
                raise
        return Result(_TAG)


def _check_name(name: str, execution: Execution, *, is_deferred: bool) -> None:
    """Raise an error unless a constraint of this name exists, and can be deferred if it is to be."""
    tables = execution.catalog.tables(current_database(execution.catalog, execution.session).database_id)
    found = [each for table in tables for each in _deferrable_kinds(table) if each.name == name]
    if not found and all(check.name != name for table in tables for check in table.checks):
        raise UndefinedObjectError(f'constraint "{name}" does not exist')
    if is_deferred and not any(each.is_deferrable for each in found):
        raise WrongObjectTypeError(f'constraint "{name}" is not deferrable')


def _deferrable_kinds(table: TableDescriptor) -> tuple[Constraint, ...]:
    return (table.primary, *table.indexes, *table.foreign_keys, *[trigger for trigger in table.triggers if trigger.is_constraint])


__all__ = ["SetConstraintsPlan"]
