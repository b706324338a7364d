"""Warnings about text files: rows that may not be data, such as totals, and columns whose inferred type may surprise.

Invariants:
- A warning never changes or drops a row, because such rows may also be real data.
"""

import re
from bisect import bisect_left
from typing import TYPE_CHECKING

from dsdb.files.local_formats import to_sql_format
from dsdb.files.options import FileOptions
from dsdb.files.text_pieces import Piece, Record
from dsdb.files.text_values import WantedColumn, parse_column
from dsdb.files.type_inference import ColumnType, time_type
from dsdb.sql.types.sql_type import TEXT, SqlType

if TYPE_CHECKING:
    import pyarrow as pa

SPELLINGS_MAX = 100_000
"""Different texts of a column with which all later ones are compared."""
_TOTAL = re.compile(
    r"(?:grand |sub-?)?totals?|sum|average|summe|gesamt(?:summe)?|insgesamt|somme|suma|totale|totaal|итого|всего|合计|总计|合計|總計|합계",
    re.IGNORECASE,
)
_NUMBER = r"[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?"
_LOCAL_NUMBER = "[+-]?\\d[\\d.,'\u2019\u00a0\u202f]*"
_AMOUNT = r"[+-]?(?:[$€£¥] ?[+-]?\d[\d.,]*|\d[\d.,]* ?[$€£¥%])"
_ISO_TIME = r"\d{4}-\d\d-\d\d(?:[T ]\d.*)?"
_SIGN = r"(?:\. ?|[/-])"
_LOCAL_DATE = rf"(?:\d{{1,2}}{_SIGN}\d{{1,2}}{_SIGN}(?:\d\d){{1,2}}|\d{{4}}{_SIGN}\d{{1,2}}{_SIGN}\d{{1,2}})\.?(?:[T ]\d.*)?"
_CLOCK = r"-?\d+:\d\d(?::\d\d(?:\.\d+)?)?(?i: ?[ap]\.?m\.?)?"
_NANOSECONDS = r".*\.\d{6}\d*[1-9].*"
_NO_VALUE = r"\\N|(?i:null|none|nil|#?n/?a)|-+|\?"
"""Common spellings of a missing value."""
_DOCUMENT = r"(?s:\{.*\}|\[.*\])"
_REASONS = (
    (_NUMBER, r"[+-]?0\d.*", "has a leading zero"),
    (_NUMBER, r"\+\d+", "may be a telephone number"),
    (_NUMBER, r"[+-]?\d{19,}|[^eE]{39,}", "has too many digits"),
    (_NUMBER, r".*[eE].*", "may be a code, or does not fit DOUBLE PRECISION"),
    (_ISO_TIME, _NANOSECONDS, "is finer than microseconds"),
    (_LOCAL_DATE, r"\d{1,2}[./-].*|\d{4}[./].*", "is read as a date only with DATE_FORMAT (--date-format)"),
    (_CLOCK, r"(?:-\d+|2[4-9]|[3-9]\d|\d{3,}):.*", "is a duration, which only an existing INTERVAL column takes"),
    (_CLOCK, r"\d:.*|.*[mM]\.?", "is a time in a form that only an existing TIME or INTERVAL column takes"),
    (_CLOCK, _NANOSECONDS, "is finer than microseconds"),
    (_LOCAL_NUMBER, r"[+-]?\d{1,3}(?:\D\d{3})+(?:[.,]\d+)?|[+-]?\d+,\d+", "is read as a number only with DECIMAL (--decimal)"),
    (f"{_AMOUNT}|{_NUMBER}", _AMOUNT, "has a unit"),
)
"""Why a column is text: the form of all its values, the form of a value that shows the reason, and the reason.  The first counts."""
_KINDS = ((_NUMBER, "number"), (_ISO_TIME, "date or time"), (_DOCUMENT, "JSON object or array"), ("(?i:true|false)", "truth value"))
_ALIKE_MIN = 3
"""A column counts as having a type if most values fit it, or if this many do and the others are all equal."""


def last_row_warning(piece: Piece) -> str | None:
    """Return a warning if the last row of a file may be a total or a footer, otherwise None."""
    columns = list(piece.columns.values())
    if len(columns) < 2 or piece.rows < 2:
        return None
    values = [column[piece.rows - 1].as_py() for column in columns]
    texts = [value.decode(errors="replace").strip() for value in values if value is not None]
    record = _record(piece, piece.rows - 1) if not texts else None
    if record is not None and not record.text.strip(' ,;|\t"'):
        what = "a row without values"
    elif texts and _TOTAL.fullmatch(texts[0].rstrip(":")) is not None:
        what = f'a row of totals, by its "{texts[0]}",'
    else:
        return None
    return f"line {(record or _record(piece, piece.rows - 1)).line}: {what} is taken as one of the table"


def text_warning(array: "pa.Array", piece: Piece, name: str, before: SqlType, too_long: str | None) -> str | None:
    """Return a warning that says why a column is TEXT; None if it is plainly text.

    before: its type by the rows above the piece.  too_long: see `ColumnType.too_long`.
    """
    import pyarrow as pa

    try:
        texts = array.cast(pa.string())
    except pa.ArrowInvalid:
        return None
    marked_as = piece.marked_as if name in piece.texts else None
    found = _reason(texts, before, marked_as) if too_long is None else _reason_of_digits(texts, too_long)
    if found is None:
        return None
    row, reason = found
    return f'line {_record(piece, row).line}, column "{name}": {texts[row].as_py()[:80]!r} {reason}, so the column is TEXT'


def _reason_of_digits(texts: "pa.Array", too_long: str) -> tuple[int, str]:
    """Return the row and the reason for numbers that no type holds together.  The long one may be in an earlier piece or file."""
    import pyarrow.compute as pc

    if (row := pc.index(texts, too_long).as_py()) >= 0:
        return row, "has too many digits"
    reason = f"or a value below it needs DOUBLE PRECISION, for which {too_long[:80]!r} has too many digits"
    return pc.index(texts.is_valid(), True).as_py(), reason


def _reason(texts: "pa.Array", before: SqlType, marked_as: str | None) -> tuple[int, str] | None:
    """Return the row that makes a column text, and why.  marked_as: how the file marks some values as text, so that they are no numbers."""
    if marked_as and _all_match(texts, _NUMBER):
        return _first(texts.is_valid(), True), f"or a value below it is {marked_as}"
    for form, shown, reason in _REASONS:
        if _all_match(texts, form) and (row := _first(_matching(texts, shown), True)) >= 0:
            return row, reason
    if _all_match(texts, _ISO_TIME):
        return _reason_of_times(texts)
    if found := _reason_of_outlier(texts, before, marked_as) or _reason_of_missing_value(texts):
        return found
    return None if before == TEXT else (_first(texts.is_valid(), True), f"or a value below it is no {before}")


def _reason_of_times(texts: "pa.Array") -> tuple[int, str]:
    """Return the row to blame in a column whose values all look like dates or times."""
    import pyarrow.compute as pc

    values = texts.drop_null()
    # The shortest beginning of the column that has no common type ends with the value to blame.
    end = bisect_left(range(1, len(values)), True, key=lambda count: time_type(values[:count]) is None)
    row = pc.indices_nonzero(texts.is_valid())[end].as_py()
    if time_type(values) is not None:
        row = _first(_matching(texts, _ISO_TIME), True)
    return row, "is no valid date or time" if time_type(texts.slice(row, 1)) is None else "mixes times with and without a zone"


def _reason_of_outlier(texts: "pa.Array", before: SqlType, marked_as: str | None) -> tuple[int, str] | None:
    """Return the first row that is not of the kind which the other values suggest."""
    import pyarrow.compute as pc

    for form, kind in _KINDS:
        is_alike = _matching(texts, form)
        others = texts.filter(pc.invert(is_alike))
        alike = len(texts) - texts.null_count - len(others)
        is_usual = alike > len(others) or (alike >= _ALIKE_MIN and len(others.unique()) == 1)
        is_expected = before != TEXT or (marked_as and form == _DOCUMENT)
        if len(others) and (is_usual or (alike and is_expected)):
            return _first(is_alike, False), f"is no {kind}"
    return None


def _reason_of_missing_value(texts: "pa.Array") -> tuple[int, str] | None:
    """Return the first row with a word for a missing value, if such words seem to be meant as NULL."""
    import pyarrow.compute as pc

    is_missing = _matching(texts, _NO_VALUE)
    if (row := _first(is_missing, True)) >= 0:
        others = ColumnType()
        others.add(texts.filter(pc.invert(is_missing)).cast("binary"))
        if others.type() != TEXT or _first(_matching(texts, r"\\N"), True) >= 0:
            return row, "stands for a missing value only if NULL (--null) names it"
    return None


def _matching(texts: "pa.Array", pattern: str) -> "pa.Array":
    import pyarrow.compute as pc

    return pc.match_substring_regex(texts, rf"^\s*(?:{pattern})\s*$")


def _all_match(texts: "pa.Array", pattern: str) -> bool:
    return _first(_matching(texts, pattern), False) < 0


def _first(chosen: "pa.Array", value: bool) -> int:
    """Return the first row that has a value, or -1."""
    import pyarrow.compute as pc

    return int(pc.index(chosen, value).as_py())


class Spellings:
    """Finds two texts of a column that become the same number, such as the versions 1.1 and 1.10."""

    def __init__(self, column: WantedColumn, options: FileOptions) -> None:
        self._column = column
        self._options = options
        self._seen: pa.Table | None = None
        """Different texts so far, with their values."""

    def warning(self, piece: Piece) -> str | None:
        """Return a warning if a piece has a number that is spelled otherwise in it, or in an earlier one."""
        import pyarrow as pa
        import pyarrow.compute as pc

        name, written = self._column.name, piece.columns[self._column.name].drop_null().unique()
        texts = pc.utf8_trim_whitespace(to_sql_format(written.cast(pa.string()), self._column.type, self._options))
        table = pa.table({"written": written, "text": texts, "value": parse_column(written, self._column, self._options)[0]})
        table = table.filter(pc.match_substring_regex(texts, r"\d"))
        if self._seen is not None:
            table = pa.concat_tables([self._seen, table.filter(pc.invert(pc.is_in(table["text"], self._seen["text"])))])
        self._seen = table[:SPELLINGS_MAX].combine_chunks()
        if len(table["value"].unique()) == len(table["text"].unique()):
            return None
        first: dict[object, tuple[bytes, str]] = {}
        for original, text, value in zip(*table.to_pydict().values()):
            earlier, earlier_text = first.setdefault(value, (original, text))
            if earlier_text != text:
                line = _record(piece, pc.index(piece.columns[name], original).as_py()).line
                remedy = "if they differ, load the file into a table with a TEXT column"
                return f'line {line}, column "{name}": {original.decode()!r} becomes the same number as {earlier.decode()!r}; {remedy}'
        return None


def _record(piece: Piece, row: int) -> Record:
    return next(record for record in piece.records() if record.number == row)
