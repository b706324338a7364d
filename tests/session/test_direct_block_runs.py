"""Direct runs in a transaction give the results of ordinary statements, need no task, and keep every promise when they are disturbed."""

import sys

import pytest
import trio
import trio.testing
from test_direct_runs import INSERT, READ, SessionSteps, in_scene

import dsdb
from dsdb.kv.intent_requests import PrewriteRequest, StageRequest
from dsdb.protocol.messages import Cancel
from dsdb.rpc import ReplyLost
from dsdb.sql.execute.session_state import SessionState
from dsdb.sql.execute.transactions.direct_block_runs import BlockRun, DirectBlockRuns
from dsdb.sql.transaction_status import Begin, TransactionStatus
from dsdb.storage.timestamp import from_milliseconds

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the poller needs epoll")

BOTH, UPDATE = "SELECT v FROM t WHERE id IN ($1, $2)", "UPDATE t SET v = $1 WHERE id = $2"


async def write_both(scene, text):
    """Open a transaction that changes rows 1 and 100."""
    assert len(await scene.ask(BOTH, 1, 100, begin=Begin.IMPLICIT)) == 2
    for key in (1, 100):
        assert await scene.ask(UPDATE, text, key) == "UPDATE 1"


async def split(scene):
    """Put row 100 into a second range, and cache the plans of `write_both`."""
    await scene.ask("ALTER TABLE t SPLIT AT VALUES (50)")
    await scene.ask(INSERT, 100, "hundred")
    await write_both(scene, "old")
    assert await scene.ask("COMMIT") == "COMMIT"
    await resolved(scene)


async def resolved(scene):
    """Wait until the intents of all commits are resolved, so that the next read meets none."""
    while scene.parts.cleaner._running or scene.parts.cleaner._batches.waiting:  # noqa: ASYNC110 (no event to wait for)
        await trio.sleep(0.002)


async def elsewhere(scene, text):
    """Run a statement in another session, and return its rows."""
    return [result.rows async for result in scene.parts.executor.execute(SessionState(), text)][-1]


def state_of(scene):
    (session,) = scene.parts.sessions._sessions
    return session.state


@in_scene
async def test_transfers_do_not_wake_the_task_of_their_session(scene):
    await split(scene)
    steps, commits = SessionSteps(), scene.parts.txn_counters.parallel_commits
    await scene.wait_asleep()
    trio.lowlevel.add_instrument(steps)
    for number in range(20):
        await write_both(scene, f"round {number}")
        await scene.client.say(scene.message("COMMIT"))
        answer = await scene.client.hear()
        assert (answer.tag, answer.transaction) == ("COMMIT", TransactionStatus.NONE)
        await resolved(scene)
    assert steps.count < 30, "only a renewal of a lease, or a pause of the machine, needs the task"
    assert scene.parts.txn_counters.parallel_commits >= commits + 20
    assert await scene.ask(BOTH, 1, 100) == [("round 19",)] * 2


@in_scene
async def test_an_interrupted_commit_is_answered_with_its_outcome(scene):
    await split(scene)
    await write_both(scene, "new")
    deliver = await scene.hold(scene.message("COMMIT"), PrewriteRequest)
    await scene.client.say(Cancel(stream=scene.stream))
    await trio.sleep(0.05)
    deliver()
    assert await scene.hear() == "COMMIT"
    assert await scene.ask(BOTH, 1, 100) == [("new",)] * 2


@in_scene
async def test_a_commit_whose_reply_is_lost_goes_on_as_the_same_attempt(scene):
    await split(scene)
    for kind in (StageRequest, PrewriteRequest):
        await write_both(scene, kind.__name__)
        deliver = await scene.hold(scene.message("COMMIT"), kind)
        deliver(ReplyLost("the connection broke"))
        assert await scene.hear() == "COMMIT"
        assert await scene.ask(BOTH, 1, 100) == [(kind.__name__,)] * 2
        await resolved(scene)


@in_scene
async def test_a_commit_fails_if_a_row_has_changed_and_goes_on_if_it_was_only_read(scene):
    await split(scene)
    for key in (1, 100):
        await write_both(scene, "lost")
        await elsewhere(scene, f"UPDATE t SET v = 'other' WHERE id = {key}")
        assert await scene.ask("COMMIT") == "40001"
        assert state_of(scene).transaction is None
        assert state_of(scene).retry_start_ts is not None
        assert ("lost",) not in await scene.ask(BOTH, 1, 100)
        await resolved(scene)

        await write_both(scene, "later")
        reader = SessionState()
        text = f"BEGIN; SELECT v FROM t WHERE id = {key}"
        seen = [result.rows async for result in scene.parts.executor.execute(reader, text)][-1]
        assert await scene.ask("COMMIT") == "COMMIT"
        other = [result.rows async for result in scene.parts.executor.execute(reader, f"SELECT v FROM t WHERE id = {101 - key}")]
        assert ("later",) not in [*seen, *other[0]], "the commit lies above the timestamp of the reader"
        await elsewhere(scene, "UPDATE t SET v = 'old'")
        await resolved(scene)


@in_scene
async def test_a_cancelled_read_fails_its_transaction_and_a_failed_one_is_repeated(scene):
    await split(scene)
    deliver = await scene.hold(scene.message(BOTH, 1, 100, begin=Begin.IMPLICIT))
    await scene.client.say(Cancel(stream=scene.stream))
    assert await scene.hear() == "57014"
    deliver()
    assert await scene.ask(READ, 1) == "25P02"
    assert await scene.ask("COMMIT") == "ROLLBACK"

    deliver = await scene.hold(scene.message(BOTH, 1, 100, begin=Begin.IMPLICIT))
    deliver(ReplyLost("the connection broke"))
    assert await scene.hear() == [("old",)] * 2
    assert await scene.ask("ROLLBACK") == "ROLLBACK"


@in_scene
async def test_all_reads_of_a_transaction_see_one_state(scene):
    await split(scene)
    assert await scene.ask(READ, 1, begin=Begin.IMPLICIT) == [("old",)]
    await elsewhere(scene, "UPDATE t SET v = 'other'")
    assert [await scene.ask(READ, 100), await scene.ask(BOTH, 1, 100)] == [[("old",)], [("old",)] * 2]
    assert await scene.ask(UPDATE, "stale", 1) == "UPDATE 1"
    assert await scene.ask("COMMIT") == "40001"


@in_scene
async def test_the_lease_of_the_catalogue_covers_the_first_read_and_the_commit(scene):
    await split(scene)
    scene.parts.leases._current.lease_expiration = from_milliseconds(1)
    assert await scene.ask(READ, 1, begin=Begin.IMPLICIT) == [("old",)]
    assert scene.parts.leases._current.lease_expiration > from_milliseconds(1)
    await write_both(scene, "late")
    scene.parts.leases._current.lease_expiration = from_milliseconds(1)
    # The node may renew its lease by itself just now.
    assert await scene.ask("COMMIT") == "40001" or scene.parts.leases._current.lease_expiration > from_milliseconds(1)


@in_scene
async def test_a_change_of_its_table_fails_the_commit_and_a_fence_holds_it_back(scene):
    await split(scene)
    await write_both(scene, "new")
    await elsewhere(scene, "CREATE INDEX ON t (v)")
    assert await scene.ask("COMMIT") == "40001"

    leases = scene.parts.leases
    await leases.fence(leases.newest.tables(leases.newest.database("defaultdb").database_id), b"another transaction")
    for _ in range(2):
        assert await scene.ask(READ, 1, begin=Begin.IMPLICIT, timeout_ms=100) == "57014"
        await scene.ask("ROLLBACK")
    await leases.lift_fences(b"another transaction")
    assert await scene.ask(BOTH, 1, 100) == [("old",)] * 2


@in_scene
async def test_a_client_that_leaves_during_a_commit_holds_nothing(scene):
    await split(scene)
    await write_both(scene, "new")
    deliver = await scene.hold(scene.message("COMMIT"), StageRequest)
    await scene.client.stream.aclose()
    await trio.sleep(0.02)
    assert scene.parts.leases._users
    deliver()
    await scene.wait_idle()
    assert await elsewhere(scene, "SELECT v FROM t WHERE id IN (1, 100)") == [("new",)] * 2


GET, TWO = "SELECT * FROM p WHERE id = ?", "SELECT age, id FROM p WHERE id IN (?, ?)"
AGE, NOTE = "UPDATE p SET age = ? WHERE id = ?", "UPDATE p SET note = repeat('x', ?) WHERE id = ?"
OLDER = "UPDATE p SET age = age + 10 / ? WHERE id IN (?, ?) AND age < 100"
LARGE = "UPDATE p SET age = age + 1, note = repeat('x', ?) WHERE id = ?"
ALL = (("SELECT id, age, next, email, length(note) FROM p ORDER BY id",),)
BLOCKS = (
    ((TWO, 1, 60), (AGE, 41, 1), (AGE, 5, 60), (TWO, 1, 60), (GET, 1)),
    ((TWO, 1, 2), (OLDER, 1, 1, 2), (OLDER, 1, 2, 1), (OLDER, 1, 1, 3), (TWO, 2, 3)),
    ((TWO, 9, 9), (AGE, 1, 9), (TWO, None, 2**40), (GET, None)),
    ((GET, 1), (AGE, -1, 1), (GET, 1)),
    ((TWO, 1, 2), (OLDER, 0, 1, 2), (GET, 1)),
    ((TWO, 1, 2), (AGE, 99, 2), ("SAVEPOINT s",), (AGE, 2**31 - 1, 1), ("ROLLBACK TO s",), (AGE, 7, 1), (TWO, 1, 2)),
    ((TWO, 1, 2), ("SAVEPOINT s",), (AGE, 3, 1), ("ROLLBACK TO s",), (GET, 1), (AGE, 4, 2)),
    ((TWO, 1, 2), (AGE, 5, 1), (AGE, 90, 2), ("SAVEPOINT s",), (OLDER.replace("10 /", "10 / (age - 90) /"), 1, 1, 2), ("ROLLBACK TO s",)),
    ((GET, 3), (NOTE, 20_000, 3), (GET, 3), (AGE, 40, 3), (NOTE, 1, 3)),
    ((TWO, 1, 2), (GET, 3), *[(LARGE, 6_000_000, key) for key in (1, 2, 3)], *[(NOTE, 1, key) for key in (1, 2, 3)]),
    ((GET, 1), (OLDER, 1, 1, 1), (TWO, 1, 60)),
    ((GET, 2), ("DELETE FROM p WHERE id = ?", 2), (AGE, 1, 2), (GET, 2), ("INSERT INTO p VALUES (2, 'two', 2)",), (AGE, 3, 2), (GET, 2)),
    ((TWO, 1, 2), ("UPDATE p SET email = ? WHERE id = ?", "two", 1)),
    ((GET, 3), ("UPDATE p SET age = ? WHERE id = ? RETURNING next", 8, 3), ("UPDATE p SET id = ? WHERE id = ?", 3, 3)),
    (("SET TRANSACTION READ ONLY",), (GET, 1), (AGE, 6, 1)),
    ((GET, 1), ("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE, READ ONLY",), ("SET TRANSACTION READ WRITE",)),
    (("SET LOCAL application_name = 'local'",), (GET, 1), (AGE, 6, 1)),
    (("SELECT * FROM child WHERE id = ?", 1), ("UPDATE child SET parent = ? WHERE id = ?", 99, 1)),
    (("INSERT INTO child VALUES (2, 98)",), (GET, 1), (AGE, 8, 1)),
    ((GET, 1), ("DECLARE c CURSOR FOR SELECT age FROM p ORDER BY id",), (AGE, 77, 1), ("FETCH 1 FROM c",)),
    ((GET, 1), ("ALTER TABLE p ADD COLUMN IF NOT EXISTS level INT DEFAULT 7",), (GET, 1), (AGE, 9, 1)),
    (("SET LOCAL ROLE clerk",), (GET, 1), (AGE, 10, 1)),
    (("CREATE TEMP TABLE IF NOT EXISTS scratch (n INT) ON COMMIT DELETE ROWS",), (GET, 1), (AGE, 11, 1)),
    (("SELECT count(*) FROM scratch",), ("INSERT INTO scratch VALUES (1)",), (GET, 1)),
)


def outcomes():
    found = []
    with dsdb.connect(autocommit=True) as connection:
        connection.execute(
            "CREATE TABLE p (id INT PRIMARY KEY, email TEXT UNIQUE, age INT CHECK (age >= 0), note TEXT, "
            "next INT GENERATED ALWAYS AS (age + 1) STORED); CREATE INDEX ON p (age); ALTER TABLE p SPLIT AT VALUES (50); "
            "INSERT INTO p SELECT n, n::TEXT, 20 + n FROM unnest(ARRAY[1, 2, 3, 60]) AS ids(n); "
            "CREATE TABLE parent (id INT PRIMARY KEY); INSERT INTO parent VALUES (1); "
            "CREATE TABLE child (id INT PRIMARY KEY, parent INT REFERENCES parent DEFERRABLE INITIALLY DEFERRED); "
            "INSERT INTO child VALUES (1, 1); CREATE ROLE clerk; GRANT SELECT ON p TO clerk"
        )
        for block in BLOCKS:
            # The second time, the plans are cached.
            for sql, *values in (("BEGIN",), *block, ("COMMIT",), ("SHOW application_name",), *ALL) * 2:
                try:
                    cursor = connection.execute(sql, values)
                    found.append((sql, cursor.statusmessage, cursor.description, cursor.description and cursor.fetchall()))
                except dsdb.DatabaseError as error:
                    found.append((sql, error.sqlstate, str(error)))
            for key, age in connection.execute("SELECT id, age FROM p").fetchall():
                assert (key,) in connection.execute("SELECT id FROM p WHERE age = ? FOR UPDATE", [age]).fetchall(), "the index has it"
    return found


def test_direct_runs_have_the_outcomes_of_ordinary_statements(monkeypatch):
    begin, runs = DirectBlockRuns.begin, []
    monkeypatch.setattr(DirectBlockRuns, "begin", lambda *arguments: runs.append(begin(*arguments)) or runs[-1])
    direct = outcomes()
    assert len([run for run in runs if type(run) is BlockRun and run.result is not None]) > 20
    assert {type(run).__name__ for run in runs} >= {"_Read", "_Commit"}
    monkeypatch.setattr(DirectBlockRuns, "begin", lambda *_: None)
    assert direct == outcomes()
    assert {each[1] for each in direct} >= {"23505", "23514", "23503", "22012", "22003", "25006", "25001", "25P02", "42501"}
