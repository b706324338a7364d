"""`python -m bench.everyday.first_runs OTHER`: the processor time of statements that a warm node has not seen, beside another tree.

    each round: a new node of each tree ▸ load ▸ warm up with one half of the statements ▸ send each of the others once, to both in turn

So a first run finds no plan, and only the compiled code that other statements have left.  The halves are drawn anew for each pair of
rounds.  Django's statements have literals, and the others parameters.  It needs Linux.
"""

import random
import statistics
import tempfile
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple

import click
import psycopg

from bench.everyday import ordinary, recording, shop, tools
from bench.everyday.replay import LITERALS, PARAMETERS, Run, Statement, sent
from bench.everyday.report import NAME_WIDTH
from bench.everyday.skewed import ROWS_MIN, Skewed
from bench.machine import precise_cpu_s
from bench.scale_out.load import POSTGRES_MODE
from bench.sides.port import end_servers_on_sigterm
from bench.sides.postgres import PostgresSide
from bench.table import ROOT, check_out
from dsdb.cli.processes import LAUNCHER, ProcessCluster

SHOP_SCALE = 0.02
WARM_UP_RUNS = 5
REST_S = 10
"""After the load, a node folds rows, and statements store their locks on the changed tables."""
CATALOGUE = {
    "tables": """
        SELECT c.relname, c.relkind FROM pg_catalog.pg_class c LEFT JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
        WHERE c.relkind IN ('f', 'm', 'p', 'r', 'v') AND n.nspname NOT IN ('pg_catalog', 'pg_toast') AND c.relname = 'users'""",
    "columns": """
        SELECT a.attname, format_type(a.atttypid, a.atttypmod), a.attnotnull FROM pg_attribute a
        WHERE a.attrelid = 'users'::regclass AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum""",
    "standard columns": """
        SELECT column_name, data_type, is_nullable FROM information_schema.columns
        WHERE table_schema = 'public' AND table_name = 'items' ORDER BY ordinal_position""",
    "indexes": """
        SELECT c.relname, i.indisunique, pg_get_indexdef(i.indexrelid) FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid
        WHERE i.indrelid = 'tenants'::regclass ORDER BY 1""",
    "constraints": "SELECT conname, contype, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'items'::regclass",
    "type": "SELECT t.oid, t.typarray FROM pg_type t JOIN pg_namespace n ON t.typnamespace = n.oid WHERE t.typname = 'int4'",
}


class Workload(NamedTuple):
    """script: creates and fills the tables.  runs: of each operation."""

    script: Sequence[str]
    runs: Mapping[str, Sequence[Run]]


class Server(NamedTuple):
    """A connection to a node, and its process."""

    connection: psycopg.Connection[Any]
    pid: int

    def time_ms(self, name: str, run: Run) -> float:
        """Return the processor time of a run of an operation."""
        statements = list(sent(run, LITERALS if name.startswith("django") else PARAMETERS, self.connection))
        before_s = precise_cpu_s(self.pid)
        for sql, parameters in statements:
            self.connection.execute(sql.encode(), parameters, prepare=False)
        time.sleep(0.002)  # the node goes on after its answer
        return 1e3 * (precise_cpu_s(self.pid) - before_s)


def record(directory: Path) -> Workload:
    """Let the ORMs run on PostgreSQL, and add the other statements."""
    postgres, sizes, data = PostgresSide(directory, kv_rows=0, wide_rows=0), shop.sizes_of(SHOP_SCALE), Skewed(ROWS_MIN)
    try:
        postgres.start()
        tools.execute(postgres.address, script := recording.shop_script(postgres.address, sizes))
        runs = dict(recording.record(postgres.address, recording.NAMES, sizes, WARM_UP_RUNS))
    finally:
        postgres.close()
    # The runs of the large tenant are about their rows.
    runs |= {name: ordinary.runs(name, data, WARM_UP_RUNS) for name in ordinary.NAMES if "large tenant, then" not in name}
    runs |= {f"catalogue: {name}": [[Statement(" ".join(sql.split()), None, False)]] * WARM_UP_RUNS for name, sql in CATALOGUE.items()}
    return Workload([*script, *data.script()], runs)


def start(stack: ExitStack, tree: Path, script: Sequence[str]) -> Server:
    """Start a node with the code of a tree, and fill its tables."""
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-bench-")))
    launcher = ("env", f"PYTHONPATH={tree}", LAUNCHER[0], "-P", *LAUNCHER[1:])
    [node] = stack.enter_context(ProcessCluster(directory, nodes=1, launcher=launcher)).nodes
    url = f"postgresql://root@{node.address}/defaultdb"
    tools.execute(url, [f"ALTER DATABASE defaultdb {POSTGRES_MODE}"])
    tools.execute(url, script)
    return Server(stack.enter_context(psycopg.connect(url, autocommit=True)), node.pid)


def measure_round(trees: Sequence[Path], workload: Workload, names: Sequence[str]) -> dict[str, list[float]]:
    """Return the milliseconds of the first runs of some operations, with each tree."""
    with ExitStack() as stack:
        servers = [start(stack, tree, workload.script) for tree in trees]
        time.sleep(REST_S)
        for name in [name for name in workload.runs if name not in names]:
            for run in workload.runs[name]:
                for server in servers:
                    server.time_ms(name, run)
        found = {}
        for at, name in enumerate(names):
            times = {server: server.time_ms(name, workload.runs[name][0]) for server in (servers[::-1] if at % 2 else servers)}
            found[name] = [times[server] for server in servers]
        return found


@click.command()
@click.argument("other")
@click.option("--turns", type=click.IntRange(min=1), default=3, show_default=True, help="First runs of each operation with each tree.")
def main(other: str, turns: int) -> None:
    """Compare the processor times of first runs with those of OTHER, a checkout or a commit."""
    end_servers_on_sigterm()
    with tempfile.TemporaryDirectory(prefix="dsdb-bench-") as name:
        (directory := Path(name)).chmod(0o755)  # PostgreSQL runs as another user
        trees = [Path(other).resolve() if Path(other).is_dir() else check_out(other, directory / "tree"), ROOT]
        workload, times = record(directory), list[dict[str, list[float]]]()
        for turn in range(turns):
            names = random.Random(turn).sample(list(workload.runs), len(workload.runs))
            times.append(measure_round(trees, workload, names[::2]) | measure_round(trees, workload, names[1::2]))
    medians = {name: [statistics.median(side) for side in zip(*[turn[name] for turn in times])] for name in workload.runs}
    click.echo(f"{'':{NAME_WIDTH}}{'other, ms':>10}{'this, ms':>10}{'ratio':>8}")
    groups = {name: [name] for name in medians}
    for name in medians:
        groups.setdefault(f"geometric mean, {name.partition(':')[0]}", []).append(name)
    for title, names in (groups | {"geometric mean": list(medians)}).items():
        old, new = [statistics.geometric_mean(side) for side in zip(*[medians[name] for name in names])]
        click.echo(f"{title:{NAME_WIDTH}}{old:10.2f}{new:10.2f}{new / old:8.2f}")


if __name__ == "__main__":
    main()
