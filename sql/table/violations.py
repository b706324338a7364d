"""PostgreSQL's errors for rows that violate a unique index or a foreign key."""

from collections.abc import Callable, Sequence
from typing import Any

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.errors import ForeignKeyViolationError, RestrictViolationError, UniqueViolationError, concerning
from dsdb.sql.table.references import Reference
from dsdb.sql.table.table_rows import Row, TableRows
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.text_format import format_text
from dsdb.storage.datum import Datum


def unique_violation(
    rows: TableRows, key_values: Sequence[Datum], show: Callable[[Any, SqlType], str] = format_text
) -> UniqueViolationError:
    """Return the error for a duplicate key.  rows: of the primary index, or of another one (`index_table`)."""
    table = rows.table
    named = list(zip(rows.key_columns(), key_values))
    names = ", ".join(column.name for column, _ in named)
    values = ", ".join("null" if value is None else show(value, column.type) for column, value in named)
    error = UniqueViolationError(
        f'duplicate key value violates unique constraint "{table.primary.name}"', detail=f"Key ({names})=({values}) already exists."
    )
    error.shown_values = table.table_id, tuple([column.column_id for column, _ in named]), None
    return concerning(error, table, constraint=table.primary.name)


def missing_parent(reference: Reference, row: Row) -> ForeignKeyViolationError:
    """Return the error for a row of the child that refers to a key which does not exist."""
    child, key, parent = reference.child, reference.foreign_key, reference.parent
    positions = {column.column_id: position for position, column in enumerate(child.columns)}
    spelled = spelled_key(child, key.columns, [row[positions[each]] for each in key.columns])
    error = ForeignKeyViolationError(
        f'insert or update on table "{child.name}" violates foreign key constraint "{key.name}"',
        detail=f'Key {spelled} is not present in table "{parent.name}".',
    )
    error.shown_values = child.table_id, key.columns, f'Key is not present in table "{parent.name}".'
    return concerning(error, child, constraint=key.name)


def referenced_row(reference: Reference, row: Row, *, is_restrict: bool = False) -> ForeignKeyViolationError:
    """Return the error for a row of the parent whose old key other rows refer to."""
    child, key, parent = reference.child, reference.foreign_key, reference.parent
    # The ids in the foreign key are those of the table that it names, and `parent` may be a partition of that.
    referenced = parent if reference.tree is None else reference.tree.table
    positions = {column.name: position for position, column in enumerate(parent.columns)}
    places = [positions[referenced.column_by_id(each).name] for each in key.parent_columns]
    column_ids = tuple([parent.columns[at].column_id for at in places])
    spelled = spelled_key(parent, column_ids, [row[at] for at in places])
    setting, state = ("RESTRICT setting of ", "referenced") if is_restrict else ("", "still referenced")
    error = (RestrictViolationError if is_restrict else ForeignKeyViolationError)(
        f'update or delete on table "{parent.name}" violates {setting}foreign key constraint "{key.name}" on table "{child.name}"',
        detail=f'Key {spelled} is {state} from table "{child.name}".',
    )
    error.shown_values = parent.table_id, column_ids, f'Key is {state} from table "{child.name}".'
    return concerning(error, child, constraint=key.name)


def spelled_key(table: TableDescriptor, column_ids: Sequence[int], values: Sequence[Datum]) -> str:
    """Return the values of some columns as `(a, b)=(1, 2)`."""
    columns = [table.column_by_id(column_id) for column_id in column_ids]
    shown = ["null" if value is None else format_text(value, column.type) for column, value in zip(columns, values)]
    return f"({', '.join(column.name for column in columns)})=({', '.join(shown)})"
