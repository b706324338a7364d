"""Tests an IN within an OR by a lookup for each row, if few rows are read and the whole sub-query is costly.

    WHERE a.x = 1 OR a.y IN (SELECT k FROM b) LIMIT 5     ─▶   WHERE a.x = 1 OR EXISTS (SELECT FROM b WHERE b.k = a.y) LIMIT 5

The OR keeps such an IN from becoming a join (`sub_queries`), so it would compute all rows of its sub-query for the first outer row.
EXISTS is false where IN is NULL, but both make an OR go on to its next branch, and a filter drop the row.

Invariants:
- The sub-query cannot fail and has no effects, so nobody can tell which of its rows were read.
"""

from collections.abc import Sequence
from contextlib import suppress

from dsdb.sql.ir.properties import is_grouped, is_harmless
from dsdb.sql.ir.relational import Quantified, Select, SubQueryKind, TableInput, replace, sub_query
from dsdb.sql.ir.rewriting import free_columns
from dsdb.sql.ir.scalars import ColumnRef, Comparator, Or, Scalar, comparison, conjunction, conjuncts_of
from dsdb.sql.plan.operators import Operator, Scan, walk_plan
from dsdb.sql.plan.rewrites.context import have_one_equality
from dsdb.sql.plan.tree.scalars import filtered, is_correlated
from dsdb.sql.plan.tree.scope import DuckdbOnlyError, Scope
from dsdb.sql.types.sql_type import BOOL

WHOLE_COST_MIN = 1_000.0
"""Sub-queries that cost less are computed in full."""
LOOKUPS_GAIN = 10.0
"""The lookups must be so many times cheaper, because the share of the rows that pass is only a guess."""


def filtered_for_first_rows(source: Operator, conditions: Sequence[Scalar], scope: Scope, rows: float) -> Operator:
    """Return the plan that gives the first rows which satisfy bound conditions soonest.  Raises DuckdbOnlyError."""
    best, chosen = filtered(source, conditions, scope), list(conditions)
    if best.estimate.startup - source.estimate.startup < WHOLE_COST_MIN:
        return best
    for at, condition in enumerate(conditions):
        if isinstance(condition, Or):
            branches = [_as_lookup(each, source, scope) or each for each in condition.operands]
            if any(new is not old for new, old in zip(branches, condition.operands)):
                chosen[at] = condition.with_operands(branches)
    if any(new is not old for new, old in zip(chosen, conditions)):
        with suppress(DuckdbOnlyError):
            plan = filtered(source, chosen, scope)
            if plan.estimate.cost_of_first(rows) * LOOKUPS_GAIN < best.estimate.cost_of_first(rows):
                return plan
    return best


def _as_lookup(branch: Scalar, source: Operator, scope: Scope) -> Scalar | None:
    """Return the EXISTS for an IN that tests a column of a plan; None unless indexes find the rows of all its tables."""
    if not isinstance(branch, Quantified) or not branch.is_in:
        return None
    value, query = branch.operands[0], branch.rows.query
    if not isinstance(query, Select) or not _cannot_fail(query, scope) or free_columns(query):
        return None
    own = query.values[0]
    if not (isinstance(value, ColumnRef) and value.name in source.columns and isinstance(own, ColumnRef)):
        return None
    if not have_one_equality(own.type, value.type):
        return None
    is_equal = comparison(Comparator.EQ, own, value).with_type(BOOL, nullable=True)
    matches = replace(query.only_rows(query.outputs), where=conjunction([*conjuncts_of(query.where), is_equal]))
    exists = sub_query(SubQueryKind.EXISTS, matches, BOOL)
    try:
        plan = filtered(source, [exists], scope)
    except DuckdbOnlyError:
        return None
    # Without an index, each value that the sub-query lacks would cost a scan.
    outer = {id(each) for each in walk_plan(source)}
    scans = [each for each in walk_plan(plan) if isinstance(each, Scan) and id(each) not in outer]
    return exists if scans and all(any(map(is_correlated, scan.access.taken)) for scan in scans) else None


def _cannot_fail(query: Select, scope: Scope) -> bool:
    """Tell whether a SELECT only joins stored tables and filters them, by conditions that raise no error."""
    if not query.is_plain or query.is_star or is_grouped(query) or not all(isinstance(each, TableInput) for each in query.items):
        return False
    tables = [scope.planning.sources[each.name] for each in query.items if isinstance(each, TableInput)]
    conditions = [each for each in (query.where, *[join.on for join in query.joins]) if each is not None]
    conditions += [each for table in tables for each in table.conditions()]
    return all(each.is_stored and each.tree is None for each in tables) and all(map(is_harmless, conditions))
