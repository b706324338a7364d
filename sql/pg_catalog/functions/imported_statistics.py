"""The functions by which the dumps of PostgreSQL 18 set or clear the planner's statistics.

They check their relation and the user's privilege as PostgreSQL does.  They change nothing, because dsdb gathers its own statistics.
"""

from collections.abc import Callable

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.rights import denied
from dsdb.sql.ddl.core.objects import visible_column
from dsdb.sql.errors import InvalidParameterError, WrongObjectTypeError
from dsdb.sql.pg_catalog.catalog_view import CatalogView
from dsdb.storage.datum import Datum


def _restore_statistics(view: CatalogView, *pairs: Datum) -> bool:
    """Answer pg_restore_relation_stats() and pg_restore_attribute_stats(), which take names and values in turn.  Raises SqlErrors."""
    if len(pairs) % 2:
        raise InvalidParameterError("variadic arguments must be name/value pairs")
    given = dict(zip(pairs[::2], pairs[1::2]))
    _check(view, given.get("schemaname"), given.get("relname"), given.get("attname"))
    return True


def _clear_statistics(view: CatalogView, schema: Datum, name: Datum, column: Datum = None, _inherited: Datum = None) -> str:
    """Answer pg_clear_relation_stats() and pg_clear_attribute_stats().  Raises SqlErrors."""
    _check(view, schema, name, column)
    return ""


def _check(view: CatalogView, schema: Datum, name: Datum, column: Datum) -> None:
    """Check that a table or index exists with a column, and that the user may maintain it."""
    if not isinstance(schema, str) or not isinstance(name, str):
        missing = "relname" if isinstance(schema, str) else "schemaname"
        raise InvalidParameterError(f'argument "{missing}" must not be null')
    names = view.names
    names.schema(schema)
    if (indexed := names.index((schema, name))) is not None:
        _check_maintains(view, indexed[0])
        return
    table = names.table((schema, name))
    if table.is_view:
        raise WrongObjectTypeError(f'cannot modify statistics for relation "{name}"', detail="This operation is not supported for views.")
    _check_maintains(view, table)
    if isinstance(column, str):
        visible_column(table, column)


def _check_maintains(view: CatalogView, table: TableDescriptor) -> None:
    if not view.access.maintains(table) and not view.access.owns(view.database.owner_id):
        raise denied(table)


IMPORT_FUNCTIONS: dict[str, Callable[..., Datum]] = {
    **dict.fromkeys(("pg_restore_relation_stats", "pg_restore_attribute_stats"), _restore_statistics),
    **dict.fromkeys(("pg_clear_relation_stats", "pg_clear_attribute_stats"), _clear_statistics),
}
