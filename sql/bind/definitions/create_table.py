"""Binds CREATE TABLE, with a list of columns or AS a query.

Not here: its columns and constraints (`tables`).
"""

from collections.abc import Sequence

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import find_table
from dsdb.sql.bind.definitions.like_clause import LikeSource, expand_like
from dsdb.sql.bind.definitions.row_ttl import divide_options
from dsdb.sql.bind.definitions.tables import (
    TableDefinition,
    check_storable,
    checked_parts,
    read_child,
    read_partition,
    read_table,
    table_for_rows,
)
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.catalog.descriptors import ColumnDescriptor
from dsdb.sql.catalog.options.storage_parameters import OF_TABLES, with_parameters
from dsdb.sql.errors import FeatureNotSupportedError, InvalidObjectDefinitionError, SqlError, SqlSyntaxError, WrongObjectTypeError
from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.schema.partitions import PartitionBy
from dsdb.sql.parse.schema.storage import StorageParameter
from dsdb.sql.parse.schema.tables import CreateTableStatement, Like, TableElement
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.types.sql_type import COMPUTED_NUMERIC, TEXT, stored_type


class CreateTable(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE TABLE.  query: after AS; has_data: False for WITH NO DATA; the last fields are for `TableDescriptor`."""

    name: TableName
    definition: TableDefinition
    like: tuple[LikeSource, ...]
    query: WholeQuery | None
    has_data: bool
    if_not_exists: bool
    on_commit: str
    tablespace_id: int
    parameters: tuple[str, ...]
    is_unlogged: bool
    ttl_options: tuple[StorageParameter, ...]
    partition_by: PartitionBy | None = None
    partition: CreateTableStatement | None = None
    """The statement, if it has PARTITION OF.  Its elements are read again for the parent's version that gets the partition."""


class CreateInvalidTable(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE TABLE IF NOT EXISTS with an error in its definition, which counts only if the name is free."""

    name: TableName
    error: SqlError


def bind_create_table(statement: CreateTableStatement, binder: StatementBinder) -> CreateTable | CreateInvalidTable:
    """Bind CREATE TABLE.  Raises SqlErrors."""
    if statement.call is not None:
        raise FeatureNotSupportedError("CREATE TABLE ... AS EXECUTE must be a statement of its own")
    name = checked_parts(statement.name, binder, is_temporary=statement.is_temporary)
    query = None if statement.query is None else binder.bind_stored_rows(statement.query)
    try:
        elements, like = expand_like(statement.elements, binder)
        ttl_options, parameters = divide_options(statement.parameters)
        return CreateTable(
            name=name,
            definition=definition_of(statement, elements, binder) if query is None else _table_of_query(statement, query, binder),
            like=tuple(like),
            query=query,
            has_data=statement.has_data,
            if_not_exists=statement.if_not_exists,
            on_commit=statement.on_commit,
            tablespace_id=_tablespace_id(statement, binder),
            parameters=with_parameters((), parameters, OF_TABLES),
            is_unlogged=statement.is_unlogged,
            ttl_options=ttl_options,
            partition_by=statement.partition_by,
            partition=statement if statement.parent else None,
        )
    except SqlError as error:
        if query is not None or not statement.if_not_exists:
            raise
        return CreateInvalidTable(name=name, error=error)


def _tablespace_id(statement: CreateTableStatement, binder: StatementBinder) -> int:
    if statement.is_temporary and not statement.tablespace:
        return 0
    return binder.tablespace_id(statement.tablespace, binder.names.find_table(statement.parent) if statement.parent else None)


def definition_of(statement: CreateTableStatement, elements: Sequence[TableElement | Like], binder: StatementBinder) -> TableDefinition:
    """Read the columns and constraints of a table without a query.  Raises SqlErrors."""
    name, is_partitioned = statement.name[-1], statement.partition_by is not None
    own = [each for each in elements if not isinstance(each, Like)]
    if statement.inherits:
        if is_partitioned:
            raise InvalidObjectDefinitionError("cannot create partitioned table as inheritance child")
        return read_child(name, own, [find_table(each, binder.catalog, binder.session) for each in statement.inherits], binder)
    if not statement.parent:
        return read_table(name, own, binder, is_partitioned=is_partitioned)
    parent = find_table(statement.parent, binder.catalog, binder.session)
    if parent.query is not None:
        raise WrongObjectTypeError(f'inherited relation "{parent.name}" is not a table or foreign table')
    if parent.partition_key is None:
        raise InvalidObjectDefinitionError(f'"{parent.name}" is not partitioned')
    return read_partition(name, own, parent, binder, is_partitioned=is_partitioned)


def _table_of_query(statement: CreateTableStatement, query: WholeQuery, binder: StatementBinder) -> TableDefinition:
    name, names = statement.name[-1], list(statement.columns)
    if len(names) > len(query.columns):
        raise SqlSyntaxError("too many column names were specified")
    names += [column.name for column in query.columns[len(names) :]]
    for each, column in zip(names, query.columns):
        check_storable(each, stored_type(column.type))
    types = [TEXT if column.type.is_unknown else stored_type(column.exposed_type) for column in query.columns]
    table = table_for_rows(name, list(zip(names, types)), binder)
    return msgspec.structs.replace(table, columns=(*map(_with_arrow_decimal, table.columns, query.columns), table.columns[-1]))


def _with_arrow_decimal(column: ColumnDescriptor, output: ResultColumn) -> ColumnDescriptor:
    """Let a new column of plain NUMERIC reach clients as its expression does."""
    if not column.type.has_plain_decimals:
        return column
    decimal = COMPUTED_NUMERIC if output.type == COMPUTED_NUMERIC else output.arrow_decimal or output.type.fixed_decimal
    return msgspec.structs.replace(column, arrow_decimal=decimal)
