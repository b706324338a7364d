"""The rule that finds an anti-join in a left join."""

from dataclasses import replace

from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.ir.relational import JoinSide, Relational, Select, SubQueryKind, filler, sub_query
from dsdb.sql.ir.rewriting import column_names, has_query
from dsdb.sql.ir.scalars import Comparator, IsNull, Scalar, column_of, comparator_of, conjunction, conjuncts_of, negated
from dsdb.sql.plan.rewrites.context import Context
from dsdb.sql.plan.rewrites.filters import rejects_nulls
from dsdb.sql.types.sql_type import BOOL

_INEQUALITIES = (Comparator.LT, Comparator.LE, Comparator.GT, Comparator.GE, Comparator.NE)


def make_anti_joins(node: Relational, context: Context) -> Relational:
    """Test with NOT EXISTS in place of a left join by an inequality, if WHERE keeps only the rows without a match.

    FROM a LEFT JOIN b ON b.k = a.k AND b.at > a.at WHERE b.id IS NULL     ─▶   FROM a WHERE NOT EXISTS (SELECT FROM b WHERE …)

    The join would make most pairs of rows with one key.  A join by equalities alone stays, because DuckDB orders joins better.
    """
    if not isinstance(node, Select) or node.is_star or node.locks or any(join.side.extends_left for join in node.joins):
        return node
    select = node
    for at in reversed(range(len(node.joins))):
        select = _with_anti_join(select, at, context) or select
    # The join may be the guard of a condition, and NOT EXISTS may be tested after that.
    return node if select is node or context.reaches_effects(node) or context.needs_guard(node.only_rows(())) else select


def _with_anti_join(select: Select, at: int, context: Context) -> Select | None:
    """Replace one join; None unless it has this form, and nothing else uses its columns."""
    item, side, on = select.joins[at]
    if side is not JoinSide.LEFT or on is None or not any(comparator_of(each) in _INEQUALITIES for each in conjuncts_of(on)):
        return None
    if (source := context.filterable(item)) is None or has_query(on):
        return None
    conditions = conjuncts_of(select.where)
    others = [each for each in conditions if not _rejects_matches(each, on, source, context)]
    without = replace(select, joins=(*select.joins[:at], *select.joins[at + 1 :]), where=conjunction(others))
    if len(others) == len(conditions) or not column_names([without]).isdisjoint(item.columns):
        return None
    matches = sub_query(SubQueryKind.EXISTS, Select(filler(context.new_name("exists")), item, where=on), BOOL)
    return replace(without, where=conjunction([*others, negated(matches)]))


def _rejects_matches(condition: Scalar, on: Scalar, source: BaseSource, context: Context) -> bool:
    """Tell whether a condition is IS NULL of a column that is not NULL in any row of a table that a join matches."""
    name = column_of(condition.operands[0]) if isinstance(condition, IsNull) and not condition.operands[0].type.is_row else None
    if name is None or name not in source.positions:
        return False
    # Like an index, a constraint may be younger than the rows that the statement reads.
    is_required = context.uses_indexes and source.tree is None and not source.table.columns[source.positions[name]].nullable
    return is_required or rejects_nulls(on, {name})
