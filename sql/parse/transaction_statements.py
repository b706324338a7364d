"""Parses transaction statements, and the AS OF SYSTEM TIME clause.

    BEGIN, START TRANSACTION [modes]      COMMIT, END      ROLLBACK, ABORT      SAVEPOINT n, ROLLBACK TO n, RELEASE n
    SET TRANSACTION modes                 SET SESSION CHARACTERISTICS AS TRANSACTION modes
    SELECT … FROM t AS OF SYSTEM TIME '-10s'

DEFERRABLE only changes what SHOW says.
"""

import enum

import msgspec
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.word_reader import Words, keyword, keywords, syntax_error

TRANSACTION_VERBS = frozenset({"BEGIN", "START", "COMMIT", "END", "ROLLBACK", "ABORT", "SAVEPOINT", "RELEASE"})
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
    snapshot: the name after SET TRANSACTION SNAPSHOT.
    """

    verb: Verb
    tag: str
    name: str = ""
    read_only: bool | None = None
    as_of: str | None = None
    level: str | None = None
    deferrable: bool | None = None
    snapshot: str | None = None


def parse_transaction(words: Words, verb: str) -> TransactionStatement:
    """Parse a statement that starts with one of TRANSACTION_VERBS.  Raises SqlSyntaxError, FeatureNotSupportedError."""
    match verb:
        case "BEGIN" | "START":
            if verb == "START":
                words.expect("TRANSACTION")
            else:
                _skip_noise(words)
            return _with_modes(words, Verb.BEGIN, "BEGIN" if verb == "BEGIN" else "START TRANSACTION")
        case "SAVEPOINT":
            return _named(words, Verb.SAVEPOINT, "SAVEPOINT")
        case "RELEASE":
            words.take("SAVEPOINT")
            return _named(words, Verb.RELEASE, "RELEASE")
    if words.take("PREPARED"):
        raise FeatureNotSupportedError(f"{verb} PREPARED is not supported")
    _skip_noise(words)
    if verb == "ROLLBACK" and words.take("TO"):
        words.take("SAVEPOINT")
        return _named(words, Verb.ROLLBACK_TO, "ROLLBACK")
    if words.take("AND", "CHAIN"):
        raise FeatureNotSupportedError(f"{verb} AND CHAIN is not supported", hint="Send BEGIN after it.")
    words.take("AND", "NO", "CHAIN")
    words.end()
    is_commit = verb in ("COMMIT", "END")
    return TransactionStatement(verb=Verb.COMMIT if is_commit else Verb.ROLLBACK, tag="COMMIT" if is_commit else "ROLLBACK")


def parse_set_transaction(words: Words) -> TransactionStatement | None:
    """Parse the words after SET if they are TRANSACTION … or SESSION CHARACTERISTICS ….  Return None for another SET."""
    if words.take("TRANSACTION"):
        if words.take("SNAPSHOT"):
            snapshot = words.string()
            words.end()
            return TransactionStatement(verb=Verb.SET_TRANSACTION, tag="SET", snapshot=snapshot)
        verb = Verb.SET_TRANSACTION
    elif words.take("SESSION", "CHARACTERISTICS"):
        words.expect("AS", "TRANSACTION")
        verb = Verb.SET_CHARACTERISTICS
    else:
        return None
    if not words.peek():
        raise words.error()
    statement = _with_modes(words, verb, "SET")
    if verb is Verb.SET_CHARACTERISTICS and statement.as_of is not None:
        raise FeatureNotSupportedError("AS OF SYSTEM TIME applies to a single transaction", hint="Use it in BEGIN.")
    return statement


def _skip_noise(words: Words) -> None:
    if not words.take("TRANSACTION"):
        words.take("WORK")


def _named(words: Words, verb: Verb, tag: str) -> TransactionStatement:
    name = words.word()
    words.end()
    return TransactionStatement(verb=verb, tag=tag, name=name)


def _with_modes(words: Words, verb: Verb, tag: str) -> TransactionStatement:
    read_only: bool | None = None
    as_of: str | None = None
    level: str | None = None
    deferrable: bool | None = None
    while words.peek():
        if words.take("ISOLATION", "LEVEL"):
            level = next((each for each in LEVELS if words.take(*each.upper().split())), None)
            if level is None:
                raise words.error()
        elif words.take("READ", "ONLY"):
            read_only = True
        elif words.take("READ", "WRITE"):
            read_only = False
        elif (moment := parse_as_of(words)) is not None:
            as_of = moment
        elif words.take("DEFERRABLE"):
            deferrable = True
        elif words.take("NOT", "DEFERRABLE"):
            deferrable = False
        else:
            raise words.error()
        if words.take(",") and not words.peek():
            raise words.error()
    if as_of is not None and read_only is False:
        raise SqlSyntaxError("a transaction AS OF SYSTEM TIME is READ ONLY")
    return TransactionStatement(verb=verb, tag=tag, read_only=read_only, as_of=as_of, level=level, deferrable=deferrable)


def parse_as_of(words: Words) -> str | None:
    """Take AS OF SYSTEM TIME with its time, if they come next.  Return the time's text.  Raises SqlSyntaxError."""
    if not words.take("AS", "OF", "SYSTEM", "TIME"):
        return None
    text, words.index = _as_of(words.tokens, words.index)
    return text


_TAKES = "AS OF SYSTEM TIME takes a literal, '-10s', '2026-01-31 12:00:00' or a number; or follower_read_timestamp()."
_AS_OF = ("AS", "OF", "SYSTEM", "TIME")
_READING_VERBS = frozenset({"SELECT", "WITH", "VALUES", "TABLE", "("})


def take_as_of(tokens: list[Token], verb: str) -> tuple[list[Token], str | None]:
    """Remove AS OF SYSTEM TIME from a statement.  Return the other tokens and the time's text, which applies to all tables.

    Raises SqlSyntaxError, FeatureNotSupportedError (in a statement that writes, or if two times differ).
    """
    found: str | None = None
    index = 0
    while index < len(tokens):
        # SYSTEM is the rarest of the four words, so look for it first.
        if keyword(tokens[index]) != "SYSTEM" or tuple(keyword(token) for token in tokens[index - 2 : index + 2]) != _AS_OF:
            index += 1
            continue
        if verb not in _READING_VERBS:
            raise FeatureNotSupportedError("AS OF SYSTEM TIME is only supported in queries", position=tokens[index - 2].start + 1)
        text, end = _as_of(tokens, index + 2)
        if found not in (None, text):
            raise FeatureNotSupportedError(
                "AS OF SYSTEM TIME must be the same for all tables of a statement", position=tokens[index - 2].start + 1
            )
        found = text
        tokens = tokens[: index - 2] + tokens[end:]
        index -= 2
    return tokens, found


def _as_of(tokens: list[Token], index: int) -> tuple[str, int]:
    """Parse the time after AS OF SYSTEM TIME.  Return its text and the index of the next token."""
    rest = tokens[index : index + 3]
    if rest and rest[0].token_type in (TokenType.STRING, TokenType.NUMBER):
        return rest[0].text, index + 1
    if keywords(rest) == ["FOLLOWER_READ_TIMESTAMP", "(", ")"]:
        return "follower_read_timestamp()", index + 3
    if not rest:
        raise SqlSyntaxError("syntax error at end of input", position=tokens[-1].end + 2)
    raise syntax_error(rest[0], detail=_TAKES)
