"""Implements the store's Transport by node RPC: frames use control connections, Raft snapshots use bulk connections."""

from collections.abc import AsyncIterator, Callable

import msgspec

from dsdb.kv.ids import NodeId, StoreId
from dsdb.rpc import Method, MethodKind, Peers, RpcError
from dsdb.store.shared.messages import SnapshotHeader, StoreFrame, TransportError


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
        if node_id is not None:
            self._peers.send(node_id, FRAME, frame)

    async def send_snapshot(self, to: StoreId, header: SnapshotHeader, chunks: AsyncIterator[bytes]) -> None:
        """Stream a Raft snapshot, and return when the receiver has installed it.  Raises TransportError."""
        node_id = self._node_of(to)
        if node_id is None:
            raise TransportError(f"the node of store {to} is not known")
        try:
            await self._peers.upload(node_id, SNAPSHOT, header, chunks)
        except RpcError as error:
            raise TransportError(str(error)) from error
