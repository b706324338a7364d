"""Parses CREATE of functions and procedures, and ALTER of their options.

    CREATE [OR REPLACE] FUNCTION f(arguments) [RETURNS [SETOF] type | RETURNS TABLE (columns)] options
        { AS 'body' | RETURN expression | BEGIN ATOMIC statement; … END }
    ALTER FUNCTION | PROCEDURE | ROUTINE f[(arguments)] options [RESTRICT]

Not here: DROP, RENAME, OWNER TO and SET SCHEMA (`objects`).
"""

from typing import Any

import msgspec

from dsdb.sql.catalog.code.routines import ArgumentMode
from dsdb.sql.errors import FeatureNotSupportedError, InvalidFunctionDefinitionError, InvalidParameterError, SqlSyntaxError
from dsdb.sql.parse.cursor import NO_FUNCTION, TableName, repeated_option
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.object_names import Argument, ObjectName, SignatureType, take_arguments, take_signature_type
from dsdb.sql.parse.phrases import take_number, take_text
from dsdb.sql.parse.schema.objects import Definition
from dsdb.sql.parse.session.settings import SetStatement, take_setting_clause

_FLAGS: dict[str, tuple[str, object]] = {
    "IMMUTABLE": ("volatility", "i"),
    "STABLE": ("volatility", "s"),
    "VOLATILE": ("volatility", "v"),
    "STRICT": ("is_strict", True),
    "RETURNS NULL ON NULL INPUT": ("is_strict", True),
    "CALLED ON NULL INPUT": ("is_strict", False),
    "LEAKPROOF": ("is_leakproof", True),
    "NOT LEAKPROOF": ("is_leakproof", False),
    **{f"{word}SECURITY DEFINER": ("is_security_definer", True) for word in ("", "EXTERNAL ")},
    **{f"{word}SECURITY INVOKER": ("is_security_definer", False) for word in ("", "EXTERNAL ")},
}
"""The field of the descriptor that some words set, and its value."""
_OF_PROCEDURES = frozenset({"is_security_definer", "language", "body"})
_REFUSED = {
    "WINDOW": "Use a built-in window function.",
    "TRANSFORM": "Convert the values in the body.",
    "SUPPORT": "Leave it out: it only informs PostgreSQL's planner.",
}


class RoutineOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options of a statement.  fields: new values of fields of the descriptor; settings: its SET and RESET clauses."""

    fields: dict[str, Any]
    settings: tuple[SetStatement, ...]

    def check_for_procedure(self) -> None:
        """Check that a procedure can have all of them.  Raises InvalidFunctionDefinitionError."""
        if not _OF_PROCEDURES.issuperset(self.fields):
            raise InvalidFunctionDefinitionError("invalid attribute in procedure definition")


class CreateRoutineStatement(Definition, frozen=True, kw_only=True):
    """CREATE FUNCTION or PROCEDURE.

    arguments: also the columns of RETURNS TABLE; standard_body: the statements of BEGIN ATOMIC, or that of RETURN.
    """

    name: TableName
    is_procedure: bool
    or_replace: bool
    arguments: tuple[Argument, ...]
    result: SignatureType | None
    returns_set: bool
    options: RoutineOptions
    standard_body: tuple[str, ...] | None
    is_return_body: bool

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "CREATE PROCEDURE" if self.is_procedure else "CREATE FUNCTION"


class AlterRoutineStatement(Definition, frozen=True, kw_only=True):
    """ALTER of a routine's options."""

    name: ObjectName
    options: RoutineOptions

    @property
    def tag(self) -> str:
        """Its command tag."""
        return f"ALTER {self.name.kind}"


def parse_create_routine(parser: Parser, *, or_replace: bool, is_procedure: bool) -> CreateRoutineStatement:
    """Parse CREATE FUNCTION or PROCEDURE."""
    name, arguments = parser.name(NO_FUNCTION), take_arguments(parser, has_defaults=True)
    result, returns_set = None, False
    if not is_procedure and parser.take("RETURNS", "TABLE"):
        if any(argument.mode in (ArgumentMode.OUT, ArgumentMode.INOUT) for argument in arguments):
            raise SqlSyntaxError("OUT and INOUT arguments aren't allowed in TABLE functions")
        columns = parser.wrapped_list(lambda: Argument(name=parser.word(), type=take_signature_type(parser), mode=ArgumentMode.TABLE))
        arguments, returns_set = (*arguments, *columns), True
    elif not is_procedure and parser.after(1) != "NULL" and parser.take("RETURNS"):
        returns_set = parser.take("SETOF")
        result = take_signature_type(parser)
    options, is_return_body = _parse_options(parser, is_new=True), parser.peek() == "RETURN"
    standard_body = _parse_standard_body(parser)
    return CreateRoutineStatement(
        name=name,
        is_procedure=is_procedure,
        or_replace=or_replace,
        arguments=arguments,
        result=result,
        returns_set=returns_set,
        options=options,
        standard_body=standard_body,
        is_return_body=is_return_body,
    )


def parse_alter_routine(parser: Parser, name: ObjectName) -> AlterRoutineStatement:
    """Parse the options of ALTER FUNCTION, PROCEDURE or ROUTINE."""
    options = _parse_options(parser, is_new=False)
    if not options.fields and not options.settings:
        raise parser.error()
    parser.take("RESTRICT")
    return AlterRoutineStatement(name=name, options=options)


def _parse_options(parser: Parser, *, is_new: bool) -> RoutineOptions:
    fields: dict[str, Any] = {}
    settings: list[SetStatement] = []
    while parser.peek():
        position = parser.position()
        if parser.peek() in ("SET", "RESET"):
            settings.append(take_setting_clause(parser))
        elif (option := _parse_option(parser, is_new=is_new)) is None:
            break
        elif option[0] in fields:
            raise repeated_option(position)
        else:
            fields[option[0]] = option[1]
    return RoutineOptions(fields=fields, settings=tuple(settings))


def _parse_option(parser: Parser, *, is_new: bool) -> tuple[str, object] | None:
    word = parser.peek()
    if word in _REFUSED:
        raise FeatureNotSupportedError(f"{word} is not supported in the definition of a routine", hint=_REFUSED[word])
    if parser.take("PARALLEL"):
        if (level := parser.word()) not in ("safe", "restricted", "unsafe"):
            raise SqlSyntaxError('parameter "parallel" must be SAFE, RESTRICTED, or UNSAFE')
        return "parallel", level[0]
    if parser.take("COST") or parser.take("ROWS"):
        if (number := float(take_number(parser))) <= 0:
            raise InvalidParameterError(f"{word} must be positive")
        return word.lower(), number
    if is_new and parser.take("LANGUAGE"):
        return "language", take_text(parser)
    if is_new and parser.take("AS"):
        texts = [parser.string()]
        if parser.take(","):
            texts.append(parser.string())
        return "body", tuple(texts)
    return next((option for phrase, option in _FLAGS.items() if parser.take(*phrase.split())), None)


def _parse_standard_body(parser: Parser) -> tuple[str, ...] | None:
    if parser.peek() == "RETURN":
        return (_body_statement(parser),)
    if not parser.take("BEGIN", "ATOMIC"):
        return None
    statements: list[str] = []
    while not parser.take("END"):
        if parser.peek() != ";":
            statements.append(_body_statement(parser))
        parser.expect(";")
    return tuple(statements)


def _body_statement(parser: Parser) -> str:
    """Return the text of a statement.  The language parses it, as it does a body in quotes."""
    is_return, begin = parser.take("RETURN"), parser.index
    if is_return:
        parser.scalar()
        return f"SELECT {parser.text_from(begin)}"
    while parser.peek() != ";":
        if not parser.peek():
            raise parser.error()
        parser.index += 1
    return parser.text_from(begin)
