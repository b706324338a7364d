"""A changefeed continues a large round where it failed, and its keys let a receiver keep a copy."""

import itertools
import json
from pathlib import Path

import pytest

from dsdb.driver.connection import Connection
from dsdb.jobs.change_feeds.http_sink import HttpSink
from dsdb.jobs.change_feeds.sinks import FileSink
from tests.jobs.changefeed_receivers import QUICKLY, Receiver, brokers, connection, messages_in, receiver, wait_for

__all__ = ["brokers", "connection", "receiver"]


def lines_in(directory: Path) -> list[dict[str, object]]:
    return [json.loads(line) for file in sorted(directory.glob("*.jsonl")) for line in file.read_text().splitlines()]


def sent(connection: Connection) -> int:
    return connection.execute("SELECT sum(done) FROM system.jobs WHERE kind = 'changefeed'").fetchall()[0][0]


@pytest.mark.long
@pytest.mark.parametrize("key", ["", ", PRIMARY KEY (id)", ", PRIMARY KEY (word, id) USING HASH"])
def test_a_sink_that_keeps_failing_gets_each_change_once(
    connection: Connection, receiver: Receiver, key: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No round fits between two failures."""
    monkeypatch.setattr(HttpSink, "piece_rows", 7)
    requests = itertools.count()
    receiver.answer = lambda body: 503 if next(requests) % 3 == 2 else 204
    connection.execute(f"CREATE TABLE t (id NUMERIC, word TEXT, n INT{key})")
    connection.execute("INSERT INTO t SELECT i, 'w' || i % 4, 0 FROM generate_series(1, 30) i")
    connection.execute(f"CREATE CHANGEFEED f FOR TABLE t INTO '{receiver.url}' {QUICKLY}; ALTER CHANGEFEED f PAUSE")
    for text in ("UPDATE t SET n = 1", "UPDATE t SET n = 2", "TRUNCATE t", "ALTER CHANGEFEED f RESUME"):
        connection.execute(text)
    wait_for(lambda: sent(connection) >= 120)
    for number in range(1, 31):
        found = [(row["_change"], row["n"]) for row in receiver.rows if row["id"] == number]
        assert found == [("insert", 0), ("update", 1), ("update", 2), ("delete", 2)]
    resolved = 0
    for body in receiver.received:
        assert all(row["_timestamp"] > resolved for row in body["rows"])
        resolved = body["resolved"] or resolved


def test_another_run_continues_after_the_last_complete_file(
    connection: Connection, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(FileSink, "piece_rows", 10)
    opened, open_file = [], FileSink._open

    def open_two(sink: FileSink, schema: object) -> None:
        if len(opened) == 2:
            raise OSError("the disk is gone")
        opened.append(sink)
        open_file(sink, schema)

    monkeypatch.setattr(FileSink, "_open", open_two)
    connection.execute("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t SELECT * FROM generate_series(1, 35)")
    connection.execute(f"CREATE CHANGEFEED f FOR TABLE t INTO '{tmp_path}' {QUICKLY}")
    wait_for(lambda: sent(connection) == 20)
    connection.execute("ALTER CHANGEFEED f PAUSE")
    first = min(tmp_path.iterdir())
    first.unlink()
    # As a killed node leaves it.
    (tmp_path / f"{1:020}-00001.jsonl.partial").touch()
    connection.execute("ALTER CHANGEFEED f RESUME")
    monkeypatch.setattr(FileSink, "_open", open_file)
    wait_for(lambda: sent(connection) == 35)
    assert [row["id"] for row in lines_in(tmp_path)] == list(range(11, 36))
    wait_for(lambda: not list(tmp_path.glob("*.partial")))


def test_feeds_that_share_a_directory_keep_each_others_files(connection: Connection, tmp_path: Path) -> None:
    for number, name in enumerate("ab"):
        connection.execute(f"CREATE TABLE {name} AS SELECT {number} AS id")
        connection.execute(f"CREATE CHANGEFEED {name} FOR TABLE {name} INTO '{tmp_path}' {QUICKLY}")
    # Both then have a round of the same timestamp.
    connection.execute("TRUNCATE a, b")
    wait_for(lambda: sent(connection) == 4)
    assert sorted(row["id"] for row in lines_in(tmp_path) if row["_change"] == "delete") == [0, 1]


def test_a_compacted_topic_keeps_exactly_the_rows_of_its_table(connection: Connection, brokers: str) -> None:
    spellings = {
        "citext": ("'ann'", "'Ann'"),
        "numeric": ("1.0", "1.00"),
        "float8": ("'0'", "'-0'"),
        "interval": ("'1 day'", "'24 hours'"),
        "numeric[]": ("'{1}'", "'{1.0}'"),
    }
    connection.execute("CREATE EXTENSION citext")
    names = [f"k{at}" for at in range(len(spellings))]
    columns = ", ".join(f"{name} {kind} DEFAULT {old}" for name, (kind, (old, _)) in zip(names, spellings.items()))
    connection.execute(f"CREATE TABLE t (id INT, n INT, {columns}, PRIMARY KEY (id, {', '.join(names)})); CREATE TABLE u (id INT, n INT)")
    for table in ("t", "u"):
        connection.execute(f"INSERT INTO {table} (id, n) SELECT i, 0 FROM generate_series(0, 6) i")
        connection.execute(f"CREATE CHANGEFEED {table} FOR TABLE {table} INTO 'kafka://{brokers}/{table}' WITH (tombstones)")
        connection.execute(f"UPDATE {table} SET n = 1 WHERE id = 5; DELETE FROM {table} WHERE id = 6")
    connection.execute("; ".join(f"UPDATE t SET k{at} = {new} WHERE id = {at}" for at, (_, new) in enumerate(spellings.values())))
    for table, count, deleted in (("t", 25, 6), ("u", 10, 1)):
        found = messages_in(brokers, table, lambda found, count=count: sum(key is not None for key, _ in found) >= count)
        last = {key: value for key, value in found if key is not None}
        assert sorted((value["id"], value["n"]) for value in last.values() if value) == [(at, int(at == 5)) for at in range(6)]
        assert list(last.values()).count(None) == deleted
        assert [value["id"] for key, value in found if key and value and value["_change"] == "update"] == [5]
