"""Comments in the catalogue: pg_description, pg_shdescription, and the functions that look one up."""

from collections.abc import Callable, Iterable, Mapping
from typing import TypeAlias

from dsdb.sql.catalog.code.extensions import EXTENSIONS
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.object_ids import object_oid, role_oid, row_constraint_oids, schema_oid
from dsdb.sql.catalog.options.tablespaces import users_tablespaces
from dsdb.sql.catalog.virtual.pg_catalog import CATALOG_TABLES
from dsdb.sql.pg_catalog.catalog_view import CatalogView, Rows, composites, find_composite, relation_oid
from dsdb.sql.pg_catalog.postgres.not_null_rows import listed_not_nulls, not_null_by_oid
from dsdb.sql.pg_catalog.postgres.relation_rows import PG_CLASS, PG_CONSTRAINT

_Comments: TypeAlias = Mapping[str, Callable[[CatalogView], Iterable[tuple[int, str | None]]]]
"""Oids and comments of objects, by the table that lists them."""
_PUBLIC_COMMENT = "standard public schema"
_BUILT_IN = ("pg_extension", "pg_namespace")
_OF_SHARED_OBJECTS: _Comments = {
    "pg_database": lambda view: [(object_oid(each.database_id), each.comment) for each in view.catalog.databases()],
    "pg_tablespace": lambda view: [(object_oid(each.tablespace_id), each.comment) for each in users_tablespaces(view.catalog)],
    "pg_authid": lambda view: [(role_oid(each.role_id), each.comment) for each in view.catalog.roles()],
}


def _built_in(view: CatalogView) -> dict[str, dict[int, str]]:
    """Return the comments that no user has written, as `CatalogView.comments` has the others."""
    public = {schema_oid(0): _PUBLIC_COMMENT} if view.database.public_comment is None else {}
    extensions = {each.oid: each.comment for each in EXTENSIONS.values() if each.is_built_in}
    return {"pg_extension": extensions, "pg_namespace": public}


def description_rows(view: CatalogView) -> Rows:
    """Yield pg_description: the comments."""

    def row(oid: int, catalog_id: int, part: int, text: str | None) -> Rows:
        if text is not None:
            yield {"objoid": oid, "classoid": catalog_id, "objsubid": part, "description": text}

    for catalog, comments in (*(_built_in(view).items() if view.lists_non_relations else ()), *view.comments.items()):
        for oid, text in comments.items():
            yield from row(oid, CATALOG_TABLES[catalog].table_id, 0, text)
    for table in view.relations():
        oid = relation_oid(table)
        yield from row(oid, PG_CLASS, 0, table.comment)
        if not isinstance(table, TableDescriptor):
            continue
        for number, column in enumerate([column for column in table.columns if not column.hidden], start=1):
            if column.comment is not None:
                yield from row(oid, PG_CLASS, number, column.comment)
        for part, each in row_constraint_oids(table) if table.row_constraints else ():
            yield from row(part, PG_CONSTRAINT, 0, each.comment)
    for not_null in listed_not_nulls(view):
        yield from row(not_null.oid, PG_CONSTRAINT, 0, not_null.comment)
    for composite in composites(view):
        for name, text in composite.comments:
            yield from row(object_oid(composite.type_id), PG_CLASS, composite.names.index(name) + 1, text)
    for found in view.indexes():
        yield from row(found.oid, PG_CLASS, 0, found.comment)
        if found.is_constraint:
            yield from row(found.oid, PG_CONSTRAINT, 0, found.index.comment)


def shared_description_rows(view: CatalogView) -> Rows:
    """Yield pg_shdescription: the comments on databases, tablespaces and roles."""
    for catalog, comments in _OF_SHARED_OBJECTS.items():
        for oid, text in comments(view):
            if text is not None:
                yield {"objoid": oid, "classoid": CATALOG_TABLES[catalog].table_id, "description": text}


def object_comment(view: CatalogView, oid: int, catalog: str | None = None) -> str | None:
    """Return obj_description().  catalog: the table that lists the object; None for any."""
    if catalog is None:
        tables = ("pg_class", "pg_constraint", *_BUILT_IN, *view.comments)
        return next(filter(None, (object_comment(view, oid, each) for each in tables)), None)
    if catalog not in ("pg_class", "pg_constraint"):
        return view.comments.get(catalog, {}).get(oid) or (_built_in(view)[catalog].get(oid) if catalog in _BUILT_IN else None)
    if catalog == "pg_class" and (relation := view.relation(oid)) is not None:
        return relation.comment
    if catalog == "pg_constraint" and (constraint := view.row_constraint(oid)) is not None:
        return constraint[1].comment
    if catalog == "pg_constraint" and (not_null := not_null_by_oid(view, oid)) is not None:
        return not_null.comment
    index = view.index(oid)
    if index is None and catalog == "pg_constraint":
        return view.comments.get(catalog, {}).get(oid)
    if index is not None and catalog == "pg_class":
        return index.comment
    return index.index.comment if index is not None and index.is_constraint and catalog == "pg_constraint" else None


def column_comment(view: CatalogView, oid: int, number: int) -> str | None:
    """Return col_description().  Number 0 stands for the relation."""
    if number == 0:
        return object_comment(view, oid, "pg_class")
    if (composite := find_composite(view, oid)) is not None:
        return dict(composite.comments).get(composite.names[number - 1]) if 0 < number <= len(composite.names) else None
    found = view.relation(oid)
    columns = [column for column in found.columns if not column.hidden] if isinstance(found, TableDescriptor) else []
    return columns[number - 1].comment if 0 < number <= len(columns) else None


def shared_comment(view: CatalogView, oid: int, catalog: str) -> str | None:
    """Return shobj_description()."""
    return dict(_OF_SHARED_OBJECTS[catalog](view)).get(oid) if catalog in _OF_SHARED_OBJECTS else None
