"""CREATE TYPE … AS ENUM, ALTER TYPE and DROP TYPE.

The database's descriptor has all enum types.  Each column of an enum type has a copy of it, so that all readers of the column can show
its labels, and ALTER TYPE replaces all copies.

    ADD VALUE 'ok'      all nodes know the label, but no statement uses it ▸ statements use it

Invariants:
- No node meets a value whose label it does not know.
- Stored expressions have types and labels by id, so they do not change.
"""

from collections.abc import Callable

import msgspec

from dsdb.sql.bind.definitions.named_types import check_indexes, replace_idle, with_type_ids
from dsdb.sql.bind.statements.binder import StatementBinder
from dsdb.sql.bind.statements.session import names_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, TableDescriptor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.stored.type_copies import with_types
from dsdb.sql.errors import (
    DuplicateObjectError,
    UndefinedObjectError,
)
from dsdb.sql.execute.objects.ddl_plan import DdlPlan, Edit
from dsdb.sql.execute.objects.removal import Removal
from dsdb.sql.execute.result import Notice, Result
from dsdb.sql.execute.roles.owners import new_owner_id
from dsdb.sql.execute.roles.ownership import checked
from dsdb.sql.execute.roles.type_owners import FORMAT_OF_TYPE_OWNERS, check_may_drop_type, check_may_place_type, check_owns_type, give_types
from dsdb.sql.execute.services import Execution
from dsdb.sql.parse.object_statements import AddLabel, AlterTypeStatement, CreateTypeStatement, DropTypeStatement, MoveType, RenameLabel
from dsdb.sql.parse.word_reader import TableName
from dsdb.sql.types.enum_labels import EnumLabels, numbered

_replace = msgspec.structs.replace


def plan_create_type(statement: CreateTypeStatement, binder: StatementBinder) -> DdlPlan:
    """Plan CREATE TYPE."""
    values = numbered(statement.labels)

    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
        names = names_of(editor.catalog, binder.session)
        schema = names.new_place(statement.name)
        schema_id = 0 if schema is None else schema.schema_id
        database, access = _database(editor, names), Access(editor.catalog, binder.session.current_user)
        check_may_place_type(schema_id, database, access, editor.catalog)
        _check_free(editor, names, schema_id, statement.name[-1])
        made = EnumLabels(await editor.new_id(), statement.name[-1], values, schema_id)
        _replace_database(editor, database, (*database.types, made))
        if editor.catalog.format >= FORMAT_OF_TYPE_OWNERS:
            give_types([made.type_id], access.role.role_id, database, editor)
        return ()

    return DdlPlan("CREATE TYPE", lambda execution: edit)


def _database(editor: CatalogEditor, names: Names) -> DatabaseDescriptor:
    database = editor.catalog.database(names.database)
    assert database is not None, "the session's"
    return database


def _replace_database(editor: CatalogEditor, database: DatabaseDescriptor, types: tuple[EnumLabels, ...]) -> None:
    editor.replace_database(database, _replace(database, types=types))


def _check_free(editor: CatalogEditor, names: Names, schema_id: int, name: str) -> None:
    """Check that no type or relation has a name, as each table is a type in PostgreSQL.  Raises DuplicateObjectError."""
    is_type = any((known.schema_id, known.name) == (schema_id, name) for known in _database(editor, names).types)
    if is_type or editor.catalog.table(schema_id or names.database_id, name) is not None:
        raise DuplicateObjectError(f'type "{name}" already exists')


def _found(names: Names, name: TableName) -> EnumLabels:
    found = names.type(name)
    if found is None or found.labels is None:
        raise UndefinedObjectError(f'type "{".".join(name)}" does not exist')
    return found.labels


class AlterTypePlan(DdlPlan):
    """A planned ALTER TYPE.  announce: the first step of a label that is added, None for other changes."""

    def __init__(self, edit: Edit, announce: Edit | None) -> None:
        super().__init__("ALTER TYPE", lambda execution: edit)
        self._announce = announce

    async def run(self, execution: Execution) -> Result:
        """Change the type in one or two versions of the catalogue.  The draft of a transaction is published behind a fence instead."""
        if self._announce is not None and not execution.is_in_block and execution.catalog.temporary_schema_id is None:
            execution.release_catalog()
            await execution.services.catalogs.change(checked(self._announce, execution.session), committed=execution.session.note_commit)
        return await super().run(execution)


def plan_alter_type(statement: AlterTypeStatement, binder: StatementBinder) -> DdlPlan:
    """Plan ALTER TYPE."""
    action = statement.action
    if isinstance(action, AddLabel):
        label = action.label

        def public(old: EnumLabels, _: Names) -> EnumLabels:
            number = next((number for number, known in old.values if known == label), None)
            if number is not None and number == old.adding:
                return _replace(old, adding=None)
            return old.with_label(label, action.side, action.neighbour)

        def announced(old: EnumLabels, _: Names) -> EnumLabels:
            if old.adding is not None:
                return old  # an ADD VALUE that was interrupted
            new = old.with_label(label, action.side, action.neighbour)
            return _replace(new, adding=next(number for number, known in new.values if known == label))

        return AlterTypePlan(_edit_of(statement, binder, public), _edit_of(statement, binder, announced))
    return AlterTypePlan(_edit_of(statement, binder, lambda old, names: _altered(old, action, names)), None)


def _altered(old: EnumLabels, action: RenameLabel | MoveType, names: Names) -> EnumLabels:
    match action:
        case RenameLabel():
            return old.renamed(action.label, action.new_label)
        case MoveType(name=str(name)):
            return _replace(old, name=name)
        case MoveType(schema=str(schema)):
            found = names.schema(schema)
            return _replace(old, schema_id=0 if found is None else found.schema_id)
    return old


def _edit_of(statement: AlterTypeStatement, binder: StatementBinder, change: Callable[[EnumLabels, Names], EnumLabels]) -> Edit:
    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
        names = names_of(editor.catalog, binder.session)
        old, action = _found(names, statement.name), statement.action
        database, access = _database(editor, names), Access(editor.catalog, binder.session.current_user)
        owner = editor.catalog.role(action.owner) if isinstance(action, MoveType) and action.owner is not None else None
        if owner is not None and owner.role_id == database.owner_of_type(old.type_id):
            return ()
        check_owns_type(old, database, access)
        if isinstance(action, MoveType) and action.owner is not None:
            give_types([old.type_id], new_owner_id(action.owner, editor, binder.session), database, editor)
        if isinstance(action, AddLabel) and action.if_not_exists and action.label in old.labels:
            return (Notice(f'enum label "{action.label}" already exists, skipping', DuplicateObjectError.sqlstate),)
        new = change(old, names)
        if new.schema_id != old.schema_id or (isinstance(action, MoveType) and action.name is not None):
            _check_free(editor, names, new.schema_id, new.name)
        if new != old:
            _replace_type(editor, database, old, new, binder.for_catalog(editor.catalog))
        return ()

    return edit


def _replace_type(editor: CatalogEditor, database: DatabaseDescriptor, old: EnumLabels, new: EnumLabels, binder: StatementBinder) -> None:
    """Replace a type in the database and in all columns.  Raises ObjectInUseError."""
    _replace_database(editor, database, tuple([new if known == old else known for known in database.types]))
    renamed = [label for number, label in old.values if (number, label) not in new.values]
    has_new_label = bool(renamed)
    renamed += [old.name] if (old.schema_id, old.name) != (new.schema_id, new.name) else []
    for before in editor.catalog.relations(database.database_id):
        if not isinstance(before, TableDescriptor):
            continue
        if has_new_label:
            check_indexes(before, old, binder)
        table = with_type_ids(before, renamed, binder) if renamed else before
        replace_idle(editor, before, with_types(table, {new.type_id: new}))
        editor.excused.add(("table", before.table_id))


def plan_drop_type(statement: DropTypeStatement, binder: StatementBinder) -> DdlPlan:
    """Plan DROP TYPE."""

    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
        names, notices = names_of(editor.catalog, binder.session), list[Notice]()
        types: list[EnumLabels] = []
        for name in statement.names:
            if names.type(name) is None and statement.if_exists:
                notices.append(Notice(f'type "{".".join(name)}" does not exist, skipping'))
            else:
                types.append(_found(names, name))
                check_may_drop_type(
                    types[-1], _database(editor, names), Access(editor.catalog, binder.session.current_user), editor.catalog
                )
        return (*notices, *Removal(editor, names).remove(types, cascade=statement.cascade))

    return DdlPlan("DROP TYPE", lambda execution: edit)
