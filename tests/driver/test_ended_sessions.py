"""Sessions that others end: while the client has paused in a large result, and with their database."""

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


def test_with_a_timeout_the_operator_waits_until_the_session_is_gone() -> None:
    with dsdb.connect(autocommit=True) as operator, operator.clone() as other:
        pid = other.execute("SELECT pg_backend_pid()").fetchall()[0][0]
        assert operator.execute("SELECT pg_terminate_backend(?, 60000)", [pid]).fetchall() == [(True,)]
        assert operator.execute("SELECT count(*) FROM system.sessions").fetchall() == [(1,)]


def test_a_forced_drop_ends_the_sessions_of_its_database_only() -> None:
    with dsdb.connect(autocommit=True) as operator, operator.clone() as bystander:
        for statement in ("CREATE ROLE ann", "CREATE ROLE bob", "CREATE DATABASE shop OWNER ann"):
            operator.execute(statement)
        with operator.clone("shop") as client:
            client.execute("CREATE TABLE t (id INT PRIMARY KEY)")
            client.execute("BEGIN")
            client.execute("INSERT INTO t VALUES (1)")
            for user, reason in (("bob", "must be owner"), ("ann", "whose session is to be ended")):
                bystander.execute(f"SET SESSION AUTHORIZATION {user}")
                with pytest.raises(dsdb.Error, match=reason):
                    bystander.execute("DROP DATABASE shop (FORCE)")
            assert client.execute("SELECT * FROM t").fetchall() == [(1,)]
            operator.execute("DROP DATABASE shop WITH (FORCE)")
            with pytest.raises(dsdb.OperationalError):
                client.execute("INSERT INTO t VALUES (2)")
            client.rollback()
        assert bystander.execute("SELECT count(*) FROM pg_database WHERE datname = 'shop'").fetchone() == (0,)
        operator.execute("DROP DATABASE IF EXISTS shop WITH (FORCE)")
