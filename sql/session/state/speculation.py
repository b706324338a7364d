"""Declares which code a speculative attempt may run (rule 65).

Such an attempt may see stale rows, and rows that never existed together.  Nobody may notice that before its commit has validated them.
So code declares how far its effects reach, and its dispatcher asks `Attempt.admit` before it runs:

    code                 declared by            dispatcher
    a plan               `Duties.effect`        `dsdb.sql.statements.attempt`, `dsdb.sql.statements.nested.runner`
    a routine            `effect_of_language`   `dsdb.sql.routines.invoke`
    a built-in function  `effect_of_function`   `dsdb.sql.statements.effects`

Invariants:
- The declarations list only the safe cases.  A new kind of plan, language or function with effects never runs on speculative reads.
"""

import enum

from dsdb.sql.catalog.code.routines import INTERNAL_LANGUAGE
from dsdb.sql.functions.sessions.effects import AWAITED_READS, COLUMN_NUMBER, COMMENT, NEXT_VALUE


class Effect(enum.Enum):
    """How far the effects of some code reach, apart from those of the code that it dispatches."""

    TRANSACTIONAL = enum.auto()
    """They are discarded with a failed attempt, so it may run at any time."""
    REUSED = enum.auto()
    """The next attempt reuses them, as it does sequence values.  It may run until the first speculative read, which could change them."""
    EXTERNAL = enum.auto()
    """They may outlive the attempt, so speculation must end first."""


_TRANSACTIONAL_LANGUAGES = frozenset({"sql", "plpgsql", INTERNAL_LANGUAGE})
"""Their routines act only through their `Frame`."""
_TRANSACTIONAL_FUNCTIONS = frozenset(
    {
        # These only read.
        *("CURSOR_KEY", "pg_sequence_last_value", "SEQUENCE_DATA", *AWAITED_READS.values(), "OLD_ROW_VERSION"),
        # These write to the transaction's buffer.
        *("pg_notify", "ROW_VERSION", "NEW_ROW_VERSION"),
        # These run nested statements.
        *("lo_creat", "lo_create", "lo_from_bytea", "lo_get", "lo_put", COMMENT),
    }
)


def effect_of_language(language: str) -> Effect:
    """Return the effect of the routines in a language."""
    return Effect.TRANSACTIONAL if language in _TRANSACTIONAL_LANGUAGES else Effect.EXTERNAL


def effect_of_function(name: str) -> Effect:
    """Return the effect of a built-in function that is defined with `has_effect`."""
    if name in (NEXT_VALUE, COLUMN_NUMBER):
        return Effect.REUSED
    return Effect.TRANSACTIONAL if name in _TRANSACTIONAL_FUNCTIONS else Effect.EXTERNAL
