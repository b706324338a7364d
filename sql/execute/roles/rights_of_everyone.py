"""GRANT and REVOKE on functions and types.  PUBLIC may use all of them: REVOKE … FROM PUBLIC would change that, and is refused."""

from collections.abc import Iterator

from dsdb.sql.bind.statements.session import names_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import PUBLIC_ID
from dsdb.sql.errors import FeatureNotSupportedError, UndefinedFunctionError
from dsdb.sql.execute.objects.ddl_plan import DdlPlan, Edit
from dsdb.sql.execute.pg_catalog.functions_table import function_oid
from dsdb.sql.execute.result import Notice
from dsdb.sql.execute.roles.grants import role_id_of
from dsdb.sql.execute.services import Execution
from dsdb.sql.parse.parser import parse_type
from dsdb.sql.parse.roles.rights_of_everyone import EveryoneRightsStatement

_BUILT_IN = "pg_catalog"


def plan_everyone_rights(statement: EveryoneRightsStatement) -> DdlPlan:
    """Plan one of these statements."""
    tag = "ALTER DEFAULT PRIVILEGES" if statement.is_default else "REVOKE" if statement.is_revoked else "GRANT"

    def start(execution: Execution) -> Edit:
        async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
            role_ids = [role_id_of(role, editor, execution.session) for role in statement.roles]
            functions = list(_functions(statement, editor, execution))
            if functions and not Access(editor.catalog, execution.session.current_user).role.is_superuser:
                done, sqlstate = ("could be revoked", "01006") if statement.is_revoked else ("were granted", "01007")
                return tuple([Notice(f'no privileges {done} for "{name}"', sqlstate, "WARNING") for name in functions])
            if statement.is_revoked and PUBLIC_ID in role_ids and (functions or statement.is_of_types):
                what = "types" if statement.is_of_types else "functions"
                raise FeatureNotSupportedError(f"rights on {what} cannot be revoked from PUBLIC", hint=f"Every role may use all {what}.")
            return ()

        return edit

    return DdlPlan(tag, start)


def _functions(statement: EveryoneRightsStatement, editor: CatalogEditor, execution: Execution) -> Iterator[str]:
    """Check the names in a statement, and yield those of functions.  All functions are built in.  Raises SqlErrors."""
    names = names_of(editor.catalog, execution.session)
    for name in statement.names:
        if statement.is_all:
            if name[-1] == _BUILT_IN:
                yield "all functions"
            else:
                names.schema(name[-1])
        elif statement.is_of_types:
            if names.type(name) is None:
                parse_type(".".join(name))
        elif function_oid(name[-1]) is None or name[:-1] not in ((), (_BUILT_IN,)):
            raise UndefinedFunctionError(f"function {'.'.join(name)} does not exist")
        else:
            yield name[-1]
