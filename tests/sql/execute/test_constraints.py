"""Errors of violated constraints name schema, table, column and constraint in fields of their own, as psycopg's do."""

import pyarrow as pa
import pytest

import dsdb

TABLES = """
CREATE SCHEMA "My shop";
CREATE TABLE parent (id INT PRIMARY KEY, code TEXT UNIQUE);
CREATE TABLE "My shop".child (id INT PRIMARY KEY, parent INT NOT NULL CONSTRAINT belongs REFERENCES parent, amount INT CHECK (amount > 0));
INSERT INTO parent VALUES (1, 'one');
INSERT INTO "My shop".child VALUES (1, 1, 1);
"""


def test_errors_name_what_was_violated() -> None:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(TABLES)
        for statement, sqlstate, names in (
            ("INSERT INTO parent VALUES (1, 'two')", "23505", ("public", "parent", None, "parent_pkey")),
            ("INSERT INTO parent VALUES (2, 'one')", "23505", ("public", "parent", None, "parent_code_key")),
            ('INSERT INTO "My shop".child VALUES (2, 7)', "23503", ("My shop", "child", None, "belongs")),
            ("DELETE FROM parent", "23503", ("My shop", "child", None, "belongs")),
            ('UPDATE "My shop".child SET parent = NULL', "23502", ("My shop", "child", "parent", None)),
            ('UPDATE "My shop".child SET amount = 0', "23514", ("My shop", "child", None, "child_amount_check")),
            ("SELECT nothing FROM parent", "42703", (None, None, None, None)),
        ):
            with pytest.raises(dsdb.Error) as caught:
                connection.execute(statement)
            error = caught.value
            assert error.sqlstate == sqlstate
            assert (error.schema_name, error.table_name, error.column_name, error.constraint_name) == names, statement


def test_rows_in_bulk_get_generated_columns_and_keep_foreign_keys() -> None:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE parent (id INT PRIMARY KEY)")
        connection.execute(
            "CREATE TABLE child (id INT PRIMARY KEY, parent INT REFERENCES parent, half INT GENERATED ALWAYS AS (id / 2) STORED UNIQUE)"
        )
        connection.execute("INSERT INTO parent SELECT g FROM generate_series(0, 9) AS s(g)")
        connection.execute("INSERT INTO child (id, parent) SELECT g * 2, g % 10 FROM generate_series(0, 4999) AS s(g)")
        cursor = connection.cursor()
        rows = pa.table({"id": pa.array(range(10_000, 20_000, 2), pa.int32()), "parent": pa.array([3] * 5_000, pa.int32())})
        assert cursor.adbc_ingest("child", rows, "append") == 5_000
        assert cursor.execute("SELECT count(*), sum(half) FROM child").fetchall() == [(10_000, sum(range(10_000)))]
        with pytest.raises(dsdb.IntegrityError, match=r'Key \(parent\)=\(10\) is not present in table "parent"'):
            connection.execute("INSERT INTO child (id, parent) SELECT -g * 2, g % 11 FROM generate_series(1, 5000) AS s(g)")
        with pytest.raises(dsdb.IntegrityError, match=r"Key \(half\)=\(\d+\) already exists"):
            connection.execute("INSERT INTO child (id, parent) SELECT g * 2 + 1, 1 FROM generate_series(0, 4999) AS s(g)")
        with pytest.raises(dsdb.IntegrityError, match="still referenced"):
            connection.execute("DELETE FROM parent")
        connection.execute("DELETE FROM child WHERE parent <> 3")
        assert connection.execute("DELETE FROM parent WHERE id <> 3").rowcount == 9
