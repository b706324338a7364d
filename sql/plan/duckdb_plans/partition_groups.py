"""Gives DuckDB partitioned tables: leaves that store their rows alike are one table to it, whose spans lie in all of them.

    events: 36 partitions, alike      ─▶     one leaf stage, with the spans of the partitions that pruning leaves in a run
    and 2 that were attached          ─▶     that UNION ALL another

So aggregates, joins and limits go to the nodes as for any table, and the text of a query does not grow with the partitions.
"""

from collections.abc import Sequence, Set
from functools import reduce
from typing import NamedTuple

from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.ir.relational import Compound, Derived, Item, Query, Select, SetOperator, TableInput, filler, outputs_of
from dsdb.sql.ir.rewriting import column_names, transformed, with_columns
from dsdb.sql.ir.scalars import Scalar, column, constant
from dsdb.sql.plan.access.pruning import Pruning
from dsdb.sql.table.partitions.tree import PartitionTree
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.datum import Datum
from dsdb.storage.keys import Span, index_prefix, prefix_end

GROUPS_MAX = 64
"""Only the row executor reads a table with more groups."""


class PartitionGroup(NamedTuple):
    """Leaves that store their rows alike."""

    pruning: Pruning
    ids: frozenset[int]

    def leaves(self, parameters: Sequence[Datum]) -> list[TableDescriptor]:
        """Return those that a run reads."""
        return [leaf for leaf in self.pruning.leaves(parameters) if leaf.table_id in self.ids]

    def spans(self, model: TableDescriptor, spans: Sequence[Span], parameters: Sequence[Datum]) -> tuple[Span, ...]:
        """Return the same spans in all of these, given those in one leaf of the group."""
        own, found = rows_of(model).prefix, list[Span]()
        for prefix in sorted([index_prefix(each.database_id, each.table_id, each.primary.index_id) for each in self.leaves(parameters)]):
            ends = [prefix + span.end[len(own) :] if span.end.startswith(own) else prefix_end(prefix) for span in spans]
            found += map(Span, [prefix + span.start[len(own) :] for span in spans], ends)
        return tuple(found)


class GroupSource(BaseSource):
    """One use of a group.  Its table is the newest leaf."""

    group: PartitionGroup


def storage_of(leaf: TableDescriptor) -> object:
    """Return what is equal for the leaves of a group."""
    columns = tuple([(each.column_id, each.name, each.type, each.hidden, each.nullable, each.initial) for each in leaf.columns])
    return columns, leaf.layout_id, leaf.layouts, leaf.primary.columns, leaf.primary.buckets, leaf.primary.collation_version


def groups_of(source: BaseSource, used: Set[str]) -> list[list[TableDescriptor]]:
    """Divide the leaves of a table into groups.  used: the query's columns; if these tell a row's leaf, each is a group of its own."""
    if (tree := source.tree) is None:
        return []
    if tree.oid_position is not None and tree.oid_position in map(source.positions.get, used | column_names(source.conditions())):
        return [[leaf] for leaf in tree.leaves]
    return tree.memo(_by_storage)


def _by_storage(tree: PartitionTree) -> list[list[TableDescriptor]]:
    groups: dict[object, list[TableDescriptor]] = {}
    for leaf in tree.leaves:
        groups.setdefault(storage_of(leaf), []).append(leaf)
    return list(groups.values())


def leaf_source(source: BaseSource, leaf: TableDescriptor) -> tuple[BaseSource, dict[str, Scalar]]:
    """Return a leaf under the DuckDB names of its partitioned table, without filters; and the values of the columns that it lacks."""
    assert source.tree is not None, source.table.name
    names, places = {position: name for name, position in source.positions.items()}, source.tree.places(leaf)
    own = BaseSource(source.input_name, leaf, {names[place]: at for at, place in enumerate(places)})
    own.names, own.is_in_policy = source.names, source.is_in_policy
    own.carried = frozenset([at for at, place in enumerate(places) if place in source.carried])
    return own, {names[at]: constant(value, source.table.columns[at].type.evaluated) for at, value in source.tree.absent(leaf).items()}


def with_groups(tree: Query, sources: Sequence[BaseSource]) -> tuple[Query, list[BaseSource]]:
    """Replace the partitioned tables of a query by their groups."""
    used, replaced, found = column_names([tree]), dict[str, Item](), list[BaseSource]()
    for source in sources:
        # A table without leaves is read itself, and has no rows.
        groups = [] if source.tree is None else groups_of(source, used)
        if not groups:
            found.append(source)
            continue
        pruning, names = Pruning(source, source.conditions()), [name for name in source.positions if name in used]
        parts = [
            _of_group(source, PartitionGroup(pruning, frozenset(each.table_id for each in group)), max(group, key=_id), at)
            for at, group in enumerate(groups)
        ]
        found += [own for own, _ in parts]
        if len(parts) == 1 and parts[0][0].positions.keys() >= set(names):
            replaced[source.input_name] = parts[0][0].item()
            continue
        selects: list[Query] = []
        for at, (own, values) in enumerate(parts):
            outputs = outputs_of({f"{name}_of{at}" if at else name: values[name] for name in names})
            selects.append(Select(outputs or filler(f"{source.input_name}_of{at}"), own.item()))
        union = reduce(lambda left, right: Compound(SetOperator.UNION, left, right, is_distinct=False), selects)
        replaced[source.input_name] = Derived(union, f"{source.input_name}_all")
    return transformed(
        tree, lambda node: replaced.get(node.name, node) if isinstance(node, TableInput) else node
    ) if replaced else tree, found


def _id(leaf: TableDescriptor) -> int:
    return leaf.table_id


def _of_group(source: BaseSource, group: PartitionGroup, model: TableDescriptor, number: int) -> tuple[GroupSource, dict[str, Scalar]]:
    """Return the use of a group, and the value there of each column of the partitioned table.  The first group keeps the DuckDB names."""
    (alone, values), suffix = leaf_source(source, model), f"_{number}" if number else ""
    own = GroupSource(source.input_name + suffix, model, {name + suffix: at for name, at in alone.positions.items()})
    values |= {name: column(name + suffix, model.columns[at].type.evaluated, nullable=True) for name, at in alone.positions.items()}
    own.group, own.filters = group, [with_columns(each, values) for each in source.filters]
    own.policy, own.carried = source.policy and with_columns(source.policy, values), alone.carried
    return own, values
