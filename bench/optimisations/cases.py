"""For each optimisation, the load and the figure that it was made for.  Lower figures are better.

A case starts one side, with a value of DSDB_DISABLE, and warms it up.  It returns a function that runs one batch and gives the figure.
Each side is a single node, because the leases of two clusters would lie differently.
"""

import itertools
import random
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple, TypeAlias

import psycopg

from bench.everyday.tools import execute
from bench.machine import memory_mib, precise_cpu_s
from bench.optimisations import programs
from bench.scale_out.clients import Clients
from bench.scale_out.load import COMMITTED, POSTGRES_MODE, Load, Transaction
from bench.scale_out.node import url_of
from bench.scale_out.tpcc import tpcc
from bench.starting import PROGRAMS
from dsdb.cli.processes import LAUNCHER, NodeProcess
from dsdb.low_level import VARIABLE, Optimisation

Batch: TypeAlias = Callable[[], float]

ROWS = 10_000
TABLE = ("CREATE TABLE t (k bigint PRIMARY KEY, v int)", f"INSERT INTO t SELECT n, n % 100 FROM generate_series(1, {ROWS}) n", "ANALYZE")
COMPUTATION = "SELECT length(ts_headline(repeat('a b ', %s), 'b'))"
"""Runs as Python code in a worker thread."""
FREQUENT_PASSES = """from dsdb.cli.main import main
from dsdb.env import huge_pages
huge_pages.WORK_S, huge_pages.SHARE_MAX = 2.0, 1.0
main(prog_name="dsdb")"""
"""A node that reaches within seconds the heap that it would have after some minutes of work."""
STEADY_S = 0.8
"""After statements for so long, a node counts its traffic as steady, and pauses threads for it."""
REST_S = 5.0
"""A node releases memory after some idle seconds."""


class Case(NamedTuple):
    """How to measure one optimisation."""

    figure: str
    start: Callable[[ExitStack, str], Batch]
    rounds: int


def _environment(disabled: str) -> tuple[str, ...]:
    """Return the beginning of a command.  Both sides get the same seed, because the layout of dicts changes their speed."""
    return "env", f"{VARIABLE}={disabled}", "PYTHONHASHSEED=0"


def _start_node(stack: ExitStack, disabled: str, *script: str, launcher: tuple[str, ...] = LAUNCHER) -> NodeProcess:
    store = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-bench-"))) / "store"
    node = NodeProcess(store, launcher=(*_environment(disabled), *launcher), options=("--processes", "1"))
    stack.callback(node.kill)
    execute(url_of(node.start()), script)
    return node


def _connect(stack: ExitStack, node: NodeProcess) -> psycopg.Connection:
    return stack.enter_context(psycopg.connect(url_of(node), autocommit=True))


def _transactions(stack: ExitStack, node: NodeProcess, load: Load, *, count: int) -> Batch:
    """Return batches that give the node's processor time for a transaction, in ms.  The clients of both sides draw the same ones."""
    running = stack.enter_context(closing(Clients(load, [url_of(node)])))
    running.run_count(load.warm_up)

    def batch() -> float:
        began_s = precise_cpu_s(node.pid)
        committed = running.run_count(count)[COMMITTED]
        return 1000 * (precise_cpu_s(node.pid) - began_s) / committed

    return batch


def _repeated(text: str, draw: Callable[[random.Random], int], warm_up: int) -> Load:
    """Return a load of one statement with one parameter."""

    def transaction(chance: random.Random) -> Transaction:
        yield text, draw(chance)

    return Load(text, (), {transaction: 1}, {}, warm_up=warm_up)


def reads_by_key(stack: ExitStack, disabled: str) -> Batch:
    load = _repeated("SELECT v FROM t WHERE k = $1", lambda chance: chance.randint(1, 200), 1_000)
    return _transactions(stack, _start_node(stack, disabled, *TABLE), load, count=200)


def writes_beside_a_computation(stack: ExitStack, disabled: str) -> Batch:
    node = _start_node(stack, disabled, TABLE[0])
    writer, computer, keys = _connect(stack, node), _connect(stack, node), itertools.count()
    thread = stack.enter_context(ThreadPoolExecutor(1))
    computer.execute(COMPUTATION, [10])

    def write() -> float:
        time.sleep(0.01)
        began = time.perf_counter()
        writer.execute("INSERT INTO t VALUES (%s, 0)", [next(keys)])
        return 1000 * (time.perf_counter() - began)

    def batch() -> float:
        steady_at = time.monotonic() + STEADY_S
        while time.monotonic() < steady_at:
            write()
        computing = thread.submit(computer.execute, COMPUTATION, [30_000])
        latencies_ms = [write() for _ in iter(computing.done, True)]
        computing.result()
        return statistics.median(latencies_ms)

    return batch


def a_cancelled_computation(stack: ExitStack, disabled: str) -> Batch:
    node = _start_node(stack, disabled)
    connection = _connect(stack, node)
    connection.execute(COMPUTATION, [10])
    connection.execute("SET statement_timeout = '100ms'")

    def batch() -> float:
        began_s = precise_cpu_s(node.pid)
        with suppress(psycopg.errors.QueryCanceled):
            connection.execute(COMPUTATION, [100_000])
        while True:
            used_s = precise_cpu_s(node.pid)
            time.sleep(0.2)
            if precise_cpu_s(node.pid) - used_s < 0.02:
                return 1000 * (used_s - began_s)

    return batch


def tpcc_transactions(stack: ExitStack, disabled: str) -> Batch:
    load = tpcc(warehouses=2, scale=0.02)._replace(warm_up=300)
    script = f"ALTER DATABASE defaultdb {POSTGRES_MODE}", *load.set_up, "ANALYZE"
    node = _start_node(stack, disabled, *script, launcher=(sys.executable, "-c", FREQUENT_PASSES))
    batch = _transactions(stack, node, load, count=10)
    if not disabled and "AnonHugePages: 0 kB" in " ".join(Path(f"/proc/{node.pid}/smaps_rollup").read_text().split()):
        print("the node has got no huge pages on this system", file=sys.stderr)
    return batch


def memory_after_a_burst(stack: ExitStack, disabled: str) -> Batch:
    node, sessions = _start_node(stack, disabled), 8

    def work(number: int) -> None:
        fill = f"CREATE TABLE t{number} AS SELECT n, repeat(md5(n::text), 30) AS body FROM generate_series(1, {ROWS}) n"
        execute(url_of(node), [fill, f"SELECT * FROM t{number} ORDER BY body", f"DROP TABLE t{number}"])

    def batch() -> float:
        with ThreadPoolExecutor(sessions) as threads:
            list(threads.map(work, range(sessions)))
        time.sleep(REST_S)
        return memory_mib([node.pid])[0]

    return batch


def small_queries_in_duckdb(stack: ExitStack, disabled: str) -> Batch:
    node = _start_node(stack, disabled, *TABLE, "ALTER DATABASE defaultdb SET executor = engine")
    load = _repeated("SELECT v % 10, count(*), sum(k) FROM t WHERE v > $1 GROUP BY 1 ORDER BY 1", lambda chance: chance.randrange(10), 50)
    return _transactions(stack, node, load, count=10)


def the_first_row(_: ExitStack, disabled: str) -> Batch:
    def children_s() -> float:
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime

    def batch() -> float:
        began_s = children_s()
        subprocess.run([*_environment(disabled), sys.executable, "-c", f"{PROGRAMS['first row']}; import os; os._exit(0)"], check=True)
        return 1000 * (children_s() - began_s)

    batch()  # writes the bytecode
    return batch


def _in_process(function: Callable[[], object], stack: ExitStack, disabled: str) -> Batch:
    """Start one of `programs`."""
    command = [*_environment(disabled), sys.executable, "-m", programs.__name__, function.__name__]
    process = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))

    def batch() -> float:
        print(file=process.stdin, flush=True)
        return float(process.stdout.readline())

    batch()
    return batch


CASES: dict[str, Case] = {
    Optimisation.POLLER: Case("processor ms of a read by key", reads_by_key, 60),
    Optimisation.THREAD_GATE: Case("median ms of an insert beside a computation", writes_beside_a_computation, 20),
    Optimisation.THREAD_INTERRUPTS: Case("processor ms of a computation that is cancelled after 100 ms", a_cancelled_computation, 6),
    Optimisation.INCREMENTAL_GC: Case("processor ms of the longest pause of a pass", partial(_in_process, programs.collections), 6),
    Optimisation.HUGE_PAGES: Case("processor ms of a transaction of TPC-C", tpcc_transactions, 80),
    Optimisation.MALLOC_TUNING: Case("resident MiB after a burst of large statements", memory_after_a_burst, 3),
    Optimisation.FILE_PACING: Case("ms of the longest sync of a log beside a large file", partial(_in_process, programs.syncs), 6),
    Optimisation.DUCKDB_SUBMISSION: Case("processor ms of an aggregate of 10,000 rows", small_queries_in_duckdb, 60),
    Optimisation.DEFERRED_IMPORTS: Case("processor ms until the first row of an embedded node", the_first_row, 6),
    Optimisation.SQLALCHEMY_BATCHES: Case("processor ms of to_sql for 20,000 rows", partial(_in_process, programs.frames), 20),
}
