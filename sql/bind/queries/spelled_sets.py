"""Binds INTERSECT and EXCEPT of values that can be equal with different spellings, such as 1.5 and 1.50.

The engine's own operations compare datums, but windows compare keys.  They number the equal rows on the left and count those on the right:

    SELECT a FROM (SELECT a, side, row_number() OVER (PARTITION BY a, side) AS place, sum(side) OVER (PARTITION BY a) AS others
                   FROM (SELECT a, 0 AS side FROM left UNION ALL SELECT a, 1 FROM right))
    WHERE side = 0 AND place <= others                                                              INTERSECT ALL

Invariants:
- The result has the spellings of the left side.
- No outer condition that may fail sees a row that the operation removes: a barrier keeps it out.
"""

from collections.abc import Sequence
from dataclasses import replace

import msgspec
from sqlglot import exp

from dsdb.sql.bind.queries.barriers import barrier
from dsdb.sql.bind.queries.scope import BoundQuery
from dsdb.sql.bind.queries.state import QueryState
from dsdb.sql.bind.scalars.conditions import compare
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.ir.relational import Compound, Output, Query, Select, SetOperator
from dsdb.sql.ir.scalars import ColumnRef, Comparator, Over, Scalar, as_aggregate, column, conjunction, constant
from dsdb.sql.types.sql_type import INT


def spelled_set_operation(state: QueryState, node: exp.SetOperation, left: BoundQuery, right: BoundQuery) -> BoundQuery:
    """Return INTERSECT or EXCEPT of two queries whose columns have the same types."""
    ours, (*values, side) = _selected(state, [*left.values(), constant(0, INT)], left.tree)
    theirs, _ = _selected(state, [*right.values(), constant(1, INT)], right.tree)
    both = Compound(SetOperator.UNION, ours, theirs, is_distinct=False)
    windows = [_over(make_call("row_number", [], None), [*values, side]), _over(make_call("sum", [side], None), values)]
    numbered, (*values, side, place, others) = _selected(state, [*values, side, *windows], both)
    is_kept = Comparator.LE if isinstance(node, exp.Intersect) else Comparator.GT
    conditions = [compare(Comparator.EQ, side, constant(0, INT)), compare(is_kept, place, others)]
    if node.args.get("distinct"):
        conditions.append(compare(Comparator.EQ, place, constant(1, INT)))
    tree, outputs = _selected(state, values, numbered)
    pairs = zip(left.columns, outputs)
    columns = [msgspec.structs.replace(found, engine_name=output.name, nullable=True, origin=None) for found, output in pairs]
    return BoundQuery(tree=replace(tree, where=conjunction(conditions), limit=barrier()), columns=tuple(columns))


def _selected(state: QueryState, values: Sequence[Scalar], source: Query) -> tuple[Select, list[ColumnRef]]:
    """Return a SELECT of some values from a query, and the columns that refer to its outputs."""
    names = [state.engine_name() for _ in values]
    tree = Select(tuple(map(Output, names, values)), state.derived(source))
    return tree, [column(name, value.type, nullable=True) for name, value in zip(names, values)]


def _over(call: Scalar, partition: Sequence[Scalar]) -> Scalar:
    return as_aggregate(call).with_over(Over(tuple(partition)))
