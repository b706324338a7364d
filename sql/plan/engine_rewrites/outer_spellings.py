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

from dsdb.sql.bind.bound import case_of, column_for, constant, mark, type_of
from dsdb.sql.bind.relational import Block, Derived, Item, Output, Quantified, Query, Relational, Select, SubQuery
from dsdb.sql.bind.rewriting import Node, has_unseen_spellings, relations_in, rewritten, with_children, with_own_scalars
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.types.sql_type import BOOL, TEXT

_COMPARISONS = (exp.EQ, exp.NEQ, exp.LT, exp.LTE, exp.GT, exp.GTE, exp.NullSafeEQ, exp.NullSafeNEQ, exp.Is, exp.In, Quantified)
_ARITHMETIC = ("+", "-", "*", "/", "neg")


def pass_spellings(tree: Query, names: Iterator[str]) -> Query:
    """Rewrite a bound query.  names: gives unused ones."""
    has_any = any(_needs_text(node) for relation in relations_in(tree)[1:] for node in relation.scalar_nodes)
    return _passing(tree, {}, names) if has_any else tree


def _passing(node: Node, outer: Mapping[str, dict[str, Output]], names: Iterator[str]) -> Node:
    """Rewrite a tree.  outer: for each column of the blocks around it, the texts that its block must compute, by column."""
    texts: dict[str, Output] = {}
    read = node.item_columns if isinstance(node, Block) else []
    own, inside = {*read, *node.columns}, {**outer, **dict.fromkeys(read, texts)}

    def with_text(part: exp.Expr) -> exp.Expr | None:
        if not _needs_text(part) or part.name in own or part.name not in outer:
            return part if isinstance(part, SubQuery) else None
        wanted = outer[part.name]
        if part.name not in wanted:
            wanted[part.name] = Output(next(names), mark(exp.TryCast(this=copy_of(part)), TEXT))
        is_null = mark(exp.Is(this=column_for(*wanted[part.name]), expression=exp.Null()), BOOL)
        return case_of([(is_null, constant(None, type_of(part)))], copy_of(part), type_of(part))

    def giving_texts(child: Relational) -> Relational:
        outputs = tuple([texts[name] for name in child.columns if name in texts])
        return Derived(Select(outputs, child, is_star=True), next(names)) if outputs and isinstance(child, Item) else child

    node = with_children(node, lambda child: _passing(child, inside, names))
    return with_children(with_own_scalars(node, lambda scalar: rewritten(scalar, with_text)), giving_texts)


def _needs_text(node: exp.Expr) -> bool:
    return isinstance(node, exp.Column) and has_unseen_spellings(type_of(node)) and not _is_only_compared(node)


def _is_only_compared(node: exp.Expr) -> bool:
    """Tell whether equal values give the same result at this place.  Arithmetic turns equal floats into equal floats."""
    while isinstance(node.parent, exp.Anonymous) and node.parent.name in _ARITHMETIC and type_of(node).is_float:
        node = node.parent
    return isinstance(node.parent, _COMPARISONS)
