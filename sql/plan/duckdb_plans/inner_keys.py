"""Join keys that restrict the tables within other queries: those in FROM, those of IN, and those of WITH.

    WITH totals AS (SELECT buyer, sum(price) FROM sales GROUP BY buyer) … FROM totals JOIN buyers ON buyer = id WHERE city = 'Rome'

        buyers.id ─▶ totals.buyer ─▶ sales.buyer

The search goes down the tree, and knows the *sources* of each column: columns of tables, among whose values its own value must be.

Invariants:
- The result does not depend on the rows of a query that have NULL in a column, or a value that one of the column's sources lacks.
  So dropping rows below an outer join is harmless, as the rows that it adds instead have NULL there.
- A table or a query of WITH with several uses has only the sources that all uses have.

Not here: the keys between the tables of one block (`join_keys`).
"""

from collections import Counter, defaultdict
from collections.abc import Container, Mapping, Sequence
from itertools import zip_longest
from typing import TypeAlias

from dsdb.sql.ir.properties import is_grouped, window_calls
from dsdb.sql.ir.relational import CommonTable, Compound, CteReference, Derived, Quantified, Query, Relational, Select, TableInput
from dsdb.sql.ir.rewriting import find_relations
from dsdb.sql.ir.scalars import ColumnRef, Comparator, comparator_of
from dsdb.sql.plan.duckdb_plans.join_keys import are_keys, conditions_of
from dsdb.sql.ports.stages import KeyEdge

_Sources: TypeAlias = frozenset[tuple[str, str]]
"""Input names of tables, each with a column."""
_NONE: _Sources = frozenset()


def inner_key_edges(tree: Query, tables: Container[str]) -> tuple[KeyEdge, ...]:
    """Find the keys that pass from one block into another.  tables: the input names that count."""
    search = _Search(tree)
    search.visit(tree, ())
    return tuple(
        KeyEdge(source=source, source_column=source_column, target=target, target_column=column)
        for target, uses in search.tables.items()
        for column in uses[0]
        for source, source_column in sorted(frozenset.intersection(*[use.get(column, _NONE) for use in uses]))
        if source != target and source in tables and target in tables
    )


class _Search:
    """One pass over a tree."""

    def __init__(self, tree: Query) -> None:
        self.tables: dict[str, list[dict[str, _Sources]]] = defaultdict(list)
        """For each use of a table, the sources of its columns."""
        self._references: dict[str, list[Sequence[_Sources]]] = defaultdict(list)
        """The same for the uses of each query of WITH so far, by position."""
        self._reference_counts = Counter([each.target for each in find_relations(tree, CteReference)])

    def visit(self, node: Relational, sources: Sequence[_Sources]) -> None:
        """Search a node.  sources: of its columns; empty if none has any."""
        match node:
            case TableInput():
                self.tables[node.name].append(dict(zip(node.columns, sources)))
            case CteReference():
                self._references[node.target].append(sources)
            case Derived():
                self.visit(node.query, sources)
            case Compound():
                self.visit(node.left, sources)
                self.visit(node.right, sources)
                self._visit_shared(node.ctes)
            case Select():
                self._visit_select(node, _passed_down(node, sources))
                self._visit_shared(node.ctes)
            case _:
                for child in node.children:
                    self.visit(child, ())

    def _visit_select(self, select: Select, inherited: Mapping[str, _Sources]) -> None:
        tables = [item for item in select.items if isinstance(item, TableInput)]
        own = {name: frozenset([(table.name, name)]) for table in tables for name in table.columns}
        equal = _equal_columns(select)

        def sources_of(name: str, *, with_own: bool = True) -> _Sources:
            known = (inherited, own) if with_own else (inherited,)
            return _NONE.union(*[each.get(other, _NONE) for other in equal.get(name, [name]) for each in known])

        for item in select.items:
            self.visit(item, [sources_of(name, with_own=not isinstance(item, TableInput)) for name in item.columns])
        among = {
            id(each.rows): [sources_of(value.name)]
            for each in conditions_of(select)
            if isinstance(each, Quantified) and each.is_in and isinstance(value := each.operands[0], ColumnRef)
            if are_keys(value.type, each.rows.type)
        }
        # The same node may also stand in another place, which needs all its rows.
        places = Counter(map(id, select.sub_queries))
        for each in select.sub_queries:
            self.visit(each.query, among.get(id(each), ()) if places[id(each)] == 1 else ())

    def _visit_shared(self, ctes: Sequence[CommonTable]) -> None:
        """Search queries of WITH, the last first, as it may use the others.  One whose uses are not all known yet gets no sources."""
        for cte in reversed(ctes):
            uses = self._references[cte.name]
            is_known = len(uses) == self._reference_counts[cte.name]
            self.visit(cte.query, [frozenset.intersection(*each) for each in zip_longest(*uses, fillvalue=_NONE)] if is_known else ())


def _passed_down(select: Select, sources: Sequence[_Sources]) -> dict[str, _Sources]:
    """Return the sources of the columns that a SELECT gives out unchanged, if rows with different values there do not affect each other."""
    if not any(sources) or select.counts or select.distinct_on or window_calls(*select.results):
        return {}
    keys = {key.name for key in select.group if isinstance(key, ColumnRef)} if is_grouped(select) else None
    names: list[str | None] = [*(select.item_columns if select.is_star else ())]
    names += [value.name if isinstance(value, ColumnRef) else None for value in select.values]
    return {name: found for name, found in zip(names, sources) if name is not None and found and (keys is None or name in keys)}


def _equal_columns(select: Select) -> dict[str, list[str]]:
    """Return for some columns all that equal them in each row, including themselves."""
    classes: dict[str, list[str]] = {}
    for condition in conditions_of(select):
        left, right = condition.operands if comparator_of(condition) is Comparator.EQ else (None, None)
        if isinstance(left, ColumnRef) and isinstance(right, ColumnRef) and are_keys(left.type, right.type):
            first, second = (classes.setdefault(each.name, [each.name]) for each in (left, right))
            if first is not second:
                first += second
                classes |= dict.fromkeys(second, first)
    return classes
