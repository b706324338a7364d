"""Short runs of the simulation of whole nodes.  `make mutants` checks that it finds planted faults."""

import pytest
import trio

from dsdb.env import Address
from tests.node.hosts import Host, Hosts, has_replicas, until
from tests.node.hosts import simulate as on_hosts
from tests.sim.nodes.clients.node_clients import STATEMENT_S, execute
from tests.sim.nodes.clients.sql_clients import Session
from tests.sim.nodes.node_runs import FAULTS, quiet, simulate_until
from tests.sim.nodes.node_sim import simulate

__all__ = ["quiet"]

SETS = dict.fromkeys(("append acknowledged", "increment acknowledged", "insert acknowledged", "txn: parallel_commits"), 20) | {
    "lists changed": 10
}
TRANSFERS = dict.fromkeys(("money moved", "pairs", "rows inserted", "rows scanned"), 10)
"""Events of two groups of clients, with the least number to see."""
SCHEMA_EVENTS = {
    "rare: node of a schema change died": 1,
    "rare: schema change taken over": 1,
    "rare: statement with a DELETE_ONLY index": 1,
    "rare: statement with a WRITE_ONLY index": 1,
    "rare: transaction outlived a schema change": 1,
    "schema: indexes checked": 1,
    "schema: rows written in a block": 1,
}


def test_properties_hold_under_faults() -> None:
    simulate_until(SETS, 91, 1.5, FAULTS, ("insert", "count", "append", "lists"))


@pytest.mark.long
def test_transfers_and_scans_stay_correct_under_faults() -> None:
    simulate_until(TRANSFERS, 100, 2, FAULTS, ("transfers", "pairs", "rows"))


@pytest.mark.long
def test_hosts_that_leave_and_come_back_lose_nothing_and_leave_nothing_behind(monkeypatch: pytest.MonkeyPatch) -> None:
    # A change of members takes many seconds, in which one client of each kind writes enough.
    monkeypatch.setattr("tests.sim.nodes.clients.node_clients.CLIENTS", 1)
    wanted = {"rare: host was to be decommissioned": 1, "rare: host was away for long": 1, "insert acknowledged": 1}
    simulate_until(wanted, 2, 5, ("members",), ("insert", "count"))


@pytest.mark.long
def test_writers_wait_for_flushed_transactions_while_flushes_fail() -> None:
    simulate_until({"rare: PENDING record waited for": 1, "flush failed": 1}, 7001, 4, ("quorum",), ("append",))


@pytest.mark.long
def test_a_statement_ends_although_two_of_its_steps_meet_outages() -> None:
    async def body(hosts: Hosts) -> None:
        one = await hosts.start(Host("h1", Address("10.0.0.1", 7432)))
        others = [await hosts.start(Host(f"h{number}", Address(f"10.0.0.{number}", 7432)), one) for number in (2, 3)]
        await until(lambda: has_replicas(one, {1, 2, 3}))
        session = Session(one.node)
        await session.run("CREATE TABLE t (id SERIAL PRIMARY KEY)")
        began = trio.current_time()
        async with trio.open_nursery() as nursery:
            # The first outage meets nextval, and the second one the write.
            nursery.start_soon(execute, one.node, "INSERT INTO t SELECT nextval('t_id_seq') + length(pg_sleep(4)::text)")
            for up_s in (4, 0):
                for host in others:
                    hosts.kill(host)
                await trio.sleep(5)
                for host in others:
                    nursery.start_soon(hosts.start, host)
                await trio.sleep(up_s)
        assert STATEMENT_S < trio.current_time() - began < 2 * STATEMENT_S
        assert await session.run("SELECT count(*) FROM t") == [(1,)]

    on_hosts(body)


@pytest.mark.long
def test_sequences_count_in_order_under_faults() -> None:
    wanted = {"numbers: inserted": 20, "numbers: taken": 20, "numbers: set": 1, "fault: crash": 1, "transferred": 1}
    simulate_until(wanted, 1, 3, ("crash", "transfer"), ("numbers",))


@pytest.mark.long
def test_without_a_quorum_statements_fail_in_time_and_all_comes_back() -> None:
    """B22: statements hang while a range has no quorum."""
    model = simulate(4, 4, ("quorum",), clients=("insert", "count"))
    assert model.events["fault: quorum"] >= 1
    assert model.events["error: CannotConnectNowError"] >= 1


@pytest.mark.long
def test_a_wall_clock_that_jumps_by_an_hour_stops_and_breaks_nothing() -> None:
    """B24: nodes end, or reads break, when clocks are apart."""
    wanted = {"fault: wall clock": 1, "append acknowledged": 10, "increment acknowledged": 10, "money moved": 10}
    simulate_until(wanted, 2, 2, ("wall clock", "transfer"), ("count", "append", "transfers"))


@pytest.mark.long
def test_changes_of_the_catalogue_in_transactions() -> None:
    simulate_until({"jobs drained": 1, "table made: there": 2}, 16, 3, ("transfer", "crash"), ("ddl",))


@pytest.mark.long
def test_statements_that_change_many_rows_lose_none() -> None:
    wanted = {
        "bulk: large transaction": 20,
        "rare: changes merged into a block": 20,
        "rare: block intent rolled back": 3,
        "fault: crash": 1,
    }
    simulate_until(wanted, 1, 4, ("crash", "transfer", "split"), ("bulk",))


@pytest.mark.long
def test_listeners_hear_everything_or_are_disconnected() -> None:
    wanted = {"notify: heard": 200, "notify: listeners at the end": 3, "rare: listener disconnected": 1, "split done": 1, "transferred": 1}
    simulate_until(wanted, 1, 6, ("gateway", "partition", "split", "storm"), ("notify",))


@pytest.mark.long
def test_schema_changes_beside_writes_and_crashes() -> None:
    """B10, B11: an index misses rows that were written while it was built, or while nodes died."""
    simulate_until(SCHEMA_EVENTS, 30, 3, ("schema change", "transfer"), ("schema", "transfers"))
