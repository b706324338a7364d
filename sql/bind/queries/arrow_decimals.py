"""Finds the plain NUMERIC columns of a query that clients get as Arrow's decimals, and not as texts.

    CREATE TABLE r AS SELECT price * qty AS total …     the column is plain NUMERIC, and remembers numeric(19,2)
    SELECT total, max(total) OVER () FROM r             both leave as decimal128(19, 2), or in a wider type if the values need one

The *Arrow decimal* of a column is the type in which its expression left dsdb, or COMPUTED_NUMERIC if only the values decide.  A table
stores it (`ColumnDescriptor.arrow_decimal`), and a view takes it from its query.  A column that a user declared as NUMERIC has none.

Invariants:
- It changes no value and no type in SQL.

Not here: the conversion, which the client makes (`dsdb.files.decimal_columns`).
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress

import msgspec

from dsdb.sql.bind.queries.output_names import is_computed_numeric
from dsdb.sql.bind.queries.scope import BoundQuery, QueryScope, RelationColumn
from dsdb.sql.bind.queries.state import QueryState
from dsdb.sql.bind.queries.views import bind_view
from dsdb.sql.bind.stored.notes import noting
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.errors import SqlError
from dsdb.sql.ir.relational import Select, SubQuery
from dsdb.sql.ir.scalars import ColumnRef, Scalar
from dsdb.sql.resources.sized_cache import SizedCache
from dsdb.sql.types.sql_type import COMPUTED_NUMERIC, SqlType

_of_materialized = SizedCache[tuple[SqlType | None, ...]](bytes_max=4 << 20, entries_max=1_000)


def of_output(state: QueryState, output: RelationColumn, value: Scalar, scope: QueryScope | None) -> RelationColumn:
    """Return an output of a SELECT with the Arrow decimal that it gets from the columns in its value."""
    known = dict(state.arrow_decimals)
    while scope is not None:
        columns = [*scope.visible, *[each for relation in scope.relations for each in relation.columns]]
        known |= {each.duckdb_name: each.arrow_decimal for each in columns if each.arrow_decimal}
        scope = scope.parent
    if not known or (found := _of_value(value, known)) is None:
        return output
    state.arrow_decimals[output.duckdb_name] = found
    return msgspec.structs.replace(output, arrow_decimal=found)


def _of_value(value: Scalar, known: Mapping[str, SqlType]) -> SqlType | None:
    if not value.type.has_plain_decimals:
        return None
    if isinstance(value, ColumnRef):
        return known.get(value.name)
    if isinstance(value, SubQuery):
        return known.get(value.query.columns[0])
    found = next(filter(None, (_of_value(each, known) for each in value.operands)), None)
    return COMPUTED_NUMERIC if found and is_computed_numeric(value) else found


def of_view(query: BoundQuery) -> list[SqlType | None]:
    """Return the Arrow decimal for each column of a view's query.  A column that has a precision gives that type."""
    values = query.tree.values if isinstance(query.tree, Select) else []
    computed = [is_computed_numeric(each) for each in values] if len(values) == len(query.columns) else [False] * len(query.columns)
    return [
        COMPUTED_NUMERIC if is_computed else column.arrow_decimal or column.type.fixed_decimal
        for column, is_computed in zip(query.columns, computed)
    ]


def of_materialized(state: QueryState, view: TableDescriptor, columns: Sequence[RelationColumn]) -> tuple[RelationColumn, ...]:
    """Return the columns of a materialised view with the Arrow decimals of its query."""
    if not any(each.type.has_plain_decimals for each in columns):
        return tuple(columns)
    tables = [state.catalog.table_by_id(each.table_id) for each in view.references]
    key = (view.query, view.references, *[table and table.columns for table in tables])
    if (found := _of_materialized.get(key)) is None:
        found = ()
        # The statement reads neither the tables of this query nor its functions, so it must not note them.
        with noting(), suppress(SqlError):
            shown = [each for each in view.columns if not each.hidden]
            found = tuple(of_view(bind_view(state.apart(), msgspec.structs.replace(view, columns=tuple(shown)))))
        _of_materialized.keep(key, found, 2 * len(view.query or ""))
    marked = [msgspec.structs.replace(column, arrow_decimal=decimal) for column, decimal in zip(columns, found)]
    return (*marked, *columns[len(marked) :])
