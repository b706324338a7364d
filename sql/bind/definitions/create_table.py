"""Binds CREATE TABLE, with a list of columns or AS a query.

Not here: its columns and constraints (`tables`).
"""

import msgspec
from sqlglot import exp

from dsdb.sql.bind.definitions.like_clause import LikeSource, expand_like
from dsdb.sql.bind.definitions.row_ttl import divide_options
from dsdb.sql.bind.definitions.tables import TableDefinition, check_storable, checked_parts, read_table, table_for_rows
from dsdb.sql.bind.queries.state import refuse_clauses
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.statements.binder import StatementBinder
from dsdb.sql.catalog.options.storage_parameters import OF_TABLES, with_parameters
from dsdb.sql.errors import FeatureNotSupportedError, SqlError, SqlSyntaxError
from dsdb.sql.errors.definitions import INHERITANCE_HINT, PARTITION_HINT
from dsdb.sql.parse.parser import position_of, table_parts
from dsdb.sql.parse.tables.storage_clauses import UNLOGGED, StorageParameter, parameters_of
from dsdb.sql.parse.temporary_words import temporary_of
from dsdb.sql.parse.word_reader import TableName
from dsdb.sql.types.sql_type import TEXT, stored_type


class CreateTable(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE TABLE.  query: after AS; has_data: False for WITH NO DATA; the last fields are for `TableDescriptor`."""

    name: TableName
    definition: TableDefinition
    like: tuple[LikeSource, ...]
    query: WholeQuery | None
    has_data: bool
    if_not_exists: bool
    on_commit: str
    parameters: tuple[str, ...]
    is_unlogged: bool
    ttl_options: tuple[StorageParameter, ...]


class CreateInvalidTable(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE TABLE IF NOT EXISTS with an error in its definition, which counts only if the name is free."""

    name: TableName
    error: SqlError


def bind_create_table(node: exp.Create, binder: StatementBinder) -> CreateTable | CreateInvalidTable:
    """Bind CREATE TABLE.  Raises SqlErrors, FeatureNotSupportedError for other kinds."""
    kind = str(node.args.get("kind"))
    if kind != "TABLE":
        raise FeatureNotSupportedError(f"CREATE {kind} is not supported", position=position_of(node))
    properties = node.args["properties"].expressions if node.args.get("properties") else []
    if any(not isinstance(each, exp.WithDataProperty) for each in properties):
        what = "options of CREATE TABLE (INHERITS, PARTITION BY, ...)"
        is_partitioned = any(isinstance(each, exp.PartitionedByProperty | exp.PartitionedOfProperty) for each in properties)
        hint = PARTITION_HINT if is_partitioned else INHERITANCE_HINT if node.find(exp.InheritsProperty) else None
        raise FeatureNotSupportedError(f"{what} are not supported", hint=hint, position=position_of(node))
    refuse_clauses(node, "this", "kind", "exists", "expression", "properties")
    schema, on_commit, if_not_exists = node.this, temporary_of(node), bool(node.args.get("exists"))
    name = checked_parts(table_parts(schema.this if isinstance(schema, exp.Schema) else schema), binder, is_temporary=on_commit is not None)
    query = None if node.expression is None or isinstance(node.expression, exp.Schema) else binder.bind_query(node.expression)
    if query is None and not isinstance(schema, exp.Schema):
        raise SqlSyntaxError("CREATE TABLE takes a list of columns", position=position_of(node))
    try:
        elements, like = expand_like(schema.expressions if query is None else (), binder)
        ttl_options, parameters = divide_options(parameters_of(node))
        return CreateTable(
            name=name,
            definition=read_table(name[-1], elements, binder) if query is None else _table_of_query(name[-1], schema, query, binder),
            like=tuple(like),
            query=query,
            has_data=not any(each.args.get("no") for each in properties),
            if_not_exists=if_not_exists,
            on_commit=on_commit or "",
            parameters=with_parameters((), parameters, OF_TABLES),
            is_unlogged=node.meta.get(UNLOGGED, False),
            ttl_options=ttl_options,
        )
    except SqlError as error:
        if query is not None or not if_not_exists:
            raise
        return CreateInvalidTable(name=name, error=error)


def _table_of_query(name: str, schema: exp.Expr, query: WholeQuery, binder: StatementBinder) -> TableDefinition:
    names = [part.name for part in schema.expressions] if isinstance(schema, exp.Schema) else []
    if len(names) > len(query.columns):
        raise SqlSyntaxError("too many column names were specified", position=position_of(schema))
    names += [column.name for column in query.columns[len(names) :]]
    for each, column in zip(names, query.columns):
        check_storable(each, stored_type(column.type))
    types = [TEXT if column.type.is_unknown else stored_type(column.type) for column in query.columns]
    return table_for_rows(name, [(each, query.domains.get(at, types[at])) for at, each in enumerate(names)], binder)
