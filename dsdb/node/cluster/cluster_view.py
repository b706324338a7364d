"""The SQL layer's view of the cluster: ranges, nodes, events and activity, for SHOW statements and tables of schema `system`.

It also splits ranges and stores the settings of tables' ranges.  `steering` has the other changes to the cluster.
"""

import hashlib
import logging
from collections.abc import Callable, Sequence

import msgspec
import trio

from dsdb.coordinator.desired_state import change_range_settings, read_node_states, read_range_settings
from dsdb.coordinator.events import read_events
from dsdb.coordinator.placement import (
    Locality,
    Place,
    Placement,
    declared_placement,
    placement_warnings,
    refusal_of_numbers,
    refusal_of_placement,
    with_settings,
)
from dsdb.coordinator.view import NodeState, StoreView
from dsdb.flow import Gatherer
from dsdb.kv.descriptor import RangeDescriptor, ReplicaKind
from dsdb.kv.errors import KvError, sentence
from dsdb.kv.requests import DescribeReply, DescribeRequest
from dsdb.large_imports import deferrable_imports
from dsdb.node.activity import Activity
from dsdb.node.cluster.administration import Administration
from dsdb.node.cluster.node_directory import Directory, NodeEntry
from dsdb.node.cluster.range_checks import RangeChecks
from dsdb.node.cluster.range_descriptions import FEW, PAUSE_RANGES, RangeDescriptions
from dsdb.node.cluster.splitting import RangeBounds
from dsdb.ranges import Router
from dsdb.rpc import RpcError
from dsdb.scheduler import turn
from dsdb.sql.ports.cluster import EventInfo, LeaseholderInfo, NodeInfo, RangeInfo, RangeSettingsInfo, RefusedError
from dsdb.sql.ports.placement_constraints import PLACEMENT_RULES, PlacedObject, Rules
from dsdb.sql.ports.transactions import RangeUnavailableError
from dsdb.storage.keys import EVERYTHING, Span
from dsdb.store.load.range_settings import CLUSTER_TABLE, RangeSettings, StoredSettings
from dsdb.txn import TransactionFactory

with deferrable_imports():
    from dsdb.node.cluster.leaseholders import main_leaseholder

log = logging.getLogger("dsdb.node")

ANSWER_S = 1.0
"""Time limit for a range to describe itself."""
UNANSWERED_MAX_S = 3.0
"""After waiting this long in total for ranges that do not answer, the limit becomes HURRIED_ANSWER_S."""
HURRIED_ANSWER_S = 0.1
COUNT_S = 5.0
"""Time limit for asking the coordinator for a list of nodes, and for counting ranges without it."""


class NodeClusterView:
    """Implements `dsdb.sql.ports.cluster.ClusterView`."""

    def __init__(
        self,
        *,
        router: Router,
        gatherer: Gatherer,
        transactions: TransactionFactory,
        bounds: RangeBounds,
        wake_coordinator: Callable[[], None],
        directory: Directory,
        is_live: Callable[[NodeEntry], bool],
        refuses_writes: Callable[[NodeEntry], bool],
        administration: Administration,
        activity: Activity,
        range_checks: RangeChecks,
        descriptions: RangeDescriptions,
        cluster_id: str,
    ) -> None:
        self.system_id = int.from_bytes(hashlib.sha256(cluster_id.encode()).digest()[:8]) >> 1
        self.transaction_ids, self.open_ids = activity.transaction_ids, activity.open_ids
        self._descriptions = descriptions
        self._router = router
        self._gatherer = gatherer
        self._transactions = transactions
        self._directory = directory
        self._is_live = is_live
        self._refuses_writes = refuses_writes
        self._administration = administration
        self._hurry_splitter = bounds.splitter.reread_settings
        self._wake_coordinator = wake_coordinator
        self.transactions = activity.transactions
        self.locks = activity.locks
        self.activity = activity.activity
        self.writer = activity.writer
        self.sessions = activity.sessions
        self.slow_statements = activity.slow_statements
        self.audit = activity.audit
        self.history = activity.history
        self.statements = activity.statements
        self.counters, self.counts = activity.counters, activity.counts
        self.reset_statements = activity.reset_statements
        self.cancel_session = activity.cancel_session
        self.split = bounds.splits.split
        self.unsplit = bounds.merger.unsplit
        self.check_structure = range_checks.structure
        self.check_range = range_checks.range

    async def configure_ranges(self, placed: PlacedObject, changes: Rules) -> list[str]:
        """Change the split limits and the placement of an object's ranges.

        Returns a warning for each wish that the current nodes cannot meet.  Raises PortError, RefusedError.
        """
        warnings = await self._check_rules(placed, changes)
        if not await change_range_settings(self._transactions, placed, changes):
            raise RefusedError(f"the {placed.kind} was dropped meanwhile")
        self._hurry_splitter()
        self._wake_coordinator()
        return warnings

    async def _check_rules(self, placed: PlacedObject, changes: Rules) -> list[str]:
        """Refuse and warn as `configure_ranges` does, but change nothing."""
        places, stored = await self._places(), await self._range_settings()
        stored[placed.object_id] = msgspec.structs.replace(stored.get(placed.object_id, StoredSettings()), **changes)
        placement = declared_placement(stored, (*placed.parents, placed.object_id))
        given = msgspec.structs.replace(StoredSettings(), **changes)
        reason = refusal_of_placement(with_settings(Placement(), given), places)
        if reason is None and (given.replicas or given.constraints):
            reason = refusal_of_numbers(stored, (*placed.parents, placed.object_id))
        if reason is not None:
            raise RefusedError(reason)
        return placement_warnings(placement, places) if changes.keys() & PLACEMENT_RULES else []

    async def _range_settings(self) -> dict[int, StoredSettings]:
        """Read the stored settings of ranges by the ids of their objects.  Raises PortError."""
        try:
            return await read_range_settings(self._router)
        except KvError as error:
            raise RangeUnavailableError(sentence(error.detail)) from error

    async def _places(self) -> list[Place]:
        """Return the places of all stores except those of decommissioned or decommissioning nodes.  Raises PortError."""
        try:
            states = await read_node_states(self._router)
        except KvError as error:
            raise RangeUnavailableError(sentence(error.detail)) from error
        stores = [
            StoreView(store_id=entry.store_id, node_id=entry.node_id, locality=entry.locality)
            for entry in self._directory.entries()
            if states.get(entry.node_id, NodeState.ACTIVE) in (NodeState.ACTIVE, NodeState.DRAINING)
        ]
        return [Place(store.locality, store.host) for store in stores]

    async def range_settings(self) -> list[RangeSettingsInfo]:
        """Describe the settings of ranges, the cluster's defaults first.  Raises PortError."""
        stored = {CLUSTER_TABLE: StoredSettings(), **await self._range_settings()}
        default = stored[CLUSTER_TABLE].over(RangeSettings())
        return [
            _settings_info(number, settings.rules, settings.over(default), declared_placement(stored, [number]))
            for number, settings in sorted(stored.items())
        ]

    async def ranges(self, span: Span) -> list[RangeInfo]:
        """Describe the ranges that overlap a span.  Uses the cached descriptor of a range that does not answer.  Raises PortError."""
        found: list[RangeInfo] = []
        described: dict[bytes, DescribeReply] = {}
        key = span.start
        unanswered_s = 0.0
        asked_again: bytes | None = None
        while key < span.end:
            if len(found) == FEW:
                described = await self._descriptions.collect(Span(key, span.end))
            if (known := described.get(key)) is not None:
                self._router.cache.update(known.descriptor, known.leaseholder)
                found.append(_range_info(known.descriptor, known))
                key = known.descriptor.end_key
                if len(found) % PAUSE_RANGES == 0:
                    await turn()
                continue
            try:
                desc = (await self._router.lookup(key)).desc
            except KvError as error:
                raise RangeUnavailableError(sentence(error.detail)) from error
            answer: DescribeReply | None = None
            began = self._router.clock.now()
            try:
                deadline_s = ANSWER_S if unanswered_s < UNANSWERED_MAX_S else HURRIED_ANSWER_S
                reply = await self._router.send(key, lambda desc: DescribeRequest(desc.range_id), deadline_s=deadline_s)
            except KvError:
                unanswered_s += self._router.clock.now() - began
            else:
                assert isinstance(reply, DescribeReply)
                desc, answer = reply.descriptor, reply
                newest = self._router.cache.update(desc, answer.leaseholder).desc
                if not desc.span.contains(key):
                    if not newest.span.contains(key):
                        continue  # the range was split, so look up the other half
                    # The replica has not applied a merge yet.  If it is on this node, asking until it has would block the event loop.
                    desc, answer = newest, None
                if reply.requests_per_s is None and reply.leaseholder is not None and asked_again != key:
                    asked_again = key
                    continue  # a follower answered; ask again, because the leaseholder also knows the load
            if desc.start_key <= span.start:
                found.clear()
            _cut_at(found, desc.start_key)
            found.append(_range_info(desc, answer))
            key = desc.end_key
        return found

    async def leaseholder(self, spans: Sequence[Span]) -> LeaseholderInfo:
        """Return the node with most leases of the ranges in some spans.  Raises PortError."""
        self._transactions.sampler.leaseholder_lookups += 1
        try:
            store_id = await main_leaseholder(self._router, spans)
        except KvError as error:
            raise RangeUnavailableError(sentence(error.detail)) from error
        if (entry := self._directory.of_store(store_id)) is None:
            raise RangeUnavailableError(f"the address of store {store_id} is not known yet")
        return LeaseholderInfo(entry.node_id, entry.host, entry.port, _locality_text(entry.locality))

    async def nodes(self) -> list[NodeInfo]:
        """Describe the nodes as the coordinator knows them.  Without a coordinator, count replicas and leases by asking the ranges."""
        with trio.move_on_after(COUNT_S):
            try:
                return await self._coordinated()
            except (KvError, RpcError) as error:
                log.info("the coordinator does not describe the nodes: %s", error)
        ranges: list[RangeInfo] | None = None
        with trio.move_on_after(COUNT_S):
            try:
                ranges = await self.ranges(EVERYTHING)
            except RangeUnavailableError as error:
                log.info("ranges are not counted: %s", error)
        return [
            NodeInfo(
                node_id=entry.node_id,
                address=str(entry.address),
                is_live=self._is_live(entry),
                ranges=None if ranges is None else sum(entry.node_id in info.replicas for info in ranges),
                leases=None if ranges is None else sum(entry.node_id == info.leaseholder for info in ranges),
                locality=_locality_text(entry.locality),
                state=None,
                refuses_writes=self._refuses_writes(entry),
                version=entry.format,
            )
            for entry in self._directory.entries()
        ]

    async def events(self) -> list[EventInfo]:
        """Return the newest events of the cluster.  Raises PortError."""
        return [
            EventInfo(
                event_id=number,
                at_us=event.at_ms * 1000,
                kind=event.kind,
                range_id=event.range_id or None,
                what=event.what,
                is_done=event.is_done,
            )
            for number, event in await read_events(self._transactions)
        ]

    async def _coordinated(self) -> list[NodeInfo]:
        """Ask the coordinator.  Raises KvError, RpcError."""
        found = []
        for status in await self._administration.nodes():
            entry = self._directory.get(status.node_id)
            found.append(
                NodeInfo(
                    node_id=status.node_id,
                    address="" if entry is None else str(entry.address),
                    is_live=status.silence_s == 0,  # a node with a full disk is suspect, but live
                    ranges=status.replicas,
                    leases=status.leases,
                    locality=_locality_text(status.locality),
                    state=status.state.value,
                    behind=status.behind,
                    refuses_writes=status.refuses_writes,
                    version=None if entry is None else entry.format,
                )
            )
        return found


def _cut_at(found: list[RangeInfo], key: bytes) -> None:
    """Let a list of ranges end where the next one starts.  After a merge, that one covers keys of ranges that answered earlier."""
    while found and found[-1].start_key >= key:
        found.pop()
    if found and found[-1].end_key > key:
        found[-1] = msgspec.structs.replace(found[-1], end_key=key)


def _locality_text(locality: Locality) -> str:
    return ",".join(f"{key}={value}" for key, value in locality)


def _settings_info(object_id: int, own: Rules, settings: RangeSettings, placement: Placement) -> RangeSettingsInfo:
    return RangeSettingsInfo(
        object_id=object_id,
        own=own,
        max_bytes=settings.max_bytes,
        load_requests=settings.load_requests,
        load_bytes=settings.load_bytes,
        replicas=placement.replicas,
        constraints=placement.constraints,
        lease_preference=placement.lease_preference,
    )


def _range_info(desc: RangeDescriptor, answer: DescribeReply | None) -> RangeInfo:
    leaseholder, quarantined = (None, ()) if answer is None else (answer.leaseholder, answer.quarantined)
    leader = None if leaseholder is None else desc.replica_on(leaseholder)
    return RangeInfo(
        range_id=desc.range_id,
        start_key=desc.start_key,
        end_key=desc.end_key,
        leaseholder=None if leader is None else leader.node_id,
        # Until a joint configuration ends, the range needs a quorum of its old voters, so the new ones do not count yet.
        replicas=tuple(replica.node_id for replica in desc.voters if replica.kind is not ReplicaKind.VOTER_INCOMING),
        quarantined=tuple(replica.node_id for replica in desc.replicas if replica.store_id in quarantined),
        size_bytes=None if answer is None else answer.size_bytes,
        requests_per_s=None if answer is None else answer.requests_per_s,
        blocks=None if answer is None else answer.blocks,
    )
