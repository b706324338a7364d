"""Rows of the tables about roles, and of pg_policy and pg_policies."""

import zlib
from collections.abc import Iterator

import msgspec

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.object_ids import object_oid, policy_oid, role_oid
from dsdb.sql.catalog.policies import ALL, DELETE, INSERT, SELECT, UPDATE, PolicyDescriptor
from dsdb.sql.catalog.rights import all_roles
from dsdb.sql.catalog.roles import ROOT, RoleDescriptor
from dsdb.sql.pg_catalog.catalog_view import USER_OID, CatalogView, Rows
from dsdb.sql.pg_catalog.postgres.session_rows import setting_texts

_HIDDEN_PASSWORD = "********"
_COMMANDS = {ALL: "*", SELECT: "r", INSERT: "a", UPDATE: "w", DELETE: "d"}


def _roles(view: CatalogView) -> Iterator[tuple[int, RoleDescriptor]]:
    """Yield all roles with their oids, and the session's user, who acts as `root` if it is the only role."""
    for role in all_roles(view.catalog, view.postgres):
        yield role_oid(role.role_id), role
    if view.catalog.role(view.user) is None:
        yield USER_OID, msgspec.structs.replace(ROOT, name=view.user)


def identity_rows(view: CatalogView) -> Rows:
    """Yield pg_authid, with the verifiers of passwords.  The binder lets only superusers read it."""
    for oid, role in _roles(view):
        yield {
            "oid": oid,
            "rolname": role.name,
            "rolsuper": role.is_superuser,
            "rolinherit": role.inherits,
            "rolcreaterole": role.creates_roles,
            "rolcreatedb": role.creates_databases,
            "rolcanlogin": role.can_login,
            "rolreplication": role.replicates,
            "rolbypassrls": role.bypasses_policies,
            "rolconnlimit": role.connections_max,
            "rolpassword": role.password,
            "rolvaliduntil": role.valid_until,
            "rolconfig": setting_texts(role.settings, view),
        }


def role_rows(view: CatalogView) -> Rows:
    """Yield pg_roles, which everybody may read."""
    for row in identity_rows(view):
        yield row | {"rolpassword": _HIDDEN_PASSWORD}


def shadow_rows(view: CatalogView) -> Rows:
    """Yield pg_shadow, with the verifiers of passwords.  The binder lets only superusers read it."""
    for oid, role in _roles(view):
        if role.can_login:
            yield {
                "usename": role.name,
                "usesysid": oid,
                "usecreatedb": role.creates_databases,
                "usesuper": role.is_superuser,
                "userepl": role.replicates,
                "usebypassrls": role.bypasses_policies,
                "passwd": role.password,
                "valuntil": role.valid_until,
                "useconfig": setting_texts(role.settings, view),
            }


def user_rows(view: CatalogView) -> Rows:
    """Yield pg_user, which everybody may read."""
    for row in shadow_rows(view):
        yield row | {"passwd": _HIDDEN_PASSWORD}


def group_rows(view: CatalogView) -> Rows:
    """Yield pg_auth_members."""
    for role in all_roles(view.catalog, view.postgres):
        for membership in role.member_of:
            yield {
                "oid": zlib.crc32(b"%d %d" % (membership.role_id, role.role_id)) >> 1,
                "roleid": role_oid(membership.role_id),
                "member": role_oid(role.role_id),
                "grantor": role_oid(ROOT.role_id),
                "admin_option": membership.is_admin,
                "inherit_option": role.inherits_by(membership),
                "set_option": membership.can_set,
            }


def group_list_rows(view: CatalogView) -> Rows:
    """Yield pg_group: the roles that cannot log in, with their members."""
    roles = all_roles(view.catalog, view.postgres)
    for group in roles:
        if not group.can_login:
            members = [role_oid(role.role_id) for role in roles if any(each.role_id == group.role_id for each in role.member_of)]
            yield {"groname": group.name, "grosysid": role_oid(group.role_id), "grolist": tuple(members)}


def _policies(view: CatalogView) -> Iterator[tuple[TableDescriptor, PolicyDescriptor]]:
    for table in view.tables():
        yield from ((table, policy) for policy in table.policies)


def policy_rows(view: CatalogView) -> Rows:
    """Yield pg_policy."""
    for table, policy in _policies(view):
        yield {
            "oid": policy_oid(table, policy),
            "polname": policy.name,
            "polrelid": object_oid(table.table_id),
            "polcmd": _COMMANDS[policy.command],
            "polpermissive": policy.is_permissive,
            "polroles": tuple(sorted(map(role_oid, policy.role_ids))),
            "polqual": view.display().policy(table, policy, of_new_rows=False),
            "polwithcheck": view.display().policy(table, policy, of_new_rows=True),
        }


def listed_policy_rows(view: CatalogView) -> Rows:
    """Yield pg_policies."""
    for table, policy in _policies(view):
        yield {
            "schemaname": view.schema_name(table),
            "tablename": table.name,
            "policyname": policy.name,
            "permissive": "PERMISSIVE" if policy.is_permissive else "RESTRICTIVE",
            "roles": tuple(sorted([view.role_name(role_oid(role_id)) or "public" for role_id in policy.role_ids])),
            "cmd": policy.command.upper(),
            "qual": view.display().policy(table, policy, of_new_rows=False),
            "with_check": view.display().policy(table, policy, of_new_rows=True),
        }
