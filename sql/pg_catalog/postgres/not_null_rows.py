"""The NOT NULL constraints of tables and domains in the catalogue.

Sessions as PostgreSQL 15 see only those that are NOT VALID or NO INHERIT, as CHECK constraints, so that pg_dump keeps them.
"""

from collections.abc import Iterator
from typing import NamedTuple

from dsdb.sql.catalog.code.domains import DomainDescriptor
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.not_nulls import NotNullConstraint, direct_parents, inherited_count, is_local, not_nulls
from dsdb.sql.catalog.object_ids import holder_ids_of_not_null, not_null_oid, schema_oid, type_oid
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.ddl.core.objects import Address
from dsdb.sql.pg_catalog.catalog_view import CatalogView, Fields, attribute_numbers, relation_oid
from dsdb.sql.text.names import quoted_name

_COMMON: Fields = {"contype": "n", "confupdtype": " ", "confdeltype": " ", "confmatchtype": " "}


class ListedNotNull(NamedTuple):
    """A constraint with its row of pg_constraint.  subject: its column or domain."""

    oid: int
    subject: Address
    row: Fields
    definition: str
    comment: str | None


def shown_not_nulls(view: CatalogView, table: TableDescriptor) -> list[NotNullConstraint]:
    """Return those of a table that the session sees."""
    return list(not_nulls(table).values()) if view.postgres.names_not_null and not is_virtual(table) else []


def is_shown_as_check(view: CatalogView, column: ColumnDescriptor) -> bool:
    """Tell whether a column has a NOT NULL that the session's version cannot express."""
    if column.not_null is None or column.hidden or not column.is_required or view.postgres.names_not_null:
        return False
    return column.nullable or column.not_null.is_no_inherit


def shown_as_checks(view: CatalogView, table: TableDescriptor) -> list[NotNullConstraint]:
    """Return all such constraints of a table."""
    names = [column.name for column in table.columns if column.not_null and is_shown_as_check(view, column)]
    return [each for name, each in not_nulls(table).items() if name in names] if names else []


def listed_not_nulls(view: CatalogView) -> Iterator[ListedNotNull]:
    """Yield those of the listed tables and domains."""
    if view.postgres.names_not_null:
        for domain in view.members(DomainDescriptor) if view.lists_non_relations else ():
            yield from _of_domain(domain)
    for table in view.tables():
        yield from _of_table(view, table)


def not_null_by_oid(view: CatalogView, oid: int) -> ListedNotNull | None:
    """Find one."""
    for number in holder_ids_of_not_null(oid):
        holder = view.catalog.table_by_id(number) or view.catalog.member(number)
        if isinstance(holder, TableDescriptor | DomainDescriptor) and holder.database_id == view.database_id:
            listed = _of_table(view, holder) if isinstance(holder, TableDescriptor) else _of_domain(holder)
            return next((each for each in listed if each.oid == oid), None)
    return None


def _of_table(view: CatalogView, table: TableDescriptor) -> Iterator[ListedNotNull]:
    if not (shown := shown_not_nulls(view, table) or shown_as_checks(view, table)):
        return
    numbers, parents = attribute_numbers(table), direct_parents(table, view.catalog)
    for found in shown:
        oid = not_null_oid(table.table_id, number := numbers[found.column.column_id])
        row: Fields = {
            "oid": oid,
            "conname": found.name,
            "connamespace": view.schema_oid(table),
            "conrelid": relation_oid(table),
            "conkey": (number,),
            "convalidated": found.is_valid,
            "conislocal": is_local(table, found.column, parents),
            "coninhcount": inherited_count(found.column.name, parents),
            "connoinherit": found.stored.is_no_inherit,
        }
        definition = found.definition
        if not view.postgres.names_not_null:
            condition = f"({quoted_name(found.column.name)} IS NOT NULL)"
            row |= {"contype": "c", "conbin": condition}
            definition = f"CHECK ({condition}){' NO INHERIT' * found.stored.is_no_inherit}"
        column = Address("pg_class", relation_oid(table), number)
        yield ListedNotNull(oid, column, _COMMON | row, definition + " NOT VALID" * (not found.is_valid), found.stored.comment)


def _of_domain(domain: DomainDescriptor) -> Iterator[ListedNotNull]:
    if (found := domain.not_null) is not None:
        oid = not_null_oid(domain.type_id)
        row: Fields = {
            "oid": oid,
            "conname": found.name,
            "connamespace": schema_oid(domain.schema_id),
            "contypid": type_oid(domain.defined_type),
            "convalidated": True,
            "conislocal": True,
        }
        yield ListedNotNull(oid, Address("pg_type", type_oid(domain.defined_type)), _COMMON | row, "NOT NULL", found.comment)
