"""Runs a text in DuckDB and in dsdb, on equal tables, and compares the names of the columns and the values."""

import enum
import json
import math
import re
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from decimal import Decimal
from pathlib import Path
from typing import Any, NamedTuple

import duckdb

import dsdb

TABLES = Path(__file__).with_name("tables.sql").read_text()
QUERIES = Path(__file__).with_name("queries.sql").read_text().splitlines()
_ORDERED = re.compile(r"ORDER BY [^()]*$")


def _execute(connection: Any, statement: str) -> Any:
    return connection.execute(statement)


class Verdict(enum.Enum):
    SAME = "DuckDB's answer"
    REFUSED = "refused"
    OTHER = "another answer"
    INVALID = "an error in DuckDB"


class Pair(NamedTuple):
    """A connection to each database."""

    ours: Any
    theirs: Any

    def compare(self, text: str, execute: Callable[[Any, str], Any] = _execute) -> tuple[Verdict, str]:
        """Return the verdict on the last statement of a text, and the reason."""
        try:
            expected = answer_of(self.theirs, text, execute)
        except (duckdb.Error, OverflowError) as error:
            return Verdict.INVALID, str(error)
        try:
            found = answer_of(self.ours, text, execute)
        except dsdb.Error as error:
            return Verdict.OTHER if error.sqlstate == "XX000" else Verdict.REFUSED, f"{error.sqlstate} {error}"
        if _is_same(found, expected):
            return Verdict.SAME, ""
        first = next((pair for pair in zip(found, expected) if not _is_same(*pair)), (len(found), len(expected)))
        return Verdict.OTHER, "{} instead of {}".format(*first)


@contextmanager
def pair(tables: str = TABLES) -> Iterator[Pair]:
    """Start both databases with some tables."""
    with closing(dsdb.connect(autocommit=True)) as ours, duckdb.connect(config={"threads": 1}) as theirs:
        ours.execute(f"{tables}; SET dialect = 'duckdb'")
        theirs.execute(tables)
        yield Pair(ours, theirs)


def answer_of(connection: Any, text: str, execute: Callable[[Any, str], Any] = _execute) -> list[Any]:
    """Return the names of the columns and the rows of the last statement of a text."""
    for statement in text.split("; "):
        cursor = execute(connection, statement)
    names, is_json = [column[0] for column in cursor.description], [str(column[1]) == "JSON" for column in cursor.description]
    rows = [
        [json.loads(value) if flag and isinstance(value, str) else value for value, flag in zip(row, is_json)] for row in cursor.fetchall()
    ]
    if text.startswith("SUMMARIZE"):
        # It gives the results of additions as texts.
        rows = [[_as_float(value) if name in ("avg", "std") else value for name, value in zip(names, row)] for row in rows]
    return [names, *(rows if _ORDERED.search(text) else sorted(rows, key=_sort_key))]


def _as_float(text: str | None) -> float | str | None:
    return float(text) if text is not None and re.fullmatch(r"-?\d+\.\d+(?:e[+-]\d+)?", text) else text


def _sort_key(value: Any) -> Any:
    if isinstance(value, list):
        return str(list(map(_sort_key, value)))
    return f"{float(value) + 0.0:.6g}" if isinstance(value, int | float | Decimal) else str(value)


def _is_same(one: Any, other: Any) -> bool:
    """Floats may differ by the order of additions.  A HUGEINT may be a decimal."""
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(_is_same, one, other))
    if isinstance(one, dict) and isinstance(other, dict):
        return list(one) == list(other) and all(map(_is_same, one.values(), other.values()))
    if isinstance(one, float) and isinstance(other, float):
        return math.isclose(one, other, rel_tol=1e-12, abs_tol=1e-14) or (math.isnan(one) and math.isnan(other))
    if isinstance(one, str) and isinstance(other, str):
        # The sign of a NaN depends on the processor.
        return one in (other, re.sub("(?i)-(?=nan)", "", other))
    return bool(one == other) and (type(one) is type(other) or (type(one), type(other)) == (Decimal, int))
