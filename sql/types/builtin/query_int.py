"""QUERY_INT of the extension intarray: a condition on the items of an array, such as `1 & !( 2 | 3 )`.  A value is its printed text."""

import functools
import re

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.types.builtin.ltree import infix_text, postfix_terms
from dsdb.sql.types.sql_type import SqlType, TypeDefinition, TypeName, define_types

_CACHED_MAX = 256


@functools.lru_cache(_CACHED_MAX)
def integer_terms(text: str) -> tuple[int | str, ...]:
    """Parse a query into its numbers and operators, each operator after its operands.  Raises SqlSyntaxError, ProgramLimitError."""
    return postfix_terms(text, " ", _number, _syntax_error)


def _number(token: str) -> int:
    if not re.fullmatch(r"-?(0[0-7]{0,13}|[1-9][0-9]{0,9})", token):
        raise _syntax_error()
    value = int(token, 8 if token.lstrip("-")[0] == "0" else 10)  # PostgreSQL reads 010 as C does
    if not -(1 << 31) <= value < 1 << 31:
        raise _syntax_error()
    return value


def _syntax_error() -> SqlSyntaxError:
    return SqlSyntaxError("syntax error", hint="A query_int has integers, parentheses and the operators &, | and !.")


class _IntegerQuery(TypeDefinition):
    extension = "intarray"
    has_equality = False

    def parse(self, text: str, type_: SqlType) -> str:
        return infix_text(integer_terms(text))


define_types(_IntegerQuery(TypeName.QUERY_INT, "query_int", "query_int 13170 13171 -1 U f i p 0 13172 13173 0 0"))
