"""Every function that the evaluator has gives the same value in DuckDB, on generated rows, and a value of the bound type."""

import math
from collections.abc import Iterator
from decimal import Decimal
from typing import Any

import duckdb
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.duckdb.printer import render
from dsdb.sql.duckdb.runtime.python_functions import MACROS, DuckdbFunctions
from dsdb.sql.errors import DatetimeOverflowError, FeatureNotSupportedError, InvalidParameterError, SqlError
from dsdb.sql.functions import OVERLOADS, FunctionKind, Overload, Volatility
from dsdb.sql.functions.python_udfs import PYTHON_UDFS
from dsdb.sql.ir.evaluate import compile_scalar, is_evaluable
from dsdb.sql.ir.scalars import column, constant
from dsdb.sql.types.builtin.geometry import GEOMETRIC_TYPES
from dsdb.sql.types.duckdb_operands import render_constant
from dsdb.sql.types.sql_type import TEXT, SqlType, TypeName, array_of
from tests.sql.duckdb.generated_values import FENCE, VALUES, normal


@pytest.fixture(scope="module")
def duckdb_connection() -> Iterator[duckdb.DuckDBPyConnection]:
    connection = duckdb.connect(":memory:")
    for statement in FENCE:
        connection.execute(statement)
    functions = DuckdbFunctions(connection)
    functions.prepare("".join(f'"{name}"(' for name in PYTHON_UDFS))
    functions.define_macros(connection, " ".join(MACROS))
    yield connection
    connection.close()


TYPES = {
    code: SqlType(TypeName[name], *((8, 3) if code == "numeric" else ()))
    for code, name in (
        ("bool", "BOOL"), ("int2", "SMALLINT"), ("int4", "INT"), ("int8", "BIGINT"), ("float4", "REAL"), ("float8", "DOUBLE"),
        ("numeric", "DECIMAL"), ("text", "TEXT"), ("bytea", "BYTEA"), ("date", "DATE"), ("time", "TIME"), ("timestamp", "TIMESTAMP"),
        ("timestamptz", "TIMESTAMPTZ"), ("interval", "INTERVAL"), ("uuid", "UUID"),
        ("tsvector", "TSVECTOR"), ("tsquery", "TSQUERY"), ("regconfig", "REGCONFIG"), ("char", "INTERNAL_CHAR"),
        ("bit", "BIT"), ("varbit", "VARBIT"), ("bpchar", "CHAR"), ("jsonb", "JSONB"), ("macaddr", "MACADDR"),
        ("macaddr8", "MACADDR8"), ("inet", "INET"), ("cidr", "CIDR"),
        ("anyrange", "INT4RANGE"), ("anymultirange", "INT4MULTIRANGE"), ("subtype", "INT"),
        ("vector", "VECTOR"), ("halfvec", "HALFVEC"),
        ("timetz", "TIMETZ"), ("citext", "CITEXT"), ("ltree", "LTREE"), ("pg_lsn", "PG_LSN"),
        ("xid8", "XID8"), ("pg_snapshot", "PG_SNAPSHOT"), ("txid_snapshot", "TXID_SNAPSHOT"), ("money", "MONEY"), ("xml", "XML"),
    )
}  # fmt: skip
"""One column type for each type code."""
TYPES |= {"anyarray": array_of(TYPES["int4"]), "int4[]": array_of(TYPES["int4"]), "text[]": array_of(TEXT)}
TYPES |= {"char[]": array_of(TYPES["char"]), "float4[]": array_of(TYPES["float4"])}

FIELDS = [
    "year",
    "month",
    "day",
    "hour",
    "minute",
    "second",
    "milliseconds",
    "microseconds",
    "quarter",
    "week",
    "dow",
    "isodow",
    "doy",
    "epoch",
]
PATTERNS = (
    *("YYYY", "yy", "FMIYYY", "Q", "MM", "DDD", "DD", "D", "ID", "WW", "IW", "W", "J", "HH24", "hh12", "MI", "SS", "SSSS", "MS", "FMUS"),
    *("CC", "FMRM", "Y,YYY", "DDth", "TMDay"),
    *("Month", "FMMONTH", "mon", "Day", "FMday", "DY", "AM", "pm", "-", " ", '"at"', "'", "{}"),
)
SPECIAL: dict[tuple[str | int, ...], st.SearchStrategy[Any]] = {
    ("extract", 0): st.sampled_from(FIELDS),
    ("date_part", 0): st.sampled_from(FIELDS),
    ("date_trunc", 0): st.sampled_from(["second", "minute", "hour", "day", "week", "month", "quarter", "year", "decade"]),
    ("to_char", 1): st.lists(st.sampled_from(PATTERNS), max_size=5).map("".join),
    ("timezone", 0): st.sampled_from(["UTC", "America/New_York", "est", "+03:30"]),
    ("date_trunc", 2): st.sampled_from(["UTC", "America/New_York", "est", "+03:30"]),
    ("->>", 1): st.sampled_from(["a", "b c", "é", "it's", ""]),
    ("encode", 1): st.sampled_from(["hex", "base64"]),
    ("decode", 0): st.sampled_from(["00ff", "", "abcd"]),
    ("decode", 1): st.just("hex"),
    ("~", 1): st.sampled_from(["a", "^a", "b$", "[xyz]+", "a.c", "(a|b)c", ""]),
    ("~*", 1): st.sampled_from(["A", "^a", "HELLO", "[xyz]+"]),
    ("regexp_like", 1): st.sampled_from(["a", "^a", "b$"]),
    ("regexp_replace", 1): st.sampled_from(["(a)", "^(a)", "(x)(x)", "([xyz]+)"]),
    ("regexp_replace", 2): st.sampled_from(["", "Q", "<\\1>", "\\&\\&"]),
    ("regexp_replace", 3): st.sampled_from(["", "g", "i", "gi"]),
    ("regexp_replace", 3, "int4"): st.integers(1, 3),
    ("~~", 2): st.just("!"),
    ("~~*", 2): st.just("!"),
    ("chr", 0): st.integers(32, 126),
    ("repeat", 1): st.integers(-1, 4),
    ("lpad", 1): st.integers(-1, 9),
    ("rpad", 1): st.integers(-1, 9),
    ("split_part", 1): st.sampled_from([",", "", "ab"]),
    ("split_part", 2): st.integers(-3, 3),
    ("substring", 1): st.integers(-3, 7),
    ("substring", 2): st.integers(-1, 7),
    ("substr", 1): st.integers(-3, 7),
    ("substr", 2): st.integers(-1, 7),
    ("left", 1): st.integers(-5, 5),
    ("right", 1): st.integers(-5, 5),
    ("round", 1): st.integers(-2, 5),
    ("trunc", 1): st.integers(-2, 5),
    ("make_date", 0): st.integers(1, 3000),
    ("make_date", 1): st.integers(1, 13),
    ("make_date", 2): st.integers(1, 31),
    ("make_time", 0): st.integers(0, 23),
    ("make_time", 1): st.integers(0, 59),
    ("make_time", 2): st.integers(0, 59).map(float),
    ("make_timestamp", 0): st.integers(1, 3000),
    ("make_timestamp", 1): st.integers(1, 12),
    ("make_timestamp", 2): st.integers(1, 28),
    ("make_timestamp", 3): st.integers(0, 23),
    ("make_timestamp", 4): st.integers(0, 59),
    ("make_timestamp", 5): st.integers(0, 59).map(float),
}
CONSTANT = {
    *(("regexp_replace", 3), ("extract", 0), ("date_part", 0), ("date_trunc", 0), ("to_char", 1)),
    *(("timezone", 0), ("round", 1), ("trunc", 1), ("->>", 1), ("array_position", 2)),
}
"""Arguments that must be literals, or whose value determines the result type."""

_OF_PATHS = ("@>(ltree,ltree)", "<@(ltree,ltree)", "nlevel(ltree)", "lca(ltree,ltree...)")
EVALUABLE = sorted(
    key
    for key, overload in OVERLOADS.items()
    if overload.kind is FunctionKind.SCALAR
    and overload.evaluate is not None
    and overload.duckdb is not None
    and overload.volatility is Volatility.IMMUTABLE
    and key != "substring(text,text)"  # SPECIAL has texts for the other forms
    and overload.name != "crypt"  # random texts are no salts
    and not overload.name.isupper()  # internal functions have upper-case names
    and not overload.name.startswith("enum_")  # they need a type of the user
    and not overload.name.startswith(("range_", "multirange_", "elem_", "network_"))  # other names of operators
    # DuckDB calls the same Python function for most functions of JSON, hstore and ltree, and for all of shapes.
    and GEOMETRIC_TYPES.keys().isdisjoint(overload.arguments)
    and (key == "->>(jsonb,text)" or not {"json", "jsonb"} & set(overload.arguments))
    and (overload.extension not in ("hstore", "ltree", "intarray") or overload.key in _OF_PATHS)
)


def run_duckdb(duckdb_connection: duckdb.DuckDBPyConnection, text: str, values: list[Any], types: list[SqlType], result: SqlType) -> Any:
    columns = ", ".join(f"{render_constant(value, type_)} AS c{index}" for index, (value, type_) in enumerate(zip(values, types)))
    shown = text
    if result.name is TypeName.DATE:
        shown = f"({text} - DATE '1970-01-01')"
    if result.name is TypeName.TIMESTAMPTZ:
        shown = f"epoch_us(CAST({text} AS TIMESTAMP))"  # Python has no years before 1
    if result.name is TypeName.INTERVAL:
        shown = (
            f"[datepart('year', {text}) * 12 + datepart('month', {text}), datepart('day', {text}), "
            f"datepart('hour', {text}) * 3600000000 + datepart('minute', {text}) * 60000000 + datepart('microsecond', {text})]"
        )
    # A second row prevents constant folding.
    source = f"(SELECT {columns or '1 AS unused'} UNION ALL SELECT {columns or '1 AS unused'})"
    (value,) = duckdb_connection.execute(f"SELECT {shown} FROM {source} LIMIT 1").fetchone() or (None,)
    if result.name is TypeName.INTERVAL:
        return None if value is None or value[0] is None else tuple(value)
    return normal(value, result)


def check(duckdb_connection: duckdb.DuckDBPyConnection, overload: Overload, values: list[Any], types: list[SqlType]) -> None:
    nodes = [
        constant(value, type_) if (overload.name, index) in CONSTANT else column(f"c{index}", type_, nullable=True)
        for index, (value, type_) in enumerate(zip(values, types))
    ]
    try:
        bound = make_call(overload.name, nodes, None)
        text = render(bound)
    except FeatureNotSupportedError, InvalidParameterError:
        return
    assert is_evaluable(bound)
    result = bound.type
    try:
        expected: Any = compile_scalar(bound, {f"c{index}": index for index in range(len(values))})(values, [])
    except SqlError as error:
        expected = error
    if isinstance(expected, SqlError):
        try:
            got = run_duckdb(duckdb_connection, text, values, types, result)
        except duckdb.Error:
            return
        # DuckDB allows later dates.
        if isinstance(expected, DatetimeOverflowError) and "range" in expected.message:
            return
        # DuckDB returns infinity when a double overflows.  The manual says so.
        assert result.is_float, (overload.key, values, text, expected)
        assert "overflow" in expected.message, (overload.key, values, text)
        assert abs(got) == math.inf
        return
    if isinstance(expected, Decimal) and result.scale is not None:
        exponent = expected.as_tuple().exponent
        assert exponent == -result.scale, (overload.key, expected, result)
    wanted = tuple(expected) if isinstance(expected, tuple) else normal(expected, result)
    assert run_duckdb(duckdb_connection, text, values, types, result) == wanted, (overload.key, values, text)


@pytest.mark.long
@pytest.mark.parametrize("key", EVALUABLE)
def test_duckdb_and_evaluator_agree(duckdb_connection: duckdb.DuckDBPyConnection, key: str) -> None:
    overload = OVERLOADS[key]
    codes = [*overload.arguments] + ([overload.arguments[-1]] if overload.variadic else [])

    def strategy(index: int, code: str) -> st.SearchStrategy[Any]:
        special = SPECIAL.get((overload.name, index, code), SPECIAL.get((overload.name, index))) if code != "interval" else None
        values = VALUES["int4" if code in ("any", "each") else code] if special is None else special
        return values if (overload.name, index) in CONSTANT else st.one_of(values, values, values, values, st.none())

    types = [TYPES["int4" if code in ("any", "each") else code] for code in codes]

    @settings(max_examples=5, deadline=None, suppress_health_check=list(HealthCheck), database=None, derandomize=True)
    @given(st.tuples(*(strategy(index, code) for index, code in enumerate(codes))))
    def agrees(values: tuple[Any, ...]) -> None:
        check(duckdb_connection, overload, list(values), types)

    agrees()


def test_most_functions_are_compared() -> None:
    assert len(EVALUABLE) > 150
    assert TEXT in TYPES.values()
