"""Admission control on simulated nodes.  `pg_notify` stands for work: it holds one simulated processor for so many seconds."""

import gc
import math
import sys
import weakref
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing, asynccontextmanager, nullcontext

import pytest
import trio

from dsdb import load_control
from dsdb.session import admission, overload
from dsdb.session.console import ConsoleRequest, ConsoleText
from dsdb.session.overload import Overload, Tenant
from dsdb.session.web_client import WebClient
from dsdb.sql.errors import QueryCanceledError, SqlError
from dsdb.sql.ports.transaction_status import Begin, TransactionStatus
from dsdb.sql.statements import effects
from dsdb.timeline import Purpose, spending
from tests.node.hosts import Host, Hosts, simulate
from tests.node.protocol_clients import connect, values
from tests.session.postgres_client import query
from tests.sim.features.advisory_sessions import LockSession
from tests.sim.simulated_time import event_heap
from tests.sql.locks.waiting_sessions import two_nodes

WORK = "SELECT pg_notify('work', '0.025')"
BLOCK = f"BEGIN; {WORK}; {WORK}; COMMIT"
CAPACITY, CROWD, TIMEOUT_S = 20, 70, 2
"""Blocks a second, and clients that would wait for longer than the timeout."""
LONG_BLOCK = ["BEGIN", *["SELECT pg_notify('work', '0.01')"] * 10, "COMMIT"]
"""With 25 clients a statement takes 0.25 seconds, and the block ten times as long."""


class Scene:
    """Two nodes, of which the first has all leases."""

    def __init__(self, hosts: Hosts, one: Host, two: Host) -> None:
        self.hosts, self.one, self.two = hosts, one, two
        self.admission = one.parts.sessions.admission

    async def session(self, user: str = "root", application: str = "", host: Host | None = None) -> LockSession:
        host = host or self.one
        opened = await host.parts.sessions.open(user=user, database="defaultdb", settings={"application_name": application})
        return LockSession(host.node, opened)

    async def set(self, setting: str) -> None:
        await (await self.session()).all(f"SET CLUSTER SETTING {setting}")

    @asynccontextmanager
    async def crowd(
        self, text: str | list[str], count: int = CROWD, timeout_s: float = math.inf, rest_s: float = 0.001, **login
    ) -> AsyncIterator[Counter[str]]:
        """Let clients repeat a transaction, and count their outcomes.  text: a list has the timeout for each statement.

        rest_s: after a commit.
        """
        outcomes = Counter[str]()

        async def repeat(session: LockSession, after_s: float) -> None:
            try:
                await trio.sleep(after_s)
                while True:
                    for part in [text] if isinstance(text, str) else text:
                        if (outcome := await attempt(session, part, timeout_s)) != "ok":
                            break
                    outcomes[outcome] += 1
                    await trio.sleep(rest_s if outcome == "ok" else 0.001)
            finally:
                session.state.fail_transaction()
                with trio.CancelScope(shield=True):
                    await session.end()

        async with trio.open_nursery() as nursery:
            for number, session in enumerate([await self.session(**login) for _ in range(count)]):
                nursery.start_soon(repeat, session, number / count)
            yield outcomes
            nursery.cancel_scope.cancel()


async def attempt(session: LockSession, text: str, timeout_s: float) -> str:
    scope, outcome = session.served.new_scope(), "57014"
    if timeout_s < math.inf:
        event_heap().after(timeout_s, lambda: session.served.scope is scope and session.served.interrupt(QueryCanceledError("late")))
    with scope:
        try:
            await session.all(text)
            return "ok"
        except SqlError as error:
            outcome = error.sqlstate
    await session.run("ROLLBACK")
    return outcome


async def seconds_of(work: Awaitable[object]) -> float:
    began = trio.current_time()
    await work
    return trio.current_time() - began


async def count_anew(seconds: float, *counters: Counter[str]) -> None:
    for counter in counters:
        counter.clear()
    await trio.sleep(seconds)


def play(body: Callable[[Scene], Awaitable[None]], *, has_lag: bool = True) -> None:
    """Run a test with few slots.  has_lag: the queue of the simulated processor counts as lag."""
    processor = trio.StrictFIFOLock()

    async def work(_execution: object, channel: str, seconds: str) -> str:
        with spending(Purpose.REMOTE) if channel == "remote" else nullcontext():
            async with processor:
                await trio.sleep(float(seconds))
        return ""

    async def main(hosts: Hosts) -> None:
        scene = Scene(hosts, *await two_nodes(hosts))
        if has_lag:
            scene.admission.remote_lag_s = lambda _: 0.025 * processor.statistics().tasks_waiting
        await (await scene.session()).all("CREATE ROLE ann LOGIN; GRANT ALL ON t TO ann")
        await body(scene)

    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(effects._FUNCTIONS, "pg_notify", work)
        for name, value in {"SLOTS": 8, "SLOTS_LAGGING": 4, "SLOTS_MIN": 2, "RESERVED_SLOTS": 2, "PROBE_EVERY": 8}.items():
            for module in (admission, load_control, overload, sys.modules["dsdb.session.session"]):
                if hasattr(module, name):
                    patch.setattr(module, name, value)
        simulate(main)


def test_patient_clients_get_no_error_and_others_pass_their_queue() -> None:
    async def body(scene: Scene) -> None:
        begun, locker, root, ann = [await scene.session(user) for user in ("root", "root", "root", "ann")]
        tools = [await scene.session(application="psql") for _ in range(3)]
        pooled, _ = await connect(scene.hosts, scene.one)
        await scene.set("admission_slots = 4")
        await begun.all("BEGIN; UPDATE t SET n = 1 WHERE id = 1")
        await locker.run("SELECT pg_advisory_lock(1)")
        async with scene.crowd(BLOCK) as outcomes:
            await trio.sleep(2)
            for session, text in ((begun, "SELECT 2"), (locker, "SELECT 2"), (tools[0], "SELECT 2"), (root, "/* a */ show timezone")):
                assert await seconds_of(session.run(text)) < 0.01, text
            reset = "SELECT pg_advisory_unlock_all();\nCLOSE ALL;\nUNLISTEN *;\nRESET ALL;"
            assert await seconds_of(values(pooled, reset)) < 0.1, "asyncpg sends it after each commit"
            began = trio.current_time()
            assert await root.value("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'Admission'") > 50
            await ann.run("SELECT 2")
            assert trio.current_time() - began < 0.3
            async with trio.open_nursery() as nursery:
                for tool in tools:
                    nursery.start_soon(tool.run, WORK)
                await trio.sleep(0.001)
                assert sum(tool.state in scene.admission.waiting for tool in tools) == 1
            assert await seconds_of(root.run("BEGIN")) == 0
            assert 2.5 < await seconds_of(root.run("SELECT 2")) < 4, "a superuser's application queues, in the order of arrival"
            await begun.run("COMMIT")
        assert list(outcomes) == ["ok"]

    play(body)


@pytest.mark.parametrize("pause_s", [pytest.param(0, id="steadily"), pytest.param(1.5, id="after a pause", marks=pytest.mark.long)])
def test_long_transactions_whose_statements_end_in_time_get_no_error(pause_s: float) -> None:
    async def body(scene: Scene) -> None:
        async with scene.crowd(LONG_BLOCK, 25, timeout_s=0.6) as outcomes:
            if pause_s:
                await trio.sleep(2)
                await (await scene.session(application="psql")).run(f"SELECT pg_notify('work', '{pause_s}')")
                await trio.sleep(3)
                assert outcomes["57014"] >= 25
            await count_anew(4, outcomes)
            assert (list(outcomes), scene.admission.is_overloaded) == (["ok"], False)

    play(body, has_lag=False)


def test_a_program_that_is_killed_and_started_again_gets_no_error() -> None:
    async def body(scene: Scene) -> None:
        for _ in range(2):
            async with scene.crowd(LONG_BLOCK, 25, timeout_s=1) as outcomes:
                await trio.sleep(3.5)
                for session in list(scene.one.parts.sessions.running.sessions):
                    session.interrupt(None)
            assert list(outcomes) == ["ok"]

    play(body, has_lag=False)


@pytest.mark.long
def test_the_slots_stay_few_for_a_while_after_clients_gave_up_on_transactions(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(scene: Scene) -> None:
        async with scene.crowd("; ".join(LONG_BLOCK), 40, TIMEOUT_S) as outcomes:
            await trio.sleep(5)
            await count_anew(3, outcomes)
            assert outcomes["ok"] > 0.85 * 10 * 3
        async with scene.crowd(LONG_BLOCK, 25):
            await trio.sleep(1)
            assert scene.admission.waiting
            await trio.sleep(8)
            assert not scene.admission.waiting

    monkeypatch.setattr(overload, "TRANSACTIONS_LIMITED_S", 8)
    play(body, has_lag=False)


def test_settings_fix_the_slots_and_turn_admission_off() -> None:
    async def body(scene: Scene) -> None:
        await scene.set("admission_slots = 3")
        async with scene.crowd(WORK, 90, 1) as outcomes:
            await trio.sleep(4)
            assert (scene.admission.limit, scene.admission.is_refusing) == (3, True)
            await (await scene.session(host=scene.two)).all("SET CLUSTER SETTING admission = off")
            await scene.one.parts.cluster_settings.refresh()
            assert not scene.admission.waiting
            queued = scene.admission.queued
            await trio.sleep(0.1)
            await count_anew(1.5, outcomes)
            assert (outcomes["53000"], scene.admission.queued) == (0, queued)
            assert outcomes["57014"]
        await scene.set("admission = on")
        assert scene.admission.limit == 3
        await scene.set("admission_slots = 0")
        assert scene.admission.limit == admission.SLOTS

    play(body)


@pytest.mark.parametrize(
    ("text", "has_lag"),
    [
        pytest.param(BLOCK, True, id="the loop lags"),
        pytest.param(BLOCK, False, id="threads are the bottleneck"),
        pytest.param(BLOCK.replace("work", "remote"), False, id="another node's threads are"),
        pytest.param("BEGIN; SELECT n FROM t WHERE id = 1 FOR UPDATE; SELECT pg_sleep(0.05); COMMIT", False, id="a hot row"),
    ],
)
@pytest.mark.long
def test_most_of_the_capacity_commits_in_time_while_clients_give_up(text: str, has_lag: bool) -> None:
    async def body(scene: Scene) -> None:
        async with scene.crowd(text, timeout_s=TIMEOUT_S) as outcomes:
            await trio.sleep(6)
            await count_anew(6, outcomes)
            assert outcomes["ok"] > 0.85 * CAPACITY * 6, outcomes
            assert outcomes["53000"] > 3 * outcomes["57014"], outcomes
            assert scene.admission.is_overloaded
        await trio.sleep(5)
        async with scene.crowd(text) as outcomes:
            await trio.sleep(3)
        assert list(outcomes) == ["ok"]

    play(body, has_lag=has_lag)


@pytest.mark.long
def test_an_overload_ends_with_its_cause_although_a_queue_remains() -> None:
    async def body(scene: Scene) -> None:
        async with scene.crowd(WORK, 40, TIMEOUT_S) as pool:
            async with scene.crowd(WORK, 120, TIMEOUT_S):
                await trio.sleep(6)
                assert scene.admission.is_refusing
            await trio.sleep(4)
            await count_anew(3, pool)
            assert (list(pool), bool(scene.admission.waiting), scene.admission.is_overloaded) == (["ok"], True, False)

    play(body)


def test_writers_that_close_their_sessions_show_an_overload_early_and_cause_no_error() -> None:
    async def body(scene: Scene) -> None:
        readers, writers = [await scene.session() for _ in range(10)], [await scene.session() for _ in range(10)]
        for number, (reader, writer) in enumerate(zip(readers, writers, strict=True)):
            await reader.all("BEGIN; SELECT 2")
            await writer.all(f"BEGIN; INSERT INTO t (id) VALUES ({100 + number})")
        async with scene.crowd(BLOCK, 100) as outcomes:
            await trio.sleep(1.5)
            for sessions in (readers, writers):
                for session in sessions:
                    scene.admission.slots.add(session.state)
                    await session.served.end()
                assert scene.admission.is_overloaded == (sessions is writers)
            await trio.sleep(2)
        assert list(outcomes) == ["ok"]

    play(body)


def test_a_block_whose_begin_came_with_its_first_statement_fails_in_the_queue() -> None:
    async def body(scene: Scene) -> None:
        session, executor, scene.admission.limit = await scene.session(), scene.one.parts.executor, 0
        [statement] = await executor.prepare_in_thread("DELETE FROM t")
        with trio.move_on_after(1):
            await executor.run(session.state, statement, (), begin=Begin.IMPLICIT)
        assert session.state.status is TransactionStatus.FAILED
        assert await attempt(session, "SELECT 2", 1) == "25P02"

    play(body)


@pytest.mark.long
def test_a_first_attempt_passes_immediate_retries() -> None:
    async def body(scene: Scene) -> None:
        sessions = [await scene.session() for _ in range(8)]
        async with scene.crowd(BLOCK, 280, TIMEOUT_S, rest_s=math.inf):
            await trio.sleep(5)
            for session in sessions:
                await trio.sleep(0.11)
                assert await attempt(session, WORK, TIMEOUT_S) == "ok"
            assert scene.admission.is_refusing

    play(body)


@pytest.mark.long
def test_without_the_evidence_of_clients_that_give_up_little_commits(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(scene: Scene) -> None:
        async with scene.crowd(BLOCK, timeout_s=TIMEOUT_S) as outcomes:
            await trio.sleep(6)
            await count_anew(4, outcomes)
        assert outcomes["ok"] < 0.7 * CAPACITY * 4

    monkeypatch.setattr(overload, "GIVEN_UP_MIN", math.inf)
    play(body)


def test_a_patient_role_keeps_its_share_and_gets_no_error_beside_an_impatient_one() -> None:
    async def body(scene: Scene) -> None:
        heavy = f"BEGIN; {f'{WORK}; ' * 6} COMMIT"
        async with scene.crowd(heavy, 40, TIMEOUT_S) as noisy, scene.crowd(BLOCK, 25, user="ann") as patient:
            await trio.sleep(5)
            assert await attempt(await scene.session("ann"), BLOCK, 0.6) == "57014"
            await count_anew(4, noisy, patient)
        assert list(patient) == ["ok"]
        assert patient["ok"] > CAPACITY * 4 / 3, "equal turns would give it a quarter"
        assert min(noisy["53000"], noisy["ok"]) > 5

    play(body)


def test_a_refused_block_has_no_effect_even_if_its_client_ignores_the_error() -> None:
    async def body(scene: Scene) -> None:
        client, _ = await connect(scene.hosts, scene.one)
        request = ConsoleRequest(sql="DELETE FROM t", database="defaultdb")
        async with scene.crowd(WORK, 10, 0.5), scene.crowd(WORK, 10, 0.5, user="ann", application="dsdb console"):
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(admission, "PROBE_EVERY", 10**6)
                patch.setattr(scene.admission, "_adapt", lambda *_, **__: None)
                scene.admission.limit = 0
                await trio.sleep(3)
                answers = [await values(client, text) for text in ("BEGIN", "DELETE FROM t WHERE id = 1")]
                over_http = await ConsoleText(scene.one.parts.sessions, request, WebClient(user="ann")).run()
        scene.admission.limit = admission.SLOTS
        answers += [await values(client, text) for text in ("DELETE FROM t WHERE id = 2", "COMMIT", "SELECT count(*) FROM t")]
        assert answers == [[], ["E 53000"], ["E 25P02"], [], ["2"]]
        assert over_http.error.sqlstate == "53000"

    play(body)


@pytest.mark.parametrize("text", ["UPDATE t SET n = 2 WHERE id = 1", "SELECT pg_sleep(60)", "SELECT n FROM t WHERE id = 2"])
def test_idle_and_waiting_transactions_block_nobody_even_if_their_clients_give_up(text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(scene: Scene) -> None:
        other, holder, *idle = [await scene.session(host=scene.two) for _ in range(20)]
        await holder.all("BEGIN; UPDATE t SET n = 1 WHERE id = 1")
        for session in idle:
            assert await seconds_of(session.all("BEGIN; SELECT 2")) < 0.1
        if text.startswith("SELECT n"):
            scene.hosts.network.slow("a", "b", (3000, 3000))
        async with scene.crowd(text, 30, 1, host=scene.two) as outcomes:
            for _ in range(10):
                await trio.sleep(0.27)
                assert await seconds_of(other.run("SELECT 2")) < 0.1
        assert list(outcomes) == ["57014"]

    for name in ("RISE", "RISE_MAX", "RISE_FAR_BELOW"):
        monkeypatch.setattr(load_control, name, 1)
    play(body)


def test_a_lagging_leaseholder_slows_only_the_gateways_that_wait_for_it(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(scene: Scene) -> None:
        async def limit_with(text: str, seconds: float = 2.5) -> float:
            async with scene.crowd(text, 12, host=scene.two):
                await trio.sleep(seconds)
                return scene.two.parts.sessions.admission.limit

        scene.hosts.network.slow("a", "b", (60, 60))
        assert await limit_with("SELECT n FROM t WHERE id = 2 FOR KEY SHARE") > admission.SLOTS
        monkeypatch.setattr("dsdb.node.foreground.sleep_until", lambda due: trio.sleep_until(due + 0.05))
        assert await limit_with("SELECT n FROM t WHERE id = 2 FOR KEY SHARE") > admission.SLOTS, "this lag endangers no lease"
        monkeypatch.setattr("dsdb.node.foreground.sleep_until", lambda due: trio.sleep_until(due + 0.8))
        assert await limit_with("SELECT n FROM t WHERE id = 2 FOR KEY SHARE", 5) < load_control.SLOTS_LAGGING + 1
        assert await limit_with("SELECT pg_sleep(0.1)") >= admission.SLOTS

    play(body)


@pytest.mark.parametrize("clients", [pytest.param(20, id="in the queue"), pytest.param(9, id="after it")])
def test_the_wait_counts_towards_the_statement_timeout(clients: int) -> None:
    async def body(scene: Scene) -> None:
        client, _ = await connect(scene.hosts, scene.one)
        await values(client, "SET statement_timeout = '2s'")
        await scene.set("admission_slots = 4")
        async with scene.crowd(f"BEGIN; {f'{WORK}; ' * 8} COMMIT", clients):
            await trio.sleep(2)
            with trio.fail_after(2.1):
                assert await values(client, "SELECT pg_sleep(1.9)") == ["E 57014"]
            assert scene.admission.abandoned == (clients == 20)

    play(body)


@pytest.mark.long
def test_a_client_that_has_waited_for_its_log_in_is_refused_before_its_timeout() -> None:
    async def body(scene: Scene) -> None:
        async with scene.crowd(WORK, 120, TIMEOUT_S):
            await trio.sleep(6)
            client, _ = await connect(scene.hosts, scene.one)
            await trio.sleep(1)
            with pytest.MonkeyPatch.context() as patch, trio.fail_after(TIMEOUT_S - 1):
                patch.setattr(admission, "PROBE_EVERY", 10**6)
                assert await values(client, WORK) == ["E 53000"]

    play(body)


def test_a_query_keeps_its_slot_while_its_result_streams() -> None:
    async def body(scene: Scene) -> None:
        reader, other, executor = await scene.session(), await scene.session(), scene.one.parts.executor
        [statement] = await executor.prepare_in_thread("SELECT * FROM generate_series(1, 100000)")
        scene.admission.limit, scene.admission.sweep = 1, lambda *_: None
        scene.admission.slots.add(reader.state)
        reader.state.needs_admission = False
        async with trio.open_nursery() as nursery:
            nursery.start_soon(other.run, "SELECT 2")
            await trio.sleep(0.01)
            async with aclosing((await executor.run(reader.state, statement, ())).batches):
                assert list(scene.admission.waiting) == [other.state]
            assert await reader.value("SELECT 3") == 3, "its next statement passes the slot on"

    play(body)


@pytest.mark.parametrize(
    ("times", "is_confirmed"),
    [
        pytest.param([number / 1000 for number in range(450)] + [1.5, 2], False, id="a program is killed"),
        pytest.param([number / 10 for number in range(600)], False, id="a few are impatient"),
        pytest.param([0] * 900 + [2] * 900, True, id="all time out twice"),
    ],
)
def test_refusals_need_many_clients_that_keep_giving_up(times: list[float], is_confirmed: bool) -> None:
    evidence = Overload()
    for now in times:
        evidence.review(now)
        evidence.note(now, Tenant("shop", "ann", ""), 2.0, weight=1, clients=900, queued=900)
    assert evidence.is_confirmed == is_confirmed


def test_a_client_that_leaves_the_queue_is_counted_and_its_session_needs_no_garbage_collector() -> None:
    async def body(scene: Scene) -> None:
        client, pid = await connect(scene.hosts, scene.one)
        state = weakref.ref(scene.one.parts.sessions.find([pid], [])[0].state)
        scene.admission.limit = 0
        await client.stream.send_all(query("BEGIN; DELETE FROM t"))
        await trio.sleep(0.5)
        gc.disable()
        try:
            await client.stream.aclose()
            await trio.sleep(1)
            assert (scene.admission.abandoned, state()) == (1, None)
        finally:
            gc.enable()

    play(body)
