"""Parses ANALYZE and VACUUM.

ANALYZE [VERBOSE] [table [(column, …)], …]
VACUUM [FULL] [FREEZE] [VERBOSE] [ANALYZE] [table [(column, …)], …]
VACUUM (ANALYZE, VERBOSE, …) [table [(column, …)], …]
"""

import msgspec

from dsdb.sql.parse.word_reader import TableName, Words


class AnalyzeStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ANALYZE, or VACUUM.

    tables: () for all tables of the database, each with the columns whose distinct values are counted, () for all.
    is_vacuum: whether it is a VACUUM; collects: whether it collects statistics, as each ANALYZE does.
    """

    tables: tuple[tuple[TableName, tuple[str, ...]], ...] = ()
    is_vacuum: bool = False
    collects: bool = True


def parse_analyze(words: Words) -> AnalyzeStatement:
    """Parse the words after ANALYZE.  Raises SqlSyntaxError."""
    _take_options(words)
    words.take("TABLE")
    return AnalyzeStatement(tables=_tables(words))


def parse_vacuum(words: Words) -> AnalyzeStatement:
    """Parse the words after VACUUM.  Raises SqlSyntaxError."""
    collects = _take_options(words)
    return AnalyzeStatement(tables=_tables(words), is_vacuum=True, collects=collects)


_OPTIONS = ("FULL", "FREEZE", "VERBOSE", "ANALYZE", "ANALYSE")
"""Options that VACUUM takes without parentheses, too."""
_MORE_OPTIONS = ("DISABLE_PAGE_SKIPPING", "SKIP_LOCKED", "INDEX_CLEANUP", "PROCESS_TOAST", "TRUNCATE", "PARALLEL")


def _take_options(words: Words) -> bool:
    """Take options, which concern how PostgreSQL stores rows.  Return whether ANALYZE is among them."""
    collects = False
    if not words.take("("):
        while words.peek() in _OPTIONS:
            collects |= words.word().startswith("analy")
        return collects
    while True:
        if words.peek() not in (*_OPTIONS, *_MORE_OPTIONS):
            raise words.error()
        is_analyze = words.word().startswith("analy")
        is_off = False
        if words.peek() not in (",", ")"):
            is_off = words.peek_value() in ("FALSE", "OFF", "0")
            words.index += 1
        collects |= is_analyze and not is_off
        if not words.take(","):
            words.expect(")")
            return collects


def _tables(words: Words) -> tuple[tuple[TableName, tuple[str, ...]], ...]:
    tables: list[tuple[TableName, tuple[str, ...]]] = []
    while words.peek():
        table = words.name()
        columns: list[str] = []
        if words.take("("):
            columns.append(words.word())
            while words.take(","):
                columns.append(words.word())
            words.expect(")")
        tables.append((table, tuple(columns)))
        if not words.take(","):
            words.end()
        elif not words.peek():
            raise words.error()
    return tuple(tables)
