"""Converts numbers and dates in local formats to SQL's, by the options DECIMAL and DATE_FORMAT.  It never guesses a format.

DECIMAL ','                 1.234,50     ─▶  1234.50
DATE_FORMAT 'DD/MM/YYYY'    5/12/2023    ─▶  2023-12-05
"""

import re
from decimal import Decimal
from typing import TYPE_CHECKING

from dsdb.files.options import FileOptions
from dsdb.sql.types.sql_type import SqlType

if TYPE_CHECKING:
    import pyarrow as pa

_GROUPS = "'\u2019 \u00a0\u2009\u202f"
"""Thousands separators that are allowed with any value of DECIMAL."""
_WORD = r"^\s*[+-]?(?i:nan|inf|infinity)\s*$"
_TWICE = re.compile(r"\s*(\d{1,2})([./-])(\d{1,2})\2(\d{4}|\d\d)(?!\d)")
_LOCAL_NUMBER = re.compile(r"\s*[+-]?\d[\d.,'\u2019\s]*,[\d.,'\u2019\s]*\s*")
_EXPONENT = re.compile(r"-?\d+(?:\.\d+)?[eE][+-]?\d{1,2}", re.ASCII)
_SIGN = "[./-]"
_ISO = r"^\d{4}-\d\d-\d\d"
_TWO_DIGITS = ((rf"^\s*(\d)({_SIGN})", r"0\1\2"), (rf"^(\d\d{_SIGN})(\d)({_SIGN})", r"\10\2\3"))
_YEAR_BEHIND = ((rf"^(\d\d{_SIGN}\d\d{_SIGN})([0-6]\d)(\D|$)", r"\120\2\3"), (rf"^(\d\d{_SIGN}\d\d{_SIGN})([7-9]\d)(\D|$)", r"\119\2\3"))
_WITH_POINTS = (
    (r"^\s*(\d+)\. (\d+)\. (\d)", r"\1.\2.\3"),
    (r"^\s*(\d+\.\d+\.\d+)\.( |$)", r"\1\2"),
)
"""They remove blanks between the parts, and a point at the end, as in the Hungarian 2023. 05. 06."""
_ORDERS = {
    "DMY": (*_TWO_DIGITS, *_YEAR_BEHIND, (rf"^(\d\d){_SIGN}(\d\d){_SIGN}(\d{{4}})", r"\3-\2-\1")),
    "MDY": (*_TWO_DIGITS, *_YEAR_BEHIND, (rf"^(\d\d){_SIGN}(\d\d){_SIGN}(\d{{4}})", r"\3-\1-\2")),
    "YMD": (
        (rf"^\s*([0-6]\d{_SIGN}\d{{1,2}}{_SIGN}\d{{1,2}})(\D|$)", r"20\1\2"),
        (rf"^\s*([7-9]\d{_SIGN}\d{{1,2}}{_SIGN}\d{{1,2}})(\D|$)", r"19\1\2"),
        (rf"^(\d{{4}}){_SIGN}(\d){_SIGN}", r"\1-0\2-"),
        (rf"^(\d{{4}}){_SIGN}(\d\d){_SIGN}(\d)(\D|$)", r"\1-\2-0\3\4"),
        (rf"^(\d{{4}}){_SIGN}(\d\d){_SIGN}(\d\d)", r"\1-\2-\3"),
    ),
}
"""Replacements, applied in order: days and months get two digits, years get four (1970 to 2069), then all parts get ISO's order."""


def to_sql_format(texts: "pa.Array", sql_type: SqlType, options: FileOptions) -> "pa.Array":
    """Convert texts to SQL's format of a type.  An invalid number or date becomes a text that SQL refuses too."""
    if sql_type.is_numeric and options.decimal is not None:
        return numbers(texts, options.decimal)
    if sql_type.has_date and options.date_order is not None:
        return dates(texts, options.date_order)
    return texts


def numbers(texts: "pa.Array", decimal: str) -> "pa.Array":
    """Remove thousands separators from numbers, and use a decimal point.  Other texts get a mark that makes them invalid."""
    import pyarrow.compute as pc

    group = f"[{re.escape(',' if decimal == '.' else '.')}{_GROUPS}]"
    point = re.escape(decimal)
    is_number = pc.match_substring_regex(
        texts, rf"^\s*[+-]?(?:\d+|\d{{1,3}}(?:{group}\d{{3}})+)?(?:{point}\d*)?(?:[eE][+-]?\d+)?\s*$|{_WORD}"
    )
    plain = pc.replace_substring(pc.replace_substring_regex(texts, group, ""), decimal, ".")
    return pc.if_else(is_number, plain, pc.binary_join_element_wise("?", texts, ""))


def whole_numbers(texts: "pa.Array", options: FileOptions, *, are_lists: bool) -> "pa.Array":
    """Spell floats such as 4.0 as integers, because pandas writes a column with gaps so.  Others stay, so that SQL refuses them.

    A float of more than 15 digits may have lost its last ones.  1.000 may be a thousand, unless JSON or DECIMAL says otherwise.
    """
    import pyarrow as pa
    import pyarrow.compute as pc

    is_json = options.format == "jsonl"
    if are_lists:
        return pc.replace_substring_regex(texts, r"\b(\d{1,15})\.0+(\s*[,\]])", r"\1\2") if is_json else texts
    zeros = "0+" if is_json or options.decimal is not None else "00?"
    texts = pc.replace_substring_regex(texts, rf"^(\s*[+-]?\d{{1,15}})\.{zeros}\s*$", r"\1")
    if not is_json or not pc.any(pc.match_substring(texts, "e", ignore_case=True)).as_py():
        return texts
    return pa.array([text and _without_exponent(text) for text in texts.to_pylist()], pa.string())


def _without_exponent(text: str) -> str:
    number = Decimal(text) if _EXPONENT.fullmatch(text) else None
    return str(int(number)) if number is not None and number.copy_abs() < 10**15 and number == int(number) else text


def dates(texts: "pa.Array", order: str) -> "pa.Array":
    """Convert dates to ISO's order, and keep the text after them.  Other texts, such as 9.90, stay unchanged."""
    import pyarrow.compute as pc

    ordered = texts
    for pattern, replacement in (*_WITH_POINTS, *_ORDERS[order]):
        ordered = pc.replace_substring_regex(ordered, pattern, replacement)
    return pc.if_else(pc.match_substring_regex(ordered, _ISO), ordered, texts)


def grouped(texts: "pa.Array") -> "pa.Array | None":
    """Return which numbers may have points as thousands separators, as 1.234; None if another number shows that points are decimal."""
    import pyarrow.compute as pc

    has_point = pc.fill_null(pc.match_substring(texts, "."), False)
    is_grouped = pc.fill_null(pc.match_substring_regex(texts, r"^\s*[+-]?[1-9]\d{0,2}(?:\.\d{3})+\s*$"), False)
    return is_grouped if has_point.equals(is_grouped) and pc.any(is_grouped).as_py() else None


def ambiguity(text: str, sql_type: SqlType) -> str | None:
    """Return the other meaning of a text that countries read as different values; None if it is unambiguous."""
    match = _TWICE.match(text) if sql_type.has_date else None
    if match is None:
        return None
    first, second, year = int(match[1]), int(match[3]), match[4]
    if len(year) == 4 and (first == second or first > 12 or second > 12):
        return None
    return f'"{text}" may begin with the day or with the month' + ("" if len(year) == 4 else ", or with the year")


def hint_of(text: str, sql_type: SqlType) -> str | None:
    """Return a hint with the option that would make a text a valid value of a type, or None."""
    if sql_type.has_date and _TWICE.match(text) is not None:
        return "Give the order: DATE_FORMAT 'DD/MM/YYYY' or 'MM/DD/YYYY' (--date-format)."
    if sql_type.is_numeric and _LOCAL_NUMBER.fullmatch(text) is not None:
        return "Give DECIMAL ',' for 1.234,5 or DECIMAL '.' for 1,234.5 (--decimal)."
    return None
