"""Parses the declarations of a block.

name [CONSTANT] type [COLLATE collation] [NOT NULL] [{DEFAULT | := | =} expression];
name ALIAS FOR other;
name [[NO] SCROLL] CURSOR [(name type, …)] {FOR | IS} query;
"""

from dsdb.sql.errors import NullNotAllowedError, SqlSyntaxError
from dsdb.sql.parse.plpgsql.syntax import Alias, BoundCursor, CopiedType, Declaration, Name, Sql, Variable
from dsdb.sql.parse.plpgsql.tokens import Reader

_AFTER_TYPE = (";", "collate", "not", "=", ":=", "default")


def parse_declarations(reader: Reader) -> tuple[Declaration, ...]:
    """Parse everything up to BEGIN.  Raises SqlSyntaxError, NullNotAllowedError."""
    declarations = []
    while reader.peek().key != "begin":
        if reader.peek().key == "<<":
            raise SqlSyntaxError("block label must be placed before DECLARE, not after", position=reader.peek().start + 1)
        if not reader.take("declare"):
            declarations.append(_declaration(reader))
            reader.expect(";")
    return tuple(declarations)


def parse_scroll(reader: Reader) -> bool | None:
    """Parse `[[NO] SCROLL]`."""
    return False if reader.take("no", "scroll") else reader.take("scroll") or None


def _declaration(reader: Reader) -> Declaration:
    line, name = reader.peek().line, reader.word()
    if reader.take("alias", "for"):
        return Alias(name=name, other=reader.name())
    is_scrollable = parse_scroll(reader)
    if is_scrollable is not None or reader.peek().key == "cursor":
        reader.expect("cursor")
        return _cursor(reader, name, line, is_scrollable)
    is_constant = reader.take("constant")
    type_ = _type(reader, _AFTER_TYPE)
    collation = reader.name() if reader.take("collate") else None
    is_not_null = reader.take("not", "null")
    default = reader.sql(";") if reader.take_any(("=", ":=", "default")) else None
    if is_not_null and default is None:
        raise NullNotAllowedError(f'variable "{name}" must have a default value, since it\'s declared NOT NULL', position=name.offset + 1)
    return Variable(
        name=name, type=type_, line=line, is_constant=is_constant, is_not_null=is_not_null, collation=collation, default=default
    )


def _cursor(reader: Reader, name: Name, line: int, is_scrollable: bool | None) -> BoundCursor:
    arguments: list[Variable] = []
    if reader.take("("):
        while not arguments or reader.take(","):
            arguments.append(Variable(name=reader.word(), type=_type(reader, (")", ",")), line=line))
        reader.expect(")")
    if not reader.take_any(("for", "is")):
        raise reader.error()
    query = reader.sql(";", what="SQL statement")
    return BoundCursor(name=name, line=line, arguments=tuple(arguments), query=query, is_scrollable=is_scrollable)


def _type(reader: Reader, ends: tuple[str, ...]) -> Sql | CopiedType:
    following = reader.after_name()
    if following is None or following.key != "%":
        return reader.sql(*ends, what="data type declaration")
    name = reader.name()
    reader.expect("%")
    word = reader.take_any(("type", "rowtype"))
    if word is None:
        raise reader.error()
    is_array = reader.take("array")
    while reader.take("["):
        if reader.text[reader.peek().start :][:1] in tuple("0123456789"):
            reader.next()
        reader.expect("]")
        is_array = True
    return CopiedType(name, is_row=word == "rowtype", is_array=is_array)
