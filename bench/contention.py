"""`python -m bench.contention [--against COMMIT]`: pgbench and sysbench with clients that write the same rows and repeat no transaction.

Eight clients, spread over three nodes, run pgbench's default transaction at scale 1, and then sysbench's `oltp_read_write`.  dsdb runs them
in both isolation modes, in turns with one PostgreSQL at the same level: READ COMMITTED for `postgres`, and SERIALIZABLE for `strict`.
Failed transactions are counted by SQLSTATE.

Goals: no 40001 in `postgres` mode, and none in pgbench in `strict` mode.  The exit code is 1 if one is missed.
All nodes together should need at most 4 times PostgreSQL's processor time for a transaction of pgbench.
"""

import itertools
import re
import shutil
import statistics
import tempfile
from collections import Counter
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

import click

from bench.everyday import tools
from bench.machine import read_machine
from bench.sides.dsdb_cluster import DsdbSide
from bench.sides.port import SideMissing, end_servers_on_sigterm
from bench.sides.postgres import PostgresSide
from bench.table import keep

CLIENTS, TURNS, SECONDS = 8, 3, 10
WARM_UP_S = 2
"""For each database.  Meanwhile plans are cached, and the watches end that the table locks of the set-up have left."""
PROGRAMS = {"pgbench": "pgbench", "sysbench": "sysbench oltp_read_write"}
MODES = {"postgres": "postgres mode", "strict": "strict mode"}
SERIALIZABLE = "postgres at SERIALIZABLE"
PEERS = {MODES["postgres"]: "postgres", MODES["strict"]: SERIALIZABLE}
CONFLICT, DEADLOCK = "40001", "40P01"
SYSBENCH_SCRIPT = """
require("oltp_read_write")
function sysbench.hooks.before_restart_event(error) io.write("SQLSTATE " .. error.sql_state .. "\\n") end
"""
"""sysbench's own load, which also prints why a transaction failed."""


class Tally(NamedTuple):
    """The transactions of one slice.  failed: by SQLSTATE."""

    committed: int
    failed: Counter[str]


def tally_of(program: str, output: str) -> Tally:
    """Read the output of a tool.  Raises ToolError."""
    committed = re.search(r"actually processed: (\d+)" if program == "pgbench" else r"transactions: +(\d+)", output)
    if committed is None:
        raise tools.ToolError(f"{program} printed no count: {output}")
    failed = Counter(re.findall(r"SQLSTATE (\w{5})", output))
    for kind, count in re.findall(r"^number of (serialization|deadlock) failures: (\d+)", output, re.MULTILINE):
        failed[CONFLICT if kind == "serialization" else DEADLOCK] = int(count)
    return Tally(int(committed[1]), +failed)


def run_slice(program: str, urls: Sequence[str], clients: int, seconds: int, script: Path) -> Tally:
    """Run one process of a tool for each URL, with its share of the clients.  Raises ToolError."""

    def run(url: str, count: int) -> Tally:
        if program == "pgbench":
            command = ["pgbench", "--no-vacuum", "--failures-detailed", f"--time={seconds}", f"--client={count}", url]
        else:
            command = [*tools.sysbench(url, str(script)), f"--time={seconds}", f"--threads={count}", "run"]
        return tally_of(program, tools.output_of(command))

    shares = Counter(urls[client % len(urls)] for client in range(clients))
    with ThreadPoolExecutor(len(shares)) as threads:
        return total(list(threads.map(run, shares, shares.values())))


def total(tallies: Sequence[Tally]) -> Tally:
    """Add tallies up."""
    return Tally(sum(each.committed for each in tallies), sum((each.failed for each in tallies), Counter[str]()))


def start(stack: ExitStack, directory: Path, against: str | None) -> tuple[dict[str, list[str]], list[DsdbSide], PostgresSide]:
    """Start the servers.  Return the URLs of each database, the clusters, and PostgreSQL."""
    postgres = PostgresSide(directory, kv_rows=0, wide_rows=0)
    ours, *others = clusters = [DsdbSide(directory, kv_rows=0, wide_rows=0, commit=commit) for commit in dict.fromkeys([None, against])]
    for side in (postgres, *clusters):
        stack.callback(side.close)
        side.start()

    def urls(cluster: DsdbSide, database: str) -> list[str]:
        return [f"postgresql://root@{node.address}/{database}" for node in cluster.nodes]

    for mode in MODES:
        tools.execute(urls(ours, "defaultdb")[0], [f"CREATE DATABASE in_{mode}", f"ALTER DATABASE in_{mode} SET isolation_mode = '{mode}'"])
    found = {name: urls(ours, f"in_{mode}") for mode, name in MODES.items()} | {postgres.name: [postgres.address]}
    tools.execute(
        postgres.address, ["CREATE DATABASE in_strict", "ALTER DATABASE in_strict SET default_transaction_isolation = serializable"]
    )
    found[SERIALIZABLE] = [urlsplit(postgres.address)._replace(path="/in_strict").geturl()]
    return found | {other.name: urls(other, "defaultdb") for other in others}, clusters, postgres


def failures_in(tallies: Sequence[Tally]) -> str:
    """Return the share of the transactions that failed with each SQLSTATE."""
    committed, failed = total(tallies)
    return ", ".join(f"{count / (committed + failed.total()):.1%} {state}" for state, count in sorted(failed.items())) or "none fails"


def describe(slices: Mapping[str, Sequence[Tally]], name: str, seconds: int) -> tuple[str, str]:
    """Return a database's rate and failures, and its median ratio to each peer with the failures there."""
    ratios = [
        f"{statistics.median(own.committed / max(other.committed, 1) for own, other in zip(slices[name], theirs)):.2g}× {peer}"
        f" ({failures_in(theirs)})"
        for peer, theirs in slices.items()
        if name in PEERS and (peer == PEERS[name] or peer not in (*PEERS, *PEERS.values()))
    ]
    return f"{statistics.median(each.committed for each in slices[name]) / seconds:,.0f}/s ({failures_in(slices[name])})", ", ".join(ratios)


@click.command()
@click.option("--against", metavar="COMMIT", help="Also compare with the nodes of another commit.")
@click.option("--only", type=click.Choice(tuple(PROGRAMS)), help="Run one tool.")
@click.option("--clients", type=click.IntRange(min=1), default=CLIENTS, show_default=True)
@click.option("--seconds", type=click.IntRange(min=1), default=SECONDS, show_default=True, help="Length of a slice.")
@click.option("--turns", type=click.IntRange(min=1), default=TURNS, show_default=True, help="Slices of each database.")
def main(against: str | None, only: str | None, clients: int, seconds: int, turns: int) -> None:
    """Measure transactions that compete for rows."""
    programs, missed = [only] if only else list(PROGRAMS), []
    if absent := [program for program in programs if shutil.which(program) is None]:
        raise click.ClickException(f"{absent[0]} is not installed: apt-get install postgresql sysbench")
    end_servers_on_sigterm()
    try:
        with ExitStack() as stack:
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-bench-")))
            directory.chmod(0o755)  # PostgreSQL runs as another user
            (script := directory / "read_write.lua").write_text(SYSBENCH_SCRIPT)
            databases, clusters, postgres = start(stack, directory, against)
            servers = {side.name: side.servers() for side in (postgres, *clusters)} | dict.fromkeys(MODES.values(), clusters[0].servers())
            servers[SERIALIZABLE] = postgres.servers()
            for program in programs:
                for name, urls in databases.items():
                    tools.prepare(program, urls[0], is_other_commit=name == against)
                for cluster in clusters:
                    cluster.wait_leases_settled()
                for urls in databases.values():
                    run_slice(program, urls, clients, WARM_UP_S, script)
                slices: dict[str, list[Tally]] = {name: [] for name in databases}
                cpu_s = dict.fromkeys(databases, 0.0)
                for _, (name, urls) in itertools.product(range(turns), databases.items()):
                    cpu_s[name] -= read_machine().tree_cpu_s(servers[name])
                    slices[name].append(run_slice(program, urls, clients, seconds, script))
                    cpu_s[name] += read_machine().tree_cpu_s(servers[name])
                cpu_ms = {name: 1000 * cpu_s[name] / max(total(slices[name]).committed, 1) for name in databases}
                for name in databases:
                    value, compared = describe(slices, name, seconds)
                    each = f"{cpu_ms[name]:.2f} ms of processor time each, {cpu_ms[name] / cpu_ms[postgres.name]:.1f} times PostgreSQL's"
                    click.echo(f"{PROGRAMS[program]}, {name}: {value}; {compared}; {each}")
                    if name in MODES.values() and clients == CLIENTS and seconds >= SECONDS and turns >= TURNS:
                        keep(f"{PROGRAMS[program]}, {clients} clients, {name}", value, compared)
                without_conflicts = MODES.values() if program == "pgbench" else [MODES["postgres"]]
                missed += [f"{program} in {name}" for name in without_conflicts if total(slices[name]).failed[CONFLICT]]
    except (SideMissing, tools.ToolError) as error:
        raise click.ClickException(str(error)) from error
    if missed:
        raise click.ClickException(f"transactions failed with {CONFLICT}: {', '.join(missed)}")


if __name__ == "__main__":
    main()
