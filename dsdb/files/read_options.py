"""The options of `read_csv` and its kin that COPY lacks: those of DuckDB for the names, types and origins of columns.

Invariants:
- An option is ignored only if it cannot change the result, as one that tunes DuckDB's reader.  Others apply, or are refused.
- Types have DuckDB's names in both dialects.
"""

import re
from collections.abc import Mapping
from typing import NamedTuple

from dsdb.errors import NotSupportedError, ProgrammingError, translating_sql_errors
from dsdb.files.options import date_order_of, is_true
from dsdb.files.read_calls import Argument
from dsdb.sql.types.sql_type import SqlType

_ALIASES = {
    **dict.fromkeys(("delim", "sep"), "delimiter"),
    **dict.fromkeys(("dtypes", "column_types"), "types"),
    **dict.fromkeys(("dateformat", "timestampformat"), "date_format"),
    "column_names": "names",
    "nullstr": "null",
    "decimal_separator": "decimal",
}
_TUNING = ("sample_size", "parallel", "compression", "buffer_size", "max_line_size", "maximum_line_size", "maximum_object_size")
"""dsdb infers types from all rows, tells a compression by the content, and takes lines of any length."""
_FIXED = {
    **dict.fromkeys(("null_padding", "normalize_names", "file_row_number", "binary_as_string", "store_rejects"), ("false", "0")),
    "records": ("auto", "true", "1"),
    "strict_mode": ("true", "1"),
}
"""The options of which only these values are supported."""
_FORMATS = {
    **dict.fromkeys(("names", "types", "all_varchar", "ignore_errors"), ("csv", "xlsx")),
    **dict.fromkeys(("columns", "auto_detect"), ("csv", "json")),
}
"""The options that only some functions have."""
_BARE_TYPE = re.compile(r"[a-z0-9]+(?=(?:\[\])?$)")


class ReadOptions(NamedTuple):
    """The options of a call.

    plain: those that COPY has too.  names: of the first columns.  types: by name, or of the first columns.  has_all_names: there are no
    other columns.  filename: the name of a column with the paths.  has_folders: folders such as year=2024 are columns; None to detect that.
    """

    plain: dict[str, str]
    names: tuple[str, ...]
    types: dict[str, SqlType] | list[SqlType]
    has_all_names: bool
    is_all_text: bool
    ignores_errors: bool
    unites_by_name: bool
    filename: str | None
    has_folders: bool | None
    folder_types: dict[str, SqlType]


def read_options(given: Mapping[str, Argument]) -> ReadOptions:
    """Parse the options of a call.  Raises DatabaseError."""
    known = _supported(given)
    columns = _struct(known, "columns")
    if columns and ("names" in known or "types" in known):
        raise ProgrammingError("COLUMNS cannot be given with NAMES or TYPES", hint="COLUMNS has both the names and the types.")
    if not _flag(known, "auto_detect", "true") and known["format"] == "csv":
        known = {"header": "false", "delimiter": ",", **known}
    names = tuple(columns or _list(known, "names"))
    if not all(names) or len(set(map(str.lower, names))) < len(names):
        raise ProgrammingError("the names of the columns must differ, and cannot be empty", sqlstate="42701")
    types = list(map(_type, _list(known, "types"))) if isinstance(known.get("types"), list) else _types(_struct(known, "types") or columns)
    filename = _text(known, "filename", "false")
    return ReadOptions(
        names=names,
        types=types,
        has_all_names=bool(columns),
        is_all_text=_flag(known, "all_varchar", "false"),
        ignores_errors=_flag(known, "ignore_errors", "false"),
        unites_by_name=_flag(known, "union_by_name", "false"),
        filename={"true": "filename", "1": "filename", "false": None, "0": None}.get(filename.lower(), filename),
        has_folders=_flag(known, "hive_partitioning", "true") if known.keys() & {"hive_partitioning", "hive_types"} else None,
        folder_types=_types(_struct(known, "hive_types")),
        plain={name: _text(known, name, "") for name in list(known)},
    )


def own_options(file_format: str) -> list[str]:
    """Return the names of the options that a format's function has besides those of COPY."""
    some = [name for name, formats in _FORMATS.items() if file_format in formats]
    return [*some, "union_by_name", "filename", "hive_partitioning", "hive_types"]


def _supported(given: Mapping[str, Argument]) -> dict[str, Argument]:
    """Return options by their main names, without those that change nothing."""
    if len({date_order_of(str(given[name])) for name in ("dateformat", "timestampformat") if name in given}) > 1:
        raise NotSupportedError("DATEFORMAT and TIMESTAMPFORMAT must have day, month and year in the same order", sqlstate="0A000")
    known = {_ALIASES.get(name, name): value for name, value in given.items() if name not in _TUNING}
    for name, values in _FIXED.items():
        if str(known.pop(name, values[0])).lower() not in values:
            raise NotSupportedError(f"the option {name.upper()} can only be {values[0]}", sqlstate="0A000")
    for name, formats in _FORMATS.items():
        if name in known and known["format"] not in formats:
            raise ProgrammingError(f"{name.upper()} is no option for {known['format']}")
    return known


def _text(known: dict[str, Argument], name: str, default: str) -> str:
    value = known.pop(name, default)
    if isinstance(value, list) and len(value) == 1:
        return value[0]
    if not isinstance(value, str):
        raise ProgrammingError(f"{name.upper()} takes one value")
    return value


def _flag(known: dict[str, Argument], name: str, default: str) -> bool:
    return is_true(name.upper(), _text(known, name, default))


def _list(known: dict[str, Argument], name: str) -> list[str]:
    if not isinstance(value := known.pop(name, []), list):
        raise ProgrammingError(f"{name.upper()} takes a list", hint=f"Write {name} = ['a', 'b'].")
    return value


def _struct(known: dict[str, Argument], name: str) -> dict[str, str]:
    if not isinstance(value := known.pop(name, {}), dict):
        raise ProgrammingError(f"{name.upper()} takes the names of columns with their types", hint=f"Write {name} = {{'day': 'DATE'}}.")
    return value


def _types(named: Mapping[str, str]) -> dict[str, SqlType]:
    return {name: _type(text) for name, text in named.items()}


def _type(text: str) -> SqlType:
    from dsdb.sql.parse.type_names import built_in_type  # it loads the parser
    from dsdb.sql.text.dialects import DUCKDB_TYPES

    if re.match(r"\s*(?:struct|map|union)\s*\(|.*\[\]\s*\[\]", text, re.IGNORECASE):
        raise NotSupportedError(f"the type {text} cannot be given to a column of a file", sqlstate="0A000", hint="Give it the type JSON.")
    spellings, name = {**DUCKDB_TYPES, "numeric": DUCKDB_TYPES["decimal"], "varchar": "text"}, text.strip().lower()
    if bare := _BARE_TYPE.match(name):
        name = spellings.get(bare[0], bare[0]) + name[bare.end() :]
    try:
        with translating_sql_errors():
            return built_in_type(name)
    except ValueError:
        raise ProgrammingError(f'type "{text}" does not exist', sqlstate="42704") from None
