"""Errors for statements that PostgreSQL has and dsdb lacks, apart from those for typing errors."""

from collections.abc import Sequence

from sqlglot.tokenizer_core import Token

from dsdb.sql.errors import FeatureNotSupportedError, SqlError
from dsdb.sql.parse.word_reader import keyword, keywords, syntax_error, word_set

_VERBS = word_set("CLUSTER CHECKPOINT IMPORT SECURITY LOAD USE PRAGMA ATTACH DETACH")
_MISSING_KINDS = word_set(
    "ACCESS AGGREGATE CAST CONVERSION EVENT EXTENSION FOREIGN GROUP LANGUAGE OPERATOR "
    "PUBLICATION ROLE ROUTINE RULE SERVER STATISTICS SUBSCRIPTION TABLESPACE TEXT TRANSFORM TRIGGER TYPE USER"
)
"""Kinds of objects that PostgreSQL creates and dsdb does not have."""
_FIRST_OF_TWO = word_set("ACCESS EVENT FOREIGN TEXT")
"""Those of them whose name goes on, as in EVENT TRIGGER."""
_KINDS = word_set("DATABASE DEFAULT GLOBAL INDEX LOCAL MATERIALIZED OR RECURSIVE SCHEMA SEQUENCE TABLE TEMP TEMPORARY UNIQUE UNLOGGED VIEW")
"""Words that may follow CREATE, ALTER and DROP otherwise."""
_HINTS = {
    "AGGREGATE": "Collect the values with array_agg(), and pass the array to a function.",
    "CAST": "Write a function that converts the value, and call it.",
    "OPERATOR": "Write a function of the operands, and call it.",
    "RULE": "Use a trigger; on a view, an INSTEAD OF trigger.",
}


def refuse_verb(tokens: Sequence[Token]) -> None:
    """Raise FeatureNotSupportedError if dsdb has no statements that begin like this one."""
    verb = keyword(tokens[0])
    if verb in _VERBS:
        raise _missing(verb, tokens[0], _HINTS.get(verb))


def refuse_kind(tokens: Sequence[Token]) -> None:
    """Check the word after CREATE, ALTER or DROP.  Raises FeatureNotSupportedError, SqlSyntaxError."""
    if len(tokens) == 1:
        return
    verb, kind = keyword(tokens[0]), keyword(tokens[1])
    if keywords(tokens[1:3]) == ["OR", "REPLACE"] and len(tokens) > 3 and keyword(tokens[3]) in _HINTS:
        kind = keyword(tokens[3])
    if kind in _MISSING_KINDS:
        second = keywords(tokens[2 : 4 if kind == "TEXT" else 3]) if kind in _FIRST_OF_TWO else []
        raise _missing(" ".join([verb, kind, *second]), tokens[0], _HINTS.get(kind))
    if kind not in _KINDS:
        raise syntax_error(tokens[1])


def refused_form(tokens: Sequence[Token]) -> SqlError:
    """Return the error for a statement that sqlglot could not parse."""
    words = " ".join(token.text for token in tokens[:3])
    return FeatureNotSupportedError(f'this form of "{words} ..." is not supported', position=tokens[0].start + 1)


def _missing(what: str, token: Token, hint: str | None) -> FeatureNotSupportedError:
    return FeatureNotSupportedError(f"{what} is not supported", hint=hint, position=token.start + 1)
