"""One run of a plan, and the protocol between its operators.

    await produce(run, consume, wanted)      an operator calls `await consume(rows)` for each of its batches
                                             `consume` returns how many more rows it wants; at 0 or less the operator stops

So a LIMIT stops the scan below it, and no operator has anything to clean up.  A batch may have more rows than are wanted, unless making
them has effects.  A producer returns the last answer of its consumer.

Invariants:
- Operators read only through `Run.reader`, so that the runs of an inner plan can share their requests (`batching`).
- No operator changes a batch that it is given.
"""

import sys
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from typing import Any, TypeAlias

import msgspec

from dsdb.sql.ports.transactions import Reader
from dsdb.sql.resources.memory_budget import UNCOUNTED_ROWS, HeldRows
from dsdb.sql.resources.worker_thread import is_statement_heavy
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.attempt import PAUSE_COST, Pace
from dsdb.sql.table.table_rows import Row
from dsdb.storage.datum import Datum

ALL = sys.maxsize
"""The number of rows that a consumer without a limit wants."""
BATCH_ROWS_MAX = 256
SHORT_BUDGET = 1_000
"""So small a budget gets no discount, because it is meant to find out soon whether the rows are few."""
READ_ROWS = "the rows that the statement reads need"


class OverBudgetError(Exception):
    """The row executor has done more work for a query than DuckDB would need."""


class Meter(msgspec.Struct, eq=False):
    """The budget of a run, in the unit of `Estimate.cost`.  What the run spends also counts in the `Pace` of its statement."""

    left: int
    is_heavy: bool
    """Whether values are so large that expressions must be evaluated in a thread."""
    pace: Pace
    long_bytes: int = 0
    """Size of the large values that the run has computed."""

    def expect(self, cost: int) -> None:
        """Raise OverBudgetError in advance if some work would exceed the budget."""
        if cost > self.left:
            raise OverBudgetError

    def discount(self, cost: int) -> None:
        """Let only half the cost of a request for many keys count against the budget.

        These take about 1 µs for a unit of cost, whereas scanned rows take 2 to 3 µs.
        """
        self.left += cost // 2 if self.left > SHORT_BUDGET else 0

    def spend(self, cost: int) -> bool:
        """Count work.  Return whether the run must `pause`.  Raises OverBudgetError."""
        self.left -= cost
        if self.left < 0:
            raise OverBudgetError
        pace = self.pace
        pace.work += cost
        return pace.work >= PAUSE_COST


class Run(msgspec.Struct, eq=False):
    """The context of operators: a statement's, or that of one run of an inner plan."""

    execution: Execution
    values: Sequence[Datum]
    """The parameters (`dsdb.sql.plan.tree.scope`)."""
    reader: Reader
    meter: Meter
    shared: dict[object, Any] = {}
    """Cache of the results of sub-queries that hold for the whole statement."""
    ctes: "Mapping[str, RowsFrom]" = {}
    """Gives the rows of each query of WITH."""
    local: dict[object, Any] = {}
    """Cache of the results of sub-queries that hold for these parameters."""

    def fork(self) -> "Run":
        """Return a copy with an empty local cache, for the caller to change."""
        return Run(self.execution, self.values, self.reader, self.meter, self.shared, self.ctes)

    def with_budget(self, budget: int) -> "Run":
        """Return the run of a trial, which raises OverBudgetError after this much work."""
        return Run(self.execution, self.values, self.reader, Meter(budget, self.meter.is_heavy, self.meter.pace), self.shared, self.ctes)

    def with_arguments(self, arguments: Row, after: int) -> "Run":
        """Return the run of an inner plan.  after: the number of parameters before its arguments."""
        values = self.values
        return Run(self.execution, (*values[:after], *arguments, *values[after:]), self.reader, self.meter, self.shared, self.ctes)

    def present(self) -> Execution:
        """Return the execution that reads the present, for the policies of a statement about the past."""
        if Execution not in self.shared:
            self.shared[Execution] = self.execution.within(self.execution.services.begin())
        found: Execution = self.shared[Execution]
        return found

    def pause(self) -> Awaitable[None]:
        """Let other tasks run."""
        return self.meter.pace.pause()


def begin_run(execution: Execution) -> Run:
    """Return the run of a statement's outermost plan."""
    return Run(execution, execution.parameters, execution.reader or execution.txn, Meter(ALL, is_statement_heavy(), execution.attempt))


Consumer: TypeAlias = Callable[[Sequence[Row]], Awaitable[int]]
Producer: TypeAlias = Callable[[Run, Consumer, int], Awaitable[int]]
RowsFrom: TypeAlias = Callable[[Run, int, int], Awaitable[Sequence[Row]]]
"""Returns the next rows of a query of WITH, given how many rows its reader has had and how many more it wants; none at its end."""


class Collected(msgspec.Struct, eq=False):
    """The rows that a consumer has got.  Many are counted in the statement's memory."""

    wanted: int
    what: str = READ_ROWS
    """Begins the message of the error."""
    rows: list[Row] = []

    async def take(self, rows: Sequence[Row]) -> int:
        """Add a batch; a `Consumer`.  Raises OutOfMemoryError."""
        if len(self.rows) + len(rows) <= UNCOUNTED_ROWS and not is_statement_heavy():
            self.rows += rows
        else:
            self.rows = with_counted(self.rows, rows, self.what)
        return self.wanted - len(self.rows)


def with_counted(found: list[Row], rows: Sequence[Row], what: str = READ_ROWS) -> list[Row]:
    """Add rows to a list, which from now on counts in the statement's memory.  Raises OutOfMemoryError."""
    held = found if isinstance(found, HeldRows) else HeldRows[Row](what, found)
    held.take(rows)
    return held


async def collect(produce: Producer, run: Run, wanted: int = ALL) -> list[Row]:
    """Return the rows of an operator: all, or at least as many as are wanted.  Raises OutOfMemoryError."""
    found = Collected(wanted)
    await produce(run, found.take, wanted)
    return found.rows


def parts_of(rows: Sequence[Row], wanted: int) -> Iterator[Sequence[Row]]:
    """Yield rows in batches that grow from as many as are wanted."""
    at, size = 0, max(min(wanted, BATCH_ROWS_MAX), 1)
    while at < len(rows):
        yield rows[at : at + size]
        at, size = at + size, min(4 * size, BATCH_ROWS_MAX)


async def give(rows: Sequence[Row], run: Run, consume: Consumer, wanted: int) -> int:
    """Pass rows to a consumer in batches, and return its last answer."""
    if len(rows) <= min(wanted, BATCH_ROWS_MAX):
        return await consume(rows) if rows else wanted
    for part in parts_of(rows, wanted):
        if wanted <= 0:
            break
        if run.meter.spend(len(part) // 4):
            await run.pause()
        wanted = await consume(part)
    return wanted
