"""Binds the reading of a text that may have a word such as `now`, whose value each run decides anew.

    '[now,)'::tstzrange      ─▶  READ_BY_CLOCK('[now,)', now())
    ('today'::text)::date    ─▶  READ_BY_CLOCK('today', now())
    $1::date, for a text     ─▶  READ_BY_CLOCK($1, now())

Not here: a literal that is one date or time, for which older nodes have the functions (`leaves`), and parameters that have no declared type
(`dsdb.sql.statements.plan_cache`).
"""

from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Any

from dsdb.sql.bind.scalars.session_formats import current_formats
from dsdb.sql.bind.stored.notes import note_since
from dsdb.sql.functions.rows.general import define_of_rows
from dsdb.sql.ir.scalars import Scalar, call_by_key, constant, parameter
from dsdb.sql.types.sql_type import TEXT, TIMESTAMPTZ, SqlType
from dsdb.sql.types.styles.formats import Formats
from dsdb.sql.types.text_format import text_reader
from dsdb.sql.types.times.clock import read_by_clock

FORMAT_OF_CLOCK_WORDS = 5
"""The first version of the cluster whose nodes have READ_BY_CLOCK."""
_NOW = -1
"""The number of the parameter that has the value of now() (`binder.STATEMENT_VALUES`)."""
_READERS_MAX = 8


def clock_reading(text: Scalar, target: SqlType) -> Scalar:
    """Make the call that reads a node of type TEXT as a type, in the present formats."""
    note_since(FORMAT_OF_CLOCK_WORDS)
    arguments = [text, parameter(_NOW, TIMESTAMPTZ, nullable=False), constant("|".join(current_formats()), TEXT)]
    return call_by_key("READ_BY_CLOCK(text,timestamptz,text)", arguments, target, nullable=text.is_nullable)


def _reading(_: Sequence[SqlType], target: SqlType) -> Callable[[str, int, str], Any]:
    @lru_cache(_READERS_MAX)
    def reader(settings: str) -> tuple[Formats, Callable[[str], Any]]:
        formats = Formats(*settings.split("|"))
        return formats, text_reader(target, formats)

    def evaluate(text: str, now: int, settings: str) -> Any:
        formats, read = reader(settings)
        return read_by_clock(now, formats.zone, read, text)

    return evaluate


define_of_rows(f"READ_BY_CLOCK(text, timestamptz, text) -> any since={FORMAT_OF_CLOCK_WORDS}", _reading)
