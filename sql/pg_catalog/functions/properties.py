"""Answers the functions that describe objects and the server (`dsdb.sql.functions.sessions.object_functions`).

Invariants:
- An oid without an object gives NULL, unless PostgreSQL raises an error too.
- Properties are those of dsdb: no index has bitmap scans.
"""

from collections.abc import Callable, Sequence
from typing import Any

from dsdb.sql.bind.writes.updatable_views import writable_columns
from dsdb.sql.catalog.code.triggers import replaces_writes
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import descriptor_id, object_oid, type_oid
from dsdb.sql.catalog.options.access_methods import ACCESS_METHODS
from dsdb.sql.catalog.options.operator_classes import shown_method
from dsdb.sql.catalog.options.tablespaces import used_by
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.ddl.sequences import type_of_sequence
from dsdb.sql.errors import InvalidParameterError, UndefinedObjectError, WrongObjectTypeError
from dsdb.sql.pg_catalog.catalog_view import CatalogView, attribute_numbers
from dsdb.sql.pg_catalog.functions.identities import address_of, describe_object, identify_object, object_address, row_with
from dsdb.sql.pg_catalog.functions.privileges import has_parameter_privilege
from dsdb.sql.pg_catalog.postgres.access_lists import list_item
from dsdb.sql.pg_catalog.reg_types import read_object
from dsdb.sql.session.commands.sequences import usable_sequence
from dsdb.sql.text.names import NAME_BYTES_MAX, cut_name
from dsdb.sql.types.sql_type import DEFINITIONS, SqlType
from dsdb.sql.types.type_entry import TypeSizes
from dsdb.storage.datum import Datum

_CHARACTER_BYTES = {0: 1, 6: 4, 8: 1}
"""The longest character of SQL_ASCII, UTF8 and LATIN1, by their numbers."""
_WRITE_BITS = {UPDATE: 4, INSERT: 8, DELETE: 16}
"""The bits in the result of pg_relation_is_updatable()."""
_DEFINITIONS = {each.entry.oid: each for _, each in sorted(DEFINITIONS.items())}


# ---- Indexes ----


def _method_property(_: CatalogView, oid: int, name: str) -> bool | None:
    method = next((word for word, each in ACCESS_METHODS.items() if each.oid == oid), None)
    if method is None:
        return None
    # pg_catalog shows a hash index with any of these features as a B-tree.
    known, has_features = ACCESS_METHODS[method], method != "hash"
    properties = {"can_multi_col": has_features and not known.has_one_column, "can_include": has_features and known.can_include}
    return (properties | {"can_order": method == "btree", "can_unique": method == "btree", "can_exclude": known.can_exclude}).get(
        name.lower()
    )


def _index_property(view: CatalogView, oid: int, name: str) -> bool | None:
    found = view.index(oid)
    if found is None:
        return None
    is_tree = shown_method(found.table, found.index) == "btree"
    return {"clusterable": is_tree, "index_scan": True, "bitmap_scan": False, "backward_scan": is_tree}.get(name.lower())


def _column_property(view: CatalogView, oid: int, number: int, name: str) -> bool | None:
    found = view.index(oid)
    if found is None or not 0 < number <= len(found.index.columns) + len(found.index.stored):
        return None
    index, method = found.index, shown_method(found.table, found.index)
    is_tree = method == "btree"
    if number > len(index.columns):
        return {"orderable": False, "distance_orderable": False, "returnable": is_tree}.get(name.lower())
    is_descending = index.columns[number - 1].descending
    has_nulls_first = is_descending != (number - 1 in index.other_nulls)
    order = {"asc": not is_descending, "desc": is_descending, "nulls_first": has_nulls_first, "nulls_last": not has_nulls_first}
    of_trees = order | dict.fromkeys(("orderable", "returnable", "search_array", "search_nulls"), True)
    properties = {word: holds and is_tree for word, holds in of_trees.items()}
    return (properties | {"distance_orderable": ACCESS_METHODS[method].finds_nearest}).get(name.lower())


def _index_position(view: CatalogView, oid: int, number: int) -> int | None:
    found = view.index(oid)
    if found is None:
        return None
    numbers = attribute_numbers(found.table)
    key = [numbers.get(column_id, 0) for column_id in (*[part.column_id for part in found.index.columns], *found.index.stored)]
    return key.index(number) + 1 if number in key else None


def _clean_pending_list(view: CatalogView, oid: int) -> int:
    """Return the number of pages in the pending list of a GIN index.  Writes enter an index directly, so there are none."""
    found = view.index(oid)
    if found is None or shown_method(found.table, found.index) != "gin":
        raise WrongObjectTypeError(f"relation with OID {oid} is not a GIN index")
    view.access.check_owner(found.table)
    return 0


def _replica_identity_index(view: CatalogView, oid: int) -> int | None:
    table = view.relation(oid)
    for found in view.indexes_of(table) if isinstance(table, TableDescriptor) else ():
        if found.index.is_replica_identity or (found.table.replica_identity == "d" and (found.is_primary or found.index.is_key)):
            return found.oid
    return None


# ---- Tables and sequences ----


def _own_table(view: CatalogView, oid: int) -> TableDescriptor | None:
    found = view.relation(oid)
    return found if isinstance(found, TableDescriptor) and not is_virtual(found) else None


def _write_bits(view: CatalogView, oid: int, counts_triggers: bool, column: int | None = None) -> int:
    """Return the commands that can write a table or view, or one of its columns."""
    table = _own_table(view, oid)
    if table is None:
        return 0
    writable = writable_columns(table, view.catalog)
    bits = {bit for command, bit in _WRITE_BITS.items() if counts_triggers and replaces_writes(table.triggers, command)}
    if writable is not None:
        is_assignable = table.query is None or any(writable if column is None else writable[column - 1 : column])
        bits.update(_WRITE_BITS.values() if is_assignable else [_WRITE_BITS[DELETE]])
    return sum(bits)


def _column_is_updatable(view: CatalogView, oid: int, column: int, counts_triggers: bool) -> bool:
    needed = _WRITE_BITS[UPDATE] | _WRITE_BITS[DELETE]
    return column > 0 and _write_bits(view, oid, counts_triggers, column) & needed == needed


def _has_active_policies(view: CatalogView, named: int | str) -> bool:
    table = _own_table(view, read_object(view, "regclass", named) if isinstance(named, str) else named)
    return table is not None and view.access.is_filtered(table)


def _file_node(view: CatalogView, oid: int) -> int | None:
    """Return pg_class.relfilenode of a relation that has data.  It is the relation's oid."""
    row = row_with(view, "pg_class", oid)
    return oid if row is not None and row["relkind"] not in ("v", "c", "p", "I") else None


def _sequence_parameters(view: CatalogView, oid: int) -> tuple[str, ...]:
    found: SequenceDescriptor = usable_sequence(view.execution, oid, Right.SELECT | Right.UPDATE | Right.USAGE)
    numbers = (found.start, found.minimum, found.maximum, found.increment, found.is_cyclic, found.asked_cache)
    return tuple(map(str, (*numbers, type_oid(type_of_sequence(view.catalog, found)))))


# ---- Types, collations and the server ----


def _sizes(oid: int, modifier: int) -> TypeSizes:
    definition = _DEFINITIONS.get(oid)
    if definition is None or definition.is_generic:
        return TypeSizes()
    return definition.sizes(SqlType(definition.name) if modifier < 0 else definition.with_modifier(modifier))


def _joined_name(_: CatalogView, name: str, oid: int) -> str:
    ending = f"_{oid}"
    return cut_name(name, NAME_BYTES_MAX - len(ending)) + ending


def _type_names(view: CatalogView, oids: Sequence[int]) -> str:
    return ", ".join([view.type_text(oid) for oid in oids])


def _version(table: str, noun: str, column: str) -> Callable[[CatalogView, int], Any]:
    """Return the function that gives the version of a collation.  pg_catalog always shows that of the running library."""

    def evaluate(view: CatalogView, oid: int) -> Any:
        if (row := row_with(view, table, oid)) is None:
            raise UndefinedObjectError(f"{noun} with OID {oid} does not exist")
        return row[column]

    return evaluate


def _databases_in(view: CatalogView, tablespace: int) -> tuple[Datum, ...]:
    return tuple(
        [object_oid(each.database_id) for each in view.catalog.databases() if descriptor_id(tablespace) in used_by(each, view.catalog)]
    )


def _log_file(_: CatalogView, log_format: str = "stderr") -> None:
    if log_format not in ("stderr", "csvlog", "jsonlog"):
        raise InvalidParameterError(f'log format "{log_format}" is not supported')


OBJECT_FUNCTIONS: dict[str, Callable[..., Any]] = {
    "ADDRESS_OF": address_of,
    "INDEX_POSITION": _index_position,
    "INTERVAL_FIELDS": lambda _, oid, modifier: _sizes(oid, modifier).interval_fields,
    "OBJECT_ADDRESS": object_address,
    "OBJECT_IDENTITY": identify_object,
    "SEQUENCE_PARAMETERS": _sequence_parameters,
    "TABLESPACE_DATABASES": _databases_in,
    "TYPE_SIZE": lambda _, oid, modifier, field: _sizes(oid, modifier)._asdict().get(field),
    "gin_clean_pending_list": _clean_pending_list,
    "has_parameter_privilege": has_parameter_privilege,
    "makeaclitem": list_item,
    "nameconcatoid": _joined_name,
    "oidvectortypes": _type_names,
    "pg_collation_actual_version": _version("pg_collation", "collation", "collversion"),
    "pg_column_is_updatable": _column_is_updatable,
    "pg_current_logfile": _log_file,
    "pg_database_collation_actual_version": _version("pg_database", "database", "datcollversion"),
    "pg_describe_object": describe_object,
    "pg_encoding_max_length": lambda _, number: _CHARACTER_BYTES.get(number),
    "pg_filenode_relation": lambda view, _, oid: _file_node(view, oid),
    "pg_get_replica_identity_index": _replica_identity_index,
    "pg_index_column_has_property": _column_property,
    "pg_index_has_property": _index_property,
    "pg_indexam_has_property": _method_property,
    "pg_jit_available": lambda _: False,
    "pg_relation_filenode": _file_node,
    "pg_relation_is_updatable": _write_bits,
    "row_security_active": _has_active_policies,
    # No transaction waits for a safe snapshot.
    "pg_safe_snapshot_blocking_pids": lambda *_: (),
    # No node is a standby.
    **dict.fromkeys(("pg_last_wal_receive_lsn", "pg_last_wal_replay_lsn", "pg_last_xact_replay_timestamp"), lambda *_: None),
}
"""By name.  Optional arguments may be missing."""
