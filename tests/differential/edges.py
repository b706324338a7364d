"""Expressions and queries with edge cases: overflowing values, invalid texts, wrong names and types.

Each returns at most one row, so that there is no question of which error comes first.
"""

from __future__ import annotations

import math
import pathlib
import re
from collections.abc import Iterator, Sequence

from dsdb.sql.functions.newer_names import NEWER_FUNCTIONS
from dsdb.sql.types.sql_type import TypeName
from dsdb.sql.types.times.time_format import parse_interval
from dsdb.storage.encoding.row_arrow import INTERVAL_MICROSECONDS_MAX
from tests.differential.postgres import IS_NEWER
from tests.differential.queries import Query

LEFT_OUT = {
    "NaN among decimals with a precision": "the engine's DECIMAL has none: refused over rows",
    "floats that underflow, NaN / 0, sums that overflow": "zero, an error (22012) over rows, infinity",
    "dates beyond the year 294246": "the engine's timestamps end there: 22008",
    "intervals beyond 292 years of clock time": "Arrow counts nanoseconds",
    "extract(julian)": "refused",
    "the least integer % -1": "22003; Postgres gives 0",
}
"""Cases that are not compared, with reasons."""
LEFT_OUT_CALLS: tuple[tuple[str, str], ...] = (
    (r"over rows: /\(float.*: value for 22012", "NaN / 0: the engine looks at the divisor first"),
    (r"PostgreSQL: .*(float|real|double).*: value for 22003", "arithmetic that underflows gives 0, on every path"),
    (r"PostgreSQL: dsdb_is_schedule\(.* for 42883", "it is dsdb's own"),
    (r"PostgreSQL: @[?@].* for 42883", "a path is a text in dsdb, and has a type of its own in PostgreSQL"),
    (r"PostgreSQL: (cast .* to|text input of) name: value for value", "a name of more than 63 bytes is kept whole"),
    (rf"PostgreSQL: ({'|'.join(sorted(NEWER_FUNCTIONS))}|jsonb?_strip_nulls)\(.* for 42883", "only PostgreSQL 16 to 18 have them"),
    (r"PostgreSQL: reverse\(bytea.* for 42883", "only PostgreSQL 18 has it"),
    (r"PostgreSQL: (hamming_distance|jaccard_distance|<~>|<%>)\(bit.* for 42883", "PostgreSQL has them only with pgvector"),
    (r"PostgreSQL: div\(int", "dsdb also has div for integers, which gives one"),
    (r"PostgreSQL: (bit_count\(int8|log\(float8,float8)", "PostgreSQL has them for other types only"),
    (r"PostgreSQL: (\^|power|pow)\(numeric", "digits behind those that a quotient or a power is rounded to"),
    (r"PostgreSQL: make_interval.*: 22008 for value", "PostgreSQL lets the days wrap around"),
    (r"over rows: (~~|like\b).*: value for 22025", "the engine also refuses a pattern's last backslash if the text ends before it"),
    (r"PostgreSQL: (unaccent|ts_lexize)\(text,text.* for 42883", "a dictionary is a text in dsdb, and a regdictionary in PostgreSQL"),
    (r"PostgreSQL: pg_column_compression", "it describes how PostgreSQL has stored a value"),
    (r"PostgreSQL: text input of interval: value for 22007", "a fraction with a sign and no digit before the point, which dsdb reads"),
    (
        r"PostgreSQL: (cast (text|character)|text input).*: [0-9]\w{4} for",
        "texts of values that PostgreSQL reads and dsdb refuses, or for which the two name other SQLSTATEs",
    ),
)
"""Known differences between evaluators: a pattern of "evaluator: name: SQLSTATE by key for the other SQLSTATE", and the reason."""
if IS_NEWER:
    LEFT_OUT_CALLS += (
        (r"PostgreSQL: \*\(.*interval.*: 22008 for value", "dsdb has no infinite intervals"),
        (r"PostgreSQL: cast jsonb to .*: 22023 for value", "a cast of JSON's null is an error, as in version 15"),
        (r"PostgreSQL: make_interval.*: 22008 for 22003", "both refuse so many seconds"),
        (r"PostgreSQL: unicode_version", "stored keys depend on Unicode 14"),
    )


def is_left_out(name: str, way: str, mine: str = "", theirs: str = "") -> bool:
    """Return whether a difference is known, by expression, evaluator and SQLSTATEs."""
    shown = f"{way}: {name}: {mine or 'value'} for {theirs or 'value'}"
    return any(re.search(pattern, shown) for pattern, _ in LEFT_OUT_CALLS)


def is_beyond_arrow(interval: str | None, sqlstate: str) -> bool:
    """Tell whether an interval is refused because Arrow cannot hold its clock time, which is a documented limit."""
    return sqlstate == "22008" and interval is not None and abs(parse_interval(interval)[2]) > INTERVAL_MICROSECONDS_MAX


def is_newer_bucket(texts: Sequence[object], bucket: str | None) -> bool:
    """Tell whether PostgreSQL 15 overflows in width_bucket, or rounds a value out of its bounds.  Version 16 has corrected both."""
    if bucket is None:
        return False
    value, low, high, count = [float(str(text)) for text in texts]
    return min(low, high) < value < max(low, high) and (not 0 <= int(bucket) <= count or math.isinf(count * (high - low)))


def is_newer_number(texts: Sequence[object], type_: TypeName | None, sqlstate: str) -> bool:
    """Tell whether PostgreSQL 15 refuses a number only for its spelling.  `newer_postgres` compares these spellings with version 18."""
    is_exact = type_ in (TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT, TypeName.DECIMAL)
    return is_exact and sqlstate == "22P02" and any(text in ("1_000", "0x1F", "0o17", "0b11") for text in texts)


_VALUES = {
    "smallint": ["32767", "-32768", "1", "0", "-3"],
    "int": ["2147483647", "-2147483648", "1", "0", "-3", "46341"],
    "bigint": ["9223372036854775807", "-9223372036854775808", "1", "0", "-3", "3037000500"],
    "numeric": ["9999999999999999.5", "-0.000001", "0", "2.5", "-2.5"],
    "float8": ["1e100", "-1e-30", "0", "2.5", "-3.5"],
    "real": ["3e10", "0", "2.5", "-0.5"],
    "date": ["2020-02-29", "0001-01-01", "9999-12-31", "4713-01-01 BC"],
    "timestamp": ["2020-02-29 23:59:59.999999", "0001-01-01 00:00:00", "9999-12-31 23:59:59", "1900-01-01"],
    "interval": ["1 mon", "-1 year 5 days", "23:59:59.999999", "0.5 day", "1.5 mons"],
    "text": ["abc", "12", "-7", " 5 ", "1e3", "true", "2020-01-31", "12:30", "1 day", "99999999999"],
    "time": ["00:00:00", "24:00:00", "23:59:59.999999"],
}
_UNARY = {
    "smallint": ["-{}", "abs({})", "{}::int", "{}::boolean", "~{}", "{}::real", "{}::text"],
    "int": [
        "-{}",
        "abs({})",
        "{}::smallint",
        "{}::boolean",
        "{} + 1",
        "{} * 2",
        "{} - 10",
        "chr({})",
        "to_hex({})",
        "{}::numeric(5,2)",
        "{}::char(3)",
    ],
    "bigint": ["-{}", "abs({})", "{}::int", "{}::float8", "{} * 2", "{} + 1", "{}::numeric", "{}::smallint"],
    "numeric": [
        "{}::int",
        "{}::bigint",
        "{}::numeric(4,2)",
        "round({})",
        "round({}, 1)",
        "trunc({})",
        "ceil({})",
        "floor({})",
        "-{}",
        "{}::float8",
        "{}::text",
        "{} % 2",
        "{}::smallint",
        "abs({})",
        "sign({})",
        "round({}, -1)",
    ],
    "float8": [
        "{}::int",
        "{}::bigint",
        "{}::numeric",
        "sqrt({})",
        "ln({})",
        "{} * 10",
        "{}::real",
        "{}::text",
        "round({})",
        "power({}, 0.5)",
        "log({})",
        "{}::smallint",
        "1 / {}",
        "{} / 0",
        "asin({})",
        "floor({})",
        "{}::numeric(5,1)",
        "sign({})",
    ],
    "real": ["{} * 10::real", "{}::int", "{}::float8", "{}::numeric", "{}::text", "-{}"],
    "date": [
        "{} + 1",
        "{} - 1",
        "{}::timestamp",
        "{} + interval '1 mon'",
        "extract(year from {})",
        "extract(century from {})",
        "{}::text",
        "extract(isoyear from {})",
        "extract(week from {})",
        "extract(epoch from {})",
    ],
    "timestamp": [
        "{}::date",
        "{} + interval '1 mon'",
        "{} - interval '1 year'",
        "{}::time",
        "extract(epoch from {})",
        "{}::text",
        "date_trunc('week', {})",
        "date_trunc('nonsense', {})",
        "extract(nonsense from {})",
        "extract(decade from {})",
        "extract(microseconds from {})",
    ],
    "interval": [
        "-{}",
        "{} * 2",
        "{} + interval '1 mon'",
        "extract(epoch from {})",
        "{}::text",
        "{} / 0",
        "extract(month from {})",
        "{}::time",
        "extract(century from {})",
        "justify_hours({})",
    ],
    "text": [
        "{}::int",
        "{}::bigint",
        "{}::smallint",
        "{}::numeric",
        "{}::float8",
        "{}::boolean",
        "{}::date",
        "{}::time",
        "{}::interval",
        "{}::uuid",
        "{}::bytea",
        "substr({}, 2, -1)",
        "repeat({}, -1)",
        "left({}, -1)",
        "{} LIKE '%' ESCAPE '!'",
        "{} LIKE '\\'",
        "ascii({})",
        "lpad({}, 3, '')",
        "{}::char(2)",
        "split_part({}, ',', 0)",
        "decode({}, 'hex')",
        "{}::varchar(2)",
        "{} ~ '('",
        "{}::timestamp",
        "{}::timestamptz",
        "{}::real",
    ],
    "time": ["{} + interval '1 hour'", "{}::interval", "{}::text", "{} - time '01:00'", "extract(hour from {})", "{}::timestamp"],
}
_NOT_OVER_ROWS = {
    "interval": ("{}::text", "justify_hours({})"),
    "text": ("{}::bytea", "{}::interval", "{}::time"),
}
_OPERATORS = {
    "smallint": "+ - * / %",
    "int": "+ - * / %",
    "bigint": "+ - * / %",
    "float8": "+ - * /",
    "numeric": "+ - * %",
    "interval": "+ -",
    "timestamp": "-",
    "date": "-",
}
STATEMENTS = tuple((pathlib.Path(__file__).parent / "statements.sql").read_text().splitlines())
"""Further queries, one a line.  Each orders its rows, is compared without order, or fails."""


def constant_queries() -> Iterator[Query]:
    """Yield each operation on each edge value, as a constant."""
    for type_, values in _VALUES.items():
        for value in values:
            operand = f"'{value}'::{type_}"
            for template in _UNARY[type_]:
                if (value, template) not in _CONSTANTS_LEFT_OUT:
                    yield Query(f"SELECT {template.replace('{}', f'({operand})')} AS v")
            for operator in _OPERATORS.get(type_, "").split():
                yield from (Query(f"SELECT {operand} {operator} '{other}'::{type_} AS v") for other in values)


_CONSTANTS_LEFT_OUT = {("1e3", "{}::interval"), ("99999999999", "{}::interval")}


def row_queries() -> Iterator[Query]:
    """Yield each operation on each edge value, as a column of a row."""
    for type_, values in _VALUES.items():
        for value in values:
            source = f"FROM (SELECT '{value}'::{type_} AS o FROM numbers@@ AS n WHERE n.id = 1) AS q"
            for template in _UNARY[type_]:
                if template not in _NOT_OVER_ROWS.get(type_, ()):
                    yield Query(f"SELECT {template.replace('{}', '(q.o)')} AS v {source}")
            for operator in _OPERATORS.get(type_, "").split():
                yield from (Query(f"SELECT q.o {operator} '{other}'::{type_} AS v {source}") for other in values)
