"""Makes a correlated sub-query run for each spelling of an outer interval or float.

The engine runs a sub-query once for all outer rows whose columns are equal.  But '1 month' equals '30 days', and 0 equals -0.  So the
sub-query also refers to the text of such a column:

    SELECT (SELECT day + term …) FROM t
        ─▶  SELECT (SELECT day + CASE WHEN r1 IS NULL THEN NULL ELSE term END …) FROM (SELECT *, CAST(term AS VARCHAR) AS r1 FROM t)

Other types with spellings, such as 1.0 and 1.00, are texts or bytes in the engine.

Invariants:
- The binder has moved sub-queries that may use such a key of GROUP BY above the groups (`lift_above_groups`).
"""

from collections.abc import Iterator, Mapping

from sqlglot import exp

from dsdb.sql.bind.bound import as_output, column, constant, mark, type_of
from dsdb.sql.bind.queries.scope import BaseSource, column_names_of
from dsdb.sql.bind.rewriting import from_items, has_unseen_spellings
from dsdb.sql.types.sql_type import BOOL, TEXT

_COMPARISONS = (exp.EQ, exp.NEQ, exp.LT, exp.LTE, exp.GT, exp.GTE, exp.NullSafeEQ, exp.NullSafeNEQ, exp.Is, exp.In)
_ARITHMETIC = (exp.Add, exp.Sub, exp.Mul, exp.Div, exp.Neg)


def pass_spellings(tree: exp.Expr, sources: Mapping[str, BaseSource], names: Iterator[str]) -> None:
    """Rewrite a bound query in place.  names: gives unused ones."""
    texts: dict[tuple[int, str], str] = {}
    for node in list(tree.find_all(exp.Column)):
        if node.parent_select is tree or "type" not in node.meta or not has_unseen_spellings(type_of(node)) or _is_only_compared(node):
            continue
        item = _outer_item(node, sources)
        if item is None:
            continue
        key = id(item.parent_select), node.name
        if key not in texts:
            texts[key] = next(names)
            text = mark(exp.TryCast(this=node.copy(), to=exp.DataType.build("varchar")), TEXT)
            rows = exp.Select(expressions=[exp.Star(), as_output(text, texts[key])])
            item.replace(rows.subquery(next(names), copy=False))
            rows.set("from_", exp.From(this=item))
        is_null = mark(exp.Is(this=column(texts[key], TEXT, nullable=True, ordinal=0), expression=exp.Null()), BOOL)
        node.replace(mark(exp.Case(ifs=[exp.If(this=is_null, true=constant(None, type_of(node)))], default=node.copy()), type_of(node)))


def _is_only_compared(node: exp.Expr) -> bool:
    """Tell whether equal values give the same result at this place.  Arithmetic turns equal floats into equal floats."""
    while isinstance(node.parent, _ARITHMETIC) and type_of(node).is_float:
        node = node.parent
    return isinstance(node.parent, _COMPARISONS)


def _outer_item(node: exp.Expr, sources: Mapping[str, BaseSource]) -> exp.Expr | None:
    """Return the item of FROM that has a column, if it belongs to an outer query."""
    own = select = node.parent_select
    while select is not None:
        for item in from_items(select):
            if node.name in column_names_of(item, sources):
                return None if select is own else item
        if select is own and node.name in select.named_selects:
            return None
        select = select.parent_select
    return None
