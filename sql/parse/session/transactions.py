"""Parses the statements that control a transaction.

    BEGIN, START TRANSACTION [modes]      COMMIT, END      ROLLBACK, ABORT      SAVEPOINT n, ROLLBACK TO n, RELEASE n
    SET TRANSACTION modes                 SET SESSION CHARACTERISTICS AS TRANSACTION modes
    SET CONSTRAINTS ALL | name, … DEFERRED | IMMEDIATE     LOCK [TABLE] name, … [IN mode MODE] [NOWAIT]

DEFERRABLE only changes what SHOW says.
"""

import enum

import msgspec

from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.cursor import NO_FUNCTION, TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import take_as_of, take_before_name, take_relation

LEVELS = ("serializable", "repeatable read", "read committed", "read uncommitted")
"""The isolation levels, as settings spell them."""


class Verb(enum.Enum):
    """The kind of a transaction statement."""

    BEGIN = "begin"
    COMMIT = "commit"
    ROLLBACK = "rollback"
    SAVEPOINT = "savepoint"
    ROLLBACK_TO = "rollback to"
    RELEASE = "release"
    SET_TRANSACTION = "set transaction"
    SET_CHARACTERISTICS = "set session characteristics"


class TransactionStatement(msgspec.Struct, frozen=True, kw_only=True):
    """A transaction statement.

    tag: the command tag that the client gets.  name: the savepoint's.  read_only: True for READ ONLY, False for READ WRITE, else None.
    as_of: the text after AS OF SYSTEM TIME.  level: one of LEVELS, if it names one.  deferrable: None if it is not named.
    snapshot: the name after SET TRANSACTION SNAPSHOT.  is_chained: it has AND CHAIN.
    """

    verb: Verb
    tag: str
    name: str = ""
    read_only: bool | None = None
    as_of: str | None = None
    level: str | None = None
    deferrable: bool | None = None
    snapshot: str | None = None
    is_chained: bool = False


class SetConstraints(msgspec.Struct, frozen=True, kw_only=True):
    """SET CONSTRAINTS.  names: dotted names of constraints, none for ALL.  is_commit: COMMIT runs it, and no client."""

    names: tuple[TableName, ...]
    is_deferred: bool
    is_commit: bool = False


class LockStatement(msgspec.Struct, frozen=True, kw_only=True):
    """LOCK TABLE."""

    tables: tuple[TableName, ...]
    mode: LockMode
    may_wait: bool


def parse_begin(parser: Parser, tag: str) -> TransactionStatement:
    """Parse BEGIN or START TRANSACTION."""
    if tag == "BEGIN":
        parser.take_one("TRANSACTION", "WORK")
    return _with_modes(parser, Verb.BEGIN, tag)


def parse_end(parser: Parser, word: str) -> TransactionStatement:
    """Parse COMMIT, END, ROLLBACK or ABORT."""
    parser.take_one("TRANSACTION", "WORK")
    if word == "ROLLBACK" and parser.take("TO"):
        take_before_name(parser, "SAVEPOINT")
        return TransactionStatement(verb=Verb.ROLLBACK_TO, tag=word, name=parser.word(NO_FUNCTION))
    is_chained = not parser.take("AND", "NO", "CHAIN") and parser.take("AND", "CHAIN")
    verb = Verb.COMMIT if word in ("COMMIT", "END") else Verb.ROLLBACK
    return TransactionStatement(verb=verb, tag=verb.name, is_chained=is_chained)


def parse_savepoint(parser: Parser) -> TransactionStatement:
    """Parse SAVEPOINT."""
    return TransactionStatement(verb=Verb.SAVEPOINT, tag="SAVEPOINT", name=parser.word(NO_FUNCTION))


def parse_release(parser: Parser) -> TransactionStatement:
    """Parse RELEASE."""
    take_before_name(parser, "SAVEPOINT")
    return TransactionStatement(verb=Verb.RELEASE, tag="RELEASE", name=parser.word(NO_FUNCTION))


def parse_set_transaction(parser: Parser) -> TransactionStatement | None:
    """Parse the words after SET if they are TRANSACTION … or SESSION CHARACTERISTICS ….  Return None for another SET."""
    if parser.after(1) != "." and parser.take("TRANSACTION"):
        if parser.take("SNAPSHOT"):
            snapshot = parser.string()
            return TransactionStatement(verb=Verb.SET_TRANSACTION, tag="SET", snapshot=snapshot)
        verb = Verb.SET_TRANSACTION
    elif parser.take("SESSION", "CHARACTERISTICS"):
        parser.expect("AS", "TRANSACTION")
        verb = Verb.SET_CHARACTERISTICS
    else:
        return None
    if not parser.peek():
        raise parser.error()
    statement = _with_modes(parser, verb, "SET")
    if verb is Verb.SET_CHARACTERISTICS and statement.as_of is not None:
        raise FeatureNotSupportedError("AS OF SYSTEM TIME applies to a single transaction", hint="Use it in BEGIN.")
    return statement


def _with_modes(parser: Parser, verb: Verb, tag: str) -> TransactionStatement:
    read_only: bool | None = None
    as_of: str | None = None
    level: str | None = None
    deferrable: bool | None = None
    while parser.peek():
        if parser.take("ISOLATION", "LEVEL"):
            level = next((each for each in LEVELS if parser.take(*each.upper().split())), None)
            if level is None:
                raise parser.error()
        elif parser.take("READ", "ONLY"):
            read_only = True
        elif parser.take("READ", "WRITE"):
            read_only = False
        elif (moment := take_as_of(parser)) is not None:
            as_of = moment
        elif parser.take("DEFERRABLE"):
            deferrable = True
        elif parser.take("NOT", "DEFERRABLE"):
            deferrable = False
        else:
            raise parser.error()
        if parser.take(",") and not parser.peek():
            raise parser.error()
    if as_of is not None and read_only is False:
        raise SqlSyntaxError("a transaction AS OF SYSTEM TIME is READ ONLY")
    return TransactionStatement(verb=verb, tag=tag, read_only=read_only, as_of=as_of, level=level, deferrable=deferrable)


def parse_set_constraints(parser: Parser) -> SetConstraints:
    """Parse SET CONSTRAINTS."""
    names = () if parser.take("ALL") else tuple(parser.listed(parser.name))
    return SetConstraints(names=names, is_deferred=parser.expect_one("DEFERRED", "IMMEDIATE") == "DEFERRED")


def parse_lock(parser: Parser) -> LockStatement:
    """Parse LOCK."""
    parser.take("TABLE")
    tables = parser.listed(lambda: take_relation(parser))
    mode = _mode(parser) if parser.take("IN") else LockMode.ACCESS_EXCLUSIVE
    return LockStatement(tables=tuple(tables), mode=mode, may_wait=not parser.take("NOWAIT"))


def _mode(parser: Parser) -> LockMode:
    """Take a mode word by word, so that an error names the first wrong one."""
    rest = {mode: [*mode.name.split("_"), "MODE"] for mode in LockMode}
    while rest := {mode: following[1:] for mode, following in rest.items() if following[0] == parser.peek()}:
        parser.index += 1
        for mode, following in rest.items():
            if not following:
                return mode
    raise parser.error()
