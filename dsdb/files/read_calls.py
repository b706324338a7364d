"""Finds the calls that read files in a statement, and parses their arguments, which must be literals.

read_csv(['a.csv', 'b.csv'], header = false, types = {'day': 'DATE'})
"""

import re
from collections.abc import Iterator
from typing import NamedTuple, TypeAlias

from dsdb.errors import translating_sql_errors
from dsdb.sql.text.scanner import MASKED_NAME, MASKED_STRING, masked, unquoted, written

Argument: TypeAlias = str | list[str] | dict[str, str]
"""A string, a number or a word; a list of these; or a struct of these."""

READERS = {
    **{f"read_{name}": name for name in ("parquet", "csv", "json", "arrow", "xlsx")},
    **dict.fromkeys(("read_json_auto", "read_ndjson", "read_ndjson_auto"), "json"),
    "read_csv_auto": "csv",
    "parquet_scan": "parquet",
}
"""The format that each function reads."""
# These patterns search masked texts.
_SCALAR = rf"(?>{MASKED_STRING}|-?\w+)"
_FIELD = rf"({MASKED_STRING}|{MASKED_NAME})\s*:\s*({_SCALAR})"
_PATHS = rf"{MASKED_STRING}|\[\s*(?:{MASKED_STRING}\s*(?:,\s*|(?=\])))+\]"
_VALUE = rf"{_SCALAR}|\[\s*(?:{_SCALAR}\s*(?:,\s*|(?=\])))*\]|\{{\s*(?:{_FIELD}\s*(?:,\s*|(?=\}})))*\}}"
_OPTION = re.compile(rf"\s*,\s*(?P<option>\w+)\s*(?:=>|:=|=)\s*(?P<value>{_VALUE})")
_CALL = re.compile(
    rf"\b(?P<function>{'|'.join(READERS)})\s*\(\s*(?P<paths>{_PATHS})(?P<options>(?:{_OPTION.pattern})*)\s*\)", re.IGNORECASE
)


class ReadCall(NamedTuple):
    """Files to read as one table.  paths: names, patterns or URLs.  options: by their names in lower case."""

    paths: list[str]
    options: dict[str, Argument]


def calls_in(sql: str) -> Iterator[tuple[int, int, ReadCall]]:
    """Yield the start, the end and the arguments of each call.  Its function gives the option `format`.  Raises DatabaseError."""
    words = masked(sql)
    for call in _CALL.finditer(words):
        with translating_sql_errors():
            paths = _argument(written(sql, call, "paths"))
            given = _OPTION.finditer(words, *call.span("options"))
            options = {each["option"].lower(): _argument(written(sql, each, "value")) for each in given}
        options["format"] = READERS[call["function"].lower()]
        yield call.start(), call.end(), ReadCall([paths] if isinstance(paths, str) else list(paths), options)


def _argument(text: str) -> Argument:
    words = masked(text)
    if words.startswith("["):
        return [_scalar(written(text, item)) for item in re.finditer(_SCALAR, words)]
    if words.startswith("{"):
        return {_scalar(written(text, field, 1)): _scalar(written(text, field, 2)) for field in re.finditer(_FIELD, words)}
    return _scalar(text)


def _scalar(text: str) -> str:
    """Return the value of a literal or name.  A word keeps its capitals."""
    return unquoted(text) if masked(text)[0] in "'\"" else text
