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

from sqlglot import exp

from dsdb.sql.bind.bound import call_of, conjuncts_of, constant, is_constant, mark
from dsdb.sql.bind.call_clauses import frame_of, partition_of, sort_keys_of
from dsdb.sql.bind.facts import PARAMETER
from dsdb.sql.bind.relational import CommonTable, CteReference, Derived, Item, Query, Select
from dsdb.sql.bind.rewriting import find_relations, has_query, has_window, with_columns, written_order
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.functions import OVERLOADS
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.types.sql_type import BIGINT, BOOL

_RANKS = frozenset({"row_number", "rank", "dense_rank"})
_TURNED = {exp.GT: exp.LT, exp.GTE: exp.LTE, exp.EQ: exp.EQ}
"""`2 > c6` is `c6 < 2`."""
_KEPT = {exp.LT: exp.LT, exp.LTE: exp.LTE, exp.EQ: exp.LTE}
"""The comparison for a part, by that for the whole table: a row's rank in its part may be lower."""


def first_rows(block: Select, tree: Query) -> exp.Expr | None:
    """Return the condition on a window function by which a leaf keeps rows of a block without joins or aggregates; None: it keeps all."""
    if (block.counts and not block.is_distinct) or has_query(*block.results):
        return None
    return _first_of_each(block) if block.is_distinct else _numbered(block, tree)


def _first_of_each(block: Select) -> exp.Expr | None:
    """Read DISTINCT ON."""
    if not block.distinct_on or has_window(block.results):
        return None
    groups = [copy_of(with_columns(key, dict(block.outputs))) for key in block.distinct_on]
    number = exp.Window(this=make_call("row_number", [], None), partition_by=groups)
    if block.order:
        number.set("order", exp.Order(expressions=[copy_of(element) for element in written_order(block)]))
    return mark(exp.LTE(this=mark(number, BIGINT), expression=constant(1, BIGINT)), BOOL)


def _numbered(block: Select, tree: Query) -> exp.Expr | None:
    """Read a condition on a column that ranks the rows."""
    windows = [node for node in block.scalar_nodes if isinstance(node, exp.Window)]
    if not windows or any(not _is_rank(window) or _over(window) != _over(windows[0]) for window in windows):
        return None
    found = _use(block, tree)
    if found is None:
        return None
    user, names = found
    numbers = {name: value for name, value in zip(names, block.values) if isinstance(value, exp.Window)}
    for condition in conjuncts_of(user.where):
        for kind, numbered, bound in _sides(condition):
            if kind in _KEPT and isinstance(numbered, exp.Column) and numbered.name in numbers:
                return mark(_KEPT[kind](this=copy_of(numbers[numbered.name]), expression=copy_of(bound)), BOOL)
    return None


def _is_rank(window: exp.Window) -> bool:
    key = call_of(window.this)
    return key is not None and OVERLOADS[key].name in _RANKS and frame_of(window) is None


def _over(window: exp.Window) -> object:
    return partition_of(window), sort_keys_of(window)


def _sides(condition: exp.Expr) -> Iterator[tuple[type[exp.Expr], exp.Expr, exp.Expr]]:
    """Return a comparison with a constant or a parameter, with that on the right side."""
    if not isinstance(condition, exp.LT | exp.LTE | exp.EQ | exp.GT | exp.GTE):
        return
    left, right = condition.this, condition.expression
    if is_constant(right) or PARAMETER.is_on(right):
        yield type(condition), left, right
    elif (is_constant(left) or PARAMETER.is_on(left)) and type(condition) in _TURNED:
        yield _TURNED[type(condition)], right, left


def _use(block: Select, tree: Query) -> tuple[Select, Sequence[str]] | None:
    """Return the SELECT that uses a block in its FROM, and its names for the columns; None if several do, or none."""
    names = {cte.name for cte in find_relations(tree, CommonTable) if cte.query is block}
    uses: list[Item] = [item for item in find_relations(tree, Derived) if item.query is block]
    uses += [item for item in find_relations(tree, CteReference) if item.target in names]
    users = [select for select in find_relations(tree, Select) if len(uses) == 1 and uses[0] in select.items]
    return (users[0], uses[0].columns) if users else None
