"""Parses CREATE VIEW, CREATE MATERIALIZED VIEW and REFRESH."""

from collections.abc import Sequence
from typing import TypeAlias

import msgspec

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.schema.storage import Persistence, StorageParameter, take_access_method, take_tablespace, take_with, take_with_data
from dsdb.sqlglot_copy import exp


class CreateViewStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE [OR REPLACE] [TEMPORARY | MATERIALIZED] VIEW [IF NOT EXISTS] name [(column, …)] [WITH (…)] AS query [WITH [NO] DATA]."""

    name: TableName
    columns: tuple[str, ...]
    query: exp.Expr
    is_materialized: bool = False
    tablespace: str = ""
    is_temporary: bool = False
    or_replace: bool = False
    if_not_exists: bool = False
    has_data: bool = True
    parameters: tuple[StorageParameter, ...] = ()


class RefreshStatement(msgspec.Struct, frozen=True, kw_only=True):
    """REFRESH MATERIALIZED VIEW [CONCURRENTLY] name [WITH [NO] DATA]."""

    name: TableName
    is_concurrent: bool = False
    has_data: bool = True


ViewStatement: TypeAlias = CreateViewStatement | RefreshStatement


def parse_create_view(parser: Parser, persistence: Persistence, *, or_replace: bool, is_recursive: bool) -> CreateViewStatement:
    """Parse CREATE VIEW.  WITH CHECK OPTION becomes a parameter."""
    if persistence is Persistence.UNLOGGED:
        raise SqlSyntaxError("views cannot be unlogged because they do not have storage")
    name, columns = parser.name(), parser.columns()
    if is_recursive and not columns:
        raise parser.error()
    parameters = take_with(parser)
    parser.expect("AS")
    query = _recursive(name[-1], columns, parser.query()) if is_recursive else parser.query()
    if parser.take("WITH"):
        parameters += (StorageParameter("check_option", parser.take_one("LOCAL", "CASCADED").lower() or "cascaded"),)
        parser.expect("CHECK", "OPTION")
    return CreateViewStatement(
        name=name, columns=columns, query=query, is_temporary=persistence.is_temporary(name), or_replace=or_replace, parameters=parameters
    )


def _recursive(name: str, columns: Sequence[str], query: exp.Expr) -> exp.Expr:
    """Return `WITH RECURSIVE name (columns) AS (query) SELECT columns FROM name`."""
    alias = exp.TableAlias(this=exp.to_identifier(name, quoted=True), columns=[exp.to_identifier(each, quoted=True) for each in columns])
    return exp.Select(
        expressions=[exp.column(each, name, quoted=True) for each in columns],
        from_=exp.From(this=exp.Table(this=alias.this.copy())),
        with_=exp.With(expressions=[exp.CTE(this=query, alias=alias)], recursive=True),
    )


def parse_create_materialized(parser: Parser) -> CreateViewStatement:
    """Parse CREATE MATERIALIZED VIEW."""
    if_not_exists, name, columns = parser.take("IF", "NOT", "EXISTS"), parser.name(), parser.columns()
    take_access_method(parser, "USING")
    parameters = take_with(parser)
    tablespace = take_tablespace(parser)
    parser.expect("AS")
    return CreateViewStatement(
        name=name,
        columns=columns,
        query=parser.query(),
        has_data=take_with_data(parser),
        is_materialized=True,
        tablespace=tablespace,
        is_temporary=Persistence.PERMANENT.is_temporary(name),
        if_not_exists=if_not_exists,
        parameters=parameters,
    )


def parse_refresh(parser: Parser) -> RefreshStatement:
    """Parse REFRESH MATERIALIZED VIEW."""
    return RefreshStatement(is_concurrent=parser.take("CONCURRENTLY"), name=parser.name(), has_data=take_with_data(parser))
