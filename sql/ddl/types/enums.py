"""Enum types: their kind of object, CREATE TYPE … AS ENUM, and ALTER TYPE of their labels.

The database's descriptor has all enum types.  Each column of an enum type has a copy of it, so that all readers of the column can show
its labels, and ALTER TYPE replaces all copies.

    ADD VALUE 'ok'      all nodes know the label, but no statement uses it ▸ statements use it

Invariants:
- No node meets a value whose label it does not know.
- Stored expressions have types and labels by id, so they do not change.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from functools import partial
from typing import Any, Self

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.synchronous_calls import never_run
from dsdb.sql.bind.definitions.enum_migration import check_indexes, replace_dependent, with_type_ids
from dsdb.sql.bind.stored.reading import uses_type
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.named_types import types_within
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, TableDescriptor, TypeComment, TypeGrants, TypeOwner
from dsdb.sql.catalog.object_index import tables_naming, tables_with_type
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import TYPE_GRANTS
from dsdb.sql.ddl.core.checks import TYPE_FIELDS, check_may_drop_type, check_may_place_type, check_owns_type, first_grants
from dsdb.sql.ddl.core.objects import CatalogObject, GraphOf, Place, place_of, renew_types
from dsdb.sql.ddl.core.plan import DdlPlan, Edit, commit_change
from dsdb.sql.ddl.tables.objects import TablePart
from dsdb.sql.ddl.types.objects import UserType, check_type_is_free
from dsdb.sql.errors import DuplicateObjectError, WrongObjectTypeError
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.schema.user_types import AddLabel, AlterTypeStatement, CreateTypeStatement
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.text.names import quoted_text
from dsdb.sql.types.enum_labels import EnumLabels, numbered
from dsdb.sql.types.sql_type import SqlType

_replace = msgspec.structs.replace


class Enum(UserType):
    """An enum type.  The descriptor of its database has it, and in separate lists its owner, grants and comment."""

    def __init__(self, place: Place, labels: EnumLabels) -> None:
        database, number = place.database, labels.type_id
        self.place, self.labels, self.stored_in = place, labels, ("database", database.database_id)
        self.object_id, self.name, self.schema_id = number, labels.name, labels.schema_id
        self.owner_id, self.grants = database.owner_of_type(number), database.grants_of_type(number)
        self.comment = next((each.text for each in database.type_comments if each.type_id == number), None)

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List the enums."""
        return [cls(place, labels) for labels in place.database.types]

    def definition(self) -> str:
        """Return CREATE TYPE."""
        return f"CREATE {self.sql_name()} AS ENUM ({', '.join(map(quoted_text, self.labels.labels))})"

    def unlisted_tables(self) -> list[TableDescriptor]:
        """Return the tables whose texts may have its name or id."""
        return tables_naming(self.place.catalog, self.place.database.database_id, [self.name, str(self.object_id)])

    def unlisted_dependents(self, objects: Iterable[CatalogObject]) -> Iterator[CatalogObject]:
        """Yield the parts of tables whose texts have its name, as released versions stored them."""
        for part in objects:
            if isinstance(part, TablePart) and any(
                uses_type(each, part.table, self.labels, self.place.names) for each in part.stored_texts()
            ):
                yield part

    def check_owner(self, access: Access) -> None:
        """Check that the user may alter it."""
        check_owns_type(self.labels, self.place.database, access)

    def check_may_drop(self, access: Access) -> None:
        """Check that the user owns it or its schema."""
        check_may_drop_type(self.labels, self.place.database, access)

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename or move it, after the texts that have its name have got its id."""
        binder = StatementBinder(editor.catalog, self.place.session, never_run)
        for table in self.unlisted_tables():
            replace_dependent(editor, table, with_type_ids(table, [self.name], binder))
        super().relocate(editor, name, schema_id)

    def change(self, editor: CatalogEditor, **fields: Any) -> None:
        """Replace its entries in the database's lists."""
        number, entries = self.object_id, dict[str, Any]()
        if "owner_id" in fields:
            entries["type_owners"] = TypeOwner(number, fields.pop("owner_id"))
        if "comment" in fields:
            entries["type_comments"] = (text := fields.pop("comment")) and TypeComment(number, text)
        if "grants" in fields:
            grants = fields.pop("grants")
            entries["type_grants"] = None if grants == TYPE_GRANTS else TypeGrants(number, grants)
        self._put(editor, entries | ({"types": _replace(self.labels, **fields)} if fields else {}))

    def remove(self, editor: CatalogEditor) -> None:
        """Remove its entries from the database's lists."""
        self._put(editor, dict.fromkeys(TYPE_FIELDS))

    def _put(self, editor: CatalogEditor, entries: dict[str, Any]) -> None:
        database = editor.current(self.place.database)
        assert database is not None, "the session's"
        lists = {
            field: sorted([*[each for each in getattr(database, field) if each.type_id != self.object_id], *filter(None, [entry])], key=_id)
            for field, entry in entries.items()
        }
        editor.put(_replace(database, **{field: tuple(items) for field, items in lists.items()}))


def _id(entry: Any) -> int:
    return int(entry.type_id)


def give_types(type_ids: Collection[int], owner_id: int, database: DatabaseDescriptor, editor: CatalogEditor) -> None:
    """Change the owner of some types of a database."""
    current = editor.current(database)
    assert current is not None, "it is not being dropped"
    others = [each for each in current.type_owners if each.type_id not in type_ids]
    owners = tuple(sorted([*others, *(TypeOwner(type_id, owner_id) for type_id in type_ids)], key=lambda each: each.type_id))
    if owners != current.type_owners:
        editor.replace_database(database, msgspec.structs.replace(current, type_owners=owners))


def plan_create_type(statement: CreateTypeStatement, binder: StatementBinder) -> DdlPlan:
    """Plan CREATE TYPE."""
    values = numbered(statement.labels)

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        place, access = place_of(editor.catalog, binder.session), Access(editor.catalog, binder.session.current_user)
        schema, database = place.names.new_place(statement.name), place.database
        schema_id = 0 if schema is None else schema.schema_id
        check_may_place_type(schema_id, database, access, editor.catalog)
        check_type_is_free(statement.name[-1], schema_id, place)
        made = Enum(place, EnumLabels(await editor.new_id(), statement.name[-1], values, schema_id))
        made.change(editor, values=values)
        made.change(editor, owner_id=access.role.role_id, grants=first_grants(TYPE_GRANTS, "type", schema_id, access.role, database))
        return ()

    return DdlPlan("CREATE TYPE", edit)


class AlterTypePlan(DdlPlan):
    """A planned ALTER TYPE.  announce: the first step of a label that is added, None for other changes."""

    def __init__(self, edit: Edit, announce: Edit | None) -> None:
        super().__init__("ALTER TYPE", edit)
        self._announce = announce

    async def run(self, execution: Execution) -> Result:
        """Change the type in one or two versions of the catalogue.  The draft of a transaction is published behind a barrier instead."""
        if self._announce is not None and not execution.is_in_txn_block and execution.catalog.temporary_schema_id is None:
            await commit_change(partial(self._announce, execution), execution, execution.session.note_commit)
        return await super().run(execution)


def plan_alter_type(statement: AlterTypeStatement, binder: StatementBinder, graph_of: GraphOf) -> DdlPlan:
    """Plan ALTER TYPE."""
    action = statement.action
    if isinstance(action, AddLabel):
        label = action.label

        def public(old: EnumLabels) -> EnumLabels:
            number = next((number for number, known in old.values if known == label), None)
            if number is not None and number == old.adding:
                return _replace(old, adding=None)
            return old.with_label(label, action.side, action.neighbour)

        def announced(old: EnumLabels) -> EnumLabels:
            if old.adding is not None:
                return old  # an ADD VALUE that was interrupted
            new = old.with_label(label, action.side, action.neighbour)
            return _replace(new, adding=next(number for number, known in new.values if known == label))

        return AlterTypePlan(_edit_of(statement, binder, graph_of, public), _edit_of(statement, binder, graph_of, announced))
    return AlterTypePlan(_edit_of(statement, binder, graph_of, lambda old: old.renamed(action.label, action.new_label)), None)


def _edit_of(statement: AlterTypeStatement, binder: StatementBinder, graph_of: GraphOf, change: Callable[[EnumLabels], EnumLabels]) -> Edit:
    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        found = graph_of(place_of(editor.catalog, binder.session)).find(ObjectName(kind="TYPE", parts=statement.name))
        action = statement.action
        if not isinstance(found, Enum):
            raise WrongObjectTypeError(f"{found.name} is not an enum")
        found.check_owner(Access(editor.catalog, binder.session.current_user))
        if isinstance(action, AddLabel) and action.if_not_exists and action.label in found.labels.labels:
            return (Notice(f'enum label "{action.label}" already exists, skipping', DuplicateObjectError.sqlstate),)
        new = change(found.labels)
        if new != found.labels:
            _replace_labels(found, new, editor, binder.for_catalog(editor.catalog))
        return ()

    return edit


def _replace_labels(found: Enum, new: EnumLabels, editor: CatalogEditor, binder: StatementBinder) -> None:
    """Replace the labels of a type, in all columns too.  Raises ObjectInUseError."""
    renamed = [label for number, label in found.labels.values if (number, label) not in new.values]
    for table in _possible_users(found, renamed) if renamed else ():
        check_indexes(table, found.labels, binder)
        replace_dependent(editor, table, with_type_ids(table, renamed, binder))
    found.change(editor, values=new.values, adding=new.adding)
    renew_types(editor, found.place.database.database_id)


def _possible_users(found: Enum, labels: list[str]) -> Iterable[TableDescriptor]:
    """Return the tables that have a type, or whose texts may have it or some of its labels."""
    catalog, database_id = found.place.catalog, found.place.database.database_id

    def contains(type_: SqlType) -> bool:
        return any(each.labels is not None and each.labels.type_id == found.object_id for each in types_within(type_))

    tables = [*tables_with_type(catalog, database_id, contains), *found.unlisted_tables(), *tables_naming(catalog, database_id, labels)]
    return {table.table_id: table for table in tables}.values()
