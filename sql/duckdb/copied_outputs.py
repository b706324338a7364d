"""Finds the nested queries whose outputs DuckDB would copy too often when it pushes conditions down.

DuckDB replaces each column of a condition by its definition, without a limit.  Through a chain of queries the copies multiply:

    x2 > 0   ─▶   coalesce(x1, x1) > 0   ─▶   coalesce(coalesce(x0, x0), coalesce(x0, x0)) > 0

Not here: the barrier that stops it (`rewrites`), and the limit on the planner's own copies (`dsdb.sql.ir.sharing`).
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from dsdb.sql.ir.relational import CommonTable, CteReference, Derived, Query, Relational, Select, own_nodes
from dsdb.sql.ir.scalars import AggregateCall, ColumnRef, Scalar, column_of

COPIES_MAX = 32
"""Copies of a computed output that one condition may get."""
TEMPLATE_COPIES = 4
"""Estimate of how often templates, macros and DuckDB's rewrites (as of IN) repeat a column."""


class _Definition(NamedTuple):
    """How a column is made from others."""

    uses: Counter[str]
    """The copies of each of these columns."""
    owner: str | None = None
    """The name of the query that computes it; None if it only renames a column."""


def queries_copied_too_often(nodes: Sequence[Relational], conditions: Iterable[Scalar]) -> set[str]:
    """Return the names of the queries in FROM and WITH that some conditions must not enter.  nodes: all those of a tree."""
    definitions, found = defaultdict[str, list[_Definition]](list), set[str]()
    for name, definition in _definitions(nodes):
        if name not in definition.uses:
            definitions[name].append(definition)
    for condition in conditions:
        copies, levels = _uses(own_nodes(condition)), len(nodes)
        while copies and levels:
            above, copies, levels = copies, Counter(), levels - 1
            for name, count in above.items():
                # Each side of a set operation gets a condition of its own, so their copies do not add up.
                below = Counter[str]()
                for uses, owner in definitions[name]:
                    if owner is not None and count > COPIES_MAX:
                        found.add(owner)
                    elif owner not in found:
                        below |= Counter({used: count * times for used, times in uses.items()})
                copies.update(below)
    return found


def _definitions(nodes: Sequence[Relational]) -> Iterator[tuple[str, _Definition]]:
    """Yield the columns that a condition can pass, each with a definition.  A column of a set operation has several."""
    tables = {node.name: node for node in nodes if isinstance(node, CommonTable) and node.recursion is None}
    for node in nodes:
        if isinstance(node, CteReference) and node.target in tables:
            yield from _outputs(node.target, node.columns, tables[node.target].query)
        elif isinstance(node, Derived):
            yield from _outputs(node.name, node.columns, node.query)


def _outputs(owner: str, columns: Sequence[str], query: Query) -> Iterator[tuple[str, _Definition]]:
    sides = [query]
    for side in sides:
        if not isinstance(side, Select):
            sides += (side.left, side.right)
        elif side.limit is None:
            values = dict(side.outputs)
            for name, own in zip(columns, side.columns):
                if source := column_of(values[own]) if own in values else own:
                    yield name, _Definition(Counter([source]))
                elif AggregateCall not in map(type, parts := own_nodes(values[own])):
                    yield name, _Definition(_uses([*parts] * TEMPLATE_COPIES), owner if values[own].operands else None)


def _uses(parts: Iterable[Scalar]) -> Counter[str]:
    return Counter([part.name for part in parts if isinstance(part, ColumnRef)])
