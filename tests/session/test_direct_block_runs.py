"""Transactions run without turns of trio's scheduler, and keep every promise when they are disturbed."""

import sys

import pytest
import trio
import trio.testing

from dsdb.kv.intent_requests import PrewriteRequest, StageRequest
from dsdb.kv.requests import NodeCommitRequest
from dsdb.protocol.messages import Cancel
from dsdb.rpc import ReplyLost
from dsdb.sql.ports.transaction_status import Begin, TransactionStatus
from dsdb.sql.session.state.session_state import SessionState
from dsdb.storage.timestamp import from_milliseconds
from tests.session.direct_scene import INSERT, READ, SessionSteps, in_scene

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
async def test_transfers_need_no_turn_of_the_scheduler(scene):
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
    deliver = await scene.hold(scene.message("COMMIT"), NodeCommitRequest)
    await scene.client.say(Cancel(stream=scene.stream))
    await trio.sleep(0.05)
    deliver()
    assert await scene.hear() == "COMMIT"
    assert await scene.ask(BOTH, 1, 100) == [("new",)] * 2


@in_scene
async def test_a_commit_whose_reply_is_lost_goes_on_as_the_same_attempt(scene):
    await split(scene)
    for kind in (NodeCommitRequest, StageRequest, PrewriteRequest):
        with pytest.MonkeyPatch.context() as patch:
            if kind is not NodeCommitRequest:
                patch.setattr("dsdb.txn.commit.delegated.NODE_COMMIT_ITEMS_MAX", 0)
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
async def test_a_change_of_its_table_fails_the_commit_and_a_barrier_holds_it_back(scene):
    await split(scene)
    await write_both(scene, "new")
    await elsewhere(scene, "ALTER TABLE t ADD CHECK (v <> 'new')")
    assert await scene.ask("COMMIT") == "40001"

    leases = scene.parts.leases
    await leases.raise_barriers(leases.newest.tables(leases.newest.database("defaultdb").database_id), b"another transaction")
    for _ in range(2):
        assert await scene.ask(READ, 1, begin=Begin.IMPLICIT, timeout_ms=100) == "57014"
        await scene.ask("ROLLBACK")
    await leases.lift_barriers(b"another transaction")
    assert await scene.ask(BOTH, 1, 100) == [("old",)] * 2


@in_scene
async def test_a_client_that_leaves_during_a_commit_holds_nothing(scene):
    await split(scene)
    await write_both(scene, "new")
    deliver = await scene.hold(scene.message("COMMIT"), NodeCommitRequest)
    await scene.client.stream.aclose()
    await trio.sleep(0.02)
    assert scene.parts.leases._users
    deliver()
    await scene.wait_idle()
    assert await elsewhere(scene, "SELECT v FROM t WHERE id IN (1, 100)") == [("new",)] * 2
