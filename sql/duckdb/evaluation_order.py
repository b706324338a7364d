"""Controls for which rows, and how often, DuckDB evaluates an operand.

A *guard* keeps it from evaluating an operand that may fail for the rows that another operand excludes:

    n <> 0 AND 1 / n > 1              ─▶   CASE WHEN NOT n <> 0 THEN FALSE ELSE n <> 0 AND 1 / n > 1 END
    coalesce(a, 1 / n)                ─▶   CASE WHEN a IS NOT NULL THEN a ELSE 1 / n END
    sum(1 / n) FILTER (WHERE n > 0)   ─▶   sum(CASE WHEN n > 0 THEN 1 / n END) FILTER (WHERE n > 0)

DuckDB evaluates only the branches of CASE lazily, and AND and OR only in conditions.  It never does so for a sub-query, which it runs
as a join.  If a query with such a sub-query fails, the row executor runs it again (`DuckdbQuery.by_rows`).

A *draw* is a volatile call without an effect.  A lambda makes DuckDB evaluate it once, although its SQL has several copies of it:

    nullif(random(), 0)               ─▶   list_transform([{v0: random()}], lambda drawn: nullif(drawn.v0, 0))[1]

Not here: draws in the arguments of aggregates and in sort keys (`rewrites`).
"""

from collections.abc import Callable, Sequence

from dsdb.sql.duckdb.large_values import large_values_in_text
from dsdb.sql.functions import FunctionKind
from dsdb.sql.functions.aggregates.ordered_sets import DUCKDB_NAMES
from dsdb.sql.ir.properties import is_draw, is_harmless, is_volatile, needs_guard, origin_of
from dsdb.sql.ir.relational import Block, Quantified, Query, Select, SubQuery, own_nodes
from dsdb.sql.ir.rewriting import find_relations, has_node, has_query, nodes_in, relations_in, rewritten
from dsdb.sql.ir.scalars import (
    AggregateCall,
    And,
    Call,
    Case,
    CellValue,
    Coalesce,
    ColumnRef,
    Comparator,
    DuckdbText,
    Or,
    Render,
    Scalar,
    case_of,
    comparator_of,
    conjuncts_of,
    connected,
    constant,
    duckdb_text,
    flattened,
    with_sorted_values,
)
from dsdb.sql.ir.sharing import is_evaluated_apart
from dsdb.sql.types.duckdb_operands import invoked
from dsdb.sql.types.sql_type import BOOL

COPIED_GUARD_CHARS_MAX = 500
"""A lambda names a longer guard, if the operands after it can stand in the lambda's body."""
GUARD_CHARS_MAX = 20_000
"""Longest of the other guards, in characters of SQL.  They are printed twice, so nested ones would grow exponentially."""


def has_guard(condition: Scalar) -> bool:
    """Tell whether a condition is an AND or OR with a later operand that may fail."""
    return isinstance(condition, And | Or) and (has_guard(condition.operands[0]) or not all(map(is_harmless, condition.operands[1:])))


def has_guarded_query(query: Query) -> bool:
    """Tell whether a query has a sub-query that PostgreSQL may leave out for some rows: behind a guard, beyond a LIMIT, or in an ON.

    It also leaves out the value that ANY or ALL compares, if their query has no rows.
    """
    holders = [node for node in relations_in(query) if node.sub_queries]
    if holders and any(select.limit for select in find_relations(query, Select)):
        return True
    if any(has_query(join.on) for holder in holders if isinstance(holder, Block) for join in holder.joins):
        return True
    return any(_is_lazy(node) and has_query(node) for holder in holders for node in holder.scalar_nodes)


def _is_lazy(node: Scalar) -> bool:
    if isinstance(node, Quantified):
        return not is_harmless(node.operands[0])
    return isinstance(node, Case | Coalesce | And | Or) or (isinstance(node, AggregateCall) and node.condition is not None)


def in_written_order(condition: Scalar) -> Scalar:
    """Keep DuckDB from testing a conjunct of WHERE or HAVING before its guards.  It moves comparisons behind all other conjuncts.

    n % 3 > 0 AND 6 / n IN (2, 3)   ─▶   CASE WHEN n % 3 > 0 AND 6 / n IN (2, 3) THEN TRUE ELSE FALSE END
    """
    parts = conjuncts_of(condition)
    plain = [each for each in parts if not any(map(_may_differ, own_nodes(each)))] if len(parts) > 1 else []
    last = max([at for at, each in enumerate(plain) if at and needs_guard(each)], default=0)
    if not last:
        return condition
    ordered = plain[: last + 1]
    hidden = {id(each) for each in ordered if not (is_harmless(each) or _may_join(each))}
    whole = case_of([(connected(And, ordered), constant(True, BOOL))], constant(False, BOOL), BOOL)
    return connected(And, [whole, *[each for each in parts if id(each) not in hidden]])


def duckdb_condition(node: And | Or, render: Render) -> str:
    """Print AND or OR as a condition, in which NULL counts as false."""
    texts = [_duckdb_branch(each, render) if isinstance(each, And) else render(each) for each in flattened(node, type(node))]
    return f"({f' {type(node).__name__.upper()} '.join(texts)})"


def _duckdb_branch(branch: And, render: Render) -> str:
    """Print a branch of OR.  DuckDB derives conditions from the operands that it sees there, and tests them without their guards."""
    if not has_guard(branch):
        return render(branch)
    seen = [render(each) for each in flattened(branch, And) if is_harmless(each) or _may_join(each)]
    return f"({' AND '.join([*seen, f'CASE WHEN {render(branch)} THEN TRUE ELSE FALSE END'])})"


def _may_join(condition: Scalar) -> bool:
    """Tell whether a condition may be the key of a hash join, and can be printed twice."""
    is_key = comparator_of(condition) is Comparator.EQ and all(has_node(side, ColumnRef) for side in condition.operands)
    return is_key and not any(isinstance(node, Or) or _may_differ(node) for node in own_nodes(condition))


def duckdb_connector(node: And | Or, render: Render) -> str:
    """Print AND or OR as a value."""

    def printed(texts: Sequence[str], guards: Sequence[str]) -> str:
        joined = f"({f' {type(node).__name__.upper()} '.join(texts)})"
        branches = [f"WHEN {text} THEN TRUE" if isinstance(node, Or) else f"WHEN NOT {text} THEN FALSE" for text in guards]
        return f"(CASE {' '.join(branches)} ELSE {joined} END)" if guards else joined

    return _with_guards(flattened(node, type(node)), render, printed)


def duckdb_coalesce(node: Scalar, render: Render) -> str:
    """Print COALESCE.  DuckDB's own is lazy too, but it computes an operand for all rows if the query has it twice."""

    def printed(texts: Sequence[str], guards: Sequence[str]) -> str:
        rest = f"coalesce({', '.join(texts[len(guards) :])})"
        return f"(CASE {' '.join([f'WHEN {text} IS NOT NULL THEN {text}' for text in guards])} ELSE {rest} END)" if guards else rest

    return _with_guards(node.operands, render, printed)


def _with_guards(operands: Sequence[Scalar], render: Render, printed: Callable[[Sequence[str], Sequence[str]], str]) -> str:
    """Print a lazy, associative operation.  printed: takes the texts of its operands, and those of the guards among them."""
    texts = list(map(render, operands))
    at = texts.index(longest := max(texts, key=len))
    later = operands[at + 1 :]
    is_long = len(longest) > max(COPIED_GUARD_CHARS_MAX, sum(map(len, texts[at + 1 :])))
    if not is_long or all(map(is_harmless, later)) or any(map(is_evaluated_apart, own_nodes(*later))):
        return printed(texts, _guards(operands, texts))
    with large_values_in_text():
        rest = ["guard", *map(render, later)]
    texts[at:] = [invoked(printed(rest, _guards(operands[at:], rest)), {"guard": longest})]
    return printed(texts, _guards([*operands[:at], duckdb_text(texts[at], operands[at].type)], texts)) if at else texts[0]


def _guards(operands: Sequence[Scalar], texts: Sequence[str]) -> Sequence[str]:
    """Return the texts of the operands before the last one that may fail; none if printing them twice costs too much."""
    count = max([at for at, operand in enumerate(operands) if at and not is_harmless(operand)], default=0)
    is_costly = sum(map(len, texts[:count])) > GUARD_CHARS_MAX or has_query(*operands[:count])
    return () if is_costly else texts[:count]


def filtered_call(call: AggregateCall) -> AggregateCall:
    """Return a call with the condition of its FILTER around each value that is computed from a row."""
    condition = call.condition
    if condition is None or any(map(_may_differ, own_nodes(condition))):
        return call

    def guarded(value: Scalar) -> Scalar:
        is_computed = not isinstance(value, ColumnRef) and has_node(value, ColumnRef)
        return case_of([(condition, value)], constant(None, value.type), value.type) if is_computed else value

    # The fraction of a percentile belongs to the group, not to a row.
    arguments = call.arguments if call.name in DUCKDB_NAMES else list(map(guarded, call.arguments))
    return call.with_arguments(arguments).with_order(with_sorted_values(call.order, guarded))


def _may_differ(node: Scalar) -> bool:
    """Tell whether a second copy of a node may have another value, or costs a query."""
    return isinstance(node, SubQuery) or is_volatile(node)


# ---- Draws ----


def duckdb_with_draws(node: Scalar, render: Render) -> str | None:
    """Print a scalar as a lambda over its draws; None if it has no draw as an operand.

    A lambda cannot contain sub-queries, aggregates or windows, so these are passed in as well.
    """
    if _is_passed(node) or not _has_draw(node):
        return None
    fields: dict[object, tuple[str, str]] = {}

    def replace(part: Scalar) -> Scalar | None:
        if not _is_passed(part):
            return None
        text = render(part)
        name, _ = fields.setdefault((origin_of(part), text), (f"v{len(fields)}", text))
        return duckdb_text(f"drawn.{name}", part.type)

    body = rewritten(node, replace)
    with large_values_in_text():
        return f"list_transform([{{{', '.join([f'{name}: {text}' for name, text in fields.values()])}}}], lambda drawn: {render(body)})[1]"


def _has_draw(node: Scalar) -> bool:
    """Tell whether a draw is passed to the lambda of a scalar, by itself or in a sub-query."""
    if isinstance(node, SubQuery | Quantified):
        return any(map(is_draw, nodes_in(node)))
    return is_draw(node) if _is_passed(node) else any(map(_has_draw, node.operands))


def _is_passed(node: Scalar) -> bool:
    """Tell whether a node is evaluated outside the lambda."""
    if isinstance(node, Call):
        return is_draw(node) or node.overload.kind is not FunctionKind.SCALAR
    return isinstance(node, ColumnRef | CellValue | DuckdbText | SubQuery | Quantified)
