"""Gateways without a node, whose messages reach one real store of `store_cluster`.  Tests count, delay and lose these messages.

    Gateway ─▶ Link ─▶ Ranges.execute ─▶ Store

The store's disk takes no time, so a test sees only the time of the messages.  The gateways commit as if each range had its own node.
"""

import random
from typing import Any

import msgspec
import trio

from dsdb.env import TcpNetwork
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import AmbiguousResult, KvError
from dsdb.kv.ids import AttemptId, NodeId, RangeId, StoreId
from dsdb.kv.requests import Reply, Request, SplitReply, SplitRequest
from dsdb.ranges import Router
from dsdb.rpc import Peers
from dsdb.storage import mvcc
from dsdb.storage.engine.cache_misses import MissGuard
from dsdb.storage.keys import KEY_MAX, SYSTEM_END, Span, meta_key
from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp
from dsdb.storage.versions import INTENT_SUFFIX, SUFFIX_BYTES, Intent, Version, decode_version
from dsdb.store import Store
from dsdb.store.shared.disk_reads import DiskReads
from dsdb.store.state.txn_records import TxnRecord
from dsdb.txn import ConflictResolver, Janitor, LockHeartbeats, TransactionFactory, TxnCleaner, TxnCounters, attempt_ids
from dsdb.txn.limits import TxnLimits
from tests.store.store_cluster import Cluster, MockedClock, Oracle

NODE, STORE = NodeId(1), StoreId(1)
MESSAGE_S = 0.001
TABLE_KEYS = Span(SYSTEM_END, KEY_MAX)


class RecordingOracle(Oracle):
    """Remembers the timestamps that it has issued."""

    def __init__(self) -> None:
        super().__init__()
        self.issued: set[Timestamp] = set()

    def issue(self) -> Timestamp:
        self.issued.add(ts := super().issue())
        return ts


class DistantOracle:
    """The oracle as a gateway sees it: a timestamp takes a moment, except for the share `prompt_share` of them."""

    silence_s = 0.0
    store_id = None

    def __init__(self, oracle: Oracle, chance: random.Random, prompt_share: float) -> None:
        self._oracle, self._chance, self._prompt_share = oracle, chance, prompt_share
        self.observe = self.observe_fresh = oracle.observe

    @property
    def latest(self) -> Timestamp:
        return self._oracle.latest

    def is_far(self, _store: object) -> bool:
        return False

    def recent(self) -> None:
        return None

    def begin_fresh(self) -> None:
        return None

    def fresh_nowait(self) -> Timestamp | None:
        return self._oracle.issue() if self._chance.random() < self._prompt_share else None

    async def fresh(self, *, timeout_s: float = 1) -> Timestamp:
        await trio.sleep(self._chance.choice((0, 0.001, 0.003)))
        return self._oracle.issue()


class Ranges:
    """The ranges of one store."""

    def __init__(self, nursery: trio.Nursery, chance: random.Random, *, prompt_share: float = 0.0) -> None:
        self._stores = Cluster(nursery, 1, seed=chance.getrandbits(32))
        self._stores.has_prompt_disks = True
        self.oracle = self._stores.oracle = RecordingOracle()
        self.distant_oracle: Any = DistantOracle(self.oracle, chance, prompt_share)
        self._is_up = trio.Event()
        self._calls: list[trio.CancelScope] = []
        """The requests that the store is serving."""

    async def start(self, splits: list[bytes]) -> None:
        await self._stores.start()
        await self._wait_for_leases()
        for key in splits:
            await self.split(key)
        self.use_resolver(Gateway(self, Link(self), 999).resolver)
        self._is_up.set()

    @property
    def store(self) -> Store:
        return self._stores.store(STORE)

    def use_resolver(self, resolver: ConflictResolver) -> None:
        """Let the store push the transactions whose intents it meets through this resolver."""
        self.resolver = self._stores.settler = resolver
        self.store.use_pusher(resolver)

    async def execute(self, request: Request) -> Reply:
        """Serve a request, or wait until the store has started again.  Raises KvError."""
        while not self._is_up.is_set():
            await self._is_up.wait()
        with trio.CancelScope() as call:
            self._calls.append(call)
            try:
                return await self.store.serve(request)
            finally:
                self._calls.remove(call)
        raise KvError(AmbiguousResult("the store has stopped"))

    async def split(self, key: bytes) -> RangeDescriptor:
        """Split the range of a key, and write the addressing entries of both sides.  Return the right side."""
        right_id = RangeId(len(self.store.descriptors()) + 1)
        reply = await self._stores.call(lambda range_id: SplitRequest(range_id, key, right_id), key)
        assert isinstance(reply, SplitReply), reply
        for desc in (reply.left, reply.right):
            await self._stores.put(meta_key(desc.end_key), msgspec.msgpack.encode(desc))
        await self._wait_for_leases()
        return reply.right

    async def restart(self) -> None:
        """Kill the store and start it again.  Each range gets a new lease, and forgets all that it has not replicated."""
        self._is_up = trio.Event()
        for call in self._calls:
            call.cancel()
        self._stores.kill(STORE)
        await self._stores.restart(STORE)
        await self._wait_for_leases()
        self._is_up.set()

    async def _wait_for_leases(self) -> None:
        for desc in self.store.descriptors():
            await self._stores.wait_leaseholder(desc.range_id)

    # ---- What the store holds ----

    def intents(self) -> dict[bytes, Intent]:
        return dict(mvcc.intents(self._stores.engines[STORE], TABLE_KEYS, at_or_below=MAX_TIMESTAMP, limit=1 << 30))

    def records(self) -> dict[AttemptId, TxnRecord]:
        return {attempt: record for replica in self.store._replicas.values() for attempt, record in replica.machine.records.items()}

    def versions(self) -> dict[bytes, list[Version]]:
        """Return the versions of each key, oldest first."""
        found: dict[bytes, list[Version]] = {}
        for engine_keys, values in mvcc.entries(self._stores.engines[STORE], TABLE_KEYS, reverse=False, chunk_rows=100):
            for engine_key, stored in zip(engine_keys, values):
                if not engine_key.endswith(INTENT_SUFFIX):
                    found.setdefault(engine_key[:-SUFFIX_BYTES], []).insert(0, decode_version(engine_key, stored))
        return found


class Link:
    """A gateway's connection to the ranges, without faults.  To the gateway it is a local store that serves nothing without waiting."""

    disk = DiskReads(MissGuard())

    def __init__(self, ranges: Ranges) -> None:
        self.ranges = ranges
        self.sent: list[Request] = []

    def try_serve(self, request: Request) -> Reply | None:
        return None

    try_start = try_serve

    def read(self, *_: object) -> None:
        return None

    scan = lock = serves = read

    async def serve(self, request: Request) -> Reply:
        self.sent.append(request)
        await trio.sleep(MESSAGE_S)
        return await self.ranges.execute(request)


class Gateway:
    """The router and the transactions of a node that has no store."""

    def __init__(self, ranges: Ranges, link: Link, number: int) -> None:
        self.link = link
        self.counters = TxnCounters()
        clock, oracle = MockedClock(), ranges.distant_oracle
        self.router = Router(node_id=NODE, local=link, peers=Peers(TcpNetwork(), clock, address_of=lambda _: None), clock=clock)
        for desc in ranges.store.descriptors():
            self.router.cache.update(desc, STORE)
        self.cleaner = TxnCleaner(self.router, oracle, self.counters)
        self.resolver = ConflictResolver(self.router, oracle, self.counters, self.cleaner)
        self.transactions = TransactionFactory(
            router=self.router,
            oracle=oracle,
            local=link,
            attempts=attempt_ids(NodeId(number), number),
            cleaner=self.cleaner,
            heartbeats=LockHeartbeats(self.router, oracle),
            counters=self.counters,
            limits=TxnLimits(node_commit_bytes_max=1),
        )

    def janitor(self) -> Janitor:
        """Return a janitor of the store that runs now."""
        ranges = self.link.ranges
        return Janitor(ranges.store.abandoned_txns, self.router, ranges.distant_oracle, self.resolver, self.cleaner, self.counters)
