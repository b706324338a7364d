"""The journal of a transaction: the steps that a replay repeats, each statement with the result that the client has received.

    UPDATE …, 1 row ▸ SAVEPOINT ▸ INSERT …, 23505 ▸ ROLLBACK TO the first savepoint ▸ SELECT …, rows

Results are kept as they are, and compared only in a replay.  So a transaction without a conflict pays for no digest.

Invariants:
- A journal has all steps that the transaction's reads and writes depend on, or it is closed.  A closed one stays closed and is empty.
- It takes at most JOURNAL_BYTES_MAX, and at most as much as the node has left for journals.

Not here: which statements are recorded, and running them again (`replay`).
"""

from collections.abc import Iterable, Mapping, Sequence
from itertools import chain, islice
from operator import length_hint
from typing import Any, TypeAlias

import msgspec
import pyarrow as pa

from dsdb.sql.errors import SqlError
from dsdb.sql.functions.call_record import RESULTS_MAX, CallRecord
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.session.transactions import Verb
from dsdb.sql.resources.memory_budget import FREE_BYTES, Account, Holding, MemoryBudget
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.settings.values import Settings
from dsdb.sql.session.state.result import Notice, Parameter, value_of_parameter
from dsdb.sql.table.table_rows import Row

JOURNAL_BYTES_MAX = 8 << 20
"""Memory of one journal.  A transaction with more would also take long to replay."""
JOURNALS_BYTES_MAX = 128 << 20
"""Memory of all journals of a node that have more than FREE_BYTES."""
STEP_BYTES = 600
VALUE_BYTES = 64
CHAR_BYTES = 16
"""Estimated memory of a step, of a value, and of a character of a statement, whose tree is mostly that of the cache."""

_VALUES_MAX = JOURNAL_BYTES_MAX // VALUE_BYTES
_NESTED = frozenset({tuple, list})

SessionMark: TypeAlias = tuple[Settings, Mapping[int, int], int | None]
"""What a statement that runs again must find as before: the settings, the values of `currval`, and the sequence of `lastval`."""
Failure: TypeAlias = tuple[str, str, str | None]
"""SQLSTATE, message and detail of an error."""


def failure_of(error: SqlError) -> Failure:
    """Return what a replay compares of an error."""
    return error.sqlstate, error.message, error.detail


class Outcome(msgspec.Struct, eq=False):
    """The result that the client has received, or may still receive, for a statement."""

    columns: tuple[ResultColumn, ...] = ()
    row_count: int | None = None
    """The number in its command tag, if that was known before the rows were read."""
    notices: Sequence[Notice] = ()
    rows: Sequence[Row] = ()
    batches: Sequence[pa.RecordBatch] = ()
    """The rows of a streamed result or a cursor, as far as they were read from the query."""
    is_whole: bool = True
    """Whether the end of the rows was read."""
    failure: Failure | None = None


class JournalStatement(msgspec.Struct, eq=False):
    """A statement that has ended, with the state of the session before it."""

    statement: ParsedStatement
    parameters: Sequence[Parameter]
    before: SessionMark
    constraint_modes: Mapping[str, bool]
    calls: CallRecord
    query_text: str | None
    cursors: int
    """Number of the cursors that the session had opened."""
    began: int = 0
    next_runs: Sequence[Row] = ()
    """Further parameters for which it has run."""
    outcome: Outcome = msgspec.field(default_factory=Outcome)


class JournalSavepoint(msgspec.Struct, frozen=True):
    """SAVEPOINT, RELEASE or ROLLBACK TO.  position: of its savepoint among the open ones."""

    verb: Verb
    position: int


class Journal(msgspec.Struct, eq=False):
    """The steps of one transaction."""

    _budget: MemoryBudget
    steps: list[JournalStatement | JournalSavepoint] = []
    is_open: bool = True
    has_statements: bool = False
    replays: int = 0
    replayed_s: float = 0.0
    """Time of its replays, and of the commits and large writes that have failed after them."""
    spent_s: float = 0.0
    """Time that its attempts have lost to blocking transactions that could not be aborted.  Waits for locks do not count."""
    _bytes: int = 0
    _holding: Holding | None = None

    def add(self, step: JournalStatement) -> None:
        """Record a statement."""
        outcome, size = step.outcome, STEP_BYTES + CHAR_BYTES * len(step.statement.written or step.statement.text)
        if step.calls.results or step.before[1] or outcome.notices:
            if step.calls.results > RESULTS_MAX:
                self.close()
            size += VALUE_BYTES * (step.calls.results + len(step.before[1]))
            size += sum([STEP_BYTES + len(notice.message) for notice in outcome.notices])
        # Arrays and composite values count as further rows.
        values: Iterable[Any] = chain(map(value_of_parameter, step.parameters), *step.next_runs, *outcome.rows)
        while True:
            values = [*islice(values, _VALUES_MAX)]
            size += VALUE_BYTES * len(values) + sum(map(length_hint, values))
            if _NESTED.isdisjoint(map(type, values)) or size > JOURNAL_BYTES_MAX:
                break
            values = chain.from_iterable([value for value in values if type(value) in _NESTED])
        if self.take(size + VALUE_BYTES * len(outcome.rows)):
            self.steps.append(step)
            self.has_statements = True

    def mark(self, verb: Verb, position: int) -> None:
        """Record a statement about a savepoint."""
        if self.take(STEP_BYTES):
            self.steps.append(JournalSavepoint(verb, position))

    def take(self, size: int) -> bool:
        """Count more memory.  If there is none, close the journal.  Return whether it is open."""
        self._bytes += size
        if self._bytes > FREE_BYTES and self.is_open:
            self._holding = self._holding or Holding(Account(self._budget))
            if self._bytes > JOURNAL_BYTES_MAX or not self._holding.cover(self._bytes):
                self.close()
        return self.is_open

    def close(self) -> None:
        """Forget all steps: the transaction can no longer be replayed."""
        for step in self.steps:
            if isinstance(step, JournalStatement):
                step.outcome.batches = ()
        self.steps, self.is_open, self._holding = [], False, None


class StreamRecorder:
    """Adds the batches of a result to its outcome while they are read."""

    def __init__(self, journal: Journal, outcome: Outcome) -> None:
        self._journal = journal
        self._outcome = outcome
        outcome.batches, outcome.is_whole = [], False

    def note(self, batch: pa.RecordBatch) -> None:
        """Keep a batch."""
        kept = self._outcome.batches
        if self._journal.is_open and self._journal.take(STEP_BYTES * batch.num_columns + (size := batch.nbytes)):
            assert isinstance(kept, list), "only a closed journal drops it"
            # A slice would keep all of its buffers.
            kept.append(pa.concat_batches([batch]) if batch.get_total_buffer_size() > 2 * size + STEP_BYTES else batch)

    def end(self, error: SqlError | None) -> None:
        """Note the end of the rows."""
        self._outcome.is_whole, self._outcome.failure = True, None if error is None else failure_of(error)
