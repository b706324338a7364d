"""Cluster of stores in one process and in simulated time, with engines that can crash and a network that can fail."""

import heapq
import random
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import aclosing

import trio

from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.errors import AmbiguousResult, KvError, NotLeaseholder, RangeKeyMismatch, RangeNotFound, Unavailable
from dsdb.kv.ids import AttemptId, NodeId, RangeId, StoreId
from dsdb.kv.intent_requests import (
    EndTxnRequest,
    Pusher,
    PushRequest,
    QueryIntentsReply,
    QueryIntentsRequest,
    RecordReply,
    TxnMeta,
    TxnStatus,
)
from dsdb.kv.requests import ChangeReplicasRequest, CommitRequest, DescribeRequest, ReadRequest, Reply, Request, Write
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import WriteBatch
from dsdb.storage.errors import StorageError
from dsdb.storage.timestamp import Timestamp, from_milliseconds
from dsdb.store import SnapshotHeader, Store, StoreConfig, StoreFrame, StoreIdentity, TransportError
from dsdb.store.shared.messages import PushResult
from tests.sim.links import Links
from tests.sim.simulated_time import run_in_simulated_time

NEVER = 1e9
TABLES = RangeId(2)


class MockedClock:
    """A store's clock, based on simulated time."""

    def __init__(self, offset_s: float = 0.0, rate: float = 1.0) -> None:
        self.offset_s = offset_s
        self.rate = rate
        self.wall_jump_ms = 0

    def now(self) -> float:
        return self.offset_s + self.rate * trio.current_time()

    def wall_ms(self) -> int:
        return int(self.now() * 1000) + self.wall_jump_ms


class Oracle:
    """Issues timestamps that increase with the time."""

    def __init__(self) -> None:
        self.last = from_milliseconds(1_000_000)
        self.is_down = False

    def issue(self) -> Timestamp:
        self.last = Timestamp(max(self.last + 1, from_milliseconds(1_000_000 + int(trio.current_time() * 1000))))
        return self.last

    @property
    def latest(self) -> Timestamp:
        return self.last

    def observe(self, ts: Timestamp) -> None:
        assert ts <= self.last

    def fresh_nowait(self) -> Timestamp | None:
        return None if self.is_down else self.issue()

    def newest_nowait(self) -> Timestamp | None:
        return None if self.is_down else self.last

    def begin_fresh(self) -> None:
        return None

    async def fresh(self) -> Timestamp:
        await trio.lowlevel.checkpoint()
        if self.is_down:
            raise KvError(Unavailable("the oracle is down"))
        return self.issue()


class Network(Links[StoreId]):
    """Carries frames with a delay.  A blocked link loses them, also those that are on their way."""

    def __init__(self, chance: random.Random) -> None:
        super().__init__(chance, delay_ms=(1, 1))
        self.stores: dict[StoreId, Store] = {}
        self.frames = 0
        self._queue: list[tuple[float, int, StoreId, StoreId, StoreFrame]] = []
        self._last: dict[tuple[StoreId, StoreId], float] = {}
        self._wake = trio.Event()

    def send(self, sender: StoreId, to: StoreId, frame: StoreFrame) -> None:
        self.frames += 1
        if self.is_blocked(sender, to) or self.draw_loss():
            return
        least_ms, most_ms = self.delay_bounds_ms(sender, to)
        due = trio.current_time() + least_ms / 1000 + self._chance.random() * ((most_ms - least_ms) / 1000)
        # Frames keep their order.
        due = self._last[sender, to] = max(due, self._last.get((sender, to), 0.0))
        heapq.heappush(self._queue, (due, self.frames, sender, to, frame))
        self._wake.set()

    async def run(self) -> None:
        while True:
            if not self._queue:
                self._wake = trio.Event()
                await self._wake.wait()
            due = self._queue[0][0]
            if due > trio.current_time():
                self._wake = trio.Event()
                with trio.move_on_at(due):
                    await self._wake.wait()
                continue
            _, _, sender, to, frame = heapq.heappop(self._queue)
            store = self.stores.get(to)
            if store is not None and not self.is_blocked(sender, to):
                store.receive(frame)


class Wire:
    """The transport of one store."""

    def __init__(self, network: Network, sender: StoreId) -> None:
        self.network = network
        self.sender = sender
        self.snapshots = 0
        self.chunks_max = NEVER

    def send(self, to: StoreId, frame: StoreFrame) -> None:
        self.network.send(self.sender, to, frame)

    async def send_snapshot(self, to: StoreId, header: SnapshotHeader, chunks: AsyncIterator[bytes]) -> None:
        target = self.network.stores.get(to)
        if target is None or self.network.is_blocked(self.sender, to):
            raise TransportError("unreachable")
        self.snapshots += 1

        async def carried() -> AsyncGenerator[bytes]:
            number = 0
            async for chunk in chunks:
                number += 1
                if number > self.chunks_max:
                    return
                await trio.sleep(0.001)
                yield chunk

        async with aclosing(carried()) as stream:
            try:
                await target.receive_snapshot(header, stream)
            except StorageError as error:
                if self.network.stores.get(to) is target:
                    raise
                raise TransportError("the receiver has died") from error


class HoldableDisk:
    """A disk whose syncs take no time, or `sync_s`.  While it is held, they do not end."""

    def __init__(self, *, is_prompt: bool = False) -> None:
        self.is_prompt = is_prompt
        self.sync_s = 0.0
        self.is_in_loop = False
        """Whether a call runs in the event loop now."""
        self._free = trio.Event()
        self._free.set()

    def hold(self) -> None:
        self._free = trio.Event()

    def let_go(self) -> None:
        self._free.set()

    async def run[T](self, call: Callable[[], T]) -> T:
        await trio.sleep(self.sync_s)
        await self._free.wait()
        return call()

    def try_run_inline(self, call: Callable[[], object]) -> bool:
        if not self.is_prompt or not self._free.is_set():
            return False
        self.is_in_loop = True
        call()
        self.is_in_loop = False
        return True

    def close(self) -> None:
        pass


class Settler:
    """Finds or decides the outcome of a transaction whose intents are in the way, as a gateway does."""

    def __init__(self, cluster: "Cluster") -> None:
        self.cluster = cluster
        self.asked: list[tuple[AttemptId, bool]] = []
        """Pushed attempts, and whether the push may abort them."""

    async def push(self, meta: TxnMeta, ts: Timestamp, *, abort: bool, pusher: Pusher) -> PushResult:
        self.asked.append((meta.attempt, abort))
        call = self.cluster.call
        reply = await call(lambda range_id: PushRequest(range_id, meta, ts, abort, pusher), meta.anchor)
        assert isinstance(reply, RecordReply)
        while reply.status is TxnStatus.STAGING:
            staged = reply.ts
            assert staged is not None
            found = True
            for key in reply.keys:
                answer = await call(lambda range_id, key=key: QueryIntentsRequest(range_id, meta.attempt, (key,), staged), key)  # type: ignore[misc]  # noqa: B023
                assert isinstance(answer, QueryIntentsReply)
                found = found and answer.found
            commit_ts = staged if found else None
            reply = await call(lambda range_id: EndTxnRequest(range_id, meta, commit_ts, staged), meta.anchor)  # noqa: B023
            assert isinstance(reply, RecordReply)
        return PushResult(reply.status, reply.ts)


class Cluster:
    """Some stores, and a client that finds their leaseholders."""

    def __init__(self, nursery: trio.Nursery, count: int, *, seed: int = 1, config: StoreConfig | None = None) -> None:
        self.nursery = nursery
        self.chance = random.Random(seed)
        self.network = Network(self.chance)
        self.oracle = Oracle()
        self.config = config or StoreConfig()
        self.has_prompt_disks = False
        """Whether stores that are opened from now on sync in their event loop."""
        self.ids = [StoreId(number) for number in range(1, count + 1)]
        self.engines: dict[StoreId, MemoryEngine] = {}
        self.wires: dict[StoreId, Wire] = {}
        self.disks: dict[StoreId, HoldableDisk] = {}
        self.clocks: dict[StoreId, MockedClock] = {}
        self._scopes: dict[StoreId, trio.CancelScope] = {}
        self.attempts = 0
        self.settler = Settler(self)

    async def start(self) -> None:
        self.nursery.start_soon(self.network.run)
        for store_id in self.ids:
            self.engines[store_id] = MemoryEngine()
            self.clocks[store_id] = MockedClock(offset_s=1000.0 * store_id)
            Store.create(self.engines[store_id], self.identity(store_id), first=store_id == self.ids[0])
            await self.open(store_id)

    @staticmethod
    def identity(store_id: StoreId) -> StoreIdentity:
        return StoreIdentity(cluster_id="test", node_id=NodeId(store_id), store_id=store_id)

    async def open(self, store_id: StoreId) -> Store:
        wire = self.wires[store_id] = Wire(self.network, store_id)
        self.disks[store_id] = HoldableDisk(is_prompt=self.has_prompt_disks)
        store = Store(
            engine=self.engines[store_id],
            identity=self.identity(store_id),
            config=self.config,
            clock=self.clocks[store_id],
            random=random.Random(self.chance.getrandbits(64)),
            disk=self.disks[store_id],
            transport=wire,
            timestamps=self.oracle,
        )
        store.use_pusher(self.settler)
        scope = self._scopes[store_id] = trio.CancelScope()

        async def run(task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
            try:
                with scope:
                    await store.run(task_status=task_status)
            except* StorageError:
                # A killed store may still have been waiting for its disk.
                if not scope.cancel_called:
                    raise

        await self.nursery.start(run)
        self.network.stores[store_id] = store
        return store

    def kill(self, store_id: StoreId) -> None:
        """Stop a store as a power failure does: it loses some of its last unsynced writes."""
        self._scopes[store_id].cancel()
        del self.network.stores[store_id]
        self.engines[store_id] = self.engines[store_id].crash(self.chance)

    async def restart(self, store_id: StoreId) -> Store:
        # The cancelled store must have ended before its engine is used again.
        await trio.sleep(0.001)
        return await self.open(store_id)

    def refuse_writes(self, store_id: int, error: StorageError) -> None:
        """Let the engine of a store raise an error at every write until `take_writes`."""

        def refuse(_: WriteBatch) -> None:
            raise type(error)(*error.args)

        self.engines[StoreId(store_id)].write = refuse  # type: ignore[method-assign]

    def take_writes(self, store_id: int) -> None:
        """End `refuse_writes`."""
        vars(self.engines[StoreId(store_id)]).pop("write", None)

    def store(self, store_id: int) -> Store:
        return self.network.stores[StoreId(store_id)]

    def leaseholder(self, range_id: RangeId) -> Store | None:
        holders = [store for _, store in sorted(self.network.stores.items()) if store.holds_lease(range_id)]
        assert len(holders) <= 1, f"{len(holders)} leaseholders of range {range_id}"
        return holders[0] if holders else None

    async def wait_leaseholder(self, range_id: RangeId, *, timeout_s: float = 5.0, but: StoreId | None = None) -> Store:
        with trio.fail_after(timeout_s):
            while True:
                for store_id, store in sorted(self.network.stores.items()):
                    if store_id != but and store.holds_lease(range_id):
                        return store
                await trio.sleep(0.01)

    async def eventually(self, check: Callable[[], bool], *, timeout_s: float = 10.0) -> None:
        with trio.fail_after(timeout_s):
            while not check():  # noqa: ASYNC110  # what is waited for has no event
                await trio.sleep(0.02)

    async def call(self, make: Callable[[RangeId], Request], key: bytes, *, timeout_s: float = 20.0) -> Reply:
        """Send a request to the leaseholder of its key.  Retries after errors that mean it had no effect."""
        with trio.fail_after(timeout_s):
            while True:
                for store_id in sorted(self.network.stores):
                    store = self.network.stores.get(store_id)
                    desc = descriptor_for(store, key) if store is not None else None
                    if store is None or desc is None or not store.holds_lease(desc.range_id):
                        continue
                    try:
                        return await store.serve(make(desc.range_id))
                    except KvError as error:
                        if not isinstance(error.detail, NotLeaseholder | RangeKeyMismatch | RangeNotFound | Unavailable):
                            raise
                await trio.sleep(0.02)

    def new_attempt(self) -> AttemptId:
        self.attempts += 1
        return AttemptId(self.attempts.to_bytes(16, "big"))

    async def put(self, key: bytes, value: bytes | None, **more: object) -> Timestamp:
        """Commit a value.  Repeats the same attempt while its outcome is unknown."""
        attempt, first_ts = self.new_attempt(), self.oracle.issue()

        def make(range_id: RangeId) -> Request:
            return CommitRequest(range_id, attempt, first_ts, None, (Write(key, value),), **more)  # type: ignore[arg-type]

        while True:
            try:
                return (await self.call(make, key)).ts  # type: ignore[union-attr,return-value]
            except KvError as error:
                if not isinstance(error.detail, AmbiguousResult):
                    raise

    async def get(self, key: bytes, ts: Timestamp | None = None) -> bytes | None:
        reply = await self.call(lambda range_id: ReadRequest(range_id, (key,), ts), key)
        return reply.values[0]  # type: ignore[union-attr]

    async def replicate(self, range_id: RangeId, stores: list[int]) -> RangeDescriptor:
        """Add replicas of a range on more stores, one at a time."""
        for number in stores:
            store = await self.wait_leaseholder(range_id)
            desc = (await store.serve(DescribeRequest(range_id))).descriptor  # type: ignore[union-attr]
            added = ReplicaDescriptor(0, NodeId(number), StoreId(number))  # type: ignore[arg-type]
            await store.serve(ChangeReplicasRequest(range_id, desc.generation, add=(added,)))
        return desc


def descriptor_for(store: Store, key: bytes) -> RangeDescriptor | None:
    """Return the descriptor of the store's replica that holds a key."""
    desc = next(store.descriptors_from(key), None)
    return None if desc is None or desc.start_key > key else desc


def simulate(count: int, body: Callable[[Cluster], Awaitable[None]], *, seed: int = 1, config: StoreConfig | None = None) -> None:
    """Run `body` with a cluster, in simulated time."""

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            cluster = Cluster(nursery, count, seed=seed, config=config)
            await cluster.start()
            await body(cluster)
            nursery.cancel_scope.cancel()

    run_in_simulated_time(main, seed=seed)


def key(number: int) -> bytes:
    return b"\x10%08d" % number
