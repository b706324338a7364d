"""ALTER of views and sequences: RENAME, SET SCHEMA, OWNER TO.

Invariants:
- A renamed or moved object keeps its id, so views, defaults and foreign keys still find it.

Not here: tables (`dsdb.sql.execute.ddl.alter`).
"""

import msgspec

from dsdb.sql.bind.statements.binder import StatementBinder
from dsdb.sql.bind.statements.session import names_of
from dsdb.sql.bind.writes.simple_views import check_options
from dsdb.sql.catalog.catalog import schema_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.options.storage_parameters import OF_VIEWS, with_parameters, without_parameters
from dsdb.sql.catalog.search_path import Names, refuse_system
from dsdb.sql.errors import (
    DuplicateColumnError,
    DuplicateTableError,
    FeatureNotSupportedError,
    UndefinedColumnError,
    UndefinedTableError,
    WrongObjectTypeError,
)
from dsdb.sql.execute.objects.ddl_plan import DdlPlan
from dsdb.sql.execute.objects.removal import kind_of
from dsdb.sql.execute.result import Notice
from dsdb.sql.execute.roles.owners import give, new_owner_id
from dsdb.sql.parse.alter_statements import AlterStatement
from dsdb.sql.parse.object_statements import RelationKind
from dsdb.sql.parse.tables.alter_actions import Rename, SetLogged, SetOwner, SetParameters, SetRowSecurity, SetSchema, StorageAction

_replace = msgspec.structs.replace


def is_for_relations(statement: AlterStatement, binder: StatementBinder) -> bool:
    """Tell whether this module plans an ALTER.  ALTER TABLE can also rename views and sequences."""
    found = binder.names.relation(statement.name)
    if isinstance(found, TableDescriptor) and found.is_materialized and statement.kind in ("TABLE", "MATERIALIZED VIEW"):
        return not all(isinstance(action, StorageAction) for action in statement.actions)
    if statement.kind not in ("TABLE", "INDEX"):
        return True
    is_table = found is None or kind_of(found) is RelationKind.TABLE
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
        kind = kind_of(found)
        if statement.kind not in ("TABLE", kind.value):
            raise WrongObjectTypeError(f'"{found.name}" is not a {statement.kind.lower()}')
        for action in statement.actions:
            match action:
                case SetOwner():
                    _give(found, new_owner_id(action.name, editor, binder.session), editor)
                case SetSchema():
                    _move(found, action.name, editor, names)
                case Rename(kind="relation"):
                    _check_free(editor, schema_of(found), action.new_name)
                    _change(editor, found, _replace(found, name=action.new_name))
                case Rename(kind="column") if isinstance(found, TableDescriptor):
                    _change(editor, found, _with_renamed_column(found, action))
                case SetLogged() if isinstance(found, SequenceDescriptor):
                    _change(editor, found, _replace(found, is_unlogged=not action.is_logged))
                case SetParameters(column=None) if isinstance(found, TableDescriptor) and found.is_view:
                    view = editor.changes.get(("table", found.table_id), (None, found))[1]
                    assert isinstance(view, TableDescriptor), "an earlier action may have changed it"
                    given, old = action.parameters, view.parameters
                    parameters = without_parameters(old, given) if action.is_reset else with_parameters(old, given, OF_VIEWS)
                    check_options(_replace(view, parameters=parameters), editor.catalog)
                    _change(editor, found, _replace(view, parameters=parameters))
                case SetRowSecurity():
                    raise WrongObjectTypeError(f'"{found.name}" is not a table')
                case _:
                    raise FeatureNotSupportedError(f"ALTER {kind.value} only supports RENAME, SET SCHEMA and OWNER TO")
        return ()

    return DdlPlan(f"ALTER {statement.kind}", lambda execution: edit)


def _give(found: TableDescriptor | SequenceDescriptor, owner_id: int, editor: CatalogEditor) -> None:
    if isinstance(found, SequenceDescriptor) and found.owner_table_id is not None and found.owner_id != owner_id:
        raise FeatureNotSupportedError(f'cannot change owner of sequence "{found.name}"', hint="It has the owner of its table.")
    give(found, owner_id, editor)


def _check_free(editor: CatalogEditor, schema_id: int, name: str, schema: str = "") -> None:
    if editor.catalog.is_relation(schema_id, name):
        raise DuplicateTableError(f'relation "{name}" already exists' + (f' in schema "{schema}"' if schema else ""))


def _change(editor: CatalogEditor, old: TableDescriptor | SequenceDescriptor, new: TableDescriptor | SequenceDescriptor) -> None:
    if isinstance(old, TableDescriptor) and isinstance(new, TableDescriptor):
        editor.replace_table(old, _replace(new, version=old.version + 1))
    elif isinstance(old, SequenceDescriptor) and isinstance(new, SequenceDescriptor):
        editor.replace_sequence(old, new)


def _move(found: TableDescriptor | SequenceDescriptor, schema_name: str, editor: CatalogEditor, names: Names) -> None:
    """Move a view or sequence to another schema."""
    schema = names.place_to_move(found, schema_name)
    schema_id, parent = (0, found.database_id) if schema is None else (schema.schema_id, schema.schema_id)
    if found.schema_id == schema_id:
        return
    if isinstance(found, SequenceDescriptor) and found.owner_table_id is not None:
        owner = editor.catalog.table_by_id(found.owner_table_id)
        raise FeatureNotSupportedError(
            "cannot move an owned sequence into another schema",
            detail=None if owner is None else f'Sequence "{found.name}" is linked to table "{owner.name}".',
        )
    _check_free(editor, parent, found.name, schema_name)
    _change(editor, found, _replace(found, schema_id=schema_id))


def _with_renamed_column(view: TableDescriptor, action: Rename) -> TableDescriptor:
    column = view.column(action.name)
    if column is None or column.hidden:
        raise UndefinedColumnError(f'column "{action.name}" does not exist')
    if view.column(action.new_name) is not None:
        raise DuplicateColumnError(f'column "{action.new_name}" of relation "{view.name}" already exists')
    return _replace(view, columns=tuple([_replace(each, name=action.new_name) if each is column else each for each in view.columns]))
