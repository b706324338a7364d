"""pg_get_indexdef(), pg_get_constraintdef() and the like: definitions as PostgreSQL spells them, which clients parse.

    CREATE UNIQUE INDEX t_a ON public.t USING btree (a)
    FOREIGN KEY (a) REFERENCES p(id) ON DELETE CASCADE

Invariants:
- PostgreSQL accepts them.  So they lack the buckets of hash indexes, and DESC in the keys of constraints.

Not here: the statements that SHOW prints and dumps contain (`dsdb.sql.ddl.tables.text`).
"""

from msgspec.structs import replace

from dsdb.sql.bind.definitions.deparse.constraint_text import check_text, exclusion_text, foreign_key_text, key_constraint_text, timing_text
from dsdb.sql.bind.stored.expression_printer import Style
from dsdb.sql.bind.stored.printer import expression_text, parse_query
from dsdb.sql.catalog.descriptors import CheckDescriptor, ForeignKeyDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import rule_oid, table_rule_oid
from dsdb.sql.ddl.tables.rules import rule_text
from dsdb.sql.pg_catalog.catalog_view import CatalogView, Index, full_name, relation_oid, short_name
from dsdb.sql.pg_catalog.postgres.not_null_rows import not_null_by_oid
from dsdb.sql.pg_catalog.postgres.partition_rows import partition_reference
from dsdb.sql.pg_catalog.postgres.relation_view_rows import index_definition
from dsdb.sql.pg_catalog.postgres.trigger_rows import constraint_definition
from dsdb.sql.pg_catalog.postgres.type_rows import domain_check_definition
from dsdb.sql.pg_catalog.reg_types import relation_id, write_object
from dsdb.sql.pg_catalog.row_cache import cached_display
from dsdb.sql.text.names import quoted_name


def get_indexdef(view: CatalogView, oid: int, part: int = 0, is_pretty: bool = False) -> str | None:
    """Answer pg_get_indexdef()."""
    found = view.index(oid)
    return None if found is None else index_definition(view, found, part, is_pretty)


def get_constraintdef(view: CatalogView, oid: int, is_pretty: bool = False) -> str | None:
    """Answer pg_get_constraintdef()."""
    found = view.row_constraint(oid)
    if found is not None:
        return _row_constraint(view, *found, is_pretty)
    if (reference := partition_reference(view, oid)) is not None:
        return _row_constraint(view, reference.table, reference.key, is_pretty)
    if (not_null := not_null_by_oid(view, oid)) is not None:
        return not_null.definition
    index = view.index(oid)
    if index is None or not index.is_constraint:
        return constraint_definition(view, oid) or domain_check_definition(view, oid, is_pretty=is_pretty)
    return _key_constraint(view, index, is_pretty)


def get_viewdef(view: CatalogView, relation: int | str, pretty: bool | int = False) -> str | None:
    """Answer pg_get_viewdef()."""
    found = view.relation(relation_id(view, relation) if isinstance(relation, str) else relation)
    if not isinstance(found, TableDescriptor) or found.query is None:
        return None
    return f"{view.display(is_pretty=pretty is not False).query(found)};"


def get_ruledef(view: CatalogView, oid: int, is_pretty: bool = False) -> str | None:
    """Answer pg_get_ruledef()."""
    relation = next((table for table in view.tables() if table.query is not None and rule_oid(table) == oid), None)
    if relation is None:
        found = [(table, rule) for table in view.tables() for rule in table.rules if table_rule_oid(table, rule) == oid]
        return f"{rule_text(*found[0], view.display(is_pretty=is_pretty))};" if found else None
    name = write_object(view, "regclass", relation_oid(relation))
    if not is_pretty:
        name = f"{quoted_name(view.schema_name(relation))}.{quoted_name(relation.name)}"
    return f'CREATE RULE "_RETURN" AS\n    ON SELECT TO {name} DO INSTEAD {get_viewdef(view, relation_oid(relation), is_pretty)}'


def get_serial_sequence(view: CatalogView, table: str, column: str) -> str | None:
    """Return the name of the sequence that belongs to a column."""
    relation = view.relation(relation_id(view, table))
    if not isinstance(relation, TableDescriptor):
        relation = view.names.table(view.parts_of(table))  # which says what else it is
    found = view.names.serial_sequence(relation, column)
    return None if found is None else full_name(view, found)


def pretty_expressions(text: str) -> str:
    """Return expressions of the catalogue, such as the keys of an index, with few parentheses."""
    if text == "DEFAULT" or text.startswith("FOR VALUES "):
        return text
    return ", ".join([expression_text(each, Style.PRETTY) for each in parse_query(f"SELECT {text}").expressions])


def _key_constraint(view: CatalogView, found: Index, is_pretty: bool = False) -> str:
    """Return the definition of a PRIMARY KEY, UNIQUE or EXCLUDE constraint."""
    if found.index.exclusion and not found.index.has_period:
        return exclusion_text(found.table, found.index, view.display(is_pretty=is_pretty)) + timing_text(found.index)
    index = replace(found.index, columns=tuple([replace(part, descending=False) for part in found.index.columns]), other_nulls=())
    return key_constraint_text(found.table, index, view.display(), is_primary=found.is_primary or index.is_key) + timing_text(index)


def _row_constraint(view: CatalogView, table: TableDescriptor, found: CheckDescriptor | ForeignKeyDescriptor, is_pretty: bool) -> str:
    """Return the definition of a CHECK constraint or a foreign key."""
    ending = "" if found.is_valid or not found.is_enforced else " NOT VALID"
    if isinstance(found, CheckDescriptor):
        return check_text(table, found, cached_display(view, is_pretty=is_pretty)) + ending
    parent = table if found.parent_id == table.table_id else view.catalog.table_by_id(found.parent_id)
    assert parent is not None, "a parent table cannot be dropped alone"
    return foreign_key_text(table, found, parent, short_name(view, parent)) + ending
