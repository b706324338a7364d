"""Binds the tables that a publication names, with their column lists and row filters.

Invariants:
- A row filter is immutable and uses only built-in functions and types, so a stream can compute it for any past row.
"""

from collections.abc import Mapping

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.expressions import stored_expression
from dsdb.sql.bind.definitions.used_columns import columns_in, with_renamed_columns
from dsdb.sql.catalog.code.publications import COMMANDS, ListedTable, PublicationDescriptor
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.stored.texts import Use, ids_in
from dsdb.sql.errors import (
    DuplicateObjectError,
    FeatureNotSupportedError,
    InvalidColumnReferenceError,
    InvalidObjectDefinitionError,
    InvalidParameterError,
    SqlSyntaxError,
    UndefinedColumnError,
)
from dsdb.sql.parse.phrases import switch_of
from dsdb.sql.parse.schema.publications import TableItem
from dsdb.sql.parse.trees import ParseTree

FILTER_USE = Use.INDEX_PREDICATE
"""Row filters are bound like index predicates, because both must be immutable."""


def with_options(publication: PublicationDescriptor, options: Mapping[str, str]) -> PublicationDescriptor:
    """Return a publication with the options of a statement.  Raises SqlSyntaxError, InvalidParameterError."""
    for name, value in options.items():
        if name == "publish":
            words = [word.strip().lower() for word in value.split(",")] if value.strip() else []
            if unknown := [word for word in words if word not in COMMANDS]:
                raise SqlSyntaxError(f'unrecognized value for publication option "publish": "{unknown[0]}"')
            publication = msgspec.structs.replace(publication, commands=tuple([command for command in COMMANDS if command in words]))
        elif name == "publish_via_partition_root":
            publication = msgspec.structs.replace(publication, is_via_root=switch_of(name, value))
        elif name == "truncate_as_delete":
            publication = msgspec.structs.replace(publication, deletes_truncated=switch_of(name, value))
        elif name == "publish_generated_columns":
            if value.lower() != "none":
                raise FeatureNotSupportedError(f"{name} = {value} is not supported", hint="Let the subscriber compute these columns.")
        elif name == "origin":
            if value.lower() not in ("any", "none"):
                raise InvalidParameterError(f'unrecognized origin value: "{value}"', hint="Write any or none.")
            publication = msgspec.structs.replace(publication, is_local_only=value.lower() == "none")
        else:
            raise SqlSyntaxError(f'unrecognized publication parameter: "{name}"')
    return publication


def listed_table(item: TableItem, table: TableDescriptor, binder: StatementBinder) -> ListedTable:
    """Return the stored form of a table in CREATE or ALTER PUBLICATION.  Raises SqlErrors."""
    for at, name in enumerate(item.columns):
        if name in item.columns[:at]:
            raise DuplicateObjectError(f'duplicate column "{name}" in publication column list')
    columns = sorted([_column(name, table).column_id for name in item.columns])
    condition = None if item.condition is None else _stored_filter(item.condition, table, binder)
    names = {*item.columns, *(() if condition is None else columns_in(condition))}
    used = tuple([(each.column_id, each.name) for each in table.columns if each.name in names])
    reference = ViewReference(table_id=table.table_id, schema="", name=table.name, columns=used)
    return ListedTable(reference=reference, columns=tuple(columns), condition=condition)


def _column(name: str, table: TableDescriptor) -> ColumnDescriptor:
    column = table.column(name)
    if column is None or column.hidden:
        raise UndefinedColumnError(f'column "{name}" of relation "{table.name}" does not exist')
    if column.generated is not None:
        raise InvalidColumnReferenceError(f'cannot use generated column "{name}" in publication column list')
    return column


def _stored_filter(condition: ParseTree, table: TableDescriptor, binder: StatementBinder) -> str:
    refusal = FeatureNotSupportedError(
        "invalid publication WHERE expression", detail="It can have only columns, constants, and built-in functions that are immutable."
    )
    try:
        text = stored_expression(condition, FILTER_USE, table, binder)
    except InvalidObjectDefinitionError as error:
        raise refusal from error
    if ids_in(text):
        raise refusal
    return text


def row_filter(listed: ListedTable | None, table: TableDescriptor) -> str | None:
    """Return the stored text of a row filter with the current names of the table's columns; None if there is none."""
    if listed is None or listed.condition is None:
        return None
    return with_renamed_columns(listed.condition, {name: table.column_by_id(number).name for number, name in listed.reference.columns})
