"""Interfaces to the cluster itself, which the node implements.

    ClusterView        information for SHOW and the tables of schema `system`; splits and settings of ranges; cancelling of sessions
    ClusterSteering    administration: states of nodes, scattering of ranges, cluster settings, jobs and imports

Not here: transactions and queries (`ports`).
"""

import builtins
from collections.abc import Mapping, Sequence
from enum import Enum
from typing import NamedTuple, Protocol

import msgspec
import trio

from dsdb.sql.ports.counters import Counters, CountsRequest, NodeCounts
from dsdb.sql.ports.placement_constraints import Constraints, PlacedObject, Rules
from dsdb.sql.ports.transaction_ids import TransactionIds
from dsdb.sql.ports.transactions import LockStrength, PortError
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.timeline import StageProgress, Times


class RefusedError(PortError):
    """The command is not possible.  The message is a full sentence for the user."""


class ClusterView(Protocol):
    """Information about ranges, nodes and sessions, and the commands for ranges and sessions."""

    counters: Counters
    """Those of this node."""
    transaction_ids: TransactionIds
    """Those of this node."""
    system_id: int
    """Identifies the cluster to PostgreSQL's clients."""

    async def open_ids(self, ts: Timestamp, latest: Timestamp) -> tuple[list[int], list[str]]:
        """Return the transaction ids that were open at a timestamp, and a sentence for each node that cannot tell.  latest: of now."""

    async def counts(self, request: CountsRequest) -> tuple[list[NodeCounts], list[str]]:
        """Return the counts of all nodes, and a sentence for each node whose counts are missing."""

    async def split(self, keys: Sequence[bytes]) -> None:
        """Split ranges, so that each key begins one.  Keys that already do are ignored."""

    async def unsplit(self, keys: Sequence[bytes]) -> None:
        """Merge ranges, so that none begins at these keys.  Raises RefusedError; earlier merges remain."""

    async def ranges(self, span: Span) -> list["RangeInfo"]:
        """Return the ranges that overlap a span, in key order."""

    async def leaseholder(self, spans: Sequence[Span]) -> "LeaseholderInfo":
        """Return the node with most leases of the ranges in some spans.  Raises PortError."""

    async def configure_ranges(self, placed: PlacedObject, changes: Rules) -> list[str]:
        """Change settings of an object's ranges, by field name of RangeSettingsInfo.

        Return warnings about settings that the present nodes cannot fulfil.  Raises RefusedError if a constraint names a locality that no
        node has, or counts too many replicas.
        """

    async def range_settings(self) -> list["RangeSettingsInfo"]:
        """Return the cluster's defaults, under id 0, then the settings of the objects that have their own, ordered by id."""

    async def nodes(self) -> list["NodeInfo"]:
        """Return the nodes of the cluster, ordered by id."""

    async def writer(self, ts: Timestamp, table_id: int) -> "WriterInfo | None":
        """Ask the other nodes who has committed a write to a table at a timestamp; None if none says so at once."""

    async def check_structure(self) -> list["ProblemInfo"]:
        """Check the descriptors of ranges and replicas, not the rows.  Takes some seconds."""

    async def check_range(self, range_id: int) -> list["ProblemInfo"]:
        """Compare the rows of a range's replicas."""

    async def transactions(self) -> tuple[list["OpenTransactionInfo"], list[str]]:
        """Return open transactions and running statements of all nodes, and a sentence for each node that did not answer."""

    async def sessions(self) -> tuple[list["SessionInfo"], list[str]]:
        """Return the sessions of all nodes, and a sentence for each node that did not answer."""

    async def statements(self) -> tuple[list["StatementInfo"], list[str]]:
        """Return the statements that all nodes have run, by form, and a sentence for each node that did not answer."""

    async def reset_statements(self) -> list[str]:
        """Let all nodes forget the statements that they have counted.  Return a sentence for each node that did not answer."""

    async def slow_statements(self) -> tuple[list["SlowStatementInfo"], list[str]]:
        """Return the slowest statements of all nodes, and a sentence for each node that did not answer."""

    async def history(self) -> tuple[list["LoadSample"], list[str]]:
        """Return the load of all nodes over the last hours, by node and time, and a sentence for each node that is missing."""

    async def cancel_session(self, pid: int, *, is_ended: bool) -> bool:
        """Cancel a session's statement, or end the session.  Return whether the session exists.  Raises RangeUnavailableError."""

    async def audit(self) -> tuple[list["AuditEvent"], list[str]]:
        """Return the newest events of all nodes' audit logs, and a sentence for each node that did not answer."""

    async def events(self) -> list["EventInfo"]:
        """Return the cluster's newest events, ordered by id."""

    async def locks(self) -> tuple[list["LockInfo"], list[str]]:
        """Return the row locks of all ranges, ordered by key, and a sentence for each range or node that did not answer."""

    async def activity(self, *, with_sessions: bool) -> tuple["ActivityInfo", list[str]]:
        """Ask each node once what it is doing.  Also return a sentence for each node that did not answer."""


class LeaseholderInfo(NamedTuple):
    """A node, with its advertised address."""

    node_id: int
    host: str
    port: int
    locality: str


class RangeInfo(msgspec.Struct, frozen=True, kw_only=True):
    """A range."""

    range_id: int
    start_key: bytes
    end_key: bytes
    leaseholder: int | None
    replicas: tuple[int, ...]
    """Node ids of the voters."""
    quarantined: tuple[int, ...] = ()
    """Nodes whose replicas are out of service until they are repaired."""
    size_bytes: int | None = None
    """Keys and values of all versions.  This and the next two are None if the range does not answer."""
    requests_per_s: float | None = None
    blocks: int | None = None
    """Columnar blocks of the replica that answered."""


class RangeNote(NamedTuple):
    """What the coordinator knows about a range.  group_id: the lowest range id in its group; cpu_percent: of a core, estimated."""

    group_id: int | None = None
    cpu_percent: float | None = None
    why_not_split: str | None = None


NO_NOTE = RangeNote()


class RangeSettingsInfo(msgspec.Struct, frozen=True, kw_only=True):
    """Settings of the ranges of an object: its own, and else those of the cluster.

    A range is split above max_bytes, load_requests a second, or load_bytes a second; 0 disables a rule.  constraints hold for all replicas,
    lease_preference for the leaseholder.
    """

    object_id: int
    own: Rules
    max_bytes: int
    load_requests: int
    load_bytes: int
    replicas: int = 3
    constraints: Constraints = ()
    lease_preference: Constraints = ()


class ProblemInfo(msgspec.Struct, frozen=True, kw_only=True, order=True):
    """A problem of a range, or of its replica on a node."""

    range_id: int | None
    node_id: int | None
    problem: str
    is_harmless: bool = False
    """It also occurs in a healthy cluster, and ends by itself."""
    is_inconclusive: bool = False
    """The range or the replica did not take part in the comparison."""


class NodeInfo(msgspec.Struct, frozen=True, kw_only=True):
    """A node.  ranges, leases: their numbers, None if the ranges could not be read.

    locality: `key=value,…` from the widest tier; state: active, draining, decommissioning or decommissioned, None if unknown;
    behind: how many of its replicas still lack data, None if unknown; version: the newest version of the cluster that it knows.
    """

    node_id: int
    address: str
    is_live: bool
    ranges: int | None
    leases: int | None
    locality: str = ""
    state: str | None = None
    behind: int | None = None
    version: int | None = None
    refuses_writes: bool = False
    """Its disk is full or slow, so its replicas do not count towards a quorum."""


class EventInfo(msgspec.Struct, frozen=True, kw_only=True):
    """A change of ranges or nodes.

    at_us: wall clock of the node that made the change; kind: replicas, lease, split or node; range_id: None if no range is concerned;
    what: the change and its reason; is_done: False if it failed.
    """

    event_id: int
    at_us: int
    kind: str
    range_id: int | None
    what: str
    is_done: bool


PIDS_OF_NODE = 100_000
PID_NODES = 20_000
"""Process ids have 31 bits, so they repeat after so many sessions of a node, and so many nodes."""


def process_id(node_id: int, session_id: int) -> int:
    """Return a session's process id, in PostgreSQL's sense: 300017 for session 17 of node 3.  A node skips ids that are in use."""
    return node_id % PID_NODES * PIDS_OF_NODE + session_id % PIDS_OF_NODE


class WriterInfo(msgspec.Struct, frozen=True, kw_only=True):
    """Who has committed a write to a table.  statement: the start of the transaction's last one that wrote there."""

    user: str
    pid: int
    statement: str


class Encryption(msgspec.Struct, frozen=True, array_like=True):
    """The TLS of a connection.  subject, serial, issuer: of the client's certificate, None without one."""

    version: str
    cipher: str
    bits: int
    subject: str | None = None
    serial: str | None = None
    """In decimal digits."""
    issuer: str | None = None


class SenderInfo(msgspec.Struct, frozen=True, kw_only=True):
    """A session that streams from a replication slot.  written, flushed, applied: the positions that its consumer has confirmed, or 0."""

    slot: str
    sent: Timestamp
    is_behind: bool = True
    """Whether it has not reached the present yet."""
    written: Timestamp = MIN_TIMESTAMP
    flushed: Timestamp = MIN_TIMESTAMP
    applied: Timestamp = MIN_TIMESTAMP
    replied_at: Timestamp = MIN_TIMESTAMP
    reply_us: int | None = None
    """When the last confirmation came: by the oracle, and by the wall clock."""


class SessionInfo(msgspec.Struct, frozen=True, kw_only=True):
    """A client's session.

    opened_us: wall clock when it was opened; since_us: wall clock when the state began;
    state: active, idle, idle in transaction, or idle in transaction (aborted).
    """

    node_id: int
    session_id: int
    user: str
    database: str
    application: str
    opened_us: int
    state: str
    since_us: int
    statement: str
    host: str = ""
    """The client's address; empty if unknown."""
    statement_began_us: int | None = None
    """Wall clock when the running or last statement began."""
    port: int | None = None
    """The client's port; None if unknown."""
    encryption: Encryption | msgspec.UnsetType | None = msgspec.UNSET
    """None without TLS."""
    sender: SenderInfo | None = None
    times: Times | None = None
    """Of the running statement so far."""
    progress: StageProgress | None = None
    """Of the running statement, if DuckDB has worked for it."""

    @property
    def pid(self) -> int:
        """Process id, for pg_cancel_backend and CANCEL SESSION."""
        return process_id(self.node_id, self.session_id)


class SlowStatementInfo(msgspec.Struct, frozen=True, kw_only=True):
    """The slow runs of one statement on one node in the last hour.

    parameters: those of the slowest run, as a JSON list of texts; last_us: wall clock at the end of the last run.
    """

    node_id: int
    user: str
    database: str
    statement: str
    parameters: str
    runs: int
    worst_ms: float
    mean_ms: float
    last_us: int
    times: Times | None = None
    """Of the slowest run."""


class StatementInfo(msgspec.Struct, frozen=True, kw_only=True):
    """The runs of statements of one form on one node since its start.  last_us: wall clock at the end of the last run.

    example, parameters: the text of the slowest successful run, and a JSON list of texts.  None if it has no plan, or is too long.
    """

    node_id: int
    user: str
    database: str
    statement: str
    runs: int
    errors: int
    total_ms: float
    mean_ms: float
    worst_ms: float
    last_us: int
    example: str | None = None
    parameters: str | None = None
    evictions: int = 0
    """Forms that the node has forgotten for lack of room, since its start or `reset_us`."""
    reset_us: int = 0


class LoadSample(msgspec.Struct, frozen=True, array_like=True):
    """The load of one node in the `seconds` before ended_us, by its wall clock.  Sizes are None where they are unknown."""

    node_id: int
    ended_us: int
    seconds: float
    latencies: tuple[tuple[float, float | None, int], ...]
    """The buckets that have statements: lower and upper bound in milliseconds, and the count.  The last bucket has no upper bound."""
    conflicts: int
    """Errors that clients got because of other transactions."""
    restarts: int
    """Commits that failed because of a conflict, also those whose transactions then ran again without an error."""
    processor_s: float
    memory_bytes: int | None
    disk_bytes: int | None
    free_bytes: int | None


class OpenTransactionInfo(msgspec.Struct, frozen=True, kw_only=True):
    """An open transaction, or a statement that runs outside one.

    attempt: None before it has an id; started_us: wall clock of its node, in microseconds since the epoch; state: running, committing,
    idle, or failed (until ROLLBACK); statement: the last one, shortened; writes, bytes: as in `TransactionState`.
    """

    node_id: int
    session_id: int
    attempt: builtins.bytes | None  # a plain `bytes` would mean the field below
    started_us: int
    state: str
    statement: str
    read_timestamp: Timestamp | None
    writes: int
    bytes: int
    user: str = ""
    snapshots: tuple[Timestamp, ...] = ()
    """Timestamps of the snapshots that others may import from it."""
    database_id: int | None = None
    """The only database whose rows it can read; None if it may read any."""


class AuditEvent(msgspec.Struct, frozen=True, array_like=True):
    """An event of the audit log.

    at_us: wall clock of its node; host: the client's address, empty if unknown; kind: `log-in`, `change` of roles, rights or schemas,
    `read` or `write` of a marked table, or `denied`; what: the statement, or a log-in's application; outcome: `ok`, or an SQLSTATE.
    """

    node_id: int
    at_us: int
    user: str
    database: str
    host: str
    kind: str
    what: str
    outcome: str


class LockInfo(msgspec.Struct, frozen=True, kw_only=True):
    """A row lock of one holder.  since_us: wall clock of the leaseholder's node; waiters: number of statements that wait for it."""

    range_id: int
    key: bytes
    holder: bytes
    """Attempt id of the transaction that holds the lock."""
    holder_node: int
    since_us: int
    waiters: int
    waiting: tuple[bytes, ...] = ()
    """Attempt ids of the transactions that wait for it, in the order of its queue."""
    strength: LockStrength = LockStrength.UPDATE
    waiting_strengths: tuple[LockStrength, ...] = ()
    """One for each of `waiting`."""


class WaitInfo(msgspec.Struct, frozen=True, kw_only=True):
    """A wait for a lock or a transaction.  waiter, blockers: attempt ids, or process ids; event: as in pg_stat_activity."""

    waiter: bytes | int
    blockers: tuple[bytes | int, ...]
    event: str


class ActivityInfo(NamedTuple):
    """The rows of all nodes.  Those of one node are of one moment.  locks: ordered by key."""

    sessions: list[SessionInfo]
    transactions: list[OpenTransactionInfo]
    locks: list[LockInfo]
    waits: list[WaitInfo]


class StoreInfo(msgspec.Struct, frozen=True, kw_only=True):
    """A store.  liveness: live, full, suspect or dead; silence_s: since its last heartbeat; capacity_bytes: None for a store in memory."""

    store_id: int
    node_id: int
    liveness: str
    silence_s: float
    replicas: int
    leases: int
    used_bytes: int
    capacity_bytes: int | None
    requests_per_s: float
    waits_for: str | None = None
    """What delays the replicas or leases that it is to get or give up."""
    broken_links: str | None = None
    """The nodes that it reaches only through a third."""
    bytes_left: int | None = None
    """Size of the replicas that others must get, if it is dead or leaves."""
    seconds_left: int | None = None
    why_slow: str | None = None


class JobInfo(msgspec.Struct, frozen=True, kw_only=True):
    """A background job, or an import.  Imports stay listed for some time after their end."""

    kind: str
    """For example replicas, lease, split, drain, decommission, drop, import, backup, restore, ttl or task.

    A task is a background task that has failed `done` times, the last time at started_us.
    """
    range_id: int | None
    node_id: int | None
    what: str
    started_us: int | None
    """Wall clock of the node that runs it, None if unknown."""
    left: int | None
    """Work still to do, in `unit`."""
    unit: str | None
    job_id: int | None = None
    """Set if a statement can name the job, as CANCEL JOB does."""
    state: str = "running"
    """Of an import: running, committing, succeeded, failed, cancelled or unknown; interrupted for one in parts (`staged_import`)."""
    done: int | None = None
    """Work done, in `unit`."""
    owner_id: int | None = None
    """The role that may see its texts, besides superusers."""
    why: str | None = None
    """Reason for the state of an import."""
    ended_us: int | None = None
    """Wall clock of an import's end, None until then."""


class ImportEnd(Enum):
    """Outcome of an import."""

    SUCCEEDED = "succeeded"
    FAILED = "failed"
    CANCELLED = "cancelled"
    UNKNOWN = "unknown"


class ImportJob(Protocol):
    """A running import, for the statement that runs it.  scope: CANCEL JOB cancels it; total: rows that are expected, 0 if unknown."""

    scope: trio.CancelScope
    total: int

    def note(self, rows: int) -> None:
        """Add to the number of rows received."""

    async def begin_commit(self) -> None:
        """Enter the state "committing", in which the import cannot be cancelled.  Raises PortError."""

    def end(self, state: ImportEnd, why: str = "") -> None:
        """Record the outcome.  Later calls have no effect."""


class ScatterResult(msgspec.Struct, frozen=True, array_like=True):
    """Result of one SCATTER.  begun: moves that were started; left: ranges that need another SCATTER; waits_for: why."""

    begun: int
    left: int
    waits_for: str = ""


class ClusterSteering(Protocol):
    """Administers the cluster.  Raises PortError; RefusedError for a command that is not possible."""

    async def set_node_state(self, node_id: int, state: str) -> None:
        """Store the wanted state of a node.  The cluster reaches it later."""

    async def scatter(self, span: Span | None, range_id: int | None) -> ScatterResult:
        """Start to spread the ranges of a span, or one range, evenly over the nodes."""

    async def range_notes(self) -> Mapping[int, RangeNote]:
        """Return notes on the ranges that are in a group or in use, by id; none if the coordinator does not answer at once."""

    async def stores(self) -> list[StoreInfo]:
        """Return the stores, ordered by id."""

    async def jobs(self) -> list[JobInfo]:
        """Return the running jobs, and recent imports."""

    def begin_import(self, what: str, kind: str = "import") -> ImportJob:
        """Register an import at this node, a backup or a restore.  what: a description with the name of the table or database."""

    async def cancel_job(self, job_id: int) -> None:
        """Cancel an import.  It ends some seconds later."""

    async def settings(self) -> dict[str, float]:
        """Return the cluster settings that differ from their defaults, by name."""

    async def change_setting(self, name: str, value: float | None) -> None:
        """Change a cluster setting; None restores its default."""

    async def spread_settings(self) -> None:
        """Wait until the nodes follow the cluster settings that the caller has stored itself."""
