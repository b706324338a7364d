"""Top-N of each group: leaves drop the rows that are not among the first of their group.

    SELECT … FROM (SELECT c2 AS c5, row_number() OVER (PARTITION BY c2 ORDER BY c3) AS c6 FROM t1) WHERE c6 <= 2

        leaf t1     SELECT c2, c3 FROM input QUALIFY row_number() OVER (PARTITION BY c2 ORDER BY c3) <= 2       (of each part)
        gateway     unchanged

    SELECT DISTINCT ON (c2) c2, c3 FROM t1 ORDER BY c2, c3                                                      the same, with 1

A row among the first of its whole group is also among the first of the group's rows in any part of the table.

Invariants:
- Dropped rows do not change the rank of others: all windows of the block are the same, and rank rows by those before them.
- The query uses the block once, with a condition that dropped rows do not meet.
"""

from collections.abc import Iterator, Sequence

from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.ir.properties import is_window_call, window_calls
from dsdb.sql.ir.relational import CommonTable, CteReference, Derived, Item, Query, Select
from dsdb.sql.ir.rewriting import find_relations, has_query, with_columns, written_order
from dsdb.sql.ir.scalars import (
    MIRRORED,
    AggregateCall,
    ColumnRef,
    Comparator,
    Comparison,
    Over,
    Parameter,
    Scalar,
    as_aggregate,
    comparison,
    conjuncts_of,
    constant,
    is_constant,
)
from dsdb.sql.types.sql_type import BIGINT

_RANKS = frozenset({"row_number", "rank", "dense_rank"})
_TURNED = {Comparator.GT: Comparator.LT, Comparator.GE: Comparator.LE, Comparator.EQ: Comparator.EQ}
"""`2 > c6` is `c6 < 2`."""
_KEPT = {Comparator.LT: Comparator.LT, Comparator.LE: Comparator.LE, Comparator.EQ: Comparator.LE}
"""The comparison for a part, by that for the whole table: a row's rank in its part may be lower."""


def first_rows(block: Select, tree: Query) -> Scalar | None:
    """Return the condition on a window function by which a leaf keeps rows of a block without joins or aggregates; None: it keeps all."""
    if (block.counts and not block.is_distinct) or has_query(*block.results):
        return None
    return _first_of_each(block) if block.is_distinct else _numbered(block, tree)


def _first_of_each(block: Select) -> Scalar | None:
    """Read DISTINCT ON."""
    if not block.distinct_on or window_calls(*block.results):
        return None
    groups = tuple([with_columns(key, dict(block.outputs)) for key in block.distinct_on])
    number = as_aggregate(make_call("row_number", [], None)).with_over(Over(groups, written_order(block)))
    return comparison(Comparator.LE, number, constant(1, BIGINT))


def _numbered(block: Select, tree: Query) -> Scalar | None:
    """Read a condition on a column that ranks the rows."""
    windows = window_calls(*block.scalars())
    if not windows or any(not _is_rank(window) or window.over != windows[0].over for window in windows):
        return None
    found = _use(block, tree)
    if found is None:
        return None
    user, names = found
    numbers = {name: value for name, value in zip(names, block.values) if is_window_call(value)}
    for condition in conjuncts_of(user.where):
        for kind, numbered, bound in _sides(condition):
            if kind in _KEPT and isinstance(numbered, ColumnRef) and numbered.name in numbers:
                return comparison(_KEPT[kind], numbers[numbered.name], bound)
    return None


def _is_rank(window: AggregateCall) -> bool:
    return window.name in _RANKS and window.condition is None and window.over is not None and window.over.frame is None


def _sides(condition: Scalar) -> Iterator[tuple[Comparator, Scalar, Scalar]]:
    """Return a comparison with a constant or a parameter, with that on the right side."""
    if not isinstance(condition, Comparison) or condition.operator not in MIRRORED:
        return
    left, right = condition.operands
    if is_constant(right) or isinstance(right, Parameter):
        yield condition.operator, left, right
    elif (is_constant(left) or isinstance(left, Parameter)) and condition.operator in _TURNED:
        yield _TURNED[condition.operator], right, left


def _use(block: Select, tree: Query) -> tuple[Select, Sequence[str]] | None:
    """Return the SELECT that uses a block in its FROM, and its names for the columns; None if several do, or none."""
    names = {cte.name for cte in find_relations(tree, CommonTable) if cte.query is block}
    uses: list[Item] = [item for item in find_relations(tree, Derived) if item.query is block]
    uses += [item for item in find_relations(tree, CteReference) if item.target in names]
    users = [select for select in find_relations(tree, Select) if len(uses) == 1 and uses[0] in select.items]
    return (users[0], uses[0].columns) if users else None
