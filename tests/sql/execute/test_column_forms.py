"""DuckDB's forms for plain DECIMALs, JSONB and local times give the values of the row forms, and call no Python for each row."""

import itertools
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from decimal import Decimal
from typing import Any

import pyarrow as pa
import pytest
import trio

from bench import scans
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.duckdb.runtime import python_functions
from dsdb.sql.errors import SqlError
from dsdb.sql.functions.json import column_edits, editing
from dsdb.sql.functions.json.columns import as_jsonb
from dsdb.sql.functions.python_udfs import PYTHON_UDFS
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.text.names import quoted_text
from dsdb.sql.types.json_text import jsonb_text, value_of
from dsdb.sql.types.times.calendar import HOUR_MICROSECONDS, TIMESTAMP_INFINITY
from dsdb.sql.types.times.time_format import parse_timestamp
from dsdb.sql.types.times.time_zone import time_zone
from dsdb.storage.datum import DAY_MICROSECONDS
from dsdb.storage.encoding.row_arrow import datums_to_arrow
from tests.sql.conformance import LocalDatabase

Compare = Callable[..., Awaitable[None]]

_MAGNITUDES = """0.5 1 1.5 1.50 2.675 9.995 0.005 0.000000000001 0.0000000000001 0.00000000000001 100 9999 10000 99999999.99 999999999.5
    1000000000 31622777 99999999999999 999999999999999 999999999999999.5 1000000000000000 1234567.1234567 1234567.12345670000
    1234567.12345670001 12345678901234.5 0.33333333333333333333 0.333333333333333333333 9223372036854775807.5"""
FINITE = ["0", "0.00", "0.00000000000000000", *[sign + text for text in _MAGNITUDES.split() for sign in ("", "-")]]
NUMBERS = [*FINITE, "NaN", "Infinity", "-Infinity", "1" + "0" * 45, "-1" + "0" * 400, "0." + "0" * 50 + "1", None]
_SCALARS = r"""null true false 0 0.0 0.050 1 1.0 1.5 1.50 -1 -0.5 -120 2.5 100 1e22 1e400 1e-400 1.0e-7
    12345678901234567890123 0.10000000000000000001 0.1
    "" "a" "1" "1.50" "null" "{" "é/ü" "q\"\\" "\n\u001f" "a\":" [] {} ["a"] [1.0,2] [[1]] [{"a":1},{"b":[null]}] {"a":1.50} {"0":"a"}"""
DOCUMENTS = [
    form.replace("?", value)
    for value in _SCALARS.split()
    for form in ("?", '{"a": ?}', '[?, "b"]', '{"b": {"a": ?, "é x": [0, ?]}, "x\\"a": 1}', '{"b": {"a": ?}}')
] + [None]


@asynccontextmanager
async def _compared(*statements: str) -> AsyncIterator[Compare]:
    """Yield a function that runs a query in both executors, and compares the texts of their rows, or their errors."""
    database, by_rows, by_duckdb = LocalDatabase(), SessionState(), SessionState()
    await database.found()
    for statement in (*statements, "SET executor = rows"):
        await database.run(by_rows, statement)
    await database.run(by_duckdb, "SET executor = engine")

    async def answer(session: SessionState, query: str, fails: bool) -> list[str]:
        try:
            [(_, rows)] = await database.run(session, query)
        except SqlError as error:
            if not fails:
                raise
            return [error.sqlstate]
        assert not fails, query
        return list(map(repr, rows))

    async def compare(query: str, *, fails: bool = False) -> None:
        for wanted, found in itertools.zip_longest(await answer(by_rows, query, fails), await answer(by_duckdb, query, fails)):
            assert found == wanted, query

    try:
        yield compare
    finally:
        database.close()


def _table(name: str, type_: str, texts: Sequence[str | None]) -> list[str]:
    rows = ", ".join([f"({at}, {'NULL' if text is None else quoted_text(text)})" for at, text in enumerate(texts)])
    return [f"CREATE TABLE {name} (id int PRIMARY KEY, v {type_})", f"INSERT INTO {name} VALUES {rows}"]


@pytest.mark.long
def test_plain_decimals() -> None:
    pairs = "CREATE TABLE pairs AS SELECT x.id * 100 + y.id AS id, x.v AS a, y.v AS b FROM n AS x, n AS y"
    finite = f"id < {len(FINITE)}"

    async def main() -> None:
        async with _compared(*_table("n", "numeric", NUMBERS), pairs) as compare:
            await compare("SELECT a, b, a + b, a - b, a * b, -a * 1.10 + abs(b), round(a * b, 2), a / nullif(b, 0) FROM pairs ORDER BY id")
            await compare("SELECT a, b, a < b, a = b, a + 1 >= b * 2, a * 1 = b, a IN (b, 1.5), greatest(a, b) FROM pairs ORDER BY id")
            await compare("SELECT v, round(v), round(v, 2), round(v, 12), round(v, -1), trunc(v, 1), ceil(v), floor(v) FROM n ORDER BY id")
            await compare(
                "SELECT v, v > 1.5, v = 1234567.12345670000, v <= -0.00000000000001, v < 'NaN', v > id, v * id FROM n ORDER BY id"
            )
            await compare(f"SELECT v, round(v / 7, 2), round(v / 2), v / 3 * 100, v::float8::numeric FROM n WHERE {finite} ORDER BY id")
            await compare("SELECT v, v::text::numeric, v::bigint FROM n WHERE abs(v) < 1e18 ORDER BY id")
            await compare("SELECT a, b, a % b, sign(a), round(a / b, 2), floor(a / b), trunc(a / b, 9) FROM pairs WHERE b <> 0 ORDER BY id")
            await compare("SELECT a, b, div(a, b), trim_scale(a), a ^ 2 FROM pairs WHERE b <> 0 ORDER BY id")
            await compare("SELECT a, b, width_bucket(a, -2, b, 30) FROM pairs WHERE a <> 'NaN' AND abs(b) < 1e99 ORDER BY id")
            await compare("SELECT to_char(v, 'FM999,990.00'), to_char(v / 3, '9999999999999,999.9S'), to_char(id, '09') FROM n ORDER BY id")
            for key in ("id / 5", "id % 2, id / 9", "id % 7"):
                await compare(f"SELECT trim_scale(min(v / 3)), trim_scale(max(v / 3)) FROM n GROUP BY {key} ORDER BY {key}")
            for wrong in ("v % 0.0", "v / 0", "round(v / 0, 2)"):
                await compare(f"SELECT max({wrong}) FROM n WHERE id < 10", fails=True)
            await compare("SELECT max(v::int) FROM n WHERE abs(v) < 1e30", fails=True)
            await compare("SELECT sum(1 / v) FROM n", fails=True)
            await compare(
                "SELECT v, rank() OVER (ORDER BY v), sum(v) OVER (ORDER BY id), sum(v * 2) OVER (ORDER BY id) FROM n ORDER BY v, id"
            )
            await compare("SELECT v FROM n ORDER BY -v * 1.0 DESC, id")
            await compare("SELECT v, v IN (SELECT v * 2 FROM n), v >= ALL (SELECT v FROM n WHERE id < 20) FROM n ORDER BY id")
            await compare("SELECT min(x.id), count(*), count(DISTINCT y.v) FROM n AS x JOIN n AS y ON x.v = y.v GROUP BY x.v ORDER BY 1")
            sums = "sum(a), avg(a), sum(a * b), avg(a - 1), sum(a / b) FILTER (WHERE b <> 0), min(a + b) + 0 = max(-a - b) * -1"
            for key in ("id / 100", "id % 100, id / 300", "id % 100 / 9, id / 900"):
                await compare(f"SELECT {sums} FROM pairs GROUP BY {key} ORDER BY {key}")
            await compare(f"SELECT {sums} FROM pairs WHERE id < 0")

    trio.run(main)


def test_sums_of_quotients() -> None:
    chance = random.Random(2)
    texts = [f"{chance.randrange(-(10 ** (at % 9)), 10 ** (at % 13))}e-{at % 5}" for at in range(60)]
    texts += ["9999.99999999", "99999999.9999", "100000000", "-0.9999999999", "0.00009999", "0.00000001", "-0.000000009", "-7"]

    async def main() -> None:
        async with _compared(*_table("n", "numeric", [*texts, "0", "1", "3", "9999", "10000", "0.0001", "2097152", None])) as compare:
            await compare("SELECT x.v, y.v, sum(x.v / nullif(y.v, 0)) FROM n AS x, n AS y GROUP BY x.id, y.id ORDER BY x.id, y.id")
            await compare("SELECT x.v, y.v, x.v / nullif(y.v, 0) FROM n AS x, n AS y ORDER BY x.id, y.id")
            await compare("SELECT avg(x.v / nullif(y.v, 0)) FROM n AS x, n AS y GROUP BY y.id ORDER BY y.id")

    trio.run(main)


def _is_usual(part: str) -> str:
    return f"jsonb_typeof({part}) = 'number' AND length(({part})::text) < 100"


@pytest.mark.long
def test_jsonb() -> None:
    places = ["-> 'a'", "-> 0", "-> 1", "-> -1", "-> 'b' -> 'a'", "-> 'a' -> 0", "-> 'b' -> 'é x' -> 1", "-> 'x\"a'", "-> '0'"]
    places += [f"#> '{{{path}}}'" for path in ("", "0", "a,0", "b,é x,1,a", "0,-1", "a,00", "a,NULL")]
    contained = [
        *_SCALARS.split(),
        '{"a": 1}',
        '{"a": 1.5}',
        '{"a": 0.1}',
        '{"a": "a"}',
        '{"a": null}',
        '{"a": []}',
        '{"a": {}}',
        '{"a": [2, 1]}',
    ]
    contained += ['{"b": {"é x": [0, 100]}}', '[[{"b": []}]]', '["b", true]', '{"a": [{"a": 1.00}]}', '{"a": 1e22}', "[0]", "[[]]"]

    async def main() -> None:
        async with _compared(*_table("j", "jsonb", DOCUMENTS)) as compare:
            for place in places:
                as_text = "{}>>{}".format(*place.rsplit(">", 1))
                await compare(f"SELECT v, v {place}, v {as_text} FROM j ORDER BY id")
            await compare(f"SELECT v, {', '.join([f'v @> {quoted_text(text)}' for text in contained])} FROM j ORDER BY id")
            await compare(
                "SELECT v, v ? 'a', v ? 'b', v ?| '{x,0,a}', v ?& '{a,b}', v -> 'a' ? 'a', '[1]' <@ v, v['a']['0'] FROM j ORDER BY id"
            )
            await compare("SELECT v, jsonb_typeof(v), v -> 'a' = '1.0', v -> 'a' > '0.05', rank() OVER (ORDER BY v) FROM j ORDER BY id")
            await compare("SELECT v, v -> 'a' > '1', v -> 'a' <= '-120', v -> 0 >= '0', v #> '{b,a}' < '100' FROM j ORDER BY id")
            await compare("SELECT v, (v -> 'a')::int FROM j WHERE v -> 'a' BETWEEN '-1000' AND '1000' ORDER BY id")
            await compare("SELECT v, (v ->> 'a')::smallint FROM j WHERE v ->> 'a' IN ('1', '-120') OR v ->> 'a' IS NULL ORDER BY id")
            for wrong in ("(v -> 'a')::int", "(v ->> 'a')::bigint"):
                await compare(f"""SELECT count({wrong}) FROM j WHERE v -> 'a' IN ('"1"', '1.0')""", fails=True)
            await compare("SELECT v, v = '[1, 2.0]', v <> '{}', v IN (SELECT v -> 'a' FROM j) FROM j ORDER BY id")
            await compare("SELECT v, jsonb_extract_path_text(v, 'a', '0') FROM j ORDER BY id")
            await compare("SELECT min(id), count(*) FROM j GROUP BY v -> 'a' ORDER BY 1")
            await compare("SELECT v, jsonb_array_length(v) FROM j WHERE jsonb_typeof(v) = 'array' ORDER BY id")
            await compare(f"SELECT v, v::numeric, v::float8, v::numeric(30,1) FROM j WHERE {_is_usual('v')} ORDER BY id")
            await compare("SELECT v, v::int FROM j WHERE jsonb_typeof(v) = 'number' AND v < '1000' ORDER BY id")
            for part in ("v -> 'a'", "v #> '{b,a}'"):
                casts = f"({part})::numeric, ({part} #>> '{{}}')::numeric, ({part.replace('>', '>>')})::float8, ({part})::numeric(30,1)"
                await compare(f"SELECT v, {casts} FROM j WHERE {_is_usual(part)} ORDER BY id")
            await compare("""SELECT v, (v ->> 'a')::numeric FROM j WHERE v -> 'a' IN ('"1.50"', '"1"', 'null') ORDER BY id""")
            for text in ("1.0", "0.05", "-120", "null", '"a"', '""', "[1, 2]"):
                await compare(f"SELECT v FROM j WHERE v -> 'a' = '{text}' ORDER BY id")
            for wrong in ("v::int", "v::bool", "v::numeric", "(v -> 'a')::numeric", "jsonb_array_length(v)", "(v ->> 'a')::int"):
                await compare(f"SELECT count({wrong}) FROM j", fails=True)
            for text in ("a", "1", "1.50", "null", "true", "", "é/ü", 'q"\\', '["a"]'):
                await compare(f"SELECT v, v ->> 'a' = {quoted_text(text)} FROM j ORDER BY id")
                await compare(f"SELECT v FROM j WHERE v ->> 'a' = {quoted_text(text)} OR v -> 0 = '\"a\"' ORDER BY id")

    trio.run(main)


def _moments() -> list[str | None]:
    days = ["1893-03-31", "1969-12-31", "2011-12-30", "2018-11-04", "2024-01-31", "2024-03-31", "2024-10-27", "9999-12-31", "0001-01-01"]
    clocks = ["00:00", "00:59:59.999999", "01:00", "02:30", "03:00", "10:00", "23:06:32", "23:59:59.5"]
    return [*[f"{day} {clock}+00" for day in days for clock in clocks], "0044-03-15 12:00+00 BC", "infinity", "-infinity", None]


@pytest.mark.parametrize("zone", ["UTC", "Europe/Berlin", "America/Sao_Paulo", "CST6CDT,M4.1.0,M10.5.0"])
def test_local_times(zone: str) -> None:
    values = "v::date, v::time, v::timestamp::timestamptz, extract(hour FROM v), date_part('year', v), v AT TIME ZONE 'Pacific/Apia'"
    values += ", date_trunc('week', v), date_trunc('hour', v), v + interval '1 month 1 day 1 hour', v - interval '1 day'"
    values += ", to_char(v, 'YYYY-MM-DD \"%d\" HH24:MI:SS.US MS YY DDD IW HH12'), to_char(v, 'FMDD Mon')"

    async def main() -> None:
        async with _compared(*_table("t", "timestamptz", _moments())) as compare:
            await compare(f"SET TIME ZONE '{zone}'")
            await compare(f"SELECT v, {values} FROM t ORDER BY id")
            await compare("SELECT date_trunc('month', v), count(*), max(v::date) FROM t GROUP BY 1 ORDER BY 1")
            await compare("SELECT v, v::text, v::text::timestamptz, date_bin('1 day -7 min', v, '2020-01-01 00:01') FROM t ORDER BY id")
            await compare(
                "SELECT v, v AT TIME ZONE (ARRAY['Asia/Kathmandu', 'UTC'])[id % 3], v + id % 2 * interval '1 mon' FROM t ORDER BY id"
            )
            await compare("SELECT v::date, count(*) FROM t GROUP BY v ORDER BY v")
            await compare("SELECT v::date, count(*) FROM t GROUP BY id ORDER BY id")
            await compare("SELECT x.v::date, y.v::date FROM t AS x LEFT JOIN t AS y ON y.id = x.id * 2 ORDER BY x.id")
            await compare("SELECT (SELECT count(*) FROM t AS y WHERE y.v::date = x.v::date) FROM t AS x ORDER BY id")
            await compare("SELECT v AT TIME ZONE 'Mars' FROM t", fails=True)

    trio.run(main)


def test_times_from_numbers_and_texts() -> None:
    clocks = [" 23:59:59", "T00:00:00.000001Z", "T10:00:00.5+05:30", " 10:00:00-15", " 24:00:00", "T23:59:60+00", " 01:02:03.1234567-00:30"]
    texts = [day + clock for day in ("1000-01-01", "1582-10-10", "2024-02-29", "9999-12-31") for clock in clocks]

    async def main() -> None:
        async with _compared(*_table("t", "text", [*texts, None])) as compare:
            for zone in ("UTC", "Europe/Berlin"):
                await compare(f"SET TIME ZONE '{zone}'")
                await compare("SELECT v, v::timestamp, v::timestamptz FROM t ORDER BY id")
                await compare("SELECT replace(v, '2024', '2023')::timestamptz FROM t", fails=True)
            await compare("SELECT make_date(id * 500 - 999, id % 12 + 1, id % 28 + 1), make_date(2024, 2, id + 1) FROM t ORDER BY id")
            await compare("SELECT make_date(2023, 2, id + 1) FROM t", fails=True)
            await compare("SELECT make_interval(id, -id, 1, id * id * id * 999, id, -7, id / 2.0) FROM t ORDER BY id")
            await compare("SELECT make_interval(days => nullif(id, 1)) FROM t ORDER BY id")
            await compare(
                "SELECT interval '1 mon -2 days 03:00:00.1' * (id * id * id * 9 - 900), id / 2.0 * interval '1 mon' FROM t ORDER BY id"
            )
            units = "(ARRAY['second', 'minutes', 'hours', 'day', 'weeks', 'months', 'year', 'days 99:00:59'])[id % 8 + 1]"
            await compare(f"SELECT ((id - 8) * id * 999 || ' ' || {units})::interval FROM t ORDER BY id")
            await compare("SELECT make_interval(id % 3, id % 4, 0, id % 5 - 1, id % 2 * 111, 0, id % 7 / 4.0)::text FROM t ORDER BY id")
            await compare("SELECT interval '1000000 years' * (id * 100) FROM t", fails=True)

    trio.run(main)


def test_json() -> None:
    spelled = [' {"a" : 1.0E2 , "a":[ 1 ]}', '{"\\u0061": "\\ud83d\\ude00"}', '\n{"b":{"a":-0,\n"a":null}}', ' "a" ']

    async def main() -> None:
        async with _compared(*_table("j", "json", [*DOCUMENTS, *spelled])) as compare:
            for rows in ("TRUE", "strpos(v::text, '\\u') = 0 AND strpos(v::text, 'q') = 0"):
                values = "v -> 'a', v ->> 'a', v ->> 0, v #>> '{b,a}', v #> '{a,0}', json_extract_path_text(v, 'b', 'a')"
                await compare(f"SELECT v, {values} FROM j WHERE {rows} ORDER BY id")

    trio.run(main)


def _check_column_form(name: str, *columns: Sequence[Any]) -> None:
    """Check that the column form of a UDF takes some columns, and gives the results of its row form."""
    function = PYTHON_UDFS[f"py {name}"]
    assert function.on_columns is not None
    arrays = [datums_to_arrow(layout_column(0, type_), column) for type_, column in zip(function.arguments, columns)]
    rows = list(zip(*columns))
    wanted = datums_to_arrow(layout_column(0, function.result), [None if None in row else function.evaluate(*row) for row in rows])
    found = function.on_columns(*arrays)
    assert found is not None, name
    assert found.equals(wanted), (name, next(row for at, row in enumerate(rows) if not found[at : at + 1].equals(wanted[at : at + 1])))


def test_column_forms_of_plain_decimals() -> None:
    chance = random.Random(1)

    def numbers(digits_max: int, scale_max: int) -> list[Decimal | None]:
        def number() -> Decimal:
            digits = chance.choice(
                [0, 1, 5, 10 ** chance.randrange(digits_max) - 1, *[chance.randrange(10 ** chance.randint(1, digits_max))] * 4]
            )
            return Decimal(f"{digits * chance.choice([1, -1])}e-{chance.randint(0, scale_max)}")

        return [None, *[number() for _ in range(2_000)]]

    for symbol in "+-*":
        _check_column_form(f"plain {symbol}(numeric,numeric)", numbers(35, 30), numbers(35, 30)[::-1])
    for digits_max, scale_max in ((3, 2), (8, 4), (15, 4), (6, 12)):
        _check_column_form(
            "plain /(numeric,numeric)", numbers(digits_max, scale_max), [each or None for each in numbers(digits_max, scale_max)]
        )
    for name in ("round", "trunc", "ceil", "floor"):
        _check_column_form(f"plain {name}(numeric)", numbers(35, 30))
    for name in ("round", "trunc"):
        _check_column_form(f"plain {name}(numeric,int4)", numbers(35, 30), [3] * 2_001)
    positive = [abs(each) if each else None for each in numbers(9, 8)[:500]]
    small = [each and each % 9 for each in numbers(6, 5)[:500]]
    for name in ("sqrt", "ln", "log"):
        _check_column_form(f"plain {name}(numeric)", positive)
    _check_column_form("plain exp(numeric)", small)
    _check_column_form("plain power(numeric,numeric)", positive, small)


@pytest.mark.long
def test_column_forms_of_changes_of_jsonb() -> None:
    chance = random.Random(1)
    keys = ["a", "b", "bb", "é", "", 'q"\n', "0", "long key"]

    def value(depth: int) -> Any:
        if depth:
            return {key: value(depth - 1) for key in chance.sample(keys, chance.randrange(len(keys)))}
        return chance.choice([None, True, -7, Decimal("1.50"), "x, \\ é", [], [1, {"bb": 2, "c": {}}]])

    def texts(depth: int) -> list[str | None]:
        return [None if chance.random() < 0.1 else jsonb_text(value(depth)) for _ in range(300)]

    _check_column_form("||(jsonb,jsonb)", lefts := texts(2), rights := texts(1))
    for left, right in zip(filter(None, lefts), filter(None, rights)):
        assert editing.joined(left, right) == jsonb_text(value_of(left) | value_of(right))
        assert editing.set_at(left, ["é"], right) == jsonb_text(value_of(left) | {"é": value_of(right)})
    for key in keys:
        _check_column_form("-(jsonb,text)", texts(1), [key] * 300)
        _check_column_form("-(jsonb,text[])", texts(1), [(key, "b")] * 300)
        for path in ((key,), ("b", key), (key, "0", "é")):
            _check_column_form("jsonb_set(jsonb,text[],jsonb)", texts(len(path)), [path] * 300, texts(0))
            _check_column_form("jsonb_set(jsonb,text[],jsonb,bool)", texts(len(path)), [path] * 300, texts(0), [False] * 300)
    objects, others = (pa.array(['{"a": {}}'] * 99 + [last]) for last in ('{"a": [1]}', "[1]"))
    assert column_edits.joined(objects, others) is None
    assert column_edits.without_keys(others, pa.array(["a"] * 100)) is None
    assert column_edits.without_keys(objects, pa.array(["a"] * 99 + ["b"])) is None
    for path in (["a", "0"], [None], []):
        assert column_edits.set_at(objects, pa.array([path] * 100, pa.list_(pa.string())), objects) is None


def test_the_column_form_of_the_cast_to_jsonb() -> None:
    _check_column_form("text to jsonb", [*DOCUMENTS, ' {"bb":1, "é":{"b":1,"a":-0.0}, "c":2, "bb":3} '])
    for wrong in ("1, 2", "", '"\\u0000"', '"\\ud800"', "1e1000", "1" * 1_001):
        assert as_jsonb(pa.array(["1"] * 99 + [wrong])) is None


@pytest.mark.long
@pytest.mark.parametrize("zone", [":Europe/Berlin", "America/Sao_Paulo", "Australia/Lord_Howe", "Pacific/Apia", "Africa/Casablanca", "EST"])
def test_column_forms_of_zones_around_changes_of_clocks(zone: str) -> None:
    rules, first = time_zone(zone), parse_timestamp("2011-01-01", with_zone=True)
    hours = range(first, first + 400 * DAY_MICROSECONDS, HOUR_MICROSECONDS)
    changes = [hour for hour in hours if rules.offset_at(hour) != rules.offset_at(hour - HOUR_MICROSECONDS)] or [first]
    near = [change + halves * HOUR_MICROSECONDS // 2 - early for change in changes for halves in range(-60, 60) for early in (0, 1)]
    times = [*near, *range(-(10**17), 10**18, 10**17 + 12_345), TIMESTAMP_INFINITY, -TIMESTAMP_INFINITY, None]
    zones = [zone] * len(times)
    _check_column_form("timezone(text,timestamptz)", zones, times)
    _check_column_form("timezone(text,timestamp)", zones, times)
    for field in ("milliseconds", "hour", "day", "week", "month", "quarter", "year"):
        _check_column_form("date_trunc(text,timestamptz,text)", [field] * len(times), times, zones)
    for span in ((0, 1, 0), (-1, 0, 0), (11, -1, HOUR_MICROSECONDS)):
        _check_column_form("ADD_IN_ZONE(text,timestamptz,interval)", zones, times, [span] * len(times))


@pytest.mark.long
def test_scans_call_no_python_for_each_row(monkeypatch: pytest.MonkeyPatch) -> None:
    rows, converted = 4_000, [0]
    datums = python_functions._datums

    def counted(column: pa.ChunkedArray, type_: Any) -> list[Any]:
        converted[0] += len(column)
        return datums(column, type_)

    monkeypatch.setattr(python_functions, "_datums", counted)

    async def main() -> None:
        database, session = LocalDatabase(), SessionState()
        await database.found()
        for statement in (*scans.fill(rows), scans.ZONE, "SET executor = engine"):
            await database.run(session, statement)

        async def values_in_python(query: str) -> int:
            converted[0] = 0
            await database.run(session, query)
            return converted[0]

        assert await values_in_python("SELECT sum(gcd(amount, 7)) FROM sales") >= rows
        for name, query in scans.QUERIES.items():
            assert await values_in_python(query) < rows / 100, name
        database.close()

    trio.run(main)
