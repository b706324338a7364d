"""Creates and connects all parts of a node.  Each part gets its dependencies from here and looks up none itself.

    connection ─┬─ from a client ─▶ sessions ▸ executor ▸ transactions ▸ router ▸ (rpc) ▸ store
                └─ from a node ───▶ rpc ▸ store, issuer, fragments, membership

`NodeParts.__init__` and its `_wire_…` methods go from the lowest layer, the store, up to sessions.
"""

import logging
import random
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import Any, TypeVar

import trio

from dsdb import __version__
from dsdb.audit.log import AuditLog
from dsdb.backup.outcomes import BackupOutcomes
from dsdb.coordinator import Coordinator, MetaWriter
from dsdb.coordinator.desired_state import read_leaving_nodes, read_node_states
from dsdb.coordinator.events import EventLog
from dsdb.coordinator.store_reports import Member
from dsdb.coordinator.view import NodeState
from dsdb.env import Address, Clock, Network, Offload
from dsdb.env.processor import Processor, used_time_of
from dsdb.env.tasks import BackgroundTasks, Work
from dsdb.flow import (
    FETCH,
    LEADERS,
    RUNNING_QUERIES,
    FragmentRunner,
    Gatherer,
    GraphRunner,
    KeptRows,
    LeaderLookup,
    LocalReader,
    TaskRunner,
)
from dsdb.flow.exchange import Queries
from dsdb.flow.leaders import ANSWER_S as LEADERS_ANSWER_S
from dsdb.jobs import BackupSchedules, ChangeFeeds, Cleanup, Imports, RowTtlJobs, SchemaChanges, VersionCollector, VersionHolds
from dsdb.jobs.cron_jobs import CronJobs
from dsdb.jobs.released_keys import ReleasedKeys
from dsdb.jobs.runner import JobRunner
from dsdb.jobs.subscriptions import Subscriptions
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import SYSTEM_RANGE, NodeId, RangeId, StoreId
from dsdb.large_imports import deferrable_imports
from dsdb.node.activity import Activity
from dsdb.node.cluster.administration import Administration
from dsdb.node.cluster.cluster_view import NodeClusterView
from dsdb.node.cluster.joining import Membership, absent_nodes, ask_to_renew, keep_catalog_lease, outdated_nodes
from dsdb.node.cluster.node_directory import Directory, NodeEntry
from dsdb.node.cluster.range_checks import RangeChecks
from dsdb.node.cluster.range_descriptions import RangeDescriptions
from dsdb.node.cluster.read_settings import ClusterSettings
from dsdb.node.cluster.recovery import Recovery
from dsdb.node.cluster.reporting import Reporting
from dsdb.node.cluster.splitting import RangeBounds
from dsdb.node.cluster.steering import Steering
from dsdb.node.connections import ConnectionDispatcher
from dsdb.node.cut_off import CutOffWatch
from dsdb.node.duplicate import DuplicateSearch
from dsdb.node.http.history import LoadHistory, read_node
from dsdb.node.http.loop_lag import LoopLag
from dsdb.node.http.readiness import Readiness
from dsdb.node.incidents import Incidents
from dsdb.node.lock_blockers import name_blockers
from dsdb.node.log_in_checks import NodeRoles, QuorumCheck
from dsdb.node.node_config import NodeConfig
from dsdb.node.node_locks import NodeLocks
from dsdb.node.opening import OpenStore, new_spill_directory
from dsdb.node.python_workers import python_workers, trusted_code
from dsdb.node.sequences import NodeSequences
from dsdb.node.statistics_service import NodeStatistics
from dsdb.node.store_directory import measure_disk
from dsdb.node.store_ports import CatalogLayouts, DeferredTimestamps, RpcTransport, SystemRange, source_of_copy
from dsdb.oracle import Issuer, OracleClient
from dsdb.postgres_client.publishers import PostgresPublishers
from dsdb.ranges import Router
from dsdb.rpc import Peers, Registry, RpcError, RpcServer
from dsdb.rpc.server import Hello
from dsdb.session.accept import serve_client
from dsdb.session.limits import limits_of_node
from dsdb.session.server import SessionServer
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.lease_trust import LeaseTrust
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.sql.catalog.table_caches import evict_dropped_tables
from dsdb.sql.duckdb.runtime.python_pool import WorkerPool
from dsdb.sql.duckdb.runtime.query_runner import DuckdbLimits, DuckdbRunner
from dsdb.sql.session.context.catalog_moves import CatalogUsers
from dsdb.sql.session.context.execution import StatementServices
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.effects import EFFECTS
from dsdb.sql.statements.executor import StatementExecutor
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.storage import formats
from dsdb.store.store import Store
from dsdb.store.store_config import StoreConfig
from dsdb.txn import ConflictResolver, Janitor, LockHeartbeats, TransactionFactory, TxnCleaner, TxnCounters, attempt_ids
from dsdb.txn.locking.deadlocks import DeadlockDetector
from dsdb.txn.notifications.delivery import NotificationDelivery
from dsdb.txn.notifications.removal import NotificationRemoval
from dsdb.txn.notifications.sending import ANNOUNCE, Announcement

with deferrable_imports():
    from dsdb.backup.service import NodeBackups
    from dsdb.node.full_disks import describe_full_disks
    from dsdb.session.scheduled import run_scheduled
    from dsdb.sql.bind.definitions.needed_format import format_of_texts
    from dsdb.sql.pg_catalog.virtual_tables import VirtualTables
    from dsdb.sql.routines.batches.query_steps import call_together
    from dsdb.sql.routines.invoke import call_routine, try_batch
    from dsdb.sql.statements.nested.computed import compile_call
    from dsdb.sql.statements.nested.runner import NestedFrame
    from dsdb.tls.credentials import NodeCredentials

log = logging.getLogger("dsdb.node")

Runner = TypeVar("Runner", bound=JobRunner[Any])


class NodeParts:
    """All parts of one node."""

    def __init__(
        self,
        config: NodeConfig,
        opened: OpenStore,
        address: Address,
        clock: Clock,
        network: Network,
        disk: Offload,
        worker: Offload,
        chance: random.Random,
        processor: Processor,
        credentials: NodeCredentials | None = None,
    ) -> None:
        self.identity = opened.identity
        self._config, self.store_directory = config, config.store
        self._opened = opened
        self._clock = clock
        self._network = network
        self.credentials = credentials
        node_id = self.identity.node_id
        self.probe_addresses: dict[NodeId, Address] = {}
        self.directory = Directory(opened.engine)
        self.directory.merge(opened.nodes)
        known = self.directory.get(node_id)
        self._former_address = None if known is None else known.address
        self._former_format = formats.CLUSTER if known is None else known.format
        self._own = own = self._own_entry(config, address)

        self.tasks = BackgroundTasks(clock)
        self.peers = Peers(network, clock, address_of=self._address_of, members=self.directory.node_ids, tasks=self.tasks)
        self.peers.hello = Hello(self.identity.cluster_id, node_id)
        transport = RpcTransport(self.peers, self._node_of)
        self._timestamps = DeferredTimestamps()
        self.store = Store(
            engine=opened.engine,
            identity=self.identity,
            config=_store_config(config),
            clock=clock,
            random=chance,
            disk=disk,
            transport=transport,
            timestamps=self._timestamps,
            worker=worker,
            alone_since=opened.since,
            tasks=self.tasks,
        )
        if any(other != node_id for other in self.directory.node_ids()):
            self.store.read_leases.note_earlier_peers()
        self._wire_transactions(own, worker)
        self._wire_cluster(processor)
        self._wire_membership(own)
        self._wire_flow(worker)
        self._wire_steering()
        self._wire_cluster_view()
        self._wire_sql()
        self.lag = LoopLag()
        self.history = LoadHistory(
            node_id, clock, partial(read_node, self.sessions.running.outcomes, self.txn_counters, config.store, opened.engine)
        )
        self.readiness = Readiness(self.oracle, clock, lambda: self.cut_off.reason() or self._why_slow())
        self.lease_changes = 0
        self.rpc = RpcServer(Registry())
        self.rpc.cluster_id, self.rpc.node_id = self.identity.cluster_id, node_id
        self.rpc.cluster_format = self.peers.cluster_format = self.store.cluster_format.in_effect
        self.rpc.is_given_up = lambda node_id: node_id in self.directory.given_up
        self.peers.on_refusal = self.membership.hear_refusal
        self.dispatcher = ConnectionDispatcher(self.rpc, partial(serve_client, self.sessions), credentials, self.tasks)
        self.dispatcher.admission = self.sessions.admission
        self.store.on_descriptor_applied(self._descriptor_applied)
        self.store.on_lease_changed(self._lease_changed)

    def _wire_transactions(self, own: NodeEntry, worker: Offload) -> None:
        """Create the oracle, the router and transactions."""
        opened, clock, node_id = self._opened, self._clock, self.identity.node_id
        self.issuer = Issuer(SystemRange(self.store), clock)
        self.router = Router(node_id=node_id, local=self.store, peers=self.peers, clock=clock)
        if opened.system_range is not None:
            self.router.cache.update(opened.system_range)
        for desc in self.store.descriptors():
            self.router.cache.update(desc)
        self.oracle = OracleClient(node_id=node_id, issuer=self.issuer, cache=self.router.cache, peers=self.peers, clock=clock)
        self._timestamps.use(self.oracle)
        self.oracle.before_round = self.store.read_latches.before_round
        self.store.read_leases.locate = partial(source_of_copy, self.router.cache, self.oracle)
        if "region" in dict(self._config.locality):
            self.oracle.is_far = partial(self.directory.are_apart, node_id)
            self.store.read_latches.is_oracle_far = lambda: self.oracle.is_far(self.oracle.store_id)
        self.txn_counters = TxnCounters()
        self.cleaner = TxnCleaner(self.router, self.oracle, self.txn_counters, self.tasks, self.peers)
        self.lock_heartbeats = LockHeartbeats(self.router, self.oracle, self.tasks)
        self.deadlocks = DeadlockDetector(
            self.store.waits,
            node_id,
            self.peers,
            nodes=self.directory.node_ids,
            sessions=lambda: self.activity.session_parties(),
        )
        resolver = ConflictResolver(self.router, self.oracle, self.txn_counters, self.cleaner)
        self.store.use_pusher(resolver)
        self.store.waits.is_orphaned = self.directory.is_orphaned
        self.store.changes.read_leaving_nodes = partial(read_leaving_nodes, self.router)
        self.janitor = Janitor(self.store.abandoned_txns, self.router, self.oracle, resolver, self.cleaner, self.txn_counters, self.tasks)
        self.transactions = TransactionFactory(
            router=self.router,
            oracle=self.oracle,
            local=self.store.local_reads,
            replicas=self.store.speculative_reads,
            attempts=attempt_ids(node_id, own.started_ms),
            cleaner=self.cleaner,
            heartbeats=self.lock_heartbeats,
            counters=self.txn_counters,
            limits=self._config.transactions,
            shortcuts=self.store.shortcuts,
            worker=worker,
            has_publications=lambda: self.leases.newest is not None and self.leases.newest.has_publications(),
            announce=self._announce,
        )
        self.sequences = NodeSequences(store=self.store, oracle=self.oracle, peers=self.peers, begin=self.transactions.begin)

    def _wire_cluster(self, processor: Processor) -> None:
        """Create the coordinator, the writer of the addressing index, and background jobs."""
        self.meta = MetaWriter(self.transactions, is_leaseholder=self._leads)
        self.events = EventLog(self.transactions, self._clock)
        self.store.ticker.lease_withdrawal.processor_s = used_time_of(processor)
        self.store.ticker.lease_withdrawal.on_slowness.append(self._record_slowness)
        self.reporting = Reporting(
            store=self.store,
            count_statements=lambda: self.sessions.count_statements(),
            router=self.router,
            oracle=self.oracle,
            peers=self.peers,
            sampler=self.transactions.sampler,
            processor=processor,
            measure_disk=partial(measure_disk, self._config.store, self._opened.engine),
            on_state=lambda state: self.administration.set_own_state(state),
        )
        self.coordinator = Coordinator(
            router=self.router,
            transactions=self.transactions,
            clock=self._clock,
            is_leader=lambda: self.store.holds_lease(SYSTEM_RANGE),
            members=self.members,
            ask=self.reporting.ask,
            split=lambda keys: self.bounds.splits.split_without_event(keys),
            catalog=lambda: self.leases.newest,
            events=self.events,
            latest_issued=lambda: self.oracle.latest,
            dead_after_s=self._config.dead_after_s,
            tasks=self.tasks,
        )
        self.version_holds = VersionHolds(self.transactions.begin, lambda: self.activity.oldest_reads())
        self.cleanup = Cleanup(
            router=self.router,
            transactions=self.transactions,
            clock=self._clock,
            is_leader=lambda: self.store.holds_lease(SYSTEM_RANGE),
            node_id=self.identity.node_id,
            is_live=lambda node_id: any(entry.node_id == node_id and self.is_live(entry) for entry in self.directory.entries()),
            temporary_schemas=lambda: self.services.temporary_schemas,
            failed_discards=lambda: self.services.temporary_schemas.failed_discards,
            holds=self.version_holds,
            evict_dropped=self._evict_dropped,
            tasks=self.tasks,
        )
        self.imports = Imports(node_id=self.identity.node_id, transactions=self.transactions, clock=self._clock)
        self.version_collector = VersionCollector(
            store=self.store,
            oracle=self.oracle,
            clock=self._clock,
            holds=self.version_holds,
            split=lambda keys: self.bounds.splits.split_without_event(keys),
            tasks=self.tasks,
        )

    def _wire_membership(self, own: NodeEntry) -> None:
        """Create the parts that admit and list nodes."""
        self.duplicates = DuplicateSearch(self.peers, self._peers_at)
        self.membership = Membership(
            cluster_id=self.identity.cluster_id,
            directory=self.directory,
            own=own,
            peers=self.peers,
            cache=self.router.cache,
            transactions=self.transactions,
            on_node=lambda _: self.coordinator.wake(),
            duplicates=self.duplicates,
            cluster_format=self.store.cluster_format.in_effect,
        )
        self.administration = Administration(
            node_id=self.identity.node_id,
            coordinator=self.coordinator,
            peers=self.peers,
            coordinating_node=self._coordinating_node,
            on_state=self._apply_node_state,
        )

    def _wire_flow(self, worker: Offload) -> None:
        """Create the DuckDB runner, distributed stages, catalogue leases and table statistics."""
        limits = DuckdbLimits.for_node(self._config.cores, self._config.query_bytes)
        python = WorkerPool(python_workers(self._config.python, trusted_code(self._config)), self.identity.node_id)
        self.duckdb = DuckdbRunner(limits, spill_directory=new_spill_directory(self._config.store), python=python)
        self.kept_rows = KeptRows(self.duckdb)
        local_reader = LocalReader(self.store, self.router, self.identity.store_id)
        self.stage_tasks = TaskRunner(
            self.identity.node_id,
            local_reader,
            self.duckdb,
            self.kept_rows,
            lambda node_id, request: self.peers.download(node_id, FETCH, request),
        )
        self.graphs = GraphRunner(
            router=self.router,
            peers=self.peers,
            tasks=self.stage_tasks,
            clock=self._clock,
            nodes=self.directory,
            busy_nodes=lambda: self.tasks.traffic.lags(),
        )
        self.fragments = FragmentRunner(self.store, self.duckdb)
        self.leaders = LeaderLookup(
            node_id=self.identity.node_id,
            store=self.store,
            clock=self._clock,
            ask=lambda node_id, request: self.peers.call(node_id, LEADERS, request, timeout_s=LEADERS_ANSWER_S),
        )
        self.cut_off = CutOffWatch(self.identity.node_id, self.peers, self.router, self._clock)
        self.gatherer = Gatherer(
            router=self.router,
            peers=self.peers,
            runner=self.fragments,
            clock=self._clock,
            leaders=self.leaders,
            local_reader=local_reader,
            graphs=self.graphs,
            nodes=self.directory,
        )
        self.leases = self.cleanup.catalogs = CatalogLeases(
            node_id=self.identity.node_id,
            transactions=self.transactions.begin,
            fresh_timestamp=self.transactions.fresh_timestamp,
            trust=LeaseTrust(self._clock.now, lambda: self.oracle.latest),
            notify=partial(ask_to_renew, self.peers, self.directory, self.identity.node_id),
            outdated_nodes=lambda format: outdated_nodes(self.directory, self.router, format),
            learn_nodes=lambda: self.membership.learn_all_nodes(self.router),
            absent_nodes=partial(absent_nodes, self.peers, self.directory, self.identity.node_id),
            is_only_node=lambda: len(self.directory.entries()) == 1,
            on_catalog=lambda catalog: self.store.cluster_format.adopt(catalog.format),
            on_format=lambda old, new: self.events.record("version", RangeId(0), f"the cluster's version was raised from {old} to {new}"),
            format_of_texts=partial(format_of_texts, lambda database: SessionState(database=database)),
        )
        self.store.folding.layouts = CatalogLayouts(self.leases, self._clock)
        self.statistics = NodeStatistics(
            node_id=self.identity.node_id,
            store=self.store,
            router=self.router,
            peers=self.peers,
            directory=self.directory,
            transactions=self.transactions,
            gatherer=self.gatherer,
            leases=self.leases,
            clock=self._clock,
            worker=worker,
            tasks=self.tasks,
        )

    def _wire_steering(self) -> None:
        """Create the parts by which statements and operators change the cluster."""
        self.audit = AuditLog(self._config.store, self.identity.node_id, lambda: self._clock.wall_ms() * 1000)
        self.cluster_settings = ClusterSettings(
            node_id=self.identity.node_id,
            directory=self.directory,
            peers=self.peers,
            router=self.router,
            transactions=self.transactions,
            store=self.store,
            coordinator=self.coordinator,
            version_holds=self.version_holds,
            statistics=self.statistics.source,
            sessions=lambda: self.sessions,
            audit=self.audit,
        )
        self.steering = Steering(
            node_id=self.identity.node_id,
            administration=self.administration,
            settings=self.cluster_settings,
            coordinator=self.coordinator,
            peers=self.peers,
            coordinating_node=self._coordinating_node,
            router=self.router,
            transactions=self.transactions,
            imports=self.imports,
            failed_tasks=lambda: self.activity.failed_tasks(),
        )
        self.recovery = Recovery(
            node_id=self.identity.node_id,
            store=self.store,
            directory=self.directory,
            oracle=self.oracle,
            clock=self._clock,
            events=self.events,
            is_live=self.is_live,
            hang_up=self.peers.reset_connection,
        )

    def _wire_cluster_view(self) -> None:
        """Create the view of the cluster for statements."""
        self.incidents = Incidents(self.identity.node_id, self.events, self._clock)
        self.store.disk_health.on_reserve = self.incidents.note_reserve
        self.store.on_lease_lost = self.incidents.note_lost_lease
        self.store.on_failover = lambda range_id, former: self.incidents.note_failover(range_id, self._node_of(former))
        self.activity = Activity(
            audit=self.audit,
            node_id=self.identity.node_id,
            sessions=lambda: self.sessions,
            history=lambda: self.history.samples(),
            store=self.store,
            clock=self._clock,
            directory=self.directory,
            peers=self.peers,
            tasks=self.tasks,
            node_states=lambda: read_node_states(self.router),
        )
        self.range_checks = RangeChecks(
            node_id=self.identity.node_id,
            store=self.store,
            router=self.router,
            peers=self.peers,
            transactions=self.transactions,
            directory=self.directory,
        )
        self.descriptions = RangeDescriptions(
            node_id=self.identity.node_id, store=self.store, directory=self.directory, peers=self.peers, is_live=self.is_live
        )
        self.bounds = RangeBounds(
            self.store, self.router, self.transactions, self.meta, self.events, self.tasks, self.coordinator.wake, self.version_holds
        )
        self.cluster = NodeClusterView(
            router=self.router,
            gatherer=self.gatherer,
            transactions=self.transactions,
            bounds=self.bounds,
            wake_coordinator=self.coordinator.wake,
            directory=self.directory,
            is_live=self.is_live,
            refuses_writes=lambda entry: entry.store_id in self.store.stores_refusing_writes(),
            administration=self.administration,
            activity=self.activity,
            range_checks=self.range_checks,
            descriptions=self.descriptions,
            cluster_id=self.identity.cluster_id,
        )

    def _wire_sql(self) -> None:
        """Create the statement executor, jobs and sessions."""
        self.backup_outcomes = BackupOutcomes()
        self.planner = planner = StatementPlanner(self._config.cache_bytes)
        self.services = services = StatementServices(
            call_routine=call_routine,
            call_together=call_together,
            try_batch=try_batch,
            new_frame=partial(NestedFrame, planner=planner),
            effects=EFFECTS,
            run_job=lambda session, statement, job: self.executor.run_job(session, statement, job),
            compile_call=compile_call,
            publishers=(publishers := PostgresPublishers()),
            catalogs=self.leases,
            begin=self.transactions.begin,
            speculative=self.transactions.speculative,
            runner=self.gatherer,
            duckdb=self.duckdb,
            cluster=self.cluster,
            steering=self.steering,
            statistics=self.statistics.source,
            growth=self.statistics.growth,
            sequence_route=self.sequences,
            pg_catalog=VirtualTables,
            now=lambda: self._clock.wall_ms() * 1000,
            clock=self._clock.now,
            latest_issued=lambda: self.oracle.latest,
            time_line=lambda: self.oracle.line,
            oracle_starts=self.oracle.starts,
            follower_read_ts=self.store.follower_read_ts,
            backups=partial(NodeBackups, self.identity.cluster_id, self.backup_outcomes),
            full_disks=partial(describe_full_disks, self.store, self.directory, self.peers),
            audit=self.audit,
            sent_notifications_share=self.transactions.notifier.usage,
            commits=self.activity.commits,
        )
        self.leases.users = CatalogUsers(services)
        self.executor: StatementExecutor = StatementExecutor(services, planner)
        leads, limits = partial(self.store.holds_lease, SYSTEM_RANGE), limits_of_node(self._config.query_bytes)
        self.released_keys = ReleasedKeys(services, leads, self._former_format)
        version, roles = f"dsdb {__version__}", NodeRoles(self.leases, self.transactions, lambda: self.activity, self._clock)
        self.sessions = SessionServer(
            self.executor, node_id=self.identity.node_id, server_version=version, limits=limits, roles=roles, audit=self.audit
        )
        self.sessions.number_sessions_from(0 if self._former_address is None else self._own.started_ms)
        self.sessions.log_ins.owner_token = self._config.owner_token
        full_disks = partial(describe_full_disks, self.store, self.directory, self.peers)
        quorum = QuorumCheck(self.cluster_settings, self.leases, self.router.lost_quorum, self.cut_off.reason, full_disks)
        self.sessions.check_quorum = quorum.check
        self.sessions.running.on_strict_conflict = self.incidents.note_strict_conflict
        if not self._config.owner_token:  # the connections to an embedded node ask for their version themselves
            self.cluster_settings.on_postgres_version = partial(self.incidents.note_postgres_version, self._config.postgres_version)
        self.sessions.counters = self.statistics.source.counters = self.activity.counters
        self.sessions.cancel_elsewhere = self.activity.cancel_by_key
        self.sessions.publisher = services
        self._wire_job_runners(publishers)

    def _wire_job_runners(self, publishers: PostgresPublishers) -> None:
        """Create the runner of each kind of job.  The node starts and stops all that are added here."""
        self.job_runners: list[JobRunner[Any]] = []

        def add(runner: Runner) -> Runner:
            self.job_runners.append(runner)
            return runner

        services, planner, clock, tasks = self.services, self.planner, self._clock, self.tasks
        leads = partial(self.store.holds_lease, SYSTEM_RANGE)
        self.schema_changes = add(SchemaChanges(services, planner, clock, leads, tasks))
        self.change_feeds = add(ChangeFeeds(services, planner, clock, leads, tasks))
        self.subscriptions = add(Subscriptions(services, planner, publishers, clock, leads, tasks, self.leases.absent_nodes))
        self.schedules = add(BackupSchedules(services, planner, clock, leads, tasks, self.events))
        self.row_ttl = add(RowTtlJobs(services, planner, clock, leads, tasks))
        self.cron_jobs = add(CronJobs(services, planner, partial(run_scheduled, self.sessions), clock, leads, tasks))

    async def start(self, nursery: trio.Nursery, run_store: Work) -> None:
        """Start the tasks of all parts, from the lowest layer up.  run_store: runs `Store.run`."""
        await self.tasks.start(nursery, "event loop lag", self.lag.run)
        await self.tasks.start(nursery, "connections to nodes", self.peers.run)
        await self._meet_before_start()
        await nursery.start(run_store)  # if one of its vital tasks fails, it raises and ends the node
        locks = NodeLocks(self.services, self.peers, self.directory, self.store, self.oracle, self.sessions.locks, self._clock, self.tasks)
        for name, run in (
            ("timestamps issued", self.issuer.run),
            ("sequences", self.sequences.run),
            ("commits cleaned up", self.cleaner.run),
            ("row locks", self.lock_heartbeats.run),
            ("deadlocks", self.deadlocks.run),
            ("stages of queries", self.gatherer.serve),
            ("addresses of ranges", self.meta.run),
            ("known nodes", self.membership.run),
            ("events", self.events.run),
            ("coordinator", self.coordinator.run),
            ("cluster settings", self.cluster_settings.run),
            ("splits of ranges", self.bounds.splitter.run),
            ("merges of ranges", self.bounds.merger.run),
            ("unfinished merges", self.bounds.merges.run),
            ("dropped tables", self.cleanup.run),
            ("imports", self.imports.run),
            *[(f"{runner.kind}s", runner.run) for runner in self.job_runners],
            ("old versions", self.version_collector.run),
            ("statistics", self.statistics.run),
            ("notifications", NotificationDelivery(self.services.listeners, self.transactions).run),
            ("old notifications", NotificationRemoval(self.router, self.transactions, self.store, self.tasks).run),
            ("advisory and table locks", locks.run),
            ("sessions", self.sessions.run),
        ):
            await self.tasks.start(nursery, name, run)
        self.tasks.start_vital(nursery, "place in the cluster", self.membership.run_while_member)
        self.tasks.start_soon(nursery, "records of dead gateways", self.janitor.run)
        self.tasks.start_soon(nursery, "fail-overs and stalls", self.incidents.run)
        self.tasks.start_soon(nursery, "holders of locks", partial(name_blockers, self.store.waits, self.activity.sessions_of))
        self.tasks.start_soon(nursery, "unreachable leaseholders", self.cut_off.run)
        self.tasks.start_soon(nursery, "history of the load", self.history.run)
        self.tasks.start_soon(nursery, "rows of stages", partial(self.kept_rows.drop_orphans, self._running_queries))
        self.tasks.start_soon(nursery, "catalogue lease", partial(keep_catalog_lease, self.leases, self.found, self.membership))
        self.tasks.start_soon(nursery, "keys of older versions", self.released_keys.run)
        if self._config.http is not None or self._config.processes > 1:
            await self.tasks.start(nursery, "readiness", self.readiness.run)

    async def _meet_before_start(self) -> None:
        """Learn the addresses of all nodes before the store sends messages.  Raises StartError if this node must not run."""
        others = [entry.node_id for entry in self.directory.entries() if entry.node_id != self.identity.node_id]
        stored = self.store.cluster_format
        replies = await self.duplicates.check_before_start(self._own, others, self._former_address, stored.known)
        # Only now, so that the old version can still open a store that was refused.
        stored.adopt(stored.in_effect())
        # Store the new address only now.  Otherwise a refused copy would look for the original at its own address on the next try.
        self.directory.merge([self._own])
        for reply in replies:
            self.membership.merge(reply)

    def _peers_at(self, address: Address) -> Peers:
        """Return connections to whichever node listens at an address."""
        peers = Peers(self._network, self._clock, address_of=lambda _: address)
        peers.hello = self.peers.hello
        return peers

    async def found(self) -> None:
        """Write the first catalogue if there is none.  Any node does so, because the founder may have died before it could."""
        await self.leases.found()

    async def _running_queries(self, gateway: NodeId, asked: Queries) -> Queries:
        return await (self.graphs.running(asked) if gateway == self.identity.node_id else self.peers.call(gateway, RUNNING_QUERIES, asked))

    def members(self) -> list[Member]:
        """Return all stores in the directory."""
        return [Member(store_id=entry.store_id, node_id=entry.node_id, locality=entry.locality) for entry in self.directory.entries()]

    def is_live(self, entry: NodeEntry) -> bool:
        """Say whether a node is live.  Stores without a common range exchange no heartbeats; for them an open connection counts."""
        is_own = entry.node_id == self.identity.node_id
        return is_own or self.store.is_live(entry.store_id) or self.peers.is_connected(entry.node_id)

    def _coordinating_node(self) -> NodeId | None:
        store_id = self.store.leaseholder_hint(SYSTEM_RANGE)
        if store_id is None:
            entry = self.router.cache.by_id(SYSTEM_RANGE)
            store_id = None if entry is None else entry.leaseholder
        return None if store_id is None else self._node_of(store_id)

    def _apply_node_state(self, state: NodeState) -> None:
        """Accept or refuse new sessions and leases as this node's state requires.  The coordinator moves its leases and replicas."""
        self.store.set_draining(state is NodeState.DRAINING)
        serves = state in (NodeState.ACTIVE, NodeState.DECOMMISSIONING)
        self.sessions.refuse_new(None if serves else f"the node is {state.value}")
        self.readiness.refuse(None if serves else f"the node is {state.value}")
        self.services.is_leaving = state is not NodeState.ACTIVE

    def _own_entry(self, config: NodeConfig, address: Address) -> NodeEntry:
        advertised = config.advertise or address
        if advertised.port == 0:
            advertised = Address(advertised.host, address.port)
        return self.directory.next_start(self.identity.node_id, self.identity.store_id, advertised, config.locality, self._clock.wall_ms())

    def hear_announcement(self, commit: Announcement) -> None:
        """Let listeners expect the notifications of a commit.  Reading up to its timestamp then needs no oracle."""
        self.oracle.observe(commit.ts)
        self.services.listeners.expect(commit.ts, commit.channels)

    def _announce(self, commit: Announcement) -> None:
        self.hear_announcement(commit)
        for entry in self.directory.entries():
            if entry.node_id != self.identity.node_id:
                with suppress(RpcError):
                    self.peers.send(entry.node_id, ANNOUNCE, commit)

    def _descriptor_applied(self, desc: RangeDescriptor, is_leaseholder: bool) -> None:
        self.router.cache.update(desc, self.identity.store_id if is_leaseholder else None)
        if is_leaseholder:
            self.meta.changed(desc)

    def _evict_dropped(self, catalog: Catalog) -> Iterator[None]:
        yield from self.planner.evict_dropped(catalog)
        yield from self.services.catalog_rows.evict_dropped(catalog)
        yield from evict_dropped_tables(catalog)
        yield from self.store.evict_tables(lambda table_id: catalog.table_by_id(table_id) is None)

    def _leads(self, range_id: RangeId) -> bool:
        """Say whether the replica here leads a range, also while its lease still lacks the support of a newly added member."""
        return self.store.leaseholder_hint(range_id) == self.identity.store_id

    def _why_slow(self) -> str | None:
        return f"node {self.identity.node_id} is slow: {self.store.slowness.cause}" if self.store.slowness.is_stalling else None

    def _record_slowness(self) -> None:
        self.events.record("slow", RangeId(0), self._why_slow() or f"node {self.identity.node_id} is no longer slow")

    def _lease_changed(self, range_id: RangeId, is_leaseholder: bool) -> None:
        self.lease_changes += 1
        if is_leaseholder and (desc := self.store.descriptor(range_id)) is not None:
            self._descriptor_applied(desc, is_leaseholder)
        if range_id == SYSTEM_RANGE:
            self.coordinator.wake()

    def _address_of(self, node_id: NodeId) -> Address | None:
        if node_id in self.directory.given_up:
            return None
        return self.directory.address_of(node_id) or self.probe_addresses.get(node_id)

    def _node_of(self, store_id: StoreId) -> NodeId | None:
        entry = self.directory.of_store(store_id)
        return None if entry is None else entry.node_id


def _store_config(config: NodeConfig) -> StoreConfig:
    return StoreConfig(
        column_cache_bytes=config.cache_bytes + config.rows_cache_bytes,
        raft_bytes_max=config.query_bytes // 2,
        machine_processes=config.processes,
    )
