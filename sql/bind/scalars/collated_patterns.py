"""Lets ILIKE and regular expressions follow the collation of their operands, where that has letters of its own.

a ILIKE b     ─▶   ILIKE_IN(a, b, 'tr')            the lower case of both, by the rules of the locale
a ~ b         ─▶   a ~ WITH_LETTERS(b, 'A')        "C" knows only the letters of ASCII, and ICU has other classes than the C library
"""

from dsdb.sql.bind.scalars.collations import present_locale
from dsdb.sql.functions import Overload
from dsdb.sql.functions.texts.regex import takes_pattern
from dsdb.sql.ir.scalars import Scalar, call_by_key, constant, nullable_of
from dsdb.sql.text.pattern_letters import ASCII, ICU
from dsdb.sql.types.collation import CODE_POINTS, Collation, is_of_icu, is_turkic
from dsdb.sql.types.sql_type import BOOL, TEXT


def _locale_of(collation: Collation | None) -> str:
    """Return the locale whose letters a collation has, as `Locale.cases` has it."""
    if collation is None or collation.is_default:
        locale = present_locale()
        return "" if locale is None else locale.cases
    if collation.locale == CODE_POINTS:
        return "" if collation.name == "C.utf8" else CODE_POINTS
    return collation.locale if not collation.name or is_of_icu(collation.name) or is_turkic(collation.locale) else ""


def ilike_in_collation(overload: Overload, arguments: list[Scalar], collation: Collation | None) -> Scalar | None:
    """Bind a call with fitted arguments if it is ILIKE, or the LIKE of CITEXT, and its collation has letters of its own."""
    name = overload.name
    if not (name.startswith("~~*") or (name == "~~" and overload.arguments[0] == "citext")) or not (locale := _locale_of(collation)):
        return None
    text, pattern, *escape = arguments
    if escape:
        pattern = call_by_key("like_escape(text,text)", [pattern, *escape], TEXT, nullable=any(map(nullable_of, arguments[1:])))
    is_array = pattern.type.is_array
    key = f"ILIKE_IN_{name[-3:]}(text,text[],text)" if is_array else "ILIKE_IN(text,text,text)"
    return call_by_key(key, [text, pattern, constant(locale, TEXT)], BOOL, nullable=is_array or any(map(nullable_of, arguments)))


def with_letters_of(overload: Overload, arguments: list[Scalar], collation: Collation | None) -> list[Scalar]:
    """Return the fitted arguments of any call, where a regular expression names the letters of its collation."""
    if len(arguments) < 2 or not takes_pattern(overload.name):
        return arguments
    # PostgreSQL's SUBSTRING … SIMILAR is a function in SQL, whose body has the default collation.
    if not (locale := _locale_of(None if overload.name == "SUBSTRING_SIMILAR" else collation)):
        return arguments
    text, pattern, *others = arguments
    type_ = pattern.type
    if not (text.type.is_text and (type_.element or type_).is_text):
        return arguments
    key = "ALL_WITH_LETTERS(text[],text)" if type_.is_array else "WITH_LETTERS(text,text)"
    letters = constant(ASCII if locale == CODE_POINTS else ICU, TEXT)
    return [text, call_by_key(key, [pattern, letters], type_, nullable=pattern.is_nullable), *others]
