"""The statements of a node's sessions: those that run, for the sweep, and the records of those that have ended."""

from collections import deque
from typing import Generic, TypeVar

import trio

from dsdb.session.slow_statements import SlowStatements
from dsdb.session.statement_outcomes import StatementOutcomes
from dsdb.session.statement_statistics import StatementStatistics

LATENCIES_MAX = 1_024
"""Latencies that are kept for their reader."""

S = TypeVar("S")


class RunningStatements(Generic[S]):
    """One for each node.  Sessions, of type S, write it, and the server reads it."""

    def __init__(self) -> None:
        self.sessions: dict[S, None] = {}
        """Those that run a statement, or have done so since the last sweep."""
        self.limited: dict[S, None] = {}
        """Those that a timeout may end between two statements."""
        self.begun = self.ended = 0
        """Statements since the start.  Each run of an executemany counts as begun."""
        self.sweep_asleep: trio.Event | None = None
        """Wakes the sweep; None while that is awake."""
        self.latencies: deque[float] = deque(maxlen=LATENCIES_MAX)
        """Seconds of the latest statements, and lags of the event loop between them.  Their reader clears them."""
        self.slow_statements = SlowStatements()
        self.statistics = StatementStatistics()
        self.outcomes = StatementOutcomes()

    def wake_sweep(self) -> None:
        """Wake the sweep, if it sleeps."""
        if self.sweep_asleep is not None:
            self.sweep_asleep.set()
            self.sweep_asleep = None
