"""Parses CREATE TRIGGER.

Not here: DROP, ALTER and COMMENT ON (`kind_statements`), and ENABLE or DISABLE (`alter_statements`).
"""

from typing import NamedTuple

import msgspec
from sqlglot.tokenizer_core import TokenType

from dsdb.sql.catalog.code.triggers import AFTER, BEFORE, INSTEAD_OF, TRUNCATE
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.constraint_words import Timing, parse_timing
from dsdb.sql.parse.objects.definition import Definition
from dsdb.sql.parse.word_reader import TableName, Words


class TransitionName(NamedTuple):
    """An item of REFERENCING."""

    name: str
    is_new: bool
    is_table: bool


class CreateTriggerStatement(Definition, frozen=True, kw_only=True):
    """CREATE [OR REPLACE] [CONSTRAINT] TRIGGER.  columns: after UPDATE OF; constraint: None for other triggers."""

    name: str
    or_replace: bool
    timing: str
    commands: tuple[str, ...]
    columns: tuple[str, ...]
    table: TableName
    constraint: Timing | None = None
    transitions: tuple[TransitionName, ...] = ()
    is_row: bool = False
    condition: str | None = None
    function: TableName = ()
    arguments: tuple[str, ...] = ()

    @property
    def tag(self) -> str:
        """See `Definition`."""
        return "CREATE TRIGGER"


def parse_create_trigger(words: Words, verb: str, sql: str) -> CreateTriggerStatement | None:
    """Parse CREATE TRIGGER; None if the statement is another one.  Raises SqlSyntaxError, FeatureNotSupportedError."""
    begin = words.index
    or_replace, is_constraint = words.take("OR", "REPLACE"), words.take("CONSTRAINT")
    if verb != "CREATE" or not words.take("TRIGGER"):
        words.index = begin
        return None
    if or_replace and is_constraint:
        raise FeatureNotSupportedError("CREATE OR REPLACE CONSTRAINT TRIGGER is not supported")
    name = words.word()
    timing = next((each for each in ((AFTER,) if is_constraint else (BEFORE, AFTER, INSTEAD_OF)) if words.take(*each.split())), None)
    if timing is None:
        raise words.error()
    commands, columns = _events(words)
    words.expect("ON")
    head = CreateTriggerStatement(name=name, or_replace=or_replace, timing=timing, commands=commands, columns=columns, table=words.name())
    head = _constraint_clauses(words, head) if is_constraint else _ordinary_clauses(words, head)
    condition = words.parenthesized(sql) if words.take("WHEN") else None
    words.expect("EXECUTE")
    if not words.take("PROCEDURE"):
        words.expect("FUNCTION")
    function, arguments = words.name(), _arguments(words)
    words.end()
    return msgspec.structs.replace(head, condition=condition, function=function, arguments=arguments)


def _events(words: Words) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the commands in the order in which PostgreSQL shows them, and the columns."""
    known, commands, columns = (INSERT, DELETE, UPDATE, TRUNCATE), set[str](), list[str]()
    while not commands or words.take("OR"):
        command = next((each for each in known if words.take(each.upper())), None)
        if command is None:
            raise words.error()
        if command in commands:
            raise SqlSyntaxError("duplicate trigger events specified", position=words.tokens[words.index - 1].start + 1)
        commands.add(command)
        while command == UPDATE and words.take("," if columns else "OF"):
            columns.append(words.word())
    return tuple([each for each in known if each in commands]), tuple(columns)


def _constraint_clauses(words: Words, head: CreateTriggerStatement) -> CreateTriggerStatement:
    if words.peek() == "FROM":
        raise FeatureNotSupportedError(
            "FROM is not supported for constraint triggers", hint="Leave it out: it does not decide when they fire."
        )
    timing = parse_timing(words)
    for refused in (("NOT", "VALID"), ("NO", "INHERIT")):
        if words.take(*refused):
            raise FeatureNotSupportedError(f"TRIGGER constraints cannot be marked {' '.join(refused)}")
    words.expect("FOR", "EACH", "ROW")
    return msgspec.structs.replace(head, constraint=timing, is_row=True)


def _ordinary_clauses(words: Words, head: CreateTriggerStatement) -> CreateTriggerStatement:
    transitions: list[TransitionName] = []
    is_referencing = words.take("REFERENCING")
    while is_referencing and (not transitions or words.peek() in ("OLD", "NEW")):
        if not (is_new := words.take("NEW")):
            words.expect("OLD")
        if not (is_table := words.take("TABLE")):
            words.expect("ROW")
        words.take("AS")
        transitions.append(TransitionName(words.word(), is_new, is_table))
    is_row = False
    if words.take("FOR"):
        words.take("EACH")
        if not (is_row := words.take("ROW")):
            words.expect("STATEMENT")
    return msgspec.structs.replace(head, transitions=tuple(transitions), is_row=is_row)


def _arguments(words: Words) -> tuple[str, ...]:
    """Take the arguments: strings, numbers or names, which all become text."""
    words.expect("(")
    found: list[str] = []
    while not words.take(")"):
        if found:
            words.expect(",")
        else:
            # PostgreSQL's grammar allows a comma before the first argument, and generated statements have one.
            words.take(",")
        token = words.tokens[words.index] if words.peek() else None
        if token is not None and token.token_type in (TokenType.STRING, TokenType.NUMBER):
            words.index += 1
            found.append(str(int(token.text)) if token.token_type is TokenType.NUMBER and token.text.isdecimal() else token.text)
        else:
            found.append(words.word())
    return tuple(found)
