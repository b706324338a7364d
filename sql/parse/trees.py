"""Typed facts about the nodes of sqlglot's trees, and fast ways to walk and copy the trees.

sqlglot gives each node a dict, `meta`.  A `Fact` is a key of it with the type of its values.

Invariants:
- No other module touches `meta`.
- The copies of a node share the values of its facts.  Facts do not count when nodes are compared.

Not here: the facts that the binder declares (`dsdb.sql.bind.facts`).
"""

import sys
from collections.abc import Callable, Iterator
from typing import Any, TypeAlias, TypeVar

from dsdb.sqlglot_copy import Expr, Query

ParseTree: TypeAlias = Expr
"""A parsed expression or query, for modules that pass it on unread."""
Node = TypeVar("Node", bound=Expr)


class _Facts(dict[str, Any]):
    """The facts of a node and of its copies.  It never changes once a node has it, so sqlglot need not copy it."""

    __slots__ = ()

    def __deepcopy__(self, memo: object) -> "_Facts":
        return self


_NO_FACTS = _Facts()
_names: set[str] = set()


class Fact[T]:
    """A property that some nodes have, with a value of one type."""

    def __init__(self, name: str) -> None:
        assert name not in _names, name
        _names.add(name)
        self._name = sys.intern(name)

    def is_on(self, node: Expr) -> bool:
        """Tell whether a node has the fact."""
        return self._name in (node._meta or _NO_FACTS)

    def of(self, node: Expr) -> T:
        """Return the value for a node that has the fact."""
        value: T = (node._meta or _NO_FACTS)[self._name]
        return value

    def get(self, node: Expr) -> T | None:
        """Return the value for a node; None if it lacks the fact."""
        return (node._meta or _NO_FACTS).get(self._name)

    def set[Node: Expr](self, node: Node, value: T) -> Node:
        """Give a node the fact, and return the node."""
        facts = node._meta = _Facts(node._meta or ())
        facts[self._name] = value
        return node

    def remove(self, node: Expr) -> None:
        """Take the fact from a node, if it has it."""
        if node._meta and self._name in node._meta:
            node._meta = _Facts(node._meta)
            del node._meta[self._name]


class Flag(Fact[bool]):
    """A fact without a value."""

    def put[Node: Expr](self, node: Node) -> Node:
        """Give a node the flag, and return the node."""
        return self.set(node, True)


HAS_COMMAS = Flag("has commas")
"""A SUBSTRING is written as a call, without keywords."""
START = Fact[int]("start")
"""The offset of a node's token in its text, from 0."""
CHAIN_POSITION = Fact[int | None]("chain position")
"""On the links of a long chain: the position of its first operand, which is far below them."""
END = Fact[int]("end")
"""The offset of the token's last character."""


def own_position(node: Expr) -> int | None:
    """Return the position of a node's own token, from 1 as in errors; None if it has none."""
    start = START.get(node)
    return None if start is None else start + 1


def least_position(tree: Expr) -> int | None:
    """Return the least position of the nodes in a tree; None if none has one."""
    starts = [node._meta["start"] for node in walk(tree) if node._meta and "start" in node._meta]
    return min(starts) + 1 if starts else None


def at_position[Node: Expr](node: Node, position: int | None) -> Node:
    """Give a node a position, and return the node."""
    return node if position is None else START.set(node, position - 1)


def at_offsets[Node: Expr](node: Node, start: int, end: int) -> Node:
    """Give a new node the offsets of the first and the last character of its token, and return the node."""
    node._meta = _Facts(start=start, end=end)
    return node


def without_positions[Node: Expr](tree: Node) -> Node:
    """Remove the positions from a tree that is used in another text than its own.  Return the tree."""
    for node in walk(tree):
        START.remove(node)
        CHAIN_POSITION.remove(node)
    return tree


def with_facts_of[Node: Expr](source: Expr, node: Node) -> Node:
    """Replace the facts of a node by those of another, and return the node."""
    node._meta = source._meta
    return node


class Enclosure:
    """A part of a node that is no node itself, but has trees in it.  Walks enter it, and copies share it."""

    def trees(self) -> list[Expr]:
        """Return its outermost trees."""
        raise NotImplementedError


def walk(tree: Expr, prune: Callable[[Expr], object] | None = None) -> Iterator[Expr]:
    """Yield the nodes of a tree level by level, as `Expr.walk` does.  prune: tells whether to leave out the nodes below one."""
    nodes = [tree]
    for node in nodes:
        yield node
        # Half of all nodes are names, which have no parts.
        if (prune is None or not prune(node)) and not node.is_primitive:
            for part in node.args.values():
                if isinstance(part, Expr):
                    nodes.append(part)
                elif type(part) is list:
                    nodes += [item for item in part if isinstance(item, Expr)]
                elif isinstance(part, Enclosure):
                    nodes += part.trees()


def outside_queries(tree: Expr) -> Iterator[Expr]:
    """Yield the nodes of an expression, without those inside its sub-queries."""
    return walk(tree, lambda node: isinstance(node, Query))


def find_all[Node: Expr](tree: Expr, *classes: type[Node]) -> Iterator[Node]:
    """Yield the nodes of some classes, in the order of `walk`."""
    return (node for node in walk(tree) if isinstance(node, classes))


def find[Node: Expr](tree: Expr, *classes: type[Node]) -> Node | None:
    """Return the first node of `find_all`; None if there is none."""
    for node in walk(tree):
        if isinstance(node, classes):
            return node
    return None


def copy_of[Node: Expr](tree: Node) -> Node:
    """Copy a tree with its facts, as `Expr.copy` does."""
    root = _copy_node(tree, None, None, None)
    # A chain of operators is too deep for recursion.
    copies: list[Expr] = [root]
    for node in copies:
        parts = node.args
        for name, part in parts.items():
            if isinstance(part, Expr):
                parts[name] = made = _copy_node(part, node, name, None)
                copies.append(made)
            elif type(part) is list:
                parts[name] = items = part.copy()
                for index, item in enumerate(part):
                    if isinstance(item, Expr):
                        items[index] = made = _copy_node(item, node, name, index)
                        copies.append(made)
    return root


def _copy_node[Node: Expr](node: Node, parent: Expr | None, name: str | None, index: int | None) -> Node:
    """Copy one node.  The copy still has the parts of the original."""
    made = object.__new__(type(node))
    made.args = node.args.copy()
    made.parent, made.arg_key, made.index = parent, name, index
    made.comments = made._type = made._hash = None
    made._meta = node._meta
    return made
