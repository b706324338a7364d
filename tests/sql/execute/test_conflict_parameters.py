"""The WHERE of ON CONFLICT names partial indexes by the values of its parameters, as in PostgreSQL's custom plans."""

import pytest

import dsdb
from dsdb.sql.resources.worker_thread import VALUES_MAX


@pytest.mark.parametrize(
    "partitions", ["", "PARTITION BY HASH (a); CREATE TABLE p PARTITION OF t FOR VALUES WITH (MODULUS 1, REMAINDER 0)"]
)
def test_the_values_of_each_run_choose_the_arbiters(partitions: str) -> None:
    with dsdb.connect(autocommit=True) as connection:

        def upsert(kind: str, named: str | None, rows: int = 1) -> None:
            values = ", ".join([f"(${at + 3}, $1, 0)" for at in range(rows)])
            text = f"INSERT INTO t VALUES {values} ON CONFLICT (a) WHERE kind = $2 DO UPDATE SET n = t.n + 1"
            connection.execute(text, (kind, named, *range(rows)))

        connection.execute(f"CREATE TABLE t (a INT, kind TEXT, n INT) {partitions}")
        for kind in "xy":
            connection.execute(f"CREATE UNIQUE INDEX ON t (a) WHERE kind = '{kind}'")
        for kind in "xyxyy":
            upsert(kind, kind)
        upsert("x", "x", VALUES_MAX)
        assert connection.execute("SELECT kind, n FROM t WHERE a = 0 ORDER BY 1").fetchall() == [("x", 2), ("y", 2)]
        for named, sqlstate in (("y", "23505"), ("z", "42P10")):
            for rows in (1, VALUES_MAX):
                with pytest.raises(dsdb.Error) as caught:
                    upsert("x", named, rows)
                assert caught.value.sqlstate == sqlstate


def test_the_condition_may_have_the_last_parameter() -> None:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE t (a INT, kind TEXT)")
        for kind in "xy":
            connection.execute(f"CREATE UNIQUE INDEX ON t (a) WHERE kind = '{kind}'")
        text = "INSERT INTO t VALUES ($1, $2) ON CONFLICT (a) WHERE kind = $3 DO NOTHING"
        connection.cursor().executemany(text, [(1, kind, kind) for kind in "xyxy"])
        assert connection.execute("SELECT kind FROM t ORDER BY 1").fetchall() == [("x",), ("y",)]
