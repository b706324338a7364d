"""Parses the statements that run SQL, use cursors or report messages, and the conditions of handlers.

Each function begins after the statement's first word, and ends before its `;`.
"""

import re
from typing import TypedDict

from dsdb.sql.condition_names import codes_of, is_sqlstate
from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.plpgsql.declarations import parse_scroll
from dsdb.sql.parse.plpgsql.syntax import (
    OTHERS,
    Argument,
    Assert,
    Call,
    Close,
    Command,
    Diagnostics,
    Dynamic,
    EndTransaction,
    Fetch,
    Into,
    Name,
    Open,
    Perform,
    Raise,
    Sql,
)
from dsdb.sql.parse.plpgsql.tokens import Kind, Reader
from dsdb.sql.parse.session.cursors import EVERYTHING, Way

_SINGLE = {"next": (Way.FORWARD, 1), "prior": (Way.FORWARD, -1), "first": (Way.ABSOLUTE, 1), "last": (Way.ABSOLUTE, -1)}
_LEVELS = ("exception", "warning", "notice", "info", "log", "debug")
_OPTIONS = ("errcode", "message", "detail", "hint", "column", "constraint", "datatype", "table", "schema")
_CURRENT_ITEMS = frozenset({"row_count", "pg_context", "pg_routine_oid"})
_STACKED_ITEMS = frozenset(
    {"pg_context", "returned_sqlstate", "message_text", "pg_exception_detail", "pg_exception_hint", "pg_exception_context"}
    | {"column_name", "constraint_name", "pg_datatype_name", "table_name", "schema_name"}
)


class Place(TypedDict):
    """Where a statement begins."""

    line: int
    offset: int


def parse_command(reader: Reader, place: Place) -> Command:
    """Parse a statement in SQL from its first word on, and take its INTO out."""
    tokens, start, previous = reader.tokens, place["offset"], ""
    into, gap, depth, atomic_depth = None, (start, start), 0, 0
    has_body = reader.peek().key == "create" and bool({reader.peek(1).key, reader.peek(3).key} & {"function", "procedure"})
    while (token := reader.peek()).key != ";" or depth or atomic_depth:
        reader.next()
        depth = max(depth + (token.key == "(") - (token.key == ")"), 0)
        if has_body and not depth:
            atomic_depth = max(atomic_depth + (token.key in ("begin", "case")) - (token.key == "end"), 0)
        if token.key == "into" and previous not in ("insert", "merge", "import", "as", "."):
            if into is not None:
                reader.at -= 1
                raise reader.error("INTO specified more than once")
            into = _into(reader)
            gap = token.start, tokens[reader.at - 1].end
        previous = token.key
    text = reader.text[start : gap[0]] + " " * (gap[1] - gap[0]) + reader.text[gap[1] : tokens[reader.at - 1].end]
    return Command(query=Sql(text.rstrip(), start), into=into, **place)


def _into(reader: Reader) -> Into:
    is_strict = reader.take("strict")
    return Into(reader.names(), is_strict)


def parse_perform(reader: Reader, place: Place) -> Perform:
    """Parse PERFORM."""
    rest = reader.sql(";", what="SQL statement")
    return Perform(query=Sql(f"SELECT {rest.text}", rest.offset - len("SELECT ")), **place)


def parse_execute(reader: Reader, place: Place) -> Command:
    """Parse `EXECUTE text`, with INTO and USING in any order."""
    text = reader.sql(";", "into", "using")
    into, values = None, tuple[Sql, ...]()
    while True:
        if into is None and reader.take("into"):
            into = _into(reader)
        elif not values and reader.take("using"):
            values = parse_values(reader, ";", "into", "using")
        else:
            return Command(query=Dynamic(text, values), into=into, **place)


def parse_values(reader: Reader, *ends: str) -> tuple[Sql, ...]:
    """Parse expressions with commas between them."""
    values = [reader.sql(*ends, ",")]
    while reader.take(","):
        values.append(reader.sql(*ends, ","))
    return tuple(values)


def parse_query(reader: Reader, end: str) -> Sql | Dynamic:
    """Parse a query, or `EXECUTE text [USING values]`."""
    if not reader.take("execute"):
        return reader.sql(end, what="SQL statement")
    text = reader.sql(end, "using")
    return Dynamic(text, parse_values(reader, end) if reader.take("using") else ())


def parse_arguments(reader: Reader) -> tuple[Argument, ...] | None:
    """Parse `[([name :=] value, …)]`."""
    if not reader.take("("):
        return None
    arguments: list[Argument] = []
    while not reader.take(")"):
        if arguments:
            reader.expect(",")
        name = ""
        if reader.peek(1).key in (":=", "=>"):
            name = reader.value()
            reader.next()
        arguments.append(Argument(name, reader.sql(")", ",")))
    return tuple(arguments)


def parse_call(reader: Reader, place: Place) -> Call:
    """Parse CALL."""
    first = reader.at - 1
    procedure, arguments = reader.name(), parse_arguments(reader)
    if arguments is None:
        raise reader.error()
    return Call(query=reader.sql_from(first), procedure=procedure, arguments=arguments, **place)


def parse_open(reader: Reader, place: Place) -> Open:
    """Parse OPEN."""
    cursor, is_scrollable = reader.name(), parse_scroll(reader)
    if is_scrollable is None and reader.peek().key != "for":
        return Open(cursor=cursor, arguments=parse_arguments(reader), **place)
    reader.expect("for")
    return Open(cursor=cursor, query=parse_query(reader, ";"), is_scrollable=is_scrollable, **place)


def parse_fetch(reader: Reader, place: Place) -> Fetch:
    """Parse FETCH or MOVE."""
    is_move = reader.peek(-1).key == "move"
    way, count, factor = _direction(reader)
    cursor = reader.name()
    if is_move:
        return Fetch(cursor=cursor, way=way, count=count, factor=factor, targets=(), **place)
    reader.expect("into")
    if way is Way.FORWARD and (factor is not None or abs(count) != 1):
        raise FeatureNotSupportedError("FETCH statement cannot return multiple rows", position=place["offset"] + 1)
    return Fetch(cursor=cursor, way=way, count=count, factor=factor, targets=reader.names(), **place)


def _is_at_cursor(reader: Reader) -> bool:
    following = reader.after_name()
    return following is not None and following.key in ("into", ";")


def _direction(reader: Reader) -> tuple[Way, int, Sql | None]:
    way, count, factor = Way.FORWARD, 1, None
    if _is_at_cursor(reader):
        return way, count, factor
    if word := reader.take_any(_SINGLE):
        way, count = _SINGLE[word]
    elif word := reader.take_any(("absolute", "relative")):
        way, factor = Way(word), reader.sql("from", "in")
    else:
        count = -1 if reader.take_any(("forward", "backward")) == "backward" else 1
        if reader.take("all"):
            count *= EVERYTHING
        elif reader.peek().key not in ("from", "in"):
            factor = reader.sql("from", "in")
    if not reader.take_any(("from", "in")):
        raise SqlSyntaxError("expected FROM or IN", position=reader.peek().start + 1)
    return way, count, factor


def parse_close(reader: Reader, place: Place) -> Close:
    """Parse CLOSE."""
    return Close(cursor=reader.name(), **place)


def parse_end_transaction(reader: Reader, place: Place) -> EndTransaction:
    """Parse COMMIT or ROLLBACK."""
    is_commit, is_chained = reader.peek(-1).key == "commit", reader.take("and", "chain")
    if not is_chained:
        reader.take("and", "no", "chain")
    return EndTransaction(is_commit=is_commit, is_chained=is_chained, **place)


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
