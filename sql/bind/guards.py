"""Keeps the engine from evaluating an operand that may fail for the rows that another operand excludes.

    n <> 0 AND 1 / n > 1              ─▶   CASE WHEN NOT n <> 0 THEN FALSE ELSE n <> 0 AND 1 / n > 1 END
    coalesce(a, 1 / n)                ─▶   CASE WHEN a IS NOT NULL THEN a ELSE 1 / n END
    sum(1 / n) FILTER (WHERE n > 0)   ─▶   sum(CASE WHEN n > 0 THEN 1 / n END) FILTER (WHERE n > 0)

The engine evaluates only the branches of CASE lazily, and AND and OR only in conditions.  It never does so for a sub-query, which it runs
as a join.  If a query with such a sub-query fails, the row executor runs it again (`EngineQuery.by_rows`).
"""

from collections.abc import Sequence

from sqlglot import exp

from dsdb.sql.bind.bound import Render, arguments_of, case_of, constant, type_of
from dsdb.sql.bind.call_clauses import bare_call, filter_of, sort_keys_of
from dsdb.sql.bind.queries.row_security import is_harmless
from dsdb.sql.bind.relational import Block, Query, Select, SubQuery
from dsdb.sql.bind.rewriting import find_relations, has_query, is_volatile, relations_in
from dsdb.sql.parse.trees import copy_of, find, walk

GUARD_CHARS_MAX = 20_000
"""Longest guard, in characters of SQL.  A guard is printed twice, so nested ones would grow exponentially."""
_LAZY = (exp.Case, exp.Coalesce, exp.And, exp.Or, exp.Filter)


def has_guard(condition: exp.Expr) -> bool:
    """Tell whether a condition is an AND or OR with a later operand that may fail."""
    return isinstance(condition, exp.And | exp.Or) and (has_guard(condition.this) or not is_harmless(condition.expression))


def has_guarded_query(query: Query) -> bool:
    """Tell whether a query has a sub-query that PostgreSQL may leave out for some rows: behind a guard, beyond a LIMIT, or in an ON."""
    holders = [node for node in relations_in(query) if node.sub_queries]
    if holders and any(select.limit for select in find_relations(query, Select)):
        return True
    if any(has_query(join.on) for holder in holders if isinstance(holder, Block) for join in holder.joins):
        return True
    return any(isinstance(node, _LAZY) and has_query(node) for holder in holders for node in holder.scalar_nodes)


def engine_connector(node: exp.Expr, render: Render) -> str:
    """Print AND or OR as a value."""
    operands = list(node.flatten(unnest=False))
    texts = list(map(render, operands))
    joined, guards = f"({f' {node.key.upper()} '.join(texts)})", _guards(operands, texts)
    branches = [f"WHEN {text} THEN TRUE" if isinstance(node, exp.Or) else f"WHEN NOT {text} THEN FALSE" for text in guards]
    return f"(CASE {' '.join(branches)} ELSE {joined} END)" if guards else joined


def engine_coalesce(node: exp.Expr, render: Render) -> str:
    """Print COALESCE.  The engine's own is lazy too, but it computes an operand for all rows if the query has it twice."""
    operands = arguments_of(node)
    texts = list(map(render, operands))
    guards = _guards(operands, texts)
    rest = f"coalesce({', '.join(texts[len(guards) :])})"
    return f"(CASE {' '.join([f'WHEN {text} IS NOT NULL THEN {text}' for text in guards])} ELSE {rest} END)" if guards else rest


def _guards(operands: Sequence[exp.Expr], texts: Sequence[str]) -> Sequence[str]:
    """Return the texts of the operands before the last one that may fail; none if printing them twice costs too much."""
    count = max([at for at, operand in enumerate(operands) if at and not is_harmless(operand)], default=0)
    is_costly = sum(map(len, texts[:count])) > GUARD_CHARS_MAX or has_query(*operands[:count])
    return () if is_costly else texts[:count]


def filtered_call(node: exp.Expr) -> exp.Expr:
    """Return a bare call, with the condition of its FILTER around each value that is computed from a row."""
    call, condition = bare_call(node), filter_of(node)
    if condition is None or not any(map(_is_computed, _values(call))) or any(map(_may_differ, walk(condition))):
        return call
    call = copy_of(call)
    for value in filter(_is_computed, _values(call)):
        value.replace(case_of([(copy_of(condition), copy_of(value))], constant(None, type_of(value)), type_of(value)))
    return call


def _values(call: exp.Expr) -> list[exp.Expr]:
    return [*arguments_of(call), *[key.value for key in sort_keys_of(call)]]


def _is_computed(value: exp.Expr) -> bool:
    return not isinstance(value, exp.Column) and find(value, exp.Column) is not None


def _may_differ(node: exp.Expr) -> bool:
    """Tell whether a second copy of a node may have another value, or costs a query."""
    return isinstance(node, SubQuery) or is_volatile(node)
