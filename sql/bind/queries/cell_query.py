"""Binds the cells of a long VALUES that is a query: once to find the common type of each column, and again to cast them to it."""

from functools import partial

from sqlglot import exp

from dsdb.sql.bind.queries.cell_shapes import CellColumn, parameter_table
from dsdb.sql.bind.queries.scope import BoundQuery, QueryScope, RelationColumn
from dsdb.sql.bind.queries.state import Clause, QueryState
from dsdb.sql.bind.scalars.coerce import coerce_exactly, common_type, is_unknown, without_fixed_length
from dsdb.sql.bind.scalars.collations import has_collation
from dsdb.sql.ir.evaluate import is_evaluable
from dsdb.sql.ir.properties import is_effect, is_volatile
from dsdb.sql.ir.relational import Select, SubQuery, ValuesList
from dsdb.sql.ir.rewriting import has_node, nodes_in
from dsdb.sql.ir.scalars import ColumnRef, Constant, Scalar, type_of
from dsdb.sql.parse.trees import find
from dsdb.sql.parse.values_cells import ValuesCells
from dsdb.sql.types.sql_type import SqlType


class _UnfitCellError(Exception):
    """A cell needs the rules for parsed rows."""


def bind_cells(state: QueryState, cells: ValuesCells, scope: QueryScope) -> BoundQuery | None:
    """Bind VALUES.  Return None if a cell has a sub-query, an outer column, a collation or a row.  Raises SqlErrors."""

    def bind(node: exp.Expr) -> Scalar:
        # Binding a sub-query a second time would read its tables twice.
        if find(node, exp.Query, exp.Values):
            raise _UnfitCellError
        bound = state.scalar(node, scope, Clause.VALUES)
        # The rows of the engine are evaluated before its query runs.
        is_computed = is_evaluable(bound) or any(is_effect(part) and is_volatile(part) for part in nodes_in(bound))
        if not is_computed or has_node(bound, ColumnRef, SubQuery) or has_collation([bound]) or bound.type.is_row:
            raise _UnfitCellError
        return bound

    def bind_as(type_: SqlType, node: exp.Expr) -> Scalar:
        return coerce_exactly(bind(node), type_)

    try:
        types = [_common_type(CellColumn(state, cells, index, bind).bound) for index in range(cells.width)]
    except _UnfitCellError:
        return None
    bound = [CellColumn(state, cells, index, partial(bind_as, type_)) for index, type_ in enumerate(types)]
    columns = [
        RelationColumn(name=f"column{index + 1}", engine_name=state.engine_name(), type=type_, nullable=each.is_nullable, ordinal=index)
        for index, (type_, each) in enumerate(zip(types, bound))
    ]
    name, row = state.query_name(), tuple([each.value(type_) for type_, each in zip(types, bound)])
    values = ValuesList((row,), name, tuple([each.engine_name for each in columns]), tuple(types), parameter_table(bound, cells))
    return BoundQuery(tree=Select(first=values, is_star=True), columns=tuple(columns))


def _common_type(nodes: list[Scalar]) -> SqlType:
    """Return the type of a column.  Beside a quoted literal it has no length, because the nodes stand for literals of all lengths."""
    type_ = common_type(list(map(type_of, nodes)), "VALUES")
    return (
        without_fixed_length(type_)
        if any(is_unknown(node) and not (isinstance(node, Constant) and node.value is None) for node in nodes)
        else type_
    )
