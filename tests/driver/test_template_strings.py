"""The interpolations of a template string are parameters, names or literals, and never change the statement around them."""

import datetime as dt
import io
import ipaddress
import uuid
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path
from string.templatelib import Template
from typing import Any

import pyarrow as pa
import pytest
import trio

import dsdb
from dsdb.driver.connection import Connection
from dsdb.driver.parameters.names import with_numbers

TEXTS = ["", "\\$v0", "\\''$v0$ $v1$ ?", "it's", "\\", "\\'; SELECT 1 --", "a\\v\n'b", "$$ ? $1 :a %s %% /*", '"é"']
VALUES = [
    *(None, True, -7, 2**70, Decimal("-1.50"), float("inf"), b"\0'\\", uuid.UUID(int=5), {"a": "'\\"}, ipaddress.ip_address("10.0.0.1")),
    *(dt.date(2025, 3, 1), dt.time(1, 2), dt.datetime(2025, 3, 1, 4), dt.datetime(2025, 3, 1, tzinfo=dt.UTC), dt.timedelta(hours=-25)),
    *([1, None], [[1.5], [2.5]], [dt.timedelta(days=1)], [b"'"]),
]


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TABLE people (id INT PRIMARY KEY, name TEXT)")
        opened.execute(t"INSERT INTO people VALUES ({1}, {'ada'}), ({2:s}, {"o'hara":t}), ({3:b}, {None})")
        yield opened


def test_values_stay_out_of_the_text() -> None:
    name, condition = 'a"b', t"id > {1}"
    found = with_numbers(t"SELECT {'x'}, {name:i}.{name:i} WHERE {condition:q} AND a % 2 = -{-1:l} LIMIT{2}0", None, "pyformat")
    assert found == ('SELECT $1, "a""b"."a""b" WHERE id > $2 AND a % 2 = - -1 LIMIT $3 0', ["x", 1, 2])


def test_the_text_of_a_template_keeps_its_meaning(connection: Connection) -> None:
    document = {"a": 1}
    query = t"SELECT '? $1 :a', {document} ? {'a'}, (ARRAY[4, 5, 6])[{2}:{3}] -- $2"
    assert connection.execute(query).fetchall() == [("? $1 :a", True, [5, 6])]


@pytest.mark.parametrize("query", [t"SELECT ?, {1}", t"SELECT {1}, ?", t"SELECT :a, {1}", t"SELECT $1, {1}", t"SELECT ?"])
def test_a_placeholder_takes_no_value_of_an_interpolation(connection: Connection, query: Template) -> None:
    with pytest.raises(dsdb.ProgrammingError):
        connection.execute(query)


@pytest.mark.parametrize("value", VALUES, ids=repr)
def test_a_literal_has_the_value_of_a_parameter(connection: Connection, value: Any) -> None:
    [(literal, parameter)] = connection.execute(t"SELECT {value:l}, {value}").fetchall()
    assert literal == parameter
    assert type(literal) is type(parameter)


@pytest.mark.parametrize("setting", ["standard_conforming_strings = on", "standard_conforming_strings = off", "dialect = 'duckdb'"])
def test_texts_and_names_are_quoted(connection: Connection, setting: str) -> None:
    with connection.clone() as other:
        other.execute(f"SET {setting}")
        for text in TEXTS:
            cursor = other.execute(t"SELECT {text:l} AS {text or 'a':i}, {text} AS b")
            assert cursor.fetchall() == [(text, text)]
            assert cursor.description[0][0] == (text or "a")


def test_literals_serve_where_parameters_do_not(connection: Connection, tmp_path: Path) -> None:
    path = str(tmp_path / "it's\\a.csv")
    with connection.clone() as other:
        other.execute(t"SET statement_timeout = {60_000:l}")
        assert other.execute("SHOW statement_timeout").fetchone() == ("60000",)
        other.execute(t"COPY (SELECT id FROM people WHERE name = ANY({['ada', "o'hara"]:l}) AND id > {1}) TO {path:l} (HEADER)")
        assert other.execute(t"SELECT id FROM read_csv({path:l})").fetchall() == [(2,)]
        (now,) = other.execute("SELECT now()").fetchone()
        assert other.execute(t"SELECT count(*) FROM people AS OF SYSTEM TIME {str(now):l}").fetchone() == (3,)


@pytest.mark.parametrize(
    ("query", "message"),
    [
        (t"SELECT {1!r}", r"\{1!r\} in the template string has a conversion"),
        (t"SELECT {1.5:.2f}", "unknown format"),
        (t"SELECT {1:i}", "is not a name"),
        (t"SELECT {'':i}", "is not a name"),
        (t"SELECT {'1':q}", "is not a template string"),
        (t"SELECT {t'1'}", "is a template string"),
        (t"SELECT {object():l}", "cannot be a parameter"),
        (t"SELECT * FROM {pa.table({'a': [1]}):i}", "is a table"),
        (t"SELECT '%{'a'}%'", "within quotes"),
        (t"SELECT '{'a':l}'", "within quotes"),
        (t'SELECT "{"a":i}"', "within quotes"),
        (t"DO $$ BEGIN PERFORM {'$$':l}; END $$", "within quotes"),
        (t"SELECT 'a'\n{'b':l}", "within quotes"),
        (t"SELECT {'a':l}\n'b'", "within quotes"),
        (t"SELECT 1 /* {'*/':l} */", "in a comment"),
        (t"SELECT {t'1 -- one':q}, {2}", "in a comment"),
        (b"SELECT 1", "given as bytes"),
    ],
)
def test_a_wrong_template_is_refused_with_a_hint(connection: Connection, query: Template, message: str) -> None:
    with pytest.raises(dsdb.ProgrammingError, match=message) as raised:
        connection.execute(query)
    assert raised.value.hint


def test_a_template_takes_no_other_parameters(connection: Connection) -> None:
    with pytest.raises(dsdb.ProgrammingError, match="no separate parameters"):
        connection.execute(t"SELECT {1}", [1])
    for rows in ([], [[1]]):
        with pytest.raises(dsdb.ProgrammingError, match="executemany takes no template"):
            connection.cursor().executemany(t"DELETE FROM people WHERE id = {1}", rows)


def test_a_frame_is_a_table(connection: Connection) -> None:
    frame = pa.table({"id": [1, 2]})
    assert connection.execute(t"SELECT name FROM people JOIN {frame} AS f USING (id) WHERE id < {2}").fetchall() == [("ada",)]


def test_other_methods_take_templates(connection: Connection) -> None:
    query, cursor, file = t"SELECT id FROM {'people':i} WHERE id = {2}", connection.cursor(), io.StringIO()
    assert connection.scan_polars(query).collect().rows() == [(2,)]
    [partition], _ = cursor.adbc_execute_partitions(query)
    assert cursor.adbc_read_partition(partition).fetchall() == [(2,)]
    assert cursor.copy(t"COPY ({query:q}) TO STDOUT (FORMAT csv)", file) == 1
    assert file.getvalue() == "2\n"


def test_the_async_driver_takes_templates() -> None:
    async def main() -> Any:
        async with await dsdb.connect_async() as connection:
            return await (await connection.execute(t"SELECT {1} + {2:l}")).fetchall()

    assert trio.run(main) == [(3,)]
