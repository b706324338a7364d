"""The benchmark's arithmetic: medians, ratios, CPU time and latencies."""

import array
import itertools
import os
import subprocess
import sys
import time
from pathlib import Path
from types import SimpleNamespace

import duckdb
import pytest

from bench import clients, rows
from bench.background import Run
from bench.clients import FAILURES_IN_A_ROW_MAX, SliceOrder, run_slice
from bench.machine import MachineState, ProcessTimes, filesystem_of, memory_mib, other_load, read_machine
from bench.results import ratios, summarise
from bench.workloads import Argument
from tests.bench.result_lines import line


def test_ratios_are_taken_within_a_turn_so_that_noise_hits_both_sides() -> None:
    lines = [
        line("dsdb", 0, 1000),
        line("etcd", 0, 500),
        line("dsdb", 1, 100),
        line("etcd", 1, 50),
        line("dsdb", 2, 900),
        line("etcd", 2, 300),
    ]
    (found,) = ratios(lines)
    assert (found.dsdb, found.peer, found.median, found.lowest, found.highest) == ("dsdb", "etcd", 2.0, 2.0, 3.0)
    assert [(entry.contender, entry.rate, entry.cpu_us) for entry in summarise(lines)] == [("dsdb", 900, 120.0), ("etcd", 300, 120.0)]


def test_a_turn_without_a_result_of_one_side_is_left_out() -> None:
    (found,) = ratios([line("dsdb", 0, 1000), line("etcd", 0, 500), line("dsdb", 1, 7000)])
    assert found.median == found.highest == 2.0


def test_cpu_time_of_an_ended_child_counts_once_and_only_for_its_parent() -> None:
    def moment(*processes: tuple[int, int, float, float]) -> MachineState:
        table = {pid: ProcessTimes(name=f"p{pid}", parent=parent, cpu_s=cpu, waited_cpu_s=waited) for pid, parent, cpu, waited in processes}
        return MachineState(processes=table, busy_s=0.0, steal_s=0.0)

    before = moment((10, 1, 5.0, 0.0), (11, 10, 80.0, 0.0), (12, 11, 1.0, 0.0))
    after = moment((10, 1, 5.0, 80.5), (12, 10, 1.0, 0.0))
    assert before.tree([10]) == {10, 11, 12}
    assert after.tree_cpu_s([10]) - before.tree_cpu_s([10]) == pytest.approx(0.5)
    assert other_load(before, after, 1.0).names == "", "CPU time of an ended child is not other load"


def test_cpu_time_of_running_and_ended_children_is_read_from_proc() -> None:
    spin = "import time\nend = time.process_time() + 0.2\nwhile time.process_time() < end: pass\nprint('done', flush=True)\ninput()"
    before = read_machine()
    with subprocess.Popen([sys.executable, "-c", spin], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as child:
        assert child.stdout is not None
        assert child.stdout.readline() == "done\n"
        running = read_machine()
        assert child.pid in running.tree([os.getpid()])
        used = running.tree_cpu_s([child.pid])
        resident, proportional = memory_mib([child.pid])
        child.communicate("\n")
    after = read_machine()
    assert 0.15 < used < 2.0
    assert resident >= proportional > 1.0
    assert after.tree_cpu_s([os.getpid()]) - before.tree_cpu_s([os.getpid()]) >= used - 0.02
    assert filesystem_of(Path("/proc/self")) == "proc"


class CountingClient:
    """A client whose every n-th operation fails."""

    errors: tuple[type[Exception], ...] = (ConnectionError,)

    def __init__(self, fails_every: int) -> None:
        self.keys: list[int] = []
        self.fails_every = fails_every

    def operate(self, key: int) -> None:
        self.keys.append(key)
        if len(self.keys) % self.fails_every == 0:
            raise ConnectionError("lost")

    def close(self) -> None:
        pass


def order(argument: Argument, seconds: float) -> SliceOrder:
    return SliceOrder(operation="operate", argument=argument, rows=7, step=10, start_at=0.0, seconds=seconds)


@pytest.fixture
def counted_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let each operation take a second."""
    monkeypatch.setattr(clients, "time", SimpleNamespace(**vars(time) | {"perf_counter": itertools.count().__next__}))


@pytest.mark.usefixtures("counted_clock")
def test_a_slice_has_latencies_of_successes_and_a_count_of_failures() -> None:
    client = CountingClient(3)
    report, base = run_slice(client, order("counted", 10), 1000)
    latencies = array.array("d", report.latencies)
    assert len(latencies) + report.failures == len(client.keys)
    assert report.failures == len(client.keys) // 3
    assert client.keys == list(range(1000, base, 10))
    assert report.error == "ConnectionError: lost"
    assert sum(latencies) == report.elapsed_s - report.failures, "latencies do not include the time of failures"


@pytest.mark.usefixtures("counted_clock")
def test_a_slice_of_zero_seconds_runs_once_and_uses_the_ordered_keys() -> None:
    client = CountingClient(10**9)
    run_slice(client, order("rows", 0.0), 0)
    assert client.keys == [7]
    run_slice(client, order("drawn", 1_000), 0)
    assert set(client.keys[1:]) == set(range(7))


def test_a_client_that_always_fails_gives_up() -> None:
    client = CountingClient(1)
    with pytest.raises(ConnectionError):
        run_slice(client, order("counted", 60.0), 0)
    assert len(client.keys) == FAILURES_IN_A_ROW_MAX


@pytest.mark.long
def test_both_ways_to_fill_the_wide_table_write_the_same_rows() -> None:
    with duckdb.connect() as connection:
        connection.execute(rows.WIDE_TABLE)
        connection.execute(rows.BULK_TABLE)
        for statement in rows.wide_fill(300):
            connection.execute(statement)
        connection.execute(rows.wide_insert("bulk", 0, 300))
        assert connection.execute("SELECT count(*) FROM (FROM wide INTERSECT FROM bulk)").fetchone() == (300,)


def test_ranges_begin_at_bounds_of_bulk_inserts() -> None:
    assert rows.wide_bounds(rows.WIDE_ROWS) == [200_000, 400_000]
    assert all(bound % rows.BULK_ROWS == 0 for bound in rows.wide_bounds(12_000))


def test_the_benchmark_of_long_work_reports_missed_goals() -> None:
    good = Run(p99_ms=60.0, worst_ms=90.0, after_p99_ms=6.0, loaded_s=4.5, idle_s=3.0, postgres_s=0.3, processor_s=5.0, failures=[])
    assert good.missed_goals(6.0, has_time_goal=True) == []
    bad = good._replace(p99_ms=61.0, after_p99_ms=61.0, loaded_s=5.1, failures=["lost"])
    assert bad.missed_goals(6.0, has_time_goal=True) == ["p99", "p99 afterwards", "PostgreSQL's time", "idle time", "lost"]
    assert bad.missed_goals(7.0, has_time_goal=False) == ["lost"]
