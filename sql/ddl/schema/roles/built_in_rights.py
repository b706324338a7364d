"""GRANT and REVOKE on built-in functions and types.  PUBLIC may use all of them, so only REVOKE … FROM PUBLIC would change anything."""

from collections.abc import Collection

from dsdb.sql.bind.type_names import built_in_type
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import PUBLIC_ID
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.ddl.objects.functions_table import function_oid
from dsdb.sql.errors import FeatureNotSupportedError, SqlError
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.rights.grants import GrantStatement
from dsdb.sql.session.state.result import Notice

_SCHEMA = ("pg_catalog",)


def is_built_in(name: ObjectName, names: Names, *, is_all: bool) -> bool:
    """Tell whether a name in GRANT means built-in functions or a built-in type.  is_all: it is that of their schema."""
    if name.kind in ("FUNCTION", "ROUTINE", "PROCEDURE"):
        is_known = name.parts[:-1] in ((), _SCHEMA) and function_oid(name.parts[-1]) is not None
        return name.parts == _SCHEMA if is_all else is_known and not names.routines(name.parts)
    if name.kind != "TYPE" or name.parts[:-1] not in ((), _SCHEMA) or names.type(name.parts) is not None:
        return False
    try:
        built_in_type(name.parts[-1])
    except (SqlError, ValueError):
        return False
    return True


def grant_on_built_in(name: ObjectName, statement: GrantStatement, role_ids: Collection[int], access: Access) -> tuple[Notice, ...]:
    """Return the notices of a statement, which changes nothing.  Raises FeatureNotSupportedError."""
    if not access.role.is_superuser:
        done, sqlstate = ("could be revoked", "01006") if statement.is_revoked else ("were granted", "01007")
        return (Notice(f'no privileges {done} for "{name.parts[-1]}"', sqlstate, "WARNING"),)
    if statement.is_revoked and PUBLIC_ID in role_ids:
        what = "types" if name.kind == "TYPE" else "functions"
        raise FeatureNotSupportedError(f"rights on built-in {what} cannot be revoked from PUBLIC", hint="Every role may use all of them.")
    return ()
