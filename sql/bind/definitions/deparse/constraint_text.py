"""SQL text for the constraints, indexes and column types of tables, which CREATE TABLE … LIKE copies and the catalogue shows.

Invariants:
- The texts leave out the parts that a running schema change has not finished.

Not here: whole statements (`dsdb.sql.ddl.tables.text`).
"""

from collections.abc import Iterator, Mapping

import msgspec

from dsdb.sql.bind.definitions.deparse.display import Display, display_for_dumps
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.named_types import named_type
from dsdb.sql.catalog.code.triggers import TriggerDescriptor
from dsdb.sql.catalog.descriptors import (
    CheckDescriptor,
    ForeignKeyAction,
    ForeignKeyDescriptor,
    IndexColumn,
    IndexDescriptor,
    IndexState,
    SequenceDescriptor,
    TableDescriptor,
)
from dsdb.sql.catalog.not_nulls import not_nulls
from dsdb.sql.catalog.options.operator_classes import class_names, key_types
from dsdb.sql.catalog.options.storage_parameters import parameter_texts, with_clause
from dsdb.sql.catalog.search_path import BUILT_IN_TYPE_NAMES, PUBLIC_SCHEMA, schema_name
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.sql_type import BIT, SqlType, unambiguous_name


class Constraint(msgspec.Struct, frozen=True, kw_only=True):
    """A constraint of a table.  kind: as in PostgreSQL's information_schema; definition: SQL text that follows its name."""

    name: str
    kind: str
    definition: str
    is_valid: bool = True
    storage: str = ""
    """SQL text that follows the definition of a key: its storage parameters, and whether it is deferrable."""


def relation_name(table: TableDescriptor | SequenceDescriptor, catalog: Catalog) -> str:
    """Return the name of a table, view or sequence, with its schema unless that is `public`."""
    schema = schema_name(catalog, table)
    return quoted_name(table.name) if schema == PUBLIC_SCHEMA else f"{quoted_name(schema)}.{quoted_name(table.name)}"


def type_name(type_: SqlType, catalog: Catalog) -> str:
    """Return a type as SQL text.  A user's type has the name of its schema, unless that is `public` and no built-in type has its name."""
    if type_.element is not None and type_.domain is None:
        return f"{type_name(type_.element, catalog)}[]"
    named = named_type(catalog.present_type(type_))
    if named is None:
        # Without quotes, BIT is BIT(1).
        return '"bit"' if type_ == BIT else unambiguous_name(type_)
    schema = catalog.schema_by_id(named.schema_id)
    if schema is None and named.name not in BUILT_IN_TYPE_NAMES:
        return quoted_name(named.name)
    return f"{PUBLIC_SCHEMA if schema is None else quoted_name(schema.name)}.{quoted_name(named.name)}"


def shown_indexes(table: TableDescriptor) -> list[IndexDescriptor]:
    """Return the secondary indexes that statements can use."""
    return [index for index in table.indexes if index.state is IndexState.PUBLIC]


def index_text(table: TableDescriptor, index: IndexDescriptor, place: str, display: Display) -> str:
    """Return the CREATE INDEX statement for an index.  place: the table's name and the method, as SQL."""
    unique = "UNIQUE " if index.refuses_duplicates else ""
    text = f"CREATE {unique}INDEX {quoted_name(index.name)} ON {place} ({keys_text(table, index, display)})"
    if index.stored:
        text += f" INCLUDE ({_names(table, index.stored)})"
    if index.refuses_duplicates and not index.nulls_distinct:
        text += " NULLS NOT DISTINCT"
    text += _with_text(index)
    return text if index.predicate is None else f"{text} WHERE {display.expression(index.predicate, table)}"


def _with_text(index: IndexDescriptor) -> str:
    parameters = [*([f"buckets = {index.buckets}"] if index.buckets else []), *parameter_texts(index.parameters)]
    return f" WITH ({', '.join(parameters)})" if parameters else ""


def keys_text(table: TableDescriptor, index: IndexDescriptor, display: Display) -> str:
    """Return the key of an index as SQL, without its parentheses."""
    return ", ".join(_key_texts(table, index, display))


def _key_texts(table: TableDescriptor, index: IndexDescriptor, display: Display) -> list[str]:
    expressions = {found.column_id: display.key(found.text, table) for found in index.expressions}
    texts = [key_text(table, part, expressions, _key_clauses(table, index, at, display)) for at, part in enumerate(index.columns)]
    for at in index.other_nulls:
        texts[at] += " NULLS LAST" if index.columns[at].descending else " NULLS FIRST"
    return texts


def _key_clauses(table: TableDescriptor, index: IndexDescriptor, at: int, display: Display) -> str:
    """Return the collation and the operator class of a part of an index key as SQL.  The default class is named only for its options."""
    words = [f"COLLATE {quoted_name(index.collations[at])}"] if index.collations and index.collations[at] else []
    if index.class_options and (options := index.class_options[at]):
        words.append(f"{display.operator_class(class_names(table, index)[at])} ({', '.join(parameter_texts(options))})")
    elif index.operator_classes and index.operator_classes[at]:
        words.append(display.operator_class(index.operator_classes[at]))
    return " ".join(words)


def key_text(table: TableDescriptor, part: IndexColumn, expressions: Mapping[int, str], clauses: str = "") -> str:
    """Return a part of an index key as SQL.  expressions: those of the index as SQL, by column id; clauses: as `_key_clauses` gives."""
    found = expressions.get(part.column_id)
    text = quoted_name(table.column_by_id(part.column_id).name) if found is None else found
    text = f"{text} {clauses}" if clauses else text
    return f"{text} DESC" if part.descending else text


def _names(table: TableDescriptor, column_ids: tuple[int, ...]) -> str:
    return ", ".join([quoted_name(table.column_by_id(column_id).name) for column_id in column_ids])


# ---- Constraints ----


def constraints_of(table: TableDescriptor, catalog: Catalog) -> Iterator[Constraint]:
    """Yield the constraints of a table, but NOT NULL only if it is not valid."""
    primary, display = table.primary, display_for_dumps(catalog, table)
    if table.query is None and not any(table.column_by_id(part.column_id).hidden for part in primary.columns):
        # Buckets belong to the definition, because they have an effect.
        hashed, storage = (f" USING HASH{_with_text(primary)}", "") if primary.buckets else ("", _with_text(primary))
        definition = key_constraint_text(table, primary, display, is_primary=True) + hashed
        yield Constraint(name=primary.name, kind="PRIMARY KEY", definition=definition, storage=storage)
    for index in shown_indexes(table):
        if index.is_constraint and index.exclusion and not index.has_period:
            yield Constraint(name=index.name, kind="EXCLUDE", definition=exclusion_text(table, index, display), storage=timing_text(index))
        elif index.is_constraint:
            definition = key_constraint_text(table, index, display, is_primary=index.is_key)
            kind, storage = "PRIMARY KEY" if index.is_key else "UNIQUE", with_clause(index.parameters)
            yield Constraint(name=index.name, kind=kind, definition=definition, storage=storage + timing_text(index))
    for check in table.checks:
        if check.not_null is None:
            definition = check_text(table, check, display)
            yield Constraint(name=check.name, kind="CHECK", definition=definition, is_valid=check.is_valid)
    for found in not_nulls(table).values():
        if not found.is_valid:
            yield Constraint(name=found.name, kind="NOT NULL", definition=found.definition, is_valid=False)
    for key in table.foreign_keys:
        parent = table if key.parent_id == table.table_id else catalog.table_by_id(key.parent_id)
        if parent is not None:
            yield Constraint(
                name=key.name,
                kind="FOREIGN KEY",
                definition=foreign_key_text(table, key, parent, relation_name(parent, catalog)),
                is_valid=key.is_valid,
            )


def check_text(table: TableDescriptor, check: CheckDescriptor, display: Display) -> str:
    """Return the text that follows the name of a CHECK constraint."""
    return f"CHECK ({display.expression(check.expression, table)}){' NO INHERIT' * check.is_no_inherit}" + " NOT ENFORCED" * (
        not check.is_enforced
    )


def key_constraint_text(table: TableDescriptor, index: IndexDescriptor, display: Display, *, is_primary: bool) -> str:
    """Return the text that follows the name of a PRIMARY KEY or UNIQUE constraint, without its storage."""
    kind = "PRIMARY KEY" if is_primary else "UNIQUE" if index.nulls_distinct else "UNIQUE NULLS NOT DISTINCT"
    included = f" INCLUDE ({_names(table, index.stored)})" if index.stored else ""
    return f"{kind} ({keys_text(table, index, display)}{' WITHOUT OVERLAPS' * index.has_period}){included}"


def exclusion_text(table: TableDescriptor, index: IndexDescriptor, display: Display) -> str:
    """Return the text that follows the name of an EXCLUDE constraint, without its timing."""
    elements = []
    for key, symbol, type_ in zip(_key_texts(table, index, display), index.exclusion, key_types(table, index)):
        schemas = display.names.extension_qualifiers(type_.definition.extension)
        elements.append(f"{key} WITH OPERATOR({quoted_name(schemas[0])}.{symbol})" if schemas else f"{key} WITH {symbol}")
    included = f" INCLUDE ({_names(table, index.stored)})" if index.stored else ""
    where = "" if index.predicate is None else f" WHERE ({display.expression(index.predicate, table)})"
    return f"EXCLUDE USING {index.method} ({', '.join(elements)}){included}{_with_text(index)}{where}"


def foreign_key_text(table: TableDescriptor, key: ForeignKeyDescriptor, parent: TableDescriptor, parent_name: str) -> str:
    """Return the text that follows the name of a foreign key.  parent_name: as SQL."""
    text = f"FOREIGN KEY ({_names(table, key.columns)}) REFERENCES {parent_name}({_names(parent, key.parent_columns)})"
    if key.is_full:
        text += " MATCH FULL"
    for event, action in (("UPDATE", key.on_update), ("DELETE", key.on_delete)):
        if action is not ForeignKeyAction.NO_ACTION:
            text += f" ON {event} {action.value}"
    if key.delete_columns:
        text += f" ({_names(table, key.delete_columns)})"
    return text + timing_text(key) + " NOT ENFORCED" * (not key.is_enforced)


def timing_text(constraint: TriggerDescriptor | ForeignKeyDescriptor | IndexDescriptor) -> str:
    """Return the words that make a constraint deferrable, after a blank; "" if it is not."""
    return " DEFERRABLE INITIALLY DEFERRED" if constraint.is_deferred else " DEFERRABLE" if constraint.is_deferrable else ""
