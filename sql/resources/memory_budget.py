"""The memory that a node's sessions hold: a budget for the node, an account for each session, and holdings for what its statements keep.

    MemoryBudget   node       `bytes_max` for all sessions together
     Account      session    at most as much as is still free for the others: a lone session half of the budget, each of nine a tenth;
                             less with the settings session_memory and, for what its running statement adds, statement_memory
      Holding    statement   the rows of a spool, the tables given with a statement, a transaction's buffer, a request …

A holding that cannot grow puts its rows into a file, writes them out earlier, or fails its statement with 53200.  A `BufferSize`
tells a buffer of a statement or job when to pass its rows on.

Invariants:
- What a holding has taken returns to the budget when it is closed or garbage-collected, also if its statement fails or is cancelled.
- A spool leaves a part of its session's memory to the steps that read it.
- Small things cost nothing: a holding takes memory in steps, from FREE_BYTES on.

A session's task sets `ACCOUNT`.  All tasks and threads that it starts inherit it, so that no function has to pass it on.  A job keeps the
account when the session has ended.

Not here: the memory of DuckDB, which has a limit of its own (`duckdb.runtime`), and caches, which have fixed sizes.
"""

import sys
import weakref
from collections import deque
from collections.abc import Sequence
from contextvars import ContextVar
from itertools import chain
from pathlib import Path
from threading import Lock
from typing import TypeVar

from dsdb.sql.errors import OutOfMemoryError
from dsdb.sql.resources.worker_thread import is_statement_heavy

RowT = TypeVar("RowT", bound=tuple[object, ...])

FREE_BYTES = 128 << 10
"""A holding of up to this size costs nothing, and is not counted."""
STEP_BYTES = 512 << 10
"""Least growth of a larger one, if there is as much."""
UNCOUNTED_ROWS = 100
"""So few rows of Python values are counted only for their own size, and only if the statement has large values."""
ROW_TIMES = 3
"""A statement takes so many times the memory of the rows that it changes: also for the changed ones, and for those that it returns."""
ITEM_BYTES = 100
"""Memory of an item of an array parameter: as a Python value, as Arrow, and in DuckDB."""
TOKEN_BYTES = 1_500
"""Memory for each token of a statement: of its parsed tree, its bound tree and its plan."""
SAMPLED_ROWS = 50
"""Rows whose size is determined, of each part."""
BUFFER_BYTES_MIN = 1 << 20
"""A buffer may have so many bytes even if the budget is used up, so that its work goes on."""
RESERVED_PART = 4
"""The same for a merge: it may have this part of what it wants, because smaller steps would read its file many times."""
BUFFER_SPARE = 1 / 3
"""Buffers can do with less, so they leave this share to holdings that would fail."""


TEXTS_TOO_LONG, RESULTS_NEED = "the texts that a function gives are too long together", "the results of a function need"
"""Begin the errors for the values that a function makes in one call of DuckDB."""
MORE_MEMORY = "Start the node with more --query-memory, or select fewer rows."
"""Hint for queries that need too much."""


class MemoryBudget:
    """The memory of all sessions of a node."""

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        self.directory: Path | None = None
        """For files with what does not fit; None: the system's."""
        self.refused = 0
        """Times since the start that a holding could not grow."""
        self._lock = Lock()
        self._taken = 0
        # Holdings may be garbage-collected at any point, even while this thread has the lock.  So they only append here.
        self._returned: deque[tuple[Account, int]] = deque()

    @property
    def taken_bytes(self) -> int:
        """Bytes that are held now."""
        self.settle()
        return self._taken

    def settle(self) -> None:
        """Notice what was returned."""
        with self._lock:
            self._settle()

    def take(self, account: "Account", size: int, spare: float = 0) -> bool:
        """Take memory for an account, unless it exceeds a limit of the account, or leaves less for the others than the account then has.

        spare: the account must then be able to grow by this share.
        """
        with self._lock:
            self._settle()
            room = size + int(spare * (account.taken_bytes + size))
            if account.exceeded(room) is not None or account.taken_bytes + room > self.bytes_max - self._taken - room:
                return False
            self._taken += size
            account.taken_bytes += size
            return True

    def give_back(self, account: "Account", size: int) -> None:
        """Return memory."""
        self._returned.append((account, size))

    def _settle(self) -> None:
        while self._returned:
            account, size = self._returned.popleft()
            self._taken -= size
            account.taken_bytes -= size


class Account:
    """The memory of one session, or of all work that belongs to none."""

    __slots__ = ("_session_bytes_max", "_statement_bytes_max", "budget", "earlier_bytes", "taken_bytes")

    def __init__(self, budget: MemoryBudget) -> None:
        self.budget = budget
        self.taken_bytes = 0
        """Bytes taken, including those whose return the budget has not noticed yet."""
        self._session_bytes_max = self._statement_bytes_max = sys.maxsize
        self.earlier_bytes = 0
        """Bytes taken before the running statement."""

    def limit(self, session_bytes: int, statement_bytes: int) -> None:
        """Set the limits of the session, and of what one statement adds; 0 for none."""
        self._session_bytes_max, self._statement_bytes_max = session_bytes or sys.maxsize, statement_bytes or sys.maxsize

    def begin_statement(self) -> None:
        """Count what is taken from now on for the next statement."""
        if self.taken_bytes:
            self.budget.settle()
        self.earlier_bytes = self.taken_bytes

    def exceeded(self, size: int) -> str | None:
        """Return the setting that forbids to take so much more."""
        taken = self.taken_bytes + size
        if taken - self.earlier_bytes > self._statement_bytes_max:
            return "statement_memory"
        return "session_memory" if taken > self._session_bytes_max else None


ACCOUNT: ContextVar[Account] = ContextVar("dsdb memory", default=Account(MemoryBudget(sys.maxsize)))  # noqa: B039
"""The account of the present task.  Without a node there is no limit."""


class Holding:
    """Memory that one object holds.  It belongs to the account of the task that creates it, if none is given."""

    __slots__ = ("_account", "size")

    def __init__(self, account: Account | None = None) -> None:
        self._account = account or ACCOUNT.get()
        self.size = 0
        """Bytes taken."""

    def cover(self, size: int, spare: float = 0) -> bool:
        """Take more memory, in steps, until it is at least `size`.  Return False if there is not enough; nothing changes then.

        spare: as for `MemoryBudget.take`.
        """
        if size <= self.size or size <= FREE_BYTES:
            return True
        for more in (max(size - self.size, STEP_BYTES), size - self.size):
            if self._account.budget.take(self._account, more, spare):
                self.size += more
                return True
        self._account.budget.refused += 1
        return False

    def may_cover(self, size: int) -> bool:
        """Tell whether `cover` can succeed once other sessions have returned their memory."""
        return self._account.exceeded(size - self.size) is None and size <= self._account.budget.bytes_max // 2

    def cover_or_fail(self, size: int, what: str) -> None:
        """Do the same as `cover`.  Raises OutOfMemoryError, as `refusal` describes it."""
        if not self.cover(size):
            raise self.refusal(size, what)

    def refusal(self, size: int, what: str) -> OutOfMemoryError:
        """Return the error for memory that there is not.  what: begins its message, as in "the given tables need"."""
        needed = f"{what} {-(-size // 2**20)} MiB of memory, more than"
        setting = self._account.exceeded(size - self.size)
        if setting is not None:
            return OutOfMemoryError(f"{needed} {setting} allows", hint=f"SET {setting} to a higher value, or to 0 for no limit of its own.")
        return OutOfMemoryError(
            f"{needed} the node has left for this session",
            hint="Try again when fewer sessions are busy, or start the node with more --query-memory.",
        )

    def shrink(self, size: int) -> None:
        """Return the memory beyond a size."""
        if (freed := self.size - size) > 0:
            self.size = size
            self._account.budget.give_back(self._account, freed)

    def close(self) -> None:
        """Return all memory."""
        if self.size:
            size, self.size = self.size, 0
            self._account.budget.give_back(self._account, size)

    __del__ = close


class BufferSize:
    """Counts the bytes that a buffer gathers, and holds their memory.  times: its owner needs so many times these bytes, for copies."""

    def __init__(self, bytes_max: int, times: int = 1) -> None:
        self._bytes_max, self._times = bytes_max, times
        self.holding = Holding()
        self.size = 0

    def add(self, size: int) -> bool:
        """Count more bytes.  Return whether the buffer is full, by its own limit or by the budget."""
        self.size += size
        return not self.fits(self.size) or self.size >= self._bytes_max

    def clear(self) -> int:
        """Begin again, and return the size so far.  The memory stays, because the rows are still on their way."""
        size, self.size = self.size, 0
        return size

    def reserve(self, size: int) -> int:
        """Take the memory for so many bytes, or for as large a part as there is.  Return the bytes that it may have."""
        least = size // RESERVED_PART
        while not self.fits(size) and size > least:
            size //= 2
        return size

    def close(self) -> None:
        """Begin again, and return the memory."""
        self.size = 0
        self.holding.close()

    def fits(self, size: int) -> bool:
        """Take the memory for so many bytes in all.  Return whether the buffer may have them."""
        return self.holding.cover(self._times * size, BUFFER_SPARE) or size <= BUFFER_BYTES_MIN


def hold_items(count: int) -> Holding:
    """Take the memory for so many items of array parameters.  Raises OutOfMemoryError."""
    holding = Holding()
    holding.cover_or_fail(count * ITEM_BYTES, "the arrays among the parameters need")
    return holding


def tied[T](rows: T, owner: object) -> T:
    """Return `rows`, for instance a table, and let `owner`, which has their holding, exist as long as they do."""
    weakref.finalize(rows, id, owner).atexit = False
    return rows


def clear_frames(error: BaseException | None) -> None:
    """Free the local variables of failed work.  Its functions often refer to the error, which refers to their variables."""
    seen: set[int] = set()
    # `raise … from` can make an error its own cause.
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        error.__traceback__ = None
        error = error.__cause__ or error.__context__


class HeldRows(list[RowT]):
    """Rows of Python values that a statement gathers, with the memory for them and for what it makes of them.

    what: begins the message of the error, as in `Holding.refusal`.
    """

    __slots__ = ("_holding", "_size", "_what")

    def __init__(self, what: str, first: Sequence[RowT] = ()) -> None:
        """first: at most UNCOUNTED_ROWS rows."""
        self.extend(first)
        self._what = what
        self._size = 0
        self._holding: Holding | None = None

    @property
    def counted_bytes(self) -> int:
        """The memory that is counted for the rows."""
        return self._size

    def release(self) -> None:
        """Stop counting the rows, because a spool is about to take them over."""
        self._holding, self._size = None, 0

    def take(self, rows: Sequence[RowT]) -> None:
        """Add rows.  Raises OutOfMemoryError."""
        self.extend(rows)
        if len(self) > UNCOUNTED_ROWS or (len(self) > 1 and is_statement_heavy()):
            self._holding = self._holding or Holding()
            self._size += self._size_of(rows)
            self._holding.cover_or_fail(self._size, self._what)

    def _size_of(self, rows: Sequence[RowT]) -> int:
        return (ROW_TIMES if len(self) > UNCOUNTED_ROWS else 1) * size_of_rows(rows)


class QueuedRows(HeldRows[RowT]):
    """Rows that are later used one at a time, and never copied together.  So a value that several of them share counts once."""

    __slots__ = ()

    def _size_of(self, rows: Sequence[RowT]) -> int:
        sample = rows[:: len(rows) // SAMPLED_ROWS + 1]
        distinct = {id(value): value for row in sample for value in row}.values()
        items = chain.from_iterable([value for value in distinct if type(value) is tuple])
        return sum(map(sys.getsizeof, chain(sample, distinct, items))) * len(rows) // max(len(sample), 1)


def size_of_rows(rows: Sequence[tuple[object, ...]]) -> int:
    """Estimate the memory of rows."""
    sample = rows[:: len(rows) // SAMPLED_ROWS + 1]
    # A scan gives NULL for the columns that it does not need, which are most of a wide row.
    values = [value for value in chain(*sample) if value is not None]
    size = sum(map(sys.getsizeof, chain(sample, values))) + sys.getsizeof(None) * (sum(map(len, sample)) - len(values))
    if tuple in map(type, values):
        size += sum([len(value) * sys.getsizeof(value[len(value) // 2]) for value in values if type(value) is tuple and value])
    return size * len(rows) // max(len(sample), 1)
