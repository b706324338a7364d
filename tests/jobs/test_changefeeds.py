"""Changefeeds send all rows, then every change, also to a server that refuses at first, and to the mock brokers of librdkafka."""

import json
import socket
from pathlib import Path
from typing import Any

import confluent_kafka
import pyarrow.parquet as pq
import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

import dsdb
from dsdb.driver.connection import Connection
from dsdb.jobs.change_feeds import http_sink, kafka_sink
from tests.jobs.changefeed_receivers import Receiver, brokers, connection, receiver, wait_for

__all__ = ["brokers", "connection", "receiver"]


def test_feeds_reach_files_and_servers(connection: Connection, receiver: Receiver, tmp_path: Path) -> None:
    connection.execute("CREATE TYPE mood AS ENUM ('sad', 'well')")
    connection.execute("CREATE TABLE t (id INT PRIMARY KEY, mood mood)")
    connection.execute("INSERT INTO t VALUES (1, 'sad'), (2, 'well')")
    quickly = "interval '200ms'"
    connection.execute(f"CREATE CHANGEFEED lines FOR TABLE t INTO '{tmp_path}/lines' WITH ({quickly})")
    connection.execute(f"CREATE CHANGEFEED columns FOR TABLE t INTO 'file://{tmp_path}/columns' WITH ({quickly}, format 'parquet')")
    url = f"http://me:secret@127.0.0.1:{receiver.server_port}/changes"
    connection.execute(f"CREATE CHANGEFEED posts FOR TABLE t INTO '{url}' WITH ({quickly})")

    def files(name: str) -> list[Path]:
        return sorted((tmp_path / name).glob("*.jsonl" if name == "lines" else "*.parquet"))

    wait_for(lambda: files("lines") and files("columns") and receiver.received)
    connection.execute("UPDATE t SET mood = 'well' WHERE id = 1")
    connection.execute("DELETE FROM t WHERE id = 2")

    def kinds(rows: list[dict[str, Any]]) -> list[tuple[object, ...]]:
        return [(row["id"], row["mood"], row["_change"]) for row in rows]

    def found() -> list[list[tuple[object, ...]]]:
        lines = [json.loads(line) for file in files("lines") for line in file.read_text().splitlines()]
        columns = [row for file in files("columns") for row in pq.read_table(file).to_pylist()]
        return [kinds(lines), kinds(columns), kinds([row for body in receiver.received for row in body["rows"]])]

    whole = [(1, "sad", "insert"), (2, "well", "insert"), (1, "well", "update"), (2, "well", "delete")]
    wait_for(lambda: found() == [whole] * 3)
    assert receiver.users == {"Basic bWU6c2VjcmV0"}
    assert receiver.received[-1]["resolved"] >= receiver.received[-1]["rows"][-1]["_timestamp"]

    jobs = connection.execute("SELECT what, state, job_id FROM system.jobs WHERE kind = 'changefeed' ORDER BY what").fetchall()
    assert [what.partition(" into ")[0] for what, _, _ in jobs] == ["changefeed columns", "changefeed lines", "changefeed posts"]
    assert "secret" not in str(jobs)
    connection.execute(f"CANCEL JOB {jobs[0][2]}")
    connection.execute("DROP CHANGEFEED posts")
    # A paused feed continues at its stored position, which follows its files.
    wait_for(lambda: connection.execute("SELECT done FROM system.jobs WHERE job_id = ?", [jobs[1][2]]).fetchall() == [(len(whole),)])
    connection.execute("ALTER CHANGEFEED lines PAUSE")
    connection.execute("INSERT INTO t VALUES (3, NULL)")
    connection.execute("ALTER CHANGEFEED lines RESUME")
    wait_for(lambda: found()[0] == [*whole, (3, None, "insert")])
    # Without its table it cannot go on.
    connection.execute("DROP TABLE t")
    [[state, why]] = [["", ""]]
    while state != "failed":
        [[state, why]] = connection.execute("SELECT state, why FROM system.jobs WHERE kind = 'changefeed'").fetchall()
    assert why == "its table was dropped"
    with pytest.raises(dsdb.DatabaseError, match="cannot continue: its table was dropped"):
        connection.execute("ALTER CHANGEFEED lines RESUME")


def test_an_idle_feed_sends_resolved_timestamps(connection: Connection, receiver: Receiver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http_sink, "QUIET_S", 0.0)
    connection.execute("CREATE TABLE t AS SELECT 1 AS id")
    connection.execute(f"CREATE CHANGEFEED f FOR TABLE t INTO '{receiver.url}' WITH (interval '20ms')")
    [(later,)] = connection.execute("SELECT system_timestamp()").fetchall()
    wait_for(lambda: any(body["resolved"] > later and body["rows"] == [] for body in receiver.received))
    # A server that takes no requests without rows does not disturb the feed.
    refused: list[bytes] = []
    receiver.answer = lambda body: refused.append(body) or 400
    wait_for(lambda: len(refused) > 2)
    assert connection.execute("SELECT state, why FROM system.jobs WHERE kind = 'changefeed'").fetchall() == [("running", None)]


@pytest.mark.long
def test_the_changes_of_a_row_stay_in_one_partition_of_kafka(connection: Connection, brokers: str) -> None:
    connection.execute("CREATE TABLE k (id INT, part TEXT, n INT, PRIMARY KEY (part, id))")
    connection.execute("INSERT INTO k SELECT i, 'a', 0 FROM generate_series(1, 20) AS g(i)")
    connection.execute("CREATE TABLE keyless (n INT)")
    connection.execute("INSERT INTO keyless VALUES (1), (2)")
    for table in ("k", "keyless"):
        connection.execute(f"CREATE CHANGEFEED {table} FOR TABLE {table} INTO 'kafka://{brokers}/{table}' WITH (interval '200ms')")
    received: dict[str, list[tuple[int, Any, dict[str, Any]]]] = {"k": [], "keyless": []}
    consumer = Consumer({"bootstrap.servers": brokers, "group.id": "g", "auto.offset.reset": "earliest", "log_level": 0})
    consumer.assign([TopicPartition(topic, partition, 0) for topic in received for partition in range(4)])

    def rows(topic: str) -> list[tuple[int, Any, dict[str, Any]]]:
        for message in consumer.consume(1_000, timeout=0.05):
            if not message.error():
                key = message.key()
                received[message.topic()].append((message.partition(), key and json.loads(key), json.loads(message.value())))
        return [entry for entry in received[topic] if entry[1] is not None]

    wait_for(lambda: len(rows("k")) == 20 and len(rows("keyless")) == 2)
    for n in (1, 2):
        connection.execute("UPDATE k SET n = $1", (n,))
    wait_for(lambda: len(rows("k")) == 60)
    for number in range(1, 21):
        found = [(partition, value["n"], value["_change"]) for partition, key, value in rows("k") if key == ["a", number]]
        assert [(n, change) for _, n, change in found] == [(0, "insert"), (1, "update"), (2, "update")]
        assert len({partition for partition, _, _ in found}) == 1
    assert len({tuple(key) for _, key, _ in rows("keyless")}) == 2
    # Every partition is told how far the feed is.
    last = max(value["_timestamp"] for _, _, value in rows("k"))
    wait_for(lambda: rows("k") and len({part for part, key, value in received["k"] if key is None and value["resolved"] >= last}) == 4)
    consumer.close()


@pytest.mark.parametrize(
    ("query", "refusal", "wanted"),
    [
        ("", None, [True]),
        ("?transactions=false", None, [False]),
        ("", KafkaError(KafkaError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, fatal=True), [True, False]),
        ("", KafkaError(KafkaError._TIMED_OUT, retriable=True), [True, False]),
    ],
    ids=["allowed", "turned off", "forbidden", "no coordinator"],
)
def test_a_feed_uses_the_transactions_of_kafka_where_it_can(
    connection: Connection, brokers: str, monkeypatch: pytest.MonkeyPatch, query: str, refusal: KafkaError | None, wanted: list[bool]
) -> None:
    have_ids = []

    class Refusing(Producer):
        def __init__(self, settings: dict[str, Any]) -> None:
            have_ids.append("transactional.id" in settings)
            super().__init__(settings)

        def init_transactions(self, timeout: float = -1) -> None:
            if refusal is not None:
                raise KafkaException(refusal)
            super().init_transactions(timeout)

    monkeypatch.setattr(confluent_kafka, "Producer", Refusing)
    monkeypatch.setattr(kafka_sink, "SILENT_S", 60.0)
    connection.execute("CREATE TABLE t AS SELECT 1 AS id")
    connection.execute(f"CREATE CHANGEFEED f FOR TABLE t INTO 'kafka://{brokers}/transactions{query}'")
    wait_for(lambda: connection.execute("SELECT done FROM system.jobs WHERE kind = 'changefeed'").fetchall() == [(1,)])
    assert have_ids == wanted


def test_a_feed_waits_for_its_broker(connection: Connection) -> None:
    connection.execute("CREATE TABLE w AS SELECT 1 AS id")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        url = f"kafka://me:secret@127.0.0.1:{closed.getsockname()[1]}/w?security.protocol=sasl_plaintext"
        connection.execute(f"CREATE CHANGEFEED w FOR TABLE w INTO '{url}'")
        [what, why] = ["", None]
        while why is None:
            [[what, why]] = connection.execute("SELECT what, why FROM system.jobs WHERE kind = 'changefeed'").fetchall()
    assert "Connection refused" in why
    assert what.endswith("/w?security.protocol=sasl_plaintext")
    assert "secret" not in what


def test_feeds_are_checked_when_they_are_created(connection: Connection) -> None:
    connection.execute("CREATE TABLE u (id INT PRIMARY KEY)")
    for place, options, message in (
        ("ftp://x/y", "", "cannot write to ftp"),
        ("http://127.0.0.1:8o8o/", "", "must be a number from 1 to 65535"),
        ("http://127.0.0.1:99999/", "", "must be a number from 1 to 65535"),
        ("http://[::1/", "", "no valid host"),
        ("https:///x", "", "no valid host"),
        ("kafka://127.0.0.1:9o92/t", "", "a port from 1 to 65535"),
        ("kafka://127.0.0.1:1/t?message.max.bytes=many", "", "must be a number"),
        ("kafka://127.0.0.1:1/t?transactions=no", "", "must be true or false"),
        ("s3:///x", "", "names no bucket"),
        ("/x", "WITH (large_rows 'key')", "only for changefeeds into http and kafka"),
        ("http://127.0.0.1:1/", "WITH (request_bytes '1')", 'invalid value for option "request_bytes"'),
        ("kafka://127.0.0.1:1/t", "WITH (tombstones 'perhaps')", 'invalid value for option "tombstones"'),
        ("relative", "", "must be absolute"),
        ("kafka://h:9092/", "", "needs a broker and the topic's name"),
        ("kafka://h:9092/t?sasl.password=x", "", 'unrecognized option "sasl.password"'),
        ("/x", "WITH (format 'csv')", 'format "csv"'),
        ("/x", "WITH (interval '1ms')", "between 200 ms and a day"),
        ("/x", "WITH (speed '1ms')", "unrecognized option"),
    ):
        with pytest.raises(dsdb.DatabaseError, match=message):
            connection.execute(f"CREATE CHANGEFEED f FOR TABLE u INTO '{place}' {options}")
    with pytest.raises(dsdb.ProgrammingError, match="does not exist"):
        connection.execute("DROP CHANGEFEED f")
    connection.execute("DROP CHANGEFEED IF EXISTS f")
    with pytest.raises(dsdb.NotSupportedError, match="temporary table"):
        connection.execute("CREATE TEMP TABLE mine (a INT); CREATE CHANGEFEED f FOR TABLE mine INTO '/x'")
    connection.execute("CREATE ROLE ann LOGIN")
    connection.execute("SET ROLE ann")
    with pytest.raises(dsdb.DatabaseError, match="permission denied to administer changefeeds"):
        connection.execute("CREATE CHANGEFEED f FOR TABLE u INTO '/x'")
