"""Statements on data beyond the caches, on a disk whose reads take time: one node beside PostgreSQL.

    python -m bench.slow_disk [--delays-ms 1 50] [--orders N] [--unfolded] [--cases read update] [--directory KEPT]

The page cache would hide the disk, so a preloaded library delays each `pread` (`slow_disk.c`; it needs Linux and a C compiler).  The
tables are those of `wide_schema`, by default ten times the node's memory options.  Short rounds without a delay and with each one take
turns, while one more connection sends `SELECT 1`; the figures are medians.  A node remembers a slow disk, so each delay has its own node.
"In the loop" counts the reads of a process's first thread: all of PostgreSQL's.  If the machine drops its page cache, use /dev/shm.
The exit code is 1 if a goal is missed, or a case has no result.
"""

import argparse
import mmap
import os
import random
import selectors
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from itertools import islice
from pathlib import Path
from typing import NamedTuple

import psycopg
from psycopg import pq

from bench.machine import directory_bytes
from bench.sides.postgres import PostgresSide
from bench.table import keep
from bench.wide_schema import TABLES, WideSchema, key, token
from dsdb.cli.processes import LAUNCHER, NodeProcess

CACHE_MIB, QUERY_MEMORY_MIB = 8, 64
SHARED_BUFFERS_MIB = 2 * CACHE_MIB + 64
"""As much as the node's caches of columns, of rows and of RocksDB."""
RATE_GOAL, PROBE_GOAL = 0.7, 2.0
"""With 1 ms for a read, as multiples of the figures without a delay."""
TRIES = 5
"""The most tries for each round.  A node that has just started may have background work for a while."""
USUAL_OPTIONS = ("delays_ms", "orders", "documents", "unfolded", "clients", "seconds", "rounds")
"""Figures are kept only if these have their defaults."""
PROBE_PAUSE_S = 0.005
WARM_UP_S = 1.5
UPDATED_ROWS = 200
"""Rows of a statement that is small enough to write to the delta."""


class Case(NamedTuple):
    """A statement, and its parameter for a random row of a table."""

    title: str
    statement: str
    table: str
    parameter: Callable[[str, int], object] = key


_COPIED = ", ".join({"id": "gen_random_uuid()", "token": "md5(random()::text)"}.get(name, name) for name in TABLES["orders"])
CASES = {
    "column": Case("a column by key", "SELECT views FROM orders WHERE id = $1", "orders"),
    "read": Case("a row by key", "SELECT * FROM orders WHERE id = $1", "orders"),
    "index": Case("a row by an index", "SELECT * FROM orders WHERE token = $1", "orders", token),
    "children": Case("five children", "SELECT * FROM orders WHERE customer_id = $1", "customers"),
    "range": Case("20 rows from a key", "SELECT * FROM orders WHERE id >= $1 ORDER BY id LIMIT 20", "orders"),
    "backward": Case("20 rows up to a key", "SELECT * FROM orders WHERE id <= $1 ORDER BY id DESC LIMIT 20", "orders"),
    "document": Case("a document", "SELECT * FROM documents WHERE id = $1", "documents"),
    "update": Case("an update", "UPDATE orders SET views = views + 1 WHERE id = $1", "orders"),
    "insert": Case("an insert", f"INSERT INTO orders SELECT {_COPIED} FROM orders WHERE id = $1", "orders"),
    "scan": Case("a scan", "SELECT max(note), max(token), max(street), max(name), max(email) FROM orders WHERE id <> $1", "orders"),
}
"""`scan` has one client."""


class Result(NamedTuple):
    """A case with a delay.  The ratios are to the same case without one."""

    rate: float
    rate_ratio: float
    probe_ratio: float


class Round(NamedTuple):
    """A short run.  The reads are for one statement."""

    rate: float
    probe_s: float
    worst_probe_s: float
    reads: float
    loop_reads: float
    iteration_reads_max: float


class Shim:
    """The preloaded library, and the numbers that it shares with this process."""

    def __init__(self, directory: Path) -> None:
        directory = Path(tempfile.mkdtemp(dir=directory))
        directory.chmod(0o755)
        library, shared = directory / "slow_disk.so", directory / "slow_disk.numbers"
        subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", library, Path(__file__).with_suffix(".c")], check=True)
        shared.write_bytes(bytes(40))
        shared.chmod(0o666)  # PostgreSQL may run as another user
        with shared.open("r+b") as file:
            self.numbers = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")
        self.launcher = "env", f"LD_PRELOAD={library}", f"SLOW_DISK={shared}"


class Server(NamedTuple):
    """Where the rounds of one delay run."""

    url: str
    shim: Shim
    files: Path


@contextmanager
def dsdb_servers(directory: Path, shims: list[Shim], data: WideSchema, options: argparse.Namespace) -> Iterator[list[Server]]:
    """Run a node with the tables for each shim."""
    store = directory / ("unfolded" if options.unfolded else "folded")
    with ExitStack() as stack:
        if not store.exists():
            stack.callback((loader := NodeProcess(store)).terminate)
            data.install(f"dsdb://{loader.start().address}")
            url = f"postgresql://root@{loader.address}/defaultdb"
            if options.unfolded:
                _unfold(url, data)
            _settle(url, options.rest_s, folds=not options.unfolded)
            loader.terminate()
        servers, memory = [], ("--cache", str(CACHE_MIB), "--query-memory", str(QUERY_MEMORY_MIB))
        print(f"dsdb: {directory_bytes(store) >> 20} MiB, {' '.join(memory)}")
        for shim in shims:
            # The cases that write must not change a kept store.
            copy = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=directory)), "store")
            shutil.copytree(store, copy, copy_function=lambda old, new: (os.link if old.endswith(".sst") else shutil.copy)(old, new))
            stack.callback((node := NodeProcess(copy, launcher=(*shim.launcher, *LAUNCHER), options=memory)).terminate)
            servers.append(Server(f"postgresql://root@{node.start().address}/defaultdb", shim, store))
        yield servers


def _fill_page_cache(directory: Path) -> None:
    """Read all files, so that the machine's own disk adds no delay."""
    for path in filter(Path.is_file, directory.rglob("*")):
        with suppress(FileNotFoundError), path.open("rb") as file:
            while file.read(1 << 20):
                pass


def _settle(url: str, rest_s: float, *, folds: bool) -> None:
    """Wait until no more ranges are split.  The blocks that were cut then get their row pages again."""
    with psycopg.connect(url, autocommit=True) as connection:
        before = 0
        while (ranges := len(connection.execute("SHOW RANGES").fetchall())) > before:
            before = ranges
            time.sleep(rest_s)
            connection.execute("VACUUM" if folds else "ANALYZE")


def _unfold(url: str, data: WideSchema) -> None:
    """Give each order a version in the delta, which stays there."""
    keys = sorted(key("orders", number) for number in range(data.orders))
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute("SET CLUSTER SETTING fold_percent = 0")
        for at in range(0, len(keys), UPDATED_ROWS):
            some = keys[at : at + UPDATED_ROWS]
            connection.execute("UPDATE orders SET views = views + 1 WHERE id BETWEEN %s AND %s", (some[0], some[-1]))


@contextmanager
def postgres_servers(directory: Path, shims: list[Shim], data: WideSchema, _: argparse.Namespace) -> Iterator[list[Server]]:
    """Run one PostgreSQL with the tables, for all delays."""
    side, is_new = PostgresSide(directory, kv_rows=0, wide_rows=0), not (directory / "postgres").exists()
    side.launcher, side.options = shims[0].launcher, ("-c", f"shared_buffers={SHARED_BUFFERS_MIB}MB")
    files = directory / "postgres" / "base"
    try:
        side.start()
        if is_new:
            data.install(side.address)
        print(f"PostgreSQL {side.version}: {directory_bytes(files) >> 20} MiB, {side.options[1]}")
        yield [Server(side.address, shims[0], files)] * len(shims)
    finally:
        side.close()


def drive(probe: pq.abc.PGconn, clients: list[pq.abc.PGconn], draw: Callable[[], bytes], seconds: float) -> tuple[int, float, list[float]]:
    """Repeat prepared statements.  Return how many the clients have run, their rate, and the latencies of the probe."""
    began = now = probe_at = time.perf_counter()
    counts, rate, latencies, is_probing = dict.fromkeys(clients, 0), 0.0, list[float](), False
    with selectors.DefaultSelector() as selector:
        for link in (probe, *clients):
            selector.register(link.socket, selectors.EVENT_READ, link)
        for link in clients:
            link.send_query_prepared(b"case", [draw()])
        running = len(clients)
        while running or is_probing:
            if not is_probing and now >= probe_at:
                probe_at, is_probing = time.perf_counter(), True
                probe.send_query_prepared(b"case", [])
            for ready, _ in selector.select(PROBE_PAUSE_S):
                (link := ready.data).consume_input()
                if link.is_busy():
                    continue
                while (result := link.get_result()) is not None:
                    assert result.status != pq.ExecStatus.FATAL_ERROR, result.error_message
                now = time.perf_counter()
                if link is probe:
                    latencies.append(now - probe_at)
                    probe_at, is_probing = now + PROBE_PAUSE_S, False
                    continue
                counts[link] += 1
                if now < began + seconds:
                    link.send_query_prepared(b"case", [draw()])
                else:
                    running, rate = running - 1, rate + counts[link] / (now - began)
            now = time.perf_counter()
    return sum(counts.values()), rate, latencies


def _parameter(case: Case, data: WideSchema) -> bytes:
    return str(case.parameter(case.table, random.randrange(data.sizes[case.table]))).encode()


@contextmanager
def rounds_at(server: Server, delay_ms: float, case: Case, count: int, data: WideSchema) -> Iterator[Callable[[float], Round]]:
    """Connect some clients and warm the server up.  Yield a function that runs a round of some seconds."""
    with ExitStack() as stack:
        probe, *clients = [stack.enter_context(psycopg.connect(server.url, autocommit=True)).pgconn for _ in range(count + 1)]
        for link in (probe, *clients):
            link.prepare(b"case", b"SELECT 1" if link is probe else case.statement.encode())

        def run(seconds: float) -> Round:
            numbers = server.shim.numbers
            numbers[0], numbers[1], numbers[2], numbers[3] = round(1000 * delay_ms), 0, 0, 0
            statements, rate, latencies = drive(probe, clients, partial(_parameter, case, data), seconds)
            return Round(rate, statistics.mean(latencies), max(latencies), numbers[1] / statements, numbers[2] / statements, numbers[3])

        first = run(WARM_UP_S)
        if delay_ms:
            print(f"  warm-up  {delay_ms:4g} ms: in one iteration at most {first.iteration_reads_max} reads")
        yield run


def measure(servers: list[Server], data: WideSchema, options: argparse.Namespace) -> dict[str, Result]:
    """Print a line for each case and delay.  Return the results of the last delay."""
    results, delays_ms = dict[str, Result](), (0, *options.delays_ms)
    for name in options.cases:
        _fill_page_cache(servers[0].files)
        with ExitStack() as stack:
            count = 1 if name == "scan" else options.clients
            runs = [stack.enter_context(rounds_at(server, ms, CASES[name], count, data)) for server, ms in zip(servers, delays_ms)]
            tried = ([run(options.seconds) for run in runs] for _ in range(TRIES * options.rounds))
            # A node that reads in threads without a delay would make the ratios too good.
            turns = list(islice((turn for turn in tried if 4 * turn[0].loop_reads >= turn[0].reads), options.rounds))
        if 2 * len(turns) < options.rounds:
            print(f"  {name}: no result, because the node without a delay takes its disk for slow, or has background work")
            continue
        for at, delay_ms in enumerate(delays_ms):
            results[name] = report(f"{name:9}{delay_ms:4g} ms", [turn[at] for turn in turns], [turn[0] for turn in turns])
    return results


def report(title: str, rounds: list[Round], undelayed: list[Round]) -> Result:
    """Compare each round with its neighbour without a delay, and print the medians."""
    ratios = [own.rate / other.rate for own, other in zip(rounds, undelayed)]
    probe_ratio = statistics.median(own.probe_s / other.probe_s for own, other in zip(rounds, undelayed))
    median = Round._make(map(statistics.median, zip(*rounds)))
    print(
        f"  {title} {median.rate:8.1f}/s ({statistics.median(ratios):.2f}; {min(ratios):.2f} to {max(ratios):.2f})  "
        f"SELECT 1: {1000 * median.probe_s:6.2f} ms ({probe_ratio:.2f}), worst {1000 * max(each.worst_probe_s for each in rounds):4.0f}  "
        f"reads: {median.reads:6.2f}, in the loop {median.loop_reads:.3f}, "
        f"in one iteration at most {max(each.iteration_reads_max for each in rounds)}",
        flush=True,
    )
    return Result(median.rate, statistics.median(ratios), probe_ratio)


def keep_figures(own: dict[str, Result], peer: dict[str, Result]) -> bool:
    """Store the figure of each case with many clients.  Return whether all meet the goals."""
    own = {name: result for name, result in own.items() if name != "scan"}
    for name, (rate, rate_ratio, probe_ratio) in own.items():
        compared = f"{rate_ratio:.2f}× the rate without the delay, `SELECT 1` takes {probe_ratio:.2f}× its time"
        compared += f"; {rate / peer[name].rate:.2f}× PostgreSQL's rate" if name in peer else ""
        keep(f"{CASES[name].title}, 1 ms for a disk read", f"{rate:,.0f}/s", compared)
    return all(result.rate_ratio >= RATE_GOAL and result.probe_ratio <= PROBE_GOAL for result in own.values())


def main() -> None:
    """Run the benchmark."""
    servers = {"dsdb": dsdb_servers, "postgres": postgres_servers}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--delays-ms", type=float, nargs="+", default=[1.0])
    parser.add_argument("--orders", type=int, default=600_000)
    parser.add_argument("--documents", type=int, default=10_000)
    parser.add_argument("--unfolded", action="store_true", help="keep the orders in the delta")
    parser.add_argument("--rest-s", type=float, default=15.0, help="the load is over after so long without a split")
    parser.add_argument("--cases", nargs="+", choices=CASES, default=[name for name in CASES if name != "scan"])
    parser.add_argument("--sides", nargs="+", choices=servers, default=list(servers))
    parser.add_argument("--clients", type=int, default=16)
    parser.add_argument("--seconds", type=float, default=0.5, help="of a round")
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--directory", type=Path, help="keep the data here, for further runs with the same sizes")
    options, results = parser.parse_args(), {side: dict[str, Result]() for side in servers}
    with tempfile.TemporaryDirectory() as temporary:
        Path(temporary).chmod(0o755)
        shims, data = [Shim(Path(temporary)) for _ in (0, *options.delays_ms)], WideSchema(options.orders, options.documents)
        for side in options.sides:
            with servers[side]((options.directory or Path(temporary)).resolve(), shims, data, options) as running:
                results[side] = measure(running, data, options)
    if all(getattr(options, name) == parser.get_default(name) for name in USUAL_OPTIONS):
        is_complete = all(name in results[side] for side in options.sides for name in options.cases)
        sys.exit(not (keep_figures(results["dsdb"], results["postgres"]) and is_complete))


if __name__ == "__main__":
    main()
