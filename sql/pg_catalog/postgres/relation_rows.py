"""Rows of the tables about relations: pg_class, pg_attribute, pg_index, pg_constraint and the like."""

from itertools import repeat

from dsdb.sql.bind.definitions.used_columns import columns_in_order
from dsdb.sql.catalog.code.composite_types import CompositeDescriptor
from dsdb.sql.catalog.code.triggers import TriggerDescriptor
from dsdb.sql.catalog.descriptors import (
    CheckDescriptor,
    ColumnDescriptor,
    ForeignKeyAction,
    ForeignKeyDescriptor,
    IndexDescriptor,
    SequenceDescriptor,
    TableDescriptor,
)
from dsdb.sql.catalog.inheritance import with_root_identities
from dsdb.sql.catalog.object_ids import (
    collation_oid,
    default_oid,
    object_oid,
    role_oid,
    row_constraint_oids,
    row_type_oid,
    schema_oid,
    toast_oid,
    trigger_oid,
    type_oid,
)
from dsdb.sql.catalog.options.access_methods import ACCESS_METHODS
from dsdb.sql.catalog.options.operator_classes import class_oids, shown_method
from dsdb.sql.catalog.options.storage_parameters import TOAST_PREFIX
from dsdb.sql.catalog.virtual.own_types import ROW_TYPE_OIDS
from dsdb.sql.catalog.virtual.pg_catalog import CATALOG_TABLES, sequence_table
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.ddl.sequences import type_of_sequence
from dsdb.sql.pg_catalog.catalog_view import CatalogView, Fields, Index, Rows, attribute_numbers, composites, relation_oid
from dsdb.sql.pg_catalog.postgres.access_lists import access_list
from dsdb.sql.pg_catalog.postgres.not_null_rows import is_shown_as_check, listed_not_nulls, shown_as_checks
from dsdb.sql.pg_catalog.postgres.operator_rows import exclusion_oids
from dsdb.sql.pg_catalog.postgres.partition_rows import (
    inheritance_of,
    parent_of,
    parent_oid,
    partition_class,
    partition_oids,
    partition_references,
)
from dsdb.sql.pg_catalog.postgres.type_rows import domain_constraint_rows
from dsdb.sql.pg_catalog.row_cache import cached_display
from dsdb.sql.types.collation import built_in_collation
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.type_ids import entry_of, type_modifier
from dsdb.storage.datum import Datum

PG_CLASS, PG_CONSTRAINT = CATALOG_TABLES["pg_class"].table_id, CATALOG_TABLES["pg_constraint"].table_id
_HEAP, _TOAST_SCHEMA = 2, 99
_STORAGES = {"plain": "p", "main": "m", "external": "e", "extended": "x"}
_ACTIONS = {
    ForeignKeyAction.NO_ACTION: "a",
    ForeignKeyAction.RESTRICT: "r",
    ForeignKeyAction.CASCADE: "c",
    ForeignKeyAction.SET_NULL: "n",
    ForeignKeyAction.SET_DEFAULT: "d",
}


def class_rows(view: CatalogView) -> Rows:
    """Yield pg_class: tables, views, sequences and indexes."""
    for relation in view.relations():
        common: Fields = {
            "oid": relation_oid(relation),
            "relname": relation.name,
            "relnamespace": view.schema_oid(relation),
            "relowner": role_oid(relation.owner_id),
            "relpersistence": persistence(view, relation),
            "relispopulated": True,
            "relreplident": "n",
            "relfilenode": relation_oid(relation),
            "relacl": access_list(view, "r" if isinstance(relation, TableDescriptor) else "s", relation.owner_id, relation.grants),
        }
        if isinstance(relation, TableDescriptor):
            yield common | _table_class(view, relation) | partition_class(view, relation)
        else:
            yield common | {"relkind": "S", "relnatts": len(sequence_table(relation).columns), "reltuples": 1.0}
    yield from map(composite_class, composites(view))
    yield from _toast_rows(view)
    for found in view.indexes():
        yield {
            "oid": found.oid,
            "relname": found.index.name,
            "relnamespace": view.schema_oid(found.table),
            "relowner": role_oid(found.table.owner_id),
            "relam": ACCESS_METHODS[shown_method(found.table, found.index)].oid,
            "reloptions": found.index.parameters or None,
            "reltablespace": found.index.tablespace_id and view.tablespace_oid(found.index),
            "relpersistence": persistence(view, found.table),
            "relkind": "i" if found.table.partition_key is None else "I",
            "relispartition": bool(found.index.parent_index),
            "relhassubclass": found.table.partition_key is not None and bool(partition_oids(view, found.oid)),
            "relnatts": len(found.index.columns) + len(found.index.stored),
            "reltuples": -1.0,
            "relispopulated": True,
            "relreplident": "n",
            "relfilenode": found.oid if found.table.partition_key is None else 0,
        }


def _toast_rows(view: CatalogView) -> Rows:
    """Yield a TOAST table for each table with `toast.` parameters, because clients look for these there."""
    for table in view.tables():
        if options := tuple([each.removeprefix(TOAST_PREFIX) for each in table.parameters if each.startswith(TOAST_PREFIX)]):
            names: Fields = {"oid": toast_oid(table), "relname": f"pg_toast_{relation_oid(table)}", "relnamespace": _TOAST_SCHEMA}
            yield names | {"relkind": "t", "relowner": role_oid(table.owner_id), "relpersistence": "p", "reloptions": options}


def _table_class(view: CatalogView, table: TableDescriptor) -> Fields:
    is_view = table.is_view or is_virtual(table)
    parameters = [each for each in table.parameters if not each.startswith(TOAST_PREFIX)]
    return {
        "relkind": "m" if table.is_materialized else "v" if is_view else "r",
        "reltype": ROW_TYPE_OIDS.get(table.table_id, 0) if is_virtual(table) else row_type_oid(table.table_id),
        "relam": 0 if is_view else _HEAP,
        "relnatts": sum(not column.hidden for column in table.columns),
        "relhasindex": bool(view.indexes_of(table)),
        "relchecks": sum(check.not_null is None for check in table.checks) + len(shown_as_checks(view, table)),
        "relhasrules": is_view or table.is_materialized or bool(table.rules),
        "relreplident": "n" if is_view else table.replica_identity,
        "relhastriggers": table.has_triggers,
        "reltuples": -1.0,
        "relispopulated": table.is_populated,
        "relrowsecurity": table.has_row_security,
        "relforcerowsecurity": table.forces_row_security,
        "reloptions": tuple(parameters) or None,
        "reltablespace": table.tablespace_id and view.tablespace_oid(table),
        "reltoastrelid": toast_oid(table) if len(parameters) < len(table.parameters) else 0,
    }


def persistence(view: CatalogView, relation: TableDescriptor | SequenceDescriptor) -> str:
    """Return t for a temporary relation, u for an unlogged one and for the sequences of its columns, else p."""
    owner_id = relation.owner_table_id if isinstance(relation, SequenceDescriptor) else None
    owner = None if owner_id is None else view.catalog.table_by_id(owner_id)
    is_unlogged = relation.is_unlogged or (owner is not None and owner.is_unlogged)
    schema = view.catalog.schema_by_id(relation.schema_id) if relation.schema_id else None
    return "t" if schema is not None and schema.is_temporary else "u" if is_unlogged else "p"


def attribute_rows(view: CatalogView) -> Rows:
    """Yield pg_attribute: the columns of tables, views and sequences, and the keys of indexes."""
    by_type: dict[SqlType, Fields] = {}
    for relation in view.relations():
        is_sequence = isinstance(relation, SequenceDescriptor)
        table = sequence_table(relation) if isinstance(relation, SequenceDescriptor) else relation
        table = with_root_identities(table, view.catalog, view.postgres)
        for number, column in enumerate((column for column in table.columns if not column.hidden), start=1):
            own: Fields = {
                "attrelid": relation_oid(relation),
                "attnum": number,
                "attstattarget": view.statistics_target(column.statistics_target),
            }
            own["attnotnull"] = is_sequence or (column.is_required and not is_shown_as_check(view, column))
            own["attacl"] = access_list(view, "r", table.owner_id, table.grants, column.column_id) if table.grants else None
            own |= {} if table.partition_of is None else {"attislocal": False, "attinhcount": 1}
            own |= {"attgenerated": "v"} if column.is_virtual and not _is_older_dump(view) else {}
            own |= inheritance_of(view, table, column) if table.inherits_from else {}
            of_type = by_type.get(column.type) or by_type.setdefault(column.type, _type_columns(column.type))
            yield {**of_type, **_attribute(column), **own}
    for composite in composites(view):
        for number, (name, type_) in enumerate(zip(composite.names, composite.types), start=1):
            own = {"attrelid": object_oid(composite.type_id), "attname": name, "attnum": number}
            yield _type_columns(type_) | own | {"attstattarget": view.statistics_target(-1)}
    for found in view.indexes():
        types = {column.column_id: (column.name, column.type) for column in found.table.columns}
        types |= {part.column_id: (part.word, part.type) for part in found.index.expressions}
        targets = dict(enumerate(found.index.statistics_targets, start=1))
        for number, column_id in enumerate([*(part.column_id for part in found.index.columns), *found.index.stored], start=1):
            name, type_ = types[column_id]
            own = {"attrelid": found.oid, "attname": name, "attnum": number}
            yield _type_columns(type_) | own | {"attstattarget": view.statistics_target(targets.get(number, -1))}


def _is_older_dump(view: CatalogView) -> bool:
    """Tell whether the query is that of pg_dump 17 or earlier, which would write a virtual column with a DEFAULT that cannot be loaded."""
    text = view.execution.text
    return all(word in text for word in ("AS attfdwoptions", "AS attmissingval")) and "AS notnull_name" not in text


def _attribute(column: ColumnDescriptor) -> Fields:
    identity = column.identity
    return {
        "attname": column.name,
        "attstorage": _STORAGES.get(column.storage) or entry_of(column.type).storage,
        "attcompression": column.compression[:1],
        "attoptions": column.parameters or None,
        "atthasdef": column.default is not None or column.generated is not None or (identity is not None and identity.is_default),
        "attidentity": "" if identity is None or identity.is_default else "a" if identity.always else "d",
        "attgenerated": "" if column.generated is None else "s",
    }


def _type_columns(type_: SqlType) -> Fields:
    entry = entry_of(type_)
    return {
        "atttypid": type_oid(type_),
        "atttypmod": type_modifier(type_),
        "attlen": entry.size,
        "attbyval": 0 < entry.size <= 8,
        "attalign": entry.alignment,
        "attstorage": entry.storage,
        "attcollation": collation_oid(type_),
        "attndims": int(type_.is_array),
        "attislocal": True,
        "attcacheoff": -1,
        "attcompression": "",
        "attidentity": "",
        "attgenerated": "",
    }


def default_rows(view: CatalogView) -> Rows:
    """Yield pg_attrdef: the expressions of DEFAULT and GENERATED."""
    for table in [each for each in view.tables() if not is_virtual(each)]:
        display = cached_display(view)
        for number, column in enumerate((column for column in table.columns if not column.hidden), start=1):
            text = display.default(column, table) if column.identity is None or column.identity.is_default else None
            if column.generated is not None:
                text = display.expression(column.generated, table)
            if text is not None:
                yield {"oid": default_oid(table, number), "adrelid": relation_oid(table), "adnum": number, "adbin": text}


def index_rows(view: CatalogView) -> Rows:
    """Yield pg_index."""
    for each in view.indexes():
        yield _index(each, view)


def _index(found: Index, view: CatalogView) -> Fields:
    index, numbers = found.index, attribute_numbers(found.table)
    keys = [part.column_id for part in index.columns]
    types = {column.column_id: column.type for column in found.table.columns} | {each.column_id: each.type for each in index.expressions}
    return {
        "indexrelid": found.oid,
        "indrelid": relation_oid(found.table),
        "indnatts": len(keys) + len(index.stored),
        "indnkeyatts": len(keys),
        "indisunique": found.is_primary or index.refuses_duplicates,
        "indnullsnotdistinct": not index.nulls_distinct,
        "indisprimary": found.is_primary or index.is_key,
        "indisexclusion": bool(index.exclusion),
        "indisclustered": index.is_clustered,
        "indisreplident": index.is_replica_identity,
        "indimmediate": not index.is_deferrable,
        "indisvalid": index.is_valid,
        "indisready": True,
        "indislive": True,
        "indkey": tuple([numbers.get(column_id, 0) for column_id in (*keys, *index.stored)]),
        "indcollation": tuple([_key_collation(types[column_id], name) for column_id, name in zip(keys, index.collations or repeat(""))]),
        "indclass": class_oids(found.table, index),
        "indoption": tuple([part.descending + 2 * (part.descending != (at in index.other_nulls)) for at, part in enumerate(index.columns)]),
        "indexprs": ", ".join([cached_display(view).expression(each.text, found.table) for each in index.expressions]) or None,
        "indpred": None if index.predicate is None else cached_display(view).expression(index.predicate, found.table),
    }


def _key_collation(type_: SqlType, name: str) -> int:
    return collation_oid(type_.with_collation(built_in_collation(name)) if name else type_)


def constraint_rows(view: CatalogView) -> Rows:
    """Yield pg_constraint."""
    yield from (each.row for each in listed_not_nulls(view))
    if view.lists_non_relations:
        yield from domain_constraint_rows(view)
    for table in (table for table in view.tables() if not is_virtual(table)):
        common: Fields = {
            "connamespace": view.schema_oid(table),
            "conrelid": relation_oid(table),
            "convalidated": True,
            "conislocal": True,
            "connoinherit": True,
            "confupdtype": " ",
            "confdeltype": " ",
            "confmatchtype": " ",
        }
        yield from _index_constraint_rows(view, table, common)
        for trigger in table.triggers:
            if trigger.is_constraint:
                own: Fields = {"oid": trigger_oid(table, trigger), "conname": trigger.name, "contype": "t"}
                yield common | own | _timing(trigger)
        yield from _row_constraint_rows(view, table, common)


def _index_constraint_rows(view: CatalogView, table: TableDescriptor, common: Fields) -> Rows:
    """Yield the primary key, and the unique and exclusion constraints.  common: the fields of all constraints of the table."""
    numbers = attribute_numbers(table)
    for found in view.indexes_of(table):
        if not found.is_constraint:
            continue
        key = [numbers.get(part.column_id, 0) for part in found.index.columns]
        # Without conperiod, pg_dump would drop WITHOUT OVERLAPS from a key.  It copies the text of an exclusion constraint.
        is_exclusion = found.index.exclusion and not (found.index.has_period and view.postgres.has_newer_catalog)
        kind = "x" if is_exclusion else "p" if found.is_primary or found.index.is_key else "u"
        own: Fields = {
            "oid": found.oid,
            "conname": found.index.name,
            "contype": kind,
            "conindid": found.oid,
            "conkey": tuple(key),
            "conperiod": found.index.has_period,
            "conexclop": exclusion_oids(table, found.index),
        }
        yield common | own | _timing(found.index) | _inherited(parent_oid(view, found.oid) if found.index.parent_index else None)


def _row_constraint_rows(view: CatalogView, table: TableDescriptor, common: Fields) -> Rows:
    """Yield the foreign keys and CHECK constraints, and then the foreign keys' rows for referenced partitions."""
    above = {each.name: oid for parent in filter(None, [parent_of(view, table)]) for oid, each in row_constraint_oids(parent)}
    for oid, constraint in row_constraint_oids(table):
        if isinstance(constraint, ForeignKeyDescriptor):
            yield common | {"oid": oid} | _foreign_key(view, table, constraint) | _inherited(above.get(constraint.parent_key))
        elif constraint.not_null is None:
            own = inheritance_of(view, table, constraint) if table.inherits_from else _inherited(0 if constraint.name in above else None)
            yield common | {"oid": oid} | _check(view, table, constraint) | own
    for each in partition_references(view, table):
        yield common | {"oid": each.oid} | _foreign_key(view, table, each.key) | _inherited(each.parent_oid)


def _inherited(parent: int | None) -> Fields:
    """Return the columns for a constraint that a partition has from its parent.  parent: 0 for a CHECK; None if it is the table's own."""
    return {} if parent is None else {"conislocal": False, "coninhcount": 1, "conparentid": parent, "connoinherit": False}


def _timing(found: IndexDescriptor | TriggerDescriptor) -> Fields:
    return {"condeferrable": found.is_deferrable, "condeferred": found.is_deferred}


def _check(view: CatalogView, table: TableDescriptor, found: CheckDescriptor) -> Fields:
    numbers = {table.column_by_id(column_id).name: number for column_id, number in attribute_numbers(table).items()}
    key = tuple([numbers[name] for name in columns_in_order(found.expression) if name in numbers])
    own: Fields = {"conname": found.name, "contype": "c", "convalidated": found.is_valid, "connoinherit": found.is_no_inherit}
    shown = cached_display(view).expression(found.expression, table)
    return own | {"conbin": shown, "conkey": key or None, "conenforced": found.is_enforced}


def parent_index(view: CatalogView, found: ForeignKeyDescriptor) -> tuple[TableDescriptor, Index | None]:
    """Return the table and the unique index that a foreign key refers to."""
    parent = view.catalog.table_by_id(found.parent_id)
    assert parent is not None, "a parent table cannot be dropped alone"
    keys = [each for each in view.indexes_of(parent) if each.is_primary or (each.index.unique and each.index.predicate is None)]
    return parent, next((each for each in keys if {part.column_id for part in each.index.columns} == set(found.parent_columns)), None)


def _foreign_key(view: CatalogView, table: TableDescriptor, found: ForeignKeyDescriptor) -> Fields:
    parent, key = parent_index(view, found)
    numbers, theirs = attribute_numbers(table), attribute_numbers(parent)
    return {
        "conname": found.name,
        "contype": "f",
        "condeferrable": found.is_deferrable,
        "condeferred": found.is_deferred,
        "convalidated": found.is_valid,
        "conenforced": found.is_enforced,
        "conindid": 0 if key is None else key.oid,
        "confrelid": relation_oid(parent),
        "confupdtype": _ACTIONS[found.on_update],
        "confdeltype": _ACTIONS[found.on_delete],
        "confmatchtype": "f" if found.is_full else "s",
        "conkey": tuple([numbers[column_id] for column_id in found.columns]),
        "confdelsetcols": tuple([numbers[column_id] for column_id in found.delete_columns]) or None,
        "confkey": tuple([theirs[column_id] for column_id in found.parent_columns]),
    }


def sequence_rows(view: CatalogView) -> Rows:
    """Yield pg_sequence."""
    for found in view.relations():
        if isinstance(found, SequenceDescriptor):
            yield {
                "seqrelid": relation_oid(found),
                "seqtypid": type_oid(type_of_sequence(view.catalog, found)),
                "seqstart": found.start,
                "seqincrement": found.increment,
                "seqmax": found.maximum,
                "seqmin": found.minimum,
                "seqcache": found.asked_cache,
                "seqcycle": found.is_cyclic,
            }


def composite_class(composite: CompositeDescriptor) -> dict[str, Datum]:
    """Return the row of pg_class."""
    return {
        "oid": object_oid(composite.type_id),
        "relname": composite.name,
        "relnamespace": schema_oid(composite.schema_id),
        "reltype": type_oid(composite.defined_type),
        "relowner": role_oid(composite.owner_id),
        "relpersistence": "p",
        "relkind": "c",
        "relnatts": len(composite.names),
        "reltuples": -1.0,
        "relispopulated": True,
        "relreplident": "n",
    }
