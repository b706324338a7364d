"""Parses CREATE VIEW, CREATE MATERIALIZED VIEW and REFRESH."""

from collections.abc import Callable
from typing import TypeAlias

import msgspec
from sqlglot import exp
from sqlglot.tokenizer_core import Token

from dsdb.sql.parse.tables.storage_clauses import StorageParameter, parse_parameters, take_table_clauses
from dsdb.sql.parse.word_reader import TableName, Words, keywords

Parse: TypeAlias = Callable[[list[Token]], exp.Expr]
"""Parses the tokens of a statement."""


class CreateViewStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE [OR REPLACE] [TEMPORARY | MATERIALIZED] VIEW [IF NOT EXISTS] name [(column, …)] [WITH (…)] AS query [WITH [NO] DATA]."""

    name: TableName
    columns: tuple[str, ...]
    query: exp.Expr
    is_materialized: bool = False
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


def parse_view(words: Words, verb: str, parse: Parse) -> ViewStatement | None:
    """Parse a statement of this module; None if the statement is another one.  Raises SqlSyntaxError, FeatureNotSupportedError."""
    if verb == "REFRESH":
        return _parse_refresh(words)
    if verb != "CREATE":
        return None
    begin = words.index
    or_replace = words.take("OR", "REPLACE")
    is_temporary = words.peek() in ("TEMP", "TEMPORARY") and words.after(1) in ("VIEW", "RECURSIVE")
    words.index += is_temporary
    is_recursive = words.after(1) == "VIEW" and words.take("RECURSIVE")
    is_materialized = not or_replace and words.take("MATERIALIZED")
    if not words.take("VIEW"):
        words.index = begin
        return None
    if_not_exists = is_materialized and words.take("IF", "NOT", "EXISTS")
    name = words.name()
    columns: list[str] = []
    if is_recursive and words.peek() != "(":
        raise words.error()
    if words.take("("):
        columns.append(words.word())
        while words.take(","):
            columns.append(words.word())
        words.expect(")")
    parameters = take_table_clauses(words) if is_materialized else parse_parameters(words) if words.take("WITH") else ()
    words.expect("AS")
    tokens = words.tokens[words.index :]
    has_data, tokens = _take_data(tokens) if is_materialized else (True, tokens)
    if not is_materialized and keywords(tokens[-2:]) == ["CHECK", "OPTION"]:
        parameters, tokens = _take_check_option(parameters, tokens)
    if not tokens:
        raise words.error()
    return CreateViewStatement(
        name=name,
        is_temporary=is_temporary or name[-2:-1] == ("pg_temp",),
        columns=tuple(columns),
        query=_recursive(name[-1], columns, parse(tokens)) if is_recursive else parse(tokens),
        is_materialized=is_materialized,
        or_replace=or_replace,
        if_not_exists=if_not_exists,
        has_data=has_data,
        parameters=parameters,
    )


def _recursive(name: str, columns: list[str], query: exp.Expr) -> exp.Expr:
    """Return `WITH RECURSIVE name (columns) AS (query) SELECT columns FROM name`."""
    alias = exp.TableAlias(this=exp.to_identifier(name, quoted=True), columns=[exp.to_identifier(each, quoted=True) for each in columns])
    return exp.Select(
        expressions=[exp.column(each, name, quoted=True) for each in columns],
        from_=exp.From(this=exp.Table(this=alias.this.copy())),
        with_=exp.With(expressions=[exp.CTE(this=query, alias=alias)], recursive=True),
    )


def _take_check_option(parameters: tuple[StorageParameter, ...], tokens: list[Token]) -> tuple[tuple[StorageParameter, ...], list[Token]]:
    """Turn WITH [LOCAL | CASCADED] CHECK OPTION at the end of a statement into a parameter."""
    before = keywords(tokens[-4:-2])
    if before in (["WITH", "LOCAL"], ["WITH", "CASCADED"]):
        return (*parameters, StorageParameter("check_option", before[1].lower())), tokens[:-4]
    if before[-1:] == ["WITH"]:
        return (*parameters, StorageParameter("check_option", "cascaded")), tokens[:-3]
    return parameters, tokens


def _take_data(tokens: list[Token]) -> tuple[bool, list[Token]]:
    """Remove WITH [NO] DATA from the end of a statement.  Return whether the view is to have its rows, and the other tokens."""
    last = keywords(tokens[-3:])
    if last == ["WITH", "NO", "DATA"]:
        return False, tokens[:-3]
    return True, tokens[:-2] if last[-2:] == ["WITH", "DATA"] else tokens


def _parse_refresh(words: Words) -> RefreshStatement:
    words.expect("MATERIALIZED", "VIEW")
    is_concurrent = words.take("CONCURRENTLY")
    name = words.name()
    has_data = not words.take("WITH", "NO", "DATA")
    if has_data:
        words.take("WITH", "DATA")
    words.end()
    return RefreshStatement(name=name, is_concurrent=is_concurrent, has_data=has_data)
