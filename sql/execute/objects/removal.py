"""Removes objects of the catalogue together with what depends on them, or refuses if CASCADE is missing.

    schema ◀─ tables, sequences in it        table ◀─ foreign keys that refer to it, sequences that it owns
    sequence ◀─ defaults that use it         table, view ◀─ views and policies that name it
    schema ◀─ types in it ◀─ columns         type, relation, schema ◀─ stored expressions and queries that have its id

Invariants:
- After `remove`, nothing in the catalogue names a removed object.
- A table's own sequences are removed with it, without CASCADE.
"""

from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import TypeAlias

import msgspec

from dsdb.sql.bind.stored.reading import uses_type
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import (
    CheckDescriptor,
    ColumnDescriptor,
    DatabaseDescriptor,
    IndexDescriptor,
    SchemaDescriptor,
    SequenceDescriptor,
    TableDescriptor,
)
from dsdb.sql.catalog.policies import PolicyDescriptor
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, Names, schema_name
from dsdb.sql.catalog.stored.texts import StoredText, Use, ids_in, texts_of
from dsdb.sql.errors import DependentObjectsError, FeatureNotSupportedError
from dsdb.sql.execute.result import Notice
from dsdb.sql.names import quoted_name
from dsdb.sql.parse.object_statements import RelationKind
from dsdb.sql.plurals import counted
from dsdb.sql.types.enum_labels import EnumLabels

SHOWN_MAX = 100
"""Dependent objects that an error or notice names, as in PostgreSQL."""


class ForeignKeyOf(msgspec.Struct, frozen=True):
    """A foreign key of a table that stays."""

    table: TableDescriptor
    name: str


class DefaultOf(msgspec.Struct, frozen=True):
    """The DEFAULT of a column of a table that stays."""

    table: TableDescriptor
    column_id: int


class PolicyOf(msgspec.Struct, frozen=True):
    """A policy of a table that stays, whose sub-queries read another one."""

    table: TableDescriptor
    name: str


class CheckOf(msgspec.Struct, frozen=True):
    """A CHECK constraint of a table that stays."""

    table: TableDescriptor
    name: str


class StoredPartOf(msgspec.Struct, frozen=True):
    """A column or an index of a table that stays.  Only a change of the table, in several steps, can remove it."""

    table: TableDescriptor
    kind: str
    name: str


Removable: TypeAlias = SchemaDescriptor | SequenceDescriptor | TableDescriptor | EnumLabels
Dependent: TypeAlias = Removable | ForeignKeyOf | DefaultOf | PolicyOf | CheckOf | StoredPartOf


def kind_of(relation: TableDescriptor | SequenceDescriptor) -> RelationKind:
    """Return what a relation is."""
    if isinstance(relation, SequenceDescriptor):
        return RelationKind.SEQUENCE
    if relation.is_materialized:
        return RelationKind.MATERIALIZED_VIEW
    return RelationKind.TABLE if relation.query is None else RelationKind.VIEW


def views_of(catalog: Catalog, table: TableDescriptor, column_id: int | None = None) -> list[TableDescriptor]:
    """Return the views whose queries name a table or view; with `column_id`, only those that use this column."""

    return [view for view in catalog.views(table.database_id) if _is_named(view.references, table, column_id)]


def policies_of(catalog: Catalog, table: TableDescriptor, column_id: int | None = None) -> list[PolicyOf]:
    """Return the policies whose sub-queries name a table or view; with `column_id`, only those that use this column."""
    return [
        PolicyOf(holder, policy.name)
        for holder in catalog.tables(table.database_id)
        for policy in holder.policies
        if _is_named(policy.references, table, column_id)
    ]


def _is_named(references: Sequence[ViewReference], table: TableDescriptor, column_id: int | None) -> bool:
    return any(each.table_id == table.table_id and (column_id is None or column_id in dict(each.columns)) for each in references)


class Removal:
    """Removes objects by an editor.  names: for their names in messages."""

    def __init__(self, editor: CatalogEditor, names: Names) -> None:
        self._editor = editor
        self._catalog = editor.catalog
        self._names = names

    def remove(self, targets: Sequence[Removable | PolicyOf], *, cascade: bool) -> tuple[Notice, ...]:
        """Remove objects and, with CASCADE, what depends on them.  Return notices.  Raises DependentObjectsError."""
        found: dict[Dependent, str] = {}
        """Dependent object → the sentence about it."""
        queue = [each for each in targets if isinstance(each, Removable)]
        for holder in queue:
            for dependent in self._dependents(holder):
                if dependent in targets or dependent in found:
                    continue
                found[dependent] = f"{self.describe(dependent)} depends on {self.describe(holder)}"
                if isinstance(dependent, Removable):
                    queue.append(dependent)
        tables = {each.table_id for each in queue if isinstance(each, TableDescriptor)}
        reported = {dependent: text for dependent, text in found.items() if _table_of(dependent) not in tables}
        if reported and not cascade:
            what = self.describe(targets[0]) if len(targets) == 1 else "desired object(s)"
            raise DependentObjectsError(
                f"cannot drop {what} because other objects depend on {'it' if len(targets) == 1 else 'them'}",
                detail=_shown(list(reported.values())),
                hint="Use DROP ... CASCADE to drop the dependent objects too.",
            )
        if parts := [text for dependent, text in reported.items() if isinstance(dependent, StoredPartOf)]:
            raise FeatureNotSupportedError("CASCADE to columns and indexes is not supported", detail=_shown(parts), hint="Drop them first.")
        self._apply([*targets, *found])
        self._editor.excused.update(("table", each.table_id) for each in found if isinstance(each, TableDescriptor))
        self._editor.excused.update(("sequence", each.sequence_id) for each in found if isinstance(each, SequenceDescriptor))
        return _notices([self.describe(dependent) for dependent in reported])

    def describe(self, dependent: Dependent) -> str:
        """Return an object's kind and name, as messages have it."""
        match dependent:
            case SchemaDescriptor():
                return f"schema {quoted_name(dependent.name)}"
            case SequenceDescriptor():
                return f"sequence {self._shown_name(dependent)}"
            case TableDescriptor():
                return f"{kind_of(dependent).value.lower()} {self._shown_name(dependent)}"
            case EnumLabels():
                is_visible = (found := self._names.type((dependent.name,))) is not None and found.labels == dependent
                schema = self._catalog.schema_by_id(dependent.schema_id)
                place = "" if is_visible else f"{quoted_name(PUBLIC_SCHEMA if schema is None else schema.name)}."
                return f"type {place}{dependent}"
            case StoredPartOf(kind="index"):
                return f"index {quoted_name(dependent.name)}"
            case StoredPartOf():
                return f"column {quoted_name(dependent.name)} of table {self._shown_name(dependent.table)}"
            case ForeignKeyOf() | CheckOf():
                return f"constraint {quoted_name(dependent.name)} on table {self._shown_name(dependent.table)}"
            case PolicyOf():
                return f"policy {quoted_name(dependent.name)} on table {self._shown_name(dependent.table)}"
            case DefaultOf():
                column = dependent.table.column_by_id(dependent.column_id)
                return f"default value for column {quoted_name(column.name)} of table {self._shown_name(dependent.table)}"

    def _shown_name(self, relation: TableDescriptor | SequenceDescriptor) -> str:
        is_visible = self._names.relation((relation.name,)) == relation
        name = quoted_name(relation.name)
        return name if is_visible else f"{quoted_name(schema_name(self._catalog, relation))}.{name}"

    def _dependents(self, holder: Removable) -> Iterator[Dependent]:
        catalog = self._catalog
        match holder:
            case SchemaDescriptor():
                yield from (each for each in self._database.types if each.schema_id == holder.schema_id)
                yield from (each for each in catalog.relations(holder.database_id) if each.schema_id == holder.schema_id)
                yield from self._users.get(holder.schema_id, ())
            case EnumLabels():
                yield from self._users_of_type(holder)
            case SequenceDescriptor():
                yield from self._users.get(holder.sequence_id, ())
                for table in catalog.tables(holder.database_id):
                    for column in table.columns:
                        if column.identity is not None and column.identity.sequence_id == holder.sequence_id:
                            yield DefaultOf(table, column.column_id)
            case TableDescriptor():
                yield from (each for each in catalog.sequences(holder.database_id) if each.owner_table_id == holder.table_id)
                yield from views_of(catalog, holder)
                yield from policies_of(catalog, holder)
                yield from self._users.get(holder.table_id, ())
                for child_id in holder.referenced_by:
                    child = catalog.table_by_id(child_id)
                    if child is not None and child_id != holder.table_id:
                        yield from (ForeignKeyOf(child, key.name) for key in child.foreign_keys if key.parent_id == holder.table_id)

    @cached_property
    def _database(self) -> DatabaseDescriptor:
        database = self._catalog.database(self._names.database)
        assert database is not None, "the session's"
        return database

    @cached_property
    def _tables(self) -> list[TableDescriptor]:
        return [each for each in self._catalog.relations(self._names.database_id) if isinstance(each, TableDescriptor)]

    @cached_property
    def _users(self) -> dict[int, list[Dependent]]:
        """The objects whose stored texts have an id, by that id."""
        users: dict[int, list[Dependent]] = {}
        for table in self._tables:
            for stored in texts_of(table):
                for number in sorted(ids_in(stored.text)):
                    users.setdefault(number, []).append(_part_with(stored, table))
        return users

    def _users_of_type(self, labels: EnumLabels) -> Iterator[Dependent]:
        for table in self._tables:
            for column in table.columns:
                if (column.type.element or column.type).labels == labels:
                    yield table if table.query is not None else StoredPartOf(table, "column", column.name)
            for stored in texts_of(table):
                is_of_column = isinstance(stored.holder, ColumnDescriptor) and stored.holder.type.labels == labels
                if not is_of_column and uses_type(stored, table, labels, self._names):
                    yield _part_with(stored, table)

    def _apply(self, removed: Sequence[Dependent]) -> None:
        gone = {each.table_id for each in removed if isinstance(each, TableDescriptor)}
        changed: dict[int, TableDescriptor] = {}

        def current(table: TableDescriptor) -> TableDescriptor:
            return changed.get(table.table_id, table)

        if types := [each for each in removed if isinstance(each, EnumLabels)]:
            left_types = tuple([labels for labels in self._database.types if labels not in types])
            left_ids = {labels.type_id for labels in left_types}
            owners = tuple([each for each in self._database.type_owners if each.type_id in left_ids])
            comments = tuple([each for each in self._database.type_comments if each.type_id in left_ids])
            database = msgspec.structs.replace(self._database, types=left_types, type_owners=owners, type_comments=comments)
            self._editor.replace_database(self._database, database)
        for each in removed:
            match each:
                case SchemaDescriptor():
                    self._editor.remove_schema(each)
                case SequenceDescriptor():
                    self._editor.remove_sequence(each)
                case TableDescriptor():
                    self._editor.remove_table(each)
                    # A parent also lists a table whose ADD FOREIGN KEY has failed.
                    for parent in self._tables:
                        if each.table_id in parent.referenced_by and parent.table_id not in gone:
                            children = tuple([child for child in current(parent).referenced_by if child != each.table_id])
                            changed[parent.table_id] = msgspec.structs.replace(current(parent), referenced_by=children)
                case ForeignKeyOf(table=table) if table.table_id not in gone:
                    kept = tuple([key for key in current(table).foreign_keys if key.name != each.name])
                    changed[table.table_id] = msgspec.structs.replace(current(table), foreign_keys=kept)
                case CheckOf(table=table) if table.table_id not in gone:
                    checks = tuple([check for check in current(table).checks if check.name != each.name])
                    changed[table.table_id] = msgspec.structs.replace(current(table), checks=checks)
                case PolicyOf(table=table) if table.table_id not in gone:
                    left = tuple([policy for policy in current(table).policies if policy.name != each.name])
                    changed[table.table_id] = msgspec.structs.replace(current(table), policies=left)
                case DefaultOf(table=table) if table.table_id not in gone:
                    columns = [
                        msgspec.structs.replace(column, identity=None, default=None) if column.column_id == each.column_id else column
                        for column in current(table).columns
                    ]
                    changed[table.table_id] = msgspec.structs.replace(current(table), columns=tuple(columns))
        self._editor.excused.update(("table", table_id) for table_id in changed)
        for table_id, table in changed.items():
            old = self._catalog.table_by_id(table_id)
            assert old is not None, "as found"
            self._editor.replace_table(old, msgspec.structs.replace(table, version=old.version + 1))


def _part_with(stored: StoredText, table: TableDescriptor) -> Dependent:
    """Return the object that a stored text belongs to."""
    match stored.holder:
        case ColumnDescriptor(column_id=column_id) if stored.use is Use.DEFAULT:
            return DefaultOf(table, column_id)
        case ColumnDescriptor() | IndexDescriptor():
            return StoredPartOf(table, "index" if isinstance(stored.holder, IndexDescriptor) else "column", stored.holder.name)
        case CheckDescriptor(name=name):
            return CheckOf(table, name)
        case PolicyDescriptor(name=name):
            return PolicyOf(table, name)
    return table


def _table_of(dependent: Dependent) -> int | None:
    """Return the table that a dependent object is a part of."""
    match dependent:
        case ForeignKeyOf() | DefaultOf() | PolicyOf() | CheckOf() | StoredPartOf():
            return dependent.table.table_id
        case SequenceDescriptor():
            return dependent.owner_table_id
        case _:
            return None


def _shown(lines: Sequence[str]) -> str:
    more = [f"and {counted(len(lines) - SHOWN_MAX, 'other object')}"] if len(lines) > SHOWN_MAX else []
    return "\n".join([*lines[:SHOWN_MAX], *more])


def _notices(described: Sequence[str]) -> tuple[Notice, ...]:
    lines = [f"drop cascades to {each}" for each in described]
    if len(lines) > 1:
        lines = [f"drop cascades to {len(lines)} other objects\nDETAIL:  {_shown(lines)}"]
    return tuple(map(Notice, lines))
