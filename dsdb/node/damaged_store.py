"""Brings a node back whose store has a damaged file.

RocksDB refuses all writes once a compaction has met a bad checksum, and does not open with a damaged log, MANIFEST or index.

    a running node meets that ─▶ it marks the store, and starts again ─▶ copy all readable data into a new engine (`salvage`)
                                                                           │ the state of the store, or an only replica, is damaged
    the engine does not open ──────────────────────────────────────────────┤
                                                                           ▼
    does every range have a sound quorum on other nodes? ─ yes ─▶ join with a new store, as a new node; decommission the old one
                                                         └─ no ──▶ refuse to start, and name `dsdb debug salvage`

Invariants:
- Only an operator gives up rows of which no other replica exists.
- A store that may have lost votes or log entries never runs under its old id.  Its files are kept.
"""

import gc
import logging
import shlex
import shutil
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import msgspec
import trio

from dsdb.coordinator.view import NodeState
from dsdb.env import Address, Clock, Network
from dsdb.kv.errors import KvError
from dsdb.kv.ids import NodeId
from dsdb.large_imports import deferrable_imports
from dsdb.node.cluster.administration import Administration, SetNodeStateRequest
from dsdb.node.cluster.joining import JoinReply, ask_to_join
from dsdb.node.cluster.lost_quorums import RecoveryClient, has_sound_quorums
from dsdb.node.cluster.node_directory import Directory, NodeEntry
from dsdb.node.node_config import StartError
from dsdb.node.store_directory import ENGINE, PROCESSES, open_engine, replace_engine
from dsdb.rpc import Peers
from dsdb.rpc.server import Hello
from dsdb.storage.encryption.encrypted_store import FILES
from dsdb.storage.engine import Engine, Family
from dsdb.storage.engine.readable_rows import END
from dsdb.storage.errors import CorruptionError, DamagedFileError, DiskFullError, StorageError
from dsdb.store.identity import StoreIdentity

with deferrable_imports():
    from dsdb.store.maintenance.salvage import salvage

log = logging.getLogger("dsdb.node")

CLUSTER_FILE = "cluster.json"
"""Names the cluster and its nodes, outside the engine.  Each start writes it anew."""
_MARK = "DAMAGED"
"""A file in the engine's directory, with the error that stopped the node.  It goes when the engine is replaced."""
_NEEDS_MORE = "DAMAGED-NOT-SALVAGED"
"""The mark gets this name when a copy was not enough, so that later starts do not copy the store again."""
RETRY_S = 1.0


class StoreDamagedError(StartError):
    """The node has stopped for a damaged file, and has marked its store.  The next start repairs it, or says how to."""


class _ClusterFile(msgspec.Struct, frozen=True):
    cluster_id: str
    node_id: NodeId
    nodes: tuple[NodeEntry, ...]


def write_cluster_file(store: Path, identity: StoreIdentity, directory: Directory) -> None:
    """Note how to reach the cluster without the engine.  If the disk refuses, the old note stays."""
    nodes = tuple(entry for entry in directory.entries() if entry.node_id not in directory.given_up)
    written = store / f"{CLUSTER_FILE}.new"
    with suppress(OSError):
        written.write_bytes(msgspec.json.encode(_ClusterFile(identity.cluster_id, identity.node_id, nodes)))
        written.replace(store / CLUSTER_FILE)


# ---- The node that meets the damage ----


def mark_if_damaged(store: Path | None, error: BaseException) -> StoreDamagedError | None:
    """Mark a store if an error of its node is one of a damaged file, and return the error with which the node is to end."""
    if isinstance(error, BaseExceptionGroup):
        return next(filter(None, (mark_if_damaged(store, one) for one in error.exceptions)), None)
    if store is None or not isinstance(error, DamagedFileError):
        return None
    with suppress(OSError):
        (store / ENGINE / _MARK).write_text(str(error))
    return StoreDamagedError(
        f"the node stops, because its store has a damaged file ({error}). Its next start repairs the store from other replicas. "
        f"If there are none, run `{_salvage_command(store)}`."
    )


def is_marked(store: Path) -> bool:
    """Say whether a node has stopped for a damaged file of a store."""
    return any((store / ENGINE / name).exists() for name in (_MARK, _NEEDS_MORE))


def remove_mark(store: Path) -> None:
    """Let a store start as usual, because its files are sound again.  Raises OSError."""
    for name in (_MARK, _NEEDS_MORE):
        (store / ENGINE / name).unlink(missing_ok=True)


def _salvage_command(store: Path) -> str:
    """Return the command for the directory that `dsdb start` was given."""
    if store.parent.name == PROCESSES and store.name.isdecimal():
        store = store.parent.parent
    key = ""
    if store.name == FILES:
        store, key = store.parent, " --key-file FILE"
    return f"dsdb debug salvage --store {shlex.quote(str(store))}{key}"


# ---- The next start ----


async def open_repaired(store: Path) -> Engine | None:
    """Open the engine of a store, and salvage it first if it is marked; None if the directory has none.

    Raises DamagedFileError if that is not enough, the other StorageErrors, and OSError.
    """
    mark, needs_more = store / ENGINE / _MARK, store / ENGINE / _NEEDS_MORE
    if mark.exists():
        log.warning("the store has a damaged file, so all readable data is copied: %s", mark.read_text(errors="replace"))
        is_repaired = await trio.to_thread.run_sync(_salvage_without_loss, store, abandon_on_cancel=True)
        # The tracebacks of failed reads hold iterators, which keep the old engine open and its path locked.
        gc.collect()
        if is_repaired:
            log.warning("the store is repaired; other nodes replace the replicas that have lost data")
        else:
            mark.replace(needs_more)
    if needs_more.exists():
        raise DamagedFileError(needs_more.read_text(errors="replace"))
    if (engine := open_engine(store)) is None:
        return None
    if (damage := _damage_of_own_state(engine)) is not None:
        with suppress(StorageError):
            engine.close()
        gc.collect()
        raise DamagedFileError(damage)
    return engine


def _damage_of_own_state(engine: Engine) -> str | None:
    """Read the state that no other store has, so that damage in it does not wait for the one task that reads it."""
    try:
        for _ in engine.scan(Family.META, b"", END):
            pass
    except CorruptionError as error:
        return str(error)
    return None


def _salvage_without_loss(store: Path) -> bool:
    """Replace the engine by a copy of its readable data, unless a range would lose rows for good.  Return whether it was replaced."""

    def fill(damaged: Engine, new: Engine) -> bool:
        return not any(one.lost and one.serves for one in salvage(damaged, new, ()).ranges)

    try:
        kept = replace_engine(store, fill)
    except (CorruptionError, DiskFullError) as error:
        log.warning("the store cannot be copied: %s", error)
        return False
    if kept is not None:
        shutil.rmtree(kept, ignore_errors=True)
    return kept is not None


async def ask_to_rejoin(
    store: Path, damage: DamagedFileError, network: Network, clock: Clock, timeout_s: float
) -> tuple[NodeId, JoinReply]:
    """Return the old id of a store that cannot be used, and new ids, once the cluster can do without it.  Raises StartError."""
    problem = f"the store {store} has a damaged file ({damage})"
    advice = f"run `{_salvage_command(store)}`, then start the node again"
    try:
        known = msgspec.json.decode((store / CLUSTER_FILE).read_bytes(), type=_ClusterFile)
    except OSError, msgspec.DecodeError:
        known = _ClusterFile("", NodeId(0), ())
    others = tuple(entry.address for entry in known.nodes if entry.node_id != known.node_id)
    if not others:
        raise StartError(f"{problem}, and knows no other node that has its data: {advice}.")
    log.error("%s; the node asks the others whether they have all its data", problem)
    peers_of = _peers_of_cluster(known, network, clock)
    with trio.move_on_after(timeout_s) as waiting:
        while not has_sound_quorums(await RecoveryClient(peers_of).ask(others)):  # noqa: ASYNC110 (other nodes may be starting too)
            await trio.sleep(RETRY_S)
    if waiting.cancelled_caught:
        raise StartError(f"{problem}, and some ranges have no quorum without it. Start all other nodes first. If they run, {advice}.")
    return known.node_id, await ask_to_join(network, peers_of, others, timeout_s)


def _peers_of_cluster(known: _ClusterFile, network: Network, clock: Clock) -> Callable[[Address], Peers]:
    """Return a source of connections that only the nodes of the store's own cluster accept."""
    # This node listens there, but would not answer.
    own = {entry.address for entry in known.nodes if entry.node_id == known.node_id}

    def peers_of(address: Address) -> Peers:
        peers = Peers(network, clock, address_of=lambda _: None if address in own else address)
        peers.hello, peers.logs_refusals = Hello(known.cluster_id, NodeId(0)), False
        return peers

    return peers_of


async def decommission_replaced(administration: Administration, node_id: NodeId) -> None:
    """Have the cluster move the replicas of the node that this one replaces.  It refuses until it counts this node."""
    while True:
        try:
            await administration.serve_set_node_state(SetNodeStateRequest(node_id, NodeState.DECOMMISSIONING))
        except KvError as error:
            log.info("node %d, which this node replaces, is not decommissioned yet: %s", node_id, error)
            await trio.sleep(RETRY_S)
        else:
            return
