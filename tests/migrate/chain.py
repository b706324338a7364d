"""`make chain`: changes flow through five servers, and each of them is killed in turn.

    pgbench ─▶ PostgreSQL ─ dsdb migrate ─▶ three nodes ─ publication ─▶ another PostgreSQL
                                               ▲ reader                      ▲ reader

A transaction of pgbench adds one amount to an account, a teller, a branch and the history.  So these four sums are equal in every read
of a copy, unless a transaction arrives in parts.  A lost or repeated one shows at the end, when the three databases must be equal.
Before each kill and after each restart, new transactions must have reached the last server.  The exit code is 1 for a fault.
"""

import contextlib
import random
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path

import click
import psycopg

from bench.sides.port import end_servers_on_sigterm
from dsdb.cli.processes import NodeProcess, ProcessCluster
from tests.differential.postgres import PostgresServer
from tests.migrate.databases import LOGICAL, conninfo_of, is_copied, migrate, new_database, run, wait_until

ACCOUNTS = 100_000
"""As many as pgbench makes at scale 1."""
AMOUNTS = {"pgbench_accounts": "abalance", "pgbench_tellers": "tbalance", "pgbench_branches": "bbalance", "pgbench_history": "delta"}
SUMS = "SELECT " + ", ".join(f"(SELECT coalesce(sum({column}), 0) FROM {table})" for table, column in AMOUNTS.items())
HISTORY = "SELECT count(*) FROM pgbench_history"
STEP_TRANSACTIONS = 8
"""So many must pass between two events."""
TRANSACTIONS_PER_READ = 5


class Pgbench(threading.Thread):
    """Runs pgbench's default script, and starts it again when its server has crashed."""

    def __init__(self, server: PostgresServer, conninfo: str, folder: Path, *, accounts: int, rate: float) -> None:
        super().__init__(daemon=True)
        program, script = server.programs / "pgbench", folder / "script.sql"
        subprocess.run([program, "-i", "-q", conninfo], capture_output=True, check=True)
        run(conninfo, f"DELETE FROM pgbench_accounts WHERE aid > {accounts}; ALTER TABLE pgbench_history REPLICA IDENTITY FULL")
        shown = subprocess.run([program, "--show-script=tpcb-like"], capture_output=True, text=True, check=True)
        script.write_text((shown.stdout + shown.stderr).replace(f"{ACCOUNTS} * :scale", str(accounts)))
        self._command = [program, "-n", "-c", "2", "-T", "86400", "-R", str(rate), "-f", script, conninfo]
        self._stopping = threading.Event()

    def run(self) -> None:
        while not self._stopping.is_set():
            with subprocess.Popen(self._command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
                while not self._stopping.wait(0.2) and process.poll() is None:
                    pass
                process.kill()

    def stop(self) -> None:
        self._stopping.set()
        self.join()


class Reader(threading.Thread):
    """Reads the four sums of a copy again and again."""

    def __init__(self, name: str, conninfo: str, pause_s: float) -> None:
        super().__init__(name=name, daemon=True)
        self._conninfo, self._pause_s, self._stopping = conninfo, pause_s, threading.Event()
        self.reads = 0
        self.faults: list[str] = []

    def run(self) -> None:
        while not self._stopping.wait(self._pause_s):
            try:
                [sums] = run(self._conninfo, SUMS)
            except psycopg.OperationalError:
                continue  # its server is down
            except psycopg.Error as error:
                self.faults.append(f"a read of {self.name} has failed: {error}")
                continue
            self.reads += 1
            if len(set(sums)) != 1:
                self.faults.append(f"a read of {self.name} does not balance: {sums}")

    def stop(self) -> None:
        self._stopping.set()
        self.join()


def run_chain(folder: Path, *, rounds: int, seed: int, accounts: int, rate: float, say: Callable[[str], None]) -> list[str]:
    """Run the chain, and return its faults.  Raises TimeoutError if the changes stop flowing."""
    with contextlib.ExitStack() as exits:
        cluster = ProcessCluster(folder, nodes=3)
        exits.callback(cluster.kill)
        first, last = (exits.enter_context(PostgresServer(settings=LOGICAL)) for _ in range(2))
        source, middle, copy = new_database(first, "bank"), conninfo_of(cluster, "bank"), new_database(last, "bank")
        load = Pgbench(first, source, folder, accounts=accounts, rate=rate)
        cluster.wait_replicated(3)
        load.start()
        exits.callback(load.stop)
        say(migrate(source, middle).rstrip())
        subprocess.run([last.programs / "pgbench", "-i", "-I", "dtp", copy], capture_output=True, check=True)
        run(middle, "SET default_transaction_read_only = off; COMMIT; CREATE PUBLICATION onward FOR ALL TABLES")
        run(copy, f"CREATE SUBSCRIPTION onward CONNECTION '{middle}' PUBLICATION onward")
        wait_until(lambda: is_copied(copy), "the first copy of the last server")
        copies = {"dsdb": middle, "the last PostgreSQL": copy}
        readers = [Reader(name, conninfo, TRANSACTIONS_PER_READ / rate) for name, conninfo in copies.items()]
        for reader in readers:
            reader.start()
            exits.callback(reader.stop)
        servers = {"the first PostgreSQL": first, "the last PostgreSQL": last} | {f"node {node.node_id}": node for node in cluster.nodes}
        chance = random.Random(seed)
        for name in [name for _ in range(rounds) for name in chance.sample(sorted(servers), len(servers))]:
            say(f"{name} was killed; {_kill_and_restart(servers[name], source, copy):.1f} s later, new changes had reached the last server")
        load.stop()
        wait_until(lambda: not run(source, "SELECT FROM pg_stat_activity WHERE application_name = 'pgbench'"), "the end of pgbench")
        faults = _differences(source, copies)
        say(f"{run(source, HISTORY)[0][0]:,} transactions; reads: {', '.join(f'{one.reads:,} of {one.name}' for one in readers)}")
        return faults + [fault for one in readers for fault in (one.faults if one.reads else [f"no read of {one.name} has succeeded"])]


def _kill_and_restart(server: PostgresServer | NodeProcess, source: str, copy: str) -> float:
    began = time.monotonic()
    server.kill()
    if isinstance(server, NodeProcess):
        _wait_flowing(source, copy)  # two nodes must do
        took_s = time.monotonic() - began
        server.start()
        wait_until(lambda: run(f"postgresql://root@{server.address}/bank", HISTORY), "the node")
        return took_s
    server.start()
    _wait_flowing(source, copy)
    return time.monotonic() - began


def _wait_flowing(source: str, copy: str) -> None:
    wanted = run(source, HISTORY)[0][0] + STEP_TRANSACTIONS
    wait_until(lambda: run(copy, HISTORY)[0][0] >= wanted, "new transactions at the last server", pause_s=0.3)


def _differences(source: str, copies: dict[str, str]) -> list[str]:
    faults, wanted = [], run(source, HISTORY)
    for name, copy in copies.items():
        with contextlib.suppress(TimeoutError):
            wait_until(lambda copy=copy: run(copy, HISTORY) >= wanted, "the last transaction")
        for table in AMOUNTS:
            here, there = (sorted(run(one, f"SELECT * FROM {table}"), key=repr) for one in (source, copy))
            if here != there:
                faults.append(f"{table} of {name} has {len(there)} rows, the source {len(here)}; {len(set(here) ^ set(there))} differ")
    return faults


@click.command()
@click.option("--rounds", type=click.IntRange(min=1), default=2, show_default=True, help="How often each server is killed.")
@click.option("--seed", type=int, default=1, show_default=True, help="Chooses the order of the kills.")
@click.option("--accounts", type=click.IntRange(1, ACCOUNTS), default=ACCOUNTS, show_default=True)
@click.option("--rate", type=click.FloatRange(min=1), default=100.0, show_default=True, help="Transactions a second.")
def main(rounds: int, seed: int, accounts: int, rate: float) -> None:
    """Kill each server of a chain of replication."""
    end_servers_on_sigterm()
    with tempfile.TemporaryDirectory(prefix="dsdb-chain-") as folder:
        faults = run_chain(Path(folder), rounds=rounds, seed=seed, accounts=accounts, rate=rate, say=click.echo)
    click.echo("\n".join(faults[:20]) or "Every read has balanced, and the three databases are equal.")
    sys.exit(1 if faults else 0)


if __name__ == "__main__":
    main()
