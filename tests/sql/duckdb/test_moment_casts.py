"""DuckDB casts a date or a timestamp to TIMESTAMPTZ without its calendar, which takes twenty times as long."""

import pytest

import dsdb
from tests.sql.plan.query_outcomes import answer, plan


@pytest.mark.parametrize("type_", ["date", "timestamp"])
def test_the_cast_gives_the_values_of_the_row_executor(type_):
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(f"CREATE TABLE t (at {type_})")
        connection.execute("INSERT INTO t VALUES ('infinity'), ('-infinity'), (NULL), ('2024-03-31'), ('4713-01-01 BC'), ('294246-01-01')")
        query = "SELECT at::timestamptz::text, at > now(), ARRAY[at]::timestamptz[]::text FROM t ORDER BY at"
        assert answer(connection, query, "engine") == answer(connection, query, "rows")
        assert "utc_moment(" in plan(connection, "SELECT count(*) FROM t WHERE at > now()", "engine", "COSTS")
