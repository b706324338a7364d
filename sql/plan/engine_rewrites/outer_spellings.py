"""Makes a correlated sub-query run for each spelling of an outer interval or float.

The engine runs a sub-query once for all outer rows whose columns are equal.  But '1 month' equals '30 days', and 0 equals -0.  So the
sub-query also refers to the text of such a column:

    SELECT (SELECT day + term …) FROM t
        ─▶  SELECT (SELECT day + CASE WHEN r1 IS NULL THEN NULL ELSE term END …) FROM (SELECT *, CAST(term AS VARCHAR) AS r1 FROM t)

Other types with spellings, such as 1.0 and 1.00, are texts or bytes in the engine.

Invariants:
- The binder has moved sub-queries that may use such a key of GROUP BY above the groups (`lift_above_groups`).
"""

import operator
from collections.abc import Iterator, Mapping

from dsdb.sql.ir.properties import has_unseen_spellings
from dsdb.sql.ir.relational import Block, ChangeScalar, Derived, Item, Output, Quantified, Query, Relational, Select, SubQuery
from dsdb.sql.ir.rewriting import Node, relations_in, rewritten, with_children, with_own_scalars
from dsdb.sql.ir.scalars import (
    Call,
    ColumnRef,
    Comparison,
    EngineSpelling,
    InList,
    IsNull,
    Scalar,
    case_of,
    column_for,
    constant,
    null_test,
)
from dsdb.sql.types.sql_type import TEXT

_COMPARISONS = (Comparison, IsNull, InList, Quantified)
_ARITHMETIC = ("+", "-", "*", "/", "neg")


def pass_spellings(tree: Query, names: Iterator[str]) -> Query:
    """Rewrite a bound query.  names: gives unused ones."""
    types = {node.type for relation in relations_in(tree)[1:] for node in relation.scalar_nodes if isinstance(node, ColumnRef)}
    return _passing(tree, {}, names) if any(map(has_unseen_spellings, types)) else tree


def _passing(node: Node, outer: Mapping[str, dict[str, Output]], names: Iterator[str]) -> Node:
    """Rewrite a tree.  outer: for each column of the blocks around it, the texts that its block must compute, by column."""
    texts: dict[str, Output] = {}
    read = node.item_columns if isinstance(node, Block) else []
    own, inside = {*read, *node.columns}, {**outer, **dict.fromkeys(read, texts)}

    def with_text(part: Scalar) -> Scalar | None:
        if isinstance(part, _COMPARISONS):
            return _with_operands(part, compared)
        if not isinstance(part, ColumnRef) or part.name in own or part.name not in outer or not has_unseen_spellings(part.type):
            return part if isinstance(part, SubQuery) else None
        wanted = outer[part.name]
        if part.name not in wanted:
            wanted[part.name] = Output(next(names), EngineSpelling(operands=(part,), type=TEXT))
        is_null = null_test(column_for(*wanted[part.name]))
        return case_of([(is_null, constant(None, part.type))], part, part.type)

    def compared(part: Scalar) -> Scalar:
        """Rewrite a value that is only compared, and so needs no text.  Arithmetic turns equal floats into equal floats."""
        if isinstance(part, Call) and part.name in _ARITHMETIC:
            return _with_operands(part, lambda each: compared(each) if each.type.is_float else rewritten(each, with_text))
        return part if isinstance(part, ColumnRef) else rewritten(part, with_text)

    def giving_texts(child: Relational) -> Relational:
        outputs = tuple([texts[name] for name in child.columns if name in texts])
        return Derived(Select(outputs, child, is_star=True), next(names)) if outputs and isinstance(child, Item) else child

    node = with_children(node, lambda child: _passing(child, inside, names))
    return with_children(with_own_scalars(node, lambda scalar: rewritten(scalar, with_text)), giving_texts)


def _with_operands(node: Scalar, change: ChangeScalar) -> Scalar:
    operands = list(map(change, node.operands))
    return node if all(map(operator.is_, operands, node.operands)) else node.with_operands(operands)
