"""`make lag`: does a node's event loop keep up under full load?  A loop that lags misses heartbeats, and then leases move without need.

Three nodes; three clients work at the same time, each as fast as it can, each at another node:

    insert     1 MB by one multi-row INSERT, again and again
    fetch      all of a 600,000-row table, to Arrow
    query      an aggregate over a join

Afterwards each node's /metrics tells the 99th percentile of its lag over the last minute.  Beside it stands the lag of a process that only
sleeps: the scheduler's share.

Goals: p99 below LAG_P99_MS_MAX on every node, no lease moves, every client gets answers.  The exit code is 1 if a goal is missed.
"""

import math
import shutil
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path

import click
import msgspec

import dsdb
from bench.clients import ClientFailed, ClientPool
from bench.machine import OtherLoad, other_load, read_machine
from bench.results import quantile
from bench.rows import BULK_ROWS, KV_ROWS, LOAD_ROWS, WIDE_ROWS
from bench.sides.dsdb_cluster import DsdbSide, read_leaseholders
from bench.sides.port import ClientSpec, Contender, end_servers_on_sigterm
from bench.workloads import Workload
from dsdb.cli.processes import NodeProcess

LAG_P99_MS_MAX = 20.0
SAMPLE_S = 0.1
"""Between two samples, as in the nodes."""
WINDOW_S = 60.0
"""Time over which a node computes its percentiles."""
LAG_P99, LAG_WORST, LEASE_CHANGES = "dsdb_loop_lag_p99_seconds", "dsdb_loop_lag_worst_seconds", "dsdb_store_lease_changes_total"
"""Names of metrics."""
LOOPS = ("insert", "fetch", "query")
TABLES = ("wide", "supplier", "load")


class LagResult(msgspec.Struct, frozen=True, kw_only=True):
    """Lag by node in ms, and the work done meanwhile."""

    seconds: float
    p99_ms: dict[str, float]
    worst_ms: dict[str, float]
    """Since the node's start."""
    bare_p99_ms: float
    """Of a process that only sleeps."""
    lease_moves: int
    statements: dict[str, int]
    failures: dict[str, str]
    """Loop → number of failed statements and the first error."""
    other_load: OtherLoad


def loops(wide_rows: int) -> list[Workload]:
    """Return the workloads that run at the same time."""
    return [
        Workload(name="insert", operation="insert_megabyte", argument="counted", step=LOAD_ROWS),
        Workload(name="fetch", operation="fetch_arrow", argument="rows", rows=wide_rows),
        Workload(name="query", operation="aggregate_join", argument="rows", rows=wide_rows),
    ]


def measure_lag(side: DsdbSide, chosen: Sequence[Workload], *, seconds: float, say: Callable[[str], None]) -> LagResult:
    """Run loops at the same time on a started cluster, and read the nodes' metrics."""
    for table in TABLES:
        begun = time.monotonic()
        side.make_table(table)
        say(f"  made {table} in {time.monotonic() - begun:.1f} s")
    with ExitStack() as stack:
        watcher = stack.enter_context(dsdb.connect(side.url, autocommit=True))
        pools = {}
        for node, loop in zip(side.nodes, chosen):
            spec = ClientSpec(module="dsdb_cluster", address=f"dsdb://{node.address}")
            contender = Contender(label=loop.name, is_dsdb=True, specs=(spec,), servers=())
            pools[loop.name] = (stack.enter_context(ClientPool(contender)), loop)
        holders, metrics = read_leaseholders(watcher), [read_metrics(node) for node in side.nodes]
        before, began = read_machine(), time.monotonic()
        for pool, loop in pools.values():
            pool.begin(loop, seconds=seconds)
        bare_p99_ms = _sleep_lag_p99_ms(seconds)
        statements, failures = {}, {}
        for name, (pool, _) in pools.items():
            try:
                (report,) = pool.reports(seconds=seconds)
            except ClientFailed as error:
                statements[name], failures[name] = 0, str(error)
                continue
            statements[name] = len(report.latencies) // 8
            if report.failures:
                failures[name] = f"{report.failures}, the first: {report.error}"
        after, elapsed = read_machine(), time.monotonic() - began
        metrics_after = [read_metrics(node) for node in side.nodes]
        return LagResult(
            seconds=round(elapsed, 1),
            p99_ms=_by_node(side, metrics_after, LAG_P99),
            worst_ms=_by_node(side, metrics_after, LAG_WORST),
            bare_p99_ms=bare_p99_ms,
            lease_moves=_lease_moves(holders, read_leaseholders(watcher), metrics, metrics_after),
            statements=statements,
            failures=failures,
            other_load=other_load(before, after, elapsed),
        )


def _sleep_lag_p99_ms(seconds: float) -> float:
    """Measure the lag of this process, which only sleeps, as the nodes measure theirs."""
    lags = []
    end = time.monotonic() + seconds
    while (due := time.monotonic() + SAMPLE_S) < end:
        time.sleep(SAMPLE_S)
        lags.append(time.monotonic() - due)
    return round(quantile(sorted(lags), 0.99) * 1e3, 2)


def _by_node(side: DsdbSide, metrics: list[dict[str, float]], name: str) -> dict[str, float]:
    return {f"node {node.node_id}": round(found[name] * 1e3, 2) for node, found in zip(side.nodes, metrics)}


def _lease_moves(
    before: dict[int, int], after: dict[int, int], metrics: list[dict[str, float]], metrics_after: list[dict[str, float]]
) -> int:
    """Count moves, also those there and back.  A move adds two to the nodes' counters (an end and a begin), a new range one."""
    changes = sum(found[LEASE_CHANGES] for found in metrics_after) - sum(found[LEASE_CHANGES] for found in metrics)
    moved = sum(after.get(range_id, holder) != holder for range_id, holder in before.items())
    return max(moved, math.ceil((changes - len(after.keys() - before.keys())) / 2))


def read_metrics(node: NodeProcess) -> dict[str, float]:
    """Read a node's metrics: name → value."""
    with urllib.request.urlopen(f"http://{node.http_address}/metrics", timeout=30.0) as answer:
        text = answer.read().decode()
    lines = [line.rsplit(" ", 1) for line in text.splitlines() if line and not line.startswith("#")]
    return {name: float(value) for name, value in lines}


def missed_goals(result: LagResult) -> list[str]:
    """Return the goals that were missed."""
    missed = [
        f"{node}: p99 lag {p99:.1f} ms, goal below {LAG_P99_MS_MAX:.0f} ms" for node, p99 in result.p99_ms.items() if p99 >= LAG_P99_MS_MAX
    ]
    if result.lease_moves:
        missed.append(f"{result.lease_moves} leases moved, goal 0")
    missed += [f"{name}: failed {text}" for name, text in result.failures.items()]
    missed += [f"{name}: no statement ended" for name, count in result.statements.items() if not count and name not in result.failures]
    return missed


@click.command()
@click.option("--seconds", type=click.FloatRange(min=1), default=WINDOW_S, show_default=True, help="How long the clients work.")
@click.option("--loop", "names", type=click.Choice(LOOPS), multiple=True, help="Run only this loop; repeatable.")
@click.option("--scale", type=click.FloatRange(min=0.001, max=10), default=1.0, show_default=True, help="Share of the usual rows.")
@click.option(
    "--directory", type=click.Path(path_type=Path, exists=True, file_okay=False), default=Path(tempfile.gettempdir()), show_default=True
)
def main(seconds: float, names: tuple[str, ...], scale: float, directory: Path) -> None:
    """Measure event-loop lag under an insert, a fetch and a query loop."""
    end_servers_on_sigterm()
    wide_rows = max(3 * BULK_ROWS, int(WIDE_ROWS * scale) // BULK_ROWS * BULK_ROWS)
    chosen = [loop for loop in loops(wide_rows) if not names or loop.name in names]
    scratch = Path(tempfile.mkdtemp(prefix="dsdb-lag-", dir=directory.resolve()))
    side = DsdbSide(scratch, kv_rows=KV_ROWS, wide_rows=wide_rows, http=True)
    try:
        side.start()
        result = measure_lag(side, chosen, seconds=seconds, say=click.echo)
    except (RuntimeError, TimeoutError) as error:
        raise click.ClickException(str(error)) from error  # the nodes did not start
    finally:
        side.close()
        shutil.rmtree(scratch, ignore_errors=True)
    _say(result, seconds)
    missed = missed_goals(result)
    for text in missed:
        click.echo(f"missed: {text}")
    sys.exit(1 if missed else 0)


def _say(result: LagResult, seconds: float) -> None:
    for node, p99 in result.p99_ms.items():
        click.echo(f"  {node}: p99 lag {p99:.1f} ms, worst since its start {result.worst_ms[node]:.1f} ms")
    click.echo(f"  a process that only sleeps: p99 lag {result.bare_p99_ms:.1f} ms")
    done = ", ".join(f"{count} × {name}" for name, count in result.statements.items())
    click.echo(f"  {done} in {result.seconds:.0f} s; {result.lease_moves} leases moved")
    click.echo(f"  meanwhile: {result.other_load}")
    if seconds < WINDOW_S:
        click.echo(f"  the nodes' percentiles cover {WINDOW_S:.0f} s, so they include time before these {seconds:.0f} s of load")


if __name__ == "__main__":
    main()
