"""Parses the statements that run SQL or use cursors.  Each function begins after the statement's first word, and ends before its `;`."""

from typing import TypedDict

from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.plpgsql.declarations import parse_scroll
from dsdb.sql.parse.plpgsql.syntax import Argument, Call, Close, Command, Dynamic, EndTransaction, Fetch, Into, Open, Perform, Sql
from dsdb.sql.parse.plpgsql.tokens import Reader
from dsdb.sql.parse.session.cursors import EVERYTHING, Way

_SINGLE = {"next": (Way.FORWARD, 1), "prior": (Way.FORWARD, -1), "first": (Way.ABSOLUTE, 1), "last": (Way.ABSOLUTE, -1)}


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
