"""Replays a transaction after a conflict: runs its statements again at a new timestamp, and goes on if the client would see the same.

    statement ─▶ `recording` ─▶ journal
    conflict  ─▶ `replay`: new attempt ▸ each step of the journal ─┬─ all outcomes are the same    the transaction goes on with this attempt
                                                                   ├─ another conflict             again, REPLAYS_MAX times in all
                                                                   └─ one differs                  the old attempt is back: 40001

A replay repeats only the work on rows.  Settings, prepared statements, cursors and all else of the session stay as they are, and each
statement runs with the settings that it had.

Two results are equal if they have the same values in the same order, whichever executor made them and however they are cut into batches.

Invariants (rules 39 and 40):
- Only an attempt that certainly has not committed is replayed.
- A replay may use a later catalogue, unless a table was replaced or converted in it (`can_repeat`).
- Each call with an effect is made once (`call_record`).  A replay adds nothing to the audit log or to statistics.
"""

from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import aclosing, contextmanager
from copy import copy
from itertools import islice

import pyarrow as pa
import trio
from msgspec.structs import replace

from dsdb.scheduler import turn
from dsdb.sql.catalog.compatibility import can_repeat
from dsdb.sql.catalog.draft import OutdatedTableError
from dsdb.sql.errors import SqlError
from dsdb.sql.functions.call_record import RUNNING_CALLS, OtherCallsError
from dsdb.sql.parse.session.transactions import Verb
from dsdb.sql.ports.transactions import (
    ConcurrentUpdateError,
    DeadlineExceededError,
    DeadlockError,
    Isolation,
    PortError,
    RowTakenError,
    StatementRetryError,
    TransactionLateError,
    TransactionRetryError,
)
from dsdb.sql.resources.slices import SLICE_ROWS_MAX
from dsdb.sql.rows.result_columns import ResultColumn, batch_of_rows, rows_of_batch
from dsdb.sql.session.context.port_failures import BarredTableError
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.state.client_inputs import NO_INPUTS
from dsdb.sql.session.state.conflicts import ReplayCounters
from dsdb.sql.session.state.cursors import OpenCursors
from dsdb.sql.session.state.journal import JournalSavepoint, JournalStatement, Outcome, failure_of
from dsdb.sql.session.state.open_transaction import OpenTransaction
from dsdb.sql.session.state.result import Notice, Parameter, Result, as_batches
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.session.state.trigger_queue import DeferredQueue
from dsdb.sql.statements.transactions.block_attempts import TxnBlockAttempts
from dsdb.sql.statements.transactions.recording import shown_result
from dsdb.sql.table.table_rows import Row
from dsdb.storage.errors import CorruptionError
from dsdb.timeline import Purpose, spending

REPLAYS_MAX = 32
"""Replays of one transaction; then the client gets 40001."""
REPLAY_SECONDS_MAX = 20.0
"""Time of a transaction's replays, and of the commits and large writes that failed after them.  Then no further one begins."""
RETRY_SECONDS_MAX = 8.0
"""Time lost to blocking transactions that could not be aborted, after which nothing is repeated.  Waits for locks do not count."""
PAUSE_SECONDS = 0.005
"""Back-off for each earlier replay, unless the transaction holds locks."""

CONFLICTS = (TransactionRetryError, DeadlineExceededError, BarredTableError, OutdatedTableError)


class Replayer:
    """Replays the transactions of a node's sessions."""

    def __init__(self, services: Services, attempts: TxnBlockAttempts) -> None:
        self._services = services
        self._attempt = attempts.attempt

    async def replay(
        self, session: SessionState, transaction: OpenTransaction, conflict: Exception, began: float, *, is_commit: bool = False
    ) -> bool:
        """Give a transaction a new attempt that has done all that the client has seen of the old one.  Return whether that succeeded.

        conflict: has ended a statement or a commit that began at `began`.  Without success, and after a cancellation, the transaction has
        its old attempt.  That can go on from a savepoint.
        """
        journal, transaction.differing = transaction.journal, None
        # The renewal of a lease is no conflict worth counting.
        counters = self._services.replays if isinstance(conflict, TransactionRetryError | OutdatedTableError) else ReplayCounters()
        # A flushed attempt must be given up first, so it could not go on from a savepoint afterwards.
        is_needed = transaction.txn.has_flushed and bool(transaction.savepoints) and not is_commit
        if not journal.is_open or session.inputs.is_spent or is_needed:
            counters.impossible += 1
            return False
        # The time of a small statement is mostly its wait for locks.
        if journal.replays and (is_commit or transaction.txn.has_flushed):
            journal.replayed_s += self._services.clock() - began
        old, is_done, has_newer_locks = copy(transaction), False, session.locks.is_newer_than_reads
        try:
            while not is_done and await self._begin_attempt(transaction, conflict, began):
                began = self._services.clock()
                try:
                    is_done = await self._repeat(session, transaction) and _has_same_tables(old, transaction)
                except CONFLICTS as error:
                    conflict = error
                    continue
                finally:
                    journal.replayed_s += self._services.clock() - began
                break
        finally:
            if not is_done and transaction.txn is not old.txn:
                transaction.txn.pass_locks(old.txn)
                transaction.txn.give_up()
                transaction.take_attempt_of(old)
                session.locks.is_newer_than_reads |= has_newer_locks
        counters.succeeded += is_done
        counters.differed += transaction.differing is not None
        counters.impossible += not is_done and transaction.differing is None
        return is_done

    async def _begin_attempt(self, transaction: OpenTransaction, conflict: Exception, began: float) -> bool:
        """Replace the transaction's attempt, and wait until the next one has a chance.  Return False if there must be none."""
        services, journal, old = self._services, transaction.journal, transaction.txn
        if not isinstance(conflict, CONFLICTS) or _is_for_client(conflict, transaction):
            return False
        journal.spent_s += services.clock() - began if isinstance(conflict, TransactionLateError) else 0.0
        if journal.replays >= REPLAYS_MAX or journal.replayed_s >= REPLAY_SECONDS_MAX or journal.spent_s >= RETRY_SECONDS_MAX:
            return False
        transaction.txn = services.begin(start_ts=old.start_ts, spent_s=journal.spent_s)
        transaction.txn.set_isolation(old.isolation)
        transaction.catalog, transaction.used, transaction.written, transaction.deferred = None, set(), set(), DeferredQueue()
        # Others may be waiting for its locks before they end the conflict.
        has_locks = old.pass_locks(None if isinstance(conflict, BarredTableError | DeadlockError) else transaction.txn)
        if isinstance(conflict, BarredTableError):
            await services.catalogs.wait_unbarred(conflict.table_id)
            return True
        if isinstance(conflict, DeadlineExceededError):
            await services.catalogs.renew()
        else:
            with spending(Purpose.LOCK):
                await trio.sleep(0 if has_locks else PAUSE_SECONDS * journal.replays)
        journal.replays += 1
        return True

    async def _repeat(self, session: SessionState, transaction: OpenTransaction) -> bool:
        """Repeat all steps in the transaction's attempt.  Return whether all outcomes are the same.  Raises CONFLICTS."""
        marks: list[int] = []
        with _state_kept(session, transaction):
            for step in transaction.journal.steps:
                if isinstance(step, JournalStatement):
                    if not await self._repeat_statement(session, transaction, step):
                        transaction.differing = step.statement.client_text
                        return False
                    await turn()
                else:
                    _repeat_mark(step, transaction, marks)
        transaction.savepoints = [replace(savepoint, mark=mark) for savepoint, mark in zip(transaction.savepoints, marks, strict=True)]
        return True

    async def _repeat_statement(self, session: SessionState, transaction: OpenTransaction, step: JournalStatement) -> bool:
        session.return_to(step.before)
        transaction.constraint_modes, session.query_text, session.statement_began = step.constraint_modes, step.query_text, step.began
        calls = transaction.calls = step.calls.for_replay()
        RUNNING_CALLS.set(calls)
        mark = transaction.txn.savepoint(is_kept=False)
        try:
            is_equal = await is_same(await self._run_all(session, transaction, step), step.outcome)
        except CONFLICTS:
            raise
        except SqlError as error:
            transaction.txn.rollback_to(mark)
            is_equal = failure_of(error) == step.outcome.failure and not step.outcome.batches
        except PortError, CorruptionError, OtherCallsError:
            return False
        finally:
            with trio.CancelScope(shield=True):
                await session.cursors.close_all()
        return is_equal and not calls.has_unused_effects()

    async def _run_all(self, session: SessionState, transaction: OpenTransaction, step: JournalStatement) -> Result:
        """Run a statement for all its lists of parameters.  Return what the client would get."""
        catalogs, parameters, left, changed = self._services.catalogs, step.parameters, step.next_runs, 0
        notices: tuple[Notice, ...] = ()
        while True:
            session.next_runs, cursors = left, session.cursors.opened
            catalog = transaction.catalog or session.temporary.shown_in(catalogs.acquire_nowait() or await catalogs.acquire())
            before = session.settings, session.sequence_values.copy(), session.last_sequence
            run = replace(step, before=before, calls=transaction.calls, cursors=cursors)
            result = await self._attempt(session, transaction, catalog, step.statement, parameters, run)
            if not step.next_runs:
                return result if session.cursors.opened == cursors else shown_result(session, result)
            notices += result.notices
            changed, left = changed + (result.row_count or 0), left[result.runs - 1 :]
            if not left:
                return Result(result.tag, row_count=changed, notices=notices)
            parameters, left = [Parameter(first.type, value) for first, value in zip(step.parameters, left[0])], left[1:]


def _is_for_client(conflict: Exception, transaction: OpenTransaction) -> bool:
    """Tell whether the client gets an error for a conflict: one that PostgreSQL would report too, or one that its locks rule out there."""
    if isinstance(conflict, RowTakenError):
        return True
    if isinstance(conflict, DeadlockError):
        return bool(transaction.is_postgres_mode)
    return isinstance(conflict, ConcurrentUpdateError | StatementRetryError) and transaction.journal.has_statements


def _has_same_tables(old: OpenTransaction, replayed: OpenTransaction) -> bool:
    """Tell whether the tables of a transaction's old attempt mean the same in the catalogue of its replay."""
    base, present = old.catalog, replayed.catalog
    if base is None or present is None:
        return True
    pairs = [(base.table_by_id(table_id), present.table_by_id(table_id)) for table_id in old.used]
    return all(used is None or (now is not None and can_repeat(used, now)) for used, now in pairs)


def _repeat_mark(step: JournalSavepoint, transaction: OpenTransaction, marks: list[int]) -> None:
    if step.verb is Verb.SAVEPOINT:
        marks.append(transaction.txn.savepoint())
    elif step.verb is Verb.RELEASE:
        transaction.txn.release(marks[step.position])
        del marks[step.position :]
    else:
        transaction.txn.rollback_to(marks[step.position])
        if transaction.txn.isolation is not Isolation.SERIALIZABLE:
            transaction.txn.unlock_after(marks[step.position])
        del marks[step.position + 1 :]


@contextmanager
def _state_kept(session: SessionState, transaction: OpenTransaction) -> Iterator[None]:
    """Restore all that replayed statements change, apart from the attempt."""
    settings, query_text = session.settings, session.query_text
    of_session = session.sequence_values, session.last_sequence, session.cursors, session.inputs, session.next_runs
    of_transaction = transaction.constraint_modes, transaction.read_only, transaction.calls
    session.cursors, session.inputs = OpenCursors(), NO_INPUTS
    try:
        yield
    finally:
        RUNNING_CALLS.set(None)
        session.restore_settings(settings)
        session.query_text = query_text
        session.sequence_values, session.last_sequence, session.cursors, session.inputs, session.next_runs = of_session
        transaction.constraint_modes, transaction.read_only, transaction.calls = of_transaction


async def is_same(result: Result, outcome: Outcome) -> bool:
    """Tell whether a result shows the client what it has got before.  Reads and closes its batches."""
    if tuple(result.notices) != tuple(outcome.notices):
        return False
    if not result.has_rows:
        return outcome.failure is None and not outcome.columns and result.row_count == outcome.row_count
    if result.rows is not None and not outcome.batches and outcome.is_whole:
        return outcome.failure is None and result.columns == outcome.columns and _are_equal(result.rows, outcome.rows)
    async with aclosing(as_batches(result)) as batches:  # type: ignore[type-var]
        if not outcome.is_whole and outcome.row_count not in (None, result.row_count):
            return False
        return result.columns == outcome.columns and await _has_same_rows(batches, outcome)


async def _has_same_rows(batches: AsyncIterator[pa.RecordBatch], outcome: Outcome) -> bool:
    # Both sides pass through Arrow, which may change the form of a value.
    kept = [batch_of_rows(outcome.rows, outcome.columns)] if outcome.rows else outcome.batches
    expected, left = _rows_of(kept, outcome.columns), sum([batch.num_rows for batch in kept])
    try:
        while (left or outcome.is_whole) and (batch := await anext(batches, None)) is not None:
            if batch.num_rows > left and outcome.is_whole:
                return False
            count = min(batch.num_rows, left)
            found, left = _rows_of([batch.slice(0, count)], outcome.columns), left - count
            while part := list(islice(found, SLICE_ROWS_MAX)):
                if not _are_equal(part, list(islice(expected, len(part)))):
                    return False
                await turn()
    except SqlError as error:
        return not left and failure_of(error) == outcome.failure
    return not left and outcome.failure is None


def _rows_of(batches: Sequence[pa.RecordBatch], columns: Sequence[ResultColumn]) -> Iterator[Row]:
    for batch in batches:
        for at in range(0, batch.num_rows, SLICE_ROWS_MAX):
            yield from rows_of_batch(batch.slice(at, SLICE_ROWS_MAX), columns)


def _are_equal(rows: Sequence[Row], others: Sequence[Row]) -> bool:
    # Not by ==, for which 1.0 is 1.00, 0.0 is -0.0, and NaN differs from itself.
    return len(rows) == len(others) and all(repr(tuple(row)) == repr(tuple(other)) for row, other in zip(rows, others))
