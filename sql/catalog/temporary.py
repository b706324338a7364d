"""Temporary tables, views and sequences.  Only their session knows their descriptors; the shared catalogue never has them.

    the shared catalogue ─ with the session's objects ─▶ SessionCatalog ─ BEGIN … CREATE TEMP TABLE … ─▶ draft ─ COMMIT ─┬─▶ shared changes
                                       ▲                                                                                └─▶ own changes ─┐
                                       └─────────────────────────────────────────────────────────────────────────────────────────────────┘

Their rows are stored like others.  For the case that the session's node dies, a row of the system range lists them:

    system_key("temporary", schema id) = TemporaryRows      written by each commit that changes the session's objects

Invariants:
- Creating or dropping a temporary object publishes no version of the catalogue, so it delays nobody.
- When a session ends, its rows become garbage.

Not here: removing what dead nodes leave (`dsdb.jobs.cleanup`).
"""

import itertools
from collections.abc import Iterable, Mapping
from functools import cached_property
from typing import Any

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.catalog import Catalog, Changes, IndexGarbage
from dsdb.sql.catalog.catalog_rows import garbage_key
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.descriptors import SchemaDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.draft import CatalogDraft
from dsdb.sql.catalog.sequence_rows import delete_mark
from dsdb.sql.ports.transactions import Transaction
from dsdb.storage.keys import prefix_span, system_key
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp

with deferrable_imports():
    from dsdb.sql.catalog.stored.type_copies import with_current_types


class TemporaryRows(msgspec.Struct, frozen=True, array_like=True):
    """What a session has stored for its temporary objects.  sequences: ids.

    An unfinished copy of a database is listed too, by the database's id.  kept_since: the timestamp at which it reads its template.
    """

    schema_id: int
    node_id: int
    indexes: tuple[IndexGarbage, ...]
    sequences: tuple[int, ...]
    kept_since: Timestamp = MIN_TIMESTAMP


class LiveSchemas(set[int]):
    """Ids of the schemas for temporary objects of a node's sessions, and of the databases that it is copying."""

    failed_discards = 0
    """Times that their rows could not be turned into garbage, which a job must do then."""


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(TemporaryRows).decode


class SessionCatalog(Catalog):
    """A version of the catalogue with the temporary objects of a session, under the lease of the shared one."""

    # Copies take `__dict__`.  Cached plans have such copies, and must not keep a whole version of the catalogue each.
    __slots__ = ("_shared",)

    def __init__(self, shared: Catalog, objects: Mapping[tuple[str, int], Any]) -> None:
        # ALTER TYPE in other sessions cannot reach these tables.
        merged = shared.with_objects(objects)
        tables = {key: with_current_types(each, merged) for key, each in objects.items() if isinstance(each, TableDescriptor)}
        self.__dict__.update(merged.with_objects({key: table for key, table in tables.items() if table is not objects[key]}).__dict__)
        self._shared = shared

    @property
    def lease_expiration(self) -> Timestamp:
        """Latest timestamp for commits and reads that rely on this version."""
        return self._shared.lease_expiration

    @lease_expiration.setter
    def lease_expiration(self, value: Timestamp) -> None:
        raise AssertionError("the shared catalogue has the lease")


_numbers = itertools.count(1)


class TemporaryObjects:
    """The committed temporary objects of a session: its schema, tables, views and sequences, by kind and id.  Immutable."""

    def __init__(self, objects: Mapping[tuple[str, int], Any]) -> None:
        self._objects = objects
        self._shown: SessionCatalog | None = None
        """The latest version of the catalogue with these objects."""
        self.number = next(_numbers) if objects else 0
        """A number that no other session's objects have, nor earlier ones of this session; 0 for none."""
        self.schema_id: int | None = next((number for kind, number in objects if kind == "schema"), None)
        """Id of the session's schema for them; None before the first."""
        self.empties_at_commit = any(isinstance(each, TableDescriptor) and each.on_commit for each in objects.values())
        """Whether a commit may change a table: it was created with ON COMMIT DELETE ROWS."""

    @cached_property
    def names(self) -> dict[str, list[str]]:
        """The names of the objects in the schema, by their kind.  A table stands for its sequences."""
        found: dict[str, list[str]] = {}
        for (kind, _), each in self._objects.items():
            if kind != "schema" and not (isinstance(each, SequenceDescriptor) and each.owner_table_id):
                found.setdefault("view" if isinstance(each, TableDescriptor) and each.is_view else kind, []).append(each.name)
        return found

    def shown_in(self, catalog: Catalog) -> Catalog:
        """Return a version of the catalogue with these objects."""
        if not self._objects:
            return catalog
        if self._shown is None or self._shown.edition != catalog.edition:
            self._shown = SessionCatalog(catalog, self._objects)
        return self._shown

    def is_private(self, name: str) -> bool:
        """Tell whether one of these relations has the name, and a write to it reaches no shared table or sequence."""
        relations = (each for each in self._objects.values() if isinstance(each, TableDescriptor | SequenceDescriptor))
        reached: list[object] = [next((each for each in relations if each.name == name), None)]
        for relation in reached:
            if isinstance(relation, TableDescriptor):
                keys = [("sequence", column.identity.sequence_id) for column in relation.columns if column.identity is not None]
                keys += [("table", each.table_id) for each in relation.references]
                reached += [each for each in map(self._objects.get, keys) if each not in reached]
        return None not in reached

    def changed(self, changes: Changes) -> "TemporaryObjects":
        """Return the objects after committed changes."""
        objects = dict(self._objects)
        for key, (_, new) in changes.items():
            if new is None:
                objects.pop(key, None)
            else:
                objects[key] = new
        return TemporaryObjects(objects)

    def rows(self, node_id: int) -> TemporaryRows | None:
        """Return what is stored for the objects; None if there is nothing."""
        tables = [each for each in self._objects.values() if isinstance(each, TableDescriptor) and not each.is_view]
        sequences = [each.sequence_id for each in self._objects.values() if isinstance(each, SequenceDescriptor)]
        if self.schema_id is None or not (tables or sequences):
            return None
        indexes = [
            IndexGarbage(table.database_id, table.table_id, index.index_id) for table in tables for index in (table.primary, *table.indexes)
        ]
        return TemporaryRows(self.schema_id, node_id, tuple(indexes), tuple(sequences))


NO_OBJECTS = TemporaryObjects({})


def split_draft(draft: CatalogDraft) -> tuple[CatalogDraft, CatalogDraft]:
    """Divide a draft into its changes of the shared catalogue and those of temporary objects."""
    schema_id = draft.catalog.temporary_schema_id
    own = {key: change for key, change in draft.changes.items() if schema_id is not None and _is_own(change, schema_id)}
    ids = {number for kind, number in own if kind == "table"}
    shared = {key: change for key, change in draft.changes.items() if key not in own}
    return (
        msgspec.structs.replace(draft, changes=shared, discarded=tuple([each for each in draft.discarded if each.table_id not in ids])),
        msgspec.structs.replace(draft, changes=own, discarded=tuple([each for each in draft.discarded if each.table_id in ids])),
    )


def has_temporary(changes: Changes, catalog: Catalog) -> bool:
    """Tell whether some changes are of the temporary objects in a session's catalogue."""
    schema_id = catalog.temporary_schema_id
    return schema_id is not None and any(_is_own(change, schema_id) for change in changes.values())


def _is_own(change: tuple[Any, Any], schema_id: int) -> bool:
    described = change[1] or change[0]
    if isinstance(described, SchemaDescriptor | SequenceDescriptor | TableDescriptor | Member):
        return described.schema_id == schema_id or (isinstance(described, Member) and described.is_temporary)
    return False


def write_own(txn: Transaction, own: CatalogDraft, objects: TemporaryObjects, node_id: int) -> TemporaryObjects:
    """Write what a commit needs for its changes of temporary objects.  Return the objects after it."""
    for garbage in own.discarded:
        txn.put(garbage_key(garbage), _encode(garbage))
    changed = objects.changed(own.changes)
    schema_id = changed.schema_id
    assert schema_id is not None, "it stays until the session ends"
    rows = changed.rows(node_id)
    if rows is None:
        unlist(txn, schema_id)
    else:
        list_rows(txn, rows)
    return changed


def discard(txn: Transaction, rows: TemporaryRows) -> None:
    """Turn the rows of a session that has ended into garbage."""
    for garbage in rows.indexes:
        txn.put(garbage_key(garbage), _encode(garbage))
    for sequence_id in rows.sequences:
        delete_mark(txn, sequence_id)
    unlist(txn, rows.schema_id)


def list_rows(txn: Transaction, rows: TemporaryRows) -> None:
    """Write the list of some temporary rows."""
    txn.put(_key(rows.schema_id), _encode(rows))


def unlist(txn: Transaction, schema_id: int) -> None:
    """Delete a list, and leave its rows."""
    txn.delete(_key(schema_id))


async def is_listed(txn: Transaction, schema_id: int) -> bool:
    """Tell whether a list exists."""
    return await txn.get([_key(schema_id)]) != [None]


async def all_listed(txn: Transaction) -> list[TemporaryRows]:
    """Return the lists of all nodes."""
    return [_decode(value) for _, value in await txn.scan(prefix_span(system_key("temporary")))]


def _key(schema_id: int) -> bytes:
    return system_key("temporary", schema_id)


def shared_tables(table_ids: Iterable[int], catalog: Catalog) -> set[int]:
    """Return the ids without those of temporary tables."""
    schema_id = catalog.temporary_schema_id
    if schema_id is None:
        return set(table_ids)
    return {each for each in table_ids if (table := catalog.table_by_id(each)) is None or table.schema_id != schema_id}
