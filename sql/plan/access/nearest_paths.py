"""The vector index that gives an order by distance.

    ORDER BY embedding <=> $1 LIMIT 10               index (embedding vector_cosine_ops)
    ORDER BY embedding::halfvec(3) <-> $1 LIMIT 10   index ((embedding::halfvec(3)) halfvec_l2_ops)      it searches the column itself
    ORDER BY binary_quantize(embedding)::bit(3) <~> $1 LIMIT 10      an index of that expression does so too

Invariants:
- Only an order that `as_approximate` has marked is given by such an index, because it may miss rows that are nearer.
"""

from collections.abc import Callable, Collection, Sequence

import msgspec

from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.catalog.descriptors import IndexDescriptor
from dsdb.sql.catalog.options.operator_classes import key_types
from dsdb.sql.catalog.options.vector_indexes import finds_nearest, holds_vectors, metric_of
from dsdb.sql.ir.properties import is_same, is_volatile
from dsdb.sql.ir.rewriting import column_names, nodes_in
from dsdb.sql.ir.scalars import Cast, ColumnRef, Scalar, SortKey, call_of
from dsdb.sql.plan.access.index_paths import bound_index
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.sql_type import BIT
from dsdb.storage.columnar.nearest.request import Metric


class NearestOrder(msgspec.Struct, frozen=True, kw_only=True):
    """An order by the distance between a column and one vector.

    position: of the column in the table.  query: the vector, a planned scalar without columns.  distance: the same for the whole element
    of ORDER BY.  is_correlated: the vector depends on an outer row.
    """

    index: IndexDescriptor
    metric: Metric
    position: int
    dimensions: int
    query: Scalar
    distance: Scalar
    is_correlated: bool


class _Approximate(SortKey):
    """An element of ORDER BY that a vector index may give."""


def as_approximate(element: SortKey) -> SortKey:
    """Allow a vector index to give an element of ORDER BY."""
    return _Approximate(*element)


def nearest_order(
    source: BaseSource,
    order: Sequence[SortKey],
    conditions: Sequence[Scalar],
    outer: Collection[str],
    plan: Callable[[Scalar], Scalar],
) -> NearestOrder | None:
    """Find the index for an order of a table's rows that satisfy some conditions.

    outer: the columns of outer plans.  plan: plans a scalar.
    """
    if len(order) != 1 or not isinstance(order[0], _Approximate) or order[0].is_descending or order[0].nulls_first:
        return None
    distance, table = order[0].value, source.table
    operator = (call_of(distance) or "").partition("(")[0]
    for index in table.indexes:
        if not finds_nearest(index) or metric_of(index).value != operator:
            continue
        bound = bound_index(table, index, conditions, source.positions, source.names)
        for indexed, query in () if bound is None else (distance.operands, distance.operands[::-1]):
            position, names = _position(indexed, source), column_names([query])
            if bound is None or position is None or not names.isdisjoint(source.positions) or any(map(is_volatile, nodes_in(query))):
                continue
            is_column = isinstance(indexed, ColumnRef) and table.columns[position].column_id == index.columns[0].column_id
            is_comparable = vector_type(query.type) is not None or metric_of(index) is Metric.HAMMING
            if (is_same(bound.keys[0], indexed) if bound.keys else is_column) and is_comparable:
                return NearestOrder(
                    index=index,
                    metric=metric_of(index),
                    position=position,
                    dimensions=key_types(table, index)[0].length or 0,
                    query=plan(query),
                    distance=plan(distance),
                    is_correlated=not names.isdisjoint(outer),
                )
    return None


def _position(node: Scalar, source: BaseSource) -> int | None:
    """Return the position of the column that an operand is, casts or quantizes; None for other operands."""
    while isinstance(node, Cast) or (call_of(node) or "").startswith("binary_quantize("):
        node = node.operands[0]
    position = source.positions.get(node.name) if isinstance(node, ColumnRef) else None
    type_ = None if position is None else source.table.columns[position].type
    return position if type_ is not None and (holds_vectors(type_) or type_.name is BIT.name) else None
