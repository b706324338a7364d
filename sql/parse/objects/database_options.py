"""Parses the options of CREATE and ALTER DATABASE.  All databases store text alike, so such options must name what dsdb does anyway."""

import re
from collections.abc import Collection, Mapping
from typing import NamedTuple

from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.transaction_statements import parse_as_of
from dsdb.sql.parse.word_reader import Words

_BY_CODE_POINT = r"c|posix|c\.utf-?8"
_SUPPORTED = {
    "allow_connections": ".*",
    "builtin_locale": _BY_CODE_POINT,
    "connection limit": "-1",
    "encoding": "utf-?8|unicode|6",
    "is_template": ".*",
    "lc_collate": _BY_CODE_POINT,
    "lc_ctype": r"c|posix|.*\.utf-?8",
    "locale": _BY_CODE_POINT,
    "locale_provider": "libc|builtin",
    "owner": ".*",
    "strategy": "wal_log|file_copy",
    "tablespace": "pg_default",
    "template": ".*",
    **dict.fromkeys(("collation_version", "icu_locale", "icu_rules", "oid"), "(?!)"),
}
"""A pattern of the values that dsdb takes, by option."""
_ALTERABLE = ("allow_connections", "connection limit", "is_template")
_EMPTY_TEMPLATES = ("template0", "template1")
_BOOLEANS = {"true": True, "on": True, "1": True, "false": False, "off": False, "0": False}
_AS_OF = "as of"
_HINT = "Every database has the encoding UTF8, orders text by code point, and has no limit of connections. Leave out this option."


class DatabaseFlags(NamedTuple):
    """IS_TEMPLATE and ALLOW_CONNECTIONS, named like the descriptor's fields; None if not given."""

    is_template: bool | None = None
    allows_connections: bool | None = None


class DatabaseOptions(NamedTuple):
    """The options of CREATE DATABASE that have an effect."""

    owner: str | None
    template: str | None
    as_of: str | None
    flags: DatabaseFlags


def take_database_options(words: Words) -> DatabaseOptions:
    """Read the options of CREATE DATABASE, up to the end of the statement.  Raises SqlSyntaxError, FeatureNotSupportedError."""
    given = _take_options(words, "CREATE", (*_SUPPORTED, _AS_OF))
    template = None if (given.get("template") or "").lower() in _EMPTY_TEMPLATES else given.get("template")
    if _AS_OF in given and template is None:
        raise SqlSyntaxError("AS OF SYSTEM TIME needs a database to copy", hint="Write CREATE DATABASE b TEMPLATE a AS OF SYSTEM TIME ...")
    return DatabaseOptions(given.get("owner"), template, given.get(_AS_OF), _flags(given))


def take_altered_flags(words: Words) -> DatabaseFlags:
    """Read the options of ALTER DATABASE, up to the end of the statement.  Raises SqlSyntaxError, FeatureNotSupportedError."""
    if words.peek() in ("SET", "REFRESH", "CONFIGURE"):
        raise FeatureNotSupportedError("ALTER DATABASE only supports RENAME TO, OWNER TO, SET, RESET, IS_TEMPLATE and ALLOW_CONNECTIONS")
    return _flags(_take_options(words, "ALTER", _ALTERABLE))


def _take_options(words: Words, verb: str, known: Collection[str]) -> dict[str, str | None]:
    """Return the values by option; None for DEFAULT."""
    words.take("WITH")
    given: dict[str, str | None] = {}
    while words.index < len(words.tokens):
        as_of = parse_as_of(words)
        name = _AS_OF if as_of is not None else "connection limit" if words.take("CONNECTION", "LIMIT") else _take_value(words).lower()
        if name not in known:
            raise SqlSyntaxError(f'option "{name}" not recognized')
        if name in given:
            raise SqlSyntaxError("conflicting or redundant options")
        given[name] = _take_setting(words, verb, name) if as_of is None else as_of
    return given


def _take_setting(words: Words, verb: str, name: str) -> str | None:
    words.take("=")
    if words.take("DEFAULT"):
        return None
    value = words.word() if name in ("owner", "template") and words.peek() else _take_value(words)
    if not re.fullmatch(_SUPPORTED[name], value, re.IGNORECASE | re.DOTALL):
        raise FeatureNotSupportedError(f"{verb} DATABASE with {name.upper()} '{value}' is not supported", hint=_HINT)
    return value


def _flags(given: Mapping[str, str | None]) -> DatabaseFlags:
    def flag(name: str, default: bool) -> bool | None:
        if (value := given.get(name)) is None:
            return default if name in given else None
        if value.lower() not in _BOOLEANS:
            raise SqlSyntaxError(f"{name} requires a Boolean value")
        return _BOOLEANS[value.lower()]

    return DatabaseFlags(flag("is_template", False), flag("allow_connections", True))


def _take_value(words: Words) -> str:
    """Read a word, string or number."""
    sign = "-" if words.take("-") else ""
    if words.index == len(words.tokens):
        raise words.error()
    words.index += 1
    return sign + words.tokens[words.index - 1].text
