"""Statements on data beyond the caches, on a disk whose reads take time: one node beside PostgreSQL.

    python -m bench.slow_disk [--delays-ms 1 50] [--orders N] [--unfolded] [--cases read update] [--directory KEPT]

The page cache would hide the disk, so a preloaded library delays each `pread` (`slow_disk.c`; it needs Linux and a C compiler).  The
tables are those of `wide_schema`, by default ten times the node's memory options.  Each case runs without a delay and then with each one,
while one more connection sends `SELECT 1`.  "In the loop" counts the reads of a process's first thread: all of PostgreSQL's.
The exit code is 1 if a goal is missed.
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
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import product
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
USUAL_OPTIONS = ("delays_ms", "orders", "documents", "unfolded", "clients", "seconds")
"""Figures are kept only if these have their defaults."""
PROBE_PAUSE_S = 0.005
WARM_UP_S, WARM_UPS_MAX = 1.0, 5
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


class Shim:
    """The preloaded library, and the numbers that it shares with this process."""

    def __init__(self, directory: Path) -> None:
        library, shared = directory / "slow_disk.so", directory / "slow_disk.numbers"
        subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", library, Path(__file__).with_suffix(".c")], check=True)
        shared.write_bytes(bytes(24))
        shared.chmod(0o666)  # PostgreSQL may run as another user
        with shared.open("r+b") as file:
            self.numbers = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")
        self.launcher = "env", f"LD_PRELOAD={library}", f"SLOW_DISK={shared}"

    @property
    def is_read_in_loop(self) -> bool:
        """Whether the server reads as from a fast disk.  A node remembers a slow one for a while."""
        return 4 * self.numbers[2] >= self.numbers[1]


@contextmanager
def dsdb_server(directory: Path, shim: Shim, data: WideSchema, options: argparse.Namespace) -> Iterator[str]:
    """Run a node with the tables, and yield its URL for PostgreSQL's clients."""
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
        # The cases that write must not change a kept store.
        copy = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=directory)), "store")
        shutil.copytree(store, copy, copy_function=lambda old, new: (os.link if old.endswith(".sst") else shutil.copy)(old, new))
        _fill_page_cache(copy)
        memory = "--cache", str(CACHE_MIB), "--query-memory", str(QUERY_MEMORY_MIB)
        stack.callback((node := NodeProcess(copy, launcher=(*shim.launcher, *LAUNCHER), options=memory)).terminate)
        print(f"dsdb: {directory_bytes(store) >> 20} MiB, {' '.join(memory)}")
        yield f"postgresql://root@{node.start().address}/defaultdb"


def _fill_page_cache(directory: Path) -> None:
    """Read all files, so that the machine's own disk adds no delay."""
    for path in filter(Path.is_file, directory.rglob("*")):
        with path.open("rb") as file:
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
def postgres_server(directory: Path, shim: Shim, data: WideSchema, _: argparse.Namespace) -> Iterator[str]:
    """Run PostgreSQL with the tables, and yield its URL."""
    side, is_new = PostgresSide(directory, kv_rows=0, wide_rows=0), not (directory / "postgres").exists()
    side.launcher, side.options = shim.launcher, ("-c", f"shared_buffers={SHARED_BUFFERS_MIB}MB")
    _fill_page_cache(directory / "postgres" / "base")
    try:
        side.start()
        if is_new:
            data.install(side.address)
        print(f"PostgreSQL {side.version}: {directory_bytes(directory / 'postgres' / 'base') >> 20} MiB, {side.options[1]}")
        yield side.address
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


def measure(url: str, shim: Shim, data: WideSchema, options: argparse.Namespace) -> dict[str, Result]:
    """Print a line for each case and delay.  Return the results of the last delay."""
    undelayed: dict[str, tuple[float, float]] = {}
    results, spoiled = dict[str, Result](), set[str]()
    for name, delay_ms in product(options.cases, (0, *options.delays_ms)):
        with ExitStack() as stack:
            count = 1 if name == "scan" else options.clients
            probe, *clients = [stack.enter_context(psycopg.connect(url, autocommit=True)).pgconn for _ in range(count + 1)]
            for link in (probe, *clients):
                link.prepare(b"case", b"SELECT 1" if link is probe else CASES[name].statement.encode())
            run = partial(drive, probe, clients, partial(_parameter, CASES[name], data))
            shim.numbers[0] = round(1000 * delay_ms)
            for _ in range(WARM_UPS_MAX):
                shim.numbers[1] = shim.numbers[2] = 0
                run(WARM_UP_S)
                if delay_ms or shim.is_read_in_loop:
                    break
            else:
                print("  The node still takes the disk for slow, or has background work, so the next ratios are too good.")
                spoiled.add(name)
            shim.numbers[1] = shim.numbers[2] = 0
            statements, rate, latencies = run(options.seconds)
            shim.numbers[0], mean_s = 0, statistics.mean(latencies)
        first_rate, first_s = undelayed.setdefault(name, (rate, mean_s))
        results[name] = Result(rate, rate / first_rate, mean_s / first_s)
        print(
            f"  {name:9}{delay_ms:4g} ms {rate:8.1f}/s ({rate / first_rate:.2f})  "
            f"SELECT 1: {1000 * mean_s:6.2f} ms ({mean_s / first_s:.2f}), worst {1000 * max(latencies):4.0f}  "
            f"reads: {shim.numbers[1] / statements:6.2f}, in the loop {shim.numbers[2] / statements:.3f}",
            flush=True,
        )
    return {name: result for name, result in results.items() if name not in spoiled}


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
    servers = {"dsdb": dsdb_server, "postgres": postgres_server}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--delays-ms", type=float, nargs="+", default=[1.0])
    parser.add_argument("--orders", type=int, default=600_000)
    parser.add_argument("--documents", type=int, default=10_000)
    parser.add_argument("--unfolded", action="store_true", help="keep the orders in the delta")
    parser.add_argument("--rest-s", type=float, default=15.0, help="the load is over after so long without a split")
    parser.add_argument("--cases", nargs="+", choices=CASES, default=[name for name in CASES if name != "scan"])
    parser.add_argument("--sides", nargs="+", choices=servers, default=list(servers))
    parser.add_argument("--clients", type=int, default=16)
    parser.add_argument("--seconds", type=float, default=3.0)
    parser.add_argument("--directory", type=Path, help="keep the data here, for further runs with the same sizes")
    options, results = parser.parse_args(), {side: dict[str, Result]() for side in servers}
    with tempfile.TemporaryDirectory() as temporary:
        Path(temporary).chmod(0o755)
        shim, data = Shim(Path(temporary)), WideSchema(options.orders, options.documents)
        for side in options.sides:
            with servers[side]((options.directory or Path(temporary)).resolve(), shim, data, options) as url:
                results[side] = measure(url, shim, data, options)
    if all(getattr(options, name) == parser.get_default(name) for name in USUAL_OPTIONS):
        sys.exit(not keep_figures(results["dsdb"], results["postgres"]))


if __name__ == "__main__":
    main()
