"""A leaseholder adds to a read the rows that its gateway needs next.  Node 1 leads all rows, and the client uses node 2."""

from collections.abc import Awaitable, Callable
from unittest.mock import Mock

import pytest
import trio

from bench.scale_out.counts import MESSAGES, counting, kinds_of
from dsdb.oracle import OracleClient
from dsdb.sql.errors import SerializationError
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import SYSTEM_END
from dsdb.store.replica.read_latches import ReadLatches
from dsdb.store.requests import read_ahead
from dsdb.store.requests.locks import LockedRead
from dsdb.store.requests.read_ahead import _Reader
from dsdb.store.requests.reads import Read
from dsdb.store.transactions.driver import Driver
from dsdb.txn.range_reads import TRIAL_READS
from tests.sim.simulated_time import run_in_simulated_time
from tests.sim.slow_cluster import Session, SlowCluster

TABLES = (
    "CREATE TABLE users (tenant int, id bigint, name text UNIQUE, PRIMARY KEY (tenant, id))",
    "CREATE TABLE posts (id int PRIMARY KEY, tenant int, author int, editor varchar(9), parent int)",
    "CREATE INDEX ON posts (author)",
    "INSERT INTO users SELECT n % 2, n / 2, 'u' || n FROM generate_series(0, 199) n",
    "INSERT INTO posts SELECT n, n % 2, n / 3, 'u' || n, nullif(n / 2, 5) FROM generate_series(0, 299) n",
    "ALTER TABLE posts ADD note text",
    "UPDATE posts SET note = 'of another layout' WHERE id = 9",
    "ALTER TABLE users SPLIT AT VALUES (1)",
    "ANALYZE",
)
AUTHOR = "SELECT name FROM posts p JOIN users u ON u.tenant = p.tenant AND u.id = p.author WHERE p.id = 9"
POSTS = "SELECT editor FROM users u JOIN posts p ON p.author = u.id WHERE u.name = 'u7' ORDER BY p.id"
BOTH_RANGES = "SELECT * FROM users WHERE tenant IN (0, 1) AND id = 1"
QUERIES = {
    "SELECT count(editor), sum(p.id) FROM users u LEFT JOIN posts p ON p.author = u.id WHERE u.name IN ('u1', 'u7')": [(6, 33)],
    POSTS: [("u9",), ("u10",), ("u11",)],
    f"{POSTS} DESC LIMIT 2": [("u11",), ("u10",)],
    AUTHOR: [("u7",)],
    "SELECT editor FROM posts WHERE author = 3 ORDER BY id": [("u9",), ("u10",), ("u11",)],
    "SELECT name FROM posts p JOIN users u ON u.tenant = 0 AND u.id = p.author WHERE p.id = 9": [("u6",)],
    "SELECT name, editor FROM posts p, users u WHERE p.id = 1 AND u.tenant = 1 AND u.id = 2": [("u5", "u1")],
    "SELECT u.id FROM posts p LEFT JOIN users u ON u.name = p.editor WHERE p.id IN (8, 250) ORDER BY p.id": [(4,), (None,)],
    """SELECT name FROM posts p LEFT JOIN posts q ON q.id = p.parent LEFT JOIN users u ON u.tenant = p.tenant AND u.id = q.author
        WHERE p.id BETWEEN 8 AND 10 ORDER BY p.id""": [("u2",), ("u3",), (None,)],
    """SELECT name FROM users u WHERE tenant = 1 AND id BETWEEN 2 AND 4
        AND EXISTS (SELECT FROM posts p WHERE p.author = u.id AND p.editor <> 'u9' AND p.parent < 5)""": [("u5",)],
    """SELECT (SELECT editor FROM posts p WHERE p.author = u.id ORDER BY parent DESC, editor LIMIT 1) FROM users u
        WHERE tenant = 1 AND id >= 2 ORDER BY id LIMIT 2""": [("u8",), ("u10",)],
}


def run(test: Callable[[Session, Session], Awaitable[None]]) -> None:
    async def main() -> None:
        async with trio.open_nursery() as nursery:
            await (cluster := SlowCluster()).start(nursery)
            await cluster.wait_replicated()
            await cluster.session(1).execute(*TABLES)
            # Another node may win the first election after the split.
            with trio.fail_after(60):
                while await cluster.session(1).execute("SELECT DISTINCT leaseholder FROM system.ranges") != [(1,)]:  # noqa: ASYNC110
                    await trio.sleep(0.1)
            await test(cluster.session(2), cluster.session(1))
            nursery.cancel_scope.cancel()

    run_in_simulated_time(main)


def test_a_lookup_join_is_one_message() -> None:
    async def test(client: Session, _: Session) -> None:
        for query, rows in QUERIES.items():
            await client.execute(query)
            await trio.sleep(0.013)
            before = read()
            assert await client.execute(query) == rows
            assert kinds_of(read() - before, MESSAGES)["kv"] == 1, query

    with counting() as read:
        run(test)


def test_a_join_is_one_message_if_only_its_first_row_can_be_latched(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(client: Session, _: Session) -> None:
        await client.execute(POSTS)
        # The gateway takes the oracle to be elsewhere, and the leaseholder has no room for spans.
        monkeypatch.setattr(OracleClient, "store_id", None)
        monkeypatch.setattr(ReadLatches, "add", lambda self, replica, keys, spans: refused.extend(spans) or not spans)
        before = read()
        assert await client.execute(POSTS) == QUERIES[POSTS]
        assert (kinds_of(read() - before, MESSAGES)["kv"], len(refused)) == (1, 1)

    refused: list[object] = []
    with counting() as read:
        run(test)


def test_a_join_after_a_sort_gets_the_rows_of_its_index_entries_with_them() -> None:
    async def test(client: Session, _: Session) -> None:
        users = "SELECT id FROM users WHERE tenant = 1 AND id IN (2, 3, 4) ORDER BY name DESC LIMIT 2"
        query = f"SELECT count(editor) FROM ({users}) u JOIN posts p ON p.author = u.id"
        await client.execute(query)
        before = read()
        assert await client.execute(query) == [(6,)]
        assert kinds_of(read() - before, MESSAGES)["kv"] == 2

    with counting() as read:
        run(test)


def test_a_plan_prefetches_only_while_that_saves_requests(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(client: Session, other: Session) -> None:
        async def prefetches(trials: int) -> int:
            followed.clear()
            for _ in range(trials * TRIAL_READS):
                assert await client.execute(AUTHOR) == QUERIES[AUTHOR]
            return len(followed)

        with monkeypatch.context() as patch:
            patch.setattr(_Reader, "_read", lambda *_: None)  # as if a third node had the users
            await prefetches(4)
            assert await prefetches(1) == 1
        await prefetches(1)
        assert await prefetches(5) == 5 * TRIAL_READS

    follow, followed = _Reader.follow, []
    monkeypatch.setattr(_Reader, "follow", lambda *given: followed.append(1) or follow(*given))
    monkeypatch.setattr("dsdb.store.leases.read_leases.READS_MIN", 1_000)
    run(test)


def test_a_cancelled_read_cancels_its_requests_to_all_ranges(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(client: Session, _: Session) -> None:
        for query in (BOTH_RANGES, f"{BOTH_RANGES} FOR UPDATE"):
            await client.execute(query, "BEGIN", "SELECT * FROM posts WHERE id = 1")
            with monkeypatch.context() as patch, trio.move_on_after(0.1):
                patch.setattr(Driver, "start", lambda *_: None)
                patch.setattr(Driver, "run", lambda driver, each: wait(each) if is_on_users(each) else serve(driver, each))
                await client.execute(query)
            await trio.sleep(0.1)
            assert len(ended) == 2, query
            ended.clear()
            await client.execute("ROLLBACK")

    def is_on_users(operation: object) -> bool:
        return isinstance(operation, Read | LockedRead) and getattr(operation.request, "keys", [b""])[0] > SYSTEM_END

    async def wait(operation: object) -> None:
        try:
            await trio.sleep_forever()
        finally:
            ended.append(operation)

    serve, ended = Driver.run, []
    run(test)


def test_own_writes_hide_rows_that_were_read_ahead() -> None:
    async def test(client: Session, _: Session) -> None:
        assert await client.execute("BEGIN", "UPDATE users SET name = 'own' WHERE name = 'u7'", AUTHOR) == [("own",)]
        await client._state.transaction.txn.flush()
        assert await client.execute(AUTHOR) == [("own",)]
        assert await client.execute("UPDATE posts SET author = 4 WHERE id = 9", AUTHOR) == [("u9",)]

    run(test)


def test_own_writes_change_spans_that_were_read_ahead() -> None:
    async def test(client: Session, _: Session) -> None:
        await client.execute(POSTS, "BEGIN", "DELETE FROM posts WHERE id = 9", "INSERT INTO posts VALUES (500, 0, 3, 'own')")
        for _ in range(2):
            assert await client.execute(f"{POSTS} LIMIT 2") == [("u10",), ("u11",)]
            assert await client.execute(f"{POSTS} DESC") == [("own",), ("u11",), ("u10",)]
            await client._state.transaction.txn.flush()

    run(test)


@pytest.mark.parametrize(
    ("query", "change"), [(AUTHOR, "UPDATE users SET name = 'new' WHERE name = 'u7'"), (POSTS, "INSERT INTO posts VALUES (500, 0, 3)")]
)
def test_the_commit_checks_what_was_read_ahead_and_used(query: str, change: str) -> None:
    async def test(client: Session, other: Session) -> None:
        await client.execute(query, "BEGIN", query, "INSERT INTO posts VALUES (1000)")
        await other.execute("BEGIN", "SELECT * FROM posts WHERE id = 1000", change, "COMMIT")
        with pytest.raises(SerializationError):
            await client.execute("COMMIT")

    run(test)


def test_an_unused_row_is_read_again_after_the_timestamp_has_moved() -> None:
    async def test(client: Session, other: Session) -> None:
        assert await client.execute(AUTHOR, "BEGIN", f"{AUTHOR} AND p.note IS NULL") == []
        await other.execute("UPDATE users SET name = name || '!' WHERE name IN ('u0', 'u7')")
        assert await client.execute("SELECT name FROM users WHERE tenant = 0 AND id = 0 FOR UPDATE") == [("u0!",)]
        assert await client.execute("SELECT name FROM users WHERE tenant = 1 AND id = 3") == [("u7!",)]

    run(test)


def test_a_read_is_answered_although_reading_ahead_meets_damage(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(client: Session, _: Session) -> None:
        monkeypatch.setattr(read_ahead, "compile_chain", failing := Mock(side_effect=CorruptionError("a row has an unknown layout")))
        assert await client.execute(POSTS) == QUERIES[POSTS]
        assert failing.called

    run(test)
