"""Parses the options of CREATE DATABASE.  All databases are alike, so each option but OWNER must name what dsdb does anyway."""

import re

from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.word_reader import Words

_BY_CODE_POINT = r"c|posix|c\.utf-?8"
_SUPPORTED = {
    "allow_connections": "true|on|1",
    "builtin_locale": _BY_CODE_POINT,
    "connection limit": "-1",
    "encoding": "utf-?8|unicode|6",
    "is_template": "false|off|0",
    "lc_collate": _BY_CODE_POINT,
    "lc_ctype": r"c|posix|.*\.utf-?8",
    "locale": _BY_CODE_POINT,
    "locale_provider": "libc|builtin",
    "owner": ".*",
    "strategy": "wal_log|file_copy",
    "tablespace": "pg_default",
    "template": "template[01]",
    **dict.fromkeys(("collation_version", "icu_locale", "icu_rules", "oid"), "(?!)"),
}
"""A pattern of the values that dsdb takes, by option."""
_HINT = "A new database is empty, has the encoding UTF8, and orders text by code point. Create it without this option."


def take_database_options(words: Words) -> str | None:
    """Read the options up to the end of the statement, and return the owner.  Raises SqlSyntaxError, FeatureNotSupportedError."""
    words.take("WITH")
    given: dict[str, str | None] = {}
    while words.index < len(words.tokens):
        name = "connection limit" if words.take("CONNECTION", "LIMIT") else _take_value(words).lower()
        if name not in _SUPPORTED:
            raise SqlSyntaxError(f'option "{name}" not recognized')
        if name in given:
            raise SqlSyntaxError("conflicting or redundant options")
        words.take("=")
        value = given[name] = None if words.take("DEFAULT") else words.word() if name == "owner" and words.peek() else _take_value(words)
        if value is not None and not re.fullmatch(_SUPPORTED[name], value, re.IGNORECASE | re.DOTALL):
            raise FeatureNotSupportedError(f"CREATE DATABASE with {name.upper()} '{value}' is not supported", hint=_HINT)
    return given.get("owner")


def _take_value(words: Words) -> str:
    """Read a word, string or number."""
    sign = "-" if words.take("-") else ""
    if words.index == len(words.tokens):
        raise words.error()
    words.index += 1
    return sign + words.tokens[words.index - 1].text
