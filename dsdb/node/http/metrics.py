"""The content of /health and /metrics.  Threads of the HTTP server call it, not the event loop."""

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

from dsdb import __version__
from dsdb.env.tasks import TaskReport
from dsdb.sql.errors import NODES_DOWN_HINT

if TYPE_CHECKING:
    from dsdb.node.parts import NodeParts


def health(parts: "NodeParts | None") -> tuple[bool, dict[str, Any]]:
    """Return whether the node can serve statements, and the body of /health.  parts: None until the store is open."""
    if parts is None:
        return False, {"status": "unavailable", "reason": "the node is starting", "version": __version__}
    p99 = parts.lag.quantile(0.99)
    problem = parts.readiness.problem()
    hint = NODES_DOWN_HINT if problem is not None and "down: node" in problem else None
    if parts.store.refuses_writes:
        hint = "the disk of this node is full or hangs: free some space; a range takes writes only while most of its nodes have room"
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
    sessions = parts.sessions.statistics()
    found = {
        "loop_lag_p50_seconds": ("Median lag of the event loop over the last minute", parts.lag.quantile(0.5), False),
        "loop_lag_p99_seconds": ("99th percentile of the event loop's lag over the last minute", parts.lag.quantile(0.99), False),
        "loop_lag_worst_seconds": ("Largest lag of the event loop since the start", parts.lag.worst_s, False),
        "background_share": ("Share of the time that background work may take now", parts.tasks.pacer.share, False),
        "background_paused_seconds": ("Time in which background work has yielded to statements", parts.tasks.pacer.paused_s, True),
        "sessions": ("Open sessions", float(sessions.sessions), False),
        "statements_running": ("Statements running now", float(sessions.running), False),
        "statements_refused": ("Statements refused because of an overload", float(parts.sessions.slots.refused), True),
        "memory_held_bytes": ("Memory that sessions hold, of twice --query-memory", float(parts.sessions.memory.taken_bytes), False),
        "memory_refused": ("Times that a session got no more memory", float(parts.sessions.memory.refused), True),
        "statements": ("Statements since the start", float(sessions.statements), True),
        "nodes_known": ("Nodes in the directory", float(len(parts.directory.entries())), False),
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
    for name, value in parts.store.statistics().items():
        found[f"store_{name}"] = (f"Store: {name.replace('_', ' ')}", value, False)
    return found


class NodeMetrics:
    """A Prometheus collector over the node's metrics and its background tasks.

    snapshot: returns name → (help text, value, whether it is a counter).
    """

    def __init__(
        self, snapshot: Callable[[], dict[str, tuple[str, float, bool]]], tasks: Callable[[], Sequence[TaskReport]] = tuple
    ) -> None:
        self._snapshot = snapshot
        self._tasks = tasks

    def collect(self) -> Iterable[GaugeMetricFamily | CounterMetricFamily]:
        """Return all metrics with their current values."""
        for name, (help_text, value, is_counter) in sorted(self._snapshot().items()):
            family = CounterMetricFamily if is_counter else GaugeMetricFamily
            yield family(f"dsdb_{name}", help_text, value=value)
        failures = CounterMetricFamily("dsdb_task_failures", "Failures of background tasks, which were tried again", labels=["task"])
        for task in self._tasks():
            failures.add_metric([task.name], task.failures)
        yield failures
