"""What the writes of one statement share, and the snapshot that keeps the statement from reading them.

operators, engine ─▶ `Execution.txn`, under a `Snapshot` a reader of the transaction: the rows as they were before the statement
writers           ─▶ `StatementWrites.txn`, the transaction itself: unique keys are checked against the newest rows
"""

from collections.abc import Awaitable, Sequence

from dsdb.sql.execute.context.services import Execution
from dsdb.sql.execute.operators.expressions import Compile
from dsdb.sql.execute.operators.run import Consumer, Producer, Run
from dsdb.sql.plan.operators import Snapshot
from dsdb.sql.ports.transactions import LockStrength
from dsdb.sql.table.references import ChangedKeys


class StatementWrites:
    """The writes of one run of a statement.  Implements `WritingStatement`."""

    __slots__ = ("_execution", "is_in_block", "row_count", "touched", "txn")

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self.txn, self.is_in_block = execution.txn, execution.is_in_block
        self.row_count = 0
        """Rows that the statement itself has changed, without those of its WITH."""
        self.touched: set[bytes] = set()
        """Old and new primary keys of the changed rows, as far as a write may meet them again."""

    @property
    def changed_keys(self) -> ChangedKeys:
        """See `Execution.changed_keys`."""
        return self._execution.changed_keys

    @property
    def is_weak(self) -> bool:
        """See `Execution.is_weak`."""
        return self._execution.is_weak

    async def get_unique(self, keys: Sequence[bytes], strength: LockStrength = LockStrength.NO_KEY_UPDATE) -> list[bytes | None]:
        """Do what `Execution.get_unique` does, but always see the statement's own writes."""
        execution = self._execution
        reader, execution.txn = execution.txn, self.txn
        try:
            return await execution.get_unique(keys, strength)
        finally:
            execution.txn = reader

    def flush(self) -> Awaitable[None]:
        """See `Execution.flush`."""
        return self._execution.flush()

    async def get_for_update(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """Do what `Execution.get_for_update` does, but always return the newest rows."""
        stored = await self._execution.get_for_update(keys)
        return stored if self.txn is self._execution.txn else await self.txn.get(keys)


def writes_of(run: Run) -> StatementWrites:
    """Return the writes of a run's statement."""
    writes: StatementWrites | None = run.shared.get(StatementWrites)
    if writes is None:
        writes = run.shared[StatementWrites] = StatementWrites(run.execution)
    return writes


def compile_snapshot(snapshot: Snapshot, compile_: Compile) -> Producer:
    """Compile the reads of a statement that could meet its own writes."""
    source = compile_(snapshot.source)

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        execution, txn, inner = run.execution, writes_of(run).txn, run.fork()
        with txn.reader() as reader:
            inner.reader = execution.txn = reader
            try:
                return await source(inner, consume, wanted)
            finally:
                execution.txn = txn

    return produce
