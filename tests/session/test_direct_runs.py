"""Direct runs give the results of ordinary attempts, need no task, and keep every promise when they are disturbed."""

import sys
from contextlib import asynccontextmanager

import pytest
import trio
import trio.testing
from test_sessions import Client

import dsdb
from dsdb.driver.adapt import dump_parameters
from dsdb.env import Address, TcpStream
from dsdb.env.pending import Pending
from dsdb.env.poller import install_poller
from dsdb.kv.requests import CommitRequest, ReadRequest
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from dsdb.protocol.frames import SQL_MAGIC
from dsdb.protocol.messages import Cancel, ErrorMessage, Execute, Hello, Ping
from dsdb.rpc import ReplyLost
from dsdb.sql.execute.direct_runs import DirectRuns
from dsdb.storage.timestamp import from_milliseconds

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the poller needs epoll")

READ, INSERT = "SELECT v FROM t WHERE id = $1", "INSERT INTO t VALUES ($1, $2)"


class Scene:
    """A node with a table, and a client whose READ and INSERT have cached plans."""

    def __init__(self, node, client):
        self.node, self.parts, self.client, self.stream = node, node.parts, client, 0

    def message(self, sql, *values, **options):
        self.stream += 1
        types, dumped = dump_parameters(values)
        return Execute(stream=self.stream, sql=sql, types=types, values=dumped, **options)

    async def hear(self):
        """Return the rows of the next answer, its tag if it has none, or its SQLSTATE."""
        answer = await self.client.hear()
        return answer.sqlstate if isinstance(answer, ErrorMessage) else answer.rows or answer.tag

    async def ask(self, sql, *values, **options):
        await self.client.say(self.message(sql, *values, **options))
        return await self.hear()

    async def hold(self, message, kind=ReadRequest | CommitRequest):
        """Have the poller begin a statement, and hold its reply back.  Return a function that delivers the reply, or an error."""
        store, held, gate = self.parts.store, Pending(), Pending()

        def start(request):
            if trio.lowlevel.in_trio_task() or not isinstance(request, kind):
                return type(store).try_start(store, request)
            del store.try_start
            started = store.try_start(request)
            if isinstance(started, Pending):
                started.when_settled(lambda _: held.settle(started.result()))
            else:
                held.settle(started)
            return gate

        await self.wait_asleep()
        store.try_start = start
        await self.client.say(message)
        reply = await held.wait()
        return lambda error=None: gate.settle(reply) if error is None else gate.reject(error)

    async def wait_asleep(self):
        """Wait until the session's task reads.  After a slow statement a watcher does, until the next message."""
        await self.client.say(Ping())
        await self.client.hear()
        await trio.testing.wait_all_tasks_blocked()

    async def wait_idle(self):
        while self.parts.sessions.statistics().running or self.parts.leases._users:  # noqa: ASYNC110 (no event to wait for)
            await trio.sleep(0.001)


@asynccontextmanager
async def opened():
    install_poller()
    node = Node(NodeConfig(store=None, listen=Address("127.0.0.1", 0), http=None))
    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            node.parts.sessions.slots.note_lag = lambda _: None  # a busy machine is no overload
            async with await trio.open_tcp_stream(*node.address) as stream:
                scene = Scene(node, Client(stream))
                await stream.send_all(SQL_MAGIC)
                await scene.client.say(Hello(user="root", database="defaultdb"))
                await scene.client.hear()
                await scene.ask("CREATE TABLE t (id INT PRIMARY KEY, v TEXT)")
                assert await scene.ask(INSERT, 1, "one") == "INSERT 0 1"
                assert await scene.ask(READ, 1) == [("one",)]
                yield scene
                await scene.wait_idle()
            node.stop()


def in_scene(test):
    def run():
        async def main():
            async with opened() as scene:
                await test(scene)

        trio.run(main)

    run.__name__ = test.__name__
    return run


class SessionSteps(trio.abc.Instrument):
    count = 0

    def before_task_step(self, task):
        self.count += task.name.endswith("_serve_session")


@in_scene
async def test_reads_and_inserts_do_not_wake_the_task_of_their_session(scene):
    steps, statements = SessionSteps(), scene.parts.sessions.statistics().statements
    await scene.wait_asleep()
    trio.lowlevel.add_instrument(steps)
    for number in range(2, 52):
        assert await scene.ask(READ, number) == "SELECT 0"
        assert await scene.ask(INSERT, number, f"row {number}") == "INSERT 0 1"
        assert await scene.ask(READ, number) == [(f"row {number}",)]
    assert steps.count < 50, "only a renewal of a lease, or a pause of the machine, needs the task"
    assert scene.parts.sessions.statistics().statements == statements + 150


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
async def test_a_fenced_table_is_not_used(scene):
    leases = scene.parts.leases
    await leases.fence(leases.newest.tables(leases.newest.database("defaultdb").database_id), b"another transaction")
    for _ in range(2):
        await scene.client.say(scene.message(INSERT, 2, "two", timeout_ms=100))
        assert await scene.hear() == "57014"
        await scene.wait_asleep()
    await leases.lift_fences(b"another transaction")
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


PERSON = "INSERT INTO p (id, email, age) VALUES (?, ?, ?)"
BY_KEY = "SELECT * FROM p WHERE id = ?"
SCRIPT = (
    (
        "CREATE TABLE p (id INT PRIMARY KEY, email VARCHAR(20) NOT NULL UNIQUE, age INT CHECK (age >= 0), "
        "town TEXT DEFAULT 'Oslo', next INT GENERATED ALWAYS AS (age + 1) STORED, note TEXT)",
    ),
    ("CREATE INDEX ON p (age) WHERE age > 30",),
    *((PERSON, number, f"{number}@x", 20 * number) for number in range(1, 4)),
    *((PERSON, *wrong) for wrong in ((1, "new", 1), (9, "1@x", 1), (9, "new", -1), (9, "x" * 21, 1), (2**31 - 1, "max", 2**31 - 1))),
    *[(PERSON, 9, None, 1)] * 2,
    *(("INSERT INTO p VALUES (?, ?, NULL, DEFAULT, DEFAULT, repeat('x', ?))", n, str(n), n) for n in (10, 11, 20_000, 200_000)),
    *((BY_KEY, key) for key in (1, 2, 9, 10, 11, None, None, 2**40, 2**40, 20_000, 200_000)),
    *[("SELECT town, id FROM p WHERE id IN (?, ?)", 1, other) for other in (1, 1, 2)],
    ("SELECT id FROM p WHERE age = 40",),
    ("SELECT id FROM p WHERE email = '3@x'",),
    ("SET default_transaction_read_only = on",),
    *[(PERSON, 9, "read only", 1), (BY_KEY, 1)] * 2,
    ("RESET default_transaction_read_only",),
    *(("BEGIN",), (PERSON, 9, "rolled back", 1), (BY_KEY, 9), ("ROLLBACK",), (BY_KEY, 9)),
    ("ALTER TABLE p ADD COLUMN level INT DEFAULT 7",),
    *((BY_KEY, 1), (BY_KEY, 2), (PERSON, 12, "12", 1), (PERSON, 13, "13", 1), (BY_KEY, 13)),
    ("CREATE ROLE clerk; GRANT SELECT, INSERT ON p TO clerk; SET ROLE clerk",),
    *((BY_KEY, 1), (BY_KEY, 2), (PERSON, 14, "14", 1), (PERSON, 15, "15", 1)),
    ("RESET ROLE; ALTER TABLE p ENABLE ROW LEVEL SECURITY; CREATE POLICY young ON p USING (age < 30); SET ROLE clerk",),
    *((BY_KEY, 1), (BY_KEY, 2), (PERSON, 16, "16", 1), (PERSON, 17, "17", 50), (PERSON, 18, "18", 1)),
    ("RESET ROLE; REVOKE ALL ON p FROM clerk; SET ROLE clerk",),
    *((BY_KEY, 1), (PERSON, 19, "19", 1), ("RESET ROLE",), (BY_KEY, 1)),
    ("CREATE TABLE child (id INT PRIMARY KEY, parent INT REFERENCES p); CREATE TABLE counted (id SERIAL PRIMARY KEY, n INT)",),
    *(("INSERT INTO child VALUES (?, ?)", number, number) for number in (1, 2, 99)),
    *[("INSERT INTO counted VALUES (DEFAULT, ?)", 1), ("INSERT INTO counted (n) VALUES (?) RETURNING id", 2)] * 2,
    ("SELECT id FROM p ORDER BY id",),
    ("CREATE TEMP TABLE p (id INT PRIMARY KEY, email TEXT, age INT)",),
    *((PERSON, 1, "temporary", 1), (PERSON, 2, "temporary", 1), (PERSON, 2, "duplicate", 1), (BY_KEY, 1), (BY_KEY, 3)),
)


def outcomes():
    found = []
    with dsdb.connect(autocommit=True) as connection:
        for sql, *values in SCRIPT:
            try:
                cursor = connection.execute(sql, values)
                found.append((sql, cursor.statusmessage, cursor.description, cursor.description and cursor.fetchall()))
            except dsdb.DatabaseError as error:
                found.append((sql, error.sqlstate, str(error)))
    return found


def test_direct_runs_have_the_outcomes_of_ordinary_attempts(monkeypatch):
    begin, runs = DirectRuns.begin, []
    monkeypatch.setattr(DirectRuns, "begin", lambda *arguments: runs.append(begin(*arguments)) or runs[-1])
    direct = outcomes()
    assert len([run for run in runs if run is not None]) > 20
    monkeypatch.setattr(DirectRuns, "begin", lambda *_: None)
    assert direct == outcomes()
    assert {each[1] for each in direct} >= {"23505", "23514", "23502", "23503", "22001", "22003", "25006", "42501"}
