"""Fills the tables of schema `information_schema` about roles and their rights.

Invariants:
- A user sees the rights of PUBLIC, and those that one of the user's roles has or has granted.
"""

from collections.abc import Callable, Iterator, Sequence

import msgspec

from dsdb.sql.catalog.code.composite_types import CompositeDescriptor
from dsdb.sql.catalog.code.domains import DomainDescriptor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.large_objects import users_own
from dsdb.sql.catalog.rights import EVERY_RIGHT, InSchema, all_roles, role_ids
from dsdb.sql.catalog.roles import OWNER_ID, PUBLIC_ID, Grant, Right
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.pg_catalog.information_schema.database import VisibleDatabase, yes_or_no
from dsdb.sql.table.table_rows import Row

_COLUMN_RIGHTS = (Right.INSERT, Right.REFERENCES, Right.SELECT, Right.UPDATE)
_TABLE_RIGHTS = (*_COLUMN_RIGHTS, Right.DELETE, Right.TRIGGER, Right.TRUNCATE)


def _table_privileges(database: VisibleDatabase) -> Iterator[Row]:
    for table in (table for table in database.tables if not table.is_materialized):
        for grantor, grantee, right, is_grantable in granted_rights(database, table, 0, _TABLE_RIGHTS):
            yield (grantor, grantee, *database.place(table), right.name, yes_or_no(is_grantable), yes_or_no(right is Right.SELECT))


def _of_own_roles(database: VisibleDatabase, privileges: Iterator[Row]) -> Iterator[Row]:
    """Leave out the rights that only PUBLIC gives the user.  privileges: rows that begin with grantor and grantee."""
    own = {role.name for role in all_roles(database.catalog, database.view.postgres) if database.access.owns(role.role_id)}
    return (row for row in privileges if own.intersection(row[:2]))


def _column_privileges(database: VisibleDatabase) -> Iterator[Row]:
    for table in database.tables:
        for column in table.columns:
            if not column.hidden and not table.is_materialized:
                for grantor, grantee, right, is_grantable in granted_rights(database, table, column.column_id, _COLUMN_RIGHTS):
                    yield (grantor, grantee, *database.place(table), column.name, right.name, yes_or_no(is_grantable))


def _usage_privileges(database: VisibleDatabase) -> Iterator[Row]:
    for domain in database.view.members(DomainDescriptor):
        for grantor, grantee, right, is_grantable in granted_rights(database, domain, 0, (Right.USAGE,)):
            place = (database.name, schema_name(database.catalog, domain), domain.name)
            yield (grantor, grantee, *place, "DOMAIN", right.name, yes_or_no(is_grantable))
    for sequence in database.sequences:
        # PostgreSQL lists the owner's right only once there are others.
        if sequence.grants:
            for grantor, grantee, right, is_grantable in granted_rights(database, sequence, 0, (Right.USAGE,)):
                yield (grantor, grantee, *database.place(sequence), "SEQUENCE", right.name, yes_or_no(is_grantable))


def _type_privileges(database: VisibleDatabase) -> Iterator[Row]:
    """Yield the rights on composite types, and on the row types of tables, which everybody may use."""
    held: list[InSchema] = [*database.view.members(CompositeDescriptor)]
    relations = users_own(database.catalog, database.database_id, database.catalog.relations(database.database_id))
    tables = [each for each in relations if isinstance(each, TableDescriptor)]
    held += [msgspec.structs.replace(each, grants=(Grant(PUBLIC_ID, Right.USAGE),)) for each in tables]
    for each in held:
        for grantor, grantee, _, is_grantable in granted_rights(database, each, 0, (Right.USAGE,)):
            yield (grantor, grantee, database.name, schema_name(database.catalog, each), each.name, "TYPE USAGE", yes_or_no(is_grantable))


def granted_rights(
    database: VisibleDatabase, table: InSchema, column_id: int, known: Sequence[Right]
) -> Iterator[tuple[str, str, Right, bool]]:
    """Yield grantor, grantee, right, and whether the grantee may grant it, if the user is one of the two.  column_id: 0 for the table."""
    held: dict[tuple[int, int], tuple[Right, Right]] = {(table.owner_id, table.owner_id): (EVERY_RIGHT, EVERY_RIGHT)}
    for grant in table.grants:
        if grant.column_id in (0, column_id) and grant.role_id != table.owner_id:
            place = (table.owner_id if grant.grantor_id == OWNER_ID else grant.grantor_id, grant.role_id)
            rights, grantable = held.get(place, (Right(0), Right(0)))
            held[place] = (rights | grant.rights, grantable | grant.grantable)
    for (grantor_id, role_id), (rights, grantable) in held.items():
        if role_id == PUBLIC_ID or database.access.owns(role_id) or database.access.owns(grantor_id):
            names = database.role_name(grantor_id), database.role_name(role_id)
            grantee = database.catalog.role_by_id(role_id)
            if grantee is not None and (grantee.is_superuser or table.owner_id in role_ids(database.catalog, grantee)):
                grantable = EVERY_RIGHT
            yield from ((*names, right, bool(grantable & right)) for right in known if rights & right)


def _enabled_roles(database: VisibleDatabase) -> Iterator[Row]:
    return iter([(role.name,) for role in all_roles(database.catalog, database.view.postgres) if database.access.owns(role.role_id)])


def _applicable_roles(database: VisibleDatabase) -> Iterator[Row]:
    for role in all_roles(database.catalog, database.view.postgres):
        for membership in role.member_of if database.access.owns(role.role_id) else ():
            yield (role.name, database.role_name(membership.role_id), yes_or_no(membership.is_admin))


RIGHTS_TABLES: dict[str, Callable[[VisibleDatabase], Iterator[Row]]] = {
    "administrable_role_authorizations": lambda database: (row for row in _applicable_roles(database) if row[2] == "YES"),
    "applicable_roles": _applicable_roles,
    "column_privileges": _column_privileges,
    "enabled_roles": _enabled_roles,
    "role_column_grants": lambda database: _of_own_roles(database, _column_privileges(database)),
    "role_table_grants": lambda database: _of_own_roles(database, _table_privileges(database)),
    "role_udt_grants": lambda database: _of_own_roles(database, _type_privileges(database)),
    "role_usage_grants": lambda database: _of_own_roles(database, _usage_privileges(database)),
    "table_privileges": _table_privileges,
    "udt_privileges": _type_privileges,
    "usage_privileges": _usage_privileges,
}
"""By name."""
