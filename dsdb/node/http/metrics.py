"""The content of /health and /metrics.  Threads of the HTTP server call it, not the event loop."""

import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import accumulate
from pathlib import Path
from typing import TYPE_CHECKING, Any

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric

from dsdb import __version__
from dsdb.env.garbage_collector import COLLECTOR
from dsdb.node.full_disks import describe_refusal
from dsdb.node.http.job_metrics import job_metrics
from dsdb.node.http.range_metrics import range_metrics
from dsdb.session.statement_outcomes import BOUNDS_S
from dsdb.sql.errors import NODES_DOWN_HINT
from dsdb.storage.errors import StorageError
from dsdb.store.shared.disk_health import DiskState

if TYPE_CHECKING:
    from dsdb.node.parts import NodeParts


def unavailable(reason: str) -> tuple[bool, dict[str, Any]]:
    """Return the answer of /health where no store is open."""
    return False, {"status": "unavailable", "reason": reason, "version": __version__}


def health(parts: "NodeParts | None") -> tuple[bool, dict[str, Any]]:
    """Return whether the node can serve statements, and the body of /health.  parts: None until the store is open."""
    if parts is None:
        return unavailable("the node is starting")
    p99 = parts.lag.quantile(0.99)
    problem = parts.readiness.problem()
    hint = NODES_DOWN_HINT if problem is not None and "unreachable: node" in problem else None
    if (state := parts.store.stores_refusing_writes().get(parts.identity.store_id)) is not None:
        hint = describe_refusal(parts.identity.node_id, state)
        hint += " Free some space; a range takes writes only while most of its nodes have room." if state is DiskState.FULL else ""
    elif hint is None and parts.store.disk_health.space:
        hint = (
            f"The disk of node {parts.identity.node_id} has only its reserve left. "
            "Free some space; a range takes new rows only while most of its nodes have more."
        )
    return problem is None, {
        "status": "ok" if problem is None else "unavailable",
        "reason": problem,
        "hint": hint,
        "cluster": parts.identity.cluster_id,
        "node": parts.identity.node_id,
        "version": __version__,
        "loop_lag_p99_ms": round(p99 * 1000, 2),
        "ranges": len(parts.store.descriptors()),
    }


def metrics(parts: "NodeParts | None") -> dict[str, tuple[str, float, bool]]:
    """Return metrics by name: help text, value, and whether it is a counter.  There are none before the store is open."""
    if parts is None:
        return {}
    sessions, (syncs, sync_s) = parts.sessions.statistics(), parts.store.sync_times
    oldest_s = parts.sessions.oldest_transaction_s(parts.services.now())
    found = {
        "loop_lag_p50_seconds": ("Median lag of the event loop over the last minute", parts.lag.quantile(0.5), False),
        "loop_lag_p99_seconds": ("99th percentile of the event loop's lag over the last minute", parts.lag.quantile(0.99), False),
        "loop_lag_worst_seconds": ("Largest lag of the event loop since the start", parts.lag.worst_s, False),
        "gc_pause_worst_seconds": ("Longest pause for Python's garbage collector since the start", COLLECTOR.pause_worst_s, False),
        "gc_pause_cpu_worst_seconds": ("Most processor time of one such pause", COLLECTOR.pause_cpu_worst_s, False),
        "gc_cpu_seconds": ("Processor time of Python's garbage collector", COLLECTOR.cpu_s, True),
        "gc_passes": ("Passes of the garbage collector over all objects", float(COLLECTOR.passes), True),
        "background_share": ("Share of the time that background work may take now", parts.tasks.traffic.share, False),
        "background_paused_seconds": ("Time in which background work has yielded to statements", parts.tasks.traffic.paused_s, True),
        "sessions": ("Open sessions", float(sessions.sessions), False),
        "oldest_transaction_seconds": ("Age of the oldest open transaction of this node's sessions", oldest_s, False),
        "statements_running": ("Statements running now", float(sessions.running), False),
        **_admission(parts),
        "memory_held_bytes": ("Memory that sessions hold, of twice --query-memory", float(parts.sessions.memory.taken_bytes), False),
        "memory_refused": ("Times that a session got no more memory", float(parts.sessions.memory.refused), True),
        "statements": ("Statements since the start", float(sessions.statements), True),
        "statement_errors": ("Errors that clients got", float(parts.sessions.running.outcomes.errors), True),
        "statement_conflicts": ("Errors 40001, 40P01 and 55P03 that clients got", float(parts.sessions.running.outcomes.conflicts), True),
        "nodes_known": ("Nodes in the directory", float(len(parts.directory.entries())), False),
        "links_broken": ("Nodes that this one reaches only through a third", float(len(parts.peers.detours())), False),
        "connections_relayed": ("Connections that this node relays between two others", float(parts.rpc.tunnels), False),
        "disk_reads": ("Reads of the store's files, without those of compactions", float(parts.store.disk_reads.times.reads), True),
        "disk_read_seconds": ("Time of these reads", parts.store.disk_reads.times.seconds, True),
        "disk_read_waits": ("Times that a request has waited for reads in threads", float(parts.store.disk_reads.loads), True),
        "disk_syncs": ("Syncs of the Raft log", float(syncs), True),
        "disk_sync_seconds": ("Time of these syncs", sync_s, True),
        **disk_space(parts.store_directory),
    }
    found["connections_refused"] = ("Connections refused for their certificates", float(parts.dispatcher.refused), True)
    if parts.credentials is not None:
        expires = parts.credentials.expires
        found["certificate_expires_seconds"] = ("When the node's certificate expires, since the epoch", expires, False)
    found["store_lease_changes"] = ("Leases begun or ended on this store", float(parts.lease_changes), True)
    found["store_leases_lost"] = ("Leases that this store lost without handing them over", float(parts.store.leases_lost), True)
    for name, description, count in parts.txn_counters.entries():
        found[f"txn_{name}"] = (description, float(count), True)
    for name, description, count in parts.services.replays.entries():
        found[f"txn_replays_{name}"] = (description, float(count), True)
    for name, description, count in parts.row_ttl.counters():
        found[f"ttl_{name}"] = (description, float(count), True)
    found["cron_runs_failed"] = ("Failed runs of pg_cron that this node has recorded", float(parts.cron_jobs.runs_failed), True)
    with suppress(StorageError):  # a stopping node closes its engine before its HTTP port
        for name, value in parts.store.statistics().items():
            found[f"store_{name}"] = (f"Store: {name.replace('_', ' ')}", value, False)
    return found


def _admission(parts: "NodeParts") -> dict[str, tuple[str, float, bool]]:
    admission = parts.sessions.admission
    return {
        "statements_refused": ("Statements refused because of an overload", float(admission.refused), True),
        "admission_slots": (
            "Transactions that may work at a time; 0: any number",
            0.0 if admission.is_off else float(round(admission.limit)),
            False,
        ),
        "admission_waiting": ("Transactions that wait for admission now", float(len(admission.waiting)), False),
        "admission_waits": ("Transactions that have had to wait for admission", float(admission.queued), True),
        "admission_wait_seconds": ("Time of these waits", admission.waited_s, True),
        "admission_abandoned": ("Transactions whose clients gave up while they waited", float(admission.abandoned), True),
        "admission_overloaded": ("1 while transactions wait and many clients give up", float(admission.is_overloaded), False),
    }


def disk_space(directory: Path | None) -> dict[str, tuple[str, float, bool]]:
    """Return the metrics of the file system of a store.  There are none for a store in memory, or if the file system does not tell."""
    if directory is None:
        return {}
    try:
        usage = shutil.disk_usage(directory)
    except OSError:
        return {}
    return {
        "disk_free_bytes": ("Space that the store may still use on its file system", float(usage.free), False),
        # Not `total`, which includes the space that is reserved for root.
        "disk_size_bytes": ("Used and free space of the store's file system", float(usage.used + usage.free), False),
    }


def families(parts: "NodeParts | None") -> Iterator[Metric]:
    """Yield the metrics that are more than one number of every node: with buckets or labels, or with a value at one node only."""
    if parts is None:
        return
    latencies = parts.sessions.running.outcomes.latencies()
    buckets = list(zip([*map(str, BOUNDS_S), "+Inf"], accumulate(latencies.counts)))
    yield HistogramMetricFamily("dsdb_statement_duration_seconds", "Latency of statements", buckets=buckets, sum_value=latencies.total_s)
    failures = CounterMetricFamily("dsdb_task_failures", "Failures of background tasks, which were tried again", labels=["task"])
    for task in parts.tasks.reports():
        failures.add_metric([task.name], task.failures)
    yield failures
    yield from range_metrics(parts)
    yield from job_metrics(parts)


class NodeMetrics:
    """A Prometheus collector over the node's metrics.

    snapshot: returns name → (help text, value, whether it is a counter).  others: returns further metrics.
    """

    def __init__(self, snapshot: Callable[[], dict[str, tuple[str, float, bool]]], others: Callable[[], Iterable[Metric]] = tuple) -> None:
        self._snapshot = snapshot
        self._others = others

    def collect(self) -> Iterable[Metric]:
        """Return all metrics with their current values."""
        for name, (help_text, value, is_counter) in sorted(self._snapshot().items()):
            family = CounterMetricFamily if is_counter else GaugeMetricFamily
            yield family(f"dsdb_{name}", help_text, value=value)
        yield from self._others()
