"""What do several processes add?  `python -m bench.cores [--processes 2] [--clients 16] [--seconds 1] [--turns 11]`.

One node and one machine of `--processes` answer the same reads in turns, each through one port.  The clients are pgbench's, with prepared
statements, because clients in Python would take as much of the processors as the server.  A figure is the median over the turns of the
ratio of the rates.  Before the first turn, the machine runs long enough for load to split its table.  It takes three minutes.

The clients and the host leave less than a whole core to each process.  So a third side shows the most that this machine can give: as many
separate nodes, which each have all rows and exchange no messages.

Goal: GOAL times the rate for each kind of read.  The exit code is 1 if the goal is missed.
"""

import contextlib
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import click

import dsdb
from bench.machine import other_load, read_machine
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep
from dsdb.cli.processes import NodeProcess

GOAL = 1.5
ROWS = 20_000
READS = {
    "by key": "SELECT v FROM kv WHERE id = :id",
    "100 rows in order": "SELECT v FROM kv WHERE id BETWEEN :id AND :id + 99 ORDER BY v",
    "a join of 20 rows": "SELECT kv.v, kinds.name FROM kv JOIN kinds ON kinds.id = kv.kind WHERE kv.id BETWEEN :id AND :id + 19",
}
ONE, MACHINE, SEPARATE = "one process", "machine", "separate nodes"
KEPT_TURNS_MIN = 11
"""Figures of fewer turns do not go into the table."""
WARM_UP_S = 30
"""Short slices would split the machine's table at some turn, or never.  After steady load for this long, its ranges are as in real use."""


class Measured(NamedTuple):
    """One slice: statements a second, and the server's CPU for each."""

    rate: float
    cpu_us: float


def fill(server: NodeProcess) -> None:
    """Create and fill the tables."""
    with dsdb.connect(f"dsdb://{server.address}", autocommit=True) as connection:
        connection.execute("CREATE TABLE kinds (id int PRIMARY KEY, name text)")
        connection.execute("INSERT INTO kinds SELECT n, 'kind ' || n FROM generate_series(0, 99) n")
        connection.execute("CREATE TABLE kv (id int PRIMARY KEY, kind int, v text)")
        connection.execute(f"INSERT INTO kv SELECT n, n % 100, md5(n::text) FROM generate_series(1, {ROWS}) n")
        connection.execute("ANALYZE")


def measure(servers: Sequence[NodeProcess], script: Path, clients: int, seconds: int) -> Measured:
    """Run one slice, with the clients divided among the servers.  Raises RuntimeError if a statement fails."""

    def run(server: NodeProcess) -> tuple[float, int]:
        command = ["pgbench", "-n", "-M", "prepared", "-c", str(max(clients // len(servers), 1)), "-T", str(seconds), "-f", str(script)]
        done = subprocess.run([*command, f"postgresql://root@{server.address}/defaultdb"], capture_output=True, text=True, check=False)
        rate, count = re.search(r"tps = ([\d.]+)", done.stdout), re.search(r"actually processed: (\d+)", done.stdout)
        if done.returncode or rate is None or count is None:
            raise RuntimeError(f"pgbench failed: {done.stderr}")
        return float(rate[1]), int(count[1])

    pids = [server.pid for server in servers]
    before = read_machine().tree_cpu_s(pids)
    with ThreadPoolExecutor(len(servers)) as threads:
        rates, counts = zip(*threads.map(run, servers))
    return Measured(sum(rates), (read_machine().tree_cpu_s(pids) - before) * 1e6 / sum(counts))


def write_script(name: str, script: Path) -> Path:
    """Write pgbench's script for one kind of read."""
    script.write_text(f"\\set id random(1, {ROWS - 100})\n{READS[name]}\n")
    return script


def compare(name: str, sides: Mapping[str, list[NodeProcess]], script: Path, clients: int, seconds: int, turns: int) -> dict[str, float]:
    """Run one kind of read in turns, print its figures, and return each side's rate as a multiple of that of ONE."""
    write_script(name, script)
    found: dict[str, list[Measured]] = {side: [] for side in sides}
    for turn in range(turns):
        for side in list(sides)[:: -1 if turn % 2 else 1]:
            found[side].append(measure(sides[side], script, clients, seconds))
    ratios = {side: statistics.median(own.rate / one.rate for own, one in zip(slices, found[ONE])) for side, slices in found.items()}
    click.echo(name)
    for side, slices in found.items():
        rate, cpu_us = map(statistics.median, zip(*slices))
        click.echo(f"  {side:16} {rate:6,.0f}/s, {cpu_us:5,.0f} µs of CPU each: × {ratios[side]:.2f}")
    return ratios


@click.command()
@click.option("--processes", type=click.IntRange(2, 16), default=2, show_default=True)
@click.option("--clients", type=click.IntRange(1, 256), default=16, show_default=True)
@click.option("--seconds", type=click.IntRange(min=1), default=1, show_default=True, help="Length of a slice.")
@click.option("--turns", type=click.IntRange(min=1), default=KEPT_TURNS_MIN, show_default=True, help="Slices of each side.")
def main(processes: int, clients: int, seconds: int, turns: int) -> None:
    """Compare several processes with one."""
    if shutil.which("pgbench") is None:
        raise click.ClickException("pgbench is not on the PATH: Debian has it in /usr/lib/postgresql/*/bin")
    end_servers_on_sigterm()
    with tempfile.TemporaryDirectory(prefix="dsdb-cores-") as name, contextlib.ExitStack() as stack:
        scratch = Path(name)
        machine = NodeProcess(scratch / "machine", options=("--processes", str(processes)))
        separate = [NodeProcess(scratch / str(number)) for number in range(processes)]
        sides = {ONE: separate[:1], MACHINE: [machine], SEPARATE: separate}
        try:
            for server in (machine, *separate):
                stack.callback(server.terminate)
                fill(server.start())
            measure([machine], write_script("by key", scratch / "script.sql"), clients, WARM_UP_S)
            before, began = read_machine(), time.monotonic()
            ratios = {read: compare(read, sides, scratch / "script.sql", clients, seconds, turns) for read in READS}
        except RuntimeError as error:
            raise click.ClickException(str(error)) from error
        click.echo(f"meanwhile: {other_load(before, read_machine(), time.monotonic() - began)}")
    if turns >= KEPT_TURNS_MIN:
        for read, ratio in ratios.items():
            beside = f"{SEPARATE} {ratio[SEPARATE]:.2f}×, goal {GOAL}×"
            keep(f"reads with {processes} processes, {read}", f"{ratio[MACHINE]:.2f}× {ONE}", beside)
    if missed := [read for read, ratio in ratios.items() if ratio[MACHINE] < GOAL]:
        click.echo(f"missed: less than {GOAL} times the rate for {', '.join(missed)}")
    sys.exit(1 if missed else 0)


if __name__ == "__main__":
    main()
