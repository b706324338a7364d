"""Tells from their words which statements the setting `dialect` applies to, and which look like DuckDB's."""

import re
from itertools import count, islice

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import SqlError, SqlSyntaxError
from dsdb.sql.text.scanner import MASKED_NAME, MASKED_STRING, Kind, masked, parts_of, statement_spans, substituted

HINTED_CHARS_MAX = 16_384
DIALECT_HINT = "If this is DuckDB's SQL, run SET dialect = 'duckdb' first."
DUCKDB_TYPES = {
    **dict.fromkeys(("tinyint", "utinyint", "int1"), "smallint"),
    **dict.fromkeys(("uinteger", "long"), "bigint"),
    **dict.fromkeys(("hugeint", "ubigint"), "numeric(38,0)"),
    "usmallint": "integer",
    "decimal": "numeric(18,3)",
    "float": "real",
    "double": "double precision",
    "datetime": "timestamp",
    "string": "text",
    "blob": "bytea",
}
"""dsdb's types for the names that only DuckDB has, or that mean another type there."""

_QUERY = (
    r"(?:\(\s*+)*(?:select|from|with|values|(?:un)?pivot|pivot_wider|pivot_longer|summarize|describe|desc|insert|update|delete|merge)\b"
)
_HEAD = re.compile(
    rf"""\s*(?:explain\b[\w\s,()]{{0,200}}?)?(?:
        declare\b.{{0,200}}?\bfor\b
        | prepare\s+(?-x:{MASKED_NAME})\s*(?:\((?P<types>.{{0,2000}}?)\)\s*)?\bas\b
        | create\s+(?:(?:or|replace|global|local|temp|temporary|unlogged|materialized|recursive)\s+)*(?P<kind>table|view)\b.*?\bas\b
    )?\s*+(?={_QUERY})""",
    re.IGNORECASE | re.VERBOSE | re.DOTALL,
)
REPLACED_TABLE = re.compile(
    rf"create\s+or\s+replace\s+(?P<temporary>temp(?:orary)?\s+)?table\s+(?P<schema>(?:(?:{MASKED_NAME})\s*\.\s*)*)(?P<name>{MASKED_NAME})",
    re.IGNORECASE,
)
AS_OF = deferrable_pattern(r"(?i)\bas\s+of\s+system\s+time\s+(?:'#*'|[\d.]+|\w+\(\))")
TABLE_NAME = rf"(?>{MASKED_NAME}(?:\s*\.\s*{MASKED_NAME})*)"
COMMANDS = {
    name: deferrable_pattern(f"(?is){pattern}")
    for name, pattern in {
        "show tables": r"(?:show\s+tables|pragma\s+show_tables)\s*$",
        "table info": r"pragma\s+table_info\s*\(\s*'?(?P<name>[\w#.]+)'?\s*\)\s*$",
        "create macro": r"create\s+(?P<replace>or\s+replace\s+)?(?P<temporary>temp\w*\s+)?"
        r"(?:macro|function(?!.*\b(?:returns?|language|atomic)\b))\s+(?P<name>\w+)\s*(?P<rest>.*)",
        "drop macro": r"drop\s+macro\s+(?:table\s+)?(?P<if>if\s+exists\s+)?(?P<name>\w+)\s*$",
        "set variable": r"set\s+variable\s+(?P<name>\w+)\s*(?:=|to\b)(?P<rest>.*)",
        "reset variable": r"reset\s+variable\s+(?P<name>\w+)\s*$",
    }.items()
}
"""The statements without a query that the dialect has."""
_MACRO = deferrable_pattern(r"(?i)create\s+(?:or\s+replace\s+)?macro\b")
_DEFINITION = deferrable_pattern(r"(?i)(?:create\s+(?:temp\w*\s+)?table|alter\s+table|create\s+(?:unique\s+)?index)\b[^?]*$")
_SETS_DIALECT = re.compile(r"""(?:set|local|session|set_config\()\s*['"]?dialect\b""", re.IGNORECASE)
_CATALOG = re.compile(
    r"\b(?:(?:pg_catalog|information_schema)\.|(?:from|join)\s+(?:system\.|changes\(|pg_(?!temp))|pg_\w+\()", re.IGNORECASE
)
_VALUES = re.compile(r'insert\s+into\s[\w\s.,"#()]+?\bvalues\s*\(', re.IGNORECASE)
_CONSTANTS = re.compile(rf"{MASKED_STRING}|[\s\d(),.?$]+|(?<=[(,\s])-(?=\d)|\b(?:null|true|false|default)\b", re.IGNORECASE)
_OF_DUCKDB = re.compile(
    r"""(?:^|\bas)\s*(?:from|summarize|describe)\b | \b(?:qualify|(?:un)?pivot|asof|lambda)\b | \*\s*(?:exclude|replace|rename)\b
    | \b(?:(?:group|order)\s+by\s+all|(?:semi|anti)\s+join|(?:union|all)\s+by\s+name|using\s+sample|ignore\s+nulls|insert\s+or)\b
    | // | \*\* | \binterval\s+\d | ,\s*from\b | \bcount\(\)
    | \b(?:median|quantile\w*|arg_?m(?:ax|in)|m(?:ax|in)_by|count_if|list|list_\w+|columns|try_cast|str[fp]time|date_?diff|time_bucket
        |str(?:ing)?_split|regexp_extract|range|ifnull|len|year|month|dayname|monthname|epoch|epoch_ms|contains)\(""",
    re.IGNORECASE | re.VERBOSE,
)


def head_of(statement: str) -> re.Match[str] | None:
    """Match the words before the query or the change of rows in a statement, such as EXPLAIN; None if it has neither."""
    return _HEAD.match(masked(statement))


def follows_dialect(statement: str) -> bool:
    """Tell whether the setting applies to a statement.

    Drivers and tools query the catalogue in PostgreSQL's dialect, whatever their user has set.
    An INSERT of constants needs no translation, unless it names columns.
    """
    words = masked(statement)
    if REPLACED_TABLE.match(words):
        return True
    if not _HEAD.match(words):
        if not any(each.match(words) for each in (_DEFINITION, *COMMANDS.values())):
            return False
    elif (_CATALOG.search(words) and not _OF_DUCKDB.search(words)) or constant_insert_head(words).count("(") == 1:
        return False
    comments = (statement[part.start : part.end] for part in parts_of(statement) if part.kind is not Kind.STRING)
    return "/* dialect: postgresql */" not in comments


def constant_insert_head(words: str) -> str:
    """Return a masked INSERT up to its first value, if it has only literals and parameters; else an empty text."""
    values = _VALUES.match(words)
    return values[0] if values and not words.rstrip().endswith(",") and not _CONSTANTS.sub("", words[values.end() :]) else ""


def sets_dialect(text: str) -> bool:
    """Tell whether a text may change the setting for one of its later statements."""
    found = _SETS_DIALECT.search(text) if "dialect" in text or "DIALECT" in text or "Dialect" in text else None
    return (
        found is not None and text.find(";", found.end(), len(text.rstrip()) - 1) >= 0 and len(list(islice(statement_spans(text), 2))) > 1
    )


def with_numbered_parameters(statement: str) -> tuple[str, int]:
    """Replace each `?` by `$n`.  Also return the highest number.  Raises SqlSyntaxError."""
    words, numbers = masked(statement), count(1)
    highest = max(map(int, re.findall(r"(?<![\w$])\$(\d{1,5})", words)), default=0)
    if highest and "?" in words:
        raise SqlSyntaxError("a statement cannot mix the parameters ? and $n")
    return substituted(re.compile(r"\?"), statement, lambda _: f" ${next(numbers)} "), highest or words.count("?")


def add_dialect_hint(error: SqlError, text: str) -> None:
    """Name the setting in the error of a text that looks like DuckDB's."""
    for words in map(str.strip, masked(text[:HINTED_CHARS_MAX]).split(";")):
        if any(each.match(words) for each in (REPLACED_TABLE, COMMANDS["set variable"], _MACRO)) or (
            _HEAD.match(words) and _OF_DUCKDB.search(words)
        ):
            error.hint = f"{DIALECT_HINT} {error.hint or ''}".strip()
            return
