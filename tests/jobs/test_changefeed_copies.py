"""A receiver that applies the rows of a changefeed has a copy of the table, whatever fails and however the table changes."""

import json
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import confluent_kafka
import msgspec
import pytest
import trio
from confluent_kafka import KafkaError

import dsdb
from dsdb.driver.connection import Connection
from dsdb.jobs import Cleanup, VersionCollector
from dsdb.jobs.change_feeds import kafka_sink
from dsdb.node.parts import NodeParts
from dsdb.sql.catalog.jobs.change_feeds import change_feeds
from tests.jobs.changefeed_receivers import QUICKLY, Receiver, brokers, connection, messages_in, receiver, wait_for
from tests.jobs.stored_tables import holds_of

__all__ = ["brokers", "connection", "receiver"]

SCHEMA_CHANGES = (
    "ALTER TABLE t ALTER qty TYPE DECIMAL(12,2)",
    "ALTER TABLE t ALTER price TYPE INT USING price * 100",
    "ALTER TABLE t ADD size INT DEFAULT 7",
    "ALTER TABLE t ADD luck FLOAT NOT NULL DEFAULT floor(random() * 100)",
    "BEGIN; ALTER TABLE t ALTER size TYPE TEXT; DELETE FROM t WHERE id = 2; COMMIT",
    "ALTER TABLE t RENAME qty TO amount",
    "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'",
    "ALTER TABLE t DROP luck",
    "ALTER TABLE t RENAME TO u; ALTER TABLE u RENAME TO t",
    "ALTER TABLE t ALTER id TYPE BIGINT USING id + 100",
    "BEGIN; TRUNCATE t; INSERT INTO t (id, amount) VALUES (101, 1), (7, 2); COMMIT",
    "TRUNCATE t",
)


def copy_of(rows: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Apply rows in their order, and check that the order of their timestamps gives the same."""
    copies = []
    for ordered in (rows, sorted(rows, key=lambda row: row["_timestamp"])):
        last = sorted({row["id"]: row for row in ordered}.items())
        copies.append([{name: value for name, value in row.items() if name[0] != "_"} for _, row in last if row["_change"] != "delete"])
    assert copies[0] == copies[1]
    return copies[0]


def table_of(connection: Connection) -> list[dict[str, Any]]:
    return [row for [row] in connection.execute("SELECT to_jsonb(t) FROM t ORDER BY id").fetchall()]


def job_of(connection: Connection, name: str) -> tuple[str, str | None]:
    [(state, why)] = connection.execute("SELECT state, why FROM system.jobs WHERE what LIKE $1", (f"changefeed {name} %",)).fetchall()
    return state, why


def on_node(connection: Connection, work: Callable[[NodeParts], Awaitable[None]]) -> None:
    node = connection._node
    assert node is not None
    assert node._node is not None
    assert node._node.parts is not None
    trio.from_thread.run(work, node._node.parts, trio_token=node._token)


async def collect_garbage(parts: NodeParts) -> None:
    """Remove all old versions and dropped rows that nothing holds back."""
    holds, clock = holds_of(parts, 0), parts._clock
    holds.limit_s = parts.version_holds.limit_s
    collector = VersionCollector(store=parts.store, oracle=parts.oracle, clock=clock, holds=holds)
    await Cleanup(router=parts.router, transactions=parts.transactions, clock=clock, is_leader=lambda: True, holds=holds)._step()
    threshold = await holds.threshold(await parts.oracle.fresh())
    for range_id in parts.store.old_versions.write_counts():
        await collector._collect(range_id, threshold, 0.0)


def test_copies_follow_every_kind_of_schema_change(connection: Connection, receiver: Receiver, tmp_path: Path) -> None:
    """One feed follows each change at once.  The other one is paused throughout, while garbage is collected."""
    connection.execute("CREATE TYPE mood AS ENUM ('sad', 'well')")
    connection.execute("CREATE TABLE t (id INT PRIMARY KEY, qty INT NOT NULL, price DECIMAL(6,2), mood mood DEFAULT 'sad')")
    connection.execute("INSERT INTO t SELECT i, i, i + 0.25 FROM generate_series(1, 4) AS g(i)")
    connection.execute(f"CREATE CHANGEFEED live FOR TABLE t INTO '{receiver.url}' {QUICKLY}")
    connection.execute(f"CREATE CHANGEFEED late FOR TABLE t INTO '{tmp_path}' {QUICKLY}; ALTER CHANGEFEED late PAUSE")
    states = []
    for statement in SCHEMA_CHANGES:
        connection.execute("UPDATE t SET price = price + 1 WHERE id = 1")
        connection.execute(statement)
        states.append((connection.execute("SELECT system_timestamp()").fetchall()[0][0], table_of(connection)))
        wait_for(lambda: copy_of(receiver.rows) == states[-1][1] and receiver.received[-1]["resolved"])
    connection.execute("INSERT INTO t (id, amount) VALUES (9, 9)")
    states.append((connection.execute("SELECT system_timestamp()").fetchall()[0][0], table_of(connection)))
    connection.execute("DROP TABLE t")
    on_node(connection, collect_garbage)
    connection.execute("ALTER CHANGEFEED late RESUME")
    wait_for(lambda: job_of(connection, "late") == job_of(connection, "live") == ("failed", "its table was dropped"))
    late = [json.loads(line) for file in sorted(tmp_path.iterdir()) for line in file.read_text().splitlines()]
    for ts, state in states:
        assert copy_of([row for row in late if row["_timestamp"] <= ts]) == state
    assert copy_of(receiver.rows) == states[-1][1]
    assert all(row.get("qty", 0) is not None for row in receiver.rows)


def test_a_feed_begins_at_its_create_and_repeats_its_first_round_there(connection: Connection, receiver: Receiver) -> None:
    connection.execute("CREATE TABLE t AS SELECT i AS id FROM generate_series(1, 1500) AS g(i); ALTER TABLE t ADD PRIMARY KEY (id)")
    # The receiver takes the first request of the first round, and then is down.
    receiver.answer = lambda body: 503 if receiver.received else 204
    connection.execute(f"CREATE CHANGEFEED f FOR TABLE t INTO '{receiver.url}' {QUICKLY}")
    connection.execute("INSERT INTO t VALUES (0)")
    connection.execute("DELETE FROM t WHERE id = 0")
    wait_for(lambda: receiver.received and job_of(connection, "f") == ("running", "127.0.0.1 answered with HTTP status 503"))
    connection.execute("DELETE FROM t WHERE id <= 1400")
    on_node(connection, collect_garbage)
    # Another run takes over, as after the loss of a node.
    connection.execute("ALTER CHANGEFEED f RESUME")
    expected = table_of(connection)

    async def let_lease_expire(parts: NodeParts) -> None:
        assert parts.leases.newest is not None
        parts.leases.newest.lease_expiration = await parts.oracle.fresh()

    # No statement runs from here on.
    on_node(connection, let_lease_expire)
    receiver.answer = lambda body: 204
    wait_for(lambda: copy_of(receiver.rows) == expected)
    assert [row["_change"] for row in receiver.rows if row["id"] == 0][-2:] == ["insert", "delete"]


def test_a_feed_of_the_last_release_begins_at_its_create_too(connection: Connection, receiver: Receiver) -> None:
    connection.execute("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1), (2)")
    connection.execute("SELECT pg_sleep(0.01)")
    connection.execute(f"CREATE CHANGEFEED f FOR TABLE t INTO '{receiver.url}' {QUICKLY}; ALTER CHANGEFEED f PAUSE")

    async def forget_new_fields(parts: NodeParts) -> None:
        txn = parts.transactions.begin()
        [feed] = await change_feeds(txn)
        txn.put(feed.key, msgspec.msgpack.encode(msgspec.structs.astuple(feed)[:14]))
        await txn.commit()

    on_node(connection, forget_new_fields)
    connection.execute("DELETE FROM t WHERE id = 1; ALTER CHANGEFEED f RESUME")
    wait_for(lambda: (1, "delete") in [(row["id"], row["_change"]) for row in receiver.rows])
    assert copy_of(receiver.rows) == [{"id": 2}]


def test_jobs_hold_old_versions_back_up_to_a_limit(connection: Connection, receiver: Receiver, tmp_path: Path) -> None:
    connection.execute("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1), (2)")
    connection.execute(f"CREATE SCHEDULE s FOR BACKUP INTO '{tmp_path}' RECURRING '@yearly' FULL BACKUP '@yearly'")
    connection.execute("ALTER BACKUP SCHEDULE s EXECUTE IMMEDIATELY")
    wait_for(lambda: connection.execute("SHOW SCHEDULES").fetchall()[0][3])
    [[then]] = connection.execute("SELECT system_timestamp()").fetchall()
    connection.execute("DELETE FROM t WHERE id = 1")
    on_node(connection, collect_garbage)
    assert connection.execute("SELECT id FROM changes(t, $1::bigint)", (then,)).fetchall() == [(1,)]
    connection.execute(f"CREATE CHANGEFEED f FOR TABLE t INTO '{receiver.url}'; ALTER CHANGEFEED f PAUSE")

    async def collect_without_holds(parts: NodeParts) -> None:
        parts.version_holds.limit_s = 0
        await collect_garbage(parts)

    on_node(connection, collect_without_holds)
    with pytest.raises(dsdb.DatabaseError, match="no longer"):
        connection.execute("SELECT id FROM changes(t, $1::bigint)", (then,)).fetchall()
    connection.execute("ALTER CHANGEFEED f RESUME")
    wait_for(lambda: job_of(connection, "f")[0] == "failed")
    assert "version_hold" in str(job_of(connection, "f")[1])


def test_requests_keep_their_limits_and_name_a_row_that_cannot(connection: Connection, receiver: Receiver) -> None:
    connection.execute("CREATE TABLE t (id INT PRIMARY KEY, body TEXT)")
    connection.execute("INSERT INTO t SELECT i, repeat('x', 20000) FROM generate_series(1, 120) AS g(i)")
    connection.execute(f"CREATE CHANGEFEED f FOR TABLE t INTO '{receiver.url}/änderungen neu?a=ü' {QUICKLY}")
    wait_for(lambda: len(receiver.rows) == 120)
    assert 900_000 < max(receiver.sizes) <= 1_000_000
    assert receiver.paths == {"/%C3%A4nderungen%20neu?a=%C3%BC"}
    receiver.answer = lambda body: 413 if len(body) > 50_000 else 204
    connection.execute("UPDATE t SET body = repeat('y', CASE id WHEN 7 THEN 60000 ELSE 20000 END) WHERE id < 10")
    wait_for(lambda: job_of(connection, "f")[0] == "failed")
    assert "the row with the key [7] has 600" in str(job_of(connection, "f")[1])
    connection.execute(f"ALTER CHANGEFEED f INTO '{receiver.url}/other' WITH (large_rows 'key', request_bytes '30kB')")
    wait_for(lambda: receiver.rows[-1]["id"] == 9)
    [omitted] = [row for row in receiver.rows if "body" not in row]
    assert (omitted["id"], omitted["_change"], omitted["_omitted_bytes"] // 1000) == (7, "update", 60)
    assert max(receiver.sizes[-3:]) <= 30_000
    wait_for(lambda: job_of(connection, "f") == ("running", None))


def test_a_row_that_is_too_large_for_kafka_is_named_and_can_be_passed(connection: Connection, brokers: str) -> None:
    connection.execute("CREATE TABLE t (id INT PRIMARY KEY, body TEXT); INSERT INTO t VALUES (1, repeat('x', 1100000)), (2, 'small')")
    connection.execute(f"CREATE CHANGEFEED f FOR TABLE t INTO 'kafka://{brokers}/large' {QUICKLY}")
    wait_for(lambda: job_of(connection, "f")[0] == "failed")
    assert "the row with the key [1] has 11000" in str(job_of(connection, "f")[1])
    connection.execute("ALTER CHANGEFEED f SET (large_rows 'key', resolved_key 'end')")
    wait_for(lambda: connection.execute("SELECT done FROM system.jobs WHERE kind = 'changefeed'").fetchall() == [(2,)])
    found = dict(messages_in(brokers, "large", lambda found: len(dict(found)) == 3))
    assert (found[b"[1]"]["_omitted_bytes"] // 1000, found[b"[2]"]["body"], list(found[b"end"])) == (1100, "small", ["resolved"])


def test_resolved_timestamps_get_a_key_in_a_compacted_topic(connection: Connection, brokers: str, monkeypatch: pytest.MonkeyPatch) -> None:
    class Compacting(confluent_kafka.Producer):
        """Refuses messages without a key as such a topic does, which the mock brokers do not have."""

        def produce(self, topic: str, value: bytes, key: bytes | None, partition: int, *, on_delivery: Any) -> None:  # type: ignore[override]
            if key is None:
                on_delivery(KafkaError(KafkaError.INVALID_RECORD), None)
            else:
                super().produce(topic, value, key, partition, on_delivery=on_delivery)

    monkeypatch.setattr(confluent_kafka, "Producer", Compacting)
    connection.execute("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)")
    connection.execute(f"CREATE CHANGEFEED f FOR TABLE t INTO 'kafka://{brokers}/compacted' {QUICKLY}")
    wait_for(lambda: connection.execute("SELECT done FROM system.jobs WHERE kind = 'changefeed'").fetchall() == [(1,)])
    found = messages_in(brokers, "compacted", lambda found: len(found) >= 5)
    assert sorted(key or b"" for key, _ in found) == [kafka_sink.RESOLVED_KEY] * 4 + [b"[1]"]


def test_a_directory_that_is_in_use_gets_a_warning(tmp_path: Path) -> None:
    (tmp_path / "old").mkdir()
    (tmp_path / "old" / f"{1:020}-00001.jsonl").touch()
    with dsdb.connect(autocommit=True) as own:
        own.execute(f"CREATE TABLE t (id INT PRIMARY KEY); CREATE CHANGEFEED a FOR TABLE t INTO '{tmp_path}/a'")
        assert not own.notices
        own.execute(f"CREATE CHANGEFEED b FOR TABLE t INTO 'file://{tmp_path}/a/'")
        assert 'changefeed "a" writes to the same directory' in own.notices[-1]
        own.execute(f"ALTER CHANGEFEED b INTO '{tmp_path}/old'")
        assert "files of an earlier changefeed" in own.notices[-1]
        own.notices.clear()
        own.execute("ALTER CHANGEFEED b PAUSE")
        assert not own.notices
