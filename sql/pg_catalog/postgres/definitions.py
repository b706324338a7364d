"""The definitions of indexes and constraints as PostgreSQL spells them, which clients parse.

    CREATE UNIQUE INDEX t_a ON public.t USING btree (a)
    FOREIGN KEY (a) REFERENCES p(id) ON DELETE CASCADE

Invariants:
- PostgreSQL accepts them.  So they lack the buckets of hash indexes, and DESC in the keys of constraints.

Not here: the statements that SHOW prints and dumps contain (`execute.objects`).
"""

from msgspec.structs import replace

from dsdb.sql.bind.definitions.showing.table_text import (
    check_text,
    exclusion_text,
    foreign_key_text,
    index_text,
    key_constraint_text,
    key_text,
)
from dsdb.sql.bind.definitions.showing.trigger_text import timing_text
from dsdb.sql.bind.stored.expression_printer import Style
from dsdb.sql.bind.stored.printer import expression_text, parse_query
from dsdb.sql.catalog.descriptors import CheckDescriptor, ForeignKeyDescriptor, TableDescriptor
from dsdb.sql.catalog.options.operator_classes import shown_method
from dsdb.sql.pg_catalog.postgres.shown import Index, Relation, Shown
from dsdb.sql.text.names import quoted_name


def full_name(shown: Shown, relation: Relation) -> str:
    """Return the name of a relation with its schema, as SQL."""
    return f"{quoted_name(shown.schema_name(relation))}.{quoted_name(relation.name)}"


def short_name(shown: Shown, relation: Relation) -> str:
    """Return the name of a relation as SQL, with its schema only if search_path lacks that."""
    return quoted_name(relation.name) if shown.is_visible(relation) else full_name(shown, relation)


def index_definition(shown: Shown, found: Index, part: int, is_pretty: bool) -> str:
    """Return the statement that would create an index, or one part of its key if `part` is not 0."""
    index, table, display = found.index, found.table, shown.display(is_pretty=is_pretty)
    if part:
        keys = [*index.columns][part - 1 : part]
        expressions = {each.column_id: display.key(each.text, table) for each in index.expressions}
        return key_text(table, keys[0], expressions).removesuffix(" DESC") if keys else ""
    name = "ONLY " * (table.partition_key is not None) + (short_name if is_pretty else full_name)(shown, table)
    return index_text(table, replace(index, buckets=0), f"{name} USING {shown_method(table, index)}", display)


def pretty_expressions(text: str) -> str:
    """Return expressions of the catalogue, such as the keys of an index, with few parentheses."""
    if text == "DEFAULT" or text.startswith("FOR VALUES "):
        return text
    return ", ".join([expression_text(each, Style.PRETTY) for each in parse_query(f"SELECT {text}").expressions])


def key_constraint(shown: Shown, found: Index, is_pretty: bool = False) -> str:
    """Return the definition of a PRIMARY KEY, UNIQUE or EXCLUDE constraint."""
    if found.index.exclusion:
        return exclusion_text(found.table, found.index, shown.display(is_pretty=is_pretty)) + timing_text(found.index)
    index = replace(found.index, columns=tuple([replace(part, descending=False) for part in found.index.columns]), other_nulls=())
    return key_constraint_text(found.table, index, shown.display(), is_primary=found.is_primary or index.is_key) + timing_text(index)


def row_constraint(shown: Shown, table: TableDescriptor, found: CheckDescriptor | ForeignKeyDescriptor, is_pretty: bool) -> str:
    """Return the definition of a CHECK constraint or a foreign key."""
    ending = "" if found.is_valid else " NOT VALID"
    if isinstance(found, CheckDescriptor):
        return check_text(table, found, shown.display(is_pretty=is_pretty)) + ending
    parent = table if found.parent_id == table.table_id else shown.catalog.table_by_id(found.parent_id)
    assert parent is not None, "a parent table cannot be dropped alone"
    return foreign_key_text(table, found, parent, short_name(shown, parent)) + ending
