"""Parses CREATE CAST (source AS target) WITH FUNCTION f[(…)] | WITH INOUT | WITHOUT FUNCTION [AS ASSIGNMENT | IMPLICIT]."""

from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.object_names import ObjectName, take_object_name
from dsdb.sql.parse.schema.objects import Definition
from dsdb.sql.types.sql_type import CastContext


class CreateCastStatement(Definition, frozen=True, kw_only=True):
    """CREATE CAST.  is_binary: WITHOUT FUNCTION."""

    name: ObjectName
    function: ObjectName | None
    is_binary: bool
    context: CastContext

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "CREATE CAST"


def parse_create_cast(parser: Parser) -> CreateCastStatement:
    """Parse CREATE CAST."""
    name, function = take_object_name(parser, "CAST"), None
    if is_binary := parser.expect_one("WITH", "WITHOUT") == "WITHOUT":
        parser.expect("FUNCTION")
    elif parser.expect_one("FUNCTION", "INOUT") == "FUNCTION":
        function = take_object_name(parser, "FUNCTION")
    context = CastContext[parser.expect_one("ASSIGNMENT", "IMPLICIT")] if parser.take("AS") else CastContext.EXPLICIT
    return CreateCastStatement(name=name, function=function, is_binary=is_binary, context=context)
