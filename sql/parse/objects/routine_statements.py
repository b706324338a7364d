"""Parses CREATE of functions and procedures, and ALTER of their options.

    CREATE [OR REPLACE] FUNCTION f(arguments) [RETURNS [SETOF] type | RETURNS TABLE (columns)] options
        { AS 'body' | RETURN expression | BEGIN ATOMIC statement; … END }
    ALTER FUNCTION | PROCEDURE | ROUTINE f[(arguments)] options [RESTRICT]

Not here: DROP, RENAME, OWNER TO and SET SCHEMA (`kind_statements`).
"""

from typing import Any

import msgspec
from sqlglot.tokenizer_core import TokenType

from dsdb.sql.catalog.code.routines import ArgumentMode
from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, SqlSyntaxError
from dsdb.sql.errors.definitions import InvalidFunctionDefinitionError
from dsdb.sql.parse.objects.definition import Definition
from dsdb.sql.parse.objects.object_names import ObjectName, take_object_name
from dsdb.sql.parse.objects.type_syntax import Argument, TypeText, single_words, take_arguments, take_type, text_since
from dsdb.sql.parse.session.settings import SetStatement, parse_setting
from dsdb.sql.parse.statement_tokens import split_statements
from dsdb.sql.parse.word_reader import TableName, Words, keyword, syntax_error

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
    result: TypeText | None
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


def parse_routine(words: Words, verb: str, sql: str) -> CreateRoutineStatement | AlterRoutineStatement | None:
    """Parse a statement of this module; None if the statement is another one.  Raises SqlErrors."""
    if verb == "CREATE" and words.after(2 if words.peek() == "OR" else 0) in ("FUNCTION", "PROCEDURE"):
        return _parse_create(single_words(words), sql)
    if verb == "ALTER" and (kind := words.peek()) in ("FUNCTION", "PROCEDURE", "ROUTINE"):
        words = single_words(words)
        words.expect(kind)
        name = take_object_name(words, kind, sql)
        if words.peek() in ("DEPENDS", "NO"):
            raise FeatureNotSupportedError("DEPENDS ON EXTENSION is not supported")
        options = _parse_options(words, is_new=False)
        if not options.fields and not options.settings:
            raise words.error()
        words.take("RESTRICT")
        words.end()
        return AlterRoutineStatement(name=name, options=options)
    return None


def _parse_create(words: Words, sql: str) -> CreateRoutineStatement:
    or_replace, is_procedure = words.take("OR", "REPLACE"), words.take("PROCEDURE")
    if not is_procedure:
        words.expect("FUNCTION")
    name, arguments = words.name(), take_arguments(words, sql, has_defaults=True)
    result, returns_set = None, False
    if not is_procedure and words.take("RETURNS", "TABLE"):
        if any(argument.mode in (ArgumentMode.OUT, ArgumentMode.INOUT) for argument in arguments):
            raise SqlSyntaxError("OUT and INOUT arguments aren't allowed in TABLE functions")
        arguments, returns_set = (*arguments, *_table_columns(words, sql)), True
    elif not is_procedure and words.after(1) != "NULL" and words.take("RETURNS"):
        returns_set = words.take("SETOF")
        result = take_type(words, sql)
    options, is_return_body = _parse_options(words, is_new=True), words.peek() == "RETURN"
    standard_body = _parse_standard_body(words, sql)
    words.end()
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


def _table_columns(words: Words, sql: str) -> list[Argument]:
    words.expect("(")
    columns = [Argument(name=words.word(), type=take_type(words, sql), mode=ArgumentMode.TABLE)]
    while words.take(","):
        columns.append(Argument(name=words.word(), type=take_type(words, sql), mode=ArgumentMode.TABLE))
    words.expect(")")
    return columns


def _parse_options(words: Words, *, is_new: bool) -> RoutineOptions:
    fields: dict[str, Any] = {}
    settings: list[SetStatement] = []
    while words.peek():
        position = words.tokens[words.index].start + 1
        if words.peek() in ("SET", "RESET"):
            settings.append(_parse_setting(words))
        elif (option := _parse_option(words, is_new=is_new)) is None:
            break
        elif option[0] in fields:
            raise SqlSyntaxError("conflicting or redundant options", position=position)
        else:
            fields[option[0]] = option[1]
    return RoutineOptions(fields=fields, settings=tuple(settings))


def _parse_option(words: Words, *, is_new: bool) -> tuple[str, object] | None:
    word = words.peek()
    if word in _REFUSED:
        raise FeatureNotSupportedError(f"{word} is not supported in the definition of a routine", hint=_REFUSED[word])
    if words.take("PARALLEL"):
        if (level := words.word()) not in ("safe", "restricted", "unsafe"):
            raise SqlSyntaxError('parameter "parallel" must be SAFE, RESTRICTED, or UNSAFE')
        return "parallel", level[0]
    if words.take("COST") or words.take("ROWS"):
        is_negative, number = words.take("-"), _number(words)
        if is_negative or not number:
            raise InvalidParameterError(f"{word} must be positive")
        return word.lower(), number
    if is_new and words.take("LANGUAGE"):
        return "language", words.string() if words.peek().startswith("'") else words.word()
    if is_new and words.take("AS"):
        texts = [words.string()]
        if words.take(","):
            texts.append(words.string())
        return "body", tuple(texts)
    return next((option for phrase, option in _FLAGS.items() if words.take(*phrase.split())), None)


def _number(words: Words) -> float:
    if not words.peek() or words.tokens[words.index].token_type is not TokenType.NUMBER:
        raise words.error()
    words.index += 1
    return float(words.tokens[words.index - 1].text)


def _parse_setting(words: Words) -> SetStatement:
    """Parse a SET or RESET clause.  Its end is found first, because the statement SET reads to the end of its tokens."""
    begin, verb = words.index, words.peek()
    words.index += 1
    if not words.take("TIME", "ZONE") and not words.take("SESSION", "AUTHORIZATION"):
        words.name()
    if verb == "SET" and not words.take("FROM", "CURRENT"):
        if not words.take("TO"):
            words.take("=")
        while True:
            words.index += 2 if words.peek() in ("-", "+") else 1
            if not words.take(","):
                break
    clause = Words(words.tokens[begin : words.index])
    return parse_setting(clause, verb)


def _parse_standard_body(words: Words, sql: str) -> tuple[str, ...] | None:
    if words.peek() == "RETURN":
        groups = [words.tokens[words.index :]]
    elif words.take("BEGIN", "ATOMIC"):
        if keyword(words.tokens[-1]) != "END":
            words.index = len(words.tokens)
            raise words.error()
        if words.peek() != "END" and keyword(words.tokens[-2]) != ";":
            raise syntax_error(words.tokens[-1])
        groups = list(split_statements(words.tokens[words.index : -1]))
    else:
        return None
    words.index = len(words.tokens)
    statements: list[str] = []
    for group in groups:
        whole, is_return = Words(group), keyword(group[0]) == "RETURN"
        whole.index = len(group)
        statements.append(f"SELECT {text_since(1, whole, sql)}" if is_return else text_since(0, whole, sql))
    return tuple(statements)
