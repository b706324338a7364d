"""Parses CREATE TRIGGER.

Not here: DROP, ALTER and COMMENT ON (`objects`), and ENABLE or DISABLE (`alter_table`).
"""

from typing import NamedTuple

import msgspec

from dsdb.sql.catalog.code.triggers import AFTER, BEFORE, INSTEAD_OF, TRUNCATE
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.cursor import NO_FUNCTION, NO_NAME, TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import take_value
from dsdb.sql.parse.schema.constraints import DEFERRABLE, Timing, take_marks, timing_of
from dsdb.sql.parse.schema.objects import Definition
from dsdb.sqlglot_copy import exp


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
    condition: exp.Expr | None = None
    function: TableName = ()
    arguments: tuple[str, ...] = ()

    @property
    def tag(self) -> str:
        """See `Definition`."""
        return "CREATE TRIGGER"


def parse_create_trigger(parser: Parser, *, or_replace: bool, is_constraint: bool) -> CreateTriggerStatement:
    """Parse CREATE TRIGGER."""
    if or_replace and is_constraint:
        raise FeatureNotSupportedError("CREATE OR REPLACE CONSTRAINT TRIGGER is not supported")
    name = parser.word(NO_NAME)
    timing = next((each for each in ((AFTER,) if is_constraint else (BEFORE, AFTER, INSTEAD_OF)) if parser.take(*each.split())), None)
    if timing is None:
        raise parser.error()
    commands, columns = _events(parser)
    parser.expect("ON")
    head = CreateTriggerStatement(name=name, or_replace=or_replace, timing=timing, commands=commands, columns=columns, table=parser.name())
    head = _constraint_clauses(parser, head) if is_constraint else _ordinary_clauses(parser, head)
    condition = parser.wrapped(parser.scalar) if parser.take("WHEN") else None
    parser.expect("EXECUTE")
    parser.expect_one("FUNCTION", "PROCEDURE")
    function, arguments = parser.name(NO_FUNCTION), _arguments(parser)
    return msgspec.structs.replace(head, condition=condition, function=function, arguments=arguments)


def _events(parser: Parser) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the commands in the order in which PostgreSQL shows them, and the columns."""
    known, commands, columns = (INSERT, DELETE, UPDATE, TRUNCATE), set[str](), list[str]()
    while not commands or parser.take("OR"):
        command = next((each for each in known if parser.take(each.upper())), None)
        if command is None:
            raise parser.error()
        if command in commands:
            raise SqlSyntaxError("duplicate trigger events specified", position=parser.tokens[parser.index - 1].start + 1)
        commands.add(command)
        while command == UPDATE and parser.take("," if columns else "OF"):
            columns.append(parser.word())
    return tuple([each for each in known if each in commands]), tuple(columns)


def _constraint_clauses(parser: Parser, head: CreateTriggerStatement) -> CreateTriggerStatement:
    if parser.peek() == "FROM":
        raise FeatureNotSupportedError(
            "FROM is not supported for constraint triggers", hint="Leave it out: it does not decide when they fire."
        )
    timing = timing_of(take_marks(parser, "TRIGGER", DEFERRABLE))
    parser.expect("FOR", "EACH", "ROW")
    return msgspec.structs.replace(head, constraint=timing, is_row=True)


def _ordinary_clauses(parser: Parser, head: CreateTriggerStatement) -> CreateTriggerStatement:
    transitions: list[TransitionName] = []
    is_referencing = parser.take("REFERENCING")
    while is_referencing and (not transitions or parser.peek() in ("OLD", "NEW")):
        is_new, is_table = parser.expect_one("NEW", "OLD") == "NEW", parser.expect_one("TABLE", "ROW") == "TABLE"
        parser.take("AS")
        transitions.append(TransitionName(parser.word(NO_NAME), is_new, is_table))
    is_row = False
    if parser.take("FOR"):
        parser.take("EACH")
        is_row = parser.expect_one("ROW", "STATEMENT") == "ROW"
    return msgspec.structs.replace(head, transitions=tuple(transitions), is_row=is_row)


def _arguments(parser: Parser) -> tuple[str, ...]:
    """Take the arguments: strings, numbers without a sign, or names, which all become text."""

    def argument() -> str:
        if parser.peek() in ("+", "-"):
            raise parser.error()
        return str(parser.integer()) if parser.peek().isdecimal() else take_value(parser, ())

    if parser.take("(", ")"):
        return ()
    parser.expect("(")
    # PostgreSQL's grammar allows a comma before the first argument, and generated statements have one.
    parser.take(",")
    found = parser.listed(argument)
    parser.expect(")")
    return tuple(found)
