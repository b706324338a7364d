"""SQL text for tables and views, which SHOW prints and a dump stores.

    table ─▶ CREATE TABLE … (columns, constraints) ─▶ CREATE INDEX … for each index that belongs to no constraint

An identity or serial column creates its sequence.  A table gets any other by CREATE SEQUENCE and OWNED BY, as pg_dump writes them.

Invariants:
- The statements make an equal table, in any database.  Ids may differ.
- They leave out the parts that a running schema change has not finished.

Not here: the clauses of constraints and indexes (`dsdb.sql.bind.definitions.deparse.constraint_text`).
"""

from collections.abc import Iterator

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.definitions.deparse.constraint_text import (
    Constraint,
    constraints_of,
    index_text,
    relation_name,
    shown_indexes,
    type_name,
)
from dsdb.sql.bind.definitions.deparse.display import display_for_dumps
from dsdb.sql.bind.definitions.row_ttl import ttl_parameters
from dsdb.sql.bind.definitions.sequences import options_text
from dsdb.sql.catalog.catalog import Catalog, schema_of
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.inheritance import inheritable_checks, inheritable_columns, parents_of
from dsdb.sql.catalog.not_nulls import NotNullConstraint, inherited_count, not_nulls
from dsdb.sql.catalog.options.operator_classes import method_of
from dsdb.sql.catalog.options.storage_parameters import parameter_texts, with_clause
from dsdb.sql.catalog.options.tablespaces import tablespace_of
from dsdb.sql.catalog.sequence_owners import has_default_name, owning_column
from dsdb.sql.ddl.sequences import create_sequence_text
from dsdb.sql.ddl.tables.partition_text import bound_text, partition_key_text
from dsdb.sql.ddl.tables.rules import rule_texts
from dsdb.sql.ddl.tables.triggers import trigger_texts
from dsdb.sql.functions.formats import in_formats
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.types.builtin.numeric import without_nan
from dsdb.sql.types.sql_type import TypeName
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS

with deferrable_imports():
    from dsdb.sql.catalog.options.arrow_decimal import arrow_decimal_parameters

SERIALS = {TypeName.SMALLINT: "smallserial", TypeName.INT: "serial", TypeName.BIGINT: "bigserial"}


def create_table_text(table: TableDescriptor, catalog: Catalog, *, is_first: bool = False) -> str:
    """Return the CREATE statement for an equal table or view, and those for its sequences, indexes, comments and triggers.

    is_first: only what can precede the rows of all tables, for a dump.
    """
    if table.query is not None:
        first = create_view_text(table, catalog)
    else:
        required = not_nulls(table)
        lines = [_column_text(table, column, required.get(column.name), catalog) for column in table.columns if not column.hidden]
        lines += [
            f"CONSTRAINT {quoted_name(found.name)} {found.definition}{found.storage}"
            for found in constraints_of(table, catalog)
            if not (is_first and is_later(found))
        ]
        body = ",\n".join(f"    {line}" for line in lines)
        kind = "UNLOGGED TABLE" if table.is_unlogged else "TABLE"
        parameters = [*table.parameters, *([] if is_first else ttl_parameters(table, catalog))]
        key = "" if table.partition_key is None else f" PARTITION BY {partition_key_text(table, display_for_dumps(catalog, table))}"
        first = (
            f"CREATE {kind} {relation_name(table, catalog)} (\n{body}\n){key}{with_clause(parameters)}{_tablespace_clause(table, catalog)}"
        )
    texts = [first, *index_texts(table, catalog), *target_texts(table, catalog), *storage_texts(table, catalog)]
    if not is_first:
        separate = separate_sequences(table, catalog)
        texts = [*[create_sequence_text(each, catalog) for each, _ in separate], *texts, *[owned_by for _, owned_by in separate]]
        texts += [*attach_texts(table, catalog), *inherit_texts(table, catalog)]
        texts += [*comment_texts(table, catalog), *trigger_texts(table, catalog)]
        texts += [text for rule in table.rules for text in rule_texts(table, rule, catalog)]
    return ";\n".join(texts)


def attach_texts(table: TableDescriptor, catalog: Catalog) -> list[str]:
    """Return the statement that makes a table a partition, if it is one.  It adopts the indexes and constraints that the table has then."""
    with in_formats(DEFAULT_FORMATS):
        return [
            f"ALTER TABLE {relation_name(parent, catalog)} ATTACH PARTITION {relation_name(table, catalog)} {bound_text(table, parent)}"
            for parent in catalog.ancestors(table.table_id)[:1]
        ]


def inherit_texts(table: TableDescriptor, catalog: Catalog) -> Iterator[str]:
    """Yield the statements that give a table its parents.  Unlike INHERITS, they keep the order of its columns."""
    for parent in parents_of(table, catalog):
        columns, checks = inheritable_columns(parent), inheritable_checks(parent)
        parts = [quoted_name(each.name) for each in table.columns if not each.is_local and each.name in columns]
        parts += [f"CONSTRAINT {quoted_name(each.name)}" for each in table.checks if not each.is_local and each.name in checks]
        shared = [each for name, each in not_nulls(table).items() if inherited_count(name, [parent])]
        parts += [f"CONSTRAINT {quoted_name(each.name)}" for each in shared if each.stored.is_local is False and each.column.is_local]
        yield f"ALTER TABLE {relation_name(table, catalog)} INHERIT {relation_name(parent, catalog)} ({', '.join(parts)})"
        for own in [each for each in shared if each.stored.is_local and not each.column.is_local]:
            yield f"ALTER TABLE ONLY {relation_name(table, catalog)} ADD {own.definition}{' NOT VALID' * (not own.is_valid)}"


def partial_index_texts(table: TableDescriptor, catalog: Catalog) -> Iterator[str]:
    """Yield the statements for the indexes of a partitioned table that some partitions lack, and attach those that the others have.

    They must follow ATTACH PARTITION, which would give such an index to every partition.
    """
    partial = msgspec.structs.replace(table, indexes=tuple([index for index in table.indexes if not index.is_valid]))
    names = {index.name for index in partial.indexes}
    yield from index_texts(partial, catalog)
    for each in [each for each in constraints_of(partial, catalog) if each.name in names] if names else ():
        yield f"ALTER TABLE ONLY {relation_name(table, catalog)} ADD CONSTRAINT {quoted_name(each.name)} {each.definition}{each.storage}"
    yield from target_texts(partial, catalog)
    for index in [each for each in partial.indexes if each.is_replica_identity]:
        yield f"ALTER TABLE ONLY {relation_name(table, catalog)} REPLICA IDENTITY USING INDEX {quoted_name(index.name)}"
    for partition in catalog.partitions(table.table_id) if names else ():
        for index in [each for each in (partition.primary, *partition.indexes) if each.parent_index in names]:
            above, own = _index_name(table, index.parent_index, catalog), _index_name(partition, index.name, catalog)
            yield f"ALTER INDEX {above} ATTACH PARTITION {own}"


def _index_name(table: TableDescriptor, name: str, catalog: Catalog) -> str:
    return relation_name(msgspec.structs.replace(table, name=name), catalog)


def is_later(constraint: Constraint) -> bool:
    """Tell whether a dump adds a constraint after the rows: a foreign key, or one that some rows may violate."""
    return constraint.kind == "FOREIGN KEY" or not constraint.is_valid


def index_texts(table: TableDescriptor, catalog: Catalog) -> list[str]:
    """Return the CREATE INDEX statements of a table."""
    return [create_index_text(table, index, catalog) for index in shown_indexes(table) if not index.is_constraint]


def target_texts(table: TableDescriptor, catalog: Catalog) -> list[str]:
    """Return the ALTER statements for the statistics targets and tablespaces of a table's indexes, also of those that constraints make."""
    texts: list[str] = []
    for index in shown_indexes(table):
        actions = [f"ALTER {at} SET STATISTICS {target}" for at, target in enumerate(index.statistics_targets, start=1) if target >= 0]
        actions += [f"SET{clause}"] if (clause := _tablespace_clause(index, catalog)) else []
        if actions:
            texts.append(f"ALTER INDEX {_index_name(table, index.name, catalog)} {', '.join(actions)}")
    return texts


def storage_texts(table: TableDescriptor, catalog: Catalog) -> list[str]:
    """Return the ALTER statement for the settings that CREATE has no clause for, if the table has any.  It needs the indexes."""
    actions: list[str] = []
    for column in table.columns:
        settings = [f"STATISTICS {column.statistics_target}"] if column.statistics_target >= 0 else []
        settings += [f"{word} {name}" for word, name in (("STORAGE", column.storage), ("COMPRESSION", column.compression)) if name]
        settings += [f"({text})" for text in parameter_texts((*column.parameters, *arrow_decimal_parameters(column)))]
        actions += [f"ALTER {quoted_name(column.name)} SET {setting}" for setting in settings if not column.hidden]
    for index in (table.primary, *shown_indexes(table)):
        actions += [f"CLUSTER ON {quoted_name(index.name)}"] if index.is_clustered else []
        actions += [f"REPLICA IDENTITY USING INDEX {quoted_name(index.name)}"] if index.is_replica_identity else []
    if table.replica_identity in ("f", "n"):
        actions.append(f"REPLICA IDENTITY {'FULL' if table.replica_identity == 'f' else 'NOTHING'}")
    texts = [f"ALTER TABLE {relation_name(table, catalog)} {', '.join(actions)}"] if actions else []
    if clause := _tablespace_clause(table.primary, catalog):
        texts.append(f"ALTER INDEX {_index_name(table, table.primary.name, catalog)} SET{clause}")
    return texts


def _tablespace_clause(held: TableDescriptor | IndexDescriptor, catalog: Catalog) -> str:
    found = tablespace_of(held, catalog)
    return "" if found is None else f" TABLESPACE {quoted_name(found.name)}"


def comment_texts(table: TableDescriptor, catalog: Catalog) -> Iterator[str]:
    """Yield the COMMENT statements of a table and its parts."""
    name, schema = relation_name(table, catalog), catalog.schema_by_id(table.schema_id)
    place = "" if schema is None else f"{quoted_name(schema.name)}."
    kind = "TABLE" if table.query is None else "MATERIALIZED VIEW" if table.is_materialized else "VIEW"
    found = [(f"{kind} {name}", table.comment)]
    found += [(f"COLUMN {name}.{quoted_name(column.name)}", column.comment) for column in table.columns]
    for index in (table.primary, *table.indexes):
        is_index = index is not table.primary and not index.is_constraint
        own = quoted_name(index.name)
        found.append((f"INDEX {place}{own}" if is_index else f"CONSTRAINT {own} ON {name}", index.comment))
        found.append((f"INDEX {place}{own}", index.index_comment))
    found += [(f"CONSTRAINT {quoted_name(each.name)} ON {name}", each.comment) for each in table.row_constraints]
    found += [(f"CONSTRAINT {quoted_name(each.name)} ON {name}", each.stored.comment) for each in not_nulls(table).values()]
    yield from (f"COMMENT ON {what} IS {quoted_text(text)}" for what, text in found if text is not None)


def _column_text(table: TableDescriptor, column: ColumnDescriptor, not_null: NotNullConstraint | None, catalog: Catalog) -> str:
    sequence = declared_sequence(table, column, catalog)
    is_serial = sequence is not None and column.identity is not None and column.identity.is_default
    words = [quoted_name(column.name), SERIALS[column.type.name] if is_serial else type_name(column.type, catalog)]
    display = display_for_dumps(catalog, table)
    words[-1] += display.names.collate_clause(column.type) + " ALLOW NAN" * (without_nan(column.type) != column.type)
    if not_null is not None and not_null.is_valid:
        # A load would not generate a name that another table has.
        words.append(
            not_null.clause(is_named=bool(not_null.stored.name or catalog.tables_with_constraint(schema_of(table), not_null.name)))
        )
    default = display.default(column, table)
    if sequence is not None and not is_serial:
        always = column.identity is not None and column.identity.always
        options = options_text(sequence, column.type)
        if not has_default_name(table, column, sequence):
            options = f"SEQUENCE NAME {quoted_name(sequence.name)} {options}".rstrip()
        words.append(f"GENERATED {'ALWAYS' if always else 'BY DEFAULT'} AS IDENTITY{f' ({options})' if options else ''}")
    elif default is not None and not is_serial:
        words.append(f"DEFAULT {default}")
    if column.generated is not None:
        words.append(f"GENERATED ALWAYS AS ({display.expression(column.generated, table)}) {column.generation}")
    return " ".join(words)


# ---- Indexes ----


def create_index_text(table: TableDescriptor, index: IndexDescriptor, catalog: Catalog) -> str:
    """Return the CREATE INDEX statement for an equal index."""
    using = f" USING {method_of(index)}" if index.method or index.is_brin else " USING HASH" if index.buckets else ""
    return index_text(
        table, index, "ONLY " * (not index.is_valid) + relation_name(table, catalog) + using, display_for_dumps(catalog, table)
    )


def create_view_text(view: TableDescriptor, catalog: Catalog) -> str:
    """Return the CREATE statement for an equal view."""
    kind = "MATERIALIZED VIEW" if view.is_materialized else "VIEW"
    columns = ", ".join([quoted_name(column.name) for column in view.columns if not column.hidden])
    ending = "" if view.is_populated else " WITH NO DATA"
    query = display_for_dumps(catalog, view).query(view)
    storage = with_clause(view.parameters) + _tablespace_clause(view, catalog)
    return f"CREATE {kind} {relation_name(view, catalog)} ({columns}){storage} AS {query}{ending}"


def declared_sequence(table: TableDescriptor, column: ColumnDescriptor, catalog: Catalog) -> SequenceDescriptor | None:
    """Return the sequence that a column's definition creates, as an identity or as serial; None if it creates none."""
    sequence = None if column.identity is None else catalog.sequence_by_id(column.identity.sequence_id)
    if column.identity is None or sequence is None or column.nullable or column.type.name not in SERIALS:
        return None
    if owning_column(table, sequence) != column:
        return None
    is_serial = has_default_name(table, column, sequence) and not options_text(sequence, column.type) and not sequence.is_unlogged
    return sequence if is_serial or not column.identity.is_default else None


def separate_sequences(table: TableDescriptor, catalog: Catalog) -> list[tuple[SequenceDescriptor, str]]:
    """Return the sequences that a table's columns own without creating them, each with the statement that says so."""
    found = []
    for sequence in catalog.owned_sequences(table.table_id):
        column = owning_column(table, sequence)
        if column is not None and not column.hidden and declared_sequence(table, column, catalog) != sequence:
            owner = f"{relation_name(table, catalog)}.{quoted_name(column.name)}"
            found.append((sequence, f"ALTER SEQUENCE {relation_name(sequence, catalog)} OWNED BY {owner}"))
    return found
