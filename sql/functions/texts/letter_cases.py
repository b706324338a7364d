"""Unicode's normal forms and escapes, and lower() and upper() where a locale decides: in Turkish the lower case of I has no dot."""

import re
import string
import sys
from functools import partial
from typing import Literal, cast

from dsdb.sql.errors import InvalidParameterError, SqlSyntaxError
from dsdb.sql.functions.registry import define
from dsdb.sql.text.characters import ascii_upper
from dsdb.sql.text.unicode import casefold, initcap, normalize
from dsdb.sql.types.collation import in_case, is_turkic
from dsdb.sql.types.duckdb_operands import once

IN_LOCALE = {"lower": "LOWER_IN", "upper": "UPPER_IN", "initcap": "INITCAP_IN", "casefold": "CASEFOLD_IN"}
"""The names of the functions that also take the locale.  Users cannot call them, because function names are folded to lower case."""

for _name, _method in (("lower", "toLower"), ("upper", "toUpper"), ("initcap", "toTitle")):
    define(f"{IN_LOCALE[_name]}(text, text) -> text", duckdb="{udf}", evaluate=partial(in_case, _method))

_TURKIC = str.maketrans({"I": "\u0131", "\u0130": "i"})


def _folded(text: str, locale: str) -> str:
    return casefold(text.translate(_TURKIC) if is_turkic(locale) else text)


define("CASEFOLD_IN(text, text) -> text", duckdb="{udf}", evaluate=_folded)

IN_ASCII = {"lower": "LOWER_ASCII", "upper": "UPPER_ASCII", "initcap": "INITCAP_ASCII", "casefold": "LOWER_ASCII"}
"""The names of those that change only the letters of ASCII."""


def _define_in_ascii(name: str, old: str, new: str) -> None:
    table = str.maketrans(old, new)
    # DuckDB's own function is far faster than its translate(), and gives the same for texts of ASCII.
    template = f"CASE WHEN strlen({{0}}) = length({{0}}) THEN {name}({{0}}) ELSE translate({{0}}, '{old}', '{new}') END"
    define(
        f"{IN_ASCII[name]}(text) -> text",
        duckdb=lambda call: once(template.format, *call.operands),
        evaluate=lambda text: text.translate(table),
    )


_define_in_ascii("lower", string.ascii_uppercase, string.ascii_lowercase)
_define_in_ascii("upper", string.ascii_lowercase, string.ascii_uppercase)
define("INITCAP_ASCII(text) -> text", duckdb="{udf}", evaluate=partial(re.compile("[A-Za-z0-9]+").sub, lambda word: initcap(word[0])))


# ---- Normal forms and escapes ----

_ESCAPE = re.compile(r"\\(?:(\\)|u?([0-9a-fA-F]{4})|\+([0-9a-fA-F]{6})|U([0-9a-fA-F]{8})|)")


def _normalize(text: str, form: str = "NFC") -> str:
    if ascii_upper(form) not in ("NFC", "NFD", "NFKC", "NFKD"):
        raise InvalidParameterError(f"invalid normalization form: {form}")
    return normalize(cast(Literal["NFC"], ascii_upper(form)), text)


def _unescaped(escape: re.Match[str]) -> str:
    if escape.lastindex is None:
        raise SqlSyntaxError("invalid Unicode escape", hint=r"Unicode escapes must be \XXXX, \+XXXXXX, \uXXXX, or \UXXXXXXXX.")
    if escape[1]:
        return "\\"
    code = int(escape[escape.lastindex], 16)
    if not 0 < code <= sys.maxunicode:
        raise InvalidParameterError(f"invalid Unicode code point: {code:04X}")
    return chr(code)


def _unistr(text: str) -> str:
    try:
        return _ESCAPE.sub(_unescaped, text).encode("utf-16", "surrogatepass").decode("utf-16")
    except UnicodeDecodeError:
        raise SqlSyntaxError("invalid Unicode surrogate pair") from None


for _arguments in ("text", "text, text"):
    define(f"normalize({_arguments}) -> text", duckdb="{udf}", evaluate=_normalize, since=3)
    define(f"is_normalized({_arguments}) -> bool", duckdb="{udf}", evaluate=lambda text, *form: _normalize(text, *form) == text, since=3)
define("unistr(text) -> text", duckdb="{udf}", evaluate=_unistr, since=3)
