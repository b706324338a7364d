"""Scheduled SQL on three nodes, of which the one that runs it crashes, pauses or is cut off.

`once` is due at one minute only.  `often` is always due, and commits several marks with the process id of its run.
"""

from itertools import groupby

import pytest
import trio

from dsdb.env import Address
from dsdb.jobs.cron_jobs import _Run
from dsdb.sql.catalog.jobs.claims import Claim, Heartbeat
from dsdb.sql.ports.cluster import PIDS_OF_NODE
from tests.jobs.one_node import run
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until
from tests.sim.mutants.planting import nothing
from tests.sim.simulated_time import freezer

SETUP = """CREATE EXTENSION pg_cron; CREATE USER ann; GRANT USAGE ON SCHEMA cron TO ann;
    CREATE TABLE marks (place int PRIMARY KEY, job text, pid int, who text); GRANT ALL ON marks TO ann;
    CREATE PROCEDURE mark(name text) LANGUAGE plpgsql AS $$ BEGIN FOR i IN 1..4 LOOP
        INSERT INTO marks SELECT coalesce(max(place), 0) + 1, name, pg_backend_pid(), session_user FROM marks;
        COMMIT; PERFORM pg_sleep(2); COMMIT;
    END LOOP; END $$"""
JOBS = """SELECT cron.schedule_in_database(name, schedule, format('CALL mark(%L)', name), 'defaultdb', 'ann')
    FROM (VALUES ('once', to_char(now() + INTERVAL '1 minute', 'MI HH24 * * *')), ('often', '1 second')) AS jobs (name, schedule)"""
FAULT_S = 30
"""Long enough for another node to adopt the jobs and get their locks."""
PAUSE_DELAYS_S = (1.0, 2.0, 3.0, 5.0)
"""Runs overlap only if the paused one has a mark left, and writes it between two marks of its successor.  So several moments are tried."""


async def disturb(hosts: Hosts, fault: str, victim: Host, others: list[Host]) -> None:
    if fault == "crash":
        hosts.kill(victim)
    elif fault == "pause":
        freezer().freeze(victim.task)
    else:
        for other in others:
            hosts.network.block(victim.name, other.name)
            hosts.network.block(other.name, victim.name)
    await trio.sleep(FAULT_S)
    hosts.network.heal()
    if fault == "crash":
        await hosts.start(victim, *others)
    elif fault == "pause":
        freezer().thaw(victim.task)


def violations(fault: str, seed: int = 2, delay_s: float = 1.0) -> list[str]:
    """Return the invariants that a history breaks.  delay_s: from the time at which `once` is claimed to the fault."""
    found: list[str] = []

    async def body(hosts: Hosts) -> None:
        first = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        others = [await hosts.start(Host(name, Address(f"10.0.0.{at}", 7432)), first) for at, name in ((2, "b"), (3, "c"))]
        await until(lambda: has_replicas(first, {1, 2, 3}))
        await run(others[0], SETUP)
        await trio.sleep((55 - first.parts.executor.now() / 1e6) % 60)
        await run(others[0], JOBS)
        await trio.sleep(4)
        [once] = [row for row in first.parts.cron_jobs.listing.rows if row.job_id == 1]
        await trio.sleep(once.due_ms / 1000 - first.parts.executor.now() / 1e6)
        with trio.fail_after(2):
            while once.key not in first.parts.cron_jobs._running:  # noqa: ASYNC110 (it aims the fault)
                await trio.sleep(0.005)
        await trio.sleep(delay_s)
        await disturb(hosts, fault, first, others)
        await trio.sleep(10)
        await run(others[0], "UPDATE cron.job SET active = false")
        await trio.sleep(6)
        marks = await run(others[0], "SELECT job, pid, who FROM marks ORDER BY place")
        history = dict(await run(others[0], "SELECT job_pid, status FROM cron.job_run_details"))
        turns = [pid for pid, _ in groupby(pid for job, pid, _ in marks if job == "often")]
        holds = {
            "at most once": len({pid for job, pid, _ in marks if job == "once"}) <= 1,
            "no overlap": len(turns) == len(set(turns)),
            "as the owner": {who for *_, who in marks} == {"ann"},
            "outlives its node": any(status == "succeeded" and pid // PIDS_OF_NODE != 1 for pid, status in history.items()),
            "all runs are listed": {pid for _, pid, _ in marks} <= history.keys(),
            "interrupted runs fail": all(
                status == "failed" or sum(mark[1] == pid for mark in marks) == 4 for pid, status in history.items()
            ),
        }
        found.extend(name for name, is_true in holds.items() if not is_true)

    simulate(body, seed)
    return found


@pytest.mark.long
@pytest.mark.parametrize("fault", ["crash", "pause", "cut"])
def test_the_invariants_hold(fault: str, monkeypatch: pytest.MonkeyPatch) -> None:
    if fault == "pause":
        ignore_lost_claims(monkeypatch)
    for delay_s in PAUSE_DELAYS_S if fault == "pause" else (1.0,):
        assert violations(fault, delay_s=delay_s) == []


def ignore_lost_claims(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a run go on although another node has adopted its job, as it does until its next heartbeat.  Then its commits must fail."""

    async def keep(claim: Claim, interval_s: float) -> None:
        await Heartbeat("job", lambda: claim._write(claim._is_own, claim.on_heartbeat), interval_s).run()

    monkeypatch.setattr(Claim, "keep", keep)


@pytest.mark.long
def test_planted_bugs_are_found(monkeypatch: pytest.MonkeyPatch) -> None:
    next_time = _Run._next_time
    ignore_lost_claims(monkeypatch)
    monkeypatch.setattr(_Run, "_lock", nothing)
    monkeypatch.setattr(Claim, "guard", nothing)
    monkeypatch.setattr(Claim, "confirm", nothing)
    monkeypatch.setattr(_Run, "_next_time", lambda run, stored: {} if stored.node_id == 1 else next_time(run, stored))
    assert any({"at most once", "no overlap"} <= set(violations("pause", delay_s=delay_s)) for delay_s in PAUSE_DELAYS_S)


def test_a_job_for_the_start_runs_once_after_each_restart() -> None:
    async def body(hosts: Hosts) -> None:
        host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        await run(host, "CREATE EXTENSION pg_cron; SELECT cron.schedule('@reboot', 'SELECT 1')")
        for restarts in range(3):
            if restarts:
                hosts.kill(host)
                await trio.sleep(1)
                await hosts.start(host)
            await trio.sleep(15)
            assert await run(host, "SELECT status FROM cron.job_run_details") == [("succeeded",)] * restarts

    simulate(body, 1)
