"""Statements that give a new database the owners and rights of another one, for SHOW CREATE DATABASE.

Not here: the roles themselves, which belong to the cluster.
"""

from collections.abc import Iterator, Sequence

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.extensions import Extension
from dsdb.sql.catalog.descriptors import DatabaseDescriptor
from dsdb.sql.catalog.roles import ROOT_ID, Grant, Right
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA
from dsdb.sql.ddl.core.objects import CatalogObject
from dsdb.sql.ddl.tables.objects import Table
from dsdb.sql.ddl.tables.policies import grantee_name
from dsdb.sql.text.names import quoted_name


def rights_texts(each: CatalogObject, extension: Extension | None = None) -> Iterator[tuple[str | None, str]]:
    """Yield the statements that give a new object the owner and grants of one, each with the role that it names, None for PUBLIC.

    extension: creates the object.
    """
    catalog = each.place.catalog
    first = each.FIRST_GRANTS
    if extension is not None:
        first = extension.first_grants(each.name, is_routine=each.LISTED_IN == "pg_proc")
    if each.has_own_owner and each.owner_id != ROOT_ID:
        owner = grantee_name(each.owner_id or ROOT_ID, catalog)
        yield owner, f"ALTER {each.sql_name()} OWNER TO {quoted_name(owner or '')}"
    if each.grants != first:
        named = each.sql_name(for_grant=True)
        if first:
            yield None, f"REVOKE ALL ON {named} FROM PUBLIC"
        columns = {column.column_id: column.name for column in each.desc.columns} if isinstance(each, Table) else {}
        yield from grant_texts(named, each.grants, catalog, columns)


def default_rights_texts(catalog: Catalog, database: DatabaseDescriptor) -> Iterator[tuple[str, list[str], str]]:
    """Yield ALTER DEFAULT PRIVILEGES, each with its schema (`public` if it holds for all) and the roles that it names."""
    for each in database.default_grants:
        schema, creator = catalog.schema_by_id(each.schema_id or 0), grantee_name(each.creator_id, catalog) or ""
        if schema is None and each.schema_id:
            continue  # of a schema that was dropped
        name = PUBLIC_SCHEMA if schema is None else schema.name
        place = "" if each.schema_id is None else f" IN SCHEMA {quoted_name(name)}"
        named = f"{each.kind.upper()}S"
        revoked = [(None, f"REVOKE ALL ON {named} FROM PUBLIC")] if not each.grant.rights else []
        for role, text in (*revoked, *grant_texts(named, [each.grant], catalog)):
            yield name, [creator, *filter(None, [role])], f"ALTER DEFAULT PRIVILEGES FOR ROLE {quoted_name(creator)}{place} {text}"


def grant_texts(
    named: str, grants: Sequence[Grant], catalog: Catalog, columns: dict[int, str] | None = None
) -> Iterator[tuple[str | None, str]]:
    """Yield GRANT statements, each with its role, None for PUBLIC.  named: the object with its kind; columns: names by id."""
    for grant in grants:
        if grant.column_id and grant.column_id not in (columns or {}):
            continue  # of a column that was dropped
        role = grantee_name(grant.role_id, catalog)
        column = f" ({quoted_name((columns or {})[grant.column_id])})" if grant.column_id else ""
        for rights, option in ((grant.rights & ~grant.grantable, ""), (grant.grantable, " WITH GRANT OPTION")):
            if rights:
                words = ", ".join([f"{right.name}{column}" for right in Right if right & rights])
                yield role, f"GRANT {words} ON {named} TO {'PUBLIC' if role is None else quoted_name(role)}{option}"
