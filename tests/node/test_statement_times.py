"""Where the time of a statement went, as EXPLAIN, the system tables and the event log tell it.  Simulated time makes the parts exact."""

import itertools
import json
import random
import time
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
import trio

from dsdb.cli.processes import NodeProcess
from dsdb.env import Address
from dsdb.node.incidents import Incidents
from dsdb.sql.ddl.tables.online.table_work import TableWork
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.timeline import BEGINS, ENDS, PARTS, Lateness, Purpose, Timeline
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until
from tests.node.protocol_clients import connect, values
from tests.session.postgres_client import Client, query
from tests.sim.network import SimClock
from tests.sim.rare_events import _in_the_loop
from tests.sim.simulated_time import run_in_simulated_time

WHOLE = " + ".join(f"{part}_ms" for part in PARTS)
TAKE_ROW = "UPDATE t SET v = v + 1 WHERE id = 1"


async def rows(client: Client, text: str) -> list[dict]:
    return [json.loads(row) for row in await values(client, f"SELECT to_json(q) FROM ({text}) q")]


async def three_nodes(hosts: Hosts) -> list[Host]:
    first = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
    nodes = [first, *[await hosts.start(Host(name, Address(f"10.0.0.{at}", 7432)), first) for at, name in ((2, "b"), (3, "c"))]]
    await until(lambda: has_replicas(first, {1, 2, 3}))
    return nodes


def test_each_moment_counts_for_the_highest_purpose_whenever_marks_are_summed() -> None:
    for seed in range(50):
        chance = random.Random(seed)
        spans = [(*sorted(chance.choices(range(40), k=2)), chance.choice(list(Purpose))) for _ in range(chance.randrange(8))]
        timeline, expected = Timeline(float, 0, []), [0] * len(Purpose)
        for now in range(40):
            timeline.marks += [(now, purpose, BEGINS) for began, _, purpose in spans if began == now]
            timeline.marks += [(now, purpose, ENDS) for _, ended, purpose in spans if ended == now]
            expected[max([purpose for began, ended, purpose in spans if began <= now < ended], default=0)] += 1
            if chance.random() < 0.2:
                timeline.fold(now)
        computing, planning, reading, writing, remote, commit, node, lock, admission, sleep = expected
        computing, node = computing + sleep, node + admission
        assert list(timeline.times(40).parts().values()) == [planning, computing, node, lock, remote, commit, reading + writing], seed


def test_a_wait_for_an_answer_counts_for_the_node_while_its_loop_is_late() -> None:
    times = Timeline(float, 0, [(1, Purpose.REMOTE, BEGINS), (9, Purpose.REMOTE, ENDS)], Lateness(3)).times(10)
    assert (times.computing_s, times.remote_wait_s, times.node_wait_s) == (2, 2, 6)


def test_waits_for_locks_name_their_holders_at_any_node() -> None:
    async def body(hosts: Hosts) -> None:
        nodes = await three_nodes(hosts)
        for source, target in itertools.permutations(nodes, 2):
            hosts.network.slow(source.name, target.name, (1, 3))  # otherwise a round trip may take no time
        (root, _), (holder, holder_pid) = await connect(hosts, nodes[0]), await connect(hosts, nodes[1])
        setup = "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 0); CREATE ROLE ann LOGIN; GRANT ALL ON t TO ann"
        assert not await values(root, setup)
        cases = (
            ("tuple", "SELECT v FROM t WHERE id = 1 FOR UPDATE", TAKE_ROW),
            ("tuple", "UPDATE t SET v = 5 WHERE id = 1", "DO $$ BEGIN UPDATE t SET v = 7 WHERE id = 1; END $$"),
            ("relation", "LOCK TABLE t", "SELECT v FROM t WHERE id = 1"),
            ("advisory", "SELECT pg_advisory_xact_lock(7)", "SELECT pg_advisory_xact_lock(7)"),
        )
        # One of the two gateways at least is not the leaseholder.
        for host in (nodes[0], nodes[2]):
            ann, pid = await connect(hosts, host, "ann")
            for lock_type, take, wait in cases:
                await values(holder, "BEGIN")
                await values(holder, take)
                await ann.stream.send_all(query(wait))
                await trio.sleep(3)
                [live] = await rows(root, f"SELECT * FROM system.sessions JOIN pg_stat_activity USING (pid) WHERE pid = {pid}")
                assert (live["wait_event"], live["lock_type"], live["blocker_pid"]) == (lock_type, lock_type, holder_pid), live
                await values(holder, "COMMIT")
                assert not [answer for answer in await ann.ask() if answer[0] == "E"]
                own = f"node_id = {host.parts.identity.node_id} AND user_name = 'ann' AND statement = $q${wait}$q$"
                [slow] = await rows(root, f"SELECT *, {WHOLE} AS whole FROM system.slow_statements WHERE {own}")
                assert slow["whole"] == pytest.approx(slow["worst_ms"], abs=0.1)
                assert 2800 < live["lock_wait_ms"] <= slow["lock_wait_ms"], slow
                assert (slow["blocker_pid"], slow["blocker_user"], slow["blocker_statement"]) == (holder_pid, "root", take)
                hidden = await values(ann, f"SELECT blocker_statement FROM system.slow_statements WHERE {own}")
                assert hidden == ["<insufficient privilege>"]

            # A statement that is cancelled gets no reply from the leaseholder.
            await values(holder, f"BEGIN; {TAKE_ROW}")
            await values(ann, "SET statement_timeout = '1s'")
            cancelled = f"DELETE FROM t WHERE id = 1 AND {pid} > 0"
            assert await values(ann, cancelled) == ["E 57014"]
            [slow] = await rows(root, f"SELECT * FROM system.slow_statements WHERE statement = '{cancelled}'")
            assert slow["lock_wait_ms"] > 900
            assert slow["blocker_pid"] == holder_pid

            # EXPLAIN of a write includes its commit, but not the statements before it.
            await values(ann, "RESET statement_timeout")
            await ann.stream.send_all(query(f"EXPLAIN (ANALYZE, FORMAT JSON) {TAKE_ROW}"))
            await trio.sleep(1)
            await values(holder, "COMMIT")
            plan = json.loads((await values(ann))[0])[0]
            assert sum(plan[f"{part.replace('_', ' ').title()} Time"] for part in PARTS) == pytest.approx(plan["Statement Time"], abs=0.01)
            assert plan["Lock Wait Time"] > 900
            assert plan["Commit Time"] > 0
            assert [(wait["Process"], wait["Statement"]) for wait in plan["Lock Waits"]] == [(holder_pid, "<insufficient privilege>")]
            assert f"for a row lock of process {holder_pid} (user root)" in "".join(plan["lines"])
            plan = json.loads((await values(ann, "SELECT pg_sleep(2); EXPLAIN (ANALYZE, FORMAT JSON) SELECT v FROM t WHERE id = 1"))[1])[0]
            assert plan["Statement Time"] < 1000
            is_remote = host.parts.store.leaseholder_hint(1) != host.parts.identity.store_id
            assert not is_remote or (plan["Round Trips"] > 0 and plan["Remote Wait Time"] > 0), plan

    simulate(body)


def test_a_wait_for_a_schema_change_names_no_session(monkeypatch: pytest.MonkeyPatch) -> None:
    work = TableWork.do

    async def slowly(*arguments) -> None:
        await trio.sleep(1)
        await work(*arguments)

    async def body(hosts: Hosts) -> None:
        host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        (first, _), (second, _) = await connect(hosts, host), await connect(hosts, host)
        await values(first, "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t SELECT generate_series(1, 2000)")
        monkeypatch.setattr(TableWork, "do", slowly)
        await first.stream.send_all(query("ALTER TABLE t ADD CHECK (id > 0)"))
        await trio.sleep(0.3)
        assert not await values(second, "ALTER TABLE t DROP v")
        [slow] = await rows(second, "SELECT * FROM system.slow_statements WHERE statement LIKE '%DROP v'")
        assert (slow["lock_wait_ms"] > 500, slow["lock_type"], slow["blocker_pid"]) == (True, "relation", None), slow

    monkeypatch.setattr(DuckdbRunner, "_on_thread", _in_the_loop)
    simulate(body)


@pytest.mark.long
def test_a_client_that_does_not_read_and_a_crash_show(tmp_path: Path) -> None:
    def wait_for_row(node: NodeProcess, text: str) -> None:
        with psycopg.connect(f"postgresql://root@{node.address}/defaultdb", autocommit=True) as connection:
            deadline = time.monotonic() + 60
            while not connection.execute(text).fetchall():
                assert time.monotonic() < deadline, text
                time.sleep(0.1)

    node = NodeProcess(tmp_path / "store").start()
    try:
        with closing(psycopg.connect(f"postgresql://root@{node.address}/defaultdb")) as idle:
            idle.pgconn.send_query(b"SELECT repeat(md5(n::text), 10) FROM generate_series(1, 100000) n")
            waiting = "wait_event = 'ClientWrite' AND client_wait_ms > 500"
            wait_for_row(node, f"SELECT 1 FROM system.sessions JOIN pg_stat_activity USING (pid) WHERE {waiting}")
        node.kill()
        wait_for_row(node.start(), "SELECT 1 FROM system.events WHERE kind = 'crash' HAVING count(*) = 1")
    finally:
        node.terminate()


def test_a_failover_is_an_event_and_a_wait_for_other_nodes_but_a_handover_is_neither() -> None:
    async def stopped(hosts: Hosts) -> None:
        nodes = await three_nodes(hosts)
        leader = next(host for host in nodes if host.parts.store.holds_lease(1))
        leader.node.stop()
        await leader.node.ended.wait()
        other = next(host for host in nodes if host is not leader)
        client, _ = await connect(hosts, other)
        await values(client, "CREATE TABLE t (id int PRIMARY KEY, v int)")
        await trio.sleep(3)
        assert not await values(client, "SELECT kind, what FROM system.events WHERE kind IN ('failover', 'lease lost')")

    async def cut_off(hosts: Hosts) -> None:
        nodes = await three_nodes(hosts)
        leader = next(host for host in nodes if host.parts.store.holds_lease(1))
        client, _ = await connect(hosts, next(host for host in nodes if host is not leader))
        await values(client, "CREATE TABLE t (id int PRIMARY KEY, v int)")
        for name in [host.name for host in nodes if host is not leader]:
            hosts.network.block(leader.name, name)
            hosts.network.block(name, leader.name)
        assert await values(client, "SELECT v FROM t WHERE id = 1") == []
        hosts.network.heal()
        await trio.sleep(15)
        [slow] = await rows(client, "SELECT * FROM system.slow_statements WHERE statement LIKE 'SELECT v%'")
        assert slow["remote_wait_ms"] + slow["commit_ms"] > 0.9 * slow["worst_ms"], slow
        events = await rows(client, "SELECT kind, what FROM system.events WHERE kind IN ('failover', 'lease lost')")
        number = leader.parts.identity.node_id
        assert any(each["kind"] == "failover" and f"from node {number} " in each["what"] for each in events), events
        assert any(each["kind"] == "lease lost" and each["what"].startswith(f"node {number} lost") for each in events), events

    simulate(stopped)
    simulate(cut_off)


def test_the_event_of_a_crash_also_names_a_stop_on_a_full_disk() -> None:
    events = []

    class Log:
        def record(self, kind: str, range_id: int, what: str) -> None:
            events.append(what)

    async def main() -> None:
        Incidents(1, Log(), SimClock()).note_crash()

    run_in_simulated_time(main)
    assert "a stop that it could not record, as on a full disk" in events[0]


def test_incidents_without_end_make_few_events() -> None:
    events = []

    class Log:
        def record(self, kind: str, range_id: int, what: str, *, at_ms: int) -> None:
            events.append((kind, what))

    async def main() -> None:
        incidents = Incidents(1, Log(), SimClock())
        async with trio.open_nursery() as nursery:
            nursery.start_soon(incidents.run)
            for range_id in range(1, 10_001):
                incidents.note_lost_lease(range_id)
            for _ in range(360):
                incidents.note_stall(0.5, "in f")
                await trio.sleep(2.001)
            await trio.sleep(1000)
            nursery.cancel_scope.cancel()

    run_in_simulated_time(main)
    assert [what for kind, what in events if kind == "lease lost"] == [
        "node 1 lost 10000 leases, as it was slow, cut off or unable to write: ranges 1, 2, 3, 4, 5, 6, 7, 8, …"
    ]
    stalls = [what for kind, what in events if kind == "stall"]
    assert len(stalls) == 9
    assert stalls[2] == "node 1 served nothing for 0.5 s, in f; it stalled 5 times, for 2.5 s in all"
