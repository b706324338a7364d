"""Values that the driver returned find their rows when used as parameters, and a parameter may stand wherever an expression may."""

import datetime as dt
import uuid
from decimal import Decimal
from pathlib import Path

import pytest

import dsdb
from dsdb.driver.connection import Connection


@pytest.fixture(scope="module")
def connection() -> Connection:
    connection = dsdb.connect(autocommit=True)
    connection.execute("CREATE TABLE codes (id INT PRIMARY KEY, k CHAR(3), n DECIMAL)")
    connection.execute("INSERT INTO codes VALUES (1, 'a', 1.50), (2, 'abc', 2)")
    return connection


@pytest.mark.parametrize(
    "condition", ["k = ?", "? = k", "k IN (?, 'z')", "k BETWEEN ? AND 'a'", "id = 1 AND k = ?", "(k, id) = (?, 1)", "NOT k > ? AND id = 1"]
)
def test_a_char_value_finds_its_row(connection: Connection, condition: str) -> None:
    (value,) = connection.execute("SELECT k FROM codes WHERE id = 1").fetchone()
    assert value == "a  "
    assert connection.execute(f"SELECT id FROM codes WHERE {condition}", [value]).fetchall() == [(1,)]
    assert connection.execute("SELECT count(*) FROM codes WHERE k = ?", ["abcd"]).fetchone() == (0,)


def test_a_decimal_value_finds_its_row(connection: Connection) -> None:
    assert connection.execute("SELECT id FROM codes WHERE n = ?", [Decimal("1.5")]).fetchall() == [(1,)]
    rows = connection.execute("SELECT n + ? FROM codes ORDER BY id", [Decimal("0.125")]).fetchall()
    assert rows == [(Decimal("1.625"),), (Decimal("2.125"),)]


def test_parameters_may_stand_before_operators(connection: Connection) -> None:
    row = connection.execute("SELECT ?::int, ?||'x', -?, ?::text||?", (5, "a", 2, "b", "c")).fetchone()
    assert row == (5, "ax", -2, "bc")


def test_a_list_is_one_parameter(connection: Connection) -> None:
    connection.execute("CREATE TABLE arrays (id INT PRIMARY KEY, a INT[], b TEXT[], d DATE[], u UUID[])")
    rows = [(1, [1, None], ["a b", "NULL", None], [dt.date(2024, 1, 2)], [uuid.UUID(int=5)]), (2, [], [], None, [None])]
    connection.cursor().executemany("INSERT INTO arrays VALUES (?, ?, ?, ?, ?)", rows)
    for given in ([1, 2, 9], (2, 1), ["1", "2"], [1, None, 2]):
        assert connection.execute("SELECT * FROM arrays WHERE id = ANY(?) ORDER BY id", [given]).fetchall() == rows
    assert connection.execute("SELECT * FROM arrays WHERE id = ANY(?)", [[]]).fetchall() == []
    assert connection.execute("SELECT id FROM arrays WHERE id <> ALL(?) AND u[1] IS NOT NULL", [[]]).fetchall() == [(1,)]
    assert connection.execute("EXPLAIN SELECT id FROM arrays WHERE id = ANY(?)", [[1]]).fetchall()[1][0].startswith("  Index Cond")
    assert connection.execute("SELECT ?, ?", [[1, 2.5], [Decimal("1.50")]]).fetchone() == ([1.0, 2.5], [Decimal("1.50")])
    grids = [[[1, None], [2**40, 3]], [[Decimal("1.5")], [Decimal(2)]], [[dt.timedelta(1)]], [[["a"]]]]
    assert connection.execute("SELECT ?, ?, ?, ?", grids).fetchone() == tuple(grids)
    with pytest.raises(dsdb.DataError, match="matching dimensions"):
        connection.execute("SELECT ?", [[[1], [2, 3]]])


@pytest.mark.parametrize("options", ["", "(FORMAT csv)", "CSV", "(FORMAT csv, FORCE_QUOTE (k))"])
def test_the_query_of_a_copy_takes_parameters(connection: Connection, tmp_path: Path, options: str) -> None:
    file = tmp_path / "x.csv"
    for query, parameters in (("?::int", [1]), (":n::int", {"n": 1}), ("1", ["unused"])):
        connection.execute(f"COPY (SELECT {query}, NULL AS k) TO '{file}' {options}", parameters)
        assert file.read_text() == "1,\n"


def test_the_condition_of_a_copy_refuses_parameters(connection: Connection) -> None:
    with pytest.raises(dsdb.ProgrammingError, match="takes no parameters"):
        connection.execute("COPY codes FROM 'x.csv' WHERE id > ?", [1])
