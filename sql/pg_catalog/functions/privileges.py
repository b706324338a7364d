"""Answers has_table_privilege() and its family, and pg_has_role().

    has_table_privilege('ann', 'people', 'SELECT, INSERT WITH GRANT OPTION')   ─▶   whether ann has one of these rights

Invariants:
- An object that does not exist is an error by name, and gives NULL by oid.
- All users may use all languages, and all built-in functions and types.
"""

from collections.abc import Callable
from typing import TypeAlias

from dsdb.sql.catalog.code.routines import LANGUAGE_OIDS, RoutineDescriptor
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import DATABASE_OWNER, FIRST_OID, PUBLIC_OID, descriptor_id, type_id_of
from dsdb.sql.catalog.options.tablespaces import PG_DEFAULT, tablespace_named
from dsdb.sql.catalog.rights import EVERY_RIGHT, Access, Owned, role_ids
from dsdb.sql.catalog.roles import PUBLIC_ID, Right, RoleDescriptor
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.errors import InvalidCatalogNameError, InvalidParameterError, UndefinedColumnError, UndefinedObjectError
from dsdb.sql.pg_catalog.catalog_view import SCHEMA_OIDS, USER_OID, CatalogView, Relation
from dsdb.sql.pg_catalog.reg_types import read_object
from dsdb.sql.text.characters import BLANKS, ascii_upper
from dsdb.sql.text.names import name_parts

_TABLE_RIGHTS = "SELECT INSERT UPDATE DELETE TRUNCATE REFERENCES TRIGGER MAINTAIN"
_KNOWN = {
    "any_column": "SELECT INSERT UPDATE REFERENCES",
    "column": "SELECT INSERT UPDATE REFERENCES",
    "database": "CREATE CONNECT TEMPORARY TEMP",
    "function": "EXECUTE",
    "language": "USAGE",
    "parameter": "SET ALTER_SYSTEM",
    "schema": "CREATE USAGE",
    "tablespace": "CREATE",
    "type": "USAGE",
    "sequence": "USAGE SELECT UPDATE",
    "table": _TABLE_RIGHTS,
}
"""The rights that each function knows."""
_PLACES = {"schema": "regnamespace", "type": "regtype", "function": "regprocedure"}
"""The type that reads the name of each kind of object, if not regclass."""
_Wanted: TypeAlias = list[tuple[Right, bool]]
"""Rights, each with whether it must be grantable."""
_OPTION = " WITH GRANT OPTION"


def has_privilege(kind: str) -> Callable[..., bool | None]:
    """Return has_…_privilege() for a kind of objects."""

    def evaluate(view: CatalogView, *arguments: int | str) -> bool | None:
        wanted = _wanted(kind, str(arguments[-1]))
        column = arguments[-2] if kind == "column" else None
        *users, found = arguments[:-2] if kind == "column" else arguments[:-1]
        access = _access(view, users[0]) if users else view.access
        if kind in ("table", "any_column", "column", "sequence"):
            relation = view.relation(read_object(view, "regclass", found) if isinstance(found, str) else found)
            return None if relation is None else _may_use(relation, kind, column, wanted, access)
        if kind == "tablespace":
            space = tablespace_named(found, view.catalog)
            return space is PG_DEFAULT or _has(access, wanted, space)
        if kind == "language":
            return _may_use_language(view, found, wanted, access)
        if kind == "database":
            database = _database(view, found)
            return None if database is None else _has(access, wanted, database)
        if kind == "function" and isinstance(found, str) and not view.names.routines(name_parts(found.partition("(")[0])):
            # The argument types of built-in functions differ from PostgreSQL's, and do not matter here.
            found = read_object(view, "regproc", found.partition("(")[0])
        if isinstance(found, str) and kind in _PLACES:
            found = read_object(view, _PLACES[kind], found)
        if kind in ("function", "type"):
            return _may_use_object(view, kind, int(found), wanted, access)
        return _may_use_schema(view, int(found), wanted, access) if kind == "schema" else True

    return evaluate


def has_parameter_privilege(view: CatalogView, *arguments: int | str) -> bool:
    """Answer has_parameter_privilege().  Rights on settings cannot be granted, so only superusers have them."""
    *users, _, rights = arguments
    _wanted("parameter", str(rights).upper().replace("ALTER SYSTEM", "ALTER_SYSTEM"))
    return (_access(view, users[0]) if users else view.access).role.is_superuser


def _database(view: CatalogView, found: int | str) -> DatabaseDescriptor | None:
    if isinstance(found, int):
        database = view.catalog.descriptor("database", descriptor_id(found))
        return database if isinstance(database, DatabaseDescriptor) else None
    named = view.catalog.database(found)
    if named is None:
        raise InvalidCatalogNameError(f'database "{found}" does not exist')
    return named


def has_role(view: CatalogView, *arguments: int | str) -> bool:
    """Answer pg_has_role(): MEMBER counts every membership, USAGE those that are inherited, SET those that allow SET ROLE."""
    *users, found, wanted = arguments
    user = _role(view, users[0]) if users else view.access.role
    role = _role(view, found)
    role_id = view.database.owner_id if role is DATABASE_OWNER else role.role_id
    words = [part.strip(BLANKS).partition(" ")[0] for part in ascii_upper(str(wanted)).split(",")]
    reached = [role_ids(view.catalog, user, is_inherited=word == "USAGE", can_set=word == "SET") for word in words]
    return user.is_superuser or any(role_id in ids for ids in reached)


def _role(view: CatalogView, found: int | str) -> RoleDescriptor:
    if found in ("public", 0):
        return RoleDescriptor(role_id=PUBLIC_ID, name="public")
    if isinstance(found, int):
        return view.role(found) or RoleDescriptor(role_id=PUBLIC_ID, name="public")
    role = view.catalog.role(found) or (view.role(USER_OID) if found == view.user else None)
    if role is None:
        raise UndefinedObjectError(f'role "{found}" does not exist')
    return role


def _access(view: CatalogView, user: int | str) -> Access:
    role = _role(view, user)
    return Access(view.catalog, role.name, role)


def _wanted(kind: str, text: str) -> _Wanted:
    """Read a list of rights, each with whether it must be grantable.  Raises InvalidParameterError."""
    found: _Wanted = []
    for part in ascii_upper(text).split(","):
        name = part.strip(BLANKS).removesuffix(_OPTION)
        if kind in _KNOWN and name not in _KNOWN[kind].split():
            raise InvalidParameterError(f'unrecognized privilege type: "{text}"')
        right = Right.__members__.get("TEMPORARY" if name == "TEMP" else name, EVERY_RIGHT)
        found.append((right, part.strip(BLANKS).endswith(_OPTION)))
    return found


def _has(access: Access, wanted: _Wanted, desc: Owned, column_id: int = 0) -> bool:
    return any(access.rights(desc, column_id, to_grant=to_grant) & right for right, to_grant in wanted)


def _may_use(relation: Relation, kind: str, column: int | str | None, wanted: _Wanted, access: Access) -> bool | None:
    if isinstance(relation, TableDescriptor) and is_virtual(relation):
        return access.role.is_superuser or any(right == Right.SELECT and not to_grant for right, to_grant in wanted)
    columns = [0]
    if isinstance(relation, TableDescriptor) and kind in ("column", "any_column"):
        visible = [each for each in relation.columns if not each.hidden]
        if isinstance(column, int):
            visible = visible[column - 1 : column] if column > 0 else []
            if not visible:
                return None
        elif column is not None:
            visible = [each for each in visible if each.name == column]
            if not visible:
                raise UndefinedColumnError(f'column "{column}" of relation "{relation.name}" does not exist')
        columns += [each.column_id for each in visible]
    return any(_has(access, wanted, relation, column_id) for column_id in columns)


def _may_use_object(view: CatalogView, kind: str, oid: int, wanted: _Wanted, access: Access) -> bool | None:
    if oid < FIRST_OID:
        return access.role.is_superuser or any(not to_grant for _, to_grant in wanted)
    number = descriptor_id(oid) if kind == "function" else type_id_of(oid)
    if (member := view.catalog.member(number)) is not None and isinstance(member, RoutineDescriptor) == (kind == "function"):
        return _has(access, wanted, member)
    if kind == "function" or view.user_type(oid) is None:
        return None
    table, owner_id = view.catalog.table_by_id(number), view.database.owner_of_type(number)
    owner_id = table.owner_id if table is not None else view.database.owner_id if owner_id is None else owner_id
    grants, database_id = view.database.grants_of_type(number), view.database.database_id
    return any(access.granted(owner_id, grants, to_grant=to_grant, database_id=database_id) & right for right, to_grant in wanted)


def _may_use_language(view: CatalogView, found: int | str, wanted: _Wanted, access: Access) -> bool:
    entry = view.database.language(next((name for name, oid in LANGUAGE_OIDS.items() if oid == found), str(found)))
    return any(access.granted(entry.owner_id, entry.grants, to_grant=to_grant, database_id=view.database_id) for _, to_grant in wanted)


def _may_use_schema(view: CatalogView, oid: int, wanted: _Wanted, access: Access) -> bool | None:
    if oid in SCHEMA_OIDS.values():
        return access.role.is_superuser or any(right == Right.USAGE and not to_grant for right, to_grant in wanted)
    if oid == PUBLIC_OID and view.database.has_public:
        return any(access.public_rights(view.database.database_id, to_grant=to_grant) & right for right, to_grant in wanted)
    schema = view.catalog.schema_by_id(descriptor_id(oid))
    return None if schema is None else _has(access, wanted, schema)
