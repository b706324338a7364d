"""Rows of pg_partitioned_table and pg_inherits, the foreign keys to partitions, and the functions about partitions."""

import itertools
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import msgspec

from dsdb.sql.bind.definitions.default_names import default_name
from dsdb.sql.catalog.descriptors import CheckDescriptor, ColumnDescriptor, ForeignKeyDescriptor, TableDescriptor
from dsdb.sql.catalog.inheritance import inheritable_checks, inheritable_columns, parents_of
from dsdb.sql.catalog.object_ids import (
    collation_oid,
    object_oid,
    partition_reference_oids,
    row_constraint_oids,
    table_ids_of_partition_reference,
    type_oid,
)
from dsdb.sql.catalog.options.operator_classes import OPERATOR_CLASSES, default_class
from dsdb.sql.catalog.partitioning import PartitionStrategy
from dsdb.sql.ddl.tables.partition_text import bound_text, bounds_condition, partition_key_text
from dsdb.sql.pg_catalog.catalog_view import CatalogView, attribute_numbers, relation_oid
from dsdb.sql.table.partitions.levels import bound_of
from dsdb.sql.table.partitions.tree import partition_tree
from dsdb.sql.types.type_ids import type_modifier
from dsdb.storage.datum import Datum


def partitioned_table_rows(view: CatalogView) -> Iterator[dict[str, Datum]]:
    """Yield pg_partitioned_table."""
    for table in view.tables():
        if (key := table.partition_key) is None:
            continue
        numbers, display = attribute_numbers(table), view.display()
        defaults = [relation_oid(each) for each in view.catalog.partitions(table.table_id) if bound_of(each).is_default]
        method = "hash" if key.strategy is PartitionStrategy.HASH else "btree"
        parts = itertools.zip_longest(table.partition_types(), key.operator_classes)
        classes = [OPERATOR_CLASSES.get((method, name or default_class(type_, method))) for type_, name in parts]
        yield {
            "partrelid": relation_oid(table),
            "partstrat": key.strategy.value,
            "partnatts": len(key.columns),
            "partdefid": defaults[0] if defaults else 0,
            "partattrs": tuple([numbers.get(column_id, 0) for column_id in key.columns]),
            "partclass": tuple([0 if each is None else each.oid for each in classes]),
            "partcollation": tuple(map(collation_oid, table.partition_types())),
            "partexprs": ", ".join([display.expression(each.text, table) for each in key.expressions]) or None,
        }


def inheritance_rows(view: CatalogView) -> Iterator[dict[str, Datum]]:
    """Yield pg_inherits: child tables, partitions, and their indexes that belong to one of the parent."""
    for table in [each for each in view.tables() if each.inherits_from]:
        for number, parent_id in enumerate(table.inherits_from, start=1):
            yield {"inhrelid": relation_oid(table), "inhparent": object_oid(parent_id), "inhseqno": number, "inhdetachpending": False}
    for table in [each for each in view.tables() if each.partition_of is not None]:
        for oid in (relation_oid(table), *[each.oid for each in view.indexes_of(table)]):
            if parent := parent_oid(view, oid):
                yield {"inhrelid": oid, "inhparent": parent, "inhseqno": 1, "inhdetachpending": False}


def parent_of(view: CatalogView, table: TableDescriptor) -> TableDescriptor | None:
    """Return the table that a table is a partition of."""
    return None if table.partition_of is None else view.catalog.table_by_id(table.partition_of.parent_id)


def inheritance_of(view: CatalogView, table: TableDescriptor, part: ColumnDescriptor | CheckDescriptor) -> dict[str, Datum]:
    """Return the columns of pg_attribute or pg_constraint that say where a part of a child table comes from."""
    parents = parents_of(table, view.catalog)
    if isinstance(part, ColumnDescriptor):
        return {"attislocal": part.is_local, "attinhcount": sum(part.name in inheritable_columns(each) for each in parents)}
    return {"conislocal": part.is_local, "coninhcount": sum(part.name in inheritable_checks(each) for each in parents)}


def parent_oid(view: CatalogView, oid: int) -> int:
    """Return the oid of the table or index that another is a partition of, or 0."""
    index = view.index(oid)
    table = view.relation(oid) if index is None else index.table
    parent = parent_of(view, table) if isinstance(table, TableDescriptor) else None
    if parent is None or index is None:
        return 0 if parent is None else relation_oid(parent)
    return next((each.oid for each in view.indexes_of(parent) if each.index.name == index.index.parent_index), 0)


def partition_oids(view: CatalogView, oid: int) -> list[int] | None:
    """Return the oids of the direct partitions of a table or index; None unless it is partitioned."""
    index = view.index(oid)
    table = view.relation(oid) if index is None else index.table
    if not isinstance(table, TableDescriptor) or table.partition_key is None:
        return None
    partitions = view.catalog.partitions(table.table_id)
    if index is None:
        return list(map(relation_oid, partitions))
    return [each.oid for partition in partitions for each in view.indexes_of(partition) if each.index.parent_index == index.index.name]


class PartitionReference(NamedTuple):
    """The constraint that PostgreSQL adds for each partition that a foreign key refers to.  dsdb only shows it."""

    oid: int
    parent_oid: int
    table: TableDescriptor
    key: ForeignKeyDescriptor


def partition_references(view: CatalogView, table: TableDescriptor) -> Iterator[PartitionReference]:
    """Yield those of a table's own foreign keys, as far as there are oids."""
    oids = iter(partition_reference_oids(table.table_id))
    for own_oid, key in row_constraint_oids(table) if view.postgres.has_newer_catalog and table.foreign_keys else ():
        if not isinstance(key, ForeignKeyDescriptor) or key.parent_key:
            continue
        root, *partitions = view.catalog.with_partitions(key.parent_id)
        above, taken = {root.table_id: own_oid}, {each.name for each in table.row_constraints}
        names = (default_name(key.name, (), str(number), taken.__contains__) for number in itertools.count(1))
        for partition, name, oid in zip(partitions, names, oids):
            assert partition.partition_of is not None, partition.name
            above[partition.table_id], ids = oid, {each.name: each.column_id for each in partition.columns}
            columns = tuple([ids[root.column_by_id(each).name] for each in key.parent_columns])
            copy = msgspec.structs.replace(key, name=name, parent_id=partition.table_id, parent_columns=columns)
            yield PartitionReference(oid, above[partition.partition_of.parent_id], table, copy)


def partition_reference(view: CatalogView, oid: int) -> PartitionReference | None:
    """Find one by oid."""
    tables = filter(None, map(view.catalog.table_by_id, table_ids_of_partition_reference(oid)))
    listed = (each for table in tables if table.database_id == view.database_id for each in partition_references(view, table))
    return next((each for each in listed if each.oid == oid), None)


def partition_class(view: CatalogView, table: TableDescriptor) -> dict[str, Datum]:
    """Return the columns of pg_class in which a partitioned table or a partition differs from other tables."""
    found: dict[str, Datum] = {}
    if table.partition_key is not None:
        found |= {"relkind": "p", "relam": 0, "relfilenode": 0, "relhassubclass": bool(view.catalog.partitions(table.table_id))}
    if table.child_generation:
        found["relhassubclass"] = len(view.catalog.family(table.table_id)) > 1
    if (parent := parent_of(view, table)) is not None:
        view.display()  # the text depends on the session's formats
        found |= {"relispartition": True, "relpartbound": bound_text(table, parent)}
    return found


def _ancestors(view: CatalogView, oid: int) -> tuple[int, ...]:
    """Return a partitioned relation or a partition, and those above it; none for other relations."""
    found = [oid]
    while parent := parent_oid(view, found[-1]):
        found.append(parent)
    return tuple(found) if len(found) > 1 or partition_oids(view, oid) is not None else ()


def _tree_column(view: CatalogView, oid: int, place: int) -> tuple[int | None, ...]:
    """Return one column of pg_partition_tree()."""
    levels, rows = [(oid, 0)] if _ancestors(view, oid) else [], []
    for member, level in levels:
        below = partition_oids(view, member)
        rows.append((member, parent_oid(view, member) or None, int(below is None), level))
        levels += [(each, level + 1) for each in below or ()]
    return tuple([row[place] for row in rows])


def _key_definition(view: CatalogView, oid: int) -> str | None:
    table = view.relation(oid)
    return partition_key_text(table, view.display()) if isinstance(table, TableDescriptor) and table.partition_key else None


def _constraint_definition(view: CatalogView, oid: int) -> str | None:
    table = view.relation(oid)
    if not isinstance(table, TableDescriptor):
        return None
    return bounds_condition(table, view.catalog, view.display(), lambda type_: view.type_text(type_oid(type_), type_modifier(type_)))


def _leaf_oid(view: CatalogView, table_id: int, *values: Datum) -> int | None:
    table = view.catalog.table_by_id(table_id)
    tree = None if table is None else partition_tree(table, view.catalog)
    return None if tree is None else relation_oid(tree.descend(values))


PARTITION_FUNCTIONS: dict[str, Callable[..., Any]] = {
    "PARTITION_ANCESTORS": _ancestors,
    "PARTITION_OID": _leaf_oid,
    "PARTITION_TREE": _tree_column,
    "pg_get_partition_constraintdef": _constraint_definition,
    "pg_get_partkeydef": _key_definition,
    "pg_partition_root": lambda view, oid: next(reversed(_ancestors(view, oid)), None),
}
"""By name."""
