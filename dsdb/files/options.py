"""Options for reading and writing files, from COPY, the commands and `read_csv`.  Their names are in lower case."""

import re
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

import msgspec

from dsdb.errors import ProgrammingError
from dsdb.large_imports import deferrable_imports

with deferrable_imports():
    from dsdb.files.containers import check_content, format_in
    from dsdb.files.encodings import encoding_of
    from dsdb.files.locations import Location, compressed, public_name

if TYPE_CHECKING:
    from dsdb.sql.types.sql_type import SqlType


FORMATS = ("csv", "parquet", "arrow", "jsonl", "text", "xlsx")
TEXT_FORMATS = ("csv", "jsonl", "text", "xlsx")
"""Formats whose values are read as texts."""
SUFFIXES = {
    ".csv": "csv",
    ".tsv": "csv",
    ".parquet": "parquet",
    ".pq": "parquet",
    ".arrow": "arrow",
    ".arrows": "arrow",
    ".ipc": "arrow",
    ".feather": "arrow",
    ".jsonl": "jsonl",
    ".ndjson": "jsonl",
    ".json": "jsonl",
    ".xlsx": "xlsx",
}
_NAMES = "FORMAT, HEADER, DELIMITER, NULL, QUOTE, ESCAPE, ENCODING, DECIMAL, DATE_FORMAT, SKIP, SHEET"
_NOT_FOR_SHEETS = frozenset({"delimiter", "quote", "escape", "encoding"})
_PACKED = re.compile(r"\.(?:xz|lz4|gzip|zstd)$", re.IGNORECASE)
"""Extensions of compressions that are only read."""


class FileOptions(msgspec.Struct, frozen=True, kw_only=True):
    """Options for reading or writing a file.

    null: the text of an unquoted field that means NULL.  quote, escape: may be empty.
    finds_delimiter: no delimiter was given, so the reader detects it.
    encoding: Python's name of it; None for UTF-8, or the encoding of a byte-order mark.
    decimal: the decimal separator, None if it was not given.  date_order: "DMY", "MDY" or "YMD", for ambiguous dates.
    skip: number of lines before the header.  sheet: the title of a workbook's sheet.
    ignores_extra: leave out columns and keys that the table lacks.

    Only queries have the rest (`queried_files`).  names: of the first columns, or the wanted keys of JSON.  types: replace the inferred
    ones, by names in lower case.  has_duckdb_names: unnamed columns are column0 and so on, and repeated names are numbered.
    ignores_errors: leave out bad rows.  unites_by_name: files need no common column.  is_queried: a query reads the file.
    """

    format: str
    header: bool = True
    delimiter: str = ","
    null: str = ""
    quote: str = '"'
    escape: str = ""
    finds_delimiter: bool = False
    encoding: str | None = None
    decimal: str | None = None
    date_order: str | None = None
    skip: int = 0
    sheet: str | None = None
    ignores_extra: bool = False
    names: tuple[str, ...] = ()
    types: "dict[str, SqlType]" = {}
    has_duckdb_names: bool = False
    ignores_errors: bool = False
    unites_by_name: bool = False
    is_queried: bool = False

    @property
    def is_csv(self) -> bool:
        """Whether the rows are read as csv, as those of a sheet are."""
        return self.format in ("csv", "xlsx")


def format_of(name: str) -> str | None:
    """Return the format for a file name's extension; None if it is unknown."""
    plain, _ = compressed(public_name(name).lower())
    return next((found for suffix, found in SUFFIXES.items() if plain.endswith(suffix)), None)


def options_of(name: str, given: dict[str, str], others: Sequence[str] = ()) -> FileOptions:
    """Return the options of a file.  The file name determines those that are not given.  Raises ProgrammingError.

    others: the names of the caller's own options, for a hint.
    """
    known, name = dict(given), public_name(name)
    found = known.pop("format", "").lower() or format_of(name)
    if found in ("json", "ndjson"):
        found = "jsonl"
    if found not in FORMATS:
        raise ProgrammingError(
            f"the format of {name} is {'not known' if found is None else found}",
            hint=f"Check the file's name, or give FORMAT (--format): {', '.join(FORMATS)}.",
        )
    misplaced = known.keys() & (_NOT_FOR_SHEETS if found == "xlsx" else {"sheet"})
    if misplaced:
        raise ProgrammingError(f"{min(misplaced).upper()} is no option for {found}")
    is_text = found == "text"
    delimiter = known.get("delimiter", "\t" if is_text or (found != "xlsx" and ".tsv" in name.lower()) else ",")
    delimiter = {"\\t": "\t", "tab": "\t"}.get(delimiter, delimiter)
    quote = "" if is_text else known.pop("quote", '"')
    escape = "" if is_text else known.pop("escape", "")
    _check_characters(delimiter, quote, escape)
    options = FileOptions(
        format=found,
        header=is_true("HEADER", known.pop("header", "true")),
        delimiter=delimiter,
        finds_delimiter=found not in ("text", "xlsx") and "delimiter" not in known,
        null=known.pop("null", "\\N" if is_text else ""),
        quote=quote,
        escape="" if escape == quote else escape,
        encoding=_taken(known, "encoding", encoding_of),
        decimal=_taken(known, "decimal", _decimal_of),
        date_order=_taken(known, "date_format", date_order_of),
        skip=_taken(known, "skip", _count_of) or 0,
        sheet=known.pop("sheet", None),
        ignores_extra=is_true("IGNORE_EXTRA", known.pop("ignore_extra", "false")),
    )
    known.pop("delimiter", None)
    if known:
        hint = f"There are {', '.join([_NAMES, *map(str.upper, others)])} and IGNORE_EXTRA."
        raise ProgrammingError(f"there is no option {min(known).upper()}", hint=hint)
    return options


def reading_options(file: Location, given: dict[str, str], others: Sequence[str] = ()) -> FileOptions:
    """Return the options for reading a file.  Its content, and then its name, determine those not given.  Raises DatabaseError."""
    found, wanted = format_in(file), given.get("format", "").lower()
    if found in FORMATS and (not wanted or (wanted, found) == ("csv", "xlsx")):
        given = {**given, "format": found}
    elif found is None and not wanted and "sheet" not in given and format_of(file.name) == "xlsx":
        # Some programs give csv files this name, so that Excel opens them.
        given = {**given, "format": "csv"}
    elif not wanted and file.name.lower().endswith(".zip"):
        check_content(file, "zip")
    return options_of(_PACKED.sub("", file.name), given, others)


def _taken[T](known: dict[str, str], name: str, read: Callable[[str], T]) -> T | None:
    return read(known.pop(name)) if name in known else None


def is_true(name: str, text: str) -> bool:
    """Parse a boolean option.  Raises ProgrammingError."""
    if text.lower() not in ("true", "on", "1", "false", "off", "0"):
        raise ProgrammingError(f"{name} is {text!r}", hint="It is true or false.")
    return text.lower() in ("true", "on", "1")


def _check_characters(delimiter: str, quote: str, escape: str) -> None:
    signs = [sign for sign in (delimiter, quote, escape) if sign]
    if not delimiter or any(len(sign) != 1 or not sign.isascii() or sign in "\r\n" for sign in signs):
        raise ProgrammingError(
            "DELIMITER, QUOTE and ESCAPE are one ASCII character each", hint="QUOTE and ESCAPE may be empty: there is none."
        )
    if delimiter in (quote, escape):
        raise ProgrammingError("DELIMITER is another character than QUOTE and ESCAPE")


def _decimal_of(text: str) -> str:
    if text not in (".", ","):
        raise ProgrammingError(
            f"DECIMAL is {text!r}", hint="It is '.' or ',': what stands before the decimals, the other between thousands."
        )
    return text


def date_order_of(text: str) -> str:
    """Return the order of day, month and year in a format such as DD/MM/YYYY, %d/%m/%Y or DMY.  Raises ProgrammingError."""
    found = "".join(dict.fromkeys(re.findall("[dmy]", text.lower().replace("%b", "m"))))
    if found not in ("dmy", "mdy", "ymd"):
        raise ProgrammingError(f"DATE_FORMAT is {text!r}", hint="It is DD/MM/YYYY, MM/DD/YYYY or YYYY/MM/DD, with any signs between.")
    return found.upper()


def _count_of(text: str) -> int:
    if not text.isdecimal():
        raise ProgrammingError(f"SKIP is {text!r}", hint="It is the number of lines above the header.")
    return int(text)
