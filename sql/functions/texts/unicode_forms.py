"""Unicode's normal forms, and its escapes in texts."""

import re
import sys
import unicodedata
from typing import Literal, cast

from dsdb.sql.errors import InvalidParameterError, SqlSyntaxError
from dsdb.sql.functions.registry import define
from dsdb.sql.text.characters import ascii_upper

_ESCAPE = re.compile(r"\\(?:(\\)|u?([0-9a-fA-F]{4})|\+([0-9a-fA-F]{6})|U([0-9a-fA-F]{8})|)")


def _normalize(text: str, form: str = "NFC") -> str:
    if ascii_upper(form) not in ("NFC", "NFD", "NFKC", "NFKD"):
        raise InvalidParameterError(f"invalid normalization form: {form}")
    return unicodedata.normalize(cast(Literal["NFC"], ascii_upper(form)), text)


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
    define(f"normalize({_arguments}) -> text", engine="{udf}", evaluate=_normalize, since=3)
    define(f"is_normalized({_arguments}) -> bool", engine="{udf}", evaluate=lambda text, *form: _normalize(text, *form) == text, since=3)
define("unistr(text) -> text", engine="{udf}", evaluate=_unistr, since=3)
