"""The bound form of a long VALUES: a single row, which is evaluated for each row of a table of parameters.

The row names the table's columns by `Var` nodes, because a `Column` in VALUES would be one of an outer query.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

import pyarrow as pa
from sqlglot import exp

from dsdb.sql.bind.engine_casts import engine_type
from dsdb.sql.bind.large_values import engine_tables
from dsdb.sql.bind.rewriting import STATEMENT_PARAMETERS
from dsdb.sql.bind.scalars.evaluate import compile_scalar
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.types.text_format import render_constant
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import datums_to_arrow
from dsdb.storage.errors import ValueRangeError

PARAMETER_TABLE = "table of parameters"
"""Key in the meta of such a VALUES: its `ParameterTable`.  The key `column_types` has the types of its outputs."""


class ParameterTable(NamedTuple):
    """The values that differ between the rows.  parameter_count: the highest number of a client's parameter that they refer to."""

    columns: tuple[str, ...]
    rows: list[tuple[Datum, ...]]
    parameter_count: int


def parameter_table_of(node: exp.Expr) -> ParameterTable | None:
    """Return the table of a long VALUES; None for any other node."""
    found: ParameterTable | None = node._meta.get(PARAMETER_TABLE) if node._meta else None
    return found


def engine_rows(values: exp.Expr, table: ParameterTable) -> exp.Expr:
    """Evaluate all rows, and return an item of FROM that gives them to the engine.  Raises the errors of the expressions."""
    positions, parameters = {name: at for at, name in enumerate(table.columns)}, values.meta.get(STATEMENT_PARAMETERS, ())
    functions = [compile_scalar(value, positions) for value in values.expressions[0].expressions]
    columns = [[function(row, parameters) for row in table.rows] for function in functions]
    return exp.Subquery(this=exp.Var(this=_query_of(values, columns)), alias=values.args["alias"].copy())


def _query_of(values: exp.Expr, columns: Sequence[Sequence[Datum]]) -> str:
    tables, names, types = engine_tables(), values.alias_column_names, values.meta["column_types"]
    if tables is not None and not any((type_.element or type_).is_row for type_ in types):
        # The engine reads a value that Arrow cannot hold from the text, or names the error.
        with suppress(ValueRangeError):
            arrays = [datums_to_arrow(layout_column(0, type_), column) for type_, column in zip(types, columns)]
            tables[f"rows_{names[0]}"] = pa.table(arrays, names=names)
            return (
                f"SELECT {', '.join([f'CAST({name} AS {engine_type(type_)})' for name, type_ in zip(names, types)])} FROM rows_{names[0]}"
            )
    return "VALUES " + ", ".join([f"({', '.join(map(render_constant, row, types))})" for row in zip(*columns)])
