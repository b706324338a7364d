"""The services that all statements and jobs of a node share: the layers below sql, and the node's caches and locks.

Not here: the services that take a running statement (`execution.StatementServices`).
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import InitVar, dataclass, field
from functools import cached_property, partial
from typing import Any, Protocol

import pyarrow as pa
import trio

from dsdb.sql.bind.context.synchronous_calls import CallCompiler
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.sql.catalog.temporary import LiveSchemas
from dsdb.sql.duckdb.runtime.python_pool import WorkerPool
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.locks.keeper import LockKeeper
from dsdb.sql.locks.watches import Watches
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.ports.audit import AuditSink
from dsdb.sql.ports.cluster import ClusterSteering, ClusterView
from dsdb.sql.ports.publishers import Publishers
from dsdb.sql.ports.transactions import StageRunner, Transaction
from dsdb.sql.resources.memory_budget import MemoryBudget
from dsdb.sql.resources.sized_cache import SizedCache
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema
from dsdb.sql.sequences.client import IssuerRoute, Sequences
from dsdb.sql.session.context.catalog_cache import CatalogCache
from dsdb.sql.session.state.conflicts import RecentCommits, ReplayCounters
from dsdb.sql.session.state.epoch import NodeEpochs
from dsdb.sql.session.state.holdable_batches import HoldableBatches
from dsdb.sql.session.state.journal import JOURNALS_BYTES_MAX
from dsdb.sql.session.state.listeners import Listeners
from dsdb.sql.session.state.open_transaction import TransactionJob
from dsdb.sql.session.state.result import Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statistics.source import GrowthWatch, StatisticsSource
from dsdb.storage.timestamp import MIN_TIMESTAMP, OracleStart, TimeLine, Timestamp

HELD_SHARE = 64
"""A result that is held while other statements run gets a query's memory divided by this.  More goes to files."""
BODIES_MAX = 1_024
BODIES_BYTES_MAX = 64 << 20


class TransactionStart(Protocol):
    """Begins transactions."""

    def __call__(self, *, read_ts: Timestamp | None = None, start_ts: Timestamp | None = None, spent_s: float = 0.0) -> Transaction:
        """Begin a transaction.  With `read_ts`, an issued timestamp, it reads at that time and cannot write.

        start_ts: of the previous attempt, to keep its place at locks; spent_s: time that earlier attempts lost to unresponsive
        transactions, which shortens the patience of this one.
        """


@dataclass(kw_only=True, eq=False)
class Services:
    """The services of one node."""

    catalogs: CatalogLeases
    begin: TransactionStart
    runner: StageRunner
    duckdb: DuckdbRunner
    cluster: ClusterView
    steering: ClusterSteering
    statistics: StatisticsSource
    growth: GrowthWatch
    sequence_route: InitVar[IssuerRoute]
    run_job: Callable[[SessionState, ParsedStatement, TransactionJob], Awaitable[Result]]
    """`StatementExecutor.run_job`."""
    compile_call: CallCompiler
    now: Callable[[], int]
    """Wall clock in microseconds since the epoch, for now() only."""
    clock: Callable[[], float] = trio.current_time
    """Monotonic clock in seconds."""
    audit: AuditSink | None = None
    publishers: Publishers | None = None
    """Connects to the sources of subscriptions."""
    latest_issued: Callable[[], Timestamp] = lambda: MIN_TIMESTAMP
    """Highest timestamp that this node knows to be issued."""
    time_line: Callable[[], TimeLine | None] = lambda: None
    """The oracle's wall clock, from its last answer."""
    oracle_starts: Callable[[], tuple[OracleStart, ...]] = tuple
    """They relate timestamps to the time of day, up to that answer."""
    follower_read_ts: Callable[[], Timestamp] = lambda: MIN_TIMESTAMP
    """A past timestamp at which any replica can serve reads, MIN_TIMESTAMP if none is known."""
    full_disks: Callable[[], tuple[str | None, str | None]] = lambda: (None, None)
    """The detail and the hint of an error, which name the nodes that take no writes; None if none is known."""
    sent_notifications_share: Callable[[], float] = lambda: 0.0
    """How much this node has used of its limit for sending notifications, from 0 to 1."""
    commits: RecentCommits = field(default_factory=RecentCommits)

    def __post_init__(self, sequence_route: IssuerRoute) -> None:
        self.started_us = self.now()
        """Wall clock at the start of the node."""
        self.is_stopping = False
        """Whether the node is about to end, so that others should continue its schema changes."""
        self.is_leaving = False
        """Whether the node is being drained or removed, so that others should continue its jobs."""
        self.subscriptions_altered = trio.Event()
        """A statement about a subscription sets it.  The job that starts subscriptions waits for it, and replaces it."""
        self.sequences = Sequences(self.begin, sequence_route)
        self.listeners = Listeners()
        self.locks = LockKeeper(self.catalogs.node_id, self.begin, self.clock)
        """Advisory locks and table locks."""
        self.watches = Watches(self.locks)
        self.epochs = NodeEpochs()
        self.statistics.on_change = self.epochs.end_all
        self.journal_memory = MemoryBudget(JOURNALS_BYTES_MAX)
        self.replays = ReplayCounters()
        self.bodies = SizedCache[Any](bytes_max=BODIES_BYTES_MAX, entries_max=BODIES_MAX)
        """Compiled routines (`dsdb.sql.routines.invoke`)."""
        self.temporary_schemas = LiveSchemas()
        self.catalog_rows = CatalogCache()
        """The kept rows of pg_catalog and information_schema (`dsdb.sql.pg_catalog.row_cache`)."""
        self.catalog_rows_made = 0
        """Counts the rows of pg_catalog and information_schema that have been made."""

    @cached_property
    def python(self) -> WorkerPool:
        """The workers for plpython3u, which the owner closes.  They wait for queries, so those for plpyarrow are others."""
        return WorkerPool(self.duckdb.python.port, self.catalogs.node_id)

    def end_ids(self, session: SessionState) -> None:
        """Note that the transactions of a session that have asked for an id have ended, except its open transaction block."""
        self.cluster.transaction_ids.end(session.open_ids, session.transaction, self.latest_issued())

    def holdable(self, batches: AsyncIterator[pa.RecordBatch], columns: Sequence[ResultColumn]) -> HoldableBatches:
        """Return the batches of a result, which can be held while its transaction runs other statements."""
        if isinstance(batches, HoldableBatches):
            return batches
        return HoldableBatches(batches, arrow_schema(columns), partial(self.duckdb.spool, share=HELD_SHARE))
