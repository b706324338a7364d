"""Statements run without turns of trio's scheduler, and keep every promise when they are disturbed."""

import sys

import psycopg
import pytest
import trio
import trio.testing

import dsdb
from dsdb.env import TcpStream
from dsdb.protocol.messages import Cancel
from dsdb.rpc import ReplyLost
from dsdb.storage.timestamp import from_milliseconds
from tests.session.direct_scene import INSERT, READ, SessionSteps, in_scene

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the poller needs epoll")


@in_scene
async def test_statements_of_any_shape_and_protocol_need_no_turn_of_the_scheduler(scene):
    join = "SELECT b.v FROM t a JOIN t b ON b.id = a.id - a.id + 1 WHERE a.id = ? LIMIT 21"
    url = f"root@{scene.node.address}/defaultdb"

    def work(connect, mark, first):
        with connect() as connection:
            for number in range(first, first + 40):
                connection.execute(f"INSERT INTO t VALUES ({mark}, 'new')", [number])
                assert connection.execute(join.replace("?", mark), [number]).fetchall() == [("one",)]
                connection.commit()

    for client in ((lambda: dsdb.connect(f"dsdb://{url}"), "?", 100), (lambda: psycopg.connect(f"postgresql://{url}"), "%s", 200)):
        steps = SessionSteps()
        trio.lowlevel.add_instrument(steps)
        await trio.to_thread.run_sync(work, *client)
        assert steps.count < 40, "only a renewal of a lease, or a pause of the machine, needs trio"
    assert await scene.ask("SELECT count(*) FROM t") == [(81,)]


@in_scene
async def test_an_interrupted_commit_is_answered_with_its_outcome(scene):
    deliver = await scene.hold(scene.message(INSERT, 2, "cancelled"))
    await scene.client.say(Cancel(stream=scene.stream))
    await trio.sleep(0.05)
    deliver()
    assert await scene.hear() == "INSERT 0 1"

    deliver = await scene.hold(scene.message(INSERT, 3, "late", timeout_ms=100))
    (session,) = scene.parts.sessions._sessions
    while not session.scope.cancel_called:  # noqa: ASYNC110 (no event to wait for)
        await trio.sleep(0.01)
    await trio.testing.wait_all_tasks_blocked()
    deliver()
    assert await scene.hear() == "INSERT 0 1"
    assert await scene.ask("SELECT count(*) FROM t") == [(3,)]


@in_scene
async def test_a_waiting_read_can_be_cancelled_and_has_a_time_limit(scene):
    deliver = await scene.hold(scene.message(READ, 1))
    await scene.client.say(Cancel(stream=scene.stream))
    assert await scene.hear() == "57014"
    deliver()
    await scene.hold(scene.message(READ, 1, timeout_ms=150))
    assert await scene.hear() == "57014"
    assert await scene.ask(READ, 1) == [("one",)]


@in_scene
async def test_a_commit_whose_reply_is_lost_takes_effect_once(scene):
    deliver = await scene.hold(scene.message(INSERT, 2, "two"))
    deliver(ReplyLost("the connection broke"))
    assert await scene.hear() == "INSERT 0 1"
    assert await scene.ask(INSERT, 2, "again") == "23505"
    assert await scene.ask(READ, 2) == [("two",)]


@in_scene
async def test_statements_that_arrive_meanwhile_keep_their_order(scene):
    deliver = await scene.hold(scene.message(INSERT, 2, "two"))
    await scene.client.say(scene.message(READ, 2))
    await trio.sleep(0.02)
    deliver()
    assert [await scene.hear(), await scene.hear()] == ["INSERT 0 1", [("two",)]]


@in_scene
async def test_a_pipeline_goes_on_only_after_a_success(scene):
    assert await scene.ask(INSERT, 1, "duplicate") == "23505"
    await scene.client.say(scene.message(INSERT, 2, "two", chained=True))
    assert await scene.hear() == "0A000"
    assert await scene.ask(INSERT, 3, "three") == "INSERT 0 1"
    await scene.client.say(scene.message(INSERT, 4, "four", chained=True))
    assert await scene.hear() == "INSERT 0 1"


@in_scene
async def test_a_cancellation_too_late_for_a_commit_stops_the_rest_of_its_pipeline(scene):
    deliver = await scene.hold(scene.message(INSERT, 2, "two"))
    (session,) = scene.parts.sessions._sessions
    session.cancel_by_request(is_ended=False)
    await scene.client.say(scene.message(INSERT, 3, "three", chained=True))
    await trio.testing.wait_all_tasks_blocked()
    deliver()
    assert [await scene.hear(), await scene.hear()] == ["INSERT 0 1", "57014"]


@in_scene
async def test_a_message_with_many_runs_is_not_taken_for_one(scene):
    insert = "INSERT INTO u VALUES (gen_random_uuid())"
    await scene.ask("CREATE TABLE u (id UUID PRIMARY KEY)")
    await scene.ask(insert)
    await scene.wait_asleep()
    await scene.client.say(scene.message(insert, runs=3))
    while (await scene.client.hear()).more:
        pass
    assert await scene.ask("SELECT count(*) FROM u") == [(4,)]


@in_scene
async def test_a_stopping_node_answers_the_commit_and_then_ends_the_session(scene):
    deliver = await scene.hold(scene.message(INSERT, 2, "two"))
    (session,) = scene.parts.sessions._sessions
    session.shut_down(at_once=False)
    deliver()
    assert [await scene.hear(), await scene.hear()] == ["INSERT 0 1", "57P01"]


@in_scene
async def test_a_client_that_leaves_during_a_commit_holds_nothing(scene):
    deliver = await scene.hold(scene.message(INSERT, 2, "two"))
    await scene.client.stream.aclose()
    await trio.sleep(0.02)
    assert scene.parts.leases._users
    deliver()


@in_scene
async def test_an_answer_that_does_not_fit_into_the_socket_is_sent_whole(scene):
    with pytest.MonkeyPatch.context() as patch:
        send = TcpStream.send_nowait
        patch.setattr(TcpStream, "send_nowait", lambda stream, data: send(stream, data[:3]))
        assert await scene.ask(READ, 1) == [("one",)]
        assert await scene.ask(INSERT, 2, "two") == "INSERT 0 1"
        assert await scene.ask(READ, 2) == [("two",)]


@in_scene
async def test_an_expired_lease_of_the_catalogue_is_renewed_first(scene):
    leases = scene.parts.leases
    for sql, values, expected in ((READ, (1,), [("one",)]), (INSERT, (2, "two"), "INSERT 0 1")):
        leases._current.lease_expiration = from_milliseconds(1)
        assert await scene.ask(sql, *values) == expected
        assert leases._current.lease_expiration > from_milliseconds(1)


@in_scene
async def test_a_barred_table_is_not_used(scene):
    leases = scene.parts.leases
    await leases.raise_barriers(leases.newest.tables(leases.newest.database("defaultdb").database_id), b"another transaction")
    for _ in range(2):
        await scene.client.say(scene.message(INSERT, 2, "two", timeout_ms=100))
        assert await scene.hear() == "57014"
        await scene.wait_asleep()
    await leases.lift_barriers(b"another transaction")
    assert await scene.ask(READ, 2) == "SELECT 0"


@in_scene
async def test_every_use_of_an_audited_table_is_recorded(scene):
    await scene.ask("SET CLUSTER SETTING audit_bytes = '1MiB'")
    assert await scene.ask("ALTER TABLE t SET (audit = 'read, write')") == "ALTER TABLE"
    while not scene.parts.audit.is_on:  # noqa: ASYNC110 (no event to wait for)
        await trio.sleep(0.01)
    for number in (2, 3, 4):
        await scene.ask(INSERT, number, "audited")
        await scene.ask(READ, number)
    assert [event.kind for event in scene.parts.audit.recent() if event.what in (READ, INSERT)] == ["write", "read"] * 3
