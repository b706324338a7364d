"""Inspects bound trees, and makes changed copies of them.  A tree is a relational node or a scalar, with all its sub-queries.

                 relational nodes                         nodes of scalars
    visit        relations_in, find_relations             nodes_in
    replace      transformed, with_children               rewritten, with_scalars_rewritten

Invariants:
- No function here changes a tree that it is given.  A result shares the relational nodes in which nothing was replaced.
"""

import dataclasses
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, TypeAlias, TypeVar, cast

from sqlglot import exp

from dsdb.sql.bind.bound import call_of, has_value, mark, type_of, vector_function_of
from dsdb.sql.bind.facts import DATUM, PARAMETER
from dsdb.sql.bind.relational import ChangeInput, ChangeScalar, Modify, Query, Relational, Select, SubQuery, ValuesList, own_nodes
from dsdb.sql.functions import OVERLOADS
from dsdb.sql.functions.registry import Volatility
from dsdb.sql.parse.trees import copy_of, with_facts_of
from dsdb.sql.types.sql_type import INTERVAL, SqlType
from dsdb.storage.datum import Datum

Tree: TypeAlias = Relational | exp.Expr

Replace: TypeAlias = Callable[[exp.Expr], exp.Expr | None]
"""Returns a new node for a node of a scalar, the node itself to keep all of it, or None to look at its parts."""

Node = TypeVar("Node", bound=Relational)


def relations_in(tree: Tree) -> list[Relational]:
    """Return the relational nodes of a tree, level by level."""
    nodes: list[Relational] = [each.query for each in own_nodes(tree) if type(each) is SubQuery] if isinstance(tree, exp.Expr) else [tree]
    for node in nodes:
        nodes += node.children
    return nodes


def find_relations(tree: Tree, class_: type[Node]) -> list[Node]:
    """Return the relational nodes of one class."""
    return [node for node in relations_in(tree) if isinstance(node, class_)]


def nodes_in(tree: Tree) -> list[exp.Expr]:
    """Return the nodes of all scalars in a tree."""
    nodes = own_nodes(tree) if isinstance(tree, exp.Expr) else []
    if not nodes or SubQuery in map(type, nodes):
        for relation in relations_in(tree):
            nodes += relation.scalar_nodes
    return nodes


def with_children(node: Node, change: ChangeInput) -> Node:
    """Return a node with its inputs and the queries in its scalars replaced; the node itself if they all stay."""
    changed = {child: new for child in dict.fromkeys(node.children) if (new := change(child)) is not child}
    if not changed:
        return node

    def new_child(child: Relational) -> Relational:
        return changed.get(child, child)

    return cast(Node, node.with_parts(new_child, lambda scalar: with_queries(scalar, new_child) if node.sub_queries else scalar))


def with_queries(scalar: exp.Expr, change: ChangeInput) -> exp.Expr:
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


def with_own_scalars(node: Node, change: ChangeScalar) -> Node:
    """Return a node with its own scalars replaced; the node itself if they all stay."""
    changed = {id(scalar): new for scalar in node.scalars() if (new := change(scalar)) is not scalar}
    return cast(Node, node.with_parts(lambda child: child, lambda scalar: changed.get(id(scalar), scalar))) if changed else node


def with_scalars_rewritten(node: Node, replace: Replace) -> Node:
    """Return a relational tree in which each scalar is `rewritten`."""
    inputs = {child: with_scalars_rewritten(child, replace) for child in node.inputs()}
    return with_own_scalars(with_children(node, lambda child: inputs.get(child, child)), lambda scalar: rewritten(scalar, replace))


def rewritten(node: exp.Expr, replace: Replace) -> exp.Expr:
    """Return a scalar with some nodes replaced, from the outside in; the scalar itself if there are none."""
    found = replace(node)
    if found is not None or has_value(node) or isinstance(node, exp.Column | exp.Parameter):
        return node if found is None else found
    if isinstance(node, SubQuery):
        return node.with_query(with_scalars_rewritten(node.query, replace))
    changed = {id(part): new for part in node.iter_expressions() if (new := rewritten(part, replace)) is not part}
    if not changed:
        return node

    def part_of(value: Any) -> Any:
        if isinstance(value, list):
            return list(map(part_of, value))
        return value if not isinstance(value, exp.Expr) else changed[id(value)] if id(value) in changed else copy_of(value)

    return with_facts_of(node, type(node)(**{name: part_of(value) for name, value in node.args.items()}))


def rewritten_by_level(node: exp.Expr, replace: Callable[[exp.Expr, bool], exp.Expr | None]) -> exp.Expr:
    """Do the same, and tell `replace` whether a node stands inside a sub-query."""

    def own(part: exp.Expr) -> exp.Expr | None:
        found = replace(part, False)
        if found is None and isinstance(part, SubQuery):
            return part.with_query(with_scalars_rewritten(part.query, lambda inner: replace(inner, True)))
        return found

    return rewritten(node, own)


def with_columns(node: exp.Expr, values: Mapping[str, exp.Expr]) -> exp.Expr:
    """Return a tree with expressions in place of some columns, by engine name."""
    return rewritten(node, lambda part: copy_of(values[part.name]) if isinstance(part, exp.Column) and part.name in values else None)


def running_for(query: Query, columns: Sequence[exp.Expr]) -> Query:
    """Return a query that runs again for each outer row that has some columns (`Select.runs_for`)."""
    if isinstance(query, Select):
        return dataclasses.replace(query, runs_for=tuple(columns))
    return dataclasses.replace(query, left=running_for(query.left, columns))


def written_order(select: Select) -> tuple[exp.Expr, ...]:
    """Return ORDER BY with expressions in place of the names of outputs."""
    outputs = dict(select.outputs)
    return tuple([with_columns(element, outputs) for element in select.order])


def sorted_by(element: exp.Expr, value: exp.Expr) -> exp.Expr:
    """Return an element of ORDER BY with another value."""
    return exp.Ordered(**{**element.args, "this": value})


def substitute_parameters(scalar: exp.Expr, parameters: Sequence[Datum]) -> exp.Expr:
    """Return a scalar with constants for its parameters.  parameters: the client's values, then those of STATEMENT_VALUES."""
    scalar = _with_values(scalar, parameters)
    return with_queries(scalar, lambda query: with_parameters(query, parameters)) if has_query(scalar) else scalar


def with_parameters(node: Node, parameters: Sequence[Datum]) -> Node:
    """Do the same for a relational tree."""
    node = with_children(node, lambda child: with_parameters(child, parameters))
    if exp.Parameter in map(type, node.scalar_nodes):
        node = with_own_scalars(node, lambda scalar: _with_values(scalar, parameters))
    if isinstance(node, ValuesList) and node.table is not None:
        return cast(Node, dataclasses.replace(node, table=node.table._replace(parameters=parameters)))
    return node


def _with_values(scalar: exp.Expr, parameters: Sequence[Datum]) -> exp.Expr:
    """Substitute the parameters outside sub-queries."""
    if exp.Parameter not in map(type, own_nodes(scalar)):
        return scalar
    copied = copy_of(scalar)
    for node in own_nodes(copied):
        if isinstance(node, exp.Parameter):
            value = parameters[PARAMETER.of(node) - 1]
            DATUM.set(mark(node, type_of(node), nullable=value is None), value)
    return copied


def column_names(trees: Iterable[Tree]) -> set[str]:
    """Return the engine names of all columns in some trees."""
    return {node.name for tree in trees for node in nodes_in(tree) if type(node) is exp.Column}


def free_columns(tree: Tree) -> set[str]:
    """Return the engine names of the columns that a tree takes from the queries around it."""
    return column_names([tree]).difference(*[node.columns for node in relations_in(tree)])


def columns_in(trees: Iterable[Tree]) -> dict[str, exp.Expr]:
    """Return a node for each of these names."""
    return {node.name: node for tree in trees for node in nodes_in(tree) if type(node) is exp.Column}


def has_query(*scalars: exp.Expr | None) -> bool:
    """Tell whether one of some scalars has a sub-query."""
    return SubQuery in map(type, own_nodes(*filter(None, scalars)))


def has_window(scalars: Iterable[exp.Expr]) -> bool:
    """Tell whether one of some scalars has a call with OVER outside its sub-queries."""
    return exp.Window in map(type, own_nodes(*scalars))


def has_effects(tree: Tree) -> bool:
    """Tell whether a tree locks or writes rows, or has a call with an effect."""
    return any(map(is_effect, nodes_in(tree))) or takes_locks(tree)


def has_volatile(tree: Tree) -> bool:
    """Tell whether a tree locks or writes rows, or has a volatile call."""
    return any(map(is_volatile, nodes_in(tree))) or takes_locks(tree)


def takes_locks(tree: Tree) -> bool:
    """Tell whether a relational tree locks or writes rows.  In a scalar, `is_effect` finds the sub-queries that do."""
    nodes = () if isinstance(tree, exp.Expr) else relations_in(tree)
    return any(isinstance(node, Modify) or (isinstance(node, Select) and node.locks) for node in nodes)


def is_effect(node: exp.Expr) -> bool:
    """Tell whether a node is a sub-query that locks rows, or calls a function that must be awaited, such as nextval()."""
    key = call_of(node)
    return (type(node) is SubQuery and takes_locks(node.query)) if key is None else OVERLOADS[key].has_effect


def is_awaited(node: exp.Expr) -> bool:
    """Tell whether the row executor must wait for a node: it has an effect, or calls a function of plpyarrow."""
    return is_effect(node) or vector_function_of(node) is not None


def reads_session(node: exp.Expr) -> bool:
    """Tell whether a node calls a function whose value an effect may change, such as current_setting() or currval()."""
    key = call_of(node)
    return key is not None and OVERLOADS[key].name in ("current_setting", "currval", "lastval")


def is_volatile(node: exp.Expr) -> bool:
    """Tell whether a node has an effect, or may have another value each time.  A stable function of a user is only awaited."""
    key = call_of(node)
    return is_effect(node) if key is None else OVERLOADS[key].volatility is Volatility.VOLATILE


def is_draw(node: exp.Expr) -> bool:
    """Tell whether a node is a volatile call without an effect, such as random()."""
    key = call_of(node)
    return key is not None and OVERLOADS[key].volatility is Volatility.VOLATILE and not OVERLOADS[key].has_effect


def has_unseen_spellings(type_: SqlType) -> bool:
    """Tell whether the engine takes different values of a type for the same: '1 month' and '30 days', or 0 and -0."""
    item = type_.element or type_
    return item.is_float or item.plain == INTERVAL
