"""CREATE, DROP and COMMENT ON EXTENSION.  dsdb's extensions are a part of it, so these succeed only if nothing has to change."""

from dsdb.sql.bind.statements.binder import StatementBinder
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.extensions import EXTENSIONS
from dsdb.sql.catalog.pg_catalog import PG_CATALOG
from dsdb.sql.errors import DependentObjectsError, DuplicateObjectError, FeatureNotSupportedError, UndefinedObjectError
from dsdb.sql.execute.objects.ddl_plan import DdlPlan
from dsdb.sql.execute.result import Notice
from dsdb.sql.parse.objects.extension_statements import ExtensionStatement


def plan_extension(statement: ExtensionStatement, binder: StatementBinder) -> DdlPlan:
    """Plan one of these statements."""
    name, extension = statement.name, EXTENSIONS.get(statement.name)

    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
        is_installed = extension is not None and extension.is_installed(editor.catalog.members(binder.database.database_id))
        if statement.verb == "DROP":
            return _drop(statement, is_installed=is_installed)
        if extension is None:
            hint = "Leave it out: functions such as gen_random_uuid() are built in."
            raise FeatureNotSupportedError(f'extension "{name}" is not supported', hint=hint)
        binder.access.check_language(name)
        if statement.verb == "COMMENT":
            if statement.text != extension.comment:
                raise FeatureNotSupportedError(f'the comment on extension "{name}" cannot be changed')
        elif is_installed:
            if not statement.is_optional:
                raise DuplicateObjectError(f'extension "{name}" already exists')
            return (Notice(f'extension "{name}" already exists, skipping', DuplicateObjectError.sqlstate),)
        elif statement.text not in (None, PG_CATALOG):
            raise FeatureNotSupportedError(f'extension "{name}" must be installed in schema "{PG_CATALOG}"')
        return ()

    return DdlPlan(statement.tag, lambda _: edit)


def _drop(statement: ExtensionStatement, *, is_installed: bool) -> tuple[Notice, ...]:
    name, extension = statement.name, EXTENSIONS.get(statement.name)
    if extension is None:
        if not statement.is_optional:
            raise UndefinedObjectError(f'extension "{name}" does not exist')
        return (Notice(f'extension "{name}" does not exist, skipping'),)
    if extension.is_built_in:
        raise FeatureNotSupportedError(f'extension "{name}" cannot be dropped: each database has it')
    if is_installed:
        raise DependentObjectsError(f"cannot drop extension {name} because other objects depend on it", hint="Drop its functions first.")
    return ()
