"""Rewrites comparisons of a row with a sub-query to sub-queries that compare single values.

    (a, b) IN (SELECT x, y …)   ─▶   (SELECT CASE max(CASE a = x AND b = y WHEN FALSE THEN 0 WHEN TRUE THEN 2 ELSE 1 END)
                                             WHEN 2 THEN TRUE WHEN 1 THEN NULL ELSE FALSE END FROM (SELECT x, y …))
                                  or, where NULL counts as false, EXISTS (SELECT FROM (SELECT x, y …) WHERE a = x AND b = y)
    (a, b) = (SELECT x, y …)    ─▶   (SELECT a = x AND b = y FROM (SELECT x, y …))

Invariants:
- The result follows three-valued logic: it is NULL if no row is equal, but one could be equal if its NULLs were known.
- The names of the sub-query's columns contain blanks, so that no name in the row can refer to them.
"""

from collections.abc import Sequence

from dsdb.sql.bind.facts import EXACT_COLUMNS
from dsdb.sql.bind.scalars.conditions import row_of
from dsdb.sql.parse.trees import copy_of, walk
from dsdb.sqlglot_copy import exp

_COMPARISONS = (exp.EQ, exp.NEQ, exp.LT, exp.LTE, exp.GT, exp.GTE)


_EXPANDED = (exp.In, *_COMPARISONS)


def expand_rows(expr: exp.Expr, *, is_filter: bool = False) -> exp.Expr:
    """Rewrite the comparisons of rows with sub-queries in an unbound expression.  Those inside its sub-queries are rewritten later.

    is_filter: it matters only whether the expression is true.
    """
    if isinstance(expr, exp.Column | exp.Literal | exp.Parameter) or not any(
        _expansion(node) is not None for node in _own_nodes(expr) if isinstance(node, _EXPANDED)
    ):
        return expr
    return _expanded(copy_of(expr), is_filter=is_filter)


def _own_nodes(expr: exp.Expr) -> Sequence[exp.Expr]:
    return list(walk(expr, prune=lambda node: isinstance(node, exp.Query) and node is not expr))


def _expanded(expr: exp.Expr, *, is_filter: bool) -> exp.Expr:
    filters = set(map(id, _positive_parts(expr) if is_filter else ()))
    # Go from the leaves up, so that a replacement contains rewritten operands.
    for node in reversed(_own_nodes(expr)):
        replacement = _expansion(node, is_filter=id(node) in filters)
        if replacement is not None:
            if node is expr:
                return replacement
            node.replace(replacement)
    return expr


def _positive_parts(condition: exp.Expr) -> list[exp.Expr]:
    """Return the parts of a condition that stand below an even number of NOTs.  It is true for the same rows if their NULLs are false."""
    parts = [(condition, True)]
    for node, is_positive in parts:
        if isinstance(node, exp.And | exp.Or):
            parts += [(node.this, is_positive), (node.expression, is_positive)]
        elif isinstance(node, exp.Not | exp.Paren):
            parts.append((node.this, is_positive != isinstance(node, exp.Not)))
    return [node for node, is_positive in parts if is_positive]


def _expansion(node: exp.Expr, *, is_filter: bool = False) -> exp.Expr | None:
    if isinstance(node, exp.In):
        query = node.args.get("query")
        if query is None and len(node.expressions) == 1 and isinstance(node.expressions[0], exp.Values):
            query = exp.Subquery(this=copy_of(node.expressions[0]))
        if query is None:
            return None
        if (row := row_of(node.this)) is not None:
            return _quantified(exp.EQ, row, query, is_any=True, is_filter=is_filter)
        return None if node.args.get("query") is not None else exp.In(this=copy_of(node.this), query=query)
    if isinstance(node, _COMPARISONS) and (row := row_of(node.this)) is not None:
        right = node.expression
        if isinstance(right, exp.Any | exp.All) and isinstance(right.this, exp.Query):
            return _quantified(type(node), row, right.this, is_any=isinstance(right, exp.Any), is_filter=is_filter)
        if isinstance(right, exp.Subquery):
            return _over(_compared(type(node), row), right, _names(row))
    return None


def _names(row: Sequence[exp.Expr]) -> list[str]:
    return [f"column {number} of the query" for number in range(1, len(row) + 1)]


def _compared(class_: type[exp.Expr], row: Sequence[exp.Expr]) -> exp.Expr:
    """Compare a row with the columns of the sub-query."""
    columns = [exp.column(exp.to_identifier(name, quoted=True)) for name in _names(row)]
    return exp.Paren(this=class_(this=exp.Tuple(expressions=[copy_of(value) for value in row]), expression=exp.Tuple(expressions=columns)))


def _quantified(class_: type[exp.Expr], row: Sequence[exp.Expr], query: exp.Expr, *, is_any: bool, is_filter: bool) -> exp.Expr:
    comparison = _compared(class_, row)
    if is_any and is_filter:
        rows = _over(exp.true(), query, _names(row)).this
        rows.set("where", exp.Where(this=comparison))
        return exp.Exists(this=rows)
    # The outcomes are ranked, so that the row stands only once: 0 is false, 1 unknown, and 2 true.
    number = exp.Literal.number
    ranks = [exp.If(this=exp.false(), true=number(0)), exp.If(this=exp.true(), true=number(2))]
    best = exp.Anonymous(this="max" if is_any else "min", expressions=[exp.Case(this=comparison, ifs=ranks, default=number(1))])
    outcomes = [exp.If(this=number(2 if is_any else 0), true=exp.Boolean(this=is_any)), exp.If(this=number(1), true=exp.Null())]
    answer = exp.Case(this=best, ifs=outcomes, default=exp.Boolean(this=not is_any))
    return _over(answer, query, _names(row))


def _over(answer: exp.Expr, query: exp.Expr, names: Sequence[str]) -> exp.Expr:
    columns = [exp.to_identifier(name, quoted=True) for name in names]
    alias = exp.TableAlias(this=exp.to_identifier("the query", quoted=True), columns=columns)
    EXACT_COLUMNS.put(alias)
    inner = query.this if isinstance(query, exp.Subquery) and not query.args.get("alias") else query
    source = exp.Subquery(this=copy_of(inner), alias=alias)
    return exp.Subquery(this=exp.Select(expressions=[answer], from_=exp.From(this=source)))
