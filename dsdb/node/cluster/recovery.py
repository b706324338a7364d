"""The node's side of `dsdb debug recover`: describes its replicas, gives up lost nodes, and lets replicas continue alone.

It needs no statement, so it works even if the system range has lost its quorum.  `lost_quorums` is the client, and decides.

Invariants:
- The node first refuses the nodes given up, permanently, and only then lets ranges continue without them.
- A node refuses to give up a node that it can still reach.
"""

from collections.abc import Callable
from functools import partial

import msgspec

from dsdb.coordinator.events import EventSink
from dsdb.env import Clock
from dsdb.kv.errors import InvalidRequest, KvError, KvErrorDetail
from dsdb.kv.ids import SYSTEM_RANGE, NodeId, RangeId
from dsdb.node.cluster.node_directory import Directory, NodeEntry
from dsdb.oracle import OracleClient
from dsdb.oracle.issuer import MARK_AHEAD_MS
from dsdb.rpc import Method, MethodKind
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.storage.errors import StorageError
from dsdb.storage.keys import Span, prefix_span, system_key
from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp, from_milliseconds
from dsdb.storage.versions import View
from dsdb.store.maintenance.quorum_recovery import ReplicaState
from dsdb.store.store import Store

_decode_table = msgspec.msgpack.Decoder(TableDescriptor).decode


class RecoveryStateRequest(msgspec.Struct, frozen=True, array_like=True):
    """Ask a node for its replicas, and for the nodes and tables that it knows."""


class TableName(msgspec.Struct, frozen=True, array_like=True):
    """A table in the node's own copy of the catalogue, which may be old."""

    database_id: int
    table_id: int
    name: str


class RecoveryState(msgspec.Struct, frozen=True, array_like=True, kw_only=True):
    """A node's replicas, and the nodes and tables that it knows.  latest: the highest timestamp that it has seen."""

    node_id: NodeId
    nodes: tuple[NodeEntry, ...]
    given_up: tuple[NodeId, ...]
    replicas: tuple[ReplicaState, ...]
    tables: tuple[TableName, ...]
    latest: Timestamp


class Survivor(msgspec.Struct, frozen=True, array_like=True):
    """A replica that continues alone, and the end of its log when it was chosen."""

    range_id: RangeId
    last_term: int
    last_index: int


class RecoverRequest(msgspec.Struct, frozen=True, array_like=True, kw_only=True):
    """Give up nodes, then let replicas here continue alone.  latest: the highest timestamp that any remaining node has seen."""

    given_up: tuple[NodeId, ...]
    survivors: tuple[Survivor, ...] = ()
    latest: Timestamp


class RecoverReply(msgspec.Struct, frozen=True, array_like=True):
    """Recovery has begun.  The node serves the ranges a moment later."""


RECOVERY_STATE: Method[RecoveryStateRequest, RecoveryState] = Method(
    60, "recovery state", MethodKind.CALL, RecoveryStateRequest, RecoveryState
)
RECOVER: Method[RecoverRequest, RecoverReply] = Method(
    61, "recover", MethodKind.CALL, RecoverRequest, RecoverReply, error_type=KvErrorDetail, error_exception=KvError
)


def stored_tables(read: Callable[[Span, View], list[tuple[bytes, bytes]]]) -> list[TableDescriptor]:
    """Return the tables in a replica of the system range, whose rows `read` returns; none if it cannot be read."""
    try:
        return [_decode_table(value) for _, value in read(prefix_span(system_key("table")), View(MAX_TIMESTAMP))]
    except StorageError, msgspec.DecodeError:
        return []


class Recovery:
    """Serves `dsdb debug recover`.  One for each node."""

    def __init__(
        self,
        *,
        node_id: NodeId,
        store: Store,
        directory: Directory,
        oracle: OracleClient,
        clock: Clock,
        events: EventSink,
        is_live: Callable[[NodeEntry], bool],
        hang_up: Callable[[NodeId], None],
    ) -> None:
        self._node_id = node_id
        self._store = store
        self._directory = directory
        self._oracle = oracle
        self._clock = clock
        self._events = events
        self._is_live = is_live
        self._hang_up = hang_up

    async def serve_state(self, _: RecoveryStateRequest) -> RecoveryState:
        """Describe this node's replicas, and the nodes and tables that it knows."""
        return RecoveryState(
            node_id=self._node_id,
            nodes=self._directory.entries(),
            given_up=tuple(sorted(self._directory.given_up)),
            replicas=tuple(self._store.recovering.states()),
            tables=tuple(self.tables()),
            latest=self._oracle.latest,
        )

    def tables(self) -> list[TableName]:
        """Return the tables in this node's replica of the system range; none without a replica, or if it cannot be read."""
        tables = stored_tables(partial(self._store.recovering.read_stale, SYSTEM_RANGE))
        return [TableName(table.database_id, table.table_id, table.name) for table in tables]

    async def serve_recover(self, request: RecoverRequest) -> RecoverReply:
        """Give up nodes, and let replicas continue alone.  Raises KvError."""
        for node_id in request.given_up:
            entry = self._directory.get(node_id)
            if node_id == self._node_id or (entry is not None and self._is_live(entry)):
                raise KvError(InvalidRequest(f"node {node_id} is not lost: node {self._node_id} can reach it"))
        self._directory.give_up(request.given_up)
        for node_id in request.given_up:
            self._hang_up(node_id)
        # No timestamp may be issued twice.  The lost majority may have raised the oracle's mark, but at most this far above the wall clock.
        ahead = from_milliseconds(self._clock.wall_ms() + 3 * MARK_AHEAD_MS)
        mark = max(Timestamp(request.latest + 1), ahead)
        for survivor in request.survivors:
            self._store.recovering.become_only_member(survivor.range_id, survivor.last_term, survivor.last_index, mark)
            gone = ", ".join(map(str, request.given_up))
            what = f"range {survivor.range_id} lost its quorum with nodes {gone}, and goes on from node {self._node_id}: dsdb debug recover"
            self._events.record("recover", survivor.range_id, what)
        return RecoverReply()
