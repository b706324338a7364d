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
from sqlglot import exp

from dsdb.sql.bind.bound import (
    call_of,
    column,
    constant,
    constant_of,
    has_value,
    is_constant,
    is_distinct,
    is_literal,
    mark,
    nullable_of,
    type_of,
)
from dsdb.sql.bind.facts import IS_DIRECT, TYPE
from dsdb.sql.bind.literal_parameters import slot_of
from dsdb.sql.bind.queries.outer_aggregates import is_group_aggregate
from dsdb.sql.bind.queries.scope import BaseSource, QueryScope
from dsdb.sql.bind.relational import GroupElement, GroupingKind, GroupingList, Output, SubQuery
from dsdb.sql.bind.rewriting import columns_in, rewritten, rewritten_by_level
from dsdb.sql.bind.scalars.conditions import compare
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.stored.notes import current_notes
from dsdb.sql.errors import GroupingError, StatementTooComplexError
from dsdb.sql.parse.trees import copy_of, own_position, walk
from dsdb.sql.types.sql_type import INT

SETS_MAX = 4_096
"""Most grouping sets of a GROUP BY, as in Postgres."""
GROUPING = "grouping(each...)"


def is_same(left: exp.Expr, right: exp.Expr, *, may_miss: bool = False) -> bool:
    """Return whether two bound expressions are equal, including their types, overloads and DISTINCT.

    may_miss: a wrong "no" changes no result, so literals that differ now may stay parameters.
    """
    if left != right:
        _pin_if_alike(left, right, may_miss)
        return False
    return [_identity(node) for node in walk(left)] == [_identity(node) for node in walk(right)]


def _pin_if_alike(left: exp.Expr, right: exp.Expr, may_miss: bool) -> None:
    """Pin the literals of two expressions that other values could make equal."""
    values: list[exp.Expr] = []
    for pair in zip(walk(left, prune=_is_value), walk(right, prune=_is_value)):
        if all(map(_is_value, pair)) and not (may_miss and _present(pair[0]) != _present(pair[1])):
            values += pair
        elif any(map(_is_value, pair)) or type(pair[0]) is not type(pair[1]) or (isinstance(pair[0], exp.Column) and pair[0] != pair[1]):
            return
    for value in values:
        is_constant(value)


def _present(node: exp.Expr) -> object:
    return slot_of(node).present_value(node) if is_literal(node) else constant_of(node)


def _is_value(node: exp.Expr) -> bool:
    return has_value(node) or is_literal(node)


def _identity(node: exp.Expr) -> tuple[object, ...]:
    return TYPE.get(node), call_of(node), is_distinct(node)


class GroupKey(NamedTuple):
    """A grouped expression, and the column that replaces it in the other clauses.

    representative: for a type with spellings, an aggregate that returns one value of the group.  Equal values such as 1.5 and 1.50
    are one group, whose column has their key, and the output must show one of them.
    """

    bound: exp.Expr
    column: exp.Expr
    representative: exp.Expr | None = None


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

    def key_of(self, node: exp.Expr) -> GroupKey | None:
        """Return the first key that has this expression."""
        return next((key for key in self.keys if is_same(key.bound, node)), None)


def distinct_sets(elements: Sequence[GroupElement]) -> list[GroupElement]:
    """Return the elements of GROUP BY DISTINCT: all its grouping sets, each once.  Raises StatementTooComplexError."""
    unique = {frozenset(key.name for key in keys): keys for keys in grouping_sets(elements)}
    sets = [GroupingList(GroupingKind.ALL, tuple(columns_in(keys).values())) for keys in unique.values()]
    return [GroupingList(GroupingKind.SETS, tuple(sets))]


def grouping_sets(elements: Sequence[GroupElement], kind: GroupingKind = GroupingKind.ALL) -> list[list[exp.Expr]]:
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
        return {element.name}
    parts = [] if element.kind in (GroupingKind.ROLLUP, GroupingKind.CUBE) else list(map(_always_grouped, element.parts))
    return set.intersection(*parts) if element.kind is GroupingKind.SETS else set[str]().union(*parts)


class Grouper:
    """Rewrites the expressions of a grouped query to refer to its groups, and checks them."""

    def __init__(self, grouping: Grouping, scope: QueryScope, sources: Sequence[BaseSource]) -> None:
        self._grouping = grouping
        self._scope = scope
        self._grouped = {node.name for key in grouping.keys for node in (key.column, key.bound) if isinstance(node, exp.Column)}
        self._representatives = [node for key in grouping.keys if key.representative is not None for node in walk(key.representative)]
        self._dependent = self._dependent_columns(sources)
        """Columns that functionally depend on the grouped ones: those of tables whose whole primary key is in all grouping sets."""

    def _dependent_columns(self, sources: Sequence[BaseSource]) -> dict[str, int]:
        """Return the id of the table of each."""
        dependent: dict[str, int] = {}
        always = set[str]().union(*map(_always_grouped, self._grouping.elements))
        always |= {key.bound.name for key in self._grouping.keys if isinstance(key.bound, exp.Column) and key.column.name in always}
        for source in sources:
            declared = source.table.declared_key
            index = declared if declared is not None and declared.unique and declared.is_valid else source.table.primary
            key = {source.table.column_by_id(part.column_id).name for part in index.columns}
            grouped = {source.table.columns[position].name for name, position in source.positions.items() if name in always}
            if key <= grouped:
                dependent |= dict.fromkeys(source.positions, source.table.table_id)
        return dependent

    def rewrite(self, node: exp.Expr) -> exp.Expr:
        """Replace the grouped expressions in an expression by their columns.  Raises GroupingError if it uses an ungrouped column."""
        grouped = rewritten_by_level(node, self._replace)
        self._check(grouped)
        return grouped

    def rewrite_aggregate(self, node: exp.Expr) -> exp.Expr:
        """Rewrite an aggregate of this query that stands in a sub-query."""
        return self._replace_arguments(node) if call_of(node) == GROUPING else self._for_each_set(node)

    def _replace(self, node: exp.Expr, is_nested: bool, aggregate: exp.Expr | None = None) -> exp.Expr | None:
        """Replace one node.  aggregate: the one around it, whose arguments are computed before grouping."""
        if node is aggregate:
            return None
        if call_of(node) == GROUPING and not is_nested:
            return self._replace_arguments(node)
        if isinstance(node, exp.Filter) and not is_nested and (copies := self._for_each_set(node)) is not node:
            return copies
        if aggregate is None and not is_nested and is_group_aggregate(node):
            return rewritten_by_level(node, partial(self._replace, aggregate=node))
        key = self._grouping.key_of(node)
        if key is None or (aggregate is not None and type_of(node).has_spellings):
            return None
        return copy_of(key.representative or key.column)

    def _for_each_set(self, aggregate: exp.Expr) -> exp.Expr:
        """Give the direct arguments in an aggregate (`hypothetical_rows`) NULL for the keys that a grouping set lacks.

        An aggregate sees the keys of its rows, so each combination of missing keys gets a copy of it.
        """

        def name_of(node: exp.Expr) -> str | None:
            key = self._grouping.key_of(node) if IS_DIRECT.is_on(node) else None
            return None if key is None else key.column.name

        def without(missing: Sequence[str]) -> exp.Expr:
            def replace(part: exp.Expr) -> exp.Expr | None:
                name = name_of(part)
                return None if name is None else constant(None, type_of(part)) if name in missing else part

            return copy_of(rewritten(aggregate, replace))

        names = set() if self._grouping.is_plain else set(map(name_of, walk(aggregate)))
        keys = {key.column.name: key.column for key in self._grouping.keys if key.column.name in names}
        sets = [{key.name for key in each} for each in grouping_sets(self._grouping.elements)] if keys else []
        branches = []
        for missing in sorted({tuple([name for name in keys if name not in each]) for each in sets} - {()}):
            bits = sum([(name in missing) << place for place, name in enumerate(reversed(keys))])
            is_set = compare(exp.EQ, make_call("grouping", [copy_of(key) for key in keys.values()], None), constant(bits, INT))
            branches.append(exp.If(this=is_set, true=without(missing)))
        return mark(exp.Case(ifs=branches, default=copy_of(aggregate)), type_of(aggregate)) if branches else aggregate

    def _replace_arguments(self, node: exp.Expr) -> exp.Expr:
        """Return a call of GROUPING with the columns of its keys."""
        keys = [self._grouping.key_of(argument) for argument in node.expressions]
        if None in keys:
            raise GroupingError("arguments to GROUPING must be grouping expressions of the associated query level")
        replaced = copy_of(node)
        replaced.set("expressions", [copy_of(key.column) for key in keys if key is not None])
        return replaced

    def _check(self, node: exp.Expr) -> None:
        waiting = [(node, False)]
        while waiting:
            current, is_nested = waiting.pop()
            if is_group_aggregate(current) and (not is_nested or current in self._representatives):
                continue
            if isinstance(current, exp.Column) and current.name in self._scope.engine_names and current.name not in self._grouped:
                self._add_dependent(current)
            waiting += [(part, is_nested or isinstance(current, SubQuery)) for part in current.iter_expressions()]

    def _add_dependent(self, node: exp.Column) -> None:
        if node.name in self._dependent:
            self._grouped.add(node.name)
            self._grouping.elements.append(copy_of(node))
            if (notes := current_notes()) is not None:
                notes.grouped_tables.add(self._dependent[node.name])
            return
        raise GroupingError(
            f'column "{self._display_name(node.name)}" must appear in the GROUP BY clause or be used in an aggregate function',
            position=own_position(node),
        )

    def _display_name(self, engine_name: str) -> str:
        for relation in self._scope.relations:
            for found in relation.columns:
                if found.engine_name == engine_name:
                    return f"{relation.alias}.{found.name}" if relation.alias else found.name
        return next((found.name for found in self._scope.visible if found.engine_name == engine_name), engine_name)


def grouped_column(engine_name: str, node: exp.Expr) -> exp.Expr:
    """Make the column that replaces a grouped expression."""
    return column(engine_name, type_of(node), nullable=nullable_of(node), position=own_position(node))
