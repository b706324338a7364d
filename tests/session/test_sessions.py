"""Sessions over in-memory streams and real sockets, under trio."""

import logging
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import pytest
import trio
import trio.testing
from scripted import NoRoles, ScriptedExecutor

from dsdb.protocol.frames import SQL_MAGIC
from dsdb.protocol.messages import (
    Batch,
    Bye,
    Cancel,
    Column,
    Complete,
    Credit,
    ErrorMessage,
    Execute,
    Notice,
    Ping,
    Pong,
    Rows,
    Schema,
    TableEnd,
    TableInput,
    Welcome,
    encode_message,
)
from dsdb.session import SessionLimits, SessionServer
from dsdb.session.accept import serve_client
from dsdb.session.link import Link
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types.sql_type import TEXT, TypeName
from tests.session.native_client import HELLO, Client

INT = bytes([TypeName.INT])
PATIENCE_S = 60.0
"""A limit far above the duration of any test, even on a busy machine."""


class Gateway:
    """A session server, and ways to connect to it."""

    def __init__(self, nursery: trio.Nursery, limits: SessionLimits) -> None:
        self.executor = ScriptedExecutor()
        self.server = SessionServer(self.executor, node_id=7, roles=NoRoles(), limits=limits)
        self._nursery = nursery
        self.clients: list[Client] = []

    def connect(self) -> Client:
        near, far = trio.testing.memory_stream_pair()
        self._nursery.start_soon(serve_client, self.server, far)
        self.clients.append(Client(near))
        return self.clients[-1]

    async def wait_for_sessions(self, count: int) -> None:
        while self.server.statistics().sessions > count:  # noqa: ASYNC110
            await trio.sleep(0.01)

    async def connect_tcp(self) -> Client:
        listeners = await self._nursery.start(partial(trio.serve_tcp, partial(serve_client, self.server), 0, host="127.0.0.1"))
        self.clients.append(Client(await trio.open_tcp_stream(*listeners[0].socket.getsockname()[:2])))
        return self.clients[-1]


def run_with(test: Callable[[Gateway], Awaitable[None]], *, clock: trio.abc.Clock | None = None, **limits: Any) -> None:
    async def main() -> None:
        with trio.fail_after(PATIENCE_S):
            async with trio.open_nursery() as nursery:
                gateway = Gateway(nursery, SessionLimits(**limits))
                await nursery.start(gateway.server.run)
                await test(gateway)
                for client in gateway.clients:
                    await trio.aclose_forcefully(client.stream)
                nursery.cancel_scope.cancel()

    trio.run(main, clock=clock)


def test_the_statements_of_the_busiest_session_are_counted() -> None:
    async def test(gateway: Gateway) -> None:
        one, other, streams = gateway.connect(), gateway.connect(), iter(range(1, 9))
        await one.open()
        await other.open()
        for clients, totals in (([one, other, one], (3, 2)), ([other], (4, 3)), ([], (4, 3))):
            for client in clients:
                await client.say(Execute(stream=next(streams), sql="point $1", types=b"\x03", values=[5]))
                await client.hear()
            await trio.testing.wait_all_tasks_blocked()
            assert gateway.server.count_statements() == totals

    run_with(test)


def test_a_statement_counts_from_its_start_and_for_each_run() -> None:
    async def test(gateway: Gateway) -> None:
        session, totals = await gateway.server.open(user="u", database="d", settings={}), []
        # The console's own queries have no runs.
        for runs in (1, 0, 3):
            session.begin_statement(1, "point $1")
            totals.append(gateway.server.statistics().statements)
            session.runs = runs
            session.end_statement()
            totals.append(gateway.server.statistics().statements)
        assert totals == [1, 1, 2, 2, 3, 5]

    run_with(test)


def test_a_session_may_begin_a_statement_while_another_thread_takes_statistics() -> None:
    async def test(gateway: Gateway) -> None:
        session = await gateway.server.open(user="u", database="d", settings={})

        class SwitchingThreads:
            """A session that lets the event loop run while the thread looks at it."""

            @property
            def running_id(self) -> int:
                trio.from_thread.run_sync(session.begin_statement, 1, "point $1")
                return 1

        gateway.server.running.sessions[switching := SwitchingThreads()] = None
        assert (await trio.to_thread.run_sync(gateway.server.statistics)).running == 1
        del gateway.server.running.sessions[switching]

    run_with(test, sweep_seconds=PATIENCE_S)


def test_a_session_from_hello_to_bye() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        welcome = await client.open()
        assert (welcome.node_id, welcome.sessions) == (7, 1)
        await client.say(Execute(stream=1, sql="point $1", types=b"\x03", values=[5]), Ping(token=4))
        rows = await client.hear()
        assert isinstance(rows, Rows)
        assert (rows.stream, rows.rows, rows.tag, rows.row_count, rows.more) == (1, [(5,)], "SELECT 1", 1, False)
        assert await client.hear() == Pong(token=4)
        await client.say(Bye())
        assert await client.hear() is None
        assert gateway.server.statistics().sessions == 0

    run_with(test)


@pytest.mark.parametrize(
    ("first", "sentence"),
    [
        (b"GET / HTTP/1.1\r\n", "does not speak dsdb"),
        (b"DSDBSQL\x09", "version 9"),
        (SQL_MAGIC + b"\xff\xff\xff\xff", "frame of 4294967295 bytes"),
        (SQL_MAGIC + b"\x03\x00\x00\x00abc", "not a message"),
        (SQL_MAGIC + encode_message(Ping()), "Ping is not allowed"),
    ],
)
def test_a_wrong_greeting_is_answered_with_an_error_and_closed(first: bytes, sentence: str) -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.stream.send_all(first)
        error = await client.hear()
        assert (error.stream, error.sqlstate) == (0, "08P01")
        assert sentence in error.message
        await client.stream.aclose()

    run_with(test)


def test_invalid_bytes_end_the_session_and_its_statement() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        await client.say(Execute(stream=1, sql="sleep 60"))
        while not gateway.server.statistics().running:  # noqa: ASYNC110
            await trio.sleep(0.001)
        await client.stream.send_all(b"\x01\x00\x00\x00\xc1")
        error = await client.hear()
        assert (error.stream, error.sqlstate) == (0, "08P01")
        assert gateway.executor.cancelled == ["sleep 60"]

    run_with(test, linger_seconds=0.1)


def test_the_magic_bytes_may_come_in_pieces() -> None:
    async def test(gateway: Gateway) -> None:
        near, far = trio.testing.memory_stream_pair()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(serve_client, gateway.server, far, SQL_MAGIC[:3])
            client = Client(near)
            await near.send_all(SQL_MAGIC[3:5])
            await trio.testing.wait_all_tasks_blocked()
            await near.send_all(SQL_MAGIC[5:])
            await client.say(HELLO)
            assert isinstance(await client.hear(), Welcome)
            await near.aclose()

    run_with(test)


def test_a_client_that_sends_no_greeting_is_disconnected() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        assert (await client.hear()).message == "the log-in did not finish within 0.05 seconds"
        assert await client.hear() is None

    run_with(test, handshake_seconds=0.05)


def test_a_cancellation_overtakes_waiting_statements_and_the_session_continues() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        await client.say(Execute(stream=1, sql="sleep 60"), Execute(stream=2, sql="point $1", types=b"\x03", values=[1]))
        await trio.testing.wait_all_tasks_blocked()
        await client.say(Cancel(stream=1))
        error = await client.hear()
        assert (error.stream, error.sqlstate) == (1, "57014")
        assert (await client.hear()).stream == 2
        assert gateway.executor.cancelled == ["sleep 60"]

    run_with(test)


def test_a_write_cancelled_before_its_commit_has_no_effect() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        # Commits of earlier statements do not count, not even of one with the same text.
        await client.say(Execute(stream=1, sql="update 0; update 60"), Execute(stream=2, sql="update 60", timeout_ms=50))
        await trio.testing.wait_all_tasks_blocked()
        await client.say(Cancel(stream=1))
        assert (await client.hear()).message == "slept"
        assert (await client.hear()).more
        assert [(await client.hear()).sqlstate for _ in range(2)] == ["57014", "57014"]

    run_with(test)


def test_a_statement_cancelled_after_its_commit_says_so() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        await client.say(Execute(stream=1, sql="create 60"), Execute(stream=2, sql="sleep 60"))
        await trio.testing.wait_all_tasks_blocked()
        await client.say(Cancel(stream=1), Cancel(stream=2))
        assert [(await client.hear()).sqlstate for _ in range(2)] == ["40003", "57014"]
        await client.say(Execute(stream=3, sql="returning 900000", credit_bytes=1))
        assert isinstance(await client.hear(), Schema)
        assert isinstance(await client.hear(), Batch)
        await client.say(Cancel(stream=3))
        error = await client.hear()
        assert (error.sqlstate, error.message) == ("40003", "canceling statement due to user request, after it had committed")

    run_with(test)


def test_a_cancellation_read_together_with_its_statement_is_not_lost() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        await client.say(Execute(stream=1, sql="sleep 60"), Execute(stream=2, sql="sleep 60"), Cancel(stream=2), Cancel(stream=1))
        assert [(await client.hear()).sqlstate for _ in range(2)] == ["57014", "57014"]

    run_with(test)


def test_a_cancellation_after_the_end_does_nothing() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        await client.say(Execute(stream=1, sql="point $1", types=b"\x03", values=[1]))
        assert isinstance(await client.hear(), Rows)
        await client.say(Cancel(stream=1), Execute(stream=2, sql="point $1", types=b"\x03", values=[1]))
        assert isinstance(await client.hear(), Rows)

    run_with(test)


def test_a_statement_is_cancelled_by_its_timeout() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        await client.say(Execute(stream=1, sql="sleep 60", timeout_ms=50), Execute(stream=2, sql="set statement_timeout 60"))
        error = await client.hear()
        assert (error.stream, error.sqlstate) == (1, "57014")
        assert (await client.hear()).tag == "SET"
        await client.say(Execute(stream=3, sql="sleep 60"))
        assert (await client.hear()).sqlstate == "57014"

    run_with(test)


def test_answers_contain_the_transaction_status() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        await client.say(*[Execute(stream=at, sql=sql) for at, sql in enumerate(("rows 1", "begin", "rows 1", "fail 22012", "rows 1"), 1)])
        found = [(await client.hear()).transaction for _ in range(5)]
        assert found == [0, 1, 1, 2, 2]

    run_with(test)


def test_a_cancelled_statement_fails_its_transaction() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        await client.say(Execute(stream=1, sql="begin"), Execute(stream=2, sql="sleep 60", timeout_ms=50))
        assert (await client.hear()).transaction == 1
        error = await client.hear()
        assert (error.sqlstate, error.transaction) == ("57014", 2)

    run_with(test)


def test_an_idle_transaction_ends_the_session_after_its_timeout() -> None:
    async def test(gateway: Gateway) -> None:
        client, patient = gateway.connect(), gateway.connect()
        for each in (client, patient):
            await each.open()
        await client.say(Execute(stream=1, sql="set idle_in_transaction_session_timeout 60"), Execute(stream=2, sql="rows 1"))
        assert [(await client.hear()).transaction for _ in range(2)] == [0, 0]
        await trio.sleep(0.15)
        await patient.say(Execute(stream=1, sql="begin"))
        await patient.hear()
        await client.say(Execute(stream=3, sql="begin"), Execute(stream=4, sql="sleep 0.15"))
        assert (await client.hear()).transaction == 1
        assert isinstance(await client.hear(), Notice)
        assert (await client.hear()).transaction == 1
        last = await client.hear()
        assert (last.stream, last.sqlstate) == (0, "25P03")
        await gateway.wait_for_sessions(1)
        assert gateway.executor.ended == [True]

    run_with(test)


def test_ending_a_session_rolls_its_transaction_back() -> None:
    async def test(gateway: Gateway) -> None:
        for goodbye in (True, False):
            client = gateway.connect()
            await client.open()
            await client.say(Execute(stream=1, sql="begin"))
            await client.hear()
            if goodbye:
                await client.say(Bye())
            else:
                await client.stream.aclose()
            await gateway.wait_for_sessions(0)
        assert gateway.executor.ended == [True, True]

    run_with(test)


def test_a_stream_stays_within_its_credit() -> None:
    async def test(gateway: Gateway) -> None:
        client = await gateway.connect_tcp()
        await client.open()
        await client.say(Execute(stream=1, sql="batches 30 10000", credit_bytes=200_000))
        assert isinstance(await client.hear(), Schema)
        await trio.sleep(0.2)
        assert gateway.executor.batches_given < 8
        rows = 0
        while isinstance(message := await client.hear(), Batch):
            rows += 10_000
            await client.say(Credit(stream=1, credit_bytes=len(message.arrow)))
        assert isinstance(message, Complete)
        assert (rows, message.row_count, message.tag) == (300_000, 300_000, "SELECT 300000")
        assert gateway.executor.streams_closed == 1

    run_with(test)


@pytest.mark.parametrize("awaited", ["credit", "table"])
def test_a_statement_gets_what_it_awaits_from_its_client_without_a_sweep(awaited: str, monkeypatch: pytest.MonkeyPatch) -> None:
    # As the poller reports when the statement begins to wait.
    monkeypatch.setattr(Link, "is_silent", property(lambda _: lambda: True, lambda *_: None), raising=False)
    tables = (TableInput(columns=(Column("a", TEXT),), number=0, name="t"),) if awaited == "table" else ()

    async def test(gateway: Gateway) -> None:
        client = await gateway.connect_tcp()
        await client.open()
        await client.say(Execute(stream=1, sql="batches 3 10000", credit_bytes=1 << 20 if tables else 1, tables=tables))
        await trio.sleep(0.05)
        await client.say(TableEnd(stream=1, table=0, rows=0) if tables else Credit(stream=1, credit_bytes=1 << 20))
        while isinstance(message := await client.hear(), Schema | Batch):
            pass
        assert isinstance(message, Complete)

    run_with(test, watch_seconds=2 * PATIENCE_S)


def test_a_client_that_stops_reading_does_not_block_others() -> None:
    async def test(gateway: Gateway) -> None:
        stuck, other = await gateway.connect_tcp(), gateway.connect()
        await stuck.open()
        await other.open()
        await stuck.say(Execute(stream=1, sql="batches 100000 10000", credit_bytes=1 << 40))
        await other.say(Execute(stream=1, sql="point $1", types=b"\x03", values=[1]))
        assert isinstance(await other.hear(), Rows)
        # The stuck client is disconnected after send_seconds.
        await gateway.wait_for_sessions(1)
        assert gateway.executor.batches_given < 1000
        assert gateway.executor.streams_closed == 1

    run_with(test, send_seconds=0.3)


@pytest.mark.parametrize("is_shutdown", [False, True])
def test_a_session_can_be_ended_while_its_client_takes_no_bytes(is_shutdown: bool) -> None:
    async def test(gateway: Gateway) -> None:
        stuck = await gateway.connect_tcp()
        await stuck.open()
        await stuck.say(Execute(stream=1, sql="begin"), Execute(stream=2, sql="batches 100000 10000", credit_bytes=1 << 40))
        given = 0
        while not given or given != gateway.executor.batches_given:
            given = gateway.executor.batches_given
            await trio.sleep(0.2)
        if is_shutdown:
            await gateway.server.drain(grace_seconds=0)
        else:
            (session,) = gateway.server.describe(0)
            assert gateway.server.cancel(session.session_id, is_ended=True)
        await gateway.wait_for_sessions(0)
        assert gateway.executor.ended == [True]

    run_with(test, send_seconds=3600, linger_seconds=0.05)


def test_a_closed_connection_cancels_its_statement() -> None:
    async def test(gateway: Gateway) -> None:
        client = await gateway.connect_tcp()
        await client.open()
        await client.say(Execute(stream=1, sql="sleep 60"))
        await client.stream.aclose()
        await gateway.wait_for_sessions(0)
        assert gateway.executor.cancelled == ["sleep 60"]

    run_with(test)


def test_a_session_survives_cancellation_checks_while_it_rolls_back(monkeypatch: pytest.MonkeyPatch) -> None:
    """The statement still counts as running then, and the task that checks running statements must not fail on its session."""

    async def test(gateway: Gateway) -> None:
        end = gateway.executor.end

        async def end_slowly(session: SessionState) -> None:
            await trio.sleep(0.3)
            await end(session)

        monkeypatch.setattr(gateway.executor, "end", end_slowly)
        client = await gateway.connect_tcp()
        await client.open()
        await client.say(Execute(stream=1, sql="begin"), Execute(stream=2, sql="batches 100000 10000", credit_bytes=1 << 40))
        await gateway.wait_for_sessions(0)
        assert gateway.executor.ended == [True]

    run_with(test, send_seconds=0.1)


def test_a_stream_can_be_cancelled() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        await client.say(Execute(stream=1, sql="batches 1000 10000", credit_bytes=100_000))
        assert isinstance(await client.hear(), Schema)
        await client.say(Cancel(stream=1))
        while isinstance(message := await client.hear(), Batch):
            pass
        assert (message.stream, message.sqlstate) == (1, "57014")
        assert gateway.executor.streams_closed == 1
        await client.say(Ping(token=1))
        assert await client.hear() == Pong(token=1)

    run_with(test)


def test_errors_are_reported_and_internal_details_are_hidden(caplog: pytest.LogCaptureFixture) -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        await client.say(Execute(stream=1, sql="fail 23505"), Execute(stream=2, sql="bug"))
        assert await client.hear() == ErrorMessage(
            stream=1, sqlstate="23505", message="it failed", detail="detail", hint="hint", position=3
        )
        error = await client.hear()
        assert (error.sqlstate, error.message) == ("XX000", "internal error")
        assert "secret" not in str(error)

    with caplog.at_level(logging.ERROR):
        run_with(test)
    assert "secret detail" in caplog.text


def test_an_error_that_is_its_own_cause_is_reported() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        await client.say(Execute(stream=1, sql="circle"))
        assert (await client.hear()).sqlstate == "22012"

    run_with(test)


def test_several_statements_return_several_results() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        await client.say(Execute(stream=1, sql="rows 1; sleep 0; batches 2 1000; rows 2; nonsense; rows 3", inline_rows_max=100))
        heard = []
        while not isinstance(message := await client.hear(), ErrorMessage):
            heard.append(message)
        assert [type(message) for message in heard] == [Rows, Notice, Rows, Schema, Batch, Batch, Complete, Rows]
        assert all(message.more for message in heard if isinstance(message, Rows | Complete))
        await client.say(Execute(stream=2, sql=" ; "), Execute(stream=3, sql="rows 1; rows 1", types=b"\x03", values=[1]))
        empty = await client.hear()
        assert (empty.tag, empty.rows) == ("", [])
        assert (await client.hear()).sqlstate == "0A000"

    run_with(test)


def test_small_results_are_sent_inline_and_large_ones_as_batches() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        await client.say(Execute(stream=1, sql="batches 2 3"), Execute(stream=2, sql="rows 300"), Execute(stream=3, sql="batches 0 0"))
        small = await client.hear()
        assert (small.rows, small.tag, small.row_count) == ([(n,) for n in range(6)], "SELECT 6", 6)
        assert [type(await client.hear()) for _ in range(3)] == [Schema, Batch, Complete]
        assert (await client.hear()).rows == []

    run_with(test)


def test_a_pipeline_stops_at_its_first_failure() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        texts = [("rows 1", False), ("fail 23505", True), ("rows 1", True), ("rows 1", True), ("rows 1", False), ("rows 1", True)]
        await client.say(*(Execute(stream=at + 1, sql=sql, chained=chained) for at, (sql, chained) in enumerate(texts)))
        heard = [await client.hear() for _ in texts]
        assert [getattr(message, "sqlstate", "rows") for message in heard] == ["rows", "23505", "0A000", "0A000", "rows", "rows"]

    run_with(test)


def test_the_runs_of_a_statement_stop_at_the_first_wrong_value() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        await client.open()
        await client.say(Execute(stream=1, sql="point ?", types=INT, values=[5, 6], runs=2))
        assert [((heard := await client.hear()).rows, heard.more) for _ in range(2)] == [([(5,)], True), ([(6,)], False)]
        await client.say(Execute(stream=2, sql="point ?", types=INT, values=[7, "8", 9], runs=3), Ping())
        assert (await client.hear()).rows == [(7,)]
        assert (await client.hear()).sqlstate == "08P01"
        assert await client.hear() == Pong()

    run_with(test)


def test_runs_that_do_not_fit_their_message_are_refused() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        runs_max = (await client.open()).runs_max
        wrong = [("rows 1", 0, []), ("rows 1", runs_max + 1, []), ("rows 1", 2, [1]), ("rows 1; rows 1", 2, [])]
        for stream, (sql, runs, values) in enumerate(wrong, 1):
            await client.say(Execute(stream=stream, sql=sql, values=values, runs=runs))
        assert [(await client.hear()).sqlstate for _ in wrong] == ["08P01", "08P01", "08P01", "0A000"]

    run_with(test)


@pytest.mark.parametrize("sql", ["INSERT INTO t VALUES (?)", "update 0.001"])
def test_many_short_runs_can_be_cancelled(sql: str) -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        runs = (await client.open()).runs_max
        await client.say(Execute(stream=1, sql=sql, types=INT, values=[1] * runs, runs=runs))
        while gateway.server.statistics().statements < 3:
            await trio.lowlevel.checkpoint()
        await client.say(Cancel(stream=1), Execute(stream=2, sql="rows 2"))
        while type(heard := await client.hear()) is not ErrorMessage:
            assert heard.stream == 1
        assert (heard.stream, heard.sqlstate) == (1, "57014")
        assert (await client.hear()).row_count == 2

    run_with(test)


def test_many_short_runs_end_with_their_connection() -> None:
    async def test(gateway: Gateway) -> None:
        client = gateway.connect()
        runs = (await client.open()).runs_max
        await client.say(Execute(stream=1, sql="INSERT INTO t VALUES (?)", types=INT, values=[1] * runs, runs=runs))
        await client.stream.aclose()
        await gateway.wait_for_sessions(0)
        assert len(gateway.executor.inserted) < 100

    run_with(test)


def test_a_session_above_the_limit_is_refused() -> None:
    async def test(gateway: Gateway) -> None:
        clients = [gateway.connect() for _ in range(2)]
        for client in clients:
            await client.open()
        late = gateway.connect()
        await late.stream.send_all(SQL_MAGIC)
        await late.say(HELLO)
        assert (await late.hear()).sqlstate == "53300"
        await late.stream.aclose()
        await clients[0].stream.aclose()
        await gateway.wait_for_sessions(1)
        await gateway.connect().open()

    run_with(test, sessions_max=2)


def test_a_connection_beyond_twice_the_limit_gets_an_error() -> None:
    async def test(gateway: Gateway) -> None:
        gateway.connect(), gateway.connect()
        await trio.testing.wait_all_tasks_blocked()
        assert (await gateway.connect().hear()).sqlstate == "53300"

    run_with(test, sessions_max=1)


def test_sweeps_take_turns_over_many_sessions(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(gateway: Gateway) -> None:
        for _ in range(5):
            await (client := gateway.connect()).open()
            await client.say(Execute(stream=1, sql="sleep 50", timeout_ms=1000 if len(gateway.clients) == 5 else 0))
        await trio.sleep(0.3)
        assert 0 < gateway.server.running.short_swept <= 2 * gateway.server.running.sweeps
        assert (await client.hear()).sqlstate == "57014"

    monkeypatch.setattr("dsdb.session.session.SWEPT_MAX", 2)
    run_with(test, clock=trio.testing.MockClock(autojump_threshold=0))


def test_draining_lets_running_statements_finish() -> None:
    async def test(gateway: Gateway) -> None:
        idle, busy, endless = (gateway.connect() for _ in range(3))
        for client in (idle, busy, endless):
            await client.open()
        await busy.say(Execute(stream=1, sql="sleep 0.1"), Execute(stream=2, sql="rows 1"))
        await endless.say(Execute(stream=1, sql="sleep 60"))
        await trio.testing.wait_all_tasks_blocked(0.01)
        async with trio.open_nursery() as nursery:

            async def drain() -> None:
                await gateway.server.drain(grace_seconds=0.3)

            nursery.start_soon(drain)
            assert (await idle.hear()).sqlstate == "57P01"
            assert isinstance(await busy.hear(), Notice)
            assert isinstance(await busy.hear(), Rows)
            last = await busy.hear()
            assert (last.stream, last.sqlstate) == (0, "57P01")
            stopped = await endless.hear()
            assert (stopped.stream, stopped.sqlstate) == (1, "57P01")
            assert (await endless.hear()).stream == 0
            for client in (idle, busy, endless):
                await client.stream.aclose()
            late = gateway.connect()
            await late.stream.send_all(SQL_MAGIC)
            await late.say(HELLO)
            assert (await late.hear()).sqlstate == "57P03"
            await late.stream.aclose()
        assert gateway.server.statistics().sessions == 0

    # In real time, a busy machine may let the first statement end before the drain begins.
    run_with(test, clock=trio.testing.MockClock(autojump_threshold=0.02))


def test_the_server_stops_reading_when_too_many_statements_wait() -> None:
    async def test(gateway: Gateway) -> None:
        client = await gateway.connect_tcp()
        await client.open()
        await client.say(Execute(stream=1, sql="sleep 0.3"))
        filler = "rows 1 " + "x" * 100_000

        async def flood() -> None:
            for stream in range(2, 302):
                await client.say(Execute(stream=stream, sql=filler))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(flood)
            heard = [await client.hear() for _ in range(302)]
        assert [message.stream for message in heard if isinstance(message, Rows)] == list(range(1, 302))

    run_with(test, waiting_statements_max=4)
