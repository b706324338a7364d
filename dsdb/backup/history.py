"""The schema changes between two backups, and the periods in which row versions alone describe the changes of each table.

    t    ├── ADD COLUMN ── DROP COLUMN ──┤├── TRUNCATE ──────────┤      two periods
    u                  ├── CREATE ── DROP ┤                              one

Invariants:
- Within a period, a table has one primary index, and each column one type.  Columns come and go, and are known by their ids.
- A period ends just before the commit that begins the next one.
"""

from collections.abc import Collection, Iterable
from contextlib import aclosing
from typing import Any

import msgspec

from dsdb.backup.definitions import Definitions, Undo, definitions_of, undo_of
from dsdb.scheduler import turn
from dsdb.sql.catalog.catalog import AnyDescriptor, Catalog, key_of
from dsdb.sql.catalog.code.tablespaces import NO_DATABASE
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, SchemaDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.roles import RoleDescriptor
from dsdb.sql.catalog.row_layouts import known_layouts
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.catalog.stored_kinds import MEMBER_KINDS
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.keys import prefix_span, system_key
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.timestamp import before as just_before

_KINDS: dict[str, type[AnyDescriptor]] = {
    "role": RoleDescriptor,
    "database": DatabaseDescriptor,
    "schema": SchemaDescriptor,
    "table": TableDescriptor,
    "sequence": SequenceDescriptor,
    **MEMBER_KINDS,
}
_replace = msgspec.structs.replace


class Period:
    """A time in which the rows of a table are those at its begin, with their later versions."""

    def __init__(self, table: TableDescriptor, schema: str, begin: Timestamp, end: Timestamp) -> None:
        self.versions = [table]
        """The descriptors that the table had in it, the oldest first."""
        self.schema = schema
        self.begin = begin
        self.end = end
        """Its last timestamp."""

    def includes_next_version(self, table: TableDescriptor) -> bool:
        """Tell whether the next version of the table belongs to it."""
        last = self.versions[-1]
        types = {column.column_id: _without_labels(column.type) for column in last.columns}
        is_typed = all(types.get(each.column_id) in (None, _without_labels(each.type)) for each in table.columns)
        return is_typed and (last.rows_id, last.primary.columns) == (table.rows_id, table.primary.columns)

    def with_all_columns(self) -> TableDescriptor:
        """Return a table that reads every version of a row: with all columns of the period, each as it was last, and all layouts."""
        columns = {column.column_id: column for table in self.versions for column in table.columns}
        layouts = {layout.layout_id: layout for table in self.versions for layout in known_layouts(table)}
        return _replace(self.versions[-1], columns=tuple(columns.values()), layout_id=max(layouts) + 1, layouts=tuple(layouts.values()))


def _without_labels(type_: SqlType) -> tuple[object, ...]:
    """Return what a type is apart from names: labels keep their numbers."""
    element = None if type_.element is None else _without_labels(type_.element)
    fields = None if type_.fields is None else tuple(map(_without_labels, type_.fields.types))
    named = type_.labels or (type_.ranges.own if type_.ranges else None)
    return _replace(type_, labels=None, element=None, fields=None, ranges=None), element, fields, None if named is None else named.type_id


class History:
    """Follows a database, or the tables with some names in it, through the versions of the catalogue."""

    def __init__(self, database: str, paths: Collection[tuple[str, str]] | None, since: Timestamp, until: Timestamp) -> None:
        """paths: schema and name of the tables; None for all."""
        self._database = database
        self._paths = paths
        self._since = since
        self._until = until
        self._definitions: Definitions | None = None
        self._open: dict[int, Period] = {}
        """The periods that have not ended, by the id of their table."""
        self.periods: list[Period] = []
        """In the order of their begins."""
        self.undos: list[Undo] = []
        """The oldest first."""
        self.sequence_ids: set[int] = set()
        """Of all sequences that the definitions had at some time."""

    async def read(self, catalog: Catalog, txn: Transaction) -> None:
        """Read all changes.  catalog: at the begin.  Raises InvalidParameterError if they are no longer kept, PortError."""
        self._note(catalog, self._since)
        for ts, written in await catalog_commits(_KINDS, catalog, txn, self._since, self._until):
            earlier, catalog = catalog, catalog.with_objects(written)
            changed = [each for key, new in written.items() for each in (earlier.descriptor(*key), new) if each is not None]
            if self._is_concerned(changed):
                before = self._definitions
                self._note(catalog, ts)
                self.undos += [] if before == self._definitions else [undo_of(ts, before, self._definitions)]
            await turn()

    def _is_concerned(self, descriptors: Iterable[Any]) -> bool:
        """Tell whether a change of some descriptors may change the definitions.  Roles and tablespaces have no database."""
        own = None if self._definitions is None else self._definitions.database.database_id
        return any(isinstance(each, DatabaseDescriptor) or getattr(each, "database_id", own) in (own, NO_DATABASE) for each in descriptors)

    def _note(self, catalog: Catalog, ts: Timestamp) -> None:
        """Take the definitions from a version of the catalogue, and end and begin periods."""
        database = catalog.database(self._database)
        named = [((schema_name(catalog, each), each.name), each) for each in (catalog.tables(database.database_id) if database else ())]
        tables = {table.table_id: table for path, table in named if self._paths is None or path in self._paths}
        self._definitions = None if database is None else definitions_of(catalog, database, None if self._paths is None else tables)
        self.sequence_ids.update(each.sequence_id for each in (self._definitions.sequences if self._definitions else ()))
        for table_id, period in list(self._open.items()):
            if table_id not in tables or not period.includes_next_version(tables[table_id]):
                self._open.pop(table_id).end = just_before(ts)
            elif tables[table_id] is not period.versions[-1]:
                period.versions.append(tables[table_id])
        for table_id, table in tables.items():
            if table_id not in self._open:
                self._open[table_id] = Period(table, schema_name(catalog, table), ts, self._until)
                self.periods.append(self._open[table_id])


async def catalog_commits(
    kinds: Iterable[str], catalog: Catalog, txn: Transaction, since: Timestamp, until: Timestamp
) -> list[tuple[Timestamp, dict[tuple[str, int], Any]]]:
    """Return the descriptors of some kinds that each commit wrote, by kind and id, the oldest commit first; None for a removal.

    catalog: at `since`.  Raises InvalidParameterError if the versions are no longer kept, PortError.
    """
    commits: dict[Timestamp, dict[tuple[str, int], Any]] = {}
    for kind in kinds:
        ids = {system_key(kind, number): number for each, number in catalog.keys() if each == kind}  # noqa: SIM118 (no mapping)
        removals: list[tuple[Timestamp, bytes]] = []
        async with aclosing(txn.changes(prefix_span(system_key(kind)), since, until)) as pieces:  # type: ignore[type-var]
            async for piece in pieces:
                for key, ts, value in zip(*piece):
                    if value is None:
                        removals.append((ts, key))
                    else:
                        descriptor = msgspec.msgpack.decode(value, type=_KINDS[kind])
                        ids[key] = key_of(descriptor)[1]
                        commits.setdefault(ts, {})[kind, ids[key]] = descriptor
        for ts, key in removals:
            if key in ids:
                commits.setdefault(ts, {})[kind, ids[key]] = None
    return [(ts, commits[ts]) for ts in sorted(commits)]
