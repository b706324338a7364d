"""Parses the statements that run a procedure, a block of code or a prepared statement, and DEALLOCATE.

CALL name(arguments)      DO [LANGUAGE name] 'code'      EXECUTE name [(expression, …)]      DEALLOCATE [PREPARE] {name | ALL}
"""

import msgspec

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.cursor import repeated_option
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import take_before_name, take_text
from dsdb.sqlglot_copy import exp


class CallStatement(msgspec.Struct, frozen=True):
    """CALL.  query: a SELECT whose only output is the call."""

    query: exp.Select


class DoStatement(msgspec.Struct, frozen=True):
    """DO."""

    body: str
    language: str


class ExecuteStatement(msgspec.Struct, frozen=True, kw_only=True):
    """EXECUTE.  arguments: unbound expressions."""

    name: str
    arguments: tuple[exp.Expr, ...] = ()


class DeallocateStatement(msgspec.Struct, frozen=True, kw_only=True):
    """DEALLOCATE.  name: None for ALL."""

    name: str | None


def parse_call(parser: Parser) -> CallStatement:
    """Parse CALL."""
    return CallStatement(exp.Select(expressions=[parser.call()]))


def parse_do(parser: Parser) -> DoStatement:
    """Parse DO."""
    found: dict[str, str] = {}
    while parser.peek() or not found:
        position = parser.position()
        option, value = ("language", take_text(parser)) if parser.take("LANGUAGE") else ("body", parser.string())
        if option in found:
            raise repeated_option(position)
        found[option] = value
    if "body" not in found:
        raise SqlSyntaxError("no inline code specified")
    return DoStatement(found["body"], found.get("language", "plpgsql"))


def parse_execute(parser: Parser) -> ExecuteStatement:
    """Parse EXECUTE."""
    return ExecuteStatement(name=parser.word(), arguments=tuple(parser.wrapped_list(parser.scalar)) if parser.peek() == "(" else ())


def parse_deallocate(parser: Parser) -> DeallocateStatement:
    """Parse DEALLOCATE."""
    take_before_name(parser, "PREPARE")
    return DeallocateStatement(name=None if parser.take("ALL") else parser.word())
