"""Counts the rows and the time of the Python functions that DuckDB calls, for EXPLAIN ANALYZE.

DuckDB does not say which query makes a call.  Queries that run at the same time and have the same function share its counts evenly.
"""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from dsdb.sql.ports.stages import PythonCalls


class CallCounts:
    """The calls of some queries.  DuckDB's threads add to them."""

    def __init__(self) -> None:
        self._sums: dict[str, tuple[float, float]] = {}
        """Rows and seconds, by the name of the function in DuckDB."""
        self._adding = threading.Lock()

    @contextmanager
    def counting(self) -> Iterator[None]:
        """Count the calls of the queries that the task starts in the context."""
        token = CALL_COUNTS.set(self)
        try:
            yield
        finally:
            CALL_COUNTS.reset(token)

    def add(self, name: str, rows: float, seconds: float) -> None:
        """Count a call."""
        with self._adding:
            rows_before, seconds_before = self._sums.get(name, (0.0, 0.0))
            self._sums[name] = rows_before + rows, seconds_before + seconds

    def totals(self) -> tuple[PythonCalls, ...]:
        """Return the sums for each function."""
        with self._adding:
            return tuple([PythonCalls(name.removeprefix("py "), round(rows), seconds) for name, (rows, seconds) in self._sums.items()])


CALL_COUNTS: ContextVar[CallCounts | None] = ContextVar("counts of Python calls", default=None)
