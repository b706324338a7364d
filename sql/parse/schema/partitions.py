"""Parses the clauses about partitions.

PARTITION BY RANGE | LIST | HASH (key, …)
FOR VALUES IN (value, …) | FROM (value, …) TO (value, …) | WITH (MODULUS n, REMAINDER n)   |   DEFAULT
"""

import msgspec

from dsdb.sql.errors import DuplicateObjectError, SqlSyntaxError
from dsdb.sql.parse.cursor import NO_NAME
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import take_signed
from dsdb.sql.parse.schema.indexes import IndexKey, take_index_key
from dsdb.sqlglot_copy import exp


class PartitionBy(msgspec.Struct, frozen=True, kw_only=True):
    """PARTITION BY.  strategy: in lower case."""

    strategy: str
    keys: tuple[IndexKey, ...]


class BoundClause(msgspec.Struct, frozen=True, kw_only=True):
    """FOR VALUES, or DEFAULT.  strategy: the one whose form it has; "" for DEFAULT.  MINVALUE and MAXVALUE are columns."""

    strategy: str
    position: int
    values: tuple[exp.Expr, ...] = ()
    """After IN or FROM."""
    upper: tuple[exp.Expr, ...] = ()
    modulus: int = 0
    remainder: int = 0


def take_partition_by(parser: Parser) -> PartitionBy | None:
    """Take `[PARTITION BY …]`."""
    if not parser.take("PARTITION", "BY"):
        return None
    return PartitionBy(strategy=parser.word(NO_NAME).lower(), keys=tuple(parser.wrapped_list(lambda: _key(parser))))


def _key(parser: Parser) -> IndexKey:
    key = take_index_key(parser)
    last, before = parser.words[parser.index - 1], parser.words[parser.index - 2]
    if last in ("ASC", "DESC") or (before == "NULLS" and last in ("FIRST", "LAST")) or key.class_options:
        parser.index -= 1
        raise parser.error()
    return key


def take_bound(parser: Parser) -> BoundClause:
    """Take `FOR VALUES …` or `DEFAULT`."""
    if parser.peek() == "DEFAULT":
        position = parser.position()
        parser.index += 1
        return BoundClause(strategy="", position=position)
    parser.expect("FOR", "VALUES")
    position, form = parser.position(), parser.expect_one("IN", "FROM", "WITH")
    if form == "WITH":
        return _hash_bound(parser, position)
    values = tuple(parser.wrapped_list(parser.scalar))
    if form == "IN":
        return BoundClause(strategy="list", position=position, values=values)
    parser.expect("TO")
    return BoundClause(strategy="range", position=position, values=values, upper=tuple(parser.wrapped_list(parser.scalar)))


def _hash_bound(parser: Parser, position: int) -> BoundClause:
    def option() -> tuple[str, int]:
        name = parser.word()
        if parser.peek() in ("-", "+"):
            raise parser.error()
        return name, take_signed(parser)

    given: dict[str, int] = {}
    for name, number in parser.wrapped_list(option):
        if name not in ("modulus", "remainder"):
            raise SqlSyntaxError(f'unrecognized hash partition bound specification "{name}"', position=position)
        if name in given:
            raise DuplicateObjectError(f"{name} for hash partition provided more than once", position=position)
        given[name] = number
    for name in ("modulus", "remainder"):
        if name not in given:
            raise SqlSyntaxError(f"{name} for hash partition must be specified", position=position)
    return BoundClause(strategy="hash", position=position, modulus=given["modulus"], remainder=given["remainder"])
