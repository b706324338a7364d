"""A node's life: start, run all parts in one tree of nurseries, stop.  `parts` creates the parts and starts their tasks.

    run ─▶ ports ─▶ store ─▶ parts ─▶ accept connections ─▶ stop asked ─▶ drain sessions ─▶ hand over leases ─▶ cancel all tasks

Invariants:
- Parts start from the lowest layer up.
- `dsdb.env.tasks` supervises every task.  A failed task restarts, except vital ones, such as those of the Raft log: they end the node.
"""

import logging
import random
import secrets
import socket
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING, Any

import trio

from dsdb.env import Address, Clock, DiskThread, InlineDisk, Network, NodeListener, Offload, SystemClock, TcpNetwork, TlsNetwork
from dsdb.env.open_files import raise_limit
from dsdb.env.processor import Processor, ProcessorTimes, system_processor
from dsdb.kv.errors import KvError
from dsdb.kv.ids import NodeId, RangeId, StoreId
from dsdb.kv.requests import TransferLeaseRequest
from dsdb.large_imports import deferrable_imports
from dsdb.node.cluster.founding import WAITS, WaitingNode
from dsdb.node.cluster.joining import MEET, JoinReply, absent_nodes
from dsdb.node.cluster.machine_reports import MachineReports
from dsdb.node.damaged_store import decommission_replaced, mark_if_damaged, write_cluster_file
from dsdb.node.foreground import Foreground
from dsdb.node.node_config import DRAIN_S, NodeConfig, StartError
from dsdb.node.opening import OpenStore, open_store
from dsdb.node.parts import NodeParts
from dsdb.node.served_methods import serve_methods
from dsdb.rpc import Refused, RpcError
from dsdb.session.spans import Spans
from dsdb.sql.resources.memory_budget import ACCOUNT, Account
from dsdb.storage.engine import Engine
from dsdb.storage.errors import StorageError
from dsdb.store.store import Store
from dsdb.tls.errors import CertificateError

with deferrable_imports():
    from dsdb.tls.credentials import NodeCredentials

if TYPE_CHECKING:
    from dsdb.node.http.server import HttpListener, HttpServer

log = logging.getLogger("dsdb.node")

ANY_ADDRESS = ("0.0.0.0", "::")
"""Hosts that mean every address of the machine.  A node can listen on them, but other nodes cannot reach it by them."""
FINISH_S = 1.0
"""How long a clean stop waits for the clean-up after commits.  Other nodes finish what remains."""
GIVE_BACK_S = 1.0
"""How long a stopping node gives back its reserved values of sequences, and its lease on the catalogue.  Values that remain leave gaps."""
JOBS_END_S = 2.0
"""How long it waits for its jobs to end.  Others take over those that remain as from a dead node."""
LEASE_HANDOVER_S = 2.0
"""How long a stopping node tries to transfer its leases to other nodes."""
HANDOVER_CHECK_S = 0.01
"""Time between two checks whether the leases have reached other stores."""


class Node:
    """One node.  `run` starts it and returns when it has stopped."""

    def __init__(
        self,
        config: NodeConfig,
        *,
        clock: Clock | None = None,
        processor: Processor | None = None,
        network: Network | None = None,
        disk: Offload | None = None,
        worker: Offload | None = None,
        chance: random.Random | None = None,
        engine: Engine | None = None,
        listener: NodeListener | None = None,
        http_listener: "HttpListener | None" = None,
    ) -> None:
        """listener, http_listener: bring the connections if the node is one of several processes of a machine."""
        self._listener = listener
        self._http_listener = http_listener
        self._config = config
        self._engine = engine
        self._clock = clock or SystemClock()
        # The machine's processor time means nothing by another clock.
        self._processor: Processor = processor or (system_processor if clock is None else ProcessorTimes)
        self._credentials: NodeCredentials | None = None
        self._network: Network = network or TcpNetwork()
        self._disk = disk or (DiskThread("dsdb-disk") if config.store is not None else InlineDisk())
        self._worker = worker or (DiskThread("dsdb-work") if config.store is not None else InlineDisk())
        # Folding pauses within its steps, so statements must not queue behind it.
        self._folder = worker or (DiskThread("dsdb-fold") if config.store is not None else InlineDisk())
        self._random = chance or random.Random(secrets.randbits(64))
        self._stop_asked = trio.Event()
        self._misplaced = ""
        self._is_waiting = False
        self._has_started = False
        self.on_waiting: Callable[[], None] = lambda: None
        """Called when the node begins to wait for `dsdb init`."""
        self.on_unused_option: Callable[[str], None] = lambda _: None
        """Called with a warning, which is also logged."""
        self.has_founded = False
        """Whether this run has founded a cluster."""
        self.replaces: NodeId | None = None
        """The node whose damaged store this run has replaced."""
        self.ended = trio.Event()
        """Set when `run` ends."""
        self.address: Address = config.listen
        """The address that the node listens on, with the real port once `run` has started."""
        self.http_address: Address | None = None
        self.node_id = NodeId(0)
        self.parts: NodeParts | None = None
        """The parts of the node; None until `run` has opened the store."""
        self.on_store_failure: Callable[[Exception], None] = lambda _: None
        """Called at once with the error that stops the store.  `run` raises it only after it has closed the engine, which may hang."""
        self.after_drain: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint
        """Awaited in a clean stop when the sessions have ended.  The node serves other nodes until it returns."""

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Start, serve until `stop` or cancellation, and close everything.  Raises StartError."""
        self._open_certificates()
        raise_limit()
        # Open the ports first, so that a node whose ports are taken fails before it founds or joins a cluster.
        listener = await self._listen()
        http: HttpServer | None = None
        try:
            http = self._open_http()
            opened = await open_store(
                self._config,
                self._engine,
                self._network,
                self._clock,
                lambda: f"{self._random.getrandbits(96):024x}",
                partial(self._wait_for_init, listener) if self._config.waits_for_init else None,
            )
            try:
                await self._serve(opened, listener, task_status)
            except Exception as error:  # the root of the node
                if (damaged := mark_if_damaged(self._config.store, error)) is None:
                    raise
                raise damaged from error
            finally:
                self._disk.close()
                self._worker.close()
                self._folder.close()
                try:
                    opened.engine.close()
                except StorageError as error:
                    log.warning("the store was not closed cleanly, so the next start reads its log: %s", error)
        finally:
            if self.parts is not None and self.parts.sessions.running.spans is not None:
                await self.parts.sessions.running.spans.close()
            self.ended.set()
            if http is not None:
                http.close()
            with trio.CancelScope(shield=True):
                await listener.aclose()

    def stop(self) -> None:
        """Stop the node after draining its sessions.  To stop it at once, cancel `run`."""
        self._stop_asked.set()

    def note_stall(self, seconds: float, place: str) -> None:
        """Write to the event log that the event loop has stood still."""
        if self.parts is not None:
            self.parts.incidents.note_stall(seconds, place)

    def note_crash(self) -> None:
        """Write to the event log that the node's last process did not stop in order."""
        if self.parts is not None:
            self.parts.incidents.note_crash()

    def refresh_certificates(self) -> bool:
        """Reload the certificates if their files have changed.  Return whether the node uses certificates."""
        if self._credentials is not None:
            self._credentials.refresh()
        return self._credentials is not None

    def _open_certificates(self) -> None:
        directory = self._config.certs_dir
        if directory is None:
            return
        try:
            self._credentials = NodeCredentials(directory)
            self._check_own_host(self._credentials)
        except CertificateError as error:
            raise StartError(f"{error}.") from error
        self._network = TlsNetwork(self._credentials)

    def _check_own_host(self, credentials: NodeCredentials) -> None:
        """Raise CertificateError unless the certificate names the advertised host, by which other nodes connect."""
        host = (self._config.advertise or self._config.listen).host
        if host in ANY_ADDRESS:
            raise CertificateError(f"{host} is no address by which others reach this node: say --advertise with a host of its certificate")
        credentials.check_host(host)

    async def _listen(self) -> NodeListener:
        try:
            listener = self._listener or await self._network.listen(self._config.listen)
        except OSError as error:
            raise StartError(f"cannot listen at {self._config.listen}: {error.strerror or error}.") from error
        self.address = listener.address
        return listener

    async def _wait_for_init(self, listener: NodeListener) -> JoinReply | None:
        """Return the ids that a cluster has given this node, or None if it is to found one.  Raises StartError."""
        advertised = self._config.listed_as or self._config.advertise or self.address
        advertised = Address(advertised.host, advertised.port or self.address.port)
        self._is_waiting = True
        self.on_waiting()
        try:
            return await WaitingNode(advertised, self._config.join, self._network, self._clock, self._credentials).wait(listener)
        finally:
            self._is_waiting = False

    async def _serve(self, opened: OpenStore, listener: NodeListener, task_status: trio.TaskStatus[None]) -> None:
        ports = self._clock, self._network, self._disk, self._worker, self._random, self._processor
        parts = NodeParts(self._config, opened, self.address, *ports, self._credentials)
        parts.store.folding.worker = self._folder
        parts.incidents.on_unused_option = self.on_unused_option
        serve_methods(parts)
        if self._config.store is not None:
            parts.directory.on_change = partial(write_cluster_file, self._config.store, parts.identity, parts.directory)
        parts.sessions.memory.directory = parts.duckdb.spill_directory
        self.parts = parts
        self.node_id = parts.identity.node_id
        if self._config.otlp_endpoint is not None:
            parts.sessions.running.spans = Spans(self._config.otlp_endpoint, self.node_id)
        try:
            async with trio.open_nursery() as nursery:
                # All tasks that belong to no session, for instance those for other nodes, share an account.
                ACCOUNT.set(Account(parts.sessions.memory))
                await parts.start(nursery, partial(self._run_store, parts.store))
                parts.tasks.start_soon(nursery, "latency of statements", Foreground(parts, self._processor).run)
                if opened.replaces is not None:
                    self.replaces = opened.replaces
                    parts.tasks.start_job(nursery, "replaced node", decommission_replaced, parts.administration, opened.replaces)
                # After `dsdb init` all nodes start at once, and would only wait for each other's answers.
                if not (self._config.waits_for_init and (opened.is_founder or opened.nodes)):
                    await self._check_join(parts)
                if opened.is_founder:
                    self.has_founded = True
                    parts.rpc.on_misplaced = partial(self._stop_misplaced, parts)
                    await parts.found()  # the first session needs its database
                elif len(parts.members()) == 1:
                    await parts.released_keys.wait_searched()
                parts.tasks.start_soon(nursery, "connections accepted", partial(parts.dispatcher.accept, listener, nursery))
                # Scripts take "serves at" for the address of clients.
                log.info("node %d %s at %s", self.node_id, "serves" if self._listener is None else "has its own port", self.address)
                self._has_started = True
                task_status.started()
                try:
                    await self._stop_asked.wait()
                finally:
                    # Also after a failure or a cancellation, so that schema changes do not try to undo themselves.
                    parts.services.is_stopping = True
                if self._misplaced:
                    raise StartError(self._misplaced)
                log.info("stopping: sessions are drained")
                parts.readiness.stop()
                parts.store.announce_stop()
                await parts.sessions.drain(grace_seconds=DRAIN_S)
                await _give_back(parts)
                await parts.cleaner.drain(FINISH_S)
                await self.after_drain()
                with trio.move_on_after(LEASE_HANDOVER_S):
                    await hand_over_leases(parts.store, parts.identity.store_id)
                nursery.cancel_scope.cancel()
        finally:
            parts.services.python.close()
            parts.duckdb.close()
            parts.audit.close()
        log.info("stopped")

    async def _run_store(self, store: Store, *, task_status: trio.TaskStatus[None]) -> None:
        try:
            await store.run(task_status=task_status)
        except Exception as error:  # the root of a task
            self.on_store_failure(mark_if_damaged(self._config.store, error) or error)
            raise

    def _open_http(self) -> "HttpServer | None":
        if self._config.http is None:
            return None
        from dsdb.node.http.application import HttpApplication
        from dsdb.node.http.liveness import Liveness
        from dsdb.node.http.metrics import NodeMetrics, families, health, metrics
        from dsdb.node.http.server import HttpServer
        from dsdb.node.http.statements import NodeStatements

        machine = None
        if self._config.processes > 1:
            machine = MachineReports(self._config.processes, lambda: self.parts, trio.lowlevel.current_trio_token())

        def readiness() -> tuple[bool, dict[str, Any]]:
            is_ready, body = health(self.parts) if machine is None else machine.health()
            return is_ready, {**body, "reason": WAITS} if self._is_waiting else body

        application = HttpApplication(
            readiness,
            machine or NodeMetrics(lambda: metrics(self.parts), lambda: families(self.parts)),
            liveness=Liveness(trio.lowlevel.current_trio_token(), self._clock, lambda: self._has_started).problem,
            runner=NodeStatements(lambda: self.parts, trio.lowlevel.current_trio_token()),
            host_names={self._config.http.host, (self._config.advertise or self._config.listen).host, socket.gethostname()},
            origins=self._config.http_origins,
        )
        try:
            http = HttpServer(self._http_listener or self._config.http, application, self._credentials)
        except OSError as error:
            raise StartError(f"cannot listen at {self._config.http}: {error.strerror or error}. That is the address of --http.") from error
        self.http_address = http.address
        return http

    def _stop_misplaced(self, parts: "NodeParts", detail: str) -> None:
        """Stop a node that has founded a cluster at the address of another cluster's node, whose clients would write to the wrong place.

        A node that has tables or other objects goes on: it is in use, and the other node may be the one that is wrong.
        """
        catalog = parts.leases.newest
        objects = [] if catalog is None else catalog.keys()
        is_used = any(kind not in ("role", "database") for kind, _ in objects)
        if len(parts.directory.entries()) == 1 and not is_used:
            self._misplaced = (
                f"{detail}, but {self._config.store or 'this node in memory'} was new and has founded another cluster. "
                "To restart that node, name its own directory by --store; to replace it, use --join."
            )
            self._stop_asked.set()

    def _other_cluster(self, address: Address, parts: "NodeParts") -> str:
        """Explain how to join a cluster although the store belongs to another one."""
        store = self._config.store
        if len(parts.directory.entries()) == 1 and not parts.recovery.tables():
            return (
                f"the store {store} has a cluster of its own, as it was started without --join before, and holds no table: "
                f"remove {store} and start again to join {address}."
            )
        return f"{address} is of another cluster than the store {store}. To join it, start with another directory."

    async def _check_join(self, parts: "NodeParts") -> None:
        """On a restart with --join, check that the named nodes belong to the store's cluster.  Skips nodes that do not answer."""
        for number, address in enumerate(self._config.join):
            if address in (self.address, self._config.advertise, self._config.listed_as):
                continue
            probe_id = NodeId(-1 - number)
            parts.probe_addresses[probe_id] = address
            try:
                reply = await parts.peers.call(probe_id, MEET, parts.membership.request(), timeout_s=2.0)
            except Refused as error:
                if "belongs to cluster" in error.detail:
                    raise StartError(self._other_cluster(address, parts)) from error
                log.warning("%s of --join refuses this node: %s", address, error.detail)
            except RpcError as error:
                log.warning(
                    "%s of --join does not answer yet: %s", address, str(error).removeprefix(f"node {probe_id} cannot be reached: ")
                )
                parts.membership.meet(probe_id)
            else:
                parts.peers.forget(probe_id)
                parts.membership.merge(reply)


async def hand_over_leases(store: Store, own: StoreId) -> None:
    """Transfer the lease of each range led here to another replica, so that clients need not wait for the lease to expire.

    Returns when the other replicas lead.  Messages to them that are still unsent would be lost when the node ends.
    """
    handed: list[RangeId] = []
    for desc in store.descriptors():
        if not store.holds_lease(desc.range_id):
            continue
        for replica in desc.voters:
            if replica.store_id != own and store.is_live(replica.store_id):
                try:
                    await store.serve(TransferLeaseRequest(desc.range_id, replica.store_id))
                except KvError as error:
                    log.info("range %d: the lease was not handed over: %s", desc.range_id, error)
                else:
                    handed.append(desc.range_id)
                    break
    while any(store.leaseholder_hint(range_id) in (None, own) for range_id in handed):  # noqa: ASYNC110 (once, at the end of a node)
        await trio.sleep(HANDOVER_CHECK_S)


async def _give_back(parts: NodeParts) -> None:
    """Give up what other nodes would wait for or lose after a stop: jobs, reserved values of sequences, and the lease on the catalogue."""

    def has_most_nodes() -> bool:
        """Without them a commit would only delay the stop."""
        return 2 * len(absent_nodes(parts.peers, parts.directory, parts.identity.node_id)) < len(parts.directory.entries())

    # Jobs come first, because they use the other two.
    if has_most_nodes():
        with trio.move_on_after(JOBS_END_S):
            async with trio.open_nursery() as nursery:
                for runner in parts.job_runners:
                    if not runner.statements_start_jobs:  # such jobs are never released, and move only after silence
                        nursery.start_soon(runner.stop)
    with trio.move_on_after(GIVE_BACK_S):
        await parts.sequences.stop()
        if has_most_nodes():
            await parts.leases.give_up()
