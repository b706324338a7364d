"""The directory of nodes: which nodes the cluster has, and the addresses that they listen on.

Every node keeps all entries in its store and exchanges them with other nodes (`joining`).

Invariants:
- An entry is only replaced by one of a later start of the same node, or by the same one with a format that an older node had left out.
- The directory only serves to reach nodes.  Raft and store liveness decide which nodes are live and which replicas they have.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress

import msgspec

from dsdb.env import Address
from dsdb.kv.ids import AttemptId, NodeId, StoreId, node_of_attempt, start_of_attempt
from dsdb.storage import formats
from dsdb.storage.engine import Engine, Family
from dsdb.storage.errors import DiskFullError, WriteStallError

_KEY = b"\xf0node-directory"
_GIVEN_UP_KEY = b"\xf0nodes-given-up"


class NodeEntry(msgspec.Struct, frozen=True, array_like=True):
    """A node.

    started_ms: its last start in milliseconds by its own clock, adjusted so that it grows with each start.  format: the newest format that
    its version knows (`formats.CLUSTER`); nodes of the first release do not send it.
    """

    node_id: NodeId
    store_id: StoreId
    host: str
    port: int
    started_ms: int
    locality: tuple[tuple[str, str], ...] = ()
    format: int = 1
    attempts_start_ms: int = 0
    """The start in the ids of its attempts, which stays if `started_ms` is raised later.  Nodes before 0.4 do not send it."""

    @property
    def address(self) -> Address:
        """The address that the node listens on."""
        return Address(self.host, self.port)


_ENCODE = msgspec.msgpack.Encoder().encode
_DECODE_IDS = msgspec.msgpack.Decoder(tuple[NodeId, ...]).decode
_DECODE = msgspec.msgpack.Decoder(tuple[NodeEntry, ...]).decode


class Directory:
    """All nodes that this node knows."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        stored = engine.get(Family.META, _KEY)
        self._nodes = {entry.node_id: entry for entry in (_DECODE(stored) if stored else ())}
        self._by_store = {entry.store_id: entry for entry in self._nodes.values()}
        self._is_unwritten = False
        stored = engine.get(Family.META, _GIVEN_UP_KEY)
        self.given_up: frozenset[NodeId] = frozenset(_DECODE_IDS(stored) if stored else ())
        """Nodes that `dsdb debug recover` gave up.  They must never come back, because ranges have continued without them."""
        self.on_change: Callable[[], None] = lambda: None
        """Called after entries were added or replaced."""

    def entries(self) -> tuple[NodeEntry, ...]:
        """Return all nodes, by id."""
        return tuple(self._nodes[node_id] for node_id in sorted(self._nodes))

    def node_ids(self) -> list[NodeId]:
        """Return the ids of all nodes, ascending."""
        return sorted(self._nodes)

    def get(self, node_id: NodeId) -> NodeEntry | None:
        """Return a node's entry."""
        return self._nodes.get(node_id)

    def of_store(self, store_id: StoreId) -> NodeEntry | None:
        """Return the entry of the node that runs a store."""
        return self._by_store.get(store_id)

    def address_of(self, node_id: NodeId) -> Address | None:
        """Return the address that a node listens on."""
        entry = self._nodes.get(node_id)
        return None if entry is None else entry.address

    def next_start(self, node_id: NodeId, store_id: StoreId, at: Address, locality: tuple[tuple[str, str], ...], now_ms: int) -> NodeEntry:
        """Return the entry for a node's new start.  Its time lies after that of the last one, also if the clock went back."""
        known = self._nodes.get(node_id)
        started_ms = now_ms if known is None else max(now_ms, known.started_ms + 1)
        return NodeEntry(node_id, store_id, at.host, at.port, started_ms, locality, formats.CLUSTER, attempts_start_ms=started_ms)

    def is_orphaned(self, attempt: AttemptId) -> bool:
        """Say whether the node that began an attempt has restarted since."""
        entry = self._nodes.get(node_of_attempt(attempt))
        return entry is not None and start_of_attempt(attempt) < entry.attempts_start_ms

    def are_apart(self, node_id: NodeId, store_id: StoreId | None) -> bool:
        """Say whether a node and a store are known to differ in the tier `region` of their localities."""
        one, other = self._nodes.get(node_id), None if store_id is None else self._by_store.get(store_id)
        return one is not None and other is not None and dict(one.locality).get("region") != dict(other.locality).get("region")

    def is_outdated(self, node_id: NodeId) -> bool:
        """Say whether a node runs an older version."""
        entry = self._nodes.get(node_id)
        return entry is not None and entry.format < formats.CLUSTER

    def machines(self) -> int:
        """Return the number of machines that the nodes run on."""
        return len({entry.address.host for entry in self._nodes.values()}) or 1

    def give_up(self, node_ids: Iterable[NodeId]) -> frozenset[NodeId]:
        """Refuse nodes permanently, and sync that to disk.  Return those that were not given up before."""
        news = frozenset(node_ids) - self.given_up
        if news:
            self.given_up |= news
            batch = self._engine.new_batch()
            batch.put(Family.META, _GIVEN_UP_KEY, _ENCODE(sorted(self.given_up)))
            self._engine.write(batch)
            self._engine.sync()
        return news

    def merge(self, entries: Iterable[NodeEntry]) -> list[NodeEntry]:
        """Add new and newer entries, and return them.  They become durable with the store's next sync.

        If the disk takes no writes, they are used all the same, and the next call writes them.
        """
        news = []
        for entry in entries:
            known = self._nodes.get(entry.node_id)
            is_new = known is None or entry.started_ms > known.started_ms
            if is_new or (known is not None and entry.started_ms == known.started_ms and entry.format > known.format):
                self._nodes[entry.node_id] = entry
                self._by_store[entry.store_id] = entry
                self._is_unwritten = True
            if is_new:
                news.append(entry)
        if self._is_unwritten:
            batch = self._engine.new_batch()
            batch.put(Family.META, _KEY, _ENCODE(self.entries()))
            with suppress(DiskFullError, WriteStallError):
                self._engine.write(batch)
                self._is_unwritten = False
        if news:
            self.on_change()
        return news
