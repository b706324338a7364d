"""Opens a node's store: restarts an existing one, or creates one to join or to found a cluster.

directory ── has an identity? ─ yes ─▶ restart (with --join, `node` checks that the cluster is the same)
                             └─ no ── --join? ─ yes ─▶ request ids from the cluster, write them
                                             └─ no ──▶ found a cluster

With --wait-for-init, `cluster.founding` decides between the last two.  A store with a damaged file is repaired first (`damaged_store`).
"""

import logging
import os
import shutil
import subprocess
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

import trio

from dsdb.coordinator.view import PROCESS
from dsdb.env import Clock, Network
from dsdb.env.open_files import store_files_max
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import NodeId, StoreId
from dsdb.large_imports import deferrable_imports
from dsdb.node.cluster.founding import peers_of_stranger
from dsdb.node.cluster.joining import JoinReply, ask_to_join
from dsdb.node.cluster.node_directory import Directory, NodeEntry
from dsdb.node.damaged_store import ask_to_rejoin, open_repaired
from dsdb.node.node_config import NodeConfig, StartError
from dsdb.node.store_directory import ENGINE, SPILL, count_processes, exchange_engine, full_disk_at_start, make_engine, open_engine
from dsdb.sql.catalog.cluster_settings import founding_rows
from dsdb.storage import formats
from dsdb.storage.engine import Engine
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.errors import DamagedFileError, EncryptionError, StorageError, StoreLockedError
from dsdb.store.identity import StoreIdentity, read_identity
from dsdb.store.store import Store

with deferrable_imports():
    from dsdb.storage.engine.log_replay import replay_command

log = logging.getLogger("dsdb.node")


class OpenStore(NamedTuple):
    """An open store, and what the node knows about its cluster."""

    engine: Engine
    identity: StoreIdentity
    nodes: tuple[NodeEntry, ...]
    """The nodes of the cluster, if the store has just joined it."""
    system_range: RangeDescriptor | None
    """The system range, if the store has just joined the cluster."""
    is_founder: bool
    since: float
    """When the store was opened, by `Clock.now`.  Earlier processes of this store had ended by then."""
    replaces: NodeId | None = None
    """The node whose damaged store this one has just replaced."""


async def open_store(
    config: NodeConfig,
    given: Engine | None,
    network: Network,
    clock: Clock,
    new_cluster_id: Callable[[], str],
    wait_for_init: Callable[[], Awaitable[JoinReply | None]] | None = None,
) -> OpenStore:
    """Restart, join or found.  Raises StartError with a sentence.

    given: an engine to use instead of the configured one.  wait_for_init: gets the ids for a new store, or None if it is to found.
    """
    engine = given
    if config.store is not None and PROCESS not in dict(config.locality) and (count := count_processes(config.store)) > 1:
        raise StartError(f"the store {config.store} has {count} processes, and each holds a part of the data: run it with `dsdb start`.")
    # The supervisor of several processes answers the probes itself.
    if engine is None and config.store is not None and config.http is not None and config.processes == 1:
        await _replay_long_log(config.store)
    with _as_start_errors(config):
        try:
            if engine is None:
                engine = MemoryEngine() if config.store is None else await open_repaired(config.store)
        except DamagedFileError as damage:
            assert config.store is not None
            replaced, ids = await ask_to_rejoin(config.store, damage, network, clock, config.join_timeout_s)
            return _replace_store(config.store, replaced, ids, clock)
    since = clock.now()
    try:
        with _as_start_errors(config):
            identity = None if engine is None else read_identity(engine)
        if engine is not None and identity is not None:
            log.info("restarting node %d of cluster %s", identity.node_id, identity.cluster_id)
            return OpenStore(engine, identity, (), None, is_founder=False, since=since)
        # Write nothing before the cluster has assigned the ids.
        if wait_for_init is not None:
            reply = await wait_for_init()
        else:
            reply = await _join(config, network, clock) if config.join else None
        if reply is None:
            identity = StoreIdentity(cluster_id=new_cluster_id(), node_id=NodeId(1), store_id=StoreId(1), created_ms=clock.wall_ms())
        else:
            identity = _identity_of(reply, clock)
        with _as_start_errors(config):
            engine = _founded(config, engine, identity, reply)
    except BaseException:
        if engine is not None:
            engine.close()
        raise
    if reply is None:
        log.info("founded cluster %s", identity.cluster_id)
        return OpenStore(engine, identity, (), None, is_founder=True, since=since)
    log.info("joined cluster %s as node %d", identity.cluster_id, identity.node_id)
    return OpenStore(engine, identity, reply.nodes, reply.system_range, is_founder=False, since=clock.now())


def _identity_of(reply: JoinReply, clock: Clock) -> StoreIdentity:
    # The store has the cluster's format, not the newest, so that a node that joins during an upgrade can go back.
    format = reply.format or formats.CLUSTER_OF_LAST_RELEASE
    return StoreIdentity(
        cluster_id=reply.cluster_id, node_id=reply.node_id, store_id=reply.store_id, format=format, created_ms=clock.wall_ms()
    )


def _replace_store(store: Path, replaced: NodeId, reply: JoinReply, clock: Clock) -> OpenStore:
    """Put an empty store with new ids in the place of a damaged one.  Raises StorageError, OSError."""
    identity = _identity_of(reply, clock)

    def fill(new: Engine) -> bool:
        _create_store(new, identity, reply)
        return True

    kept = exchange_engine(store, fill)
    log.warning("node %d replaces node %d.  Delete its damaged files in %s once it is decommissioned", reply.node_id, replaced, kept)
    engine = open_engine(store)
    assert engine is not None
    return OpenStore(engine, identity, reply.nodes, reply.system_range, is_founder=False, since=clock.now(), replaces=replaced)


async def _replay_long_log(store: Path) -> None:
    """Have a child process do the slow part of opening a store after a crash, so that the HTTP port answers meanwhile."""
    if (command := replay_command(store / ENGINE, store_files_max())) is None:
        return
    log.info("replaying the write-ahead log of the store")
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    try:
        done = await trio.run_process(command, stdin=subprocess.DEVNULL, capture_stderr=True, check=False, env=environment, process_group=0)
    except OSError as error:
        log.warning("the node replays it itself, and answers no probe meanwhile: %s", error)
        return
    for line in done.stderr.decode(errors="replace").splitlines():
        log.warning("%s", line)


def _founded(config: NodeConfig, engine: Engine | None, identity: StoreIdentity, reply: JoinReply | None) -> Engine:
    """Write the identity into the engine, which is created if there is none.  Raises StorageError, OSError."""
    if engine is None:
        assert config.store is not None, "a store in memory always has its engine"
        return make_engine(config.store, lambda new: _create_store(new, identity, reply, config.postgres_version))
    _create_store(engine, identity, reply, config.postgres_version)
    return engine


def _create_store(engine: Engine, identity: StoreIdentity, reply: JoinReply | None, postgres_version: str | None = None) -> None:
    if reply is not None:
        # The node may restart without --join, so the addresses must become durable with its identity.
        Directory(engine).merge(reply.nodes)
    Store.create(engine, identity, first=reply is None, rows=founding_rows(postgres_version))


async def _join(config: NodeConfig, network: Network, clock: Clock) -> JoinReply:
    others = tuple([address for address in config.join if address not in (config.listen, config.advertise, config.listed_as)])
    if not others:
        raise StartError("--join names only this node's own address: name another node of the cluster, or leave --join out to found one.")
    return await ask_to_join(network, partial(peers_of_stranger, network, clock), others, config.join_timeout_s)


@contextmanager
def _as_start_errors(config: NodeConfig) -> Iterator[None]:
    """Turn errors of the storage engine into StartError with a sentence."""
    try:
        yield
    except StoreLockedError as error:
        raise StartError(f"the store {config.store} is in use by another process.") from error
    except EncryptionError as error:
        raise StartError(f"{error}.") from error
    except (StorageError, OSError) as error:
        raise StartError(full_disk_at_start(config.store, error) or f"the store {config.store} cannot be opened: {error}.") from error


def new_spill_directory(store: Path | None) -> str | None:
    """Return an empty directory for spilled queries below the store; None for a store in memory.

    Emptying it removes the files of a killed node.  Raises StartError.
    """
    if store is None:
        return None
    directory = store / SPILL
    shutil.rmtree(directory, ignore_errors=True)
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise StartError(full_disk_at_start(store, error) or f"{directory} cannot be created: {error.strerror}.") from error
    return str(directory)
