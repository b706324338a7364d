"""A pool of connections for the threads of a program.

    with dsdb.Pool("dsdb://h1,h2/shop", size_max=20) as pool:
        with pool.connection() as connection:
            connection.execute("UPDATE …")

Invariants:
- At most `size_max` connections are open.  A thread that finds all of them in use waits for one.
- A connection comes back without an open transaction.
- After a fork(), the child process begins with an empty pool.
"""

import contextlib
import os
import threading
import time
from collections.abc import Callable, Iterator
from typing import NoReturn, TypeVar

from dsdb.driver.connection import Connection, connect_to
from dsdb.driver.target import target_of
from dsdb.errors import Error, InterfaceError, OperationalError

T = TypeVar("T")

SIZE_MAX = 10
WAIT_S = 30.0


class Pool:
    """Connections to one target."""

    def __init__(
        self,
        target: str | os.PathLike[str] | None = None,
        *,
        size_max: int = SIZE_MAX,
        wait_s: float = WAIT_S,
        autocommit: bool | None = None,
        password: str | None = None,
    ) -> None:
        """Open the first connection, so that a wrong target is noticed at once.

        target, autocommit, password: as for `dsdb.connect`.  wait_s: how long `connection` waits for a free connection.
        """
        if size_max < 1:
            raise InterfaceError(f"size_max is {size_max}, expected at least 1")
        self._target = target_of(target, autocommit=autocommit, password=password)
        self._size_max = size_max
        self._wait_s = wait_s
        self._is_closed = False
        first = connect_to(self._target)
        # Connections to a database in memory are clones of this one, which keeps it.
        self._memory = first if self._target.is_embedded and self._target.directory is None else None
        self._begin([] if self._memory is not None else [first])

    def _begin(self, free: list[Connection]) -> None:
        self._process = os.getpid()
        self._changed = threading.Condition()
        # Free connections.  The one used last is the next to be used.
        self._free = free
        self._open = len(free)

    @contextlib.contextmanager
    def connection(self) -> Iterator[Connection]:
        """Lend a connection for a block: it commits at the end, or rolls back on an exception.

        Raises OperationalError if no connection becomes free in time.
        """
        connection = self._take()
        try:
            yield connection
            if not connection.closed:
                connection.commit()
        finally:
            self._give_back(connection)

    def run(self, work: Callable[[Connection], T]) -> T:
        """Call `Connection.run` with a connection of the pool: in a transaction, and again after SQLSTATE 40001."""
        with self.connection() as connection:
            return connection.run(work)

    def close(self) -> None:
        """Close all free connections.  Those in use are closed when they come back."""
        with self._changed:
            self._is_closed = True
            free, self._free = self._free, []
            self._open -= len(free)
            self._changed.notify_all()
        for connection in (*free, *([] if self._memory is None else [self._memory])):
            connection.close()

    def __enter__(self) -> "Pool":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __reduce__(self) -> NoReturn:
        raise TypeError("a pool cannot be pickled: create one in each process")

    def _take(self) -> Connection:
        if self._process != os.getpid():
            self._begin([])
        deadline = time.monotonic() + self._wait_s
        with self._changed:
            while True:
                if self._is_closed:
                    raise InterfaceError("the pool is closed")
                if self._free:
                    return self._free.pop()
                if self._open < self._size_max:
                    self._open += 1
                    break
                if not self._changed.wait(deadline - time.monotonic()):
                    which = "the pool's connection was" if self._size_max == 1 else f"all {self._size_max} connections of the pool were"
                    raise OperationalError(
                        f"{which} in use for {self._wait_s:g} second{'' if self._wait_s == 1 else 's'}",
                        sqlstate="53300",
                        hint="Leave the blocks of pool.connection() sooner, or raise size_max.",
                    )
        try:
            return connect_to(self._target) if self._memory is None else self._memory.clone()
        except BaseException:
            with self._changed:
                self._open -= 1
                self._changed.notify()
            raise

    def _give_back(self, connection: Connection) -> None:
        try:
            if not connection.closed:
                connection.rollback()
        except Error:
            # The node rolls back when the session ends.
            connection.close()
        with self._changed:
            if connection.closed or self._is_closed:
                self._open -= 1
            else:
                self._free.append(connection)
            self._changed.notify()
        if self._is_closed:
            connection.close()
