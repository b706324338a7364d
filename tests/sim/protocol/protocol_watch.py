"""Checks invariants during a run of the protocol simulator, where code could break them, and counts rare events.

Invariants:
- The oracle's timestamps increase, whichever node issues them.  All nodes share one process, so calls happen in the order of real time.
- When a lease begins, no other replica of the range holds one.
- Each voter that counts for a lease would refuse to elect another leader, whether or not anybody campaigns.
- During a change of replicas, a range never has fewer voters than both before and after it.
- No Raft core finds a broken promise of a peer or its disk.
- A replica with work to do gets ticks, or is scheduled for them.
"""

import math
from collections import Counter
from contextlib import suppress
from itertools import islice
from typing import Any

from msgspec.structs import replace

from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor, ReplicaKind
from dsdb.kv.ids import RangeId
from dsdb.oracle import Issuer
from dsdb.raft.messages import ReplicaId
from dsdb.storage import mvcc
from dsdb.storage.columnar import point_reads
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.row_cache import RowCache
from dsdb.storage.engine.batch import RecordedBatch
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.errors import CorruptionError
from dsdb.storage.versions import DELTA, user_key_of
from dsdb.store.concurrency.latches import Latches
from dsdb.store.evaluation.intents import RECORD_LATCHES
from dsdb.store.leases.ticker import is_quiet
from dsdb.store.maintenance.replica_repair import ReplicaRepair
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.range_changes.replica_changes import MembershipChanges
from dsdb.store.replica.replica import Replica
from dsdb.store.snapshots import receiver
from dsdb.store.store import Store
from tests.checkers.history import Violation
from tests.sim.protocol.protocol_node import Host
from tests.sim.rare_events import RARE as RARE_ANYWHERE
from tests.sim.rare_events import RARE_OF_SCHEMAS, Hooks
from tests.sim.simulated_time import EventHeap

LATER = "rare: applied in a later generation"
"""Never happens while replicas stay in place, because a split waits for evaluated commands (rule 24)."""
RARE = (
    *(name for name in RARE_ANYWHERE if name not in (LATER, *RARE_OF_SCHEMAS)),
    "rare: lease began",
    "rare: oracle's holder moved",
    "rare: oracle's mark raised",
    "rare: gateway stopped in a commit",
    "rare: gateway cut off in a commit",
    "rare: crash with writes not synced",
    "rare: Raft snapshot installed",
    "rare: split waited for what is evaluated",
    "rare: waited for a split",
    "network: late request",
    "network: came after its connection broke",
    "network: lost with its connection",
)
"""Rare events that a search should see."""
RARE_ELASTIC = (
    "rare: replica added",
    "rare: replica removed",
    "rare: joint configuration",
    "rare: leader was removed",
    "rare: Raft snapshot of several parts installed",
    "rare: Raft snapshot part sent again",
    "rare: answer to a part of a Raft snapshot lost",
    *(f"rare: chunk of a Raft snapshot {kind}" for kind in ("broken off", "lost", "doubled", "damaged")),
    "rare: sender of a Raft snapshot died",
    "rare: receiver of a Raft snapshot died",
    "rare: installation of a Raft snapshot repeated",
    "rare: files of a Raft snapshot ingested",
    "rare: files of a Raft snapshot ingested at a start",
    "rare: value went bad at rest",
    "rare: value was changed at rest",
    "rare: value changed at rest was found",
    "rare: replica quarantined",
    "rare: replica made anew",
)
"""Rare events that a search with `--elastic` should see in addition."""
COMPARED_ROWS = 16
FORGOTTEN_S = 1.0
"""Simulated time within which a replica with work to do must get ticks."""


def voting(desc: RangeDescriptor) -> list[ReplicaDescriptor]:
    """Return the voters of a range.  In a joint configuration these are the incoming ones."""
    return [member for member in desc.replicas if member.kind in (ReplicaKind.VOTER, ReplicaKind.VOTER_INCOMING)]


def _is_forgotten(store: Store, replica: Replica) -> bool:
    """Return whether a replica needs ticks but neither gets them nor is scheduled for them."""
    loop = store._loop
    if replica.range_id in loop.awake or replica.wake_at < math.inf or replica.is_halted or replica.is_installing or loop.is_stalled:
        return False
    return not is_quiet(replica, replica.context.liveness.promises)


def _counted_voters(leader: Replica) -> list[ReplicaId]:
    """Return the other voters that count for a replica's lease now; none if it has no lease."""
    context, raft = leader.context, leader.raft

    def supports(voter: ReplicaId) -> bool:
        store = leader.stores.get(voter)
        return voter == leader.replica_id or (store is not None and context.liveness.supported_until(store) > context.clock.now())

    if not raft.quorum_active(supports):
        return []
    acknowledged = [peer.replica for peer in raft._peers if peer.is_acknowledged]
    return [voter for voter in acknowledged if raft.membership.is_voter(voter) and supports(voter)]


class Watch:
    """Checks one run."""

    def __init__(self, heap: EventHeap, hooks: Hooks, hosts: list[Host], events: Counter[str]) -> None:
        self._heap = heap
        self._hosts = hosts
        self._events = events
        self._issued = 0
        """The highest timestamp that was issued so far."""
        self._issuer: object = None
        self._asleep: set[tuple[int, int, RangeId]] = set()
        """Node, number of its start and range of the replicas that were found without ticks by the last check."""
        self._voters_least: dict[int, int] = {}
        """`id` of the replica that leads a change → the least number of voters that its range may have during the change."""
        hooks.wrap(Issuer, "issue_nowait", self._issue)
        hooks.wrap(Replica, "start_lease", self._start_lease)
        hooks.wrap(Store, "_halt", self._halt)
        hooks.wrap(Issuer, "_raise_mark", self._raise_mark)
        hooks.wrap(RowCache, "note_write", self._note_write)
        hooks.wrap(Latches, "acquire", self._acquire)
        hooks.wrap(RaftLoop, "_apply_config", self._apply_config)
        hooks.wrap(MembershipChanges, "_run_change", self._run_change)
        hooks.wrap(ReplicaRepair, "quarantine", self._quarantine)
        hooks.wrap(receiver, "put_staged", self._put_staged)
        hooks.wrap(MemoryEngine, "ingest", self._ingest)

    def look(self) -> None:
        """Check voters, caches, and that no replica waits for ever for ticks, now and every FORGOTTEN_S.  Raises Violation."""
        self._check_voters()
        self._check_row_caches()
        self._check_kept_intents()
        found = {
            (host.node_id, host.starts, replica.range_id)
            for host in self._hosts
            if host.node is not None and not host.node.is_frozen
            for replica in host.node.store._replicas.values()
            if _is_forgotten(host.node.store, replica)
        }
        for node_id, _, range_id in sorted(self._asleep & found):
            raise Violation(f"nobody wakes the replica of range {range_id} on node {node_id}, which has something to do")
        self._asleep = found
        self._heap.after(FORGOTTEN_S, self.look)

    def _check_row_caches(self) -> None:
        """Check some entries of each row cache, other ones each time."""
        for cache in [host.node.store._context.row_cache for host in self._hosts if host.node is not None]:
            step = len(cache) // COMPARED_ROWS + 1
            self._compare_rows(cache, sorted([*cache._recent, *cache._older])[int(self._heap.now) % step :: step])

    def _check_kept_intents(self) -> None:
        """Compare the oldest intent that each replica keeps in memory with the engine.  Raises Violation."""
        for store in [host.node.store for host in self._hosts if host.node is not None]:
            if store._loop.is_stalled or self._events["rare: value was changed at rest"]:
                continue
            for replica in [each for each in store._replicas.values() if not (each.is_installing or each.is_halted)]:
                for key, intent in islice(replica.machine.intents.kept.items(), 1):
                    with suppress(CorruptionError):
                        if (stored := mvcc.get_intent(store._context.engine, key)) != intent:
                            raise Violation(f"a replica keeps another intent than its engine: {intent} and {stored} at {key!r}")

    def _note_write(self, original: Any) -> Any:
        def note_write(cache: RowCache, batch: RecordedBatch) -> None:
            original(cache, batch)
            # An intent that stays cached keeps its readers busy, so the time of the next check might never come.
            deleted = [user_key_of(key) for key in batch.deleted.get(DELTA, ())[:1]]
            if any(cache.peek(deleted)):
                self._compare_rows(cache, deleted)

        return note_write

    def _compare_rows(self, cache: RowCache, keys: list[bytes]) -> None:
        """Compare the entries of some keys (ascending) with the engine (rule 60).  Raises Violation."""
        if self._events["rare: value was changed at rest"]:
            return
        with suppress(CorruptionError):
            for key, stored in point_reads.newest(Blocks(cache._blocks.reader), keys).items():
                cached = cache._recent.get(key) or cache._older[key]
                # Folding may have collected a tombstone.
                if cached != stored and (stored.ts or replace(cached, ts=0) != stored):
                    raise Violation(f"a row cache has {cached} at {key!r}, its engine {stored}")

    def _check_voters(self) -> None:
        stores = [host.node.store for host in self._hosts if host.node is not None]
        replicas = {(replica.range_id, replica.replica_id): replica for store in stores for replica in store._replicas.values()}
        for leader in replicas.values():
            for voter in _counted_voters(leader):
                follower = replicas.get((leader.range_id, voter))
                if follower is not None and not follower.raft._must_not_vote():
                    raise Violation(f"the lease of range {leader.range_id} counts replica {voter}, which is free to vote")

    def _issue(self, original: Any) -> Any:
        def wrapped(issuer: Any, count: int = 1) -> Any:
            first = original(issuer, count)
            if first is not None:
                if first <= self._issued:
                    raise Violation(f"timestamp {first} was issued after {self._issued}")
                self._issued = first + count - 1
                if issuer is not self._issuer:
                    self._events["rare: oracle's holder moved"] += self._issuer is not None
                    self._issuer = issuer
            return first

        return wrapped

    def _start_lease(self, original: Any) -> Any:
        def wrapped(replica: Any, term: int) -> Any:
            self._events["rare: lease began"] += 1
            result = original(replica, term)
            if not replica.holds_lease(replica.context.clock.now()):
                # The process was frozen after its election, so the promises of its followers have expired, and others may lead.
                return result
            range_id = replica.range_id
            for host in self._hosts:
                node = host.node
                if node is None or node.store._context is replica.context:
                    continue
                if node.store.holds_lease(range_id):
                    raise Violation(f"the lease of range {range_id} begins, and node {host.node_id} has it still")
            return result

        return wrapped

    def _halt(self, original: Any) -> Any:
        def wrapped(store: Any, replica: Any, error: AssertionError) -> None:
            raise Violation(f"range {replica.range_id} at store {store.identity.store_id}: {error}") from error

        return wrapped

    def _raise_mark(self, original: Any) -> Any:
        async def wrapped(issuer: Any) -> None:
            before = issuer._limit
            await original(issuer)
            self._events["rare: oracle's mark raised"] += issuer._limit > before

        return wrapped

    def _apply_config(self, original: Any) -> Any:
        def wrapped(loop: Any, replica: Any, entry: Any) -> None:
            before = replica.descriptor
            original(loop, replica, entry)
            after, events = replica.descriptor, self._events
            if len(voting(after)) < self._voters_least.get(id(replica), 0):
                raise Violation(f"range {replica.range_id} has fewer voters than before and after a change: {after}")
            events["rare: replica added"] += replica.is_leader and len(after.replicas) > len(before.replicas)
            events["rare: replica removed"] += replica.is_leader and len(after.replicas) < len(before.replicas)
            events["rare: joint configuration"] += replica.is_leader and replica.raft.membership.is_joint
            events["rare: leader was removed"] += replica.is_leader and after.replica(replica.replica_id) is None

        return wrapped

    def _run_change(self, original: Any) -> Any:
        async def wrapped(changes: Any, replica: Any, request: Any, waiter: Any) -> None:
            before = len(voting(replica.descriptor))
            self._voters_least[id(replica)] = min(before, before + len(request.add) - len(request.remove))
            try:
                await original(changes, replica, request, waiter)
            finally:
                del self._voters_least[id(replica)]

        return wrapped

    def _quarantine(self, original: Any) -> Any:
        def wrapped(repairing: Any, replica: Any, reason: str) -> None:
            self._events["rare: replica quarantined"] += replica.damage is None
            original(repairing, replica, reason)

        return wrapped

    def _put_staged(self, original: Any) -> Any:
        def wrapped(engine: Any, batch: Any, keys: Any, range_id: Any, number: int) -> None:
            # A restarted store repeats the copy from the beginning.
            self._events["rare: installation of a Raft snapshot repeated"] += number == 0 and self._is_starting(engine)
            original(engine, batch, keys, range_id, number)

        return wrapped

    def _ingest(self, original: Any) -> Any:
        def wrapped(engine: Any, files: Any) -> Any:
            self._events[f"rare: files of a Raft snapshot ingested{' at a start' if self._is_starting(engine) else ''}"] += 1
            return original(engine, files)

        return wrapped

    def _is_starting(self, engine: Any) -> bool:
        return any(host.engine is engine and host.node is None for host in self._hosts)

    def _acquire(self, original: Any) -> Any:
        def wrapped(latches: Any, keys: Any, write_spans: Any = (), read_spans: Any = (), **terms: bool) -> Any:
            latch = original(latches, keys, write_spans, read_spans, **terms)
            if latch.waits_for:
                if RECORD_LATCHES in write_spans:
                    self._events["rare: split waited for what is evaluated"] += 1
                elif any(RECORD_LATCHES in other.write_spans for other in latches._all.values()):
                    self._events["rare: waited for a split"] += 1
            return latch

        return wrapped
