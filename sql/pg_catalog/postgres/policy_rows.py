"""Rows of pg_policy and pg_policies."""

from collections.abc import Iterator

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.object_ids import object_oid, policy_oid, role_oid
from dsdb.sql.catalog.policies import ALL, DELETE, INSERT, SELECT, UPDATE, PolicyDescriptor
from dsdb.sql.pg_catalog.postgres.relation_rows import Rows
from dsdb.sql.pg_catalog.postgres.shown import Shown

_COMMANDS = {ALL: "*", SELECT: "r", INSERT: "a", UPDATE: "w", DELETE: "d"}


def _policies(shown: Shown) -> Iterator[tuple[TableDescriptor, PolicyDescriptor]]:
    for table in shown.tables():
        yield from ((table, policy) for policy in table.policies)


def policy_rows(shown: Shown) -> Rows:
    """Yield pg_policy."""
    for table, policy in _policies(shown):
        yield {
            "oid": policy_oid(table, policy),
            "polname": policy.name,
            "polrelid": object_oid(table.table_id),
            "polcmd": _COMMANDS[policy.command],
            "polpermissive": policy.is_permissive,
            "polroles": tuple(sorted(map(role_oid, policy.role_ids))),
            "polqual": shown.display().policy(table, policy, of_new_rows=False),
            "polwithcheck": shown.display().policy(table, policy, of_new_rows=True),
        }


def listed_policy_rows(shown: Shown) -> Rows:
    """Yield pg_policies."""
    for table, policy in _policies(shown):
        yield {
            "schemaname": shown.schema_name(table),
            "tablename": table.name,
            "policyname": policy.name,
            "permissive": "PERMISSIVE" if policy.is_permissive else "RESTRICTIVE",
            "roles": tuple(sorted([shown.role_name(role_oid(role_id)) or "public" for role_id in policy.role_ids])),
            "cmd": policy.command.upper(),
            "qual": shown.display().policy(table, policy, of_new_rows=False),
            "with_check": shown.display().policy(table, policy, of_new_rows=True),
        }
