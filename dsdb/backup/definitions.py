"""The descriptors that a backup holds: those of a database, or of some tables with the objects that they name.

Invariants:
- Ids are those of the cluster that made the backup.  Roles are there by name only.
- No schema change is under way in them: a table is as it was before the change, or as it will be if the change can no longer fail.

Not here: rewriting them for another database (`descriptor_rewrite`).
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import TypeAlias

import msgspec

from dsdb.backup.new_ids import OBJECT_FIELDS, ROLE_FIELDS, ids_in
from dsdb.sql.catalog.catalog import Catalog, key_of
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.named_types import types_within
from dsdb.sql.catalog.code.tablespaces import TablespaceDescriptor
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, SchemaDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.options.tablespaces import users_tablespaces
from dsdb.sql.catalog.rights import Access, Owned
from dsdb.sql.catalog.stored.indexed_routines import routines_of_indexes
from dsdb.sql.catalog.stored_kinds import AnyMember
from dsdb.sql.catalog.transition import completed, decode_target, has_work
from dsdb.sql.types.sql_type import TypeName
from dsdb.storage import formats
from dsdb.storage.timestamp import Timestamp

Part: TypeAlias = SchemaDescriptor | TableDescriptor | SequenceDescriptor | Member
_replace = msgspec.structs.replace


class Definitions(msgspec.Struct, frozen=True, kw_only=True):
    """Descriptors at one moment."""

    format: int = formats.CLUSTER
    """Of the catalogue.  A node that does not know it would ignore fields."""
    database: DatabaseDescriptor
    schemas: tuple[SchemaDescriptor, ...]
    tables: tuple[TableDescriptor, ...]
    """Tables and views."""
    sequences: tuple[SequenceDescriptor, ...]
    roles: dict[int, str]
    """Names of the roles that the descriptors mention; of all roles if a column of REGROLE may name any."""
    stored: tuple[int, ...]
    """Ids of the tables and materialized views whose rows the backup has."""
    members: tuple[AnyMember, ...] = ()
    tablespaces: tuple[TablespaceDescriptor, ...] = ()
    """All of the cluster.  A restore finds them by name, and only that of the cluster creates them."""

    @property
    def parts(self) -> dict[int, Part]:
        """The schemas, tables, sequences and members, by id."""
        parts: Sequence[Part] = (*self.schemas, *self.tables, *self.sequences, *self.members)
        return {id_of(part): part for part in parts}

    def with_parts(self, parts: Collection[Part]) -> "Definitions":
        """Return definitions with other parts, in the order of their ids."""
        ordered = sorted(parts, key=id_of)
        return _replace(
            self,
            schemas=tuple([each for each in ordered if isinstance(each, SchemaDescriptor)]),
            tables=tuple([each for each in ordered if isinstance(each, TableDescriptor)]),
            sequences=tuple([each for each in ordered if isinstance(each, SequenceDescriptor)]),
            members=tuple([each for each in ordered if isinstance(each, Member)]),
        )

    def catalog(self) -> Catalog:
        """Return a catalogue of them, to look up names."""
        return Catalog(-1, [self.database], self.tables, self.sequences, schemas=self.schemas, members=self.members)


class Undo(msgspec.Struct, frozen=True, kw_only=True):
    """An undo record: turns the definitions at a timestamp into those just before it."""

    timestamp: Timestamp
    added: tuple[int, ...]
    """Ids of the parts that did not exist before."""
    before: Definitions | None
    """With only the parts that differed; None if the database did not exist."""

    def applied(self, after: Definitions | None) -> Definitions | None:
        """Return the earlier definitions."""
        if self.before is None or after is None:
            return self.before
        kept = {number: part for number, part in after.parts.items() if number not in self.added}
        return self.before.with_parts((kept | self.before.parts).values())


def undo_of(timestamp: Timestamp, before: Definitions | None, after: Definitions | None) -> Undo:
    """Return the undo record of a change of the definitions."""
    if before is None or after is None:
        return Undo(timestamp=timestamp, added=(), before=before)
    old, new = before.parts, after.parts
    changed = [part for number, part in old.items() if new.get(number) != part]
    return Undo(timestamp=timestamp, added=tuple([number for number in new if number not in old]), before=before.with_parts(changed))


def id_of(part: Part) -> int:
    """Return the id of a descriptor."""
    return key_of(part)[1]


def definitions_of(catalog: Catalog, database: DatabaseDescriptor, only: Collection[int] | None = None) -> Definitions:
    """Return the definitions of a database.  only: ids of some of its tables."""
    database_id = database.database_id
    tables = {each.table_id: _saved(each) for each in catalog.relations(database_id) if isinstance(each, TableDescriptor)}
    sequences = [each for each in catalog.sequences(database_id) if not _is_of_unfinished_column(each, tables, catalog)]
    stored = [number for number, table in tables.items() if not table.is_view and (only is None or number in only)]
    database = _saved_database(database, catalog)
    made = Definitions(
        format=catalog.format, database=database, schemas=(), tables=(), sequences=(), roles={}, stored=tuple(sorted(stored))
    ).with_parts([*catalog.schemas(database_id), *tables.values(), *sequences, *catalog.members(database_id)])
    if only is not None:
        needed = needed_by(made, only)
        made = made.with_parts([part for number, part in made.parts.items() if number in needed])
    return _replace(made, roles=_role_names(made, catalog), tablespaces=tuple(users_tablespaces(catalog)))


def _saved_database(database: DatabaseDescriptor, catalog: Catalog) -> DatabaseDescriptor:
    # A label that is being added is in no row yet.
    types = [_replace(each, values=tuple([pair for pair in each.values if pair[0] != each.adding]), adding=None) for each in database.types]
    # DROP SCHEMA leaves its default privileges behind.
    defaults = [each for each in database.default_grants if not each.schema_id or catalog.schema_by_id(each.schema_id) is not None]
    return _replace(database, types=tuple(types), default_grants=tuple(defaults))


def _role_names(definitions: Definitions, catalog: Catalog) -> dict[int, str]:
    """Return the names of the roles that definitions refer to, by id.  A column of type regrole may refer to any role."""
    roles = [catalog.role_by_id(number) for number in sorted(set(ids_in(definitions, ROLE_FIELDS)))]
    columns = (column for table in definitions.tables for column in table.columns)
    if any(each.name is TypeName.REGROLE for column in columns for each in types_within(column.type)):
        roles += catalog.roles()
    return {role.role_id: role.name for role in roles if role is not None}


def check_owned(objects: Iterable[Owned], past: Catalog, present: Catalog, user: str) -> None:
    """Check that a user owned some objects of the past, and owns those that still exist.  Raises InsufficientPrivilegeError."""
    now = Access(present, user)
    then = Access(past, user, now.role)
    for each in objects:
        then.check_owner(each)
        if isinstance(left := present.descriptor(*key_of(each)), Owned):
            now.check_owner(left)


def needed_by(definitions: Definitions, table_ids: Collection[int]) -> set[int]:
    """Return the ids of some tables, of the objects that they need or own, and of the schemas of all these."""
    needed = set(table_ids)
    tables = tuple([each for each in definitions.tables if each.table_id in table_ids])
    needed.update(ids_in(tables, OBJECT_FIELDS))
    # A restore fills the indexes, so it also needs the functions that theirs call by name.
    catalog = definitions.catalog()
    needed.update(number for table in tables for number in routines_of_indexes(table, catalog))
    members = {each.object_id: each for each in definitions.members}
    needed.update(each.object_id for table in tables for each in catalog.statistics_objects(table.table_id))
    while following := [members.pop(number) for number in sorted(needed & members.keys())]:
        needed.update(ids_in(tuple(following), OBJECT_FIELDS))
    needed.update(each.sequence_id for each in definitions.sequences if each.owner_table_id in table_ids)
    return needed | set(_schemas_of(definitions, needed))


def _schemas_of(definitions: Definitions, ids: Collection[int]) -> Iterator[int]:
    yield from (part.schema_id for number, part in definitions.parts.items() if number in ids)
    yield from (labels.schema_id for labels in definitions.database.types if labels.type_id in ids)


def settled(table: TableDescriptor) -> TableDescriptor:
    """Return a table without its unfinished change.  It can read the table's stored rows."""
    for change in table.pending:
        target = decode_target(change.target)
        if change.first and (has_work(table, target) or target.rows_id != table.rows_id):
            table = _replace(table, pending=(_replace(change, is_reverting=True),))
    return completed(table)


def _saved(table: TableDescriptor) -> TableDescriptor:
    """Return a settled table without what only its present rows and its statements need."""
    return _replace(settled(table), version=1, pending=(), layouts=(), referenced_by=())


def _is_of_unfinished_column(sequence: SequenceDescriptor, saved: dict[int, TableDescriptor], catalog: Catalog) -> bool:
    """Tell whether a sequence was made for a column that its table does not have yet, or has no longer."""
    table = None if sequence.owner_table_id is None else catalog.table_by_id(sequence.owner_table_id)
    if table is None or not table.pending:
        return False
    columns = {column.column_id for column in saved[table.table_id].columns}
    return sequence.owner_column_id not in columns and sequence.sequence_id not in ids_in(tuple(saved.values()), OBJECT_FIELDS)
