"""Edge values of each SQL type, as SQL text and as stored datum, for all tests that move, fold or compare values.

    for name, column in COLUMNS.items():  column.sql_type, column.edges, column.refused

Invariants:
- Each list has the least and the greatest value of its type.
- NULL is not listed.  Tests add it.
"""

import struct
from decimal import Decimal
from typing import NamedTuple

from dsdb.storage.datum import (
    DATE_MAX,
    DATE_MIN,
    DAY_MICROSECONDS,
    INFINITIES,
    INT64_MAX,
    INT64_MIN,
    TIMESTAMP_MAX,
    TIMESTAMP_MIN,
    Datum,
    Kind,
)

__all__ = ["COLUMNS", "Column", "Edge", "literal"]


class Edge(NamedTuple):
    """A value.  text: its spelling in PostgreSQL."""

    text: str
    datum: Datum


class Column(NamedTuple):
    """A type and its edge values.  refused: texts that INSERT refuses, with their SQLSTATEs."""

    sql_type: str
    kind: Kind
    edges: tuple[Edge, ...]
    refused: tuple[tuple[str, str], ...] = ()


def literal(text: str) -> str:
    """Return a text as an SQL literal."""
    return "'" + text.replace("'", "''") + "'"


def _same(*texts: str) -> tuple[Edge, ...]:
    return tuple(Edge(text, text) for text in texts)


def _decimals(*texts: str) -> tuple[Edge, ...]:
    return tuple(Edge(text, Decimal(text)) for text in texts)


def _single(text: str) -> Edge:
    return Edge(text, struct.unpack("f", struct.pack("f", float(text)))[0])


_MONTHS_MAX = 178_956_970 * 12 + 7
"""2,147,483,647, the largest number of months in 32 bits."""
_INTERVAL_US_MAX = 9_223_372_036_854_775
_NINES = "9" * 38

COLUMNS = {
    "truth": Column("BOOLEAN", Kind.BOOL, (Edge("false", False), Edge("true", True))),
    "small": Column(
        "SMALLINT", Kind.INT, (Edge("-32768", -(2**15)), Edge("0", 0), Edge("32767", 2**15 - 1)), (("32768", "22003"), ("-32769", "22003"))
    ),
    "whole": Column("INT", Kind.INT, (Edge("-2147483648", -(2**31)), Edge("2147483647", 2**31 - 1)), (("2147483648", "22003"),)),
    "large": Column(
        "BIGINT",
        Kind.INT,
        (
            Edge("-9223372036854775808", INT64_MIN),
            Edge("-1", -1),
            Edge("9007199254740993", 2**53 + 1),
            Edge("9223372036854775807", INT64_MAX),
        ),
        (("9223372036854775808", "22003"),),
    ),
    "single": Column(
        "REAL",
        Kind.FLOAT,
        (
            *(Edge("-Infinity", float("-inf")), _single("-3.4028235e38"), Edge("-0.0", -0.0), Edge("0.0", 0.0), _single("1e-45")),
            *(_single("3.4028235e38"), Edge("Infinity", float("inf")), Edge("NaN", float("nan"))),
        ),
        (("3.5e38", "22003"),),
    ),
    "double": Column(
        "DOUBLE PRECISION",
        Kind.FLOAT,
        (
            *(
                Edge("-Infinity", float("-inf")),
                Edge("-1.7976931348623157e308", -1.7976931348623157e308),
                Edge("-0.0", -0.0),
                Edge("0.0", 0.0),
            ),
            *(Edge("5e-324", 5e-324), Edge("1.7976931348623157e308", 1.7976931348623157e308), Edge("Infinity", float("inf"))),
            Edge("NaN", float("nan")),
        ),
        (("1e309", "22003"),),
    ),
    "digits": Column("DECIMAL(38, 0)", Kind.DECIMAL, _decimals("-" + _NINES, "0", "1", _NINES), ((_NINES + "9", "22003"),)),
    "fraction": Column("DECIMAL(38, 38)", Kind.DECIMAL, _decimals("-0." + _NINES, "0." + "0" * 37 + "1", "0." + _NINES), (("1", "22003"),)),
    "money": Column(
        "DECIMAL(12, 2)",
        Kind.DECIMAL,
        _decimals("-9999999999.99", "0.00", "0.01", "9999999999.99"),
        (("1e10", "22003"), ("Infinity", "22003")),
    ),
    "free": Column(
        "DECIMAL",
        Kind.DECIMAL,
        _decimals("-" + "9" * 26, "-0.000000000001", "0", "1.50", "9" * 26 + "." + "9" * 12),
        (("1e131072", "22003"),),
    ),
    "words": Column(
        "TEXT",
        Kind.TEXT,
        _same(
            "",
            " ",
            "\x01\x02\x1f\x7f",
            "'quoted' \"twice\"",
            "a\tb\nc\r\\N",
            "e\u0301 é",
            "\u00ff\u0100",
            "\ud7ff\ue000\uffff",
            "\U00010000",
        )
        + _same("\U0001f600" * 3, "\U0010ffff", "NULL", "z" * 300_000),
        (("a\x00b", "22021"),),
    ),
    "padded": Column("CHAR(3)", Kind.TEXT, (Edge("", "   "), Edge("ab", "ab "), Edge("\U0001f600\U0001f600é", "\U0001f600\U0001f600é"))),
    "raw": Column(
        "BYTEA",
        Kind.BYTES,
        (Edge("\\x", b""), Edge("\\x00", b"\0"), Edge("\\x00ff0001", b"\0\xff\0\1"), Edge("\\xff" + "ff" * 99_999, b"\xff" * 100_000)),
    ),
    "day": Column(
        "DATE",
        Kind.DATE,
        (
            *(Edge("4714-11-24 BC", DATE_MIN), Edge("0001-12-31 BC", -719_163), Edge("0001-01-01", -719_162), Edge("1970-01-01", 0)),
            *(
                Edge("9999-12-31", 2_932_896),
                Edge("10000-01-01", 2_932_897),
                Edge("20240-01-05", 6_672_984),
                Edge("5874897-12-31", DATE_MAX),
                Edge("infinity", INFINITIES[Kind.DATE]),
                Edge("-infinity", -INFINITIES[Kind.DATE]),
            ),
        ),
        (("4714-11-23 BC", "22008"), ("5874898-01-01", "22008")),
    ),
    "moment": Column(
        "TIMESTAMP",
        Kind.TIMESTAMP,
        (
            *(Edge("4714-11-24 00:00:00 BC", TIMESTAMP_MIN), Edge("0001-01-01 00:00:00", -719_162 * DAY_MICROSECONDS)),
            *(
                Edge("9999-12-31 23:59:59.999999", 2_932_897 * DAY_MICROSECONDS - 1),
                Edge("20240-01-05 00:00:00", 6_672_984 * DAY_MICROSECONDS),
            ),
            *(Edge("294247-01-10 04:00:54.775806", TIMESTAMP_MAX), Edge("infinity", INFINITIES[Kind.TIMESTAMP])),
            Edge("-infinity", -INFINITIES[Kind.TIMESTAMP]),
        ),
        (("294247-01-10 04:00:54.775807", "22008"), ("294277-01-01", "22008")),
    ),
    "instant": Column(
        "TIMESTAMPTZ",
        Kind.TIMESTAMP,
        (
            *(Edge("4714-11-24 00:00:00+00 BC", TIMESTAMP_MIN), Edge("1969-12-31 23:59:59.999999+00", -1)),
            *(Edge("294247-01-10 04:00:54.775806+00", TIMESTAMP_MAX), Edge("infinity", INFINITIES[Kind.TIMESTAMP])),
        ),
        (("294247-01-10 04:00:54.775807+00", "22008"),),
    ),
    "clock": Column(
        "TIME", Kind.TIME, (Edge("00:00:00", 0), Edge("23:59:59.999999", DAY_MICROSECONDS - 1), Edge("24:00:00", DAY_MICROSECONDS))
    ),
    "span": Column(
        "INTERVAL",
        Kind.INTERVAL,
        (
            *(Edge("-178956970 years -8 mons", (-(2**31), 0, 0)), Edge("-2147483648 days", (0, -(2**31), 0)), Edge("00:00:00", (0, 0, 0))),
            *(Edge("1 mon", (1, 0, 0)), Edge("30 days", (0, 30, 0)), Edge("-2562047:47:16.854775", (0, 0, -_INTERVAL_US_MAX))),
            Edge("178956970 years 7 mons 2147483647 days 2562047:47:16.854775", (_MONTHS_MAX, 2**31 - 1, _INTERVAL_US_MAX)),
        ),
        (("2562047:47:16.854776", "22008"), ("178956970 years 8 mons", "22008")),
    ),
    "identity": Column("UUID", Kind.UUID, (Edge("0" * 8 + ("-" + "0" * 4) * 3 + "-" + "0" * 12, bytes(16)), Edge("f" * 32, b"\xff" * 16))),
}
"""Types and edge values, by a name that is valid for a column."""
