"""How nodes join a cluster, exchange their directories of addresses, and keep their leases of the catalogue.

    new node ── JOIN ─▶ any node ─ takes ids from the system range ─▶ cluster id, node id, store id, the directory
    any node ── MEET(its directory) ─▶ every other node, after its start and when it learns of a new one ─▶ their directories

Invariants:
- Node and store ids come from a counter in the system range and are never reused.
- RPC refuses nodes of another cluster with a sentence.
- A node joins only if it knows the format of the catalogue.  That format rises only after `learn_all_nodes`.
"""

import logging
from collections.abc import Awaitable, Callable
from typing import NoReturn, Protocol

import msgspec
import trio

from dsdb.coordinator.desired_state import read_node_states
from dsdb.coordinator.view import NodeState
from dsdb.env import Address, Network
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import InvalidRequest, KvError, KvErrorDetail, Unavailable, sentence
from dsdb.kv.ids import SYSTEM_RANGE, NodeId, StoreId
from dsdb.node.cluster.node_directory import Directory, NodeEntry
from dsdb.node.node_config import StartError
from dsdb.ranges import RangeCache, Router
from dsdb.rpc import CallFailed, Declined, Method, MethodKind, NotSent, NotTrusted, Peers, Refused, ReplyLost, RpcError
from dsdb.rpc.peer import REFUSALS
from dsdb.rpc.server import GIVEN_UP
from dsdb.sql.catalog.catalog_rows import read_format
from dsdb.sql.catalog.leases import Answers, CatalogLeases
from dsdb.sql.catalog.node_lease import LeaseRow, VersionNotice
from dsdb.sql.catalog.released.catalog_format import NewerCatalogError
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError, RangeUnavailableError, TransactionRetryError
from dsdb.storage import formats
from dsdb.storage.keys import system_key
from dsdb.txn import TransactionFactory

log = logging.getLogger("dsdb.node")

MEET_INTERVAL_S = 1.0
"""Time between two rounds of MEET calls to the nodes that have not answered yet."""
MEET_S = 2.0
"""Time limit of such a call."""
JOIN_PAUSE_S = 0.3
"""Pause after trying all addresses to join."""
UPGRADE_STOPPED = (
    f"This version of dsdb serves beside older nodes only in a cluster of version {formats.CLUSTER_OF_LAST_RELEASE}.  "
    "Stop all nodes, and then start them with this version; or first upgrade to "
    f"dsdb 0.{formats.CLUSTER_OF_LAST_RELEASE}, and run SET CLUSTER SETTING version = {formats.CLUSTER_OF_LAST_RELEASE} there."
)


class JoinRequest(msgspec.Struct, frozen=True, array_like=True):
    """A new node requests its ids.  format: the newest one that its version knows (`formats.CLUSTER`)."""

    format: int


class JoinReply(msgspec.Struct, frozen=True, array_like=True):
    """The ids of a new node, the addresses of the others, and the format of the cluster, which nodes before 0.5 do not send."""

    cluster_id: str
    node_id: NodeId
    store_id: StoreId
    nodes: tuple[NodeEntry, ...]
    system_range: RangeDescriptor | None
    format: int | None = None


class MeetRequest(msgspec.Struct, frozen=True, array_like=True):
    """The directory of the calling node, its descriptor of the system range, and the nodes that the cluster has given up."""

    nodes: tuple[NodeEntry, ...]
    system_range: RangeDescriptor | None
    given_up: tuple[NodeId, ...] = ()


class MeetReply(msgspec.Struct, frozen=True, array_like=True):
    """The same of the node that answers."""

    nodes: tuple[NodeEntry, ...]
    system_range: RangeDescriptor | None
    given_up: tuple[NodeId, ...] = ()


class CatalogRenewRequest(msgspec.Struct, frozen=True, array_like=True):
    """Use no version of the catalogue below this one, and answer once no statement does."""

    version: int
    notice: VersionNotice | None = None


class CatalogRenewReply(msgspec.Struct, frozen=True, array_like=True):
    """The node's lease; None if it has none, or declines the notice."""

    answer: LeaseRow | None = None


JOIN: Method[JoinRequest, JoinReply] = Method(
    40, "join", MethodKind.CALL, JoinRequest, JoinReply, error_type=KvErrorDetail, error_exception=KvError
)
MEET: Method[MeetRequest, MeetReply] = Method(41, "meet", MethodKind.CALL, MeetRequest, MeetReply)
CATALOG_RENEW: Method[CatalogRenewRequest, CatalogRenewReply] = Method(
    42, "catalog renew", MethodKind.CALL, CatalogRenewRequest, CatalogRenewReply
)

_COUNTER = msgspec.msgpack.Decoder(int).decode
_ENCODE = msgspec.msgpack.Encoder().encode


async def take_id(transactions: TransactionFactory, name: str, *, first: int) -> int:
    """Take the next value of a counter in the system range, which starts at `first`.  Raises PortError, SqlError."""
    return await take_ids(transactions, name, 1, first=first)


async def take_ids(transactions: TransactionFactory, name: str, count: int, *, first: int) -> int:
    """Take the next `count` values of a counter in the system range, and return the lowest.  Raises PortError, SqlError."""
    for _ in range(20):
        txn = transactions.begin()
        key = system_key("next_id", name)
        (stored,) = await txn.get([key])
        number = first if stored is None else _COUNTER(stored)
        txn.put(key, _ENCODE(number + count))
        try:
            await txn.commit()
        except TransactionRetryError:
            await trio.sleep(0.005)
            continue
        return number
    raise TransactionRetryError(f"the counter {name} is contended")


async def outdated_nodes(directory: Directory, router: Router, format: int) -> list[NodeId]:
    """Return the members of the cluster that do not know a format of the catalogue.  Raises PortError."""
    found = [entry.node_id for entry in directory.entries() if entry.format < format and entry.node_id not in directory.given_up]
    try:
        states = await read_node_states(router) if found else {}
    except KvError as error:
        raise RangeUnavailableError(sentence(error.detail)) from error
    return [node_id for node_id in found if states.get(node_id) is not NodeState.DECOMMISSIONED]


class Duplicates(Protocol):
    """Finds other processes that run as this node (`duplicate`)."""

    async def check_address(self, own: NodeEntry, address: Address) -> list[MeetReply]:
        """Ask the node at an address what it knows of the cluster.  Raises StartError if it runs as this node."""

    async def send_known(self, node_id: NodeId, address: Address, known: MeetRequest) -> None:
        """Send what this node knows to the old address of a node, where an old process may still run."""


class Membership:
    """Admits new nodes, exchanges directories, and ends this node if it must not run any more."""

    def __init__(
        self,
        *,
        cluster_id: str,
        directory: Directory,
        own: NodeEntry,
        peers: Peers,
        cache: RangeCache,
        transactions: TransactionFactory,
        on_node: Callable[[NodeEntry], None],
        duplicates: Duplicates,
        cluster_format: Callable[[], int],
    ) -> None:
        self._cluster_format = cluster_format
        self._cluster_id = cluster_id
        self._directory = directory
        self._own = own
        self._peers = peers
        self._cache = cache
        self._transactions = transactions
        self._on_node = on_node
        self._duplicates = duplicates
        self._later_start: NodeEntry | None = None
        """An entry of another node's directory that says that this node started later than it did."""
        self._has_ended = trio.Event()
        self._why_ended: StartError | None = None
        """Why this node must not run any more."""
        self._moved: list[NodeEntry] = []
        """Old entries of nodes that have moved.  A process that still runs at the old address must learn of the move."""
        self._unmet = {entry.node_id for entry in directory.entries()} - {own.node_id}
        self._wakeup = trio.Event()

    async def serve_join(self, request: JoinRequest) -> JoinReply:
        """Assign ids to a new node.  Raises KvError."""
        try:
            used = formats.CLUSTER if request.format >= formats.CLUSTER else await read_format(self._transactions.begin())
            if request.format < used:
                reason = (
                    f"the cluster has version {used}, and the joining node knows versions up to {request.format}: "
                    "start it with a newer version of dsdb"
                )
                raise KvError(InvalidRequest(reason))
            number = await take_id(self._transactions, "node", first=2)
        except (PortError, SqlError) as error:
            raise KvError(Unavailable(str(error))) from error
        log.info("node %d joins the cluster", number)
        nodes = self._directory.entries()
        return JoinReply(self._cluster_id, NodeId(number), StoreId(number), nodes, self._system_range(), self._cluster_format())

    async def serve_meet(self, request: MeetRequest) -> MeetReply:
        """Merge the caller's directory, and return this node's."""
        self.merge(request)
        return MeetReply(self._directory.entries(), self._system_range(), tuple(self._directory.given_up))

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Exchange directories with every node once after the start, and with each new node, until cancelled."""
        task_status.started()
        while True:
            if self._later_start is not None:
                try:
                    await self._settle_own_address(self._later_start)
                except StartError as error:
                    self.end(error)
            while self._moved:
                left = self._moved.pop()
                await self._duplicates.send_known(left.node_id, left.address, self.request())
            async with trio.open_nursery() as nursery:
                # All at once, because a node that was away finds the system range by the first answer.
                for node_id in sorted(self._unmet):
                    nursery.start_soon(self._exchange, node_id)
            with trio.move_on_after(MEET_INTERVAL_S if self._unmet else float("inf")):
                await self._wakeup.wait()
            self._wakeup = trio.Event()

    async def learn_all_nodes(self, router: Router) -> None:
        """Bring the directory up to date with all nodes that answer, and compare it with the ids that the cluster has given out.

        An id that no node knows belongs to a join that was given up, so it has no replicas.  Raises RangeUnavailableError if an id is
        unknown while a member does not answer, and the other PortErrors.
        """
        (stored,) = await self._transactions.begin().get([system_key("next_id", "node")])
        try:
            states = await read_node_states(router)
        except KvError as error:
            raise RangeUnavailableError(sentence(error.detail)) from error
        gone = {node_id for node_id, state in states.items() if state is NodeState.DECOMMISSIONED} | self._directory.given_up
        members = {NodeId(number) for number in range(1, 2 if stored is None else _COUNTER(stored))} - gone - {self._own.node_id}
        answered: set[NodeId] = set()

        async def ask(node_id: NodeId) -> None:
            if await self._exchange(node_id):
                answered.add(node_id)

        for pause_s in (0.0, MEET_INTERVAL_S):
            # A node that has just got its id needs a moment to meet the others.
            await trio.sleep(pause_s)
            known = {node_id for node_id in members if self._directory.get(node_id) is not None}
            async with trio.open_nursery() as nursery:
                for node_id in sorted(known):
                    nursery.start_soon(ask, node_id)
            if not (unknown := [node_id for node_id in sorted(members) if self._directory.get(node_id) is None]):
                return
        if silent := sorted(members - answered - set(unknown)):
            raise RangeUnavailableError(
                f"the version of node {unknown[0]} is not known, and node {silent[0]}, which may know it, does not answer: "
                "start that node, or decommission it"
            )

    async def _exchange(self, node_id: NodeId) -> bool:
        """Exchange directories with a node, and return whether it has answered."""
        try:
            reply = await self._peers.call(node_id, MEET, self.request(), timeout_s=MEET_S)
        except (NotSent, ReplyLost, CallFailed) as error:
            log.debug("node %d has not exchanged its directory yet: %s", node_id, error)
            return False
        self._unmet.discard(node_id)
        if node_id < 0:
            self._peers.forget(node_id)  # an address of --join, whose node is now known by its id
        self.merge(reply)
        return True

    async def _settle_own_address(self, other: NodeEntry) -> None:
        """Check whether a later start of this node belongs to another process.

        If not, the clock was set back.  Then raise the start time of this node's entry above the other, so that other nodes accept it.
        Raises StartError for another process.
        """
        self._later_start = None
        if other.address != self._own.address:
            await self._duplicates.check_address(self._own, other.address)
        self._own = msgspec.structs.replace(self._own, started_ms=other.started_ms + 1)
        self._directory.merge([self._own])
        self._unmet |= {entry.node_id for entry in self._directory.entries()} - {self._own.node_id}

    def meet(self, node_id: NodeId) -> None:
        """Exchange directories with a node as soon as it answers."""
        self._unmet.add(node_id)
        self._wakeup.set()

    def request(self) -> MeetRequest:
        """Return what this node knows, as a MEET request."""
        return MeetRequest(self._directory.entries(), self._system_range(), tuple(self._directory.given_up))

    def hear_refusal(self, reason: str) -> None:
        """Handle the reason for which another node refuses this one.  If the cluster has given this node up, end it."""
        if GIVEN_UP in reason and f"node {self._own.node_id} " in reason:
            self.end(StartError(f"{reason}."))

    def end(self, error: StartError) -> None:
        """End this node with a reason."""
        self._why_ended = error
        self._has_ended.set()

    async def run_while_member(self) -> NoReturn:
        """Wait until this node must end because the cluster gave it up or another process runs as it.  Then raise StartError."""
        await self._has_ended.wait()
        assert self._why_ended is not None
        raise self._why_ended

    def merge(self, other: MeetRequest | MeetReply) -> None:
        """Merge what another node knows into the directory and the range cache."""
        if other.system_range is not None:
            self._cache.update(other.system_range)
        for node_id in self._directory.give_up(other.given_up):
            self._peers.reset_connection(node_id)
        known = {entry.node_id: entry for entry in self._directory.entries()}
        for entry in self._directory.merge(other.nodes):
            if entry.node_id == self._own.node_id:
                self._later_start = entry
                self._wakeup.set()
                continue
            before = known.get(entry.node_id)
            if before is not None and before.address != entry.address:
                self._moved.append(before)
            log.info("node %d is at %s", entry.node_id, entry.address)
            self._peers.reset_connection(entry.node_id)
            self.meet(entry.node_id)
            self._on_node(entry)

    def _system_range(self) -> RangeDescriptor | None:
        entry = self._cache.by_id(SYSTEM_RANGE)
        return None if entry is None else entry.desc


async def ask_to_join(
    network: Network, peers_of: Callable[[Address], Peers], addresses: tuple[Address, ...], timeout_s: float
) -> JoinReply:
    """Ask the nodes at some addresses in turn to admit this node.  Raises StartError with a sentence."""
    reasons: dict[Address, str] = {}
    refused: set[Address] = set()
    logged: set[tuple[Address, str]] = set()
    with trio.move_on_after(timeout_s):
        while True:
            for address in addresses:
                peers, is_too_old = peers_of(address), False
                async with trio.open_nursery() as nursery:
                    await nursery.start(peers.run)
                    try:
                        if (reply := await _join_unless_too_old(peers)) is not None:
                            return reply
                        is_too_old = True
                    except KvError as error:
                        reasons[address] = str(error)
                        if isinstance(error.detail, InvalidRequest):
                            refused.add(address)
                    except (NotTrusted, Refused) as error:
                        reason = error.detail if isinstance(error, Refused) else str(error)
                        reasons[address] = reason.removeprefix("node 0 cannot be reached: ")
                        refused.add(address)
                        if (address, reasons[address]) not in logged:
                            logged.add((address, reasons[address]))
                            REFUSALS.error('%s of --join runs, but it and this node refuse each other: "%s"', address, reasons[address])
                    except RpcError as error:
                        reasons[address] = str(error).removeprefix("node 0 cannot be reached: ")
                    finally:
                        nursery.cancel_scope.cancel()
                if is_too_old:
                    raise StartError(f"the cluster of {address} is too old for this node to join.  {UPGRADE_STOPPED}")
            if refused.issuperset(addresses):
                # A retry would be refused too: certificates and versions do not change in between.
                raise StartError(f"all nodes refuse to let this one join ({_tried(reasons)}).")
            await trio.sleep(JOIN_PAUSE_S)
    raise StartError(f"no node to join answered within {timeout_s:.0f} s ({_tried(reasons) or 'no address was tried'}).")


async def _join_unless_too_old(peers: Peers) -> JoinReply | None:
    """Get ids from a node.  Return None if its cluster is older than the last release; the ids stay unused.  Raises KvError, RpcError."""
    reply = await peers.call(NodeId(0), JOIN, JoinRequest(formats.CLUSTER), timeout_s=5.0)
    return reply if reply.format is not None and reply.format >= formats.CLUSTER_OF_LAST_RELEASE else None


def _tried(reasons: dict[Address, str]) -> str:
    return "; ".join(f"{address}: {reason}" for address, reason in sorted(reasons.items()))


async def keep_catalog_lease(leases: CatalogLeases, found: Callable[[], Awaitable[None]], membership: Membership) -> None:
    """Keep the catalogue lease until cancelled, and end the node if the catalogue is too new for it.

    found: creates a new cluster's catalogue.
    """
    told = ""
    while True:
        try:
            await found()
            await leases.run()
        except NewerCatalogError as error:
            membership.end(StartError(f"{error.message}."))
            return
        except (SqlError, PortError) as error:
            log.log(logging.DEBUG if str(error) == told else logging.INFO, "the catalogue is not available yet: %s", error)
            told = str(error)
            await trio.sleep(0.2)


async def serve_catalog_renew(leases: CatalogLeases, request: CatalogRenewRequest) -> CatalogRenewReply:
    """Renew this node's lease for another node.  Raises Declined if the cluster cannot serve; the caller waits for the lease to end."""
    try:
        return CatalogRenewReply(await leases.answer(request.notice or VersionNotice(request.version)))
    except (PortError, SqlError) as error:
        raise Declined(str(error)) from error


def absent_nodes(peers: Peers, directory: Directory, own: NodeId) -> list[NodeId]:
    """Return the other nodes that `ask_to_renew` leaves out."""
    return [entry.node_id for entry in directory.entries() if entry.node_id != own and not peers.is_connected(entry.node_id)]


async def ask_to_renew(peers: Peers, directory: Directory, own: NodeId, notice: VersionNotice, answers: Answers) -> None:
    """Give all connected nodes a notice about the catalogue, and note their answers."""

    async def ask(node_id: NodeId) -> None:
        try:
            reply = await peers.call(node_id, CATALOG_RENEW, CatalogRenewRequest(notice.version, notice))
            if reply.answer is not None:
                answers[node_id] = reply.answer
        except RpcError as error:
            log.info("node %d did not get a new version of the catalogue: %s", node_id, error)

    async with trio.open_nursery() as nursery:
        for entry in directory.entries():
            if entry.node_id != own and peers.is_connected(entry.node_id):
                nursery.start_soon(ask, entry.node_id)
