"""Visits bound trees, and makes changed copies of them.  A tree is a relational node or a scalar, with all its sub-queries.

                 relational nodes                         nodes of scalars
    visit        relations_in, find_relations             nodes_in, find_nodes
    replace      transformed, with_children               rewritten, with_scalars_rewritten

Invariants:
- A result shares the nodes in which nothing was replaced.
"""

import dataclasses
import itertools
import operator
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TypeAlias, TypeVar, cast

import msgspec

from dsdb.sql.functions.registry import Volatility
from dsdb.sql.ir.relational import ChangeInput, ChangeScalar, Query, Relational, Select, SubQuery, ValuesList, own_nodes
from dsdb.sql.ir.scalars import AnyScalar, Call, ColumnRef, Constant, Parameter, Scalar, SortKey, column, with_sorted_values
from dsdb.storage.datum import Datum

Tree: TypeAlias = Relational | Scalar

Replace: TypeAlias = Callable[[Scalar], Scalar | None]
"""Returns a new node for a node of a scalar, the node itself to keep all of it, or None to look at its parts."""

Node = TypeVar("Node", bound=Relational)


def relations_in(tree: Tree) -> list[Relational]:
    """Return the relational nodes of a tree, level by level."""
    nodes: list[Relational] = [each.query for each in own_nodes(tree) if type(each) is SubQuery] if isinstance(tree, Scalar) else [tree]
    for node in nodes:
        nodes += node.children
    return nodes


def find_relations[Node: Relational](tree: Tree, class_: type[Node]) -> list[Node]:
    """Return the relational nodes of one class."""
    return [node for node in relations_in(tree) if isinstance(node, class_)]


def nodes_in(tree: Tree) -> list[Scalar]:
    """Return the nodes of all scalars in a tree."""
    nodes = [tree] if isinstance(tree, Scalar) else []
    for node in nodes:
        nodes += node.operands
    if not nodes or SubQuery in map(type, nodes):
        for relation in relations_in(tree):
            nodes += relation.scalar_nodes
    return nodes


def scalars_in(tree: Relational) -> list[Scalar]:
    """Return the whole scalars of a node and of all inputs below it.  Those in their sub-queries are not listed by themselves."""
    nodes = [tree]
    for node in nodes:
        nodes += node.inputs()
    return [scalar for node in nodes for scalar in node.scalars()]


def find_nodes(tree: Tree, class_: type[AnyScalar]) -> list[AnyScalar]:
    """Return those of one class."""
    return [node for node in nodes_in(tree) if isinstance(node, class_)]


def has_node(tree: Tree, *classes: type[Scalar]) -> bool:
    """Tell whether a tree has a scalar node of exactly one of some classes."""
    return not set(map(type, nodes_in(tree))).isdisjoint(classes)


def first_position(scalar: Scalar) -> int | None:
    """Return the position at which a scalar begins in its statement; None if it is unknown."""
    return min([node.position for node in nodes_in(scalar) if node.position is not None], default=None)


def with_children[Node: Relational](node: Node, change: ChangeInput) -> Node:
    """Return a node with its inputs and the queries in its scalars replaced; the node itself if they all stay."""
    changed: dict[Relational, Relational] = {}
    for child in dict.fromkeys(node.children):
        if (new := change(child)) is not child:
            changed[child] = new
    if not changed:
        return node

    def new_child(child: Relational) -> Relational:
        return changed.get(child, child)

    return cast(Node, node.with_parts(new_child, lambda scalar: with_queries(scalar, new_child) if node.sub_queries else scalar))


def with_queries(scalar: Scalar, change: ChangeInput) -> Scalar:
    """Return a scalar with its outermost queries replaced."""
    return rewritten(scalar, lambda part: part.with_query(change(part.query)) if isinstance(part, SubQuery) else None)


def transformed(query: Query, change: ChangeInput) -> Query:
    """Return a query with each relational node replaced, from the inside out.  A node that several places share is replaced once."""
    done: dict[Relational, Relational] = {}

    def visit(node: Relational) -> Relational:
        if node not in done:
            done[node] = change(with_children(node, visit))
        return done[node]

    result = visit(query)
    assert isinstance(result, Query), result
    return result


def with_own_scalars[Node: Relational](node: Node, change: ChangeScalar) -> Node:
    """Return a node with its own scalars replaced; the node itself if they all stay."""
    changed = {id(scalar): new for scalar in node.scalars() if (new := change(scalar)) is not scalar}
    return cast(Node, node.with_parts(lambda child: child, lambda scalar: changed.get(id(scalar), scalar))) if changed else node


def with_scalars_rewritten[Node: Relational](node: Node, replace: Replace) -> Node:
    """Return a relational tree in which each scalar is `rewritten`."""
    inputs = {child: with_scalars_rewritten(child, replace) for child in node.inputs()}
    return with_own_scalars(with_children(node, lambda child: inputs.get(child, child)), lambda scalar: rewritten(scalar, replace))


def rewritten(node: Scalar, replace: Replace) -> Scalar:
    """Return a scalar with some nodes replaced, from the outside in; the scalar itself if there are none."""
    if (found := replace(node)) is not None:
        return found
    if isinstance(node, SubQuery):
        return node.with_query(with_scalars_rewritten(node.query, replace))
    if not node.operands:
        return node
    operands = list(map(rewritten, node.operands, itertools.repeat(replace)))
    return node if all(map(operator.is_, operands, node.operands)) else node.with_operands(operands)


def rewritten_by_level(node: Scalar, replace: Callable[[Scalar, bool], Scalar | None]) -> Scalar:
    """Do the same, and tell `replace` whether a node stands inside a sub-query."""

    def own(part: Scalar) -> Scalar | None:
        found = replace(part, False)
        if found is None and isinstance(part, SubQuery):
            return part.with_query(with_scalars_rewritten(part.query, lambda inner: replace(inner, True)))
        return found

    return rewritten(node, own)


def with_columns(node: Scalar, values: Mapping[str, Scalar]) -> Scalar:
    """Return a tree with expressions in place of some columns, by DuckDB name."""
    return rewritten(node, lambda part: values.get(part.name) if isinstance(part, ColumnRef) else None)


def with_names(node: Scalar, names: Mapping[str, str]) -> Scalar:
    """Return a tree with other DuckDB names for some columns."""

    def renamed(part: Scalar) -> Scalar | None:
        return msgspec.structs.replace(part, name=names[part.name]) if isinstance(part, ColumnRef) and part.name in names else None

    return rewritten(node, renamed)


def running_for(query: Query, columns: Sequence[Scalar]) -> Query:
    """Return a query that runs again for each outer row that has some columns (`Select.runs_for`)."""
    if isinstance(query, Select):
        return dataclasses.replace(query, runs_for=tuple(columns))
    return dataclasses.replace(query, left=running_for(query.left, columns))


def written_order(select: Select) -> tuple[SortKey, ...]:
    """Return ORDER BY with expressions in place of the names of outputs."""
    outputs = dict(select.outputs)
    return with_sorted_values(select.order, lambda value: with_columns(value, outputs))


def substitute_parameters(scalar: Scalar, parameters: Sequence[Datum]) -> Scalar:
    """Return a scalar with constants for its parameters.  parameters: the client's values, then those of STATEMENT_VALUES."""
    scalar = _with_values(scalar, parameters)
    return with_queries(scalar, lambda query: with_parameters(query, parameters)) if has_query(scalar) else scalar


def with_parameters[Node: Relational](node: Node, parameters: Sequence[Datum]) -> Node:
    """Do the same for a relational tree."""
    node = with_children(node, lambda child: with_parameters(child, parameters))
    if Parameter in map(type, node.scalar_nodes):
        node = with_own_scalars(node, lambda scalar: _with_values(scalar, parameters))
    if isinstance(node, ValuesList) and node.table is not None:
        return cast(Node, dataclasses.replace(node, table=node.table._replace(parameters=parameters)))
    return node


def _with_values(scalar: Scalar, parameters: Sequence[Datum]) -> Scalar:
    """Substitute the parameters outside sub-queries."""

    def valued(node: Scalar) -> Scalar | None:
        if not isinstance(node, Parameter):
            return node if isinstance(node, SubQuery) else None
        value = parameters[node.number - 1]
        return Constant(value, node.number, type=node.type, declared=node.declared, is_nullable=value is None)

    return rewritten(scalar, valued) if Parameter in map(type, own_nodes(scalar)) else scalar


def column_names(trees: Iterable[Tree]) -> set[str]:
    """Return the DuckDB names of all columns in some trees."""
    names: set[str] = set()
    pending = list(trees)
    for node in pending:
        if type(node) is ColumnRef:
            names.add(node.name)
        elif isinstance(node, Scalar):
            pending += (node.query,) if type(node) is SubQuery else node.operands
        else:
            names.update([each.name for each in nodes_in(node) if type(each) is ColumnRef])
    return names


def free_columns(tree: Tree) -> set[str]:
    """Return the DuckDB names of the columns that a tree takes from the queries around it."""
    return column_names([tree]).difference(*[node.columns for node in relations_in(tree)])


def columns_in(trees: Iterable[Tree]) -> dict[str, ColumnRef]:
    """Return a node for each of these names."""
    return {node.name: node for tree in trees for node in nodes_in(tree) if type(node) is ColumnRef}


def has_query(*scalars: Scalar | None) -> bool:
    """Tell whether one of some scalars has a sub-query."""
    return SubQuery in map(type, own_nodes(*filter(None, scalars)))


def with_draws_as_columns(node: Scalar) -> tuple[Scalar, dict[str, Scalar]]:
    """Replace the draws of which a scalar has several copies by columns.  Return the scalar, and the draw for each column.

    A *draw* is a volatile call without an effect.  `CASE floor(random() * 2) WHEN 0 THEN … WHEN 1 THEN … END` has a copy of one in each
    branch.  Nobody can observe whether or when a draw is evaluated, so both executors evaluate them first.
    """
    calls = [part for part in nodes_in(node) if isinstance(part, Call) and part.origin is not None] if node.operands else []
    origins = [part.origin for part in calls if part.overload.volatility is Volatility.VOLATILE and not part.overload.has_effect]
    if len(set(origins)) == len(origins):
        return node, {}
    names = {origin: f"draw {number}" for number, origin in enumerate(origins)}
    draws: dict[str, Scalar] = {}

    def replace(part: Scalar) -> Scalar | None:
        if not isinstance(part, Call) or part.origin not in names:
            return None
        draws[name := names[part.origin]] = part
        return column(name, part.type, nullable=True)

    return rewritten(node, replace), draws
