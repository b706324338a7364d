"""Detects the layout of a csv file by its first rows: the delimiter, the header, and the beginning of the data.

Invariants:
- Ambiguous files are not guessed.  If several delimiters fit, a comma is chosen only if there is a header; otherwise the user must give
  DELIMITER.
- Given options always apply, whatever the rows look like.
- No hint suggests skipping a line that looks like a row of the data.
"""

import contextlib
import re
from collections import Counter
from collections.abc import Sequence

import msgspec

from dsdb.errors import DataError, ProgrammingError
from dsdb.files.options import FileOptions
from dsdb.files.text_pieces import quote_fault
from dsdb.protocol.delimited import Dialect, Field, QuoteError
from dsdb.sql.text.plurals import counted

_CANDIDATES = (b",", b";", b"\t", b"|")
_SAMPLE_ROWS = 50
_TITLE_ROWS_MAX = 20
_EXCEL_LINE = re.compile(rb'"?sep=(.)"?\r?\n', re.IGNORECASE)
"""A first line that tells Excel the delimiter."""
_DECIMAL_COMMA = re.compile(rb"[+-]?\d+,\d+")
_NUMBER = re.compile(r"[+-]?\d+([.,]\d+)?")
_VALUE = re.compile(r"\W*\d")
"""The beginning of a number, an amount or a date, which few names have."""
_YEAR = re.compile(r"(?:19|20)\d\d")


class CsvLayout(msgspec.Struct, frozen=True, kw_only=True):
    """The layout of a csv file.

    names: names in the header, () if there is none.  line: line number of the header.  width: number of columns.
    begin: number of bytes before the first row of data.
    undecoded: a name of the header that is not UTF-8.
    surplus: how many more fields each row of data has, which are empty; negative if the header has empty ones that the rows lack.
    """

    dialect: Dialect
    names: tuple[str, ...]
    width: int
    begin: int
    line: int = 1
    surplus: int = 0
    undecoded: bytes | None = None


def layout_of(name: str, data: bytes, options: FileOptions, known: Sequence[str] = (), width: int = 0) -> CsvLayout:
    """Detect the layout of a file.

    data: the first lines of the file.  known: names that the header may have.  width: expected number of columns, 0 if unknown.
    Raises DataError, ProgrammingError.
    """
    dialect = Dialect(options.delimiter.encode(), options.quote.encode(), options.escape.encode())
    begin = _offset_after_lines(data, options.skip)
    excel = _EXCEL_LINE.match(data, begin)
    if excel is not None:
        begin = excel.end()
    if options.finds_delimiter:
        delimiter = excel[1] if excel is not None else _delimiter(name, data, begin, dialect, options, known, width)
        dialect = msgspec.structs.replace(dialect, delimiter=delimiter)
    rows = first_rows(data, begin, dialect)
    if not rows:
        return _without_rows(name, data, begin, dialect, 0 if options.header else width)
    if not options.header:
        surplus = _surplus(rows, width) if width and options.format == "csv" else 0
        return CsvLayout(dialect=dialect, names=(), width=width or len(rows[0].fields), begin=begin, surplus=surplus)
    if _is_padded(rows):
        dialect = msgspec.structs.replace(dialect, is_padded=True)
        rows = first_rows(data, begin, dialect)
        if not rows:
            return _without_rows(name, data, begin, dialect, 0)
    surplus = _surplus_below(rows) if options.format == "csv" else 0
    if not (options.ignores_extra and {one.lower() for one in known} & {one.lower() for one in rows[0].names}):
        _check_header(name, _cut(rows) if surplus else rows, known)
    header = rows[0]
    names = tuple(header.names)
    undecoded = next((field.text for field in header.fields if field.text.decode(errors="replace").encode() != field.text), None)
    return CsvLayout(
        dialect=dialect, names=names, width=len(names), begin=header.end, line=header.line, surplus=surplus, undecoded=undecoded
    )


def _without_rows(name: str, data: bytes, begin: int, dialect: Dialect, width: int) -> CsvLayout:
    """Return the layout of a file whose first row is empty or invalid.  width: 0 if only that row could determine it.  Raises DataError."""
    rest = data[begin:]
    if not rest.strip():
        # In a file with one column, an empty line is a row with NULL.
        return CsvLayout(dialect=dialect, names=(), width=width, begin=begin if width == 1 else len(data))
    try:
        for record in dialect.records(rest):
            if record[1].strip():
                break
    except QuoteError as error:
        if not width or error.end is not None:
            raise quote_fault(name, str(error.place), error, rest, data.count(b"\n", 0, begin) + 1) from None
    return CsvLayout(dialect=dialect, names=(), width=width, begin=begin)


class Row(msgspec.Struct, frozen=True):
    """One of the first rows.  line: its first line.  end: offset of its end."""

    line: int
    end: int
    fields: list[Field]

    @property
    def names(self) -> list[str]:
        """The fields as column names."""
        return [field.text.decode(errors="replace").strip() for field in self.fields]


def first_rows(data: bytes, begin: int, dialect: Dialect) -> list[Row]:
    """Return the first rows that are not empty, up to an invalid one.  Reading the data will report its error."""
    rows: list[Row] = []
    line = data.count(b"\n", 0, begin) + 1
    with contextlib.suppress(QuoteError):
        for record in dialect.records(data[begin:]):
            if record[1].strip():
                rows.append(Row(line, begin + record.end(), dialect.fields(record[1])))
            line += record[0].count(b"\n")
            if len(rows) == _SAMPLE_ROWS:
                break
    return rows


def _surplus(rows: Sequence[Row], width: int) -> int:
    """Return the number of empty fields with which all rows end beyond a width.

    If only some rows have them, these more likely have a stray delimiter, which has shifted their values.
    """
    widths = {len(row.fields) for row in rows}
    has_values = any(field.is_quoted or field.text.strip() for row in rows for field in row.fields[width:])
    return 0 if len(widths) != 1 or has_values else max(widths.pop() - width, 0)


def _surplus_below(rows: Sequence[Row]) -> int:
    """Return `CsvLayout.surplus` of rows that begin with the header."""
    header, *data = rows
    widths = {len(row.fields) for row in data}
    return _surplus(data, len(header.fields)) or (-_surplus([header], widths.pop()) if len(widths) == 1 else 0)


def _cut(rows: Sequence[Row]) -> list[Row]:
    """Return rows with the width of the narrowest."""
    width = min(len(row.fields) for row in rows)
    return [msgspec.structs.replace(row, fields=row.fields[:width]) for row in rows]


def _is_padded(rows: Sequence[Row]) -> bool:
    """Return whether a space follows each delimiter, except before quoted and empty fields."""
    others = {field.text[:1] for row in rows for field in row.fields[1:] if not field.is_quoted}
    return len(rows[0].fields) > 1 and rows[0].fields[1].text[:1] == b" " and others <= {b" ", b""}


def _offset_after_lines(data: bytes, count: int) -> int:
    at = 0
    for _ in range(count):
        at = data.find(b"\n", at) + 1
        if not at:
            return len(data)
    return at


class _Trial(msgspec.Struct, frozen=True, kw_only=True):
    """How well a delimiter divides the first rows."""

    delimiter: bytes
    rows_alike: int = 0
    """The number of rows with the most common width; 0 if that is one field."""
    fits: bool = False
    """All rows have one width, which is the expected one."""
    only_ends_header: bool = False
    """As the comma in `a;b;c,` does."""


def _delimiter(name: str, data: bytes, begin: int, dialect: Dialect, options: FileOptions, known: Sequence[str], width: int) -> bytes:
    """Detect the delimiter.  Raises ProgrammingError if two are equally likely."""
    if width == 1:
        return dialect.delimiter
    folded = {one.lower() for one in known}
    # The first entry wins if no delimiter divides the rows.
    trials = [_Trial(delimiter=dialect.delimiter)]
    for delimiter in dict.fromkeys((dialect.delimiter, *_CANDIDATES)):
        rows = first_rows(data, begin, msgspec.structs.replace(dialect, delimiter=delimiter))
        if not rows:
            continue
        if options.header and folded.issuperset(map(str.lower, rows[0].names)):
            return delimiter
        trials.append(_trial(delimiter, rows, width, has_header=options.header))
    fitting = _fitting(trials)
    if not fitting:
        return max(trials, key=lambda trial: trial.rows_alike).delimiter
    if len(fitting) == 1:
        return fitting[0]
    if dialect.delimiter not in fitting or (not options.header and _has_decimal_commas(data, begin, dialect)):
        found = " or ".join("a tab" if one == b"\t" else repr(one.decode()) for one in fitting)
        raise ProgrammingError(f"{name}: the delimiter may be {found}", hint="Give the DELIMITER.")
    return dialect.delimiter


def _trial(delimiter: bytes, rows: Sequence[Row], width: int, *, has_header: bool) -> _Trial:
    """Judge a delimiter by the rows that it gives.  width: expected number of columns, 0 if unknown."""
    names = rows[0].names
    only_ends_header = has_header and len(names) > 1 and len(_without_end(names)) == 1
    if has_header and _surplus_below(rows) and len(_cut(rows)[0].fields) > 1:
        rows = _cut(rows)
    [(common, count)] = Counter(len(row.fields) for row in rows).most_common(1)
    if common <= 1:
        return _Trial(delimiter=delimiter)
    fits = count == len(rows) and (width in (0, common) or bool(_surplus(rows, width)))
    return _Trial(delimiter=delimiter, rows_alike=count, fits=fits, only_ends_header=only_ends_header)


def _fitting(trials: Sequence[_Trial]) -> list[bytes]:
    """Return the delimiters that fit.  One that only ends the header counts only if no other divides the names."""
    fitting = [trial for trial in trials if trial.fits]
    dividing = [trial for trial in fitting if not trial.only_ends_header]
    return [trial.delimiter for trial in dividing or fitting]


def _has_decimal_commas(data: bytes, begin: int, dialect: Dialect) -> bool:
    """Return whether every comma may be a decimal separator."""
    rows = first_rows(data, begin, msgspec.structs.replace(dialect, delimiter=b";"))
    return dialect.delimiter == b"," and all(
        b"," not in f.text or _DECIMAL_COMMA.fullmatch(f.text.strip()) for row in rows for f in row.fields
    )


def _check_header(name: str, rows: Sequence[Row], known: Sequence[str]) -> None:
    """Raise DataError if the first row is not a header, but a title, a group of columns, or data."""
    names = rows[0].names
    where, shown = f"{name}, line {rows[0].line}", ", ".join(names)[:80]
    if known:
        if (below := _known_header_below(rows, known)) is not None:
            raise _no_header(where, f"{shown!r} is no header of the table, but line {below.line} is", below.line - 1)
        return
    _refuse_title_row(rows, where, shown)
    if _are_data(names):
        hint = "Give HEADER false (--no-header) if rows begin there, else name the columns by letters."
        raise DataError(f"{where}: {shown!r} looks like a row, and not like a header", sqlstate="22P04", hint=hint)


def _known_header_below(rows: Sequence[Row], known: Sequence[str]) -> Row | None:
    """Return a later row that has only known names, if the first row has others."""
    folded = {one.lower() for one in known}
    if folded.issuperset(one.lower() for one in rows[0].names if one):
        return None
    return next((row for row in rows[1:_TITLE_ROWS_MAX] if folded.issuperset(one.lower() for one in row.names)), None)


def _refuse_title_row(rows: Sequence[Row], where: str, shown: str) -> None:
    """Raise DataError if the first row leaves columns without a name, and is likely to be a title.  where, shown: its place and text."""
    names = rows[0].names
    width = Counter(len(row.fields) for row in rows[1:] or rows).most_common(1)[0][0]
    is_narrow, named = width > len(names), _without_end(names)
    has_unnamed_values = any(field.text.strip() for row in rows for field in row.fields[len(named) : len(names)])
    if not (is_narrow or "" in named[1:] or has_unnamed_values):
        return
    # A title leaves most columns without a name.  Otherwise the row is the header, unless a better one follows.
    is_title = 2 * sum(map(bool, names)) <= max(width, 3)
    below = _header_below(rows, width, is_title=is_title)
    if is_narrow or is_title or below is not None:
        what = f"{counted(len(names), 'field')}, and {width} below" if is_narrow else "some columns have no name"
        error = _no_header(where, f"{shown!r} is no header: {what}", None if below is None else below.line - 1)
        if len(names) == 1:
            error.hint = f"{error.hint} DELIMITER ',' if there is one column."
        raise error


def _no_header(where: str, what: str, skip: int | None) -> DataError:
    hint = "Name all columns in the header, or give SKIP (--skip): the number of lines above it."
    hint = hint if skip is None else f"Give SKIP {skip} (--skip {skip})."
    return DataError(f"{where}: {what}", sqlstate="22P04", hint=f"{hint} HEADER false (--no-header) if there is none.")


def _header_below(rows: Sequence[Row], width: int, *, is_title: bool) -> Row | None:
    """Return a later row that is likely to be the header.  width: of most rows.  is_title: the first row is unlikely to be."""
    for place, row in enumerate(rows[1:_TITLE_ROWS_MAX], start=1):
        names, data = _without_end(row.names), [_kinds(each) for each in rows[place + 1 :]]
        is_complete = len(row.fields) >= width and len(names) > 1 and "" not in names[1:] and len(set(names)) == len(names)
        if not is_complete or any(map(_is_value, names)) or not data:
            continue
        if any(_kinds(above) in data for above in rows[1:place]):
            return None
        with_values = {at for kinds in data for at, kind in enumerate(kinds) if kind == "value"}
        named = {at for at, one in enumerate(rows[0].names) if one}
        if is_title or len(with_values) > 1 or with_values - named:
            return row
    return None


def _kinds(row: Row) -> list[str]:
    return ["value" if _is_value(text) else "word" if text else "" for text in row.names]


def _is_value(text: str) -> bool:
    return _VALUE.match(text) is not None and _YEAR.fullmatch(text) is None


def _without_end(names: list[str]) -> list[str]:
    """Remove empty names at the end, because some programs add an empty column to each row."""
    while names and not names[-1]:
        names = names[:-1]
    return names


def _are_data(names: Sequence[str]) -> bool:
    """Return whether a name looks like data: a number that is neither a year nor part of a series."""
    numbers = [one for one in names if _NUMBER.fullmatch(one)]
    is_series = [str(int(numbers[0]) + at) for at in range(len(numbers))] == numbers if numbers and numbers[0].isdecimal() else False
    return bool(numbers) and not (is_series and len(numbers) > 1) and not all(map(_YEAR.fullmatch, numbers))
