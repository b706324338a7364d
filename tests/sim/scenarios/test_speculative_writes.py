"""Statements that read speculatively at a follower (rules 65 and 66): a stale read shows nowhere, and locks still make them wait."""

from collections.abc import Iterator
from contextlib import contextmanager
from unittest import mock

import pytest
import trio

from dsdb.env.pending import Pending
from dsdb.kv.errors import Refused
from dsdb.kv.intent_requests import PrewriteReply, RecordReply, TxnMeta, TxnStatus
from dsdb.kv.requests import CommitReply
from dsdb.sql.catalog.node_lease import NodeLease
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.speculation import SpeculationRecord
from dsdb.sql.ports.transactions import AmbiguousCommitError
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.transactions.session_transaction import SessionTransactions
from dsdb.storage.timestamp import MAX_TIMESTAMP
from dsdb.storage.versions import View
from dsdb.store.requests.speculative_reads import SpeculativeReads
from dsdb.store.shared.commit_watches import CommitWatch, CommitWatches
from dsdb.store.state.commands import PrewriteCommand, StageCommand
from dsdb.txn.commit.committer import Committer
from tests.sim.slow_cluster import FAR, NODES, ROUND_TRIP_MS, Session, SlowCluster, on_cluster, round_trips

SCHEMA = (
    "CREATE TABLE t (id INT PRIMARY KEY, v INT CHECK (v >= 0))",
    "CREATE TABLE child (id INT PRIMARY KEY, parent INT REFERENCES t)",
    "CREATE SEQUENCE s",
    "INSERT INTO t VALUES (1, 0), (2, 0), (3, 0)",
    "CREATE FUNCTION bump(n INT) RETURNS INT LANGUAGE sql AS 'UPDATE t SET v = v + 1 WHERE id = n RETURNING v'",
    """CREATE PROCEDURE p(what TEXT, INOUT x INT) LANGUAGE plpgsql AS $$ BEGIN
        SELECT v INTO x FROM t WHERE id = 1 FOR SHARE;
        CASE what
            WHEN 'read' THEN RETURN;
            WHEN 'rollback' THEN ROLLBACK;
            WHEN 'commit' THEN COMMIT;
            WHEN 'spin' THEN WHILE x = 0 LOOP END LOOP;
            WHEN 'poll' THEN WHILE x = 0 LOOP SELECT v INTO x FROM t WHERE id = 1; END LOOP;
            WHEN 'catch' THEN BEGIN x := 25 / x; EXCEPTION WHEN OTHERS THEN x := -1; END;
            WHEN 'effect' THEN IF x = 0 THEN PERFORM setval('s', 100); END IF;
            WHEN 'prepare' THEN EXECUTE 'PREPARE once AS SELECT 1';
            ELSE NULL;
        END CASE;
        UPDATE t SET v = v + 1 WHERE id = 3;
    END $$""",
)
AFTER_STALE_READ = {
    "UPDATE t SET v = v * 1 WHERE id = 1 RETURNING v": [(5,)],
    "UPDATE t SET v = 25 / v WHERE id = 1 RETURNING v": [(5,)],
    "UPDATE t SET v = 5 WHERE id = 1 AND v = 5 RETURNING v": [(5,)],
    "DELETE FROM t WHERE id = 1 AND v = 0 RETURNING v": [],
    "INSERT INTO t VALUES (4, 0) ON CONFLICT (id) DO UPDATE SET v = t.v RETURNING v": [(9,)],
    "INSERT INTO child VALUES (1, 4) RETURNING parent": [(4,)],
    "SELECT bump(4)": [(10,)],
    **{f"CALL p('{what}', NULL)": [(5,)] for what in ("read", "rollback", "commit", "spin", "poll", "catch", "effect", "prepare")},
    "DELETE FROM t WHERE id = 2 RETURNING nextval('s')": [],
    "UPDATE t SET v = v WHERE id = 1 RETURNING nextval('s')": [(1,)],
}
"""The follower still has row 1 with 0 in place of 5, has row 2, and lacks row 4."""


@contextmanager
def lagging(cluster: SlowCluster) -> Iterator[None]:
    """Let speculative reads of keys see the rows as they are now."""
    view = View(cluster.parts[1].oracle.latest)

    def newest(self: SpeculativeReads, key: bytes) -> tuple[int, bytes | None]:
        return MAX_TIMESTAMP, self._replica_at(key).rows.get_many([key], view)[0]

    with mock.patch.object(SpeculativeReads, "newest", newest):
        yield


async def read_stale_rows(cluster: SlowCluster, session: Session) -> None:
    counters = cluster.parts[FAR].txn_counters
    with lagging(cluster):
        await cluster.session(1).execute("UPDATE t SET v = 5 WHERE id = 1", "DELETE FROM t WHERE id = 2", "INSERT INTO t VALUES (4, 9)")
        for failures, (statement, rows) in enumerate(AFTER_STALE_READ.items(), counters.optimistic_attempts_failed + 1):
            assert (await session.execute(statement), counters.optimistic_attempts_failed) == (rows, failures), statement
        with pytest.raises(SqlError, match="foreign key"):
            await session.execute("INSERT INTO child VALUES (2, 2)")
    assert await session.execute("SELECT v FROM t WHERE id = 3") == [(7,)]


async def meet_locks(cluster: SlowCluster, session: Session, mode: str) -> None:
    holder, waiting = cluster.session(2), ["UPDATE t SET v = 1 WHERE id = 1", "CALL p('', NULL)", "CALL p('read', NULL)"]
    await holder.execute("BEGIN", "SELECT FROM t WHERE id = 1 FOR UPDATE")
    await session.execute("SET lock_timeout = 100")
    for statement in waiting + ["INSERT INTO child VALUES (3, 1)"] * (mode == "postgres"):
        with pytest.raises(SqlError) as raised:
            await session.execute(statement)
        assert raised.value.sqlstate == "55P03", statement
    await holder.execute("COMMIT")


async def save_round_trips(session: Session) -> None:
    for statement in ("UPDATE t SET v = v + 1 WHERE id = 1", "CALL p('', NULL)", "SELECT bump(1)"):
        await session.execute(statement)
        assert await round_trips(session, *[statement] * 3) == 3, statement


async def contend(cluster: SlowCluster, mode: str) -> None:
    async def count_up(session: Session) -> None:
        await session.execute(f"SET isolation_mode = '{mode}'", *["UPDATE t SET v = 1 + v WHERE id = 4"] * 30)

    before = cluster.parts[FAR].txn_counters.optimistic_attempts_failed
    async with trio.open_nursery() as nursery:
        for node in NODES:
            nursery.start_soon(count_up, cluster.session(node))
    assert await cluster.session(1).execute("SELECT v FROM t WHERE id = 4") == [(100,)]
    assert cluster.parts[FAR].txn_counters.optimistic_attempts_failed - before <= 4


@pytest.mark.parametrize("mode", ["strict", "postgres"])
def test_speculative_reads_change_nothing_but_round_trips(mode: str) -> None:
    async def scenario(cluster: SlowCluster) -> None:
        await cluster.wait_replicated()
        await cluster.session(1).execute(*SCHEMA)
        cluster.lengthen(ROUND_TRIP_MS)
        await trio.sleep(4)
        session = cluster.session(FAR)
        await session.execute(f"SET isolation_mode = '{mode}'", "SELECT FROM t, child")
        with mock.patch.object(SpeculationRecord, "note"):
            await read_stale_rows(cluster, session)
            await meet_locks(cluster, session, mode)
        await save_round_trips(session)
        await contend(cluster, mode)

    on_cluster(scenario)


@pytest.mark.parametrize("mode", ["strict", "postgres"])
def test_a_speculative_read_is_not_checked_against_a_truncated_table(mode: str) -> None:
    body = "SELECT v + (SELECT count(*) FROM child WHERE id = 1) INTO x FROM t WHERE id = 1; UPDATE t SET v = x WHERE id = 3;"
    commit, changes = SessionTransactions.commit, [("TRUNCATE child", "UPDATE t SET v = 0 WHERE id = 1")]

    async def scenario(cluster: SlowCluster) -> None:
        async def commit_late(self: SessionTransactions, state: SessionState) -> None:
            await cluster.session(1).execute(*(changes.pop() if changes else ()))
            await commit(self, state)

        await cluster.wait_replicated()
        procedure, session = f"CREATE PROCEDURE q(INOUT x INT) LANGUAGE plpgsql AS $$ BEGIN {body} END $$", cluster.session(FAR)
        await cluster.session(1).execute(*SCHEMA[:4], procedure, "INSERT INTO child VALUES (1, NULL)")
        await trio.sleep(1)
        await session.execute(f"SET isolation_mode = '{mode}'", "SELECT FROM t, child")
        with lagging(cluster):
            await cluster.session(1).execute("UPDATE t SET v = 5 WHERE id = 1")
            with mock.patch.object(SessionTransactions, "commit", commit_late):
                # The sum is 6, then 5, then 0.  The stale sum is 1.
                assert await session.execute("CALL q(NULL)") == [(0,)]

    on_cluster(scenario)


def test_a_serial_key_still_speculates_and_a_failed_commit_shows_no_speculative_read() -> None:
    body = "RAISE NOTICE '%', (SELECT v FROM t WHERE id = 1); UPDATE t SET v = 1 WHERE id = 3;"

    async def scenario(cluster: SlowCluster) -> None:
        await cluster.wait_replicated()
        await cluster.session(1).execute(*SCHEMA[:4], "CREATE TABLE log (id SERIAL PRIMARY KEY, parent INT REFERENCES t)")
        await trio.sleep(1)
        session, counters = cluster.session(FAR), cluster.parts[FAR].txn_counters
        await session.execute("SELECT FROM t", "INSERT INTO log (parent) VALUES (1), (2)")
        assert (counters.optimistic_commits, counters.optimistic_attempts_failed) == (1, 0)
        for end in ("", "COMMIT;"):
            with mock.patch.object(Committer, "run", side_effect=AmbiguousCommitError("lost")), pytest.raises(SqlError) as raised:
                await session.execute(f"DO $$ BEGIN {body} {end} END $$")
            assert (raised.value.sqlstate, list(raised.value.notices)) == ("40003", [])

    on_cluster(scenario)


def test_only_declared_effects_run_on_speculative_reads() -> None:
    async def scenario(cluster: SlowCluster) -> None:
        await cluster.wait_replicated()
        await cluster.session(1).execute(*SCHEMA[:4], "CREATE TABLE log (id INT PRIMARY KEY, n INT DEFAULT setval('s', 100))")
        await trio.sleep(1)
        session, counters = cluster.session(FAR), cluster.parts[FAR].txn_counters
        await session.execute("SELECT FROM t, log")
        with lagging(cluster), mock.patch.object(SpeculationRecord, "note"):
            await cluster.session(1).execute("DELETE FROM t WHERE id = 2")
            # The plan shows this call, so it does not even try.
            await session.execute("UPDATE t SET v = setval('s', 100) WHERE id = 2")
            assert counters.optimistic_attempts_failed == 0
            await session.execute("INSERT INTO log (id) SELECT id FROM t WHERE id = 2")
            await session.execute("CREATE PROCEDURE q(n BIGINT) LANGUAGE sql AS 'SELECT n'", "SELECT FROM t")
            failed = counters.optimistic_attempts_failed
            # No query has this call, so only its dispatcher can refuse it.
            await session.execute("DO $$ BEGIN IF EXISTS (SELECT FROM t WHERE id = 2) THEN CALL q(setval('s', 100)); END IF; END $$")
            assert counters.optimistic_attempts_failed == failed + 1
        assert await session.execute("SELECT nextval('s')") == [(1,)]

    on_cluster(scenario)


def test_failed_speculative_reads_and_latched_runs_do_not_count_in_pg_stat() -> None:
    async def scenario(cluster: SlowCluster) -> None:
        await cluster.wait_replicated()
        await cluster.session(1).execute(*SCHEMA, "ALTER TABLE t CONFIGURE PLACEMENT (lease_preference = 'zone=2')")
        await trio.sleep(15)
        session, counters = cluster.session(FAR), cluster.parts[FAR].txn_counters
        with lagging(cluster):
            await session.execute("SELECT bump(1)", "SELECT pg_stat_reset()")
            failed = counters.optimistic_attempts_failed
            await session.execute("UPDATE t SET v = v + 1 WHERE id = 1", "SELECT bump(1)", "CALL p('', NULL)")
        with mock.patch.object(NodeLease, "is_trusted", return_value=False) as is_trusted:
            await session.execute("SELECT v FROM t WHERE id = 1")
        assert (counters.optimistic_attempts_failed - failed, is_trusted.call_count) == (3, 1)
        assert await session.execute("SELECT idx_scan, n_tup_upd FROM pg_stat_user_tables WHERE relname = 't'") == [(5, 3)]

    on_cluster(scenario)


@pytest.mark.parametrize(
    ("ts", "result", "answer"),
    [
        (5, RecordReply(TxnStatus.STAGING, 5), CommitReply(5)),
        (4, RecordReply(TxnStatus.STAGING, 4), None),
        (5, RecordReply(TxnStatus.ABORTED, None), None),
        (5, Refused(), None),
    ],
)
def test_a_follower_answers_only_a_complete_commit(ts: int, result: object, answer: CommitReply | None) -> None:
    meta, watch = TxnMeta(bytes(16), b"a", 1, 1), CommitWatch(2, Pending())
    watches = CommitWatches({meta.attempt: watch})
    for _ in range(2):
        watches.note_applied(3, PrewriteCommand(1, 1, meta, 5, (b"b",), (b"row",)), PrewriteReply(5))
    watches.note_applied(2, StageCommand(1, 1, meta, ts, (b"a", b"b"), False), result)
    assert watch.answer.peek() == answer


def test_updates_pass_read_latches_in_one_round_and_outlive_their_leaseholder() -> None:
    update = "UPDATE t SET v = v + 1 WHERE id = 1 RETURNING v"

    async def cut_off(cluster: SlowCluster) -> None:
        await trio.sleep(0.1)
        for other in "13":
            cluster.network.block("2", other)
            cluster.network.block(other, "2")

    async def scenario(cluster: SlowCluster) -> None:
        await cluster.wait_replicated()
        await cluster.session(1).execute(*SCHEMA[:4], "ALTER TABLE t CONFIGURE PLACEMENT (lease_preference = 'zone=2')")
        await trio.sleep(10)
        cluster.lengthen(ROUND_TRIP_MS)
        await trio.sleep(4)
        session = cluster.session(FAR)
        await session.execute(update, update)
        assert await round_trips(session, "SELECT v FROM t WHERE id = 1", update) == 1 + 2
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cut_off, cluster)
            assert [await session.execute(update) for _ in range(5)] == [[(v,)] for v in range(4, 9)]
        assert cluster.parts[FAR].txn_counters.node_commits_unanswered == 1

    on_cluster(scenario)
