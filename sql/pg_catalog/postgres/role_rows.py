"""Rows of the tables about roles."""

from collections.abc import Iterator

import msgspec

from dsdb.sql.catalog.object_ids import role_oid
from dsdb.sql.catalog.rights import all_roles
from dsdb.sql.catalog.roles import ROOT, RoleDescriptor
from dsdb.sql.pg_catalog.postgres.relation_rows import Rows
from dsdb.sql.pg_catalog.postgres.setting_rows import setting_texts
from dsdb.sql.pg_catalog.postgres.shown import USER_OID, Shown

_HIDDEN_PASSWORD = "********"


def _roles(shown: Shown) -> Iterator[tuple[int, RoleDescriptor]]:
    """Yield all roles with their oids, and the session's user, who acts as `root` if it is the only role."""
    for role in all_roles(shown.catalog):
        yield role_oid(role.role_id), role
    if shown.catalog.role(shown.user) is None:
        yield USER_OID, msgspec.structs.replace(ROOT, name=shown.user)


def identity_rows(shown: Shown) -> Rows:
    """Yield pg_authid, with the verifiers of passwords.  The binder lets only superusers read it."""
    for oid, role in _roles(shown):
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
            "rolconfig": setting_texts(role.settings),
        }


def role_rows(shown: Shown) -> Rows:
    """Yield pg_roles, which everybody may read."""
    for row in identity_rows(shown):
        yield row | {"rolpassword": _HIDDEN_PASSWORD}


def shadow_rows(shown: Shown) -> Rows:
    """Yield pg_shadow, with the verifiers of passwords.  The binder lets only superusers read it."""
    for oid, role in _roles(shown):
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
                "useconfig": setting_texts(role.settings),
            }


def user_rows(shown: Shown) -> Rows:
    """Yield pg_user, which everybody may read."""
    for row in shadow_rows(shown):
        yield row | {"passwd": _HIDDEN_PASSWORD}


def group_rows(shown: Shown) -> Rows:
    """Yield pg_auth_members."""
    for role in all_roles(shown.catalog):
        for membership in role.member_of:
            yield {
                "roleid": role_oid(membership.role_id),
                "member": role_oid(role.role_id),
                "grantor": role_oid(ROOT.role_id),
                "admin_option": membership.is_admin,
            }


def group_list_rows(shown: Shown) -> Rows:
    """Yield pg_group: the roles that cannot log in, with their members."""
    roles = all_roles(shown.catalog)
    for group in roles:
        if not group.can_login:
            members = [role_oid(role.role_id) for role in roles if any(each.role_id == group.role_id for each in role.member_of)]
            yield {"groname": group.name, "grosysid": role_oid(group.role_id), "grolist": tuple(members)}
