"""Parses RAISE, ASSERT, GET DIAGNOSTICS and the conditions of handlers.  Statements begin after their first word."""

import re

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.errors.conditions import codes_of, is_sqlstate
from dsdb.sql.parse.plpgsql.commands import Place, parse_values
from dsdb.sql.parse.plpgsql.syntax import OTHERS, Argument, Assert, Diagnostics, Name, Raise, Sql
from dsdb.sql.parse.plpgsql.tokens import Kind, Reader

_LEVELS = ("exception", "warning", "notice", "info", "log", "debug")
_OPTIONS = ("errcode", "message", "detail", "hint", "column", "constraint", "datatype", "table", "schema")
_CURRENT_ITEMS = frozenset({"row_count", "pg_context"})
_STACKED_ITEMS = frozenset(
    {"pg_context", "returned_sqlstate", "message_text", "pg_exception_detail", "pg_exception_hint", "pg_exception_context"}
    | {"column_name", "constraint_name", "pg_datatype_name", "table_name", "schema_name"}
)


def parse_condition(reader: Reader, *, allows_others: bool) -> tuple[str, tuple[str, ...]]:
    """Parse a condition's name, or `SQLSTATE 'code'`.  Return it with its codes.  Raises SqlSyntaxError, UndefinedObjectError."""
    if not reader.take("sqlstate"):
        name = str(reader.word())
        return name, (OTHERS,) if allows_others and name == OTHERS else codes_of(name)
    if reader.peek().kind is not Kind.STRING:
        raise reader.error()
    invalid = reader.error("invalid SQLSTATE code")
    code = reader.value()
    if not is_sqlstate(code):
        raise invalid
    return code, (code,)


def parse_raise(reader: Reader, place: Place) -> Raise:
    """Parse RAISE."""
    if reader.peek().key == ";":
        return Raise(**place)
    level = reader.take_any(_LEVELS) or "exception"
    condition, code, pieces, values = None, None, tuple[str, ...](), tuple[Sql, ...]()
    if reader.peek().kind is Kind.STRING:
        pieces = _pieces(reader.value())
        values = parse_values(reader, ";", "using") if reader.take(",") else ()
        if len(values) != len(pieces) - 1:
            raise SqlSyntaxError(f"too {'many' if len(values) >= len(pieces) else 'few'} parameters specified for RAISE")
    elif reader.peek().key != "using":
        condition, (code, *_) = parse_condition(reader, allows_others=False)
    options: list[Argument] = []
    while reader.take("," if options else "using"):
        option = reader.take_any(_OPTIONS)
        if option is None:
            raise reader.error("unrecognized RAISE statement option")
        if not reader.take_any(("=", ":=")):
            raise reader.error('syntax error, expected "="')
        options.append(Argument(option, reader.sql(";", ",")))
    return Raise(level=level, condition=condition, code=code, pieces=pieces, values=values, options=tuple(options), **place)


def _pieces(message: str) -> tuple[str, ...]:
    pieces: list[list[str]] = [[]]
    for part in re.findall(r"%%?|[^%]+", message):
        if part == "%":
            pieces.append([])
        else:
            pieces[-1].append("%" if part == "%%" else part)
    return tuple(map("".join, pieces))


def parse_assert(reader: Reader, place: Place) -> Assert:
    """Parse ASSERT."""
    condition = reader.sql(";", ",")
    return Assert(condition=condition, message=reader.sql(";") if reader.take(",") else None, **place)


def parse_diagnostics(reader: Reader, place: Place) -> Diagnostics:
    """Parse GET DIAGNOSTICS."""
    area = reader.take_any(("current", "stacked")) or "current"
    reader.expect("diagnostics")
    items: list[tuple[Name, str]] = []
    while not items or reader.take(","):
        target = reader.name()
        if not reader.take_any(("=", ":=")):
            raise reader.error()
        item = reader.take_any(_CURRENT_ITEMS | _STACKED_ITEMS)
        if item is None:
            raise reader.error("unrecognized GET DIAGNOSTICS item")
        if item not in (_STACKED_ITEMS if area == "stacked" else _CURRENT_ITEMS):
            raise SqlSyntaxError(
                f"diagnostics item {item.upper()} is not allowed in GET {area.upper()} DIAGNOSTICS", position=place["offset"] + 1
            )
        items.append((target, item))
    return Diagnostics(is_stacked=area == "stacked", items=tuple(items), **place)
