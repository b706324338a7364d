"""Tests conditions on a sample of some thousand rows of a table, in some microseconds each.

Comparisons, IN, IS NULL, LIKE and their combinations run over whole columns.  Other expressions that our evaluator knows run over
`FEW_ROWS` rows, one by one.

Not here: what this means for the whole table (`selectivity`).
"""

from collections.abc import Mapping, Sequence
from decimal import Decimal
from functools import reduce

import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.errors import SqlError
from dsdb.sql.ir.evaluate import compile_scalar, is_evaluable
from dsdb.sql.ir.rewriting import column_names, has_node
from dsdb.sql.ir.scalars import (
    And,
    Cast,
    ColumnRef,
    Comparator,
    Comparison,
    InList,
    IsNull,
    Not,
    Or,
    Scalar,
    call_of,
    constant_of,
    is_constant,
)
from dsdb.sql.statistics.gathering import VALUE_BYTES
from dsdb.sql.types.sql_type import NUMERIC, SqlType, TypeName
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import array_to_datums, arrow_type, datums_to_arrow, field_name
from dsdb.storage.errors import ValueRangeError

with deferrable_imports():
    import pyarrow.compute as pc

FEW_ROWS = 200
"""Rows for conditions that are evaluated row by row, which takes a millisecond or two."""
_EXACT = {(TypeName.DATE, TypeName.TIMESTAMP), (TypeName.REAL, TypeName.DOUBLE)}
"""Casts that Arrow does as SQL wants."""


class UnclearError(Exception):
    """The sample cannot decide a condition."""


class SampledRows:
    """A sample.  arrays: its columns by their `field_name`.  positions: of the table's columns, by the DuckDB names of one use."""

    def __init__(
        self, arrays: Mapping[str, pa.Array], table: TableDescriptor, positions: Mapping[str, int], parameters: Sequence[Datum]
    ) -> None:
        self.row_count = len(next(iter(arrays.values())))
        self._arrays, self._columns, self._positions = arrays, table.columns, positions
        self._parameters = parameters

    def has(self, name: str) -> bool:
        """Tell whether the sample has a column."""
        return name in self._positions and self._field(name) in self._arrays

    def _field(self, name: str) -> str:
        return field_name(self._columns[self._positions[name]].column_id)

    def column(self, name: str) -> pa.Array:
        """Return a column.  Raises UnclearError if the sample does not have it."""
        if not self.has(name):
            raise UnclearError(name)
        return self._arrays[self._field(name)]

    def passing(self, condition: Scalar) -> pa.Array | None:
        """Say of each row whether it passes a bound condition, or NULL.  Return None if that takes more than whole columns."""
        try:
            truth = self._truth(condition)
            # A condition without columns has one value for all rows.
            return pa.repeat(truth, self.row_count) if isinstance(truth, pa.Scalar) else truth
        except UnclearError, pa.ArrowException, SqlError, ValueRangeError, KeyError, TypeError, OverflowError:
            return None

    def _truth(self, node: Scalar) -> pa.Array:
        match node:
            case And():
                return reduce(pc.and_kleene, map(self._truth, node.operands))
            case Or():
                return reduce(pc.or_kleene, map(self._truth, node.operands))
            case Not():
                return pc.invert(self._truth(node.operands[0]))
            case ColumnRef():
                return self.column(node.name)
            case IsNull():
                return pc.is_null(self._values(node.operands[0]))
            case InList():
                values = [constant_value(item, self._parameters) for item in node.operands[1:]]
                present = datums_to_arrow(layout_column(0, node.operands[0].type), [value for value in values if value is not None])
                return pc.is_in(self._values(node.operands[0]), value_set=present)
            case Comparison() if node.operator in _COMPARISONS:
                return pc.call_function(_COMPARISONS[node.operator], [*map(self._values, node.operands)])
        if (call_of(node) or "").startswith("~~("):
            text, pattern, *escape = node.operands
            value = None if escape else constant_value(pattern, self._parameters)
            if isinstance(value, str):
                return pc.match_like(self._values(text), value)
        raise UnclearError(type(node).__name__)

    def _values(self, node: Scalar) -> pa.Array | pa.Scalar:
        if node.type.has_key_bytes:
            raise UnclearError(type(node).__name__)
        if isinstance(node, ColumnRef):
            return self.column(node.name)
        if not has_node(node, ColumnRef):
            value, layout = constant_value(node, self._parameters), layout_column(0, node.type)
            if isinstance(value, Decimal) and not value.is_finite():
                raise UnclearError(type(node).__name__)
            return pa.scalar(value) if layout.is_unbounded else datums_to_arrow(layout, [value])[0]
        if isinstance(node, Cast):
            source, target = node.operands[0].type, node.type
            if (source.is_text and target.is_text) or source == target:
                return self._values(node.operands[0])
            if (source.name, target.name) in _EXACT or (source.is_integer and (target.is_integer or target.is_float)):
                return self._values(node.operands[0]).cast(arrow_type(layout_column(0, target)))
            if source.is_numeric and target == NUMERIC and source != NUMERIC:
                return self._values(node.operands[0])
        raise UnclearError(type(node).__name__)

    def passing_share(self, condition: Scalar) -> float:
        """Evaluate a condition on some rows; return the share that passes, at least half a row.  Raises UnclearError."""
        if not is_evaluable(condition) or not self.row_count:
            raise UnclearError(type(condition).__name__)
        names = sorted(column_names([condition]))
        rows = min(FEW_ROWS, self.row_count)
        # The sample is in key order: take rows at equal distances.
        places = pa.array([number * self.row_count // rows for number in range(rows)])
        try:
            columns = [valid_datums(self._columns[self._positions[name]].type, self.column(name).take(places)) for name in names]
            test = compile_scalar(condition, {name: at for at, name in enumerate(names)})
            passed = sum(test(row, self._parameters) is True for row in (zip(*columns) if columns else [()] * rows))
        except (SqlError, ValueRangeError, KeyError) as error:
            raise UnclearError(str(error)) from error
        return max(passed, 0.5) / rows


def valid_datums(type_: SqlType, sampled: pa.Array) -> list[Datum]:
    """Return sampled values.  Raises UnclearError if one may have been cut, unless the beginning of a value is a value too."""
    values = array_to_datums(layout_column(0, type_), sampled)
    if not type_.is_text and [value for value in values if isinstance(value, str | bytes) and len(value) == VALUE_BYTES]:
        raise UnclearError(f"a cut value of type {type_}")
    return values


def constant_value(node: Scalar, parameters: Sequence[Datum]) -> Datum:
    """Compute a bound expression without columns.  Raises UnclearError, SqlError."""
    if is_constant(node):
        return constant_of(node)
    if has_node(node, ColumnRef) or not is_evaluable(node):
        raise UnclearError(type(node).__name__)
    return compile_scalar(node, {})((), parameters)


_COMPARISONS = {
    Comparator.EQ: "equal",
    Comparator.NE: "not_equal",
    Comparator.LT: "less",
    Comparator.LE: "less_equal",
    Comparator.GT: "greater",
    Comparator.GE: "greater_equal",
}
"""The names of Arrow's functions."""
