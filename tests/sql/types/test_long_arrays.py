"""Long arrays as parameters: they reach DuckDB as tables, and give the same results as short ones."""

import random
import struct
import threading
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
import trio

from dsdb.protocol.postgres.values import decode_parameter, encoder
from dsdb.sql.duckdb import large_values
from dsdb.sql.errors import OutOfMemoryError, ProgramLimitError, SqlError
from dsdb.sql.functions.arrays import search
from dsdb.sql.plan.runs import long_lists
from dsdb.sql.resources.memory_budget import ACCOUNT
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types.bulk_parsing import parse_long_array
from dsdb.sql.types.sql_type import INT, TEXT, SqlType, TypeName, array_of
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS
from dsdb.sql.types.text_format import parse_text
from tests.sql.conformance import LocalDatabase
from tests.sql.local_statistics import LocalStatistics

ITEMS = {
    TypeName.BOOL: ("t", "f"),
    TypeName.SMALLINT: ("-32768", "7"),
    TypeName.BIGINT: ("9223372036854775807", "-1"),
    TypeName.REAL: ("0.1", "-3"),
    TypeName.DOUBLE: ("0.1", "-1e-30"),
    TypeName.DECIMAL: ("1.50", "-0.001"),
    TypeName.TEXT: ('"a \\"b\\" \\\\"', '"NULL"'),
    TypeName.BYTEA: ('"\\\\x00ff"', '"\\\\x"'),
    TypeName.DATE: ("2024-02-29", "1969-12-31"),
    TypeName.TIME: ("24:00:00", "01:02:03.5"),
    TypeName.TIMESTAMP: ('"2024-02-29 23:59:59.999999"', "1900-01-01T00:00:00"),
    TypeName.TIMESTAMPTZ: ('"2024-02-29 23:59:59+05:30"', '"1960-01-01 00:00:00.5-08"'),
    TypeName.INTERVAL: ('"1 mon 2 days 00:00:03"', '"-1 day"'),
    TypeName.UUID: ("ffffffff-0000-0000-0000-000000000001", "0" * 32),
    TypeName.JSONB: ("1.0", '"{\\"a\\": [1]}"'),
}
ODD = ("null", " 1", "+1", "-0", "-0.0", "1e999", "0x10", "infinity", "-infinity", "2023-02-29", "32768")
ODD += ('"2024-01-01 24:00:00"', '""', "a\\,b")
Rows = Callable[..., Awaitable[Any]]


def outcome(parse: Callable[[], Any]) -> str:
    try:
        return repr(parse())
    except SqlError as error:
        return error.sqlstate


@pytest.mark.parametrize("name", ITEMS, ids=lambda name: name.name)
def test_long_arrays_are_decoded_as_short_ones(name: TypeName) -> None:
    type_ = array_of(SqlType(name))
    for odd in ("NULL", ITEMS[name][0], *ODD):
        # The blank keeps the expected text from the fast way.
        expected = outcome(lambda odd=odd: parse_text(f"{{ {odd},{','.join(ITEMS[name])}}}", type_))
        text = f"{{{odd},{','.join(ITEMS[name] * 300)}}}"
        assert outcome(lambda text=text: (parse_long_array(text, type_) or parse_text(text, type_))[:3]) == expected
        if expected.startswith("("):
            items = parse_text(text, type_)[:41]
            data = encoder(type_, DEFAULT_FORMATS, is_binary=True)(items)
            assert decode_parameter(data, type_, DEFAULT_FORMATS, is_binary=True, number=1) == items


@pytest.mark.parametrize("text", ["{1,}", '{a,"b}', '{"a\\"}', "{1,,2}"])
def test_an_array_that_ends_within_an_item_is_refused(text: str) -> None:
    assert outcome(lambda: parse_text(text, array_of(TEXT))) == "22P02"


def test_a_long_binary_array_with_a_date_out_of_range_is_refused() -> None:
    data = struct.pack(">5i", 1, 0, 1082, 40, 1) + struct.pack(">ii", 4, 2**31 - 2) * 40
    assert outcome(lambda: decode_parameter(data, array_of(SqlType(TypeName.DATE)), DEFAULT_FORMATS, is_binary=True, number=1)) == "22008"


def run(test: Callable[[Rows, LocalDatabase], Awaitable[None]]) -> None:
    async def main() -> None:
        database, session = LocalDatabase(), SessionState()
        ACCOUNT.set(session.memory)
        await database.found()

        async def rows(text: str, *parameters: Parameter) -> Any:
            return (await database.run(session, text, parameters))[-1][1]

        await test(rows, database)
        database.close()

    trio.run(main)


def test_arrays_of_all_types_give_the_same_results_as_tables_and_in_the_text(monkeypatch: pytest.MonkeyPatch) -> None:
    query = (
        "SELECT x, x = ANY ($1), x <> ALL ($2), x < ANY ($1), array_remove($1, ($2)[1]), array_position($2, x), cardinality($1) "
        "FROM unnest($1, $2) WITH ORDINALITY AS u(x, y, n) ORDER BY n"
    )

    async def test(rows: Rows, _: LocalDatabase) -> None:
        for name, (one, other) in ITEMS.items():
            type_ = array_of(SqlType(name))
            given = [Parameter(type_, parse_text(text, type_)) for text in (f"{{{one},NULL,{other}}}", f"{{{other}}}")]
            found = []
            for length_min in (1, 200):
                monkeypatch.setattr(large_values, "LONG_LIST_MIN", length_min)
                found.append(await rows(query, *given))
            assert found[0] == found[1], name

    run(test)


def test_a_long_list_of_keys_is_scanned_and_finds_the_same_rows(monkeypatch: pytest.MonkeyPatch) -> None:
    chance = random.Random(1)
    keys = (None, *[chance.randrange(-50, 900) for _ in range(300)])
    numbers, texts = Parameter(array_of(INT), keys), Parameter(array_of(TEXT), tuple([str(key) for key in keys]))
    queries = [
        ("SELECT count(*) FROM t WHERE a = ANY ($1)", numbers),
        ("SELECT b FROM t WHERE a = ANY ($1::bigint[]) AND b > 1 ORDER BY a DESC", numbers),
        ("SELECT b, count(*) FROM t WHERE s = ANY ($1) GROUP BY b ORDER BY b", texts),
        ("SELECT sum(t.b) FROM t JOIN t AS u ON u.a = t.b WHERE t.a = ANY ($1) OR t.a = 801", numbers),
        ("UPDATE t SET b = b WHERE b + a = ANY ($1) RETURNING a", numbers),
        ("SELECT a FROM t WHERE a IN (1, 2, 3) AND b <> ALL ($1)", numbers),
    ]

    async def test(rows: Rows, database: LocalDatabase) -> None:
        await rows("CREATE TABLE t (a INT, b INT, s TEXT, PRIMARY KEY (a DESC)); CREATE INDEX ON t (s) INCLUDE (b)")
        await rows("INSERT INTO t SELECT g, g % 3, g::text FROM generate_series(1, 802) AS g")
        by_choice = [await rows(*query) for query in queries]
        await rows("SET executor = engine")
        found = [await rows(*query) for query in queries]
        assert [sorted(each) for each in found] == [sorted(each) for each in by_choice]
        await rows(*queries[0])
        assert len(database.runner.stages[-1].scan.spans) == 1
        assert len(database.runner.stages[-1].sql or "") < 500
        monkeypatch.setattr(long_lists, "KEYS_MIN", 1_000)
        monkeypatch.setattr(search, "_HASHED_ITEMS_MIN", 1_000)
        assert found == [await rows(*query) for query in queries]

    run(test)


def test_the_thread_that_plans_a_long_list_requests_no_statistics(monkeypatch: pytest.MonkeyPatch) -> None:
    threads, of = set(), LocalStatistics.of
    monkeypatch.setattr(LocalStatistics, "of", lambda *given: threads.add(threading.get_ident()) or of(*given))

    async def test(rows: Rows, _: LocalDatabase) -> None:
        await rows("CREATE TABLE t (a INT PRIMARY KEY); SET executor = engine")
        assert await rows("SELECT count(*) FROM t WHERE a = ANY ($1)", Parameter(array_of(INT), tuple(range(2_000)))) == [(0,)]
        assert threads == {threading.get_ident()}

    run(test)


def test_a_function_of_a_check_reads_the_catalogue_for_many_items() -> None:
    async def test(rows: Rows, _: LocalDatabase) -> None:
        body = "SELECT max(format_type(x, NULL)) FROM unnest(v) AS x"
        await rows(f"CREATE FUNCTION last_type(v INT[]) RETURNS TEXT LANGUAGE sql IMMUTABLE AS '{body}'")
        await rows("CREATE TABLE t (v INT[] CHECK (last_type(v) = 'integer'))")
        assert await rows("INSERT INTO t VALUES ($1) RETURNING 1", Parameter(array_of(INT), (23,) * 40)) == [(1,)]

    run(test)


def test_sizes_are_checked_before_the_work() -> None:
    async def test(rows: Rows, _: LocalDatabase) -> None:
        await rows("CREATE TABLE t (a INT PRIMARY KEY, v INT[]); INSERT INTO t VALUES (1, '{1}')")
        for text in (
            "SELECT lpad('a', 2000000000), repeat('ab', 2000000000), rpad('a', 2000000000, 'xy')",
            "SELECT replace(repeat('a', 60000), 'a', repeat('b', 60000))",
            "SELECT array_to_string(string_to_array(repeat('a', 60000), NULL), repeat('b', 60000))",
            "UPDATE t SET v[2000000000] = 1",
        ):
            with pytest.raises(ProgramLimitError):
                await rows(text)
        await rows("SET statement_memory = '1MB'")
        with pytest.raises(OutOfMemoryError):
            await rows("SELECT cardinality($1)", Parameter(array_of(INT), (1,) * 20_000))

    run(test)
