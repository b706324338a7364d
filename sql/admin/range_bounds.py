"""SPLIT AT and UNSPLIT, of tables and of indexes."""

from dsdb.sql.bind.context.binder import Compiled, StatementBinder
from dsdb.sql.bind.context.session import find_table, names_of
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.ddl.schema.alter.indexes import named_index
from dsdb.sql.errors import (
    DatatypeMismatchError,
    FeatureNotSupportedError,
    InvalidColumnReferenceError,
    ObjectNotInStateError,
    SqlSyntaxError,
    UndefinedObjectError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.admin.ranges import SplitAtStatement
from dsdb.sql.ports.cluster import RefusedError
from dsdb.sql.session.context.services import Execution
from dsdb.sql.session.state.result import Result
from dsdb.sql.table.index_table import index_table, is_inverted
from dsdb.sql.table.partitions.tree import refuse_partitioned
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.text.plurals import counted


class SplitPlan:
    """A planned SPLIT AT, by which each row becomes the start of a range, or UNSPLIT, which undoes that."""

    is_writing = False
    is_reading = False

    def __init__(self, statement: SplitAtStatement, binder: StatementBinder) -> None:
        self._statement = statement
        self._rows = rows_of(_stored_table(statement, binder))
        columns, what = self._rows.key_columns(), statement.action
        if statement.rows and is_inverted(self._rows.table.primary):
            raise FeatureNotSupportedError(f"{what} takes no inverted index, because its keys are not values of columns")
        if statement.rows and statement.kind == "TABLE" and columns[0].hidden:
            raise InvalidColumnReferenceError(f'table "{self._rows.table.name}" has no primary key to split at')
        self._points: list[list[Compiled]] = []
        for row in statement.rows:
            if len(row) > len(columns):
                key = "primary key" if statement.kind == "TABLE" else "index's key"
                raise SqlSyntaxError(f"{what} takes at most {counted(len(columns), 'value')} a row: the columns of the {key}")
            bound = [binder.bind_assignment(value, QueryScope((), ()), column, what) for value, column in zip(row, columns)]
            self._points.append([binder.compile(value, {}) for value in bound])

    async def run(self, execution: Execution) -> Result:
        """Split or merge the ranges at the rows."""
        statement, cluster, keys = self._statement, execution.services.cluster, []
        for point in self._points:
            values = [value((), execution.parameters) for value in point]
            if any(value is None for value in values):
                raise DatatypeMismatchError(f"{statement.action} takes no NULL")
            keys += [self._rows.key_codec.encode_prefix(values, start) for start in self._rows.starts(values)]
        if statement.action == "UNSPLIT ALL":
            keys = [info.start_key for info in await cluster.ranges(self._rows.span) if info.start_key > self._rows.prefix]
        try:
            await (cluster.split if statement.action == "SPLIT AT" else cluster.unsplit)(keys)
        except RefusedError as error:
            raise ObjectNotInStateError(str(error)) from error
        return Result(f"ALTER {statement.kind}", row_count=None)


def _stored_table(statement: SplitAtStatement, binder: StatementBinder) -> TableDescriptor:
    """Return the table that a statement names, or its index as a table.  The user must own it."""
    if statement.kind == "TABLE":
        if names_of(binder.catalog, binder.session).index(statement.table) is not None:
            raise WrongObjectTypeError(f'"{statement.table[-1]}" is not a table', hint="Use ALTER INDEX.")
        table = find_table(statement.table, binder.catalog, binder.session)
        refuse_partitioned(table, "SPLIT AT")
        index = table.primary
    elif (found := named_index(statement.table, binder.catalog, binder)) is not None:
        table, index = found
    else:
        raise UndefinedObjectError(f'index "{statement.table[-1]}" does not exist')
    binder.access.check_owner(table)
    return table if index is table.primary else index_table(table, index)
