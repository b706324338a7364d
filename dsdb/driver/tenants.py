"""Finds the node that holds a tenant's leases, and connects to it.

    tenant ─▶ dsdb_leaseholder() at any node ─▶ node ─▶ its advertised address, or the host of the URL at which it answers

Invariants:
- Any node serves any tenant.  So only a wrongly named tenant is an error; after other failures the caller uses another node.
- An advertised address may lead elsewhere from the client's machine.  A connection is used only if it has reached the same cluster.
"""

import time
from typing import Any, NamedTuple, TypeAlias

from msgspec.structs import replace

from dsdb.driver.connection import Connection
from dsdb.driver.hosts import CLUSTER_ID
from dsdb.driver.io import Io
from dsdb.driver.target import Target
from dsdb.driver.wire import Wire
from dsdb.errors import DatabaseError, Error, InterfaceError, OperationalError

Tenant: TypeAlias = str | tuple[Any, ...]
"""The name of a table, or a tuple of that and values of the first columns of its primary key."""

CONNECT_S = 2.0
"""Time limit for connecting to a certain node.  It is short, because any other will do."""
AVOID_S, AVOID_MAX_S = 5.0, 300.0
"""A node that was not reached is not tried for so long, and twice as long after each further failure."""

_UNDEFINED_FUNCTION = "42883"


class Leaseholder(NamedTuple):
    """A node, with its advertised address."""

    cluster_id: int
    node_id: int
    host: str
    port: int


def find_leaseholder(connection: Connection, tenant: Tenant) -> Leaseholder | None:
    """Ask for a tenant's node, outside a transaction.  Return None if the connection's node is too old to tell.  Raises Error."""
    arguments = (tenant,) if isinstance(tenant, str) else tenant
    if not (isinstance(arguments, tuple) and arguments and isinstance(arguments[0], str)):
        raise InterfaceError(f"tenant is {tenant!r}, expected a table's name, or a tuple such as ('orders', 42)")
    if len(arguments) == 2 and isinstance(arguments[1], tuple):
        raise InterfaceError(f"tenant is {tenant!r}, expected the key's values after the table's name: {(arguments[0], *arguments[1])!r}")
    query = f"SELECT {CLUSTER_ID}, node_id, host, port FROM dsdb_leaseholder({', '.join('?' * len(arguments))})"
    try:
        return Leaseholder(*_row(connection, query, arguments))
    except DatabaseError as error:
        if error.sqlstate != _UNDEFINED_FUNCTION:
            raise
        return None


def _row(connection: Connection, query: str, parameters: tuple[Any, ...] = ()) -> tuple[Any, ...]:
    before, connection.autocommit = connection.autocommit, True
    try:
        return tuple(connection.cursor(row_factory=lambda _: tuple).execute(query, parameters).fetchall()[0])
    finally:
        connection.autocommit = before


class NodeDialer:
    """Connects to certain nodes of a target.  Threads may share it: a race costs only another attempt."""

    def __init__(self, target: Target, io: Io) -> None:
        self._target, self._io = target, io
        self._hurried = replace(target, connect_timeout=min(target.connect_timeout, CONNECT_S), requires_quorum=True)
        self._addresses: dict[int, tuple[str, int]] = {}
        """Node → where it was last reached."""
        self._avoided: dict[int, tuple[float, float]] = {}
        """Node that was not reached → the end of its back-off, and its length in seconds."""

    def avoids(self, node_id: int) -> bool:
        """Say whether connecting to a node has failed lately."""
        return time.monotonic() < self._avoided.get(node_id, (0.0, 0.0))[0]

    def connect(self, node: Leaseholder) -> Connection | None:
        """Connect to a node, or return None.  If the connection breaks later, it goes to the hosts of the URL, as any other does."""
        advertised = node.host, node.port
        for address in dict.fromkeys((self._addresses.get(node.node_id, advertised), advertised, *self._target.hosts)):
            if (connection := self._try_address(address, node)) is not None:
                self._addresses[node.node_id] = address
                self._avoided.pop(node.node_id, None)
                return connection
        if not self.avoids(node.node_id):
            pause_s = min(2 * self._avoided.get(node.node_id, (0.0, AVOID_S / 2))[1], AVOID_MAX_S)
            self._avoided[node.node_id] = time.monotonic() + pause_s, pause_s
        return None

    def _try_address(self, address: tuple[str, int], node: Leaseholder) -> Connection | None:
        connection, is_right = None, False
        try:
            connection = Connection(self._target, None, self._io, Wire.open(*address, self._hurried, self._io))
            is_right = connection.node_id == node.node_id and _row(connection, f"SELECT {CLUSTER_ID}") == (node.cluster_id,)
        except Error:
            pass  # also a certificate or a password that does not fit this address
        finally:
            if connection is not None and not is_right:
                connection.close()
        return connection if is_right else None


def at_leaseholder(connection: Connection, tenant: Tenant, target: Target, io: Io) -> Connection:
    """Return a new connection, or close it and return one at the tenant's node.  Raises Error, after closing it."""
    try:
        node = find_leaseholder(connection, tenant)
        if node is None or node.node_id == connection.node_id or (nearer := NodeDialer(target, io).connect(node)) is None:
            return connection
    except OperationalError:
        return connection
    except BaseException:
        connection.close()
        raise
    connection.close()
    return nearer
