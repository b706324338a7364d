"""A session that ends while its client has paused in a large result."""

import pytest

import dsdb


def test_the_rest_of_the_result_fails_with_a_reason() -> None:
    with dsdb.connect(autocommit=True) as operator, operator.clone() as reader:
        rows = reader.execute("SELECT i, repeat('x', 500) FROM generate_series(1, 100000) AS g(i)")
        rows.fetchone()
        operator.execute("SELECT pg_terminate_backend(pid) FROM system.sessions WHERE pid <> pg_backend_pid()")
        while operator.execute("SELECT count(*) FROM system.sessions").fetchone() != (1,):
            reader.pause(0.05)
        with pytest.raises(dsdb.OperationalError, match=r"an operator ended it|administrator command|closed the connection"):
            rows.fetchall()
