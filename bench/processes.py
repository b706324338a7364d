"""Compares the rate of `dsdb start --processes 2` with that of one process, in real time and with default settings.

Both machines run throughout, and `pgbench` alternates between them.  It shares their cores, which two processes feel more than one.
"""

import statistics
import tempfile
from contextlib import ExitStack
from pathlib import Path

import click

from bench.everyday.tools import Load, execute, prepare, rate
from bench.scale_out.load import POSTGRES_MODE
from bench.sides.port import end_servers_on_sigterm
from bench.table import keep
from dsdb.cli.processes import NodeProcess
from tests.cluster.cut_cluster import free_ports

CLIENTS = 32
WARM_S, SPREAD_S, ROUNDS, ROUND_S = 4, 40, 3, 2
DRAW = "\\set aid 50 * random(1, 2000)\n"
"""Few accounts, so that the caches of both machines are warm after seconds."""
READ = "SELECT abalance FROM pgbench_accounts WHERE aid = :aid;"
UPDATE = "UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid = :aid;"
SCRIPTS = {"reads by key": READ, "transactions with an update and a read": f"BEGIN;\n{UPDATE}\n{READ}\nCOMMIT;"}


def start(stack: ExitStack, processes: int) -> str:
    """Start a machine with pgbench's tables, and return its URL."""
    store = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-processes-"))) / "store"
    machine = NodeProcess(store, listen=f"127.0.0.1:{free_ports(processes + 1)}", options=("--processes", str(processes)))
    stack.callback(machine.terminate)
    url = f"postgresql://root@{machine.start().address}/defaultdb"
    execute(url, [f"ALTER DATABASE defaultdb {POSTGRES_MODE}"])
    prepare("pgbench", url, is_other_commit=False)
    return url


def run(url: str, seconds: int, *scripts: str) -> float:
    """Return the transactions a second of a mix of scripts."""
    with tempfile.TemporaryDirectory() as directory:
        options = ["--protocol=prepared"]
        for number, script in enumerate(scripts):
            (path := Path(directory, f"{number}.sql")).write_text(DRAW + script)
            options.append(f"--file={path}")
        return rate(Load("pgbench", tuple(options), takes_clients=True), url, seconds, CLIENTS)


@click.command()
@click.option("--spread", "spread_s", default=SPREAD_S, help="Seconds of load before the first round, for the coordinator.")
@click.option("--rounds", default=ROUNDS, help="Rounds of each script on each machine.")
def main(spread_s: int, rounds: int) -> None:
    """Measure two processes against one."""
    end_servers_on_sigterm()
    with ExitStack() as stack:
        one, two = start(stack, 1), start(stack, 2)
        run(two, WARM_S, READ)
        run(one, WARM_S, READ)
        run(two, spread_s, *SCRIPTS.values())
        run(one, ROUND_S, *SCRIPTS.values())
        for name, script in SCRIPTS.items():
            pairs = [(run(one, ROUND_S, script), run(two, ROUND_S, script)) for _ in range(rounds)]
            of_one, of_two = map(statistics.median, zip(*pairs))
            compared = f"{statistics.median(second / first for first, second in pairs):.2f}× one process ({of_one:,.0f}/s)"
            click.echo(f"{name}: {of_two:,.0f}/s, {compared}")
            if (spread_s, rounds) == (SPREAD_S, ROUNDS):
                keep(f"{name}, {CLIENTS} clients, two processes", f"{of_two:,.0f}/s", compared)


if __name__ == "__main__":
    main()
