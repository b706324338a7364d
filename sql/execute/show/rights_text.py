"""Statements that give a new database the owners and rights of another one, for SHOW CREATE DATABASE.

Not here: roles, which belong to the cluster.
"""

from collections.abc import Iterator, Sequence
from typing import TypeAlias

from dsdb.sql.bind.definitions.view_text import relation_name
from dsdb.sql.bind.stored.showing import display_for_dumps
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.roles import PUBLIC_ID, ROOT_ID, Grant, Right
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, schema_name
from dsdb.sql.names import quoted_name, quoted_text

_DEFAULT = DatabaseDescriptor(database_id=0, name="")


RightsText: TypeAlias = tuple[str, TableDescriptor | SequenceDescriptor | None, str | None, str]
"""Schema, relation (None for the schema itself and its types), the role that is named (None for PUBLIC), and the text of a statement."""


def rights_texts(catalog: Catalog, database: DatabaseDescriptor) -> Iterator[RightsText]:
    """Yield the statements for all objects of a database, but not for the database itself."""
    if database.public_grants != _DEFAULT.public_grants:
        yield PUBLIC_SCHEMA, None, None, "REVOKE ALL ON SCHEMA public FROM PUBLIC"
        yield from ((PUBLIC_SCHEMA, None, role, text) for role, text in grant_texts("SCHEMA public", database.public_grants, catalog))
    for schema in catalog.schemas(database.database_id):
        named = f"SCHEMA {quoted_name(schema.name)}"
        if schema.owner_id != ROOT_ID:
            yield schema.name, None, _role(schema.owner_id, catalog), owner_text(named, schema.owner_id, catalog)
        yield from ((schema.name, None, role, text) for role, text in grant_texts(named, schema.grants, catalog))
    for labels in database.types:
        if (owner_id := database.owner_of_type(labels.type_id)) is not None and owner_id != ROOT_ID:
            home = catalog.schema_by_id(labels.schema_id)
            place = PUBLIC_SCHEMA if home is None else home.name
            yield place, None, _role(owner_id, catalog), owner_text(f"TYPE {quoted_name(place)}.{labels}", owner_id, catalog)
    for held in catalog.relations(database.database_id):
        place, name = schema_name(catalog, held), relation_name(held, catalog)
        is_own = isinstance(held, SequenceDescriptor) and held.owner_table_id is not None
        if held.owner_id != ROOT_ID and not is_own:
            yield place, held, _role(held.owner_id, catalog), owner_text(f"{_kind(held)} {name}", held.owner_id, catalog)
        columns = {column.column_id: column.name for column in held.columns} if isinstance(held, TableDescriptor) else {}
        named = f"{'TABLE' if isinstance(held, TableDescriptor) else 'SEQUENCE'} {name}"
        yield from ((place, held, role, text) for role, text in grant_texts(named, held.grants, catalog, columns))


def default_rights_texts(catalog: Catalog, database: DatabaseDescriptor) -> Iterator[tuple[str, list[str], str]]:
    """Yield ALTER DEFAULT PRIVILEGES, each with its schema (`public` if it holds for all) and the roles that it names."""
    for each in database.default_grants:
        schema, creator = catalog.schema_by_id(each.schema_id or 0), _role(each.creator_id, catalog) or ""
        if schema is None and each.schema_id:
            continue  # of a schema that was dropped
        name = PUBLIC_SCHEMA if schema is None else schema.name
        place = "" if each.schema_id is None else f" IN SCHEMA {quoted_name(name)}"
        for role, text in grant_texts(f"{each.kind.upper()}S", [each.grant], catalog):
            yield name, [creator, *filter(None, [role])], f"ALTER DEFAULT PRIVILEGES FOR ROLE {quoted_name(creator)}{place} {text}"


def owner_text(named: str, owner_id: int, catalog: Catalog) -> str:
    """Return the statement that gives an object its owner."""
    return f"ALTER {named} OWNER TO {quoted_name(_role(owner_id, catalog) or '')}"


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


def _kind(held: TableDescriptor | SequenceDescriptor) -> str:
    if isinstance(held, SequenceDescriptor):
        return "SEQUENCE"
    return "TABLE" if held.query is None else "MATERIALIZED VIEW" if held.is_materialized else "VIEW"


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
