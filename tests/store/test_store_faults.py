"""Increments during random faults: no acknowledged write is lost or applied twice, and no read is stale."""

import random

import pytest
import trio

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import AmbiguousResult, Conflict, DiskTrouble, KvError, Refused
from dsdb.kv.ids import SYSTEM_RANGE, RangeId, StoreId
from dsdb.kv.requests import CommitRequest, OutcomeReply, RefuseRequest, SplitRequest, TransferLeaseRequest, Write
from dsdb.raft.raft_config import RaftConfig
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import Family
from dsdb.storage.errors import DiskFullError, WriteStallError
from dsdb.storage.keys import point_span
from dsdb.store import Store, StoreConfig
from tests.store.store_cluster import Cluster, descriptor_for, simulate

TABLES = RangeId(2)
KEYS = [b"\x10key%d" % number for number in range(6)]


class Counters:
    """Clients increment counters.  The sums show lost and repeated writes."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.added = dict.fromkeys(KEYS, 0)
        self.maybe = dict.fromkeys(KEYS, 0)
        """Number of increments with an unknown outcome."""
        self.seen = dict.fromkeys(KEYS, 0)
        """The highest value of a finished read or commit.  Later reads must not return less."""

    async def increment(self, key: bytes) -> None:
        cluster = self.cluster
        least = self.seen[key]
        read_ts = cluster.oracle.issue()
        value = int(await cluster.get(key, read_ts) or b"0")
        assert value >= least, f"stale read of {key!r}: {value} after {least}"
        attempt, first_ts = cluster.new_attempt(), cluster.oracle.issue()
        write = (Write(key, b"%d" % (value + 1)),)

        def make(range_id: RangeId) -> CommitRequest:
            return CommitRequest(range_id, attempt, first_ts, read_ts, write, read_ts=read_ts, reads=(point_span(key),))

        try:
            is_sent = False
            while True:
                try:
                    await cluster.call(make, key)
                    break
                except KvError as error:
                    if isinstance(error.detail, DiskTrouble):
                        if is_sent:
                            raise KvError(AmbiguousResult(str(error))) from error
                        return
                    if not isinstance(error.detail, AmbiguousResult):
                        raise
                    is_sent = True
                    if cluster.chance.random() < 0.5:
                        # Give up, and have the outcome recorded.
                        reply = await cluster.call(lambda range_id: RefuseRequest(range_id, attempt, first_ts), key)
                        assert isinstance(reply, OutcomeReply)
                        if reply.ts is None:
                            return
                        break
        except KvError as error:
            # A full disk also refuses to record an outcome.
            if isinstance(error.detail, AmbiguousResult | DiskTrouble):
                self.maybe[key] += 1
                return
            if not isinstance(error.detail, Conflict | Refused):
                raise
            return
        self.added[key] += 1
        self.seen[key] = max(self.seen[key], value + 1)

    async def check(self) -> None:
        for key in KEYS:
            value = int(await self.cluster.get(key) or b"0")
            assert self.added[key] <= value <= self.added[key] + self.maybe[key], (key, value, self.added[key], self.maybe[key])


async def trouble(cluster: Cluster, chance: random.Random, until: float) -> None:
    """Kill, restart and cut off stores, split ranges and move leases.  Most of the time a majority is up."""
    down: list[StoreId] = []
    next_range = 10
    while trio.current_time() < until:
        await trio.sleep(chance.random() * 1.5)
        what = chance.random()
        victim = chance.choice(cluster.ids)
        if what < 0.25 and not down:
            cluster.kill(victim)
            down.append(victim)
        elif what < 0.5 and down:
            await cluster.restart(down.pop())
        elif what < 0.65:
            cluster.network.isolate(victim, cluster.ids)
        elif what < 0.8:
            cluster.network.heal()
        elif what < 0.9:
            for store in list(cluster.network.stores.values()):
                for desc in store.descriptors():
                    if desc.range_id != 1 and store.holds_lease(desc.range_id):
                        try:
                            await store.serve(TransferLeaseRequest(desc.range_id, chance.choice(desc.replicas).store_id))
                        except KvError:
                            continue
        elif next_range < 13:
            key = chance.choice(KEYS)
            next_range += 1
            for store in list(cluster.network.stores.values()):
                desc = descriptor_for(store, key)
                if desc is not None and store.holds_lease(desc.range_id) and desc.start_key != key:
                    try:
                        await store.serve(SplitRequest(desc.range_id, key, RangeId(next_range)))
                    except KvError:
                        continue
    cluster.network.heal()
    for store_id in down:
        await cluster.restart(store_id)


async def fill_disks(cluster: Cluster, chance: random.Random, until: float) -> None:
    """Let disks be full or busy for some time, mostly one at a time."""
    while trio.current_time() < until:
        await trio.sleep(chance.random() * 1.5)
        error = chance.choice((DiskFullError("no space"), DiskFullError("no space"), WriteStallError("busy")))
        victims = chance.sample(cluster.ids, chance.choice((1, 1, 1, 2, 3)))
        for store_id in [one for one in victims if one in cluster.network.stores]:
            cluster.refuse_writes(store_id, error)
            await trio.sleep(chance.choice((0.0, 0.05, 0.3)))
        await trio.sleep(chance.random() * 4)
        for store_id in victims:
            cluster.take_writes(store_id)


@pytest.mark.long
@pytest.mark.parametrize("has_full_disks", [False, True])
@pytest.mark.parametrize("seed", range(2))
def test_counters_survive_faults(seed: int, has_full_disks: bool) -> None:
    async def body(cluster: Cluster) -> None:
        chance = random.Random(seed)
        for store_id in cluster.ids:
            cluster.clocks[store_id].rate = 1 + chance.choice((-0.005, 0.0, 0.005))
        await cluster.replicate(TABLES, [2, 3])
        cluster.has_prompt_disks = seed % 4 >= 2
        cluster.network.delay_ms = (1, 11) if seed % 2 else (1, 1)
        cluster.network.loss = 0.02 if seed % 3 == 0 else 0.0
        counters = Counters(cluster)
        until = trio.current_time() + 15

        async def client() -> None:
            while trio.current_time() < until:
                await counters.increment(chance.choice(KEYS))
                await trio.sleep(chance.random() * 0.1)

        async def watch() -> None:
            while True:
                for range_id in range(1, 14):
                    cluster.leaseholder(RangeId(range_id))
                await trio.sleep(0.02)

        async with trio.open_nursery() as watching:
            watching.start_soon(watch)
            async with trio.open_nursery() as nursery:
                if has_full_disks:
                    nursery.start_soon(fill_disks, cluster, chance, until)
                if not has_full_disks or seed % 2:
                    nursery.start_soon(trouble, cluster, chance, until)
                for _ in range(4):
                    nursery.start_soon(client)
            watching.cancel_scope.cancel()
        cluster.network.loss = 0.0
        await counters.check()
        assert sum(counters.added.values()) > 20
        # In the end all replicas have the same contents.
        stores = [cluster.store(number) for number in (1, 2, 3)]

        def is_level() -> bool:
            states = [[(desc, store.range_status(desc.range_id).applied) for desc in tables_of(store)] for store in stores]
            return states[0] == states[1] == states[2]

        await cluster.eventually(is_level)
        for desc in tables_of(stores[0]):
            contents = [content(cluster.engines[store_id], desc) for store_id in cluster.ids]
            assert contents[0] == contents[1] == contents[2], desc

    # For half of the seeds the Raft core checks its quorum too late, so the lease alone must prevent stale reads.
    raft = RaftConfig(election_ticks=60 if seed % 2 else 10)
    simulate(3, body, seed=seed, config=StoreConfig(raft=raft, log_keep_entries=20, log_absence_s=0.01, proposal_timeout_s=2.0))


def content(engine: MemoryEngine, desc: RangeDescriptor) -> tuple[tuple[bytes, bytes], ...]:
    rows: list[tuple[bytes, bytes]] = []
    for keys, values in engine.scan(Family.DELTA, desc.start_key, desc.end_key):
        rows += zip(keys, values)
    return tuple(rows)


def tables_of(store: Store) -> list[RangeDescriptor]:
    return [desc for desc in store.descriptors() if desc.range_id != SYSTEM_RANGE]


def test_a_store_that_leads_again_drops_the_latches_of_its_lost_proposals() -> None:
    """The proposals are not in the log with which it leads, so they are never applied."""

    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3])
        first = await cluster.wait_leaseholder(TABLES)
        store_id = first.identity.store_id
        for key in KEYS:
            await cluster.put(key, b"there")
        await trio.sleep(1)
        cluster.network.isolate(store_id, cluster.ids)
        async with trio.open_nursery() as nursery:
            for key in KEYS:
                nursery.start_soon(propose_in_vain, cluster, first, key)
        await cluster.wait_leaseholder(TABLES, but=store_id)
        cluster.network.heal()
        with trio.fail_after(20):
            while not first.holds_lease(TABLES):
                other = await cluster.wait_leaseholder(TABLES)
                await other.serve(TransferLeaseRequest(TABLES, store_id))
                await trio.sleep(0.5)
        for key in KEYS:
            assert await cluster.get(key) == b"there"

    simulate(3, body, config=StoreConfig(proposal_timeout_s=0.5))


async def propose_in_vain(cluster: Cluster, store: Store, key: bytes) -> None:
    with pytest.raises(KvError) as caught:
        await store.serve(CommitRequest(TABLES, cluster.new_attempt(), cluster.oracle.issue(), None, (Write(key, b"lost"),)))
    assert isinstance(caught.value.detail, AmbiguousResult)
