"""The settings of a node, as the command line gives them, and their defaults."""

from pathlib import Path

import msgspec

from dsdb.coordinator.coordinator import DEAD_AFTER_S
from dsdb.env import Address
from dsdb.store.store_config import ROWS_CACHE_BYTES
from dsdb.txn.limits import TxnLimits

DEFAULT_PORT = 7432
"""The port for other nodes and for clients."""
DEFAULT_HTTP_PORT = 7480
"""The port for metrics and health."""

DRAIN_S = 5.0
"""How long running statements may continue after SIGTERM."""
CACHE_BYTES = 512 << 20
"""Default size of the cache of decoded columns."""
QUERY_BYTES = 1 << 30
"""Memory for DuckDB, and for the rows that one query collects, on a large machine.  Both spill to files beyond it."""
QUERY_BYTES_MIN = 64 << 20
"""The least that one process works with."""
PROCESS_BYTES = 512 << 20
"""About what a process needs beside its budgets: for its code, its plans and RocksDB."""
JOIN_TIMEOUT_S = 30.0
"""How long a node tries the addresses of --join before it gives up."""


def default_cache_bytes(memory_bytes: int) -> int:
    """Return the size of the column cache for the memory of a machine or container.  Several nodes may share a machine."""
    return memory_bytes // 16


def default_query_bytes(memory_bytes: int, processes: int = 1) -> int:
    """Return the query memory for the memory of a machine or container.  DuckDB, the sessions and Raft use it 3.5 times."""
    affordable = (memory_bytes - processes * PROCESS_BYTES) // 5
    return max(min(affordable, QUERY_BYTES), processes * QUERY_BYTES_MIN)


class PythonConfig(msgspec.Struct, frozen=True, kw_only=True):
    """Limits of the processes that run functions in Python."""

    workers: int = 8
    """Processes for each of the two languages."""
    timeout_s: float = 60.0
    """Time of a call without its statements, and of the wait for a process."""
    memory_bytes: int = 1 << 30
    """Memory of a process."""


class NodeConfig(msgspec.Struct, frozen=True, kw_only=True):
    """The options of `dsdb start`."""

    listen: Address = Address("127.0.0.1", DEFAULT_PORT)
    advertise: Address | None = None
    """The address by which other nodes reach this one; None: `listen`."""
    http: Address | None = None
    """The address for health and metrics; None serves neither."""
    http_origins: tuple[str, ...] = ()
    """The addresses at which browsers reach the console through a proxy, such as `https://db.example.com`."""
    certs_dir: Path | None = None
    """The directory of the node's certificate; None disables TLS."""
    store: Path | None = None
    """The directory of the store; None keeps everything in memory."""
    join: tuple[Address, ...] = ()
    """Nodes of the cluster to join.  Without any, a new store founds a cluster."""
    waits_for_init: bool = False
    """A new store waits without a time limit: until it can join, or until `dsdb init` has it found the cluster."""
    postgres_version: str | None = None
    """The version of PostgreSQL of a cluster that this node founds.  The node warns if its cluster has another."""
    listed_as: Address | None = None
    """The address by which the lists of --join name this node, such as a machine's shared port; None: the advertised one."""
    processes: int = 1
    """Number of nodes that run as one machine with this one."""
    cores: int = 2
    """Cores that this node may keep busy.  The default is fixed, so that a simulation does not depend on its machine."""
    locality: tuple[tuple[str, str], ...] = ()
    """Where the node is, as (key, value) pairs from the widest tier to the narrowest."""
    dead_after_s: float = DEAD_AFTER_S
    """While this node is the coordinator, it replaces the replicas of a store that has not answered for this long."""
    join_timeout_s: float = JOIN_TIMEOUT_S
    cache_bytes: int = CACHE_BYTES
    """Size of the cache of decoded columns."""
    rows_cache_bytes: int = ROWS_CACHE_BYTES
    """Extra memory of that cache, for point reads."""
    query_bytes: int = QUERY_BYTES
    """Memory of DuckDB, and of the rows that one query collects."""
    transactions: TxnLimits = TxnLimits()
    python: PythonConfig | None = None
    """None: the node runs no functions in Python."""
    otlp_endpoint: str | None = None
    """The URL to which it sends its statements as spans; None sends none."""
    owner_token: str = ""
    """Of an embedded node: the secret by which its process's connections prove themselves.  The node runs only their Python."""


class StartError(Exception):
    """The node cannot start.  The message is a sentence for the user."""
