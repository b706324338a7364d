"""Parses ANALYZE and VACUUM.

ANALYZE [VERBOSE] [table [(column, …)], …]
VACUUM [FULL] [FREEZE] [VERBOSE] [ANALYZE] [table [(column, …)], …]
VACUUM (ANALYZE, VERBOSE, …) [table [(column, …)], …]
"""

import msgspec

from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import switch_of, take_before_name, take_options, take_relation
from dsdb.sql.text.keywords import word_set

_ANALYZE_OPTIONS = word_set("verbose skip_locked buffer_usage_limit")
_VACUUM_OPTIONS = _ANALYZE_OPTIONS | word_set("analyze full freeze disable_page_skipping index_cleanup process_toast truncate parallel")
_VACUUM_OPTIONS |= word_set("process_main skip_database_stats only_database_stats")
"""All but `analyze` and `full` concern how PostgreSQL stores rows, and have no effect."""
_NO_SWITCHES = word_set("index_cleanup parallel buffer_usage_limit")


class AnalyzeStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ANALYZE, or VACUUM.

    tables: () for all tables of the database, each with the columns whose distinct values are counted, () for all.
    is_vacuum: whether it is a VACUUM; collects: whether it collects statistics, as each ANALYZE does.
    is_full: whether it is a VACUUM FULL.
    """

    tables: tuple[tuple[TableName, tuple[str, ...]], ...] = ()
    is_vacuum: bool = False
    collects: bool = True
    is_full: bool = False


def parse_analyze(parser: Parser) -> AnalyzeStatement:
    """Parse ANALYZE.  Lenient: TABLE before the names."""
    if not parser.take("VERBOSE") and parser.peek() == "(":
        _switches(take_options(parser, "ANALYZE", _ANALYZE_OPTIONS))
    take_before_name(parser, "TABLE")
    return AnalyzeStatement(tables=_tables(parser))


def parse_vacuum(parser: Parser) -> AnalyzeStatement:
    """Parse VACUUM."""
    if parser.peek() == "(":
        switches = _switches(take_options(parser, "VACUUM", _VACUUM_OPTIONS))
        collects, is_full = switches.get("analyze", False), switches.get("full", False)
    else:
        is_full = parser.take("FULL")
        for option in ("FREEZE", "VERBOSE"):
            parser.take(option)
        if collects := bool(parser.take_one("ANALYZE", "ANALYSE")):
            parser.take("VERBOSE")  # lenient
    return AnalyzeStatement(tables=_tables(parser), is_vacuum=True, collects=collects, is_full=is_full)


def _switches(options: dict[str, str]) -> dict[str, bool]:
    return {name: switch_of(name, value) for name, value in options.items() if name not in _NO_SWITCHES}


def _tables(parser: Parser) -> tuple[tuple[TableName, tuple[str, ...]], ...]:
    return tuple(parser.listed(lambda: (take_relation(parser), parser.columns()))) if parser.peek() else ()
