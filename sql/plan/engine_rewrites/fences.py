"""Keeps the engine from moving a condition to rows for which it may fail, or may tell equal values apart.

    SELECT * FROM (… EXCEPT …) WHERE 12 / k > 3    ─▶    SELECT * FROM (SELECT * FROM (… EXCEPT …) LIMIT barrier) WHERE 12 / k > 3

The rewrites have moved all conditions that may move (`plan.rewrites.filters`).  The engine moves none below a LIMIT.
"""

from collections.abc import Iterator
from dataclasses import replace

from dsdb.sql.bind.queries.security_barriers import barrier
from dsdb.sql.ir.properties import has_unseen_spellings, is_harmless
from dsdb.sql.ir.relational import Block, CommonTable, Compound, Derived, Query, Relational, Select, SetOperator, group_keys
from dsdb.sql.ir.rewriting import relations_in, transformed
from dsdb.sql.ir.scalars import AggregateCall, Scalar


def fence_conditions(tree: Query, names: Iterator[str]) -> Query:
    """Rewrite a bound query.  names: gives unused ones."""
    nodes = relations_in(tree)
    if not any(map(_merges_rows, nodes[1:])) or all(is_harmless(each) for node in nodes for each in _conditions(node)):
        return tree

    def fenced(node: Relational) -> Relational:
        if not isinstance(node, Derived | CommonTable) or not _needs_fence(node):
            return node
        return replace(node, query=Select(first=Derived(node.query, next(names)), is_star=True, limit=barrier()))

    return transformed(tree, fenced)


def _needs_fence(node: Derived | CommonTable) -> bool:
    is_recursive = isinstance(node, CommonTable) and node.recursion is not None
    return not is_recursive and _merges_rows(node.query)


def _merges_rows(node: Relational) -> bool:
    """Tell whether a query removes rows by those of another, or brings together equal values that a condition can tell apart."""
    if not isinstance(node, Select):
        return isinstance(node, Compound) and (node.operator is not SetOperator.UNION or any(map(_merges_rows, (node.left, node.right))))
    partitions = [key for each in node.scalar_nodes if isinstance(each, AggregateCall) and each.over for key in each.over.partition]
    return any(has_unseen_spellings(key.type) for key in (*partitions, *group_keys(node.group), *node.distinct_on))


def _conditions(node: Relational) -> list[Scalar]:
    joined = [join.on for join in node.joins] if isinstance(node, Block) else []
    return [each for each in [*joined, *([node.where, node.having] if isinstance(node, Select) else ())] if each is not None]
