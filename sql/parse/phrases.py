"""Short phrases that many statements have."""

from collections.abc import Container, Iterator
from contextlib import contextmanager

from dsdb.sql.errors import NumericOutOfRangeError, SqlSyntaxError
from dsdb.sql.parse.cursor import NO_FUNCTION, SWITCHES, TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.tokenizer import TokenKind
from dsdb.sql.text.characters import ascii_upper, is_digits
from dsdb.sql.text.keywords import RESERVED

NO_ROLE = (NO_FUNCTION | {"ALL", "IN", "TO"}) - {"CURRENT_USER", "SESSION_USER"}
"""The words that stand for no role."""
NO_VALUE = RESERVED - SWITCHES.keys()
"""The words that are no value of an option."""


@contextmanager
def hinting_at(syntax: str) -> Iterator[None]:
    """Add the form of a statement to the syntax errors of a block.  For dsdb's own statements, whose words users may not know."""
    try:
        yield
    except SqlSyntaxError as error:
        error.hint = error.hint or f"Write {syntax}."
        raise


def take_before_name(parser: Parser, word: str) -> bool:
    """Take an optional keyword, unless it is itself the name that would follow it."""
    return parser.is_name((), 1) and parser.take(word)


def take_dotted(parser: Parser) -> tuple[str, ...]:
    """Take a name of any number of parts, such as that of a column with its table."""
    parts = [parser.word(NO_FUNCTION)]
    while parser.take("."):
        parts.append(parser.word())
    return tuple(parts)


class OnlyName(tuple[str, ...]):
    """The name of a table after ONLY, which leaves out its partitions."""

    __slots__ = ()


def take_relation(parser: Parser) -> TableName:
    """Take `ONLY name` or `name [*]`."""
    if parser.take("ONLY"):
        return OnlyName(parser.wrapped(parser.name) if parser.peek() == "(" else parser.name())
    name = parser.name()
    parser.take("*")
    return name


def take_roles(parser: Parser) -> tuple[str, ...]:
    """Take a list of roles, without repetitions."""
    return tuple(dict.fromkeys(parser.listed(lambda: parser.word(NO_ROLE))))


def take_cascade(parser: Parser) -> bool:
    """Take `[CASCADE | RESTRICT]`.  Return whether it is CASCADE."""
    return parser.take_one("CASCADE", "RESTRICT") == "CASCADE"


def take_collation(parser: Parser) -> TableName | None:
    """Take `[COLLATE name]`."""
    return parser.name() if parser.take("COLLATE") else None


def take_as_of(parser: Parser) -> str | None:
    """Take `[AS OF SYSTEM TIME time]`, and return the text of the time."""
    return parser.system_time() if parser.take("AS", "OF", "SYSTEM", "TIME") else None


def is_number(parser: Parser) -> bool:
    """Tell whether a number or its sign comes next."""
    return parser.kind() is TokenKind.NUMBER or parser.peek() in ("+", "-")


def is_string(parser: Parser) -> bool:
    """Tell whether a string literal comes next."""
    return parser.kind() is TokenKind.STRING


def take_signed(parser: Parser) -> int:
    """Take an integer, which may have a sign."""
    return -parser.integer() if parser.take_one("+", "-") == "-" else parser.integer()


def take_number(parser: Parser) -> str:
    """Take a number, which may have a sign, as text."""
    sign = parser.take_one("+", "-").strip("+")
    if parser.kind() is not TokenKind.NUMBER:
        raise parser.error()
    parser.index += 1
    return sign + parser.tokens[parser.index - 1].text


def take_text(parser: Parser, excluded: Container[str] = NO_VALUE) -> str:
    """Take a string, or a word other than some keywords."""
    return parser.string() if is_string(parser) else parser.word(excluded)


def take_value(parser: Parser, excluded: Container[str] = NO_VALUE) -> str:
    """Take the value of an option as text: a number, a string, or a word other than some keywords."""
    return take_number(parser) if is_number(parser) else take_text(parser, excluded)


def take_options(parser: Parser, statement: str, known: Container[str]) -> dict[str, str]:
    """Take `(option [value], …)`, as EXPLAIN and VACUUM have it.  An option without a value is true."""

    def option() -> tuple[str, str]:
        position, name = parser.position(), "analyze" if parser.take("ANALYSE") else parser.word()
        if name not in known:
            raise SqlSyntaxError(f'unrecognized {statement} option "{name}"', position=position)
        return name, "true" if parser.peek() in (",", ")") else take_value(parser)

    return dict(parser.wrapped_list(option))


def switch_of(option: str, value: str) -> bool:
    """Return the value of a Boolean option.  Raises SqlSyntaxError."""
    if ascii_upper(value) not in SWITCHES:
        raise SqlSyntaxError(f"{option} requires a Boolean value")
    return SWITCHES[ascii_upper(value)]


def take_oid(parser: Parser) -> int:
    """Take the number of a large object."""
    if not is_digits(parser.peek()):
        raise parser.error()
    if (oid := parser.integer()) >= 2**32:
        raise NumericOutOfRangeError(f'value "{oid}" is out of range for type oid')
    return oid
