"""DROP of tables, views and sequences."""

from collections.abc import Sequence

from dsdb.sql.bind.definitions.routines import find_routine
from dsdb.sql.bind.statements.binder import StatementBinder
from dsdb.sql.bind.statements.session import names_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.search_path import Names, refuse_system
from dsdb.sql.errors import InvalidSchemaNameError, UndefinedFunctionError, UndefinedObjectError, UndefinedTableError, WrongObjectTypeError
from dsdb.sql.execute.objects.ddl_plan import DdlPlan, Edit
from dsdb.sql.execute.objects.removal import Removal, kind_of
from dsdb.sql.execute.result import Notice
from dsdb.sql.execute.roles.ownership import check_may_drop
from dsdb.sql.execute.services import Execution
from dsdb.sql.parse.object_statements import DropStatement, RelationKind
from dsdb.sql.parse.objects.common_statements import DropObjects


def plan_drop(statement: DropStatement, binder: StatementBinder) -> DdlPlan:
    """Plan DROP of tables or sequences."""
    for parts in statement.names:
        refuse_system(parts)
        binder.names.check_database(parts)

    def start(execution: Execution) -> Edit:
        async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
            names = names_of(editor.catalog, execution.session)
            notices: list[Notice] = []
            found: dict[TableDescriptor | SequenceDescriptor, None] = {}
            access = Access(editor.catalog, execution.session.current_user)
            for parts in statement.names:
                relation = names.relation(parts)
                if relation is not None:
                    check_may_drop(relation, access, editor.catalog)
                    found[_checked(relation, statement.kind)] = None
                    continue
                message = _missing(parts, statement.kind, names)
                if not statement.if_exists:
                    raise message
                notices.append(Notice(f"{message.message}, skipping"))
            return (*notices, *(Removal(editor, names).remove(list(found), cascade=statement.cascade) if found else ()))

        return edit

    return DdlPlan(f"DROP {statement.kind.value}", start)


def _checked(relation: TableDescriptor | SequenceDescriptor, kind: RelationKind) -> TableDescriptor | SequenceDescriptor:
    actual = kind_of(relation)
    if actual is not kind:
        article = "an" if kind.value[0] in "AEIOU" else "a"
        raise WrongObjectTypeError(
            f'"{relation.name}" is not {article} {kind.value.lower()}', hint=f"Use DROP {actual.value} to remove a {actual.value.lower()}."
        )
    return relation


def _missing(parts: Sequence[str], kind: RelationKind, names: Names) -> InvalidSchemaNameError | UndefinedTableError:
    """Return the error for a name that finds nothing."""
    if len(parts) > 1 and names.schema_id(parts[-2]) is None:
        return InvalidSchemaNameError(f'schema "{parts[-2]}" does not exist')
    return UndefinedTableError(f'{kind.value.lower()} "{parts[-1]}" does not exist', hint=names.hint_of(parts))


def plan_drop_objects(statement: DropObjects, binder: StatementBinder) -> DdlPlan:
    """Plan DROP of routines."""

    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
        notices: list[Notice] = []
        for name in statement.names:
            try:
                editor.remove(find_routine(name, names_of(editor.catalog, binder.session)))
            except (UndefinedFunctionError, UndefinedObjectError, InvalidSchemaNameError) as error:
                if not statement.if_exists:
                    raise
                notices.append(Notice(f"{error.message}, skipping"))
        return tuple(notices)

    return DdlPlan(statement.tag, lambda execution: edit)
