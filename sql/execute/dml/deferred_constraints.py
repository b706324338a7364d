"""SET CONSTRAINTS: when the transaction checks its deferrable foreign keys.  COMMIT runs it for all of them, as IMMEDIATE."""

from dsdb.sql.bind.statements.session import current_database
from dsdb.sql.catalog.descriptors import ForeignKeyDescriptor
from dsdb.sql.errors import NoActiveTransactionError, UndefinedObjectError, WrongObjectTypeError
from dsdb.sql.execute.dml.foreign_keys import check_deferred_keys
from dsdb.sql.execute.result import Notice, Result
from dsdb.sql.execute.services import Execution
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
        """Set the constraints, and check those that are no longer deferred.  Raises ForeignKeyViolationError."""
        transaction, is_deferred = execution.session.transaction, self._statement.is_deferred
        if transaction is None:
            return Result(_TAG, notices=(_NOT_IN_BLOCK,))
        names = [parts[-1] for parts in self._statement.names]
        for name in names:
            _check_deferrable(name, execution)
        before = transaction.constraint_modes
        transaction.constraint_modes = {**before, **dict.fromkeys(names, is_deferred)} if names else {"": is_deferred}
        if not is_deferred:
            try:
                await check_deferred_keys(transaction, execution)
            except BaseException:
                transaction.constraint_modes = before
                raise
        return Result(_TAG)


def _check_deferrable(name: str, execution: Execution) -> None:
    """Raise an error unless a constraint of this name can be deferred."""
    database = current_database(execution.catalog, execution.session)
    tables = execution.catalog.tables(database.database_id)
    found: list[ForeignKeyDescriptor] = [key for table in tables for key in table.foreign_keys if key.name == name]
    others = [constraint.name for table in tables for constraint in (table.primary, *table.indexes)]
    if not found and name not in others and all(check.name != name for table in tables for check in table.checks):
        raise UndefinedObjectError(f'constraint "{name}" does not exist')
    if not any(key.is_deferrable for key in found):
        raise WrongObjectTypeError(f'constraint "{name}" is not deferrable')


__all__ = ["SetConstraintsPlan"]
