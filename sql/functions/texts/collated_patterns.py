"""Patterns where a collation decides: ILIKE in a locale, the letters of regular expressions, and the operators of `text_pattern_ops`.

Users cannot call the functions with capital names.  The binder chooses them (`dsdb.sql.bind.scalars.overloads`).
"""

import operator
from collections.abc import Callable
from functools import partial

from dsdb.large_imports import deferrable_imports
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import define
from dsdb.sql.functions.texts.strings import like
from dsdb.sql.text.pattern_letters import ASCII, with_letters
from dsdb.sql.text.unicode import lower
from dsdb.sql.types.collation import CODE_POINTS, in_case, is_turkic
from dsdb.sql.types.duckdb_operands import PrintedCall, constant_operand, literal_of, once
from dsdb.sql.types.sql_type import BOOL, TEXT
from dsdb.storage.arrays import Array

with deferrable_imports():
    from dsdb.sql.functions.texts.patterns.classes import folded

_like = like(ignore_case=False)


def _lower_in(text: str, locale: str) -> str:
    is_plain = locale == CODE_POINTS or (text.isascii() and not is_turkic(locale))
    return folded(text, ASCII) if is_plain else in_case("toLower", text, locale)


def ilike_in(text: str, pattern: str, locale: str) -> bool:
    """Match the lower case of a text with that of a pattern, by the rules of a locale of ICU, or of ASCII for CODE_POINTS."""
    return _like(_lower_in(text, locale), _lower_in(pattern, locale))


def _duckdb_ilike(call: PrintedCall) -> str:
    """Print ILIKE in a locale.  DuckDB's own is right for texts of ASCII, unless the locale is Turkic."""
    locale = literal_of(call.operands[2])
    if locale is None or is_turkic(locale):
        return f"{_ILIKE_UDF}({call.listed})"

    def printed(text: str, pattern: str) -> str:
        is_ascii = f"strlen({text}) = length({text}) AND strlen({pattern}) = length({pattern})"
        return (
            f"(CASE WHEN {is_ascii} THEN {text} ILIKE {pattern} ESCAPE '\\' ELSE {_ILIKE_UDF}({text}, {pattern}, {call.operands[2]}) END)"
        )

    return once(printed, *call.operands[:2])


def _duckdb_with_letters(call: PrintedCall) -> str:
    """Print a constant pattern as a literal, which lets DuckDB match it by itself."""
    pattern, letters = map(literal_of, call.operands)
    return (
        f"{_LETTERS_UDF}({call.listed})" if pattern is None or letters is None else constant_operand(with_letters(pattern, letters), TEXT)
    )


def _all_with_letters(patterns: Array, letters: str) -> tuple[str | None, ...]:
    return tuple([pattern and with_letters(pattern, letters) for pattern in patterns])


_ILIKE_UDF = define_udf("ILIKE_IN(text,text,text)", [TEXT] * 3, BOOL, ilike_in)
_LETTERS_UDF = define_udf("WITH_LETTERS(text,text)", [TEXT] * 2, TEXT, with_letters)
define("ILIKE_IN(text, text, text) -> bool", duckdb=_duckdb_ilike, evaluate=ilike_in)
define("WITH_LETTERS(text, text) -> text", duckdb=_duckdb_with_letters, evaluate=with_letters)
define("ALL_WITH_LETTERS(text[], text) -> text[]", duckdb="{udf}", evaluate=_all_with_letters)


def _compared(compare: Callable[[str, str], bool], key: Callable[[str], str], left: str, right: str) -> bool:
    return compare(key(left), key(right))


# Only ANY and ALL evaluate these.  Otherwise they are bound as comparisons (`dsdb.sql.bind.scalars.pattern_order`).
for _symbol, _compare in (("~<~", operator.lt), ("~<=~", operator.le), ("~>~", operator.gt), ("~>=~", operator.ge)):
    for _type, _key in (("text", str), ("bpchar", operator.methodcaller("rstrip", " ")), ("citext", lower)):
        define(f"{_symbol}({_type}, {_type}) -> bool", duckdb="{udf}", evaluate=partial(_compared, _compare, _key), since=5)
