"""What the rules know about their statement, and the ways in which they replace the conditions of a node."""

import itertools
import operator
from collections import Counter
from collections.abc import Callable, Iterable
from functools import cached_property
from typing import TypeAlias

from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.ir.properties import has_effects, has_volatile, needs_guard, reads_session
from dsdb.sql.ir.relational import Block, CommonTable, CteReference, Item, Relational, Select, TableInput, own_nodes, replace
from dsdb.sql.ir.rewriting import Tree, columns_in, find_relations, relations_in
from dsdb.sql.ir.scalars import ColumnRef, Scalar, conjunction, conjuncts_of, constant
from dsdb.sql.plan.assumptions import Assumptions
from dsdb.sql.types.sql_type import BOOL, SqlType

Change: TypeAlias = Callable[[list[Scalar]], list[Scalar]]
"""Returns conjuncts that are all true for the same rows as the given ones."""


class Context:
    """One statement.  uses_indexes: it reads at a time at which all its indexes were there."""

    def __init__(self, query: WholeQuery, assumptions: Assumptions, *, uses_indexes: bool) -> None:
        self._tree = query.tree
        self.sources = {source.input_name: source.copy() for source in query.sources}
        """Copies of its tables by input name.  The rules change their filters."""
        self.assumptions = assumptions
        self.uses_indexes = uses_indexes
        self.has_effects = not query.effects.is_repeatable or bool(query.effects.routines)
        """Whether it may change the session while it runs."""
        self.materialised: set[str] = set()
        """The queries of WITH that have effects or volatile calls, also through others."""
        self.names = query.names
        """What the statement calls its columns and its queries of WITH, for EXPLAIN."""
        self._numbers = itertools.count(1)

    @cached_property
    def types(self) -> dict[str, SqlType]:
        """The types of the named columns and of all outputs."""
        outputs = [output for block in find_relations(self._tree, Select) for output in block.outputs]
        return {name: value.type for name, value in [*columns_in([self._tree]).items(), *outputs]}

    @cached_property
    def _uses(self) -> Counter[str]:
        return Counter(each.name for each in find_relations(self._tree, TableInput))

    @cached_property
    def recursions(self) -> set[str]:
        """The names of the recursive queries of WITH."""
        return {cte.name for cte in find_relations(self._tree, CommonTable) if cte.recursion}

    def new_name(self, word: str) -> str:
        """Return a DuckDB name for something that a rule adds."""
        return f"{word}{next(self._numbers)}"

    def renamed(self, old: Iterable[str]) -> dict[str, str]:
        """Return a new DuckDB name for each of some.  All that is known about the old name holds for the new one."""
        suffix = self.new_name("copy")
        names = {name: name + suffix for name in old}
        self.types.update({new: self.types[name] for name, new in names.items() if name in self.types})
        self._uses.update({new: self._uses[name] for name, new in names.items()})
        self.names = {**self.names, **{new: self.names[name] for name, new in names.items() if name in self.names}}
        return names

    def knows(self, node: Scalar) -> bool:
        """Tell whether a scalar has one value in the whole run, which a rule may compute."""
        nodes = own_nodes(node)
        if ColumnRef in map(type, nodes) or (self.has_effects and any(map(reads_session, nodes))):
            return False
        return self.assumptions.knows(node)

    def must_run_once(self, tree: Relational) -> bool:
        """Tell whether a tree has effects or volatile calls, also in the conditions that were pushed down to its tables."""
        return any(has_volatile(each) or has_effects(each) for each in self._with_filters(tree))

    def reaches_effects(self, tree: Relational) -> bool:
        """Tell whether a tree must run once, or reads a query of WITH that must.  Such a query computes only the rows that are read."""
        return any(each.target in self.materialised for each in find_relations(tree, CteReference)) or self.must_run_once(tree)

    def needs_guard(self, tree: Relational) -> bool:
        """Tell whether a tree may well fail if it reads other rows, or joins them in another order."""
        filters = [each for table in find_relations(tree, TableInput) for each in self.sources[table.name].conditions()]
        return any(map(needs_guard, [*filters, *[each for node in relations_in(tree) for each in node.scalars()]]))

    def has_volatile(self, tree: Relational) -> bool:
        """Tell the same of volatile calls and locks alone."""
        return any(map(has_volatile, self._with_filters(tree)))

    def _with_filters(self, tree: Relational) -> list[Tree]:
        return [tree, *[each for table in find_relations(tree, TableInput) for each in self.sources[table.name].conditions()]]

    def filterable(self, item: Item) -> BaseSource | None:
        """Return the table of an item if it may take further filters: it is stored, and the tree has no second copy of the item."""
        source = self.sources.get(item.name) if isinstance(item, TableInput) else None
        return source if source is not None and source.is_stored and self._uses[source.input_name] == 1 else None

    def with_conditions(self, node: Relational, change: Change) -> Relational:
        """Replace the conjuncts of a block's WHERE, HAVING and ONs, or the filters of a table."""
        if isinstance(node, TableInput) and (source := self.sources[node.name]).filters:
            source.filters = change(source.filters)
        if not isinstance(node, Block):
            return node
        for at, join in enumerate(node.joins):
            if (on := changed(join.on, change)) is not join.on:
                node = replace(node, joins=(*node.joins[:at], join._replace(on=on), *node.joins[at + 1 :]))
        if not isinstance(node, Select):
            return node
        # HAVING also makes a query grouped.
        where, having = changed(node.where, change), node.having and (changed(node.having, change) or constant(True, BOOL))
        return node if where is node.where and having is node.having else replace(node, where=where, having=having)


def preserved_items(select: Select) -> list[Item]:
    """Return the items that no outer join extends by NULLs."""
    items = [] if select.first is None else [select.first]
    for item, side, _ in select.joins:
        if side.extends_left:
            items.clear()
        if not side.extends_right:
            items.append(item)
    return items


def group_columns(select: Select) -> set[str]:
    """Return the keys of a GROUP BY without grouping sets."""
    keys = [key.name for key in select.group if isinstance(key, ColumnRef)]
    return set(keys) if len(keys) == len(select.group) else set()


def changed(condition: Scalar | None, change: Change) -> Scalar | None:
    """Return a condition with its conjuncts replaced; the condition itself if they all stay."""
    if condition is None:
        return None
    new = change(list(old := conjuncts_of(condition)))
    return condition if len(new) == len(old) and all(map(operator.is_, new, old)) else conjunction(new)


def have_one_equality(one: SqlType, other: SqlType) -> bool:
    """Tell whether equal values of two types can stand for each other in a comparison."""
    return (one.is_integer and other.is_integer) or (one == other and one.has_plain_equality)
