"""Chooses the connection that a pool lends, for threads (`pool`) and for tasks (`aio.pool`).

    tenant ─▶ its node, asked again after ROUTE_S ─▶ a free connection there ─▶ else a new one, if there is room
                                                  ─▶ else a new one in place of the longest unused, now and then ─▶ else any

Invariants:
- At most `size_max` connections are open, at all nodes together.  The pool admits at most as many borrowers, so none waits here.
- A connection comes back without an open transaction.
- Borrowers back off after a node has refused a transaction for overload, and new connections after one could not be opened.
- The lock is never held during I/O.
"""

import math
import time
from collections import OrderedDict
from collections.abc import Callable

from dsdb.driver.connection import Connection
from dsdb.driver.io import Backoff, Io
from dsdb.driver.target import Target
from dsdb.driver.tenants import Leaseholder, NodeDialer, Tenant, find_leaseholder
from dsdb.errors import Error, InterfaceError, OperationalError, SessionStateLost
from dsdb.interrupt_safe_lock import InterruptSafeLock

SIZE_MAX = 10
WAIT_S = 30.0
ROUTE_S = 5.0
"""Time after which a tenant's node is asked for again."""
ROUTES_MAX = 10_000
"""Tenants whose nodes are remembered."""
REPLACE_PAUSE_S = 0.25
"""Least time between two replacements in a full pool.  Connecting costs more than a transaction at another node."""


class Lender:
    """The connections of one pool.  connect: opens one at any node."""

    def __init__(self, connect: Callable[[], Connection], target: Target, io: Io, size_max: int) -> None:
        self._connect, self._dialer, self._io, self._size_max = connect, NodeDialer(target, io), io, size_max
        self._overloads, self._connects = Backoff(), Backoff()
        self._lock = InterruptSafeLock()
        self.is_closed = False
        self._free: list[Connection] = []
        """The one used last comes last."""
        self._lent = 0
        """Connections that are lent, or being opened."""
        self._routes: OrderedDict[str, tuple[Leaseholder | None, float]] = OrderedDict()
        """The repr of a tenant → its node, and until when that counts.  The oldest comes first."""
        self._replace_at = -math.inf

    def take(self, tenant: Tenant | None) -> Connection:
        """Lend a connection, if possible at the tenant's node.  Raises Error."""
        self._overloads.wait(self._io)
        if tenant is None:
            return self._take_at(None)
        node, until = self._routes.get(repr(tenant), (None, -math.inf))
        return self._take_at(node if time.monotonic() < until else self._learn(tenant))

    def _learn(self, tenant: Tenant) -> Leaseholder | None:
        connection, node = self._take_at(None), None
        try:
            with connection.losses.muted(forgets=False):
                node = find_leaseholder(connection, tenant)
        except SessionStateLost:
            raise
        except OperationalError:
            if not connection.was_refused:
                connection.close()  # its node may be cut off
        finally:
            self.give_back(connection)
        with self._lock:
            self._routes[key := repr(tenant)] = node, time.monotonic() + ROUTE_S
            self._routes.move_to_end(key)
            if len(self._routes) > ROUTES_MAX:
                self._routes.popitem(last=False)
        return node

    def _take_at(self, node: Leaseholder | None) -> Connection:
        with self._lock:
            if self.is_closed:
                raise InterfaceError("the pool is closed")
            self._lent += 1
            free, replaced = self._free, None
            for at in reversed(range(len(free))):
                if node is None or free[at].node_id == node.node_id:
                    return free.pop(at)
            node = None if node is None or self._dialer.avoids(node.node_id) else node
            is_full = self._lent + len(free) > self._size_max
            if free and (node is None or (is_full and time.monotonic() < self._replace_at)):
                return free.pop()
            if is_full:
                replaced, self._replace_at = free.pop(0), time.monotonic() + REPLACE_PAUSE_S
        try:
            if replaced is not None:
                replaced.close()
            return (None if node is None else self._dialer.connect(node)) or self._any_connection()
        except BaseException:
            with self._lock:
                self._lent -= 1
            raise

    def _any_connection(self) -> Connection:
        with self._lock:
            if self._free:
                return self._free.pop()
        return self._connects.attempt(self._io, self._connect)

    def give_back(self, connection: Connection) -> None:
        """Roll back a lent connection, and keep it for the next borrower."""
        if connection.was_refused:
            self._overloads.fail()
        else:
            self._overloads.succeed()
        is_kept = connection.was_refused = False
        try:
            connection.rollback()
            is_kept = True
        except Error:
            pass  # it is closed or broken; the node rolls back when the session ends
        finally:
            with self._lock:
                self._lent -= 1
                if is_kept := is_kept and not self.is_closed:
                    self._free.append(connection)
            if not is_kept:
                connection.close()

    def close(self) -> None:
        """Close all free connections.  Lent ones are closed when they come back."""
        with self._lock:
            self.is_closed = True
            free, self._free = self._free, []
        for connection in free:
            connection.close()


def check_size(size_max: int) -> None:
    """Raise InterfaceError unless a pool can have this size."""
    if size_max < 1:
        raise InterfaceError(f"size_max is {size_max}, expected at least 1")


def exhausted(size_max: int, wait_s: float) -> OperationalError:
    """Return the error for a borrower that has waited in vain."""
    which = "the pool's connection was" if size_max == 1 else f"all {size_max} connections of the pool were"
    return OperationalError(
        f"{which} in use for {wait_s:g} second{'' if wait_s == 1 else 's'}",
        sqlstate="53300",
        hint="Leave the blocks of pool.connection() sooner, or raise size_max.",
    )
