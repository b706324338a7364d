"""Runs pgbench and sysbench, unchanged."""

import re
import subprocess
from collections.abc import Sequence
from typing import NamedTuple

import click
import psycopg
from psycopg.conninfo import conninfo_to_dict

SYSBENCH_ROWS = 10_000
"""Its default."""
TIMEOUT_S = 300
MAIN_TABLES = {"pgbench": "pgbench_accounts", "sysbench": "sbtest1"}
PGBENCH_TABLES = (
    "CREATE TABLE pgbench_branches (bid INT PRIMARY KEY, bbalance INT, filler CHAR(88))",
    "CREATE TABLE pgbench_tellers (tid INT PRIMARY KEY, bid INT, tbalance INT, filler CHAR(84))",
    "CREATE TABLE pgbench_accounts (aid INT PRIMARY KEY, bid INT, abalance INT, filler CHAR(84))",
    "CREATE TABLE IF NOT EXISTS pgbench_history (tid INT, bid INT, aid INT, delta INT, mtime TIMESTAMP, filler CHAR(22))",
    "INSERT INTO pgbench_branches VALUES (1, 0, NULL)",
    "INSERT INTO pgbench_tellers SELECT g, 1, 0, NULL FROM generate_series(1, 10) AS s(g)",
    "INSERT INTO pgbench_accounts SELECT g, 1, 0, '' FROM generate_series(1, 100000) AS s(g)",
    "ANALYZE",
)
"""The result of `pgbench --initialize`, for older commits, which refuse its statements."""


class ToolError(Exception):
    """A tool has failed."""


class Load(NamedTuple):
    """A load of a tool.  takes_clients: it only reads, so its clients do not conflict."""

    program: str
    options: tuple[str, ...]
    takes_clients: bool


LOADS = {
    "pgbench -S": Load("pgbench", ("--select-only", "--protocol=simple"), takes_clients=True),
    "pgbench": Load("pgbench", (), takes_clients=False),
    "sysbench oltp_read_only": Load("sysbench", (), takes_clients=True),
}


def execute(url: str, script: Sequence[str]) -> None:
    """Run statements, each in a transaction of its own."""
    with psycopg.connect(url, autocommit=True) as connection:
        for sql in script:
            connection.execute(sql)


def prepare(program: str, url: str, *, is_other_commit: bool) -> None:
    """Let a tool create and analyze its tables.  Raises ToolError."""
    if program == "sysbench":
        output_of([*sysbench(url), "prepare"])
        execute(url, ["ANALYZE sbtest1"])
        return
    try:
        output_of(["pgbench", "--initialize", "--quiet", url])
    except ToolError:
        if not is_other_commit:
            raise
        click.echo("The other commit refuses `pgbench --initialize`, so it gets the same tables by plain SQL.")
        execute(url, PGBENCH_TABLES)


def rate(load: Load, url: str, seconds: int, clients: int) -> float:
    """Return transactions a second.  Raises ToolError."""
    clients = clients if load.takes_clients else 1
    if load.program == "pgbench":
        command, pattern = ["pgbench", *load.options, "--no-vacuum", f"--time={seconds}", f"--client={clients}", url], r"tps = ([\d.]+)"
    else:
        command, pattern = [*sysbench(url), f"--time={seconds}", f"--threads={clients}", "run"], r"transactions: +\d+ +\(([\d.]+) per sec"
    found = re.search(pattern, output := output_of(command))
    if found is None:
        raise ToolError(f"{load.program} printed no rate: {output}")
    return float(found[1])


def sysbench(url: str, script: str = "oltp_read_only") -> list[str]:
    """Return the start of a command of sysbench."""
    parts = conninfo_to_dict(url)
    server = [f"--pgsql-{option}={parts[key]}" for option, key in (("host", "host"), ("port", "port"), ("user", "user"), ("db", "dbname"))]
    return ["sysbench", script, "--db-driver=pgsql", f"--table-size={SYSBENCH_ROWS}", *server]


def output_of(command: list[str]) -> str:
    """Run a tool, and return what it printed.  Raises ToolError."""
    try:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False, timeout=TIMEOUT_S)
    except subprocess.TimeoutExpired as error:
        raise ToolError(f"{command[0]} has not ended after {TIMEOUT_S} s") from error
    if done.returncode:
        raise ToolError(f"{command[0]} failed: {(done.stderr or done.stdout).strip()[-500:]}")
    return done.stdout
