"""The node's implementations of the store's ports: timestamps, row layouts for folding, and the transport over node RPC.

The store and the oracle need each other: the store reads timestamps, and the issuer stores its mark.
Frames use control connections, and Raft snapshots use bulk connections.
"""

import logging
from collections.abc import AsyncIterator, Callable, Mapping

import msgspec
from msgspec.structs import replace

from dsdb.env import Clock
from dsdb.kv.ids import NodeId, RangeId, StoreId
from dsdb.kv.requests import RaiseMarkReply, RaiseMarkRequest
from dsdb.oracle import OracleClient
from dsdb.ranges import RangeCache
from dsdb.rpc import Method, MethodKind, Peers, RpcError
from dsdb.rpc.errors import FrameError
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.sql.catalog.row_layouts import known_layouts
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError
from dsdb.sql.table.index_table import index_table
from dsdb.storage.encoding.row_codec import RowLayout
from dsdb.storage.timestamp import Timestamp
from dsdb.store.shared.messages import SnapshotHeader, StoreFrame, TransportError
from dsdb.store.store import Store

log = logging.getLogger("dsdb.node")

RENEW_PAUSE_S = 30.0
"""Time between two fetches of the newest catalogue.  The rows of a dropped table stay unknown until they are removed."""


class DeferredTimestamps:
    """Stands for the oracle's client, because the store is created before the client.  Call `use` before the store runs."""

    def use(self, source: OracleClient) -> None:
        """Take timestamps from a client."""
        self._source = source
        self.fresh, self.fresh_nowait, self.newest_nowait = source.fresh, source.fresh_nowait, source.newest_nowait
        self.begin_fresh, self.observe = source.begin_fresh, source.observe

    @property
    def latest(self) -> Timestamp:
        """Return the highest timestamp that this node has seen."""
        return self._source.latest


def source_of_copy(cache: RangeCache, oracle: OracleClient, key: bytes) -> tuple[RangeId, StoreId] | None:
    """Return the range and the leaseholder to ask for a copy of a key's index (rule 63), if they are known.

    A region takes no copy of its own rows if the oracle is far: reads would save a short trip, and writes pay long ones.
    """
    entry = cache.lookup(key)
    if entry is None or entry.leaseholder is None or (oracle.is_far(oracle.store_id) and not oracle.is_far(entry.leaseholder)):
        return None
    return entry.desc.range_id, entry.leaseholder


class SystemRange:
    """The store's system range, in the form that the oracle's issuer needs."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self.lease_term, self.leaseholder_hint, self.descriptor = store.lease_term, store.leaseholder_hint, store.descriptor

    def oracle_mark(self) -> Timestamp:
        """Return the mark below which the issuer may issue timestamps."""
        return self._store.oracle_mark()

    async def raise_mark(self, request: RaiseMarkRequest) -> RaiseMarkReply:
        """Raise the mark through Raft."""
        reply = await self._store.serve(request)
        assert isinstance(reply, RaiseMarkReply)
        return reply


class CatalogLayouts:
    """Implements `LayoutSource` of `dsdb.store.maintenance.folding`.

    Invariants:
    - A table never reuses a layout id for other columns, so an old copy of the catalogue is still right.  Only a table that it lacks makes
      the node fetch the newest catalogue, at most once per RENEW_PAUSE_S.
    """

    def __init__(self, leases: CatalogLeases, clock: Clock) -> None:
        self._leases = leases
        self._clock = clock
        self._renewed_at = -RENEW_PAUSE_S

    async def layouts_of(self, database_id: int, table_id: int, index_id: int) -> Mapping[int, RowLayout]:
        """Return the layouts of an index's rows by id, none if the index is unknown."""
        found = _find(self._leases.newest, database_id, table_id, index_id)
        now = self._clock.now()
        if not found and now - self._renewed_at >= RENEW_PAUSE_S:
            self._renewed_at = now
            try:
                await self._leases.renew()
            except (SqlError, PortError) as error:
                log.info("the newest catalogue was not fetched for folding: %s", error)
            found = _find(self._leases.newest, database_id, table_id, index_id)
        return found


def _find(catalog: Catalog | None, database_id: int, table_id: int, index_id: int) -> Mapping[int, RowLayout]:
    table = None if catalog is None else catalog.table_by_id(table_id)
    index = None if table is None or table.database_id != database_id else table.index(index_id)
    if table is None or index is None:
        return {}
    stored = table if index is table.primary else index_table(table, index)
    return {layout.layout_id: layout for layout in known_layouts(stored)}


class SnapshotInstalled(msgspec.Struct, frozen=True, array_like=True):
    """The receiver has installed the Raft snapshot."""


FRAME: Method[StoreFrame, None] = Method(50, "store frame", MethodKind.ONEWAY, StoreFrame, None)
SNAPSHOT: Method[SnapshotHeader, SnapshotInstalled] = Method(51, "raft snapshot", MethodKind.UPLOAD, SnapshotHeader, SnapshotInstalled)


class RpcTransport:
    """Sends this store's messages to other stores."""

    def __init__(self, peers: Peers, node_of: Callable[[StoreId], NodeId | None]) -> None:
        self._peers = peers
        self._node_of = node_of

    def send(self, to: StoreId, frame: StoreFrame) -> None:
        """Send a frame if the store's node is known and connected.  Otherwise drop it, because Raft sends again."""
        node_id = self._node_of(to)
        if node_id is None:
            return
        try:
            self._peers.send(node_id, FRAME, frame)
        except FrameError:
            # Probes and small entries pass the window of a store, and thousands of ranges may send them at once.
            half = len(frame.messages) // 2
            if not half:
                raise
            self.send(to, replace(frame, messages=frame.messages[:half]))
            plain = StoreFrame(sender=frame.sender, refuses_writes=frame.refuses_writes, is_stopping=frame.is_stopping, disk=frame.disk)
            self.send(to, replace(plain, messages=frame.messages[half:]))

    async def send_snapshot(self, to: StoreId, header: SnapshotHeader, chunks: AsyncIterator[bytes]) -> None:
        """Stream a Raft snapshot, and return when the receiver has installed it.  Raises TransportError."""
        node_id = self._node_of(to)
        if node_id is None:
            raise TransportError(f"the node of store {to} is not known")
        try:
            await self._peers.upload(node_id, SNAPSHOT, header, chunks)
        except RpcError as error:
            raise TransportError(str(error)) from error
