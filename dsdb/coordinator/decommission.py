"""Declares a node decommissioned once every range has confirmed that it does not need the node.

    read "decommissioning" ─▶ ranges, in the order of their keys: the leaseholder and a majority confirm ─▶ write "decommissioned"
    └────────────────────────────────────────────── one transaction ─────────────────────────────────────────────────────────────┘

The operator may then delete the node's store.  So the coordinator's view plays no part here: reports may be old or missing.

Invariants:
- When a node is declared decommissioned, no range's current configuration needs it, and none will give it a vote again.
- A range confirms with a descriptor that does not name the node.  Its leaseholder has that descriptor, so it is the current one.  A
  majority of its voters has it on disk, so they can elect a leader without the node, also after a power failure.
- The keys that have confirmed stay free of the node.  Leaseholders give no vote to a leaving node (`replica_changes`), a split copies the
  replicas, and a merge keeps those of the left range, which has confirmed first.
- A range that does not answer holds the node back.  The exception is a node that itself reports no replica at all, if the range's last
  known descriptor does not name it.  Otherwise one lost range would keep all nodes in the cluster for ever.

Not here: moving the replicas away (`repair`).
"""

import logging
from collections.abc import Awaitable, Callable, Mapping

import trio

from dsdb.coordinator.desired_state import finish_decommission
from dsdb.coordinator.view import NodeState
from dsdb.env.tasks import BackgroundTasks
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.errors import KvError
from dsdb.kv.ids import NodeId
from dsdb.kv.requests import DescribeReply, DescribeRequest
from dsdb.ranges import Router
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.keys import KEY_MAX, KEY_MIN
from dsdb.txn import TransactionFactory

log = logging.getLogger("dsdb.coordinator")

ANSWER_S = 3.0
"""Time limit for finding the leaseholder of a range.  It allows for an election and a new addressing entry."""
FOLLOWER_S = 1.0
"""Time limit for the answer of another voter."""
RETRY_S = 0.2
"""Pause before a range is asked again."""
ASKED_MAX = 64
"""Ranges that are asked at the same time."""


class Decommissions:
    """Runs one task for each node that is being decommissioned, while this node coordinates."""

    def __init__(
        self,
        *,
        router: Router,
        transactions: TransactionFactory,
        tasks: BackgroundTasks,
        is_empty: Callable[[NodeId], Awaitable[bool]],
        on_finished: Callable[[NodeId], None],
    ) -> None:
        """is_empty: says whether a node reports no replica, by a report that is requested after the call."""
        self._router = router
        self._transactions = transactions
        self._tasks = tasks
        self._is_empty = is_empty
        self._on_finished = on_finished
        self._running: dict[NodeId, trio.CancelScope] = {}
        self.delays: dict[NodeId, str] = {}
        """Node → which range does not confirm, and why, as a clause.  Empty while the next range only has to move its replica."""

    def follow(self, nursery: trio.Nursery, states: Mapping[NodeId, NodeState]) -> None:
        """Start the tasks of nodes that are being decommissioned, and cancel those of nodes that are active or draining again."""
        for node_id, scope in sorted(self._running.items()):
            if states.get(node_id) not in (NodeState.DECOMMISSIONING, NodeState.DECOMMISSIONED):
                scope.cancel()
        for node_id, state in sorted(states.items()):
            if state is NodeState.DECOMMISSIONING and node_id not in self._running:
                self._running[node_id] = trio.CancelScope()
                self._tasks.start_job(nursery, "decommissioning", self._finish, node_id)

    async def _finish(self, node_id: NodeId) -> None:
        try:
            with self._running[node_id]:
                while True:
                    try:
                        if await finish_decommission(self._transactions, node_id, lambda: self._wait_unneeded(node_id)):
                            self._on_finished(node_id)
                        return
                    except (PortError, SqlError) as error:
                        log.info("node %d is not decommissioned yet: %s", node_id, error)
                    await trio.sleep(RETRY_S)
        finally:
            del self._running[node_id]
            self.delays.pop(node_id, None)

    async def _wait_unneeded(self, node_id: NodeId) -> None:
        """Wait until the ranges of all keys have confirmed, from the first key to the last."""
        key, count = KEY_MIN, 1
        while key < KEY_MAX:
            try:
                expected = await self._look_up(key, count)
            except KvError as error:
                self.delays[node_id] = f"the next range that must confirm cannot be found: {error}"
                await trio.sleep(RETRY_S)
                continue
            count = min(2 * count, ASKED_MAX)
            for desc, answer in zip(expected, await self._ask_all(node_id, key, expected)):
                self.delays[node_id] = answer if isinstance(answer, str) else ""
                if isinstance(answer, str):
                    count = 1
                    await trio.sleep(RETRY_S)
                    break
                key = answer.end_key
                if answer != desc:
                    # It may have absorbed the next range after that one answered, and split it off again with a replica on the node.
                    break

    async def _look_up(self, key: bytes, count: int) -> list[RangeDescriptor]:
        """Return the last known descriptors of some ranges from a key on.  Raises KvError."""
        found: list[RangeDescriptor] = []
        while key < KEY_MAX and len(found) < count:
            found.append((await self._router.lookup(key)).desc)
            key = found[-1].end_key
        return found

    async def _ask_all(self, node_id: NodeId, key: bytes, expected: list[RangeDescriptor]) -> list[RangeDescriptor | str]:
        answers: list[RangeDescriptor | str] = [""] * len(expected)

        async def ask(number: int) -> None:
            answers[number] = await self._ask(node_id, expected[number - 1].end_key if number else key, expected[number])

        async with trio.open_nursery() as nursery:
            for number in range(len(expected)):
                nursery.start_soon(ask, number)
        return answers

    async def _ask(self, node_id: NodeId, key: bytes, known: RangeDescriptor) -> RangeDescriptor | str:
        """Return the descriptor with which the range of a key confirms, or else the delay."""
        try:
            reply = await self._router.send(key, lambda desc: DescribeRequest(desc.range_id, needs_lease=True), deadline_s=ANSWER_S)
        except KvError as error:
            if not _names(known, node_id) and await self._is_empty(node_id):
                return known
            need = "has a replica on" if _names(known, node_id) else "may need"
            return f"range {known.range_id} {need} node {node_id}, and has no leaseholder: {error}"
        assert isinstance(reply, DescribeReply), reply
        desc = reply.descriptor
        self._router.cache.update(desc, reply.leaseholder)
        if not desc.span.contains(key) or _names(desc, node_id):
            return ""
        synced = await self._synced_voters(desc)
        if not desc.has_quorum(synced.__contains__):
            late = ", ".join(str(voter.node_id) for voter in desc.voters if voter.node_id not in synced)
            return f"range {desc.range_id} waits until most of its nodes have stored its new replicas: node {late} has not"
        return desc

    async def _synced_voters(self, desc: RangeDescriptor) -> set[NodeId]:
        """Return nodes whose replicas have a descriptor on disk; a quorum of them if possible."""
        synced: set[NodeId] = set()

        async def ask(voter: ReplicaDescriptor) -> None:
            try:
                reply = await self._router.ask(voter, DescribeRequest(desc.range_id, needs_sync=True), timeout_s=FOLLOWER_S)
            except KvError:
                return
            assert isinstance(reply, DescribeReply), reply
            if reply.descriptor == desc:
                synced.add(voter.node_id)
            if desc.has_quorum(synced.__contains__):
                nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            for voter in desc.voters:
                nursery.start_soon(ask, voter)
        return synced


def _names(desc: RangeDescriptor, node_id: NodeId) -> bool:
    return any(member.node_id == node_id for member in desc.replicas)
