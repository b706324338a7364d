"""CREATE EXTENSION, and ALTER EXTENSION … UPDATE.

Not here: DROP, COMMENT ON and SET SCHEMA, which all kinds of objects share (`kinds.extensions`).
"""

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.extensions import EXTENSIONS, FORMER_EXTENSION, Extension, ExtensionDescriptor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.ddl.objects.catalog_object import Place
from dsdb.sql.ddl.objects.extensions import InstalledExtension
from dsdb.sql.ddl.objects.graph import find_object, place_of
from dsdb.sql.ddl.schema.ddl_plan import DdlPlan
from dsdb.sql.errors import DuplicateObjectError, FeatureNotSupportedError, InsufficientPrivilegeError
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.schema.databases import ExtensionStatement
from dsdb.sql.session.state.result import Notice


def plan_extension(statement: ExtensionStatement, binder: StatementBinder) -> DdlPlan:
    """Plan one of these statements.  dsdb has one version of each extension, which it gives for any that is asked for."""
    name = statement.name

    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
        place, access = place_of(editor.catalog, binder.session), Access(editor.catalog, binder.session.current_user)
        if statement.is_update:
            find_object(ObjectName(kind="EXTENSION", parts=(name,)), place).check_owner(access)
            return (Notice(f'version "{EXTENSIONS[name].version}" of extension "{name}" is already installed'),)
        extension = FORMER_EXTENSION if name == FORMER_EXTENSION.name else _available(name)
        if extension.is_built_in or any(each.name == name for each in InstalledExtension.every(place)):
            if not statement.if_not_exists:
                raise DuplicateObjectError(f'extension "{name}" already exists')
            return (Notice(f'extension "{name}" already exists, skipping', DuplicateObjectError.sqlstate),)
        _check_may_create(extension, place, access)
        schema_id = _schema_id(extension, statement.schema, place)
        editor.put(
            ExtensionDescriptor(
                extension_id=await editor.new_id(),
                database_id=place.database.database_id,
                name=name,
                schema_id=schema_id or 0,
                owner_id=access.role.role_id,
                comment=extension.comment,
                is_in_catalog=schema_id is None,
            )
        )
        return ()

    return DdlPlan(statement.tag, lambda _: edit)


def _available(name: str) -> Extension:
    if name not in EXTENSIONS:
        names = ", ".join(sorted([each.name for each in EXTENSIONS.values() if not each.is_built_in]))
        raise FeatureNotSupportedError(f'extension "{name}" is not available', hint=f"dsdb has {names}.")
    return EXTENSIONS[name]


def _check_may_create(extension: Extension, place: Place, access: Access) -> None:
    if not access.role.is_superuser and not (extension.is_trusted and access.rights(place.database) & Right.CREATE):
        needed = "have CREATE privilege on current database" if extension.is_trusted else "be superuser"
        raise InsufficientPrivilegeError(
            f'permission denied to create extension "{extension.name}"', hint=f"Must {needed} to create this extension."
        )


def _schema_id(extension: Extension, name: str | None, place: Place) -> int | None:
    """Return the schema for a new extension: 0 for `public`, None for pg_catalog.  Raises SqlErrors."""
    if name == PG_CATALOG or (name is None and not extension.is_relocatable):
        return None
    if not extension.is_relocatable:
        raise FeatureNotSupportedError(f'extension "{extension.name}" must be installed in schema "{PG_CATALOG}"')
    schema = place.names.new_place((extension.name,) if name is None else (name, extension.name))
    if schema is not None and schema.is_temporary:
        raise FeatureNotSupportedError("an extension cannot be installed in a temporary schema")
    return 0 if schema is None else schema.schema_id
