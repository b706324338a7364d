"""Binds GROUP BY, and checks that the other clauses use ungrouped columns only in aggregates.

    SELECT a + 1, sum(b) … GROUP BY a + 1   ─▶   SELECT c9, sum(c2) FROM (SELECT *, c1 + 1 AS c9 FROM …) GROUP BY c9

Invariants:
- The SELECT list, HAVING and ORDER BY of a grouped query contain only grouped expressions, aggregates, columns of outer queries, and
  columns that functionally depend on a grouped primary key.
"""

import itertools
import math
from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

import msgspec

from dsdb.sql.bind.queries.scope import BaseSource, QueryScope
from dsdb.sql.bind.scalars.conditions import compare
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.stored.notes import current_notes
from dsdb.sql.errors import GroupingError, StatementTooComplexError
from dsdb.sql.ir.properties import is_group_aggregate, is_same
from dsdb.sql.ir.relational import GroupElement, GroupingKind, GroupingList, Output, SubQuery, own_nodes
from dsdb.sql.ir.rewriting import column_names, columns_in, nodes_in, rewritten, rewritten_by_level, scalars_in
from dsdb.sql.ir.scalars import AggregateCall, ColumnRef, Comparator, Scalar, call_of, case_of, column, column_of, constant
from dsdb.sql.types.sql_type import INT

SETS_MAX = 4_096
"""Most grouping sets of a GROUP BY, as in Postgres."""
GROUPING = "grouping(each...)"


class GroupKey(NamedTuple):
    """A grouped expression, and the column that replaces it in the other clauses.

    representative: for a type with spellings, an aggregate that returns one value of the group.  Equal values such as 1.5 and 1.50
    are one group, whose column has their key, and the output must show one of them.
    """

    bound: Scalar
    column: ColumnRef
    representative: Scalar | None = None


class Grouping(msgspec.Struct, kw_only=True):
    """A bound GROUP BY.

    elements: the elements of the clause.  computed: projections of the sub-query below, which compute the columns of keys.
    is_plain: whether there are no grouping sets.  volatile: projections one level lower, for values that are used twice.
    """

    elements: list[GroupElement]
    keys: list[GroupKey]
    computed: list[Output]
    is_plain: bool
    volatile: list[Output] = []

    def key_of(self, node: Scalar) -> GroupKey | None:
        """Return the first key that has this expression."""
        return next((key for key in self.keys if is_same(key.bound, node)), None)


def distinct_sets(elements: Sequence[GroupElement]) -> list[GroupElement]:
    """Return the elements of GROUP BY DISTINCT: all its grouping sets, each once.  Raises StatementTooComplexError."""
    unique = {frozenset(map(column_of, keys)): keys for keys in grouping_sets(elements)}
    sets = [GroupingList(GroupingKind.ALL, tuple(columns_in(keys).values())) for keys in unique.values()]
    return [GroupingList(GroupingKind.SETS, tuple(sets))]


def grouping_sets(elements: Sequence[GroupElement], kind: GroupingKind = GroupingKind.ALL) -> list[list[Scalar]]:
    """Return the keys of each grouping set of a bound GROUP BY, or of a list in it.  Raises StatementTooComplexError."""
    parts = [grouping_sets(each.parts, each.kind) if isinstance(each, GroupingList) else [[each]] for each in elements]
    if kind is GroupingKind.SETS:
        return [keys for part in parts for keys in part]
    if kind is GroupingKind.ROLLUP:
        return [[key for part in parts[:count] for key in part[0]] for count in range(len(parts), -1, -1)]
    choices = [[*part, []] for part in parts] if kind is GroupingKind.CUBE else parts
    if math.prod(map(len, choices)) > SETS_MAX:
        raise StatementTooComplexError(f"too many grouping sets present (maximum {SETS_MAX})")
    return [[key for keys in chosen for key in keys] for chosen in itertools.product(*choices)]


def _always_grouped(element: GroupElement) -> set[str]:
    """Return the columns that are in all grouping sets of a bound element."""
    if not isinstance(element, GroupingList):
        return column_names([element])
    parts = [] if element.kind in (GroupingKind.ROLLUP, GroupingKind.CUBE) else list(map(_always_grouped, element.parts))
    return set.intersection(*parts) if element.kind is GroupingKind.SETS else set[str]().union(*parts)


class Grouper:
    """Rewrites the expressions of a grouped query to refer to its groups, and checks them."""

    def __init__(self, grouping: Grouping, scope: QueryScope, sources: Sequence[BaseSource]) -> None:
        self._grouping = grouping
        self._scope = scope
        self._grouped = {node.name for key in grouping.keys for node in (key.column, key.bound) if isinstance(node, ColumnRef)}
        self._representatives = [node for key in grouping.keys if key.representative is not None for node in own_nodes(key.representative)]
        self._dependent = self._dependent_columns(sources)
        """Columns that functionally depend on the grouped ones: those of tables whose whole primary key is in all grouping sets."""

    def _dependent_columns(self, sources: Sequence[BaseSource]) -> dict[str, int]:
        """Return the id of the table of each."""
        dependent: dict[str, int] = {}
        always = set[str]().union(*map(_always_grouped, self._grouping.elements))
        always |= {key.bound.name for key in self._grouping.keys if isinstance(key.bound, ColumnRef) and key.column.name in always}
        for source in sources:
            if not source.has_unique_key:
                continue
            declared = (source.table if source.tree is None else source.tree.members[0]).declared_key
            index = declared if declared is not None and declared.unique and declared.is_valid else source.table.primary
            key = {source.table.column_by_id(part.column_id).name for part in index.columns}
            grouped = {source.table.columns[position].name for name, position in source.positions.items() if name in always}
            if key <= grouped:
                dependent |= dict.fromkeys([*source.positions, *source.virtual], source.table.table_id)
        return dependent

    def rewrite(self, node: Scalar) -> Scalar:
        """Replace the grouped expressions in an expression by their columns.  Raises GroupingError if it uses an ungrouped column."""
        grouped = rewritten_by_level(node, self._replace)
        self._check(grouped)
        return grouped

    def rewrite_aggregate(self, node: Scalar) -> Scalar:
        """Rewrite an aggregate of this query that stands in a sub-query."""
        return self._replace_arguments(node) if call_of(node) == GROUPING else self._for_each_set(node)

    def _replace(self, node: Scalar, is_nested: bool, aggregate: Scalar | None = None) -> Scalar | None:
        """Replace one node.  aggregate: the one around it, whose arguments are computed before grouping."""
        if node is aggregate:
            return None
        if call_of(node) == GROUPING and not is_nested:
            return self._replace_arguments(node)
        if (
            isinstance(node, AggregateCall)
            and node.condition is not None
            and not is_nested
            and (copies := self._for_each_set(node)) is not node
        ):
            return copies
        if aggregate is None and not is_nested and is_group_aggregate(node):
            return rewritten_by_level(node, partial(self._replace, aggregate=node))
        key = self._grouping.key_of(node)
        if key is None or (aggregate is not None and node.type.has_spellings):
            return None
        return key.representative or key.column

    def _for_each_set(self, aggregate: Scalar) -> Scalar:
        """Replace the keys that a grouping set lacks by NULL in the direct arguments of a hypothetical-set aggregate.

        An aggregate sees the keys of its rows, so each combination of missing keys gets a copy of it.
        """

        def name_of(node: Scalar) -> str | None:
            key = self._grouping.key_of(node) if node.is_direct else None
            return None if key is None else key.column.name

        def without(missing: Sequence[str]) -> Scalar:
            def replace(part: Scalar) -> Scalar | None:
                name = name_of(part)
                return None if name is None else constant(None, part.type) if name in missing else part

            return rewritten(aggregate, replace)

        names = set() if self._grouping.is_plain else set(map(name_of, nodes_in(aggregate)))
        keys = {key.column.name: key.column for key in self._grouping.keys if key.column.name in names}
        sets = [column_names(each) for each in grouping_sets(self._grouping.elements)] if keys else []
        branches = []
        for missing in sorted({tuple([name for name in keys if name not in each]) for each in sets} - {()}):
            bits = sum([(name in missing) << place for place, name in enumerate(reversed(keys))])
            is_set = compare(Comparator.EQ, make_call("grouping", list(keys.values()), None), constant(bits, INT))
            branches.append((is_set, without(missing)))
        return case_of(branches, aggregate, aggregate.type) if branches else aggregate

    def _replace_arguments(self, node: Scalar) -> Scalar:
        """Return a call of GROUPING with the columns of its keys."""
        keys = [self._grouping.key_of(argument) for argument in node.operands]
        if None in keys:
            raise GroupingError("arguments to GROUPING must be grouping expressions of the associated query level")
        return node.with_operands([key.column for key in keys if key is not None])

    def _check(self, node: Scalar) -> None:
        waiting = [(node, False)]
        while waiting:
            current, is_nested = waiting.pop()
            if is_group_aggregate(current) and (not is_nested or current in self._representatives):
                continue
            if isinstance(current, ColumnRef) and current.name in self._scope.duckdb_names and current.name not in self._grouped:
                self._add_dependent(current)
            waiting += [(part, is_nested) for part in current.operands]
            if isinstance(current, SubQuery):
                waiting += [(part, True) for part in scalars_in(current.query)]

    def _add_dependent(self, node: ColumnRef) -> None:
        if node.name in self._dependent:
            self._grouped.add(node.name)
            self._grouping.elements.append(node)
            if (notes := current_notes()) is not None:
                notes.grouped_tables.add(self._dependent[node.name])
            return
        raise GroupingError(
            f'column "{self._display_name(node.name)}" must appear in the GROUP BY clause or be used in an aggregate function',
            position=node.position,
        )

    def _display_name(self, duckdb_name: str) -> str:
        for relation in self._scope.relations:
            for found in relation.columns:
                if found.duckdb_name == duckdb_name:
                    return f"{relation.alias}.{found.name}" if relation.alias else found.name
        return next((found.name for found in self._scope.visible if found.duckdb_name == duckdb_name), duckdb_name)


def grouped_column(duckdb_name: str, node: Scalar) -> ColumnRef:
    """Make the column that replaces a grouped expression."""
    return column(duckdb_name, node.type, nullable=node.is_nullable, position=node.position)
