"""Collects the metrics and the health of all processes of a machine (`dsdb start --processes`) for its one HTTP port.

    /metrics at process 1 ─▶ its own metrics, and METRICS from each other process ─▶ every sample gets the label `process`
    /health  at process 1 ─▶ its own health,  and HEALTH  from each other process ─▶ ready if all are that get connections

Invariants:
- A process that does not answer has no metrics, and makes the machine unready.  Process 1 reports even while its event loop hangs.
- A drained or decommissioned process gets no connections, so it counts only if all processes are like it.
"""

import logging
import threading
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

import msgspec
import trio

from dsdb.coordinator.view import PROCESS
from dsdb.kv.ids import NodeId
from dsdb.rpc import Method, MethodKind

if TYPE_CHECKING:
    from collections.abc import Callable

    from prometheus_client.core import Metric

    from dsdb.node.parts import NodeParts

log = logging.getLogger("dsdb.node")

ANSWER_S = 4.0
"""Time limit for the other processes.  A check of readiness takes up to 3.5 s, and Prometheus waits for 10 s."""
UNREADY_ANSWER_S = 0.5
"""The same if process 1 is not ready, which decides the answer."""


class ReportRequest(msgspec.Struct, frozen=True, array_like=True):
    """Asks a process for its metrics or its health."""


class Family(msgspec.Struct, frozen=True, array_like=True):
    """A metric, as Prometheus's client has it.  samples: the name, labels and value of each."""

    name: str
    documentation: str
    kind: str
    samples: tuple[tuple[str, dict[str, str], float], ...]


class MetricsReply(msgspec.Struct, frozen=True, array_like=True):
    """The metrics of one process."""

    families: tuple[Family, ...]


class HealthReply(msgspec.Struct, frozen=True, array_like=True):
    """The health of one process.  body: as /health has it for a single node; is_refusing: it is drained or decommissioned."""

    is_ready: bool
    body: dict[str, Any]
    is_refusing: bool


METRICS: Method[ReportRequest, MetricsReply] = Method(97, "metrics", MethodKind.CALL, ReportRequest, MetricsReply)
HEALTH: Method[ReportRequest, HealthReply] = Method(107, "health", MethodKind.CALL, ReportRequest, HealthReply)
_SILENT = HealthReply(False, {"status": "unavailable", "reason": "it is starting, or does not answer"}, False)


async def serve_health(parts: "NodeParts", _: ReportRequest) -> HealthReply:
    """Return the health of this process."""
    return await trio.to_thread.run_sync(_own_health, parts, abandon_on_cancel=True)


def _own_health(parts: "NodeParts | None") -> HealthReply:
    from dsdb.node.http.metrics import health

    return HealthReply(*health(parts), parts is not None and parts.readiness.is_refusing)


async def serve_metrics(parts: "NodeParts", _: ReportRequest) -> MetricsReply:
    """Return the metrics of this process."""
    return await trio.to_thread.run_sync(_own_metrics, parts, abandon_on_cancel=True)


def _own_metrics(parts: "NodeParts") -> MetricsReply:
    from dsdb.node.http.metrics import NodeMetrics, families, metrics

    found = []
    for metric in NodeMetrics(partial(metrics, parts), partial(families, parts)).collect():
        samples = tuple((sample.name, sample.labels, float(sample.value)) for sample in metric.samples)
        found.append(Family(metric.name, metric.documentation, metric.type, samples))
    return MetricsReply(tuple(found))


class MachineReports:
    """Answers for all processes of this node's machine, and is a Prometheus collector.  Threads call it; they wait ANSWER_S at most.

    count: of the processes.  parts: returns None until the store is open.  token: of the node's event loop.
    """

    def __init__(self, count: int, parts: "Callable[[], NodeParts | None]", token: trio.lowlevel.TrioToken) -> None:
        self._count = count
        self._parts = parts
        self._token = token

    def collect(self) -> "Iterator[Metric]":
        """Yield all metrics with their current values."""
        from prometheus_client.core import Metric

        if (parts := self._parts()) is None:
            return
        replies, done = self._ask_others(parts, METRICS)
        replies[1] = _own_metrics(parts)
        done.wait(ANSWER_S)
        merged: dict[str, Metric] = {}
        for process, reply in sorted(replies.copy().items()):
            for family in reply.families:
                metric = merged.setdefault(family.name, Metric(family.name, family.documentation, family.kind))
                for name, labels, value in family.samples:
                    metric.add_sample(name, {**labels, PROCESS: str(process)}, value)
        yield from merged.values()

    def health(self) -> tuple[bool, dict[str, Any]]:
        """Return whether the machine can serve statements, and the body of /health."""
        if (parts := self._parts()) is None:
            return False, _own_health(None).body
        replies, done = self._ask_others(parts, HEALTH)
        own = replies[1] = _own_health(parts)
        done.wait(ANSWER_S if own.is_ready or own.is_refusing else UNREADY_ANSWER_S)
        return combined_health({number: replies.get(number, _SILENT) for number in range(1, self._count + 1)})

    def _ask_others[T](self, parts: "NodeParts", method: Method[ReportRequest, T]) -> tuple[dict[int, T], threading.Event]:
        """Begin to call the other processes.  Return their replies to come, by their numbers, and an event that says all have."""
        replies: dict[int, T] = {}
        done = threading.Event()

        async def ask(number: int, node_id: NodeId) -> None:
            try:
                replies[number] = await parts.peers.call(node_id, method, ReportRequest(), timeout_s=ANSWER_S)
            except Exception as error:  # the root of a system task, whose error would end the node
                log.debug("node %d has not sent its %s: %s", node_id, method.name, error)

        async def ask_all() -> None:
            async with trio.open_nursery() as nursery:
                for number, node_id in self._other_nodes(parts).items():
                    nursery.start_soon(ask, number, node_id)
            done.set()

        with suppress(trio.RunFinishedError):
            self._token.run_sync_soon(trio.lowlevel.spawn_system_task, ask_all)
        return replies, done

    def _other_nodes(self, parts: "NodeParts") -> dict[int, NodeId]:
        """Return the nodes of the other processes that have joined.  Of two nodes of a process, the newer has replaced the other."""
        if (own := parts.directory.get(parts.identity.node_id)) is None:
            return {}
        numbers = {(*own.locality[:-1], (PROCESS, str(number))): number for number in range(2, self._count + 1)}
        entries = sorted(parts.directory.entries(), key=lambda entry: entry.started_ms)
        return {numbers[entry.locality]: entry.node_id for entry in entries if entry.locality in numbers}


def combined_health(replies: Mapping[int, HealthReply]) -> tuple[bool, dict[str, Any]]:
    """Return the health of a machine, given that of each process by its number."""
    counted = [number for number, reply in replies.items() if not reply.is_refusing] or list(replies)
    unready = [number for number in counted if not replies[number].is_ready]
    bodies = [reply.body for reply in replies.values()]
    return not unready, {
        **replies[1].body,
        "status": "unavailable" if unready else "ok",
        "reason": "; ".join(f"process {number}: {replies[number].body['reason']}" for number in unready) or None,
        "hint": next((body["hint"] for body in bodies if body.get("hint")), None),
        "loop_lag_p99_ms": max(body.get("loop_lag_p99_ms", 0.0) for body in bodies),
        "ranges": sum(body.get("ranges", 0) for body in bodies),
        "processes": [
            {PROCESS: number, **{key: reply.body.get(key) for key in ("node", "status", "reason")}} for number, reply in replies.items()
        ],
    }
