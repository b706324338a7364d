"""The functions by which the dumps of PostgreSQL 18 set or clear the planner's statistics.

They check their relation and the user's privilege as PostgreSQL does.  They change nothing, because dsdb gathers its own statistics.
"""

from dsdb.sql.bind.context.session import current_database, names_of
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.rights import denied
from dsdb.sql.ddl.core.objects import visible_column
from dsdb.sql.errors import InvalidParameterError, WrongObjectTypeError
from dsdb.sql.session.context.execution import Execution
from dsdb.storage.datum import Datum


async def restore_statistics(execution: Execution, *pairs: Datum) -> bool:
    """Answer pg_restore_relation_stats() and pg_restore_attribute_stats(), which take names and values in turn.  Raises SqlErrors."""
    if len(pairs) % 2:
        raise InvalidParameterError("variadic arguments must be name/value pairs")
    given = dict(zip(pairs[::2], pairs[1::2]))
    _check(execution, given.get("schemaname"), given.get("relname"), given.get("attname"))
    return True


async def clear_statistics(execution: Execution, schema: Datum, name: Datum, column: Datum = None, _inherited: Datum = None) -> str:
    """Answer pg_clear_relation_stats() and pg_clear_attribute_stats().  Raises SqlErrors."""
    _check(execution, schema, name, column)
    return ""


def _check(execution: Execution, schema: Datum, name: Datum, column: Datum) -> None:
    """Check that a table or index exists with a column, and that the user may maintain it."""
    if not isinstance(schema, str) or not isinstance(name, str):
        missing = "relname" if isinstance(schema, str) else "schemaname"
        raise InvalidParameterError(f'argument "{missing}" must not be null')
    names = names_of(execution.catalog, execution.session)
    names.schema(schema)
    if (indexed := names.index((schema, name))) is not None:
        _check_maintains(execution, indexed[0])
        return
    table = names.table((schema, name))
    if table.is_view:
        raise WrongObjectTypeError(f'cannot modify statistics for relation "{name}"', detail="This operation is not supported for views.")
    _check_maintains(execution, table)
    if isinstance(column, str):
        visible_column(table, column)


def _check_maintains(execution: Execution, table: TableDescriptor) -> None:
    access = execution.access
    if not access.maintains(table) and not access.owns(current_database(execution.catalog, execution.session).owner_id):
        raise denied(table)
