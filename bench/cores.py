"""What do several processes add?  `python -m bench.cores [--processes 2] [--clients 16] [--seconds 2] [--turns 3]`.

One node and one machine of `--processes` answer the same reads in turns, each through one port.  The clients are pgbench's, with prepared
statements, because clients in Python would take as much of the processors as the server.  A figure is the median over the turns of the
ratio of the rates.  It takes 50 seconds.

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
KEPT_TURNS_MIN = 3
"""Figures of fewer turns do not go into the table."""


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


def measure(server: NodeProcess, script: Path, clients: int, seconds: int) -> Measured:
    """Run one slice.  Raises RuntimeError if a statement fails."""
    host, _, port = server.address.rpartition(":")
    command = ["pgbench", "-n", "-M", "prepared", "-h", host, "-p", port, "-U", "root", "-c", str(clients), "-T", str(seconds)]
    before = read_machine().tree_cpu_s([server.pid])
    done = subprocess.run([*command, "-f", str(script), "defaultdb"], capture_output=True, text=True, check=False)
    cpu_s = read_machine().tree_cpu_s([server.pid]) - before
    rate, count = re.search(r"tps = ([\d.]+)", done.stdout), re.search(r"actually processed: (\d+)", done.stdout)
    if done.returncode or rate is None or count is None:
        raise RuntimeError(f"pgbench failed: {done.stderr}")
    return Measured(float(rate[1]), cpu_s * 1e6 / int(count[1]))


def compare(name: str, servers: list[NodeProcess], script: Path, clients: int, seconds: int, turns: int) -> float:
    """Run one kind of read in turns, print its figures, and return the ratio of the rates."""
    script.write_text(f"\\set id random(1, {ROWS - 100})\n{READS[name]}\n")
    found: dict[NodeProcess, list[Measured]] = {server: [] for server in servers}
    for turn in range(turns):
        for server in servers[:: -1 if turn % 2 else 1]:
            found[server].append(measure(server, script, clients, seconds))
    ratio: float = statistics.median(several.rate / one.rate for one, several in zip(*found.values()))
    sides = [Measured(*map(statistics.median, zip(*slices))) for slices in found.values()]
    click.echo(f"{name:18} {' and '.join(f'{side.rate:6,.0f}/s ({side.cpu_us:,.0f} µs of CPU)' for side in sides)}: × {ratio:.2f}")
    return ratio


@click.command()
@click.option("--processes", type=click.IntRange(2, 16), default=2, show_default=True)
@click.option("--clients", type=click.IntRange(1, 256), default=16, show_default=True)
@click.option("--seconds", type=click.IntRange(min=1), default=2, show_default=True, help="Length of a slice.")
@click.option("--turns", type=click.IntRange(min=1), default=3, show_default=True, help="Slices of each server.")
def main(processes: int, clients: int, seconds: int, turns: int) -> None:
    """Compare several processes with one."""
    if shutil.which("pgbench") is None:
        raise click.ClickException("pgbench is not on the PATH: Debian has it in /usr/lib/postgresql/*/bin")
    end_servers_on_sigterm()
    with tempfile.TemporaryDirectory(prefix="dsdb-cores-") as name, contextlib.ExitStack() as stack:
        scratch = Path(name)
        servers = [NodeProcess(scratch / str(count), options=("--processes", str(count))) for count in (1, processes)]
        try:
            for server in servers:
                stack.callback(server.terminate)
                fill(server.start())
            before, began = read_machine(), time.monotonic()
            ratios = {read: compare(read, servers, scratch / "script.sql", clients, seconds, turns) for read in READS}
        except RuntimeError as error:
            raise click.ClickException(str(error)) from error
        click.echo(f"meanwhile: {other_load(before, read_machine(), time.monotonic() - began)}")
    if turns >= KEPT_TURNS_MIN:
        for read, ratio in ratios.items():
            keep(f"reads with {processes} processes, {read}", f"{ratio:.2f}× one process", f"goal {GOAL}×")
    if missed := [read for read, ratio in ratios.items() if ratio < GOAL]:
        click.echo(f"missed: less than {GOAL} times the rate for {', '.join(missed)}")
    sys.exit(1 if missed else 0)


if __name__ == "__main__":
    main()
