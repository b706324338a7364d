"""`connection.changes`: all rows, then every committed change, whatever happens to the session and the table."""

import threading
from collections.abc import Iterator

import pyarrow as pa
import pytest

import dsdb
from dsdb.driver.connection import Connection


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        yield opened


def listed(batch: pa.RecordBatch) -> list[tuple[object, ...]]:
    """Return the rows without their timestamps."""
    return [tuple(row.values())[:-1] for row in batch.to_pylist()]


def test_changes_follow_the_rows(connection: Connection) -> None:
    connection.execute("CREATE TABLE followed (id INT PRIMARY KEY, name TEXT)")
    connection.execute("INSERT INTO followed VALUES (1, 'a'), (2, 'b')")
    with connection.changes("followed") as stream:
        assert listed(next(stream)) == [(1, "a", "insert"), (2, "b", "insert")]
        first = stream.resolved
        connection.execute("ALTER TABLE followed SPLIT AT VALUES (2)")
        with connection.transaction():
            connection.execute("UPDATE followed SET name = 'c' WHERE id = 2")
            connection.execute("UPDATE followed SET name = 'd' WHERE id = 2")
            connection.execute("INSERT INTO followed VALUES (3, 'e')")
        connection.execute("DELETE FROM followed WHERE id = 3")
        seen = []
        while len(seen) < 3:
            seen += listed(next(stream))
        assert seen == [(2, "d", "update"), (3, "e", "insert"), (3, "e", "delete")]
        # Batches have the columns that the table has now.
        connection.execute("ALTER TABLE followed ADD COLUMN size INT DEFAULT 7")
        connection.execute("INSERT INTO followed VALUES (4, 'f')")
        assert listed(next(stream)) == [(4, "f", 7, "insert")]
        last = stream.resolved
    with connection.changes("public.followed", since=first) as again:
        batch = next(again)
        assert listed(batch) == [(2, "d", 7, "update"), (3, "e", 7, "insert"), (3, "e", 7, "delete"), (4, "f", 7, "insert")]
        assert first is not None
        assert last is not None
        assert again.resolved is not None
        assert all(first < ts <= last < again.resolved for ts in batch.column("_timestamp").to_pylist())
    with connection.changes("followed", since=last) as rest:
        # The first batch says how far the stream is, also if nothing has changed.
        assert next(rest).num_rows == 0
        connection.execute("TRUNCATE followed")
        with pytest.raises(dsdb.OperationalError, match="emptied by TRUNCATE"):
            next(rest)


def test_a_lost_session_costs_and_repeats_no_row(connection: Connection) -> None:
    connection.execute("CREATE TABLE large (id INT PRIMARY KEY, filling TEXT)")
    connection.execute("INSERT INTO large SELECT i, repeat('x', 1000) FROM generate_series(1, 20000) AS g(i)")
    seen: list[int] = []
    with connection.changes("large") as stream:
        for batch in stream:
            seen += batch.column("id").to_pylist()
            if stream.resolved is not None:
                break
            connection.execute("SELECT pg_terminate_backend(pid) FROM system.sessions WHERE pid <> pg_backend_pid()")
    assert seen == list(range(1, 20001))


def test_another_thread_ends_a_stream_that_waits(connection: Connection) -> None:
    connection.execute("CREATE TABLE quiet (id INT PRIMARY KEY)")
    stream = connection.changes("quiet")
    next(stream)
    threading.Timer(0.1, stream.close).start()
    assert list(stream) == []
    with pytest.raises(dsdb.ProgrammingError, match="is not the name of a table"):
        connection.changes("quiet; DROP TABLE quiet")
