"""Functions whose result may be longer than their arguments have a length limit, in the evaluator and in DuckDB."""

import pytest

import dsdb

TOO_LONG = (
    "repeat(x, 20000000)",
    "lpad(x, 80000000)",
    "rpad(x, 80000000, 'ab')",
    "replace(repeat(x, 9000), 'a', repeat('b', 9000))",
    "concat(repeat(x, 6000000), repeat(x, 6000000))",
    "repeat(x, 6000000) || repeat(x, 6000000)",
)
ALLOWED = ("repeat(x, 20000)", "replace(repeat(x, 200), 'a', repeat('b', 2000))", "lpad(x, 100000)", "replace(x, 'a', 'bb')")


def test_results_have_a_maximum_length() -> None:
    with dsdb.connect(autocommit=True) as connection, connection.cursor() as cursor:
        cursor.execute("CREATE TABLE t (id INT PRIMARY KEY, x TEXT)")
        cursor.execute("INSERT INTO t VALUES " + ", ".join([f"({number}, 'aaaaaaaa')" for number in range(20)]))
        for text in TOO_LONG:
            for query in (f"SELECT length({text}) FROM t WHERE id = 1", f"SELECT max(length({text})) FROM t"):
                with pytest.raises(dsdb.Error) as caught:
                    cursor.execute(query).fetchall()
                assert caught.value.sqlstate == "54000", query
        for text in ALLOWED:
            by_key = cursor.execute(f"SELECT length({text}) FROM t WHERE id = 1").fetchall()
            assert cursor.execute(f"SELECT max(length({text})) FROM t").fetchall() == by_key
