"""Fast paths and column functions give the values of the Python functions, and need no call of these for usual values."""

import math
import random
from decimal import Decimal

import duckdb
import pyarrow as pa
import pytest

from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.duckdb.fast_paths import FAST_PATHS, PLAIN_FAST_PATHS
from dsdb.sql.duckdb.printer import duckdb_output
from dsdb.sql.duckdb.runtime import python_functions
from dsdb.sql.errors import SqlError
from dsdb.sql.functions import OVERLOADS
from dsdb.sql.functions.registry import type_of_code
from dsdb.sql.types.duckdb_operands import Operand, constant_operand
from dsdb.storage.arrays import make_array
from dsdb.storage.encoding.row_arrow import INTERVAL_MICROSECONDS_MAX, INTERVAL_TOO_LONG, array_to_datums, datums_to_arrow

CHANCE = random.Random(1)
TEXTS = ["ab 12", "", "c" * 17_000 + "a1", *["".join(CHANCE.choices("aabbA12 é\n\\'", k=length % 9)) for length in range(60)]]
PATTERNS = [r"(\d+)", "[0-9]+", "a*", "(a*)(a?b)", "(a+?)(b*?)", "^(.)", "b$", "(?n)^a(.*)$", "((a)b*)", "", "(?i)É'?", "a()"]
PATTERNS += ["a|ab", "(a)?b", "(a){0}(b)", "(a*?)(b+)", r"(a)\1", r"\ma", "("]
PATTERNS += ["(ab|b)(a*)", "^(?:a|é) *", "(?i)a|AB", "a*(ab|b1)", "(a)|b", "[ab]|b1", r"\d|12", "a|"]
SPANS = [(0, 45, 10**11), (14, 0, 1), (0, 1, 3), (-13, 40, -(10**11)), (-1, -59, -(10**11)), (0, 0, 0), (2**31 - 1, 2**31 - 1, 10**11)]
SPANS += [(0, CHANCE.randint(-9, 99), CHANCE.randint(-(10**10), 10**12)) for _ in range(200)]
BOUNDS = [(0.0, 1.0, 100), (-1e17, 1.0, 3), (1.0, 0.0, 7), (-1e308, 1e308, 9)]
FLOATS = [0.5, math.inf, -math.inf, math.nan, *[at / 100 for at in range(-1, 102)]]
DAYS = ["2024-02-29", "2023-02-29", "2024-2-9", " 2024-02-29", "24-02-09", "0000-01-01", "infinity", "2024-02-29 x"]
CASES = [
    ("substring(text,text)", "text", TEXTS, [*zip(PATTERNS)]),
    ("regexp_match(text,text)", "text", TEXTS, [*zip(PATTERNS)]),
    ("regexp_replace(text,text,text)", "text", TEXTS, [("(a)(b*)", each) for each in (r"\2'\1", r"\&\\1", r"\0\x", r"\3", "\\")]),
    ("regexp_replace(text,text,text,text)", "text", TEXTS, [(each, r"<\1\&>", "gi") for each in PATTERNS]),
    *[
        (f"regexp_{name}(text,text)", "text", TEXTS[:2] + TEXTS[3:], [*zip(PATTERNS)])
        for name in ("count", "substr", "instr", "split_to_array")
    ],
    ("regexp_split_to_array(text,text)", "text", TEXTS, [("a",)]),
    ("ALL_MATCHES(text,text,text)", "text", TEXTS, [("(a)(b*)", "g"), ("a+", "i"), ("^a", "g"), ("(?n)^.", "g"), ("a", "?")]),
    *[(f"justify_{name}(interval)", "interval", SPANS, [()]) for name in ("hours", "days", "interval")],
    *[(f"{symbol}(interval,float8)", "interval", SPANS, [*zip([0.5, 2.0, -7.0, 1 / 3, 0.9999999999999])]) for symbol in "*/"],
    ("/(interval,float8)", "interval", SPANS[:1], [*zip([2.0, 16384.0, 0.0, math.nan, math.inf])]),
    ("date_trunc(text,interval)", "interval", SPANS[:9], [*zip(["year", "month", "day", "hour", "minute", "second", "week"])]),
    ("make_time(int4,int4,float8)", "int4", [23, 24, -1], [(0, 0.0), (59, 59.9999999)]),
    ("make_timestamp(int4,int4,int4,int4,int4,float8)", "int4", [2024, 2023, 0, -1], [(2, 29, 23, 59, 59.0), (13, 1, 0, 0, 0.0)]),
    ("overlay(text,text,int4)", "text", TEXTS, [("éx", 2), ("", 2**31 - 1)]),
    ("overlay(text,text,int4,int4)", "text", TEXTS, [("x", 1, 3), ("x", 3, -1), ("", 2**31 - 1, 2**31 - 1)]),
    ("quote_literal(text)", "text", TEXTS, [()]),
    ("convert_to(text,text)", "text", TEXTS, [("UTF8",), ("LATIN1",)]),
    ("JSON_TIME(text)", "text", [f"2024-02-29{rest}" for rest in (" 01:02:03.5+00", "", " BC", " 01:02:03", " 01:02:03-05")], [()]),
    ("KEYS(jsonb)", "jsonb", ['{"a": {"b": 1}, "é": 2}', "{}", '{"\\n": 1}', "[]"], [()]),
    ("ELEMENT_TEXTS(jsonb)", "jsonb", ['["a", ", ", ""]', "[]", '["a", 1.50, null]', '"a"'], [()]),
    ("format(text,text...)", "text", TEXTS, [*zip(["'%s\\", "%s", "%%s", "%s%%", "%5s", "%L"])]),
    ("string_to_array(text,text)", "text", TEXTS, [*zip([" ", "aa", "é", ""])]),
    ("array_to_string(anyarray,text)", "text[]", [("a", "", "b"), (), ("",), ("", "a"), (None, "a")], [("', ",), ("",)]),
    ("array_to_string(anyarray,text)", "int4[]", [(3, -1), make_array([1, 2], (2, 1), (1, 1)), make_array([1], (1,), (5,))], [(",",)]),
    ("width_bucket(float8,float8,float8,int4)", "float8", FLOATS, BOUNDS),
    ("width_bucket(float8,float8,float8,int4)", "float8", [2.0], [BOUNDS[0], (0.0, 1.0, 0), (1.0, 1.0, 1), (0.0, 1.0, 2**31 - 1)]),
    ("to_char(int8,text)", "int8", [-1234, 0, -(2**63)], [("9,999",)]),
    ("to_date(text,text)", "text", DAYS, [("YYYY-MM-DD",), ("MM-DD",)]),
    ("to_date(text,text)", "text", ["10111012", "2024", "202402"], [*zip(["YYYYMMDD", "DDMMYYYY", "YYYYMM"])]),
    ("to_timestamp(text,text)", "text", ["31.12.1969 23:59:59", "01.01.2024 24:00:00", "01.01.2024"], [("DD.MM.YYYY HH24:MI:SS",)]),
]
"""The overload, a column's type and values, and lists of the other arguments.  The first value and the first list are usual."""


@pytest.fixture(scope="module")
def run():
    def values_of(sql, type_, values, result):
        connection.register("given", pa.table({"v": datums_to_arrow(layout_column(0, type_), values)}))
        functions.prepare(sql)
        functions.define_macros(connection, sql)
        column = connection.sql(f"SELECT {sql} FROM given").to_arrow_table().column(0)
        return array_to_datums(layout_column(0, result), python_functions.plain_array(column, result))

    with duckdb.connect(config={"threads": 1}) as connection:
        functions = python_functions.DuckdbFunctions(connection)
        yield values_of


@pytest.mark.parametrize(("key", "code", "values", "lists"), CASES)
def test_a_fast_path_gives_the_values_and_errors_of_python(key, code, values, lists, run, monkeypatch):
    overload, type_ = OVERLOADS[key], type_of_code(code)
    result, order = type_of_code(overload.result), -1 if overload.name in ("format", "date_trunc") else 1
    evaluate = overload.evaluate([type_], result) if overload.typed else overload.evaluate
    for others in lists:
        constants = [constant_operand(each, type_of_code(overload.argument(at if order > 0 else 0))) for at, each in enumerate(others, 1)]
        sql = FAST_PATHS[key](*[Operand.of("(v)", type_), *constants][::order])
        if others is lists[0]:
            with monkeypatch.context() as patch:
                patch.delattr(python_functions, "_datums")
                assert run(sql, type_, [values[0], None] * 32, result)[0] is not None
        if sql is None:
            continue
        wanted = []
        for value in (*values, None):
            try:
                wanted.append((value, None if value is None and overload.strict else evaluate(*[value, *others][::order])))
            except SqlError as error:
                with pytest.raises(duckdb.Error, match=error.sqlstate):
                    run(sql, type_, [value], result)
        assert run(sql, type_, [value for value, _ in wanted], result) == [each for _, each in wanted], others


def test_a_long_template_is_left_to_python_which_limits_the_results():
    text = type_of_code("text")
    assert FAST_PATHS["format(text,text...)"](constant_operand("x" * 10_000 + "%s", text), Operand.of("v", text)) is None


def test_the_length_of_a_part_is_only_that_of_an_array(run):
    jsonb, integer = type_of_code("jsonb"), type_of_code("int4")
    sql = FAST_PATHS["jsonb_array_length(jsonb)"](FAST_PATHS["->(jsonb,text)"]("(v)", constant_operand("a", type_of_code("text"))))
    assert run(sql, jsonb, ['{"a": [1, [2, 3]]}', '{"a": []}', "{}", "[1]", None], integer) == [2, 0, None, None, None]
    for part in ("null", "1", '"[1]"', '{"b": 1}'):
        with pytest.raises(duckdb.Error, match="22023"):
            run(sql, jsonb, [f'{{"a": {part}}}'], integer)


def test_initcap_of_a_column_is_that_of_its_values():
    chance, overload = random.Random(1), OVERLOADS["initcap(text)"]
    texts = [None, *["".join(chance.choices("azAZ09@[`{/: _\x10", k=length % 7)) for length in range(400)], ""]
    assert overload.on_columns(pa.array(texts)).to_pylist() == [text and overload.evaluate(text) for text in texts]
    assert overload.on_columns(pa.array(["éa"])) is None


def test_to_char_of_a_column_is_that_of_its_values(run):
    text, printed = type_of_code("text"), 0
    chance, overload, taken = random.Random(1), OVERLOADS["to_char(numeric,text)"], 0
    for _ in range(120):
        whole, fraction = ("".join(chance.choices("9990,", k=chance.randrange(most))) for most in (8, 5))
        pattern = chance.choice(["", "FM", "FM", "S", "€", "FMSG"]) + whole + chance.choice(["", ".", ".", "D", "V"]) + fraction
        pattern += chance.choice(["", "", "MI", "PR", " {%'", "th"])
        digits = [chance.choice("+-") + "".join(chance.choices("0001459", k=chance.randint(1, 7))) for _ in range(40)]
        values = [Decimal(int(each)).scaleb(-chance.randrange(6)) for each in digits]
        if (found := overload.on_columns(pa.array([None, *[f"{each:f}" for each in values]]), pa.array([pattern] * 41))) is not None:
            assert found.to_pylist() == [None, *[overload.evaluate(each, pattern) for each in values]], pattern
            taken += 1
        if sql := PLAIN_FAST_PATHS[overload.key]("v", constant_operand(pattern, text)):
            assert run(sql, text, [None, *[f"{each:f}" for each in values]], text) == found.to_pylist(), pattern
            printed += 1
    assert taken > 60
    assert printed > 30
    assert overload.on_columns(pa.array(["1"] * 40), pa.array(["9", "99"] * 20)) is None


def test_values_at_the_edges_of_buckets():
    bucket = OVERLOADS["width_bucket(float8,float8,float8,int4)"].evaluate
    assert [bucket(float(value), 0.0, 100.0, 100) for value in range(100)] == [*range(1, 101)]
    assert (bucket(2.5, 1e300, 0.1, 7), bucket(0.0, -1e17, 1.0, 3), bucket(0.0, -1e308, 1e308, 9)) == (7, 3, 5)
    exact = OVERLOADS["width_bucket(numeric,numeric,numeric,int4)"].evaluate
    assert [exact(Decimal(value) / 100, Decimal(1), Decimal(0), 100) for value in range(102)] == [*range(101, -1, -1)]


def test_an_interval_that_arrow_cannot_hold_is_an_error(run):
    interval, hours = type_of_code("interval"), (0, 0, INTERVAL_MICROSECONDS_MAX)
    assert run(duckdb_output("v", interval), interval, [hours, None], interval) == [hours, None]
    for sql in ("v + v", "-v - INTERVAL '1 us'", FAST_PATHS["*(interval,float8)"]("v", "1.5e0")):
        with pytest.raises(duckdb.Error, match=f"22008.*{INTERVAL_TOO_LONG}"):
            run(duckdb_output(sql, interval), interval, [hours], interval)
