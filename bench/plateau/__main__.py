"""Runs one node under a mixed load with short connections, and prints what its memory consists of.

    python -m bench.plateau --minutes 60

The load has the work of `make soak`, without faults, and also reports, prepared statements, cursors and errors.  Most of it runs on
connections that last for one step.  At the end the program prints the growth in the last third, and the Python objects that caused it.
"""

import contextlib
import json
import random
import statistics
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import click
import psycopg

import dsdb
from bench.machine import precise_cpu_s
from bench.scale_out.load import POSTGRES_MODE
from bench.scale_out.node import give_order, launcher, url_of
from bench.sides.port import end_servers_on_sigterm
from dsdb.cli.processes import NodeProcess
from tests.faults.soak_clients import EXPECTED, Clients, Connection, create_tables

THREADS = 4
SAMPLES, SAMPLES_PER_CENSUS = 60, 10
GROWN_MAX = 25
"""Kinds of objects and containers that the report lists."""
SHORT_SESSIONS = (
    "SELECT n FROM ledger WHERE n = {n}",
    "SET application_name = 'client {n}'; SELECT count(*) FROM jobs WHERE id > {n}",
    "SELECT id AS column_{n}, revision FROM documents ORDER BY id LIMIT 3",
    "PREPARE lookup_{n} (int) AS SELECT n FROM ledger WHERE n = $1; EXECUTE lookup_{n} ({n})",
    "BEGIN; DECLARE entries CURSOR FOR SELECT n FROM ledger WHERE n > {n}; FETCH 5 FROM entries",
    "LISTEN channel_{n}; NOTIFY channel_{n}, 'done'",
    "SELECT pg_advisory_lock({n})",
    "SELECT * FROM missing_{n}",
)
REPORTS = (
    "SELECT n % 10, count(*), max(n) FROM ledger WHERE n > {n} / 100 GROUP BY 1 ORDER BY 1",
    "SELECT is_done, count(DISTINCT id) FROM job_log JOIN ledger ON n = id WHERE id <> {n} GROUP BY 1",
    "SELECT revision, rank() OVER (ORDER BY count(*)) FROM revisions WHERE revision <> {n} GROUP BY 1",
    "SELECT relname, count(*) FROM pg_class JOIN pg_attribute ON attrelid = pg_class.oid WHERE pg_class.oid <> {n} GROUP BY 1",
)


class MixedLoad:
    """Threads that run random steps, as fast as a share of one core allows."""

    def __init__(self, node: NodeProcess, folder: Path, share: float) -> None:
        self._node, self._share, self._url = node, share, url_of(node)
        self._chance = random.Random(0)
        self.done = Counter[str]()
        """Steps by their name, and errors by their SQLSTATE."""
        self.stop = threading.Event()
        work = Clients(folder / "backups", seed=0)
        self._weights = {work.tpcc: 20, work.jobs: 15, work.documents: 5, self.short_session: 45, self.driver: 10, self.report: 4}
        self._rare_weights = {work.rounds: 0.4, work.migrations: 0.1}
        """Only the first thread runs these, because two of a kind would disturb each other."""
        create_tables(self._url, has_rows=True)
        self._began, self._began_cpu_s = time.monotonic(), self._cpu_s()

    def _cpu_s(self) -> float:
        return precise_cpu_s(self._node.pid) + time.process_time()

    def _pause_s(self) -> float:
        return max((self._cpu_s() - self._began_cpu_s) / self._share - (time.monotonic() - self._began), 0)

    def run(self, is_first: bool) -> None:
        """Run steps until the stop."""
        weights: dict[Callable[[Connection], None], float] = {**self._weights, **(self._rare_weights if is_first else {})}
        while self._node.is_running and not self.stop.wait(self._pause_s()):
            [step] = self._chance.choices(list(weights), list(weights.values()))
            try:
                with contextlib.closing(psycopg.connect(self._url, autocommit=True, prepare_threshold=None)) as connection:
                    connection.execute(POSTGRES_MODE)
                    step(connection)
                self.done[step.__name__] += 1
            except psycopg.Error as error:
                self.done[error.sqlstate or "lost connection"] += 1
                if not (error.sqlstate or "").startswith((*EXPECTED, "42P01")):
                    click.echo(f"{step.__name__}: {error!r}")

    def short_session(self, connection: Connection) -> None:
        """Leave some state in a session, which then ends."""
        connection.execute(self._chance.choice(SHORT_SESSIONS).format(n=self._chance.randrange(10**6)))

    def driver(self, _: Connection) -> None:
        """Read by key with dsdb's own driver."""
        with dsdb.connect(f"dsdb://{self._node.address}", autocommit=True) as connection:
            connection.execute("SELECT n FROM ledger WHERE n = ?", (self._chance.randrange(10**4),)).fetchall()

    def report(self, connection: Connection) -> None:
        """Run an analytic query."""
        connection.execute(self._chance.choice(REPORTS).format(n=self._chance.randrange(10**4)))


def _ask(node: NodeProcess, order: str, path: Path) -> dict[str, float]:
    path.write_text("{}")  # a census that fails must not end a long run
    give_order([node], order, str(path))
    answer: dict[str, float] = json.loads(path.read_text())
    return answer


def _watch(node: NodeProcess, load: MixedLoad, minutes: float, folder: Path) -> None:
    """Print the samples, and then what has grown in the last third."""
    began, samples, censuses = time.monotonic(), [], []
    for number in range(SAMPLES + 1):
        time.sleep(max(began + 60 * minutes * number / SAMPLES - time.monotonic(), 0))
        samples.append(sizes := _ask(node, "measure", folder / "sizes.json"))
        if not number:
            click.echo("minute    steps" + "".join(f"{name:>12}" for name in sizes) + "  (MiB)")
        sizes_mib = "".join(f"{size / 2**20:12.1f}" for size in sizes.values())
        click.echo(f"{minutes * number / SAMPLES:6.1f} {load.done.total():8}{sizes_mib}")
        if not number % SAMPLES_PER_CENSUS:
            censuses.append(Counter(_ask(node, "count_objects", folder / f"census-{number}.json")))
    last = samples[2 * SAMPLES // 3 :]
    times = [minutes * number / SAMPLES for number in range(len(last))]
    slopes = (statistics.linear_regression(times, [each[name] / 2**20 for each in last]).slope for name in last[0])
    click.echo("MiB a minute:  " + "".join(f"{slope:12.2f}" for slope in slopes) + "  in the last third")
    click.echo(f"done: {dict(load.done)}\nwhat has grown most in the last third:")
    for name, growth in (censuses[-1] - censuses[2 * (len(censuses) - 1) // 3]).most_common(GROWN_MAX):
        click.echo(f"  {growth:+9} to {censuses[-1][name]:9}  {name}")


@click.command(help=__doc__)
@click.option("--minutes", type=click.FloatRange(min=0.5), default=60.0, show_default=True)
@click.option("--share", default=1.0, show_default=True, help="Cores that node and clients may use together.")
@click.option("--keep", type=click.Path(path_type=Path), help="A folder for the counts of Python objects.")
@click.argument("node_options", nargs=-1)
def main(minutes: float, share: float, keep: Path | None, node_options: tuple[str, ...]) -> None:
    """Run the load and watch the node."""
    end_servers_on_sigterm()
    with tempfile.TemporaryDirectory(prefix="dsdb-plateau-") as directory, contextlib.ExitStack() as stack:
        folder = Path(directory)
        node = NodeProcess(folder / "store", launcher=launcher("bench.plateau.node"), options=node_options)
        stack.callback(node.terminate)
        load = MixedLoad(node.start(), folder, share)
        for number in range(THREADS):
            (thread := threading.Thread(target=load.run, args=(number == 0,))).start()
            stack.callback(thread.join)
        stack.callback(load.stop.set)
        (keep or folder).mkdir(exist_ok=True)
        _watch(node, load, minutes, keep or folder)


if __name__ == "__main__":
    main()
