"""Applies the simplest conditions of a table with Arrow, which takes a tenth of the time of the smallest query in DuckDB.

    year = $1 + 1 AND month <= 3 AND state IN ('CA', 'WA')      constraints on integers and dates, and values of texts

Invariants:
- Every row that satisfies the conditions is kept.  Rows that a scan has marked as invisible may be kept too.
"""

from collections.abc import Iterator, Sequence
from functools import reduce

import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.plan.access.constraints import NULL_VALUE, Constraint, values_for
from dsdb.sql.plan.duckdb_plans.select import LeafPlan
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import datums_to_arrow
from dsdb.storage.errors import ValueRangeError

with deferrable_imports():
    import pyarrow.compute as pc

_ORDERED = (TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT, TypeName.DATE)
_TEXTS = (TypeName.TEXT, TypeName.VARCHAR)


def has_only_constraints(leaf: LeafPlan) -> bool:
    """Tell whether `constrained_rows` can apply all conditions of a leaf."""
    constraints, positions = leaf.access.bounding, {position for _, position in leaf.columns}
    return 0 < len(constraints) == len(leaf.filters) and all(
        each.position in positions and _is_testable(each, leaf.table.columns[each.position].type) for each in constraints
    )


def _is_testable(constraint: Constraint, type_: SqlType) -> bool:
    is_plain_text = type_.name in _TEXTS and type_.has_plain_equality and not type_.has_key_bytes
    return constraint.is_exact and (type_.name in _ORDERED or (is_plain_text and bool(constraint.values)))


def constrained_rows(leaf: LeafPlan, rows: pa.Table, columns: Sequence[str], parameters: Sequence[Datum]) -> pa.Table | None:
    """Return some columns of the rows that pass; None if a value does not fit the type of its column.  Raises SqlErrors about values."""
    names = {position: name for name, position in leaf.columns}
    try:
        tests = [
            test
            for each in leaf.access.bounding
            for test in _tests(each, rows.column(names[each.position]), leaf.table.columns[each.position].type, parameters)
        ]
    except ValueRangeError:
        return None
    return rows.select(columns).filter(reduce(pc.and_, tests))


def _tests(constraint: Constraint, column: pa.ChunkedArray, type_: SqlType, parameters: Sequence[Datum]) -> Iterator[pa.ChunkedArray]:
    """Yield at least one array that is true for the values that pass.  Raises ValueRangeError."""
    layout = layout_column(0, type_)
    if constraint.values:
        # The NULL of a parameter equals nothing, but that of IS NULL finds rows.
        values = [each for value in constraint.values for each in values_for(value, parameters) if each is not None or value is NULL_VALUE]
        yield pc.is_in(column, datums_to_arrow(layout, values))
        return
    yield column.is_valid()
    for limit, strict, inclusive in ((constraint.lower, pc.greater, pc.greater_equal), (constraint.upper, pc.less, pc.less_equal)):
        if limit is not None and (bound := limit(parameters)) is not None:
            yield (inclusive if bound.inclusive else strict)(column, datums_to_arrow(layout, [bound.value])[0])
