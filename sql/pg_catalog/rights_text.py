"""Statements that give a new database the owners and rights of another one, for SHOW CREATE DATABASE.

Not here: roles, which belong to the cluster.
"""

from collections.abc import Iterator, Sequence

from dsdb.sql.bind.definitions.showing.display import display_for_dumps
from dsdb.sql.bind.definitions.showing.table_text import relation_name
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, TableDescriptor
from dsdb.sql.catalog.roles import PUBLIC_ID, ROOT_ID, Grant, Right
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA
from dsdb.sql.ddl.objects.catalog_object import CatalogObject
from dsdb.sql.ddl.objects.relations import Table
from dsdb.sql.text.names import quoted_name, quoted_text


def rights_texts(each: CatalogObject) -> Iterator[tuple[str | None, str]]:
    """Yield the statements that give a new object the owner and grants of one, each with the role that it names, None for PUBLIC."""
    catalog = each.place.catalog
    if each.is_owned_alone and each.owner_id != ROOT_ID:
        owner = _role(each.owner_id or ROOT_ID, catalog)
        yield owner, f"ALTER {each.written()} OWNER TO {quoted_name(owner or '')}"
    if each.grants != each.FIRST_GRANTS:
        named = each.written(for_grant=True)
        if each.FIRST_GRANTS:
            yield None, f"REVOKE ALL ON {named} FROM PUBLIC"
        columns = {column.column_id: column.name for column in each.held.columns} if isinstance(each, Table) else {}
        yield from grant_texts(named, each.grants, catalog, columns)


def default_rights_texts(catalog: Catalog, database: DatabaseDescriptor) -> Iterator[tuple[str, list[str], str]]:
    """Yield ALTER DEFAULT PRIVILEGES, each with its schema (`public` if it holds for all) and the roles that it names."""
    for each in database.default_grants:
        schema, creator = catalog.schema_by_id(each.schema_id or 0), _role(each.creator_id, catalog) or ""
        if schema is None and each.schema_id:
            continue  # of a schema that was dropped
        name = PUBLIC_SCHEMA if schema is None else schema.name
        place = "" if each.schema_id is None else f" IN SCHEMA {quoted_name(name)}"
        named = f"{each.kind.upper()}S"
        revoked = [(None, f"REVOKE ALL ON {named} FROM PUBLIC")] if not each.grant.rights else []
        for role, text in (*revoked, *grant_texts(named, [each.grant], catalog)):
            yield name, [creator, *filter(None, [role])], f"ALTER DEFAULT PRIVILEGES FOR ROLE {quoted_name(creator)}{place} {text}"


def policy_texts(table: TableDescriptor, catalog: Catalog) -> Iterator[tuple[str, Sequence[str]]]:
    """Yield the statements that give a table its policies, each with the roles that it names."""
    name = relation_name(table, catalog)
    for policy in table.policies:
        names = [_role(role_id, catalog) for role_id in policy.role_ids]
        roles = ", ".join(["PUBLIC" if name is None else quoted_name(name) for name in names])
        kind = "" if policy.is_permissive else " AS RESTRICTIVE"
        text = f"CREATE POLICY {quoted_name(policy.name)} ON {name}{kind} FOR {policy.command.upper()} TO {roles}"
        for clause in ("USING", "WITH CHECK"):
            shown = display_for_dumps(catalog, table).policy(table, policy, of_new_rows=clause == "WITH CHECK")
            if shown is not None:
                text += f" {clause} ({shown})"
        needed = [name for name in names if name is not None]
        yield text, needed
        if policy.comment is not None:
            yield f"COMMENT ON POLICY {quoted_name(policy.name)} ON {name} IS {quoted_text(policy.comment)}", needed
    if table.audited:
        yield f"ALTER TABLE {name} SET (audit = '{', '.join(table.audited)}')", ()
    if table.has_row_security:
        yield f"ALTER TABLE {name} ENABLE ROW LEVEL SECURITY", ()
    if table.forces_row_security:
        yield f"ALTER TABLE {name} FORCE ROW LEVEL SECURITY", ()


def _role(role_id: int, catalog: Catalog) -> str | None:
    """Return the name of a role; None for PUBLIC."""
    role = catalog.role_by_id(role_id)
    return None if role_id == PUBLIC_ID else str(role_id) if role is None else role.name


def grant_texts(
    named: str, grants: Sequence[Grant], catalog: Catalog, columns: dict[int, str] | None = None
) -> Iterator[tuple[str | None, str]]:
    """Yield GRANT statements, each with its role, None for PUBLIC.  named: the object with its kind; columns: names by id."""
    for grant in grants:
        if grant.column_id and grant.column_id not in (columns or {}):
            continue  # of a column that was dropped
        role = _role(grant.role_id, catalog)
        column = f" ({quoted_name((columns or {})[grant.column_id])})" if grant.column_id else ""
        for rights, option in ((grant.rights & ~grant.grantable, ""), (grant.grantable, " WITH GRANT OPTION")):
            if rights:
                words = ", ".join([f"{right.name}{column}" for right in Right if right & rights])
                yield role, f"GRANT {words} ON {named} TO {'PUBLIC' if role is None else quoted_name(role)}{option}"
