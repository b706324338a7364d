"""`dsdb start --processes`: several nodes serve at one port, and start, stop and crash as one machine."""

import json
import os
import re
import signal
import ssl
import subprocess
import urllib.error
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import psycopg
import pytest
from prometheus_client.parser import text_string_to_metric_families

import dsdb
from dsdb.cli.processes import LAUNCHER, NodeProcess
from dsdb.env.control_groups import usable_cores
from dsdb.tls.authority import Authority, Validity
from tests.cluster.cut_cluster import free_ports, wait_equal, wait_until

pytestmark = [pytest.mark.long, pytest.mark.skipif(not Path("/proc/self/stat").exists(), reason="finds processes in /proc")]

Machines = Callable[..., NodeProcess]


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    """Return a function that describes a machine, by the name of its store and its options."""
    with ExitStack() as stack:

        def machine(name: str, *options: str, **others: Any) -> NodeProcess:
            node = NodeProcess(tmp_path / name, options=options, **{"listen": f"127.0.0.1:{free_ports(5)}", **others})
            stack.callback(node.kill)
            return node

        yield machine


def rows(machine: NodeProcess, sql: str) -> list[Any]:
    with dsdb.connect(f"dsdb://{machine.address}", autocommit=True) as connection:
        cursor = connection.execute(sql)
        return cursor.fetchall() if cursor.description else []


def parent_of(pid: int) -> int | None:
    """Return None if the process has ended."""
    with suppress(OSError):
        state, parent = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[:2]
        return None if state == "Z" else int(parent)
    return None


def is_member(pid: int, machine: NodeProcess) -> bool:
    """Unlike the supervisor's other children (`tests.forked`), a member has its own process group in the supervisor's session."""
    with suppress(OSError):
        return parent_of(pid) == machine.pid and os.getpgid(pid) == pid != os.getsid(pid)
    return False


def members_of(machine: NodeProcess) -> list[int]:
    """Return the members in the order of their starts.  Process ids wrap around."""
    pids = [int(name) for name in os.listdir("/proc") if name.isdecimal() and is_member(int(name), machine)]
    pid_max = int(Path("/proc/sys/kernel/pid_max").read_text())
    return sorted(pids, key=lambda pid: (pid - machine.pid) % pid_max)


def gateway_of(connection: Any) -> int:
    [(node_id,)] = connection.execute("SELECT node_id FROM system.sessions WHERE pid = pg_backend_pid()").fetchall()
    return int(node_id)


def replicas(machine: NodeProcess, table: str | None = None) -> list[list[str]]:
    with dsdb.connect(f"dsdb://{machine.address}", autocommit=True) as connection:
        cursor = connection.execute("SHOW RANGES" + (f" FROM TABLE {table}" if table else ""))
        column = [column[0] for column in cursor.description or ()].index("replicas")
        return [re.findall(r"\d+", str(row[column])) for row in cursor.fetchall()]


def fill_and_spread(machine: NodeProcess) -> None:
    """Create a table of 100 rows, and wait until the coordinator has given a part of it to the second process."""
    rows(machine, "CREATE TABLE t (id int PRIMARY KEY)")
    rows(machine, "INSERT INTO t SELECT generate_series(1, 100)")
    rows(machine, "ALTER TABLE t SPLIT AT VALUES (25), (50), (75)")
    wait_until(lambda: ["2"] in replicas(machine, "t"), timeout_s=120)


def test_connections_are_shared_evenly_and_avoid_a_drained_process(machines: Machines) -> None:
    machine = machines("m", "--processes", "2", "--memory", http=True).start()
    with ExitStack() as stack:

        def connect() -> int:
            return gateway_of(stack.enter_context(psycopg.connect(f"postgresql://root@{machine.address}/defaultdb", autocommit=True)))

        assert Counter(connect() for _ in range(6)) == {1: 3, 2: 3}

        def sessions() -> dict[str | None, float]:
            with urllib.request.urlopen(f"http://{machine.http_address}/metrics") as page:
                metrics = {family.name: family.samples for family in text_string_to_metric_families(page.read().decode())}
            return {sample.labels.get("process"): sample.value for sample in metrics.get("dsdb_sessions", ())}

        wait_equal(sessions, {"1": 3, "2": 3})
        subprocess.run([*LAUNCHER, "node", "drain", "2", "--url", f"dsdb://{machine.address}"], check=True, stdout=subprocess.PIPE)

        def is_avoided() -> bool:
            with suppress(psycopg.OperationalError):
                return [connect() for _ in range(4)] == [1] * 4
            return False

        wait_until(is_avoided)
    os.kill(members_of(machine)[1], signal.SIGKILL)
    wait_until(lambda: not machine.is_running and "because its data was in memory" in "".join(machine.lines))


def test_load_spreads_a_small_table_over_the_processes(machines: Machines) -> None:
    machine = machines("m", "--processes", "3", "--memory").start()
    # Of a smaller table, the client's process would read a copy, and the leaseholder would have no load.
    rows(machine, "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(0, 1999)")
    rows(machine, "ALTER CLUSTER CONFIGURE RANGES (load_requests = 50)")
    with psycopg.connect(f"postgresql://root@{machine.address}/defaultdb", autocommit=True) as connection:

        def is_spread() -> bool:
            for key in range(0, 1000, 3):
                assert connection.execute("SELECT id FROM t WHERE id = %s", [key * 37 % 1000]).fetchall() == [(key * 37 % 1000,)]
            return len({found[0] for found in replicas(machine, "t")}) > 1

        wait_until(is_spread, timeout_s=120)


def test_the_manuals_command_starts_a_process_for_each_core(machines: Machines) -> None:
    manual = Path(__file__).parents[2].joinpath("docs/operations/cores.md").read_text()
    [options] = re.findall(r"^dsdb start (.*)", manual, re.MULTILINE)
    cores = sorted(os.sched_getaffinity(0))[: min(usable_cores(), 2)]
    machine = machines("m", *options.split(), launcher=("taskset", "-c", ",".join(map(str, cores)), *LAUNCHER)).start()
    wait_equal(lambda: rows(machine, "SELECT count(*) FROM system.nodes"), [(len(cores),)])


def test_a_store_grows_keeps_its_processes_and_shrinks_only_by_decommissioning(machines: Machines) -> None:
    single = machines("m").start()
    rows(single, "CREATE TABLE old AS SELECT 7 AS n")
    with pytest.raises(RuntimeError, match="in use by another process"):
        machines("m", "--processes", "3").start()
    single.terminate()
    grown = machines("m", "--processes", "2").start()
    fill_and_spread(grown)
    grown.terminate()
    with pytest.raises(RuntimeError, match="has 2 processes"):
        machines("m", "--processes", "1").start()
    kept = machines("m").start()
    assert rows(kept, "SELECT count(*), min(n) FROM t, old") == [(100, 7)]
    subprocess.run([*LAUNCHER, "node", "decommission", "2", "--url", f"dsdb://{kept.address}"], check=True, capture_output=True)
    kept.terminate()
    (kept.store / "processes/2").rename(kept.store.parent / "removed")
    shrunk = machines("m", "--processes", "1").start()
    assert rows(shrunk, "SELECT count(*), min(n) FROM t, old") == [(100, 7)]


def test_a_crash_restarts_all_processes_and_a_killed_supervisor_leaves_none(machines: Machines) -> None:
    machine = machines("m", "--processes", "2").start()
    fill_and_spread(machine)
    before = members_of(machine)
    os.kill(before[1], signal.SIGKILL)
    wait_until(lambda: "".join(machine.lines).count("run as one machine") == 2, timeout_s=120)
    after = members_of(machine)
    assert len(after) == 2
    assert not set(before) & set(after)
    assert rows(machine, "SELECT count(*) FROM t") == [(100,)]
    os.kill(after[0], signal.SIGSTOP)
    machine.kill()
    wait_until(lambda: all(parent_of(pid) is None for pid in after))
    assert rows(machine.start(), "SELECT count(*) FROM t") == [(100,)]


def test_a_stop_lets_a_statement_finish_that_needs_another_process(machines: Machines) -> None:
    machine = machines("m", "--processes", "2").start()
    rows(machine, "CREATE TABLE t (id int PRIMARY KEY)")
    with ExitStack() as stack, ThreadPoolExecutor() as pool:
        connections = [stack.enter_context(dsdb.connect(f"dsdb://{machine.address}", autocommit=True)) for _ in range(4)]
        by_node = {gateway_of(connection): connection for connection in connections}
        running = pool.submit(by_node[2].execute, "INSERT INTO t SELECT 1 FROM pg_sleep(2)")
        wait_until(lambda: bool(by_node[1].execute("SELECT 1 FROM pg_stat_activity WHERE query LIKE 'INSERT%'").fetchall()))
        # As systemd does.
        for pid in (machine.pid, *members_of(machine)):
            os.kill(pid, signal.SIGTERM)
        running.result()
        wait_until(lambda: not machine.is_running)
    machine.terminate()
    assert rows(machine.start(), "SELECT id FROM t") == [(1,)]


def test_both_protocols_pass_the_shared_port_with_tls(machines: Machines, tmp_path: Path) -> None:
    certs, authority = tmp_path / "certs", Authority.create(tmp_path / "ca", Validity(1))
    authority.create_node(certs, ["127.0.0.1"], Validity(1))
    authority.create_client(certs, "root", Validity(1))
    machine = machines("m", "--processes", "2", "--certs-dir", str(certs)).start()
    machine.send_signal(signal.SIGHUP)
    with ExitStack() as stack:
        native = [stack.enter_context(dsdb.connect(f"dsdb://{machine.address}/?certs_dir={certs}", autocommit=True)) for _ in range(2)]
        native[0].execute("ALTER ROLE root PASSWORD 'a long password'")
        url = f"postgresql://root@{machine.address}/defaultdb?sslmode=verify-full&sslrootcert={certs}/ca.crt"
        postgres = [stack.enter_context(psycopg.connect(url, password="a long password")) for _ in range(2)]
        assert [gateway_of(connection) for connection in (*native, *postgres)] == [1, 2, 1, 2]
    with pytest.raises(dsdb.OperationalError, match="TLS"):
        rows(machine, "SELECT 1")


def test_three_machines_with_one_command_never_share_a_range_and_survive_the_loss_of_one(machines: Machines) -> None:
    first = free_ports(9)
    addresses = [f"127.0.0.1:{first + 3 * number}" for number in range(3)]
    three = [machines(str(at), "--processes", "2", "--wait-for-init", listen=one, join=addresses) for at, one in enumerate(addresses)]
    for machine in three:
        machine.launch()
    subprocess.run([*LAUNCHER, "init", f"dsdb://{addresses[1]}"], check=True, capture_output=True)
    for machine in three:
        machine.wait_serving()
    rows(three[0], "CREATE TABLE t AS SELECT 7 AS n")
    wait_until(lambda: all(len(nodes) == 3 for nodes in replicas(three[0])), timeout_s=120)
    wait_equal(lambda: rows(three[0], "SELECT count(*) FROM system.nodes"), [(6,)])
    machine_of = {str(node): place.split(",")[0] for node, place in rows(three[0], "SELECT node_id, locality FROM system.nodes")}
    assert sorted(Counter(machine_of.values()).values()) == [2, 2, 2]
    assert all(len({machine_of[node] for node in nodes}) >= 3 for nodes in replicas(three[0]))
    wait_until(lambda: all(len(nodes) == 3 for nodes in replicas(three[1])))
    three[0].kill()
    wait_until(lambda: rows(three[2], "SELECT n FROM t") == [(7,)], timeout_s=120)


@pytest.mark.parametrize("has_tls", [False, True])
def test_probes_are_answered_for_all_processes_and_through_a_restart(machines: Machines, tmp_path: Path, has_tls: bool) -> None:
    certs, address = tmp_path / "certs", f"127.0.0.1:{free_ports(2)}"
    Authority.create(tmp_path / "ca", Validity(1)).create_node(certs, ["127.0.0.1"], Validity(1))
    context = ssl.create_default_context(cafile=certs / "ca.crt")
    machine = machines("m", "--processes", "2", "--http", address, *(("--certs-dir", str(certs)) if has_tls else ()), http=True).start()

    def probe(path: str) -> tuple[int, dict[str, Any]]:
        try:
            page = urllib.request.urlopen(f"{'https' if has_tls else 'http'}://{address}/health/{path}", context=context, timeout=120)
        except urllib.error.HTTPError as error:
            page = error
        with page:
            return page.status, json.load(page)

    wait_until(lambda: probe("ready")[0] == 200, timeout_s=120)
    wait_equal(lambda: [(each["process"], each.get("node")) for each in probe("ready")[1].get("processes", ())], [(1, 1), (2, 2)])
    first, second = members_of(machine)
    os.kill(second, signal.SIGSTOP)
    wait_until(lambda: probe("ready")[1]["reason"] == "process 2: it is starting, or does not answer", timeout_s=120)
    assert (probe("ready")[0], probe("live")[0]) == (503, 200)

    # Process 1 is slow to stop, and then to open its store: it waits for a writer of this pipe.
    current = machine.store / "db/CURRENT"
    content = current.read_bytes()
    os.kill(first, signal.SIGSTOP)
    current.unlink()
    os.mkfifo(current)
    os.kill(second, signal.SIGKILL)
    wait_until(lambda: "dsdb: waiting for process 1 to stop" in "".join(machine.lines), timeout_s=120)
    restarts = "the machine restarts, because process 2 was killed by signal 9; waiting for process 1 to "
    assert (probe("ready")[0], probe("ready")[1]["reason"].startswith(restarts)) == (503, True)
    with suppress(ProcessLookupError):
        os.kill(first, signal.SIGKILL)

    def is_opening() -> bool:
        assert probe("live")[0] == 200
        return "dsdb: waiting for process 1 to open its store" in "".join(machine.lines)

    wait_until(is_opening, timeout_s=120)
    assert probe("ready") == (503, {"status": "unavailable", "reason": f"{restarts}open its store", "version": dsdb.__version__})
    with current.open("wb") as pipe:
        current.with_suffix(".new").write_bytes(content)
        current.with_suffix(".new").rename(current)
        pipe.write(content)
    wait_until(lambda: probe("live")[0] != 200 or probe("ready")[0] == 200, timeout_s=120)
    assert probe("live")[0] == 200
