"""Parses LOCK [TABLE] [ONLY] name [*] [, …] [IN mode MODE] [NOWAIT]."""

import msgspec

from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.parse.word_reader import TableName, Words


class LockStatement(msgspec.Struct, frozen=True, kw_only=True):
    """LOCK TABLE.  No table inherits from another, so ONLY and * mean nothing."""

    tables: tuple[TableName, ...]
    mode: LockMode
    may_wait: bool


def parse_lock(words: Words) -> LockStatement:
    """Parse the words after LOCK.  Raises SqlSyntaxError."""
    words.take("TABLE")
    tables = [_table(words)]
    while words.take(","):
        tables.append(_table(words))
    mode = _mode(words) if words.take("IN") else LockMode.ACCESS_EXCLUSIVE
    may_wait = not words.take("NOWAIT")
    words.end()
    return LockStatement(tables=tuple(tables), mode=mode, may_wait=may_wait)


def _table(words: Words) -> TableName:
    is_only = words.take("ONLY")
    is_enclosed = is_only and words.take("(")
    name = words.name()
    if is_enclosed:
        words.expect(")")
    if not is_only:
        words.take("*")
    return name


def _mode(words: Words) -> LockMode:
    """Take a mode word by word, so that an error names the first wrong one."""
    rest = {mode: [*mode.name.split("_"), "MODE"] for mode in LockMode}
    while rest := {mode: following[1:] for mode, following in rest.items() if following[0] == words.peek()}:
        words.index += 1
        for mode, following in rest.items():
            if not following:
                return mode
    raise words.error()
