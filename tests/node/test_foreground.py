"""The reports that all nodes get about one gateway's statements."""

import pytest
import trio

from dsdb.env.beats import BEAT_S, sleep_to_beat
from dsdb.env.processor import ProcessorTimes
from dsdb.env.traffic import VALID_S, ForegroundReport
from dsdb.load_control import SHARE_MIN, Pacing
from dsdb.node import foreground
from dsdb.scheduler import Scheduler
from dsdb.session.backlog import CREDIT_S_MAX, Backlog
from dsdb.session.session import SHORT_S
from tests.node.hosts import Hosts, simulate
from tests.sim.features.advisory_sessions import open_session
from tests.sql.locks.waiting_sessions import Background, two_nodes


async def send(client, seconds: float, pause_s: float = 0.02, text: str = "SELECT 1") -> None:
    until = trio.current_time() + seconds
    while trio.current_time() < until:
        await client.run(text)
        await trio.sleep(pause_s)


def test_all_nodes_yield_to_a_full_one_unless_a_statement_waits_for_a_lock(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        one, two = await two_nodes(hosts)
        first, second, waiter, holder = [await open_session(host.node) for host in (one, one, one, two)]
        traffic = two.parts.tasks.traffic
        traffic.scheduler = Scheduler(None, trio.current_time)

        async def share_beside(clients, pause_s: float) -> float:
            async with trio.open_nursery() as nursery:
                for client in clients:
                    nursery.start_soon(send, client, 1.1, pause_s)
                await trio.sleep(1)
                assert traffic.is_steady
                return traffic.share

        # The loops are always busy, as the Raft commands of a job may keep them.
        assert await share_beside([first, second], 0.1) == 1
        assert await share_beside([first], 0.02) == 1
        assert await share_beside([first, second], 0.03) == SHARE_MIN
        async with trio.open_nursery() as nursery:
            nursery.start_soon(holder.run, "SELECT pg_sleep(1.2)")
            assert await share_beside([first], 0.02) == SHARE_MIN
        await trio.sleep(0.6)
        assert (traffic.share, traffic.is_steady) == (1, False)

        for lock in ("UPDATE t SET n = 1 WHERE id = 1", "LOCK t IN SHARE MODE"):
            async with trio.open_nursery() as nursery:
                work = Background(nursery)
                await holder.all(f"BEGIN; {lock}")
                await work.start("waiter", waiter, "UPDATE t SET n = 2 WHERE id = 1")
                assert await share_beside([first, second], 0.03) == 1
                assert await work.after(holder, "COMMIT") == [("waiter", "ok")]

    monkeypatch.setattr(foreground, "STATEMENT_MAX_S", 0.01)
    monkeypatch.setattr("dsdb.node.node.ProcessorTimes", lambda: ProcessorTimes(0.0, trio.current_time()))
    simulate(body)


@pytest.mark.parametrize(
    ("clients", "pause_s", "statement_s", "busy", "share"),
    [
        pytest.param(4, 0, 0.1, 1, SHARE_MIN, id="40 slow ones a second"),
        pytest.param(4, 0, 0.1, 0.2, 1, id="they leave the loop idle"),
        pytest.param(3, 0.025, 0.005, 1, 1, id="100 quick ones a second"),
        pytest.param(2, 0, 0.02, 1, 1, id="100 a second that a job delays"),
    ],
)
def test_few_statements_fill_a_node_only_if_they_queue_up(clients, pause_s, statement_s, busy, share, monkeypatch) -> None:
    async def body(hosts: Hosts) -> None:
        one, two = await two_nodes(hosts)
        sessions, traffic = [await open_session(one.node) for _ in range(clients)], two.parts.tasks.traffic
        traffic.scheduler, shares = Scheduler(None, trio.current_time), []
        async with trio.open_nursery() as nursery:
            nursery.start_soon((await open_session(one.node)).run, "SELECT pg_sleep(2)")
            for session in sessions:
                nursery.start_soon(send, session, 2, pause_s, f"SELECT pg_sleep({statement_s})")
            for _ in range(8):
                await trio.sleep(0.24)
                shares.append(traffic.share)
        assert min(shares) == shares[-1] == share

    monkeypatch.setattr("dsdb.node.node.ProcessorTimes", lambda: ProcessorTimes(0.0, busy * trio.current_time()))
    simulate(body)


def test_a_light_load_that_keeps_its_rate_fills_no_node_even_if_it_queues_up(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        one, two = await two_nodes(hosts)
        sessions, traffic = [await open_session(one.node) for _ in range(5)], two.parts.tasks.traffic
        traffic.scheduler = Scheduler(None, trio.current_time)
        for statement_s in (0.005, 0.04):
            async with trio.open_nursery() as nursery:
                for session in sessions:
                    nursery.start_soon(send, session, 2, 0.05 - statement_s, f"SELECT pg_sleep({statement_s})")
                await trio.sleep(1.9)
                assert (traffic.share, traffic.is_steady) == (1, True)

    monkeypatch.setattr("dsdb.node.node.ProcessorTimes", lambda: ProcessorTimes(0.0, trio.current_time()))
    simulate(body)


@pytest.mark.parametrize("has_job", [True, False])
def test_traffic_that_a_job_delays_stays_steady(has_job: bool) -> None:
    async def body(hosts: Hosts) -> None:
        one, two = await two_nodes(hosts)
        client, traffic = await open_session(one.node), two.parts.tasks.traffic
        async with trio.open_nursery() as nursery:
            if has_job:
                nursery.start_soon((await open_session(one.node)).run, "SELECT pg_sleep(9)")
            await send(client, 1, 0.01)
            assert (traffic.is_steady, traffic.has_company) == (True, has_job)
            await send(client, 4, 0, "SELECT pg_sleep(0.4)")
            assert traffic.is_steady == traffic.has_company == has_job
            await trio.sleep(1)
            assert not traffic.is_steady

    simulate(body)


@pytest.mark.parametrize("has_job", [True, False])
def test_a_job_at_another_node_rests_while_a_client_is_behind_but_not_for_ever(has_job: bool) -> None:
    async def body(hosts: Hosts) -> None:
        one, two = await two_nodes(hosts)
        for host in (one, two):
            host.parts.tasks.traffic.scheduler = Scheduler(None, trio.current_time)
        client, job, traffic = await open_session(one.node), await open_session(two.node), two.parts.tasks.traffic

        async def rests_after(seconds: float, pause_s: float, statement_s: float) -> bool:
            await send(client, seconds, pause_s, f"SELECT pg_sleep({statement_s})")
            return traffic.share < 1

        async with trio.open_nursery() as nursery:
            nursery.start_soon(send, job, 7, 0.1, f"SELECT pg_sleep({7 * has_job})")
            assert not await rests_after(1.5, 0.015, 0.002)
            assert await rests_after(0.07, 0, 0.04) == has_job
            began = trio.current_time()
            await traffic.rest(Pacing(catch_up_s=0.2))
            assert (0 < trio.current_time() - began < 0.06) == has_job
            assert not await rests_after(0.5, 0.015, 0.002)
            assert await rests_after(1, 0, 0.04) == has_job
            assert traffic.gates_writers
            assert not await rests_after(CREDIT_S_MAX - 0.9, 0, 0.04)

    simulate(body)


def test_all_nodes_hear_of_a_second_session_and_of_its_long_statement_before_the_next_beat() -> None:
    async def body(hosts: Hosts) -> None:
        one, two = await two_nodes(hosts)
        nodes = [host.parts.tasks.traffic for host in (one, two)]
        for traffic in nodes:
            traffic.scheduler = Scheduler(None, trio.current_time)
        client, *jobs = [await open_session(host.node) for host in (one, one, two)]
        for job in jobs:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(send, client, 2)
                await sleep_to_beat(1)
                await trio.sleep(BEAT_S / 5)
                assert not any(traffic.has_company for traffic in nodes)
                nursery.start_soon(job.run, f"SELECT pg_sleep({SHORT_S + BEAT_S})")
                await trio.sleep(BEAT_S / 3)
                assert all(traffic.gates_writers and not traffic.has_long for traffic in nodes)
                await trio.sleep(SHORT_S)
                assert all(traffic.heeds_backlogs for traffic in nodes)

    simulate(body)


def test_a_slow_statement_after_a_long_pause_is_no_backlog() -> None:
    backlog = Backlog(0.0)
    assert not backlog.check(5.0, 0.01, 0)
    assert not backlog.check(5.02, 0.03, 0)


@pytest.mark.parametrize(("ended_later", "checks_behind"), [(10, 1), (2, 9)], ids=["catches up", "keeps its rate"])
def test_a_backlog_outlasts_seeming_pauses_while_the_client_owes_statements(ended_later: int, checks_behind: int) -> None:
    backlog = Backlog(0.0)

    def count_behind(checks: int, active_s: float, ended: int) -> int:
        return sum(backlog.check(backlog.checked_at + 0.02, backlog.active_s + active_s, backlog.ended + ended) for _ in range(checks))

    assert count_behind(200, 0.005, 2) == 0
    assert count_behind(10, 0.02, 0) == 10
    assert 1 <= count_behind(50, 0.005, ended_later) <= checks_behind


def test_a_limit_holds_only_beside_statements_and_a_silent_node_limits_nothing() -> None:
    async def body(hosts: Hosts) -> None:
        traffic = (await two_nodes(hosts))[0].parts.tasks.traffic
        traffic.scheduler = Scheduler(None, trio.current_time)

        async def pause_after(step_s: float) -> float:
            began = traffic.now()
            await traffic.rest(Pacing(share=0.2), step_s)
            return traffic.now() - began

        await trio.sleep(1)
        assert await pause_after(0.1) == 0
        traffic.hear(9, ForegroundReport(True))
        assert await pause_after(0.1) == pytest.approx(0.4, rel=0.01)
        assert await pause_after(100) <= VALID_S
        traffic.hear(9, ForegroundReport(True, 100, 3))
        assert traffic.share == SHARE_MIN
        await trio.sleep(2 * VALID_S)
        assert traffic.share == 1

    simulate(body)


def test_other_nodes_hear_at_once_that_a_lag_is_safe_again() -> None:
    async def body(hosts: Hosts) -> None:
        one, two = await two_nodes(hosts)
        reporter = foreground.Foreground(one.parts, lambda: ProcessorTimes(0.0, 0.0))
        for lag_s in (foreground.LAG_REPORTED_S_MAX, 0.1):
            reporter._send(ForegroundReport(True, 25, lag_s=lag_s))
            await trio.sleep(BEAT_S / 2)
            assert list(two.parts.tasks.traffic.lags().values()) == [lag_s]

    simulate(body)
