"""CREATE TYPE … AS ENUM, and ALTER TYPE of its labels.

The database's descriptor has all enum types.  Each column of an enum type has a copy of it, so that all readers of the column can show
its labels, and ALTER TYPE replaces all copies.

    ADD VALUE 'ok'      all nodes know the label, but no statement uses it ▸ statements use it

Invariants:
- No node meets a value whose label it does not know.
- Stored expressions have types and labels by id, so they do not change.
"""

from collections.abc import Callable

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.named_types import check_indexes, replace_idle, with_type_ids
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import TYPE_GRANTS
from dsdb.sql.ddl.objects.graph import find_object, place_of
from dsdb.sql.ddl.objects.ownership import first_grants
from dsdb.sql.ddl.objects.relations import tables_of
from dsdb.sql.ddl.objects.type_copies import renew_types
from dsdb.sql.ddl.objects.type_owners import check_may_place_type
from dsdb.sql.ddl.objects.user_types import Enum, check_type_is_free
from dsdb.sql.ddl.schema.change_locks import commit_change
from dsdb.sql.ddl.schema.ddl_plan import DdlPlan, Edit
from dsdb.sql.errors import (
    DuplicateObjectError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.schema.user_types import AddLabel, AlterTypeStatement, CreateTypeStatement
from dsdb.sql.session.context.services import Execution
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.types.enum_labels import EnumLabels, numbered

_replace = msgspec.structs.replace


def plan_create_type(statement: CreateTypeStatement, binder: StatementBinder) -> DdlPlan:
    """Plan CREATE TYPE."""
    values = numbered(statement.labels)

    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
        place, access = place_of(editor.catalog, binder.session), Access(editor.catalog, binder.session.current_user)
        schema, database = place.names.new_place(statement.name), place.database
        schema_id = 0 if schema is None else schema.schema_id
        check_may_place_type(schema_id, database, access, editor.catalog)
        check_type_is_free(statement.name[-1], schema_id, place)
        made = Enum(place, EnumLabels(await editor.new_id(), statement.name[-1], values, schema_id))
        made.change(editor, values=values)
        made.change(editor, owner_id=access.role.role_id, grants=first_grants(TYPE_GRANTS, "type", schema_id, access.role, database))
        return ()

    return DdlPlan("CREATE TYPE", lambda execution: edit)


class AlterTypePlan(DdlPlan):
    """A planned ALTER TYPE.  announce: the first step of a label that is added, None for other changes."""

    def __init__(self, edit: Edit, announce: Edit | None) -> None:
        super().__init__("ALTER TYPE", lambda execution: edit)
        self._announce = announce

    async def run(self, execution: Execution) -> Result:
        """Change the type in one or two versions of the catalogue.  The draft of a transaction is published behind a fence instead."""
        if self._announce is not None and not execution.is_in_block and execution.catalog.temporary_schema_id is None:
            await commit_change(self._announce, execution, execution.session.note_commit)
        return await super().run(execution)


def plan_alter_type(statement: AlterTypeStatement, binder: StatementBinder) -> DdlPlan:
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

        return AlterTypePlan(_edit_of(statement, binder, public), _edit_of(statement, binder, announced))
    return AlterTypePlan(_edit_of(statement, binder, lambda old: old.renamed(action.label, action.new_label)), None)


def _edit_of(statement: AlterTypeStatement, binder: StatementBinder, change: Callable[[EnumLabels], EnumLabels]) -> Edit:
    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
        found, action = (
            find_object(ObjectName(kind="TYPE", parts=statement.name), place_of(editor.catalog, binder.session)),
            statement.action,
        )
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
    for table in tables_of(found.place) if renamed else ():
        check_indexes(table, found.labels, binder)
        replace_idle(editor, table, with_type_ids(table, renamed, binder))
    found.change(editor, values=new.values, adding=new.adding)
    renew_types(editor, found.place.database.database_id)
