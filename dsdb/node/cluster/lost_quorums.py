"""The client of `dsdb debug recover`: finds ranges without a quorum, and lets each continue from one surviving replica.

    ask all known nodes ─▶ find_lost ─▶ (the operator agrees) ─▶ all remaining nodes give up the lost ones ─▶ chosen replicas continue alone

Among the surviving replicas it chooses the one with the newest log, as an election would.  That log has everything that the others have.

Invariants:
- It never changes a range of which a quorum answers.
- A range that no answering node reports is not taken for sound: `find_missing` returns its keys.
- No range continues before all nodes that answered have given up the lost ones.
"""

from collections.abc import Callable, Sequence

import msgspec
import trio

from dsdb.env import Address
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import KvError
from dsdb.kv.ids import NodeId, RangeId
from dsdb.node.cluster.recovery import RECOVER, RECOVERY_STATE, RecoverRequest, RecoveryState, RecoveryStateRequest, Survivor
from dsdb.rpc import Method, NotTrusted, Peers, Refused, RpcError, UnknownMethod
from dsdb.rpc.method import ReplyT, RequestT
from dsdb.storage.keys import KEY_MAX, KEY_MIN, Span, prefix_span, table_prefix
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.store.maintenance.quorum_recovery import ReplicaState
from dsdb.store.state.merging import is_absorbed

ANSWER_S = 5.0
"""Time limit for a node's answer."""


class LostRange(msgspec.Struct, frozen=True, kw_only=True):
    """A range without a quorum.

    lost_nodes: nodes of its voters that do not answer.
    node_id, survivor: the node and the replica that can continue; None if there is none, and `problem` says why.
    complete_ts: the survivor has all commits up to this timestamp; MIN_TIMESTAMP if it does not know.
    tables: names of the tables with keys in the range.
    """

    range_id: RangeId
    lost_nodes: tuple[NodeId, ...]
    voters: int
    node_id: NodeId | None
    survivor: Survivor | None
    complete_ts: Timestamp
    tables: tuple[str, ...]
    problem: str = ""


def find_lost(states: Sequence[RecoveryState]) -> list[LostRange]:
    """Find the ranges that have lost their quorum, from the states of the remaining nodes."""
    answering = {state.node_id for state in states}
    replicas = _by_range(states)
    newest = {range_id: _newest(found) for range_id, found in replicas.items()}
    lost = []
    for range_id, found in sorted(replicas.items()):
        descriptor = newest[range_id]
        if any(replica.is_led for replica in found) or descriptor.has_quorum(answering.__contains__):
            continue
        if any(is_absorbed(descriptor, other) for other in newest.values()):
            continue  # the range was merged into another one, and these replicas will be removed
        lost.append(_choose(descriptor, found, answering, list(newest.values()), states))
    return lost


def find_silent(states: Sequence[RecoveryState]) -> list[NodeId]:
    """Return the known nodes that do not answer."""
    return sorted({entry.node_id for state in states for entry in state.nodes} - {state.node_id for state in states})


def find_missing(states: Sequence[RecoveryState], lost: Sequence[LostRange]) -> list[Span]:
    """Return the keys that are neither served nor in a lost range, because only silent nodes have their current replicas."""
    if not find_silent(states):
        return []
    listed = {one.range_id for one in lost}
    known = []
    for range_id, found in _by_range(states).items():
        desc, holders = _newest(found), {one.replica.node_id for one in found}
        if range_id in listed or any(one.is_led for one in found) or desc.has_quorum(holders.__contains__):
            known.append(desc.span)
    return _uncovered(known)


def has_sound_quorums(states: Sequence[RecoveryState]) -> bool:
    """Say whether all keys lie in ranges of which the answering nodes have a quorum, and a replica without damage."""
    known = []
    for found in _by_range(states).values():
        desc, holders = _newest(found), {one.replica.node_id for one in found}
        if desc.has_quorum(holders.__contains__) and not all(one.damage for one in found):
            known.append(desc.span)
    return not _uncovered(known)


def _uncovered(known: Sequence[Span]) -> list[Span]:
    missing, end = [], KEY_MIN
    for span in [*sorted(known), Span(KEY_MAX, KEY_MAX)]:
        if span.start > end:
            missing.append(Span(end, span.start))
        end = max(end, span.end)
    return missing


def _by_range(states: Sequence[RecoveryState]) -> dict[RangeId, list[ReplicaState]]:
    replicas: dict[RangeId, list[ReplicaState]] = {}
    for state in states:
        for replica in state.replicas:
            replicas.setdefault(replica.descriptor.range_id, []).append(replica)
    return replicas


def _newest(replicas: Sequence[ReplicaState]) -> RangeDescriptor:
    return max((one.descriptor for one in replicas), key=lambda desc: desc.generation)


def _choose(
    descriptor: RangeDescriptor,
    found: list[ReplicaState],
    answering: set[NodeId],
    others: list[RangeDescriptor],
    states: Sequence[RecoveryState],
) -> LostRange:
    usable = [one for one in found if not one.damage]
    best = max(usable, key=lambda one: (one.last_term, one.last_index, one.applied, -one.replica.node_id), default=None)
    problem = "" if best is not None else f"all replicas that are left are damaged: {found[0].damage}"
    if best is not None:
        span = best.descriptor.span
        overlapping = [
            other.range_id
            for other in others
            if other.range_id != descriptor.range_id and other.span.overlaps(span) and not is_absorbed(other, best.descriptor)
        ]
        if overlapping:
            problem = f"the replica that is left has missed a split: range {overlapping[0]} has some of its keys"
            best = None
    return LostRange(
        range_id=descriptor.range_id,
        lost_nodes=tuple(sorted({replica.node_id for replica in descriptor.voters} - answering)),
        voters=len(descriptor.voters),
        node_id=None if best is None else best.replica.node_id,
        survivor=None if best is None else Survivor(descriptor.range_id, best.last_term, best.last_index),
        complete_ts=MIN_TIMESTAMP if best is None else best.complete_ts,
        tables=tables_in([descriptor.span], states),
        problem=problem,
    )


def tables_in(spans: Sequence[Span], states: Sequence[RecoveryState]) -> tuple[str, ...]:
    """Return the names of the tables with keys in some spans, as far as the nodes know them."""
    names = {
        table.name
        for state in states
        for table in state.tables
        if any(map(prefix_span(table_prefix(table.database_id, table.table_id)).overlaps, spans))
    }
    return tuple(sorted(names))


class RecoveryClient:
    """Calls the remaining nodes.  peers_of: returns connections to whichever node listens at an address."""

    def __init__(self, peers_of: Callable[[Address], Peers]) -> None:
        self._peers_of = peers_of
        self._addresses: dict[NodeId, Address] = {}
        self.outdated: set[Address] = set()
        """Nodes that answer, but run a version that cannot take part.  They are not lost."""
        self.refusing: dict[Address, str] = {}
        """Nodes that run, but refuse to talk, with the reason.  They are not lost either."""

    async def ask(self, addresses: Sequence[Address]) -> list[RecoveryState]:
        """Ask the nodes at some addresses, and all nodes that they know.  Return the answers by node id."""
        states: dict[NodeId, RecoveryState] = {}
        asked: set[Address] = set()
        wanted = set(addresses)
        while wanted - asked:
            now, asked = sorted(wanted - asked), asked | wanted
            async with trio.open_nursery() as nursery:
                for address in now:
                    nursery.start_soon(self._ask_one, address, states)
            for state in states.values():
                wanted |= {entry.address for entry in state.nodes if entry.node_id not in state.given_up}
        return [states[node_id] for node_id in sorted(states)]

    async def _ask_one(self, address: Address, states: dict[NodeId, RecoveryState]) -> None:
        state = await self._call(address, RECOVERY_STATE, RecoveryStateRequest())
        if isinstance(state, RecoveryState):
            states[state.node_id] = state
            self._addresses[state.node_id] = address
        elif isinstance(state, UnknownMethod):
            self.outdated.add(address)
        elif isinstance(state, NotTrusted | Refused):
            self.refusing[address] = str(state).partition(": ")[2]

    async def recover(self, states: Sequence[RecoveryState], lost: Sequence[LostRange]) -> None:
        """Let all nodes give up the lost ones, then let the ranges continue without them.  Raises KvError, RpcError."""
        lost_nodes = tuple(sorted({node_id for one in lost if one.survivor is not None for node_id in one.lost_nodes}))
        latest = max(state.latest for state in states)
        for state in states:
            await self._must(state.node_id, RecoverRequest(given_up=lost_nodes, latest=latest))
        for node_id in sorted({one.node_id for one in lost if one.node_id is not None}):
            survivors = tuple(one.survivor for one in lost if one.node_id == node_id and one.survivor is not None)
            await self._must(node_id, RecoverRequest(given_up=lost_nodes, survivors=survivors, latest=latest))

    async def _must(self, node_id: NodeId, request: RecoverRequest) -> None:
        answer = await self._call(self._addresses[node_id], RECOVER, request)
        if isinstance(answer, Exception):
            raise answer

    async def _call(self, address: Address, method: Method[RequestT, ReplyT], request: RequestT) -> ReplyT | KvError | RpcError:
        """Call the node at an address.  Returns errors, because a nursery would wrap them in a group."""
        peers = self._peers_of(address)
        answer: ReplyT | KvError | RpcError
        async with trio.open_nursery() as nursery:
            await nursery.start(peers.run)
            try:
                answer = await peers.call(NodeId(0), method, request, timeout_s=ANSWER_S)
            except (KvError, RpcError) as error:
                answer = error
            nursery.cancel_scope.cancel()
        return answer
