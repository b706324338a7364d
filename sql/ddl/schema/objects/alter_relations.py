"""ALTER of views and sequences: RENAME, SET SCHEMA, OWNER TO.

Invariants:
- A renamed or moved object keeps its id, so views, defaults and foreign keys still find it.

Not here: tables (`dsdb.sql.ddl.schema.alter`).
"""

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import names_of
from dsdb.sql.bind.writes.simple_views import check_options
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.options.storage_parameters import OF_VIEWS, with_parameters, without_parameters
from dsdb.sql.catalog.rights import Access, kind_of_owned
from dsdb.sql.catalog.search_path import refuse_system
from dsdb.sql.ddl.objects.catalog_object import CatalogObject
from dsdb.sql.ddl.objects.graph import place_of
from dsdb.sql.ddl.objects.relations import relation_object
from dsdb.sql.ddl.schema.ddl_plan import DdlPlan
from dsdb.sql.ddl.schema.objects.kind_plans import move
from dsdb.sql.ddl.schema.roles.owners import new_owner_id
from dsdb.sql.errors import (
    DuplicateColumnError,
    FeatureNotSupportedError,
    UndefinedColumnError,
    UndefinedTableError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.schema.alter_actions import Rename, SetLogged, SetOwner, SetParameters, SetRowSecurity, SetSchema, StorageAction
from dsdb.sql.parse.schema.alter_table import AlterStatement
from dsdb.sql.session.state.result import Notice

_replace = msgspec.structs.replace


def is_for_relations(statement: AlterStatement, binder: StatementBinder) -> bool:
    """Tell whether this module plans an ALTER.  ALTER TABLE can also rename views and sequences."""
    found = binder.names.relation(statement.name)
    if isinstance(found, TableDescriptor) and found.is_materialized and statement.kind in ("TABLE", "MATERIALIZED VIEW"):
        return not all(isinstance(action, StorageAction) for action in statement.actions)
    if statement.kind not in ("TABLE", "INDEX"):
        return True
    is_table = found is None or kind_of_owned(found) == "table"
    return not is_table and statement.kind == "TABLE"


def plan_alter_relation(statement: AlterStatement, binder: StatementBinder) -> DdlPlan:
    """Plan ALTER VIEW, ALTER MATERIALIZED VIEW or ALTER SEQUENCE."""
    refuse_system(statement.name)

    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
        names = names_of(editor.catalog, binder.session)
        found = names.relation(statement.name)
        if found is None:
            message = f'relation "{".".join(statement.name)}" does not exist'
            if not statement.if_exists:
                raise UndefinedTableError(message, hint=names.hint_of(statement.name))
            return (Notice(f"{message}, skipping"),)
        altered = relation_object(place_of(editor.catalog, binder.session), found)
        kind = altered.noun.upper()
        if statement.kind not in ("TABLE", kind):
            raise WrongObjectTypeError(f'"{found.name}" is not a {statement.kind.lower()}')
        for action in statement.actions:
            match action:
                case SetOwner():
                    _give(altered, new_owner_id(action.name, editor, binder.session), editor)
                case SetSchema():
                    move(altered, action.name, editor, Access(editor.catalog, binder.session.current_user))
                case Rename(kind="relation"):
                    altered.relocate(editor, action.new_name, altered.schema_id)
                case Rename(kind="column") if isinstance(found, TableDescriptor):
                    editor.put(_with_renamed_column(found, action))
                case SetLogged() if isinstance(found, SequenceDescriptor):
                    altered.change(editor, is_unlogged=not action.is_logged)
                case SetParameters(column=None) if isinstance(found, TableDescriptor) and found.is_view:
                    view = editor.changes.get(("table", found.table_id), (None, found))[1]
                    assert isinstance(view, TableDescriptor), "an earlier action may have changed it"
                    given, old = action.parameters, view.parameters
                    parameters = without_parameters(old, given) if action.is_reset else with_parameters(old, given, OF_VIEWS)
                    check_options(_replace(view, parameters=parameters), editor.catalog)
                    altered.change(editor, parameters=parameters)
                case SetRowSecurity():
                    raise WrongObjectTypeError(f'"{found.name}" is not a table')
                case _:
                    raise FeatureNotSupportedError(f"ALTER {kind} only supports RENAME, SET SCHEMA and OWNER TO")
        return ()

    return DdlPlan(f"ALTER {statement.kind}", lambda execution: edit)


def _give(altered: CatalogObject, owner_id: int, editor: CatalogEditor) -> None:
    if not altered.is_owned_alone and altered.owner_id != owner_id:
        raise FeatureNotSupportedError(f'cannot change owner of sequence "{altered.name}"', hint="It has the owner of its table.")
    altered.give(editor, owner_id)


def _with_renamed_column(view: TableDescriptor, action: Rename) -> TableDescriptor:
    column = view.column(action.name)
    if column is None or column.hidden:
        raise UndefinedColumnError(f'column "{action.name}" does not exist')
    if view.column(action.new_name) is not None:
        raise DuplicateColumnError(f'column "{action.new_name}" of relation "{view.name}" already exists')
    return _replace(view, columns=tuple([_replace(each, name=action.new_name) if each is column else each for each in view.columns]))
