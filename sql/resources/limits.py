"""Limits of statement texts, tables and rows.

docs/limits.md lists them by `limit_lines`, and a test tries each.

Not here: the memory of a query (`duckdb.runtime`), the size of a transaction (`dsdb.txn.limits`), and of a message
(`dsdb.protocol.frames`).
"""

import msgspec

TEXT_BYTES_MAX = 64 << 20
"""Bytes of one text, which may have any number of statements."""
TOKENS_MAX = 1_000_000
"""Tokens of one statement, without the rows of long VALUES.  Parser and binder take some 50 µs for each."""
BODY_CHARS_MAX = 512 << 10
"""Characters of a body in PL/pgSQL."""
PARAMETERS_MAX = 65_535
"""Parameters of one statement, as in PostgreSQL."""
NESTING_MAX = 100
"""Open parentheses, brackets and CASEs at any point.  Parentheses that open in a row, as in `((a OR b) OR c)`, count as one."""
CHAIN_MAX = 4_000
"""Binary and prefix operators of one expression, with those of the parentheses around it, but without AND and OR."""
CONNECTOR_MAX = 2_000
"""ANDs and ORs of one condition, without those in its parentheses."""
SET_OPERATION_MAX = 2_500
"""UNIONs, INTERSECTs and EXCEPTs in one query."""
COLUMNS_MAX = 1_600
"""Columns of one table, as in PostgreSQL."""
KEY_BYTES_MAX = 8 << 10
"""Bytes of one primary key.  Block directories and range descriptors contain keys."""
ROW_BYTES_MAX = 8 << 20
"""Bytes of one stored row.  A columnar block and a Raft message must be able to hold one."""


class Limit(msgspec.Struct, frozen=True):
    """A limit for the docs, with the SQLSTATE of the error beyond it."""

    what: str
    value: int
    unit: str
    sqlstate: str = "54000"


LIMITS = (
    Limit("a text, with any number of statements", TEXT_BYTES_MAX, "bytes"),
    Limit("a statement: words, values and signs, without the rows of `VALUES`", TOKENS_MAX, ""),
    Limit("a body in PL/pgSQL", BODY_CHARS_MAX, "characters"),
    Limit("a statement: parameters", PARAMETERS_MAX, ""),
    Limit("a statement: levels of nesting", NESTING_MAX, "", "54001"),
    Limit("an expression: operators in a row", CHAIN_MAX, "", "54001"),
    Limit("a condition: `AND` and `OR`", CONNECTOR_MAX, "", "54001"),
    Limit("a query: `UNION`, `INTERSECT` and `EXCEPT`", SET_OPERATION_MAX, "", "54001"),
    Limit("a table: columns", COLUMNS_MAX, ""),
    Limit("a primary key", KEY_BYTES_MAX, "bytes"),
    Limit("a row", ROW_BYTES_MAX, "bytes"),
)


def limit_lines() -> list[str]:
    """Return the lines of the table in docs/limits.md."""
    lines = ["| of | at most | beyond it |", "|---|---|---|"]
    return lines + [f"| {limit.what} | {_shown(limit)} | `{limit.sqlstate}` |" for limit in LIMITS]


def _shown(limit: Limit) -> str:
    for size, unit in ((1 << 20, "MiB"), (1 << 10, "KiB")):
        if limit.unit == "bytes" and limit.value % size == 0:
            return f"{limit.value // size} {unit}"
    return f"{limit.value:,} {limit.unit}".strip()
