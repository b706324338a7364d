"""Statements that operate the cluster: set states of nodes, scatter ranges, change settings, and list running jobs.

    statement at any node ─▶ Steering ─ UNDERWAY, SCATTER, RANGE_NOTES ─▶ the coordinator's node

Invariants:
- A request is forwarded at most once, to the node that probably coordinates.  Without a coordinator it is retried for RETRY_S.
- An impossible request raises RefusedError with a sentence.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

import msgspec
import trio

from dsdb.coordinator import Coordinator
from dsdb.coordinator.moves import kind_of
from dsdb.coordinator.status import NodeStatus
from dsdb.coordinator.view import NodeState, RangeView
from dsdb.env.tasks import TaskReport
from dsdb.jobs import Imports, drop_feed, feed_jobs, ttl_job_infos
from dsdb.jobs.subscriptions import subscription_jobs
from dsdb.kv.errors import InvalidRequest, KvError, KvErrorDetail, Unavailable, sentence
from dsdb.kv.ids import NodeId, RangeId
from dsdb.node.cluster.administration import Administration, SetNodeStateRequest
from dsdb.node.cluster.read_settings import ClusterSettings
from dsdb.ranges import Router
from dsdb.rpc import Method, MethodKind, Peers, RpcError
from dsdb.sql.catalog.catalog import IndexGarbage
from dsdb.sql.ports.cluster import JobInfo, RangeNote, RefusedError, ScatterResult, StoreInfo
from dsdb.sql.ports.transactions import RangeUnavailableError
from dsdb.storage.keys import Span, prefix_span, system_key
from dsdb.txn import TransactionFactory

RETRY_S = 8.0
"""How long a request is retried while no coordinator answers."""
PAUSE_S = 0.2
"""Pause between two tries."""
CALL_S = 4.0
"""Time limit for the coordinator's answer."""
NOTES_S = 1.0
"""The same for notes on ranges.  SHOW RANGES must also answer without a coordinator."""
DROPS_MAX = 1000
"""Dropped tables that `jobs` lists at most."""


_GARBAGE = msgspec.msgpack.Decoder(IndexGarbage).decode


class UnderwayRequest(msgspec.Struct, frozen=True, array_like=True):
    """Ask the coordinator for the moves under way."""


class MoveUnderway(msgspec.Struct, frozen=True, array_like=True):
    """A change of a range's replicas, lease or bounds.  kind: `replicas`, `lease` or `split`."""

    kind: str
    range_id: RangeId
    what: str
    began_ms: int


class UnderwayReply(msgspec.Struct, frozen=True, array_like=True):
    """The moves under way, by range."""

    moves: tuple[MoveUnderway, ...]


class ScatterRequest(msgspec.Struct, frozen=True, array_like=True):
    """Ask the coordinator to spread the ranges that overlap a span, or one range, over the stores."""

    start: bytes = b""
    end: bytes = b""
    range_id: int | None = None


class RangeNotesRequest(msgspec.Struct, frozen=True, array_like=True):
    """Ask the coordinator for the groups and loads of ranges."""


class RangeNotesReply(msgspec.Struct, frozen=True, array_like=True):
    """Notes by range id."""

    notes: dict[int, RangeNote]


RANGE_NOTES: Method[RangeNotesRequest, RangeNotesReply] = Method(57, "range notes", MethodKind.CALL, RangeNotesRequest, RangeNotesReply)
UNDERWAY: Method[UnderwayRequest, UnderwayReply] = Method(
    52, "underway", MethodKind.CALL, UnderwayRequest, UnderwayReply, error_type=KvErrorDetail, error_exception=KvError
)
SCATTER: Method[ScatterRequest, ScatterResult] = Method(
    53, "scatter", MethodKind.CALL, ScatterRequest, ScatterResult, error_type=KvErrorDetail, error_exception=KvError
)


class Steering:
    """Implements `dsdb.sql.ports.cluster.ClusterSteering`.  One for each node."""

    def __init__(
        self,
        *,
        node_id: NodeId,
        administration: Administration,
        settings: ClusterSettings,
        coordinator: Coordinator,
        peers: Peers,
        coordinating_node: Callable[[], NodeId | None],
        router: Router,
        transactions: TransactionFactory,
        imports: Imports,
        failed_tasks: Callable[[], Awaitable[Sequence[tuple[NodeId, TaskReport]]]],
    ) -> None:
        """failed_tasks: returns the failed background tasks of all nodes."""
        self._router = router
        self._failed_tasks = failed_tasks
        self._node_id = node_id
        self._administration = administration
        self._coordinator = coordinator
        self._peers = peers
        self._coordinating_node = coordinating_node
        self._transactions = transactions
        self._clock = router.clock
        self.settings = settings.read
        self.change_setting = settings.change
        self.spread_settings = settings.spread
        self._imports = imports
        self.begin_import = imports.begin

    # ---- Requests of statements ----

    async def set_node_state(self, node_id: int, state: str) -> None:
        """Set the desired state of a node.  Raises RefusedError, RangeUnavailableError."""
        request = SetNodeStateRequest(NodeId(node_id), NodeState(state))
        await self._with_retries(lambda: self._administration.serve_set_node_state(request))

    async def scatter(self, span: Span | None, range_id: int | None) -> ScatterResult:
        """Begin to spread the ranges of a span, or one range, over the stores.  Raises RefusedError, RangeUnavailableError."""
        request = ScatterRequest(range_id=range_id) if span is None else ScatterRequest(span.start, span.end)
        return await self._with_retries(lambda: self._ask_coordinator(SCATTER, request, self.serve_scatter))

    async def range_notes(self) -> dict[int, RangeNote]:
        """Return the coordinator's notes on ranges; none if it does not answer, or runs an earlier version."""
        with trio.move_on_after(NOTES_S), suppress(KvError, RpcError):
            return (await self._ask_coordinator(RANGE_NOTES, RangeNotesRequest(), self.serve_range_notes)).notes
        return {}

    async def stores(self) -> list[StoreInfo]:
        """Describe the stores.  Raises RangeUnavailableError."""
        statuses = await self._with_retries(self._administration.nodes)
        return [
            StoreInfo(
                store_id=status.store_id,
                node_id=status.node_id,
                liveness=_liveness_of(status),
                silence_s=round(status.silence_s, 3),
                replicas=status.replicas,
                leases=status.leases,
                used_bytes=status.bytes if status.disk is None else status.disk.used_bytes,
                capacity_bytes=(status.capacity_bytes or None) if status.disk is None else status.disk.used_bytes + status.disk.free_bytes,
                requests_per_s=abs(round(status.requests_per_s, 1)),  # rounding errors may leave the running sum slightly below zero
                waits_for=status.waits_for or None,
                broken_links=", ".join(map(str, status.detours)) or None,
                bytes_left=status.bytes_left,
                seconds_left=None if status.seconds_left is None else round(status.seconds_left),
                why_slow=status.why_slow or None,
            )
            for status in sorted(statuses, key=lambda status: status.store_id)
        ]

    async def jobs(self) -> list[JobInfo]:
        """List changes of nodes, moves, failed background tasks, imports, schema changes, changefeeds, subscriptions, row TTLs and drops.

        Raises PortError.
        """
        statuses = await self._with_retries(self._administration.nodes)
        underway = await self._with_retries(lambda: self._ask_coordinator(UNDERWAY, UnderwayRequest(), self.serve_underway))
        found = [job for status in statuses if (job := _node_job(status)) is not None]
        found += [
            JobInfo(
                kind=move.kind,
                range_id=move.range_id,
                node_id=None,
                what=move.what,
                started_us=move.began_ms * 1000,
                left=None,
                unit=None,
            )
            for move in underway.moves
        ]
        found += [_task_job(node_id, task) for node_id, task in await self._failed_tasks()]
        txn = self._transactions.begin()
        found += await self._imports.jobs() + await feed_jobs(txn) + await subscription_jobs(txn)
        return found + await ttl_job_infos(txn) + await self._drops()

    async def cancel_job(self, job_id: int) -> None:
        """Drop a changefeed, or cancel an import or a schema change.  Raises RefusedError, PortError."""
        txn = self._transactions.begin()
        if await drop_feed(txn, job_id):
            await txn.commit()
        else:
            await self._imports.cancel(job_id)

    async def _drops(self) -> list[JobInfo]:
        rows = await self._transactions.begin().scan(prefix_span(system_key("garbage")), limit=DROPS_MAX)
        return [
            JobInfo(
                kind="drop",
                range_id=None,
                node_id=None,
                what=f"remove the rows of table {garbage.table_id}, index {garbage.index_id}, once no statement can read them any more",
                started_us=None,
                left=None,
                unit=None,
            )
            for garbage in (_GARBAGE(value) for _, value in rows)
        ]

    # ---- Answers of the coordinator's node ----

    async def serve_underway(self, _: UnderwayRequest) -> UnderwayReply:
        """Return the moves under way.  Raises KvError."""
        return UnderwayReply(
            tuple(MoveUnderway(kind_of(move), move.range_id, str(move), began_ms) for move, began_ms in await self._coordinator.underway())
        )

    async def serve_range_notes(self, _: RangeNotesRequest) -> RangeNotesReply:
        """Return the notes on ranges; none if this node does not coordinate."""
        return RangeNotesReply(self._coordinator.range_notes())

    async def serve_scatter(self, request: ScatterRequest) -> ScatterResult:
        """Begin to spread ranges over the stores.  Raises KvError."""

        def wanted(found: RangeView) -> bool:
            if request.range_id is not None:
                return found.desc.range_id == request.range_id
            return found.desc.span.overlaps(Span(request.start, request.end))

        view = self._coordinator.view
        if request.range_id is not None and view is not None and request.range_id not in view.ranges:
            raise KvError(InvalidRequest(f"there is no range {request.range_id}"))
        return ScatterResult(*await self._coordinator.scatter(wanted))

    # ---- Calls to the coordinator ----

    async def _ask_coordinator[RequestT: msgspec.Struct, T](
        self, method: Method[RequestT, T], request: RequestT, serve: Callable[[RequestT], Awaitable[T]]
    ) -> T:
        node_id = self._coordinating_node()
        if node_id is None:
            raise KvError(Unavailable("no node is known to coordinate the cluster now"))
        if node_id == self._node_id:
            return await serve(request)
        return await self._peers.call(node_id, method, request, timeout_s=CALL_S)

    async def _with_retries[T](self, ask: Callable[[], Awaitable[T]]) -> T:
        end = self._clock.now() + RETRY_S
        while True:
            try:
                return await ask()
            except KvError as error:
                reason = sentence(error.detail)
                if isinstance(error.detail, InvalidRequest):
                    raise RefusedError(reason) from error
                if not isinstance(error.detail, Unavailable):
                    raise RangeUnavailableError(reason) from error
            except RpcError as error:
                reason = str(error)
            reason = self._router.lost_quorum() or reason
            if self._clock.now() > end:
                raise RangeUnavailableError(reason)
            await trio.sleep(PAUSE_S)


def _task_job(node_id: NodeId, task: TaskReport) -> JobInfo:
    """Describe a background task that has failed: its state, the number of failures, and the last reason."""
    return JobInfo(
        kind="task",
        range_id=None,
        node_id=node_id,
        what=task.name,
        started_us=task.failed_ms * 1000,
        left=None,
        unit="failures",
        state=task.state,
        done=task.failures,
        why=task.why,
    )


def _node_job(status: NodeStatus) -> JobInfo | None:
    """Describe the drain or decommission of a node; None if neither is under way."""
    if status.state is NodeState.DRAINING and (status.leases or status.waits_for):
        kind, left, unit = "drain", status.leases, "leases"
    elif status.state is NodeState.DECOMMISSIONING:
        kind, left, unit = "decommission", status.replicas, "replicas"
    else:
        return None
    what = f"node {status.node_id} gives its {unit} to others"
    if status.silence_s:
        what = f"node {status.node_id} does not answer: other nodes get copies of its {unit}"
    if status.waits_for:
        what += f"; {status.waits_for}"
    return JobInfo(kind=kind, range_id=None, node_id=status.node_id, what=what, started_us=None, left=left, unit=unit)


def _liveness_of(status: NodeStatus) -> str:
    if status.refuses_writes and status.silence_s == 0:
        return "slow" if status.is_slow else "full"
    return "slow" if status.why_slow else status.liveness.value
