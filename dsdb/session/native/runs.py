"""The runs of an Execute that has many lists of parameters, and how many of them may run together.

In autocommit, runs that cannot share a commit fail as a whole and without an effect, for instance at a row that another transaction has
locked.  The next attempts are smaller, so that few runs commit alone:

    all the rest ─ fails ─▶ FEW_RUNS at a time ─ fails ─▶ these commit alone ─▶ FEW_RUNS at a time

Invariants:
- A wrong value fails its own run, after the earlier ones have run.

Sans-I/O.
"""

from collections.abc import Sequence
from contextlib import suppress

from dsdb.protocol.datums import column_datums, parameter_datums, parameter_types
from dsdb.protocol.errors import ProtocolError
from dsdb.protocol.messages import Execute
from dsdb.sql.errors import SqlError
from dsdb.sql.session.state.result import Parameter
from dsdb.storage.datum import Datum

RUNS_MAX = 2_048
"""Runs of one Execute, and so of one commit in autocommit.  Its steps hold the event loop for about 3 µs a row."""
FEW_RUNS = 256
"""A batch of this size takes 10 to 30 ms.  It is also the largest under a statement timeout, which is meant for one run."""


class Runs:
    """The runs of one Execute.  Raises ProtocolError."""

    def __init__(self, message: Execute) -> None:
        self._message = message
        self._types = parameter_types(message.types)
        if not 1 <= message.runs <= RUNS_MAX or message.tables:
            raise ProtocolError(f"{message.runs} runs of a statement: 1 to {RUNS_MAX} are possible, and only one with tables")
        if len(message.values) != message.runs * len(self._types):
            raise ProtocolError(f"{len(message.values)} values for {message.runs} runs with {len(self._types)} parameters")
        # The values of each run, up to the first that has a wrong one.
        self._checked = self._check()
        # Runs that have succeeded.
        self._done = 0
        # How many runs may run together.
        self._together_max = RUNS_MAX
        # The runs before this one commit alone.
        self._alone_until = 0

    def _check(self) -> list[tuple[Datum, ...]]:
        values, width = self._message.values, len(self._types)
        if width:
            with suppress(ProtocolError, SqlError):
                return list(zip(*[column_datums(sql_type, values[at::width]) for at, sql_type in enumerate(self._types)]))
        checked = []
        with suppress(ProtocolError, SqlError):
            for number in range(self._message.runs):
                checked.append(self._datums(number))
        return checked

    def _datums(self, number: int) -> tuple[Datum, ...]:
        width = len(self._types)
        return tuple(parameter_datums(self._types, self._message.values[number * width : (number + 1) * width]))

    @property
    def has_more(self) -> bool:
        """Whether some runs have not run yet."""
        return self._done < self._message.runs

    @property
    def may_commit_together(self) -> bool:
        """Whether the next run may share its commit with those that follow."""
        return self._done >= self._alone_until

    def first(self) -> list[Parameter]:
        """Return the parameters of the next run.  Raises ProtocolError, SqlError."""
        return list(map(Parameter, self._types, self._datums(self._done)))

    def following(self, *, has_time_limit: bool) -> Sequence[tuple[Datum, ...]]:
        """Return the values of the runs that may run together with the next one."""
        return self._checked[self._done + 1 : self._done + (FEW_RUNS if has_time_limit else self._together_max)]

    def advance(self, runs: int, *, may_commit_together: bool) -> None:
        """Record that the next runs have succeeded.  may_commit_together: False if that failed, or they were not allowed to."""
        if self.may_commit_together and not may_commit_together:
            if min(self._together_max, self._message.runs - self._done) <= FEW_RUNS:
                self._alone_until = self._done + FEW_RUNS
            self._together_max = FEW_RUNS
        self._done += runs
