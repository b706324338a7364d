"""Collects the metrics of all processes of a machine (`dsdb start --processes`) for its one HTTP port.

    /metrics at process 1 ─▶ its own metrics, and METRICS from each other process ─▶ every sample gets the label `process`

A process that does not answer is left out.  The metrics of process 1 come even while its event loop hangs.
"""

import logging
import threading
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

import msgspec
import trio

from dsdb.coordinator.view import PROCESS
from dsdb.node.cluster.node_directory import NodeEntry
from dsdb.rpc import Method, MethodKind

if TYPE_CHECKING:
    from collections.abc import Callable

    from prometheus_client.core import Metric

    from dsdb.node.parts import NodeParts

log = logging.getLogger("dsdb.node")

ANSWER_S = 3.0
"""Time limit for the other processes.  Prometheus waits for 10 s."""


class MetricsRequest(msgspec.Struct, frozen=True, array_like=True):
    """Asks a process for its metrics."""


class Family(msgspec.Struct, frozen=True, array_like=True):
    """A metric, as Prometheus's client has it.  samples: the name, labels and value of each."""

    name: str
    documentation: str
    kind: str
    samples: tuple[tuple[str, dict[str, str], float], ...]


class MetricsReply(msgspec.Struct, frozen=True, array_like=True):
    """The metrics of one process."""

    families: tuple[Family, ...]


METRICS: Method[MetricsRequest, MetricsReply] = Method(97, "metrics", MethodKind.CALL, MetricsRequest, MetricsReply)


async def serve_metrics(parts: "NodeParts", _: MetricsRequest) -> MetricsReply:
    """Return the metrics of this process."""
    return await trio.to_thread.run_sync(_own_metrics, parts, abandon_on_cancel=True)


def _own_metrics(parts: "NodeParts") -> MetricsReply:
    from dsdb.node.http.metrics import NodeMetrics, families, metrics

    found = []
    for metric in NodeMetrics(partial(metrics, parts), partial(families, parts)).collect():
        samples = tuple((sample.name, sample.labels, float(sample.value)) for sample in metric.samples)
        found.append(Family(metric.name, metric.documentation, metric.type, samples))
    return MetricsReply(tuple(found))


class MachineMetrics:
    """A Prometheus collector over all processes of this node's machine.

    parts: returns None until the store is open.  token: of the node's event loop.
    """

    def __init__(self, parts: "Callable[[], NodeParts | None]", token: trio.lowlevel.TrioToken) -> None:
        self._parts = parts
        self._token = token

    def collect(self) -> "Iterator[Metric]":
        """Yield all metrics with their current values.  Called from a thread; waits ANSWER_S at most."""
        from prometheus_client.core import Metric

        parts = self._parts()
        if parts is None or (own := parts.directory.get(parts.identity.node_id)) is None:
            return
        replies: dict[str, MetricsReply] = {}
        done = threading.Event()
        with suppress(trio.RunFinishedError):
            self._token.run_sync_soon(trio.lowlevel.spawn_system_task, _ask_others, parts, own, replies, done)
        replies[own.locality[-1][1]] = _own_metrics(parts)
        done.wait(ANSWER_S)
        merged: dict[str, Metric] = {}
        for process, reply in sorted(replies.copy().items()):
            for family in reply.families:
                metric = merged.setdefault(family.name, Metric(family.name, family.documentation, family.kind))
                for name, labels, value in family.samples:
                    metric.add_sample(name, {**labels, PROCESS: process}, value)
        yield from merged.values()


async def _ask_others(parts: "NodeParts", own: NodeEntry, replies: dict[str, MetricsReply], done: threading.Event) -> None:
    async def ask(entry: NodeEntry) -> None:
        try:
            replies[entry.locality[-1][1]] = await parts.peers.call(entry.node_id, METRICS, MetricsRequest(), timeout_s=ANSWER_S)
        except Exception as error:  # the root of a system task, whose error would end the node
            log.debug("node %d has not sent its metrics: %s", entry.node_id, error)

    async with trio.open_nursery() as nursery:
        for entry in parts.directory.entries():
            if entry.locality[:-1] == own.locality[:-1] and entry.locality != own.locality and PROCESS in dict(entry.locality):
                nursery.start_soon(ask, entry)
    done.set()
