"""A pool of connections for the threads of a program.

    with dsdb.Pool("dsdb://h1,h2/shop", size_max=20) as pool:
        with pool.connection() as connection:
            connection.execute("UPDATE …")

Invariants:
- At most `size_max` connections are open.  A thread that finds all of them in use waits for one.
- After a fork(), the child process begins with an empty pool.

Not here: which connection a thread gets (`lending`).
"""

import contextlib
import os
import threading
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, NoReturn

from dsdb.driver.connection import Connection, connect_to
from dsdb.driver.io import BLOCKING
from dsdb.driver.lending import SIZE_MAX, WAIT_S, Lender, check_size, exhausted
from dsdb.driver.target import parse_target
from dsdb.driver.tenants import Tenant


class Pool:
    """A pool that lends connections to threads.  It does not reset their sessions between borrowers."""

    def __init__(
        self,
        target: str | os.PathLike[str] | None = None,
        *,
        size_max: int = SIZE_MAX,
        wait_s: float = WAIT_S,
        autocommit: bool | None = None,
        password: str | None = None,
        **options: Any,
    ) -> None:
        """Open the first connection, so that a wrong target is noticed at once.

        target, autocommit, password, options: as for `dsdb.connect`.  wait_s: how long `connection` waits for a free connection.
        size_max: the greatest number of open connections.
        """
        check_size(size_max)
        self._target = parse_target(target, autocommit=autocommit, password=password, **options)
        self._size_max = size_max
        self._wait_s = wait_s
        # Connections to a database in memory are clones of this one, which keeps it.
        self._memory = connect_to(self._target) if self._target.is_embedded and self._target.directory is None else None
        self._begin()
        if self._memory is None:
            self._lender.give_back(self._lender.take(None))

    def _begin(self) -> None:
        connect: Callable[[], Connection] = partial(connect_to, self._target) if self._memory is None else self._memory.clone
        self._lender = Lender(connect, self._target, BLOCKING, self._size_max)
        self._slots = threading.Semaphore(self._size_max)
        self._process = os.getpid()

    @contextlib.contextmanager
    def connection(self, *, tenant: Tenant | None = None) -> Iterator[Connection]:
        """Lend a connection for a block: it commits at the end, or rolls back on an exception.

        tenant: as for `dsdb.connect`.  Raises OperationalError if no connection becomes free in time.
        """
        if self._process != os.getpid() and not self._lender.is_closed:
            self._begin()
        lender, slots = self._lender, self._slots
        if not slots.acquire(timeout=self._wait_s):
            raise exhausted(self._size_max, self._wait_s)
        try:
            connection = lender.take(tenant)
            try:
                yield connection
                if not connection.closed:
                    connection.commit()
            finally:
                lender.give_back(connection)
        finally:
            slots.release()

    def run[T](self, work: Callable[[Connection], T], *, tenant: Tenant | None = None) -> T:
        """Call `Connection.run` with a connection of the pool: in a transaction, and again after SQLSTATE 40001 or 53000.

        `work` may get a new session, so it cannot miss the state of a lost one.
        """
        with self.connection(tenant=tenant) as connection, connection.losses.muted(forgets=True):
            return connection.run(work)

    def close(self) -> None:
        """Close all free connections.  Those in use are closed when they come back."""
        self._lender.close()
        self._slots.release()  # each waiting thread fails, and wakes the next
        if self._memory is not None:
            self._memory.close()

    def __enter__(self) -> "Pool":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __reduce__(self) -> NoReturn:
        raise TypeError("a pool cannot be pickled: create one in each process")
