"""The session's transaction: BEGIN, COMMIT, savepoints, and the statements between.

    BEGIN ─▶ OpenTransaction ─▶ statement: same transaction, same catalogue ─┬─▶ COMMIT, under the present lease of the catalogue
                                                                             └─ error ─▶ failed: 25P02 until ROLLBACK, ROLLBACK TO

Only the first statement holds the catalogue: its lease then covers the read timestamp of the whole transaction.  COMMIT uses the present
catalogue, and has a conflict if a table that the transaction used has changed in it.  So an open transaction delays no schema change, and
fails only by one of its own tables.  The transaction's own schema changes are a draft (`catalog.draft`) until its COMMIT.

Invariants:
- All statements of a transaction read at one timestamp, see the writes of earlier ones, and use one version of the catalogue, with the
  changes of earlier ones, but with the present rights.  READ COMMITTED renews both for each statement (`block_attempts`).
- The writes of a failed statement are dropped.
- After a conflict, the transaction goes on only if a replay shows the client the same as before (`replay`).
- After a COMMIT that raised an error, no transaction is open.

Not here: CREATE and DROP DATABASE, and splits of ranges, which cannot be part of a transaction.
"""

from collections.abc import Sequence
from functools import partial

import trio

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.effects import catalog_change, check_read_only, is_always_serializable, is_refused_in_txn_block
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.draft import OutdatedTableError, check_used
from dsdb.sql.errors import (
    ActiveTransactionError,
    CannotConnectNowError,
    FailedTransactionError,
    FeatureNotSupportedError,
    InvalidParameterError,
    NoActiveTransactionError,
    SerializationError,
    SqlError,
    UnknownOutcomeError,
)
from dsdb.sql.functions.call_record import CallRecord
from dsdb.sql.parse.admin.show import ShowStatement
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.session.cursors import CloseStatement, FetchStatement
from dsdb.sql.parse.session.settings import SetStatement
from dsdb.sql.parse.session.transactions import SetConstraints, TransactionStatement, Verb
from dsdb.sql.ports.cluster import ImportEnd
from dsdb.sql.ports.speculation import SpeculationError, SpeculationRecord
from dsdb.sql.ports.transaction_status import Begin, TransactionStatus
from dsdb.sql.ports.transactions import AmbiguousCommitError, DeadlineExceededError, DeadlockError, PortError, WriteBlockedError
from dsdb.sql.session.context.counts import report_committed, undo_tentative_counts
from dsdb.sql.session.context.execution import StatementServices
from dsdb.sql.session.context.port_failures import RETRY_HINT, BarredTableError, DeadlockDetectedError, barred_table
from dsdb.sql.session.locks.tables import take_implicit
from dsdb.sql.session.state.client_inputs import NO_INPUTS
from dsdb.sql.session.state.journal import Journal, JournalStatement
from dsdb.sql.session.state.open_transaction import OpenTransaction, TransactionJob
from dsdb.sql.session.state.result import Notice, Parameter, Result
from dsdb.sql.session.state.session_state import SessionState, is_plain_setting
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.sql.statements.speculation import speculate_in_txn_block
from dsdb.sql.statements.transactions.block_attempts import TxnBlockAttempts
from dsdb.sql.statements.transactions.block_catalog import check_catalog_after_locks, client_error, newest_catalog
from dsdb.sql.statements.transactions.draft_commit import commit_with_draft
from dsdb.sql.statements.transactions.recording import record_failure
from dsdb.sql.statements.transactions.replay import CONFLICTS, PAUSE_SECONDS, Replayer
from dsdb.sql.statements.transactions.temporary_commit import TemporaryCommit
from dsdb.sql.types.builtin.numeric import remedying_setting
from dsdb.storage.errors import CorruptionError
from dsdb.storage.timestamp import Timestamp
from dsdb.timeline import BEGINS, COMMIT, ENDS, TIMELINE, Purpose, spending

with deferrable_imports():
    from dsdb.sql.history.as_of import past_timestamp
    from dsdb.sql.session.commands.exported_snapshots import import_snapshot
    from dsdb.sql.statements.transactions.conflict_errors import error_of_txn_block
    from dsdb.sql.statements.transactions.notifications import changing_channels, notify_alone
    from dsdb.sql.statements.transactions.numeric_reruns import rerun_widened
    from dsdb.sql.statements.transactions.schema_barriers import barring_tables

_AS_OF_IN_TXN_BLOCK = "AS OF SYSTEM TIME is not supported for one statement of a transaction"
ALONE_ATTEMPTS_MAX = 20
"""Transactions of a statement that needs a transaction block of its own; then the client gets 40001."""

_CHECK_CONSTRAINTS = ParsedStatement(text="COMMIT", tree=SetConstraints(names=(), is_deferred=False, is_commit=True))
_FAILED = TransactionStatus.FAILED
_IN_PROGRESS = Notice("there is already a transaction in progress", ActiveTransactionError.sqlstate, "WARNING")
_NOT_IN_PROGRESS = Notice("there is no transaction in progress", NoActiveTransactionError.sqlstate, "WARNING")
_NOT_IN_TXN_BLOCK = Notice("SET TRANSACTION can only be used in transaction blocks", NoActiveTransactionError.sqlstate, "WARNING")


class SessionTransactions:
    """Runs the statements of a node's sessions that begin, end, or belong to transactions."""

    def __init__(self, services: StatementServices, planner: StatementPlanner) -> None:
        self._services = services
        self.attempts = TxnBlockAttempts(services, planner)
        self._replayer = Replayer(services, self.attempts)
        self.speculation_records: dict[str, SpeculationRecord] = {}
        """By the name of a procedure, because calls with other literals have other plans."""

    async def run(self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], begin: Begin) -> Result | None:
        """Run a statement that begins, or belongs to, the session's transaction; None if it must run in one of its own.

        Raises SqlErrors.  After an error or a cancellation, a transaction that is still open has failed.
        """
        transaction, change = session.transaction, catalog_change(statement)
        commits_itself = change is not None and is_refused_in_txn_block(change)
        if transaction is None:
            # Some schema changes commit by themselves, and a statement AS OF SYSTEM TIME is a transaction of its own.
            if begin is Begin.IMPLICIT and (statement.as_of is not None or commits_itself):
                return None
            transaction = self.begin(session, is_implicit=begin is Begin.IMPLICIT)
        try:
            if change and commits_itself and transaction.status is TransactionStatus.ACTIVE:
                if transaction.read_only:
                    check_read_only(statement, session)
                refuse_change(change, transaction)
                await self.commit(session)
                return None
            return await self.run_within(session, statement, parameters)
        except BaseException as error:
            fail_txn_block(session, transaction, error)
            raise

    async def run_alone(
        self,
        session: SessionState,
        statement: ParsedStatement,
        parameters: Sequence[Parameter],
        job: TransactionJob | None = None,
        *,
        calls: CallRecord | None = None,
        speculation: SpeculationRecord | None = None,
    ) -> Result:
        """Run a statement that both changes the catalogue and writes rows in a transaction of its own.  Raises SqlErrors.

        If others disturb it, the next attempt first bars the tables that it changes, so that it cannot fail again and again.
        calls: of an attempt outside a transaction block, whose values of sequences it uses.
        speculation: the first attempt may be speculative.
        """
        closed: Sequence[TableDescriptor] = ()
        calls, before = calls or CallRecord(), (session.settings, session.sequence_values.copy(), session.last_sequence)
        for attempt in range(1, ALONE_ATTEMPTS_MAX + 1):
            transaction = self.begin(session, is_implicit=False)
            transaction.is_alone, transaction.job, transaction.calls = True, job, calls
            if speculation is not None and attempt == 1:
                speculate_in_txn_block(session, transaction, self._services, speculation)
            # The barrier belongs to this transaction, so the statement must not be repeated in another one.
            if closed:
                transaction.journal.close()
            try:
                async with barring_tables(closed, transaction.txn.describe().attempt, self._services.catalogs):
                    result = await self.run_within(session, statement, parameters)
                    if job is not None:
                        job.end(transaction.txn)
                    try:
                        await self.commit(session)
                    except SqlError as error:
                        error.notices = [*result.notices, *error.notices]
                        raise
                result.notices += transaction.last_notices
                return result
            except SpeculationError:
                undo_tentative_counts(session)
                session.return_to(before)
            except SerializationError:
                if attempt == ALONE_ATTEMPTS_MAX or session.inputs.is_spent:
                    raise
            finally:
                await self.end(session)
            session.locks.undo_attempt()
            calls.restart_transaction()
            closed = closed if transaction.draft is None else await transaction.draft.barred(is_alone=False)
            with spending(Purpose.LOCK):
                await trio.sleep(PAUSE_SECONDS * attempt)
        raise AssertionError("the last attempt raises or returns")

    async def run_together(self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter]) -> Result | None:
        """Run a statement and its next runs in one transaction, although each may commit by itself.

        Return None, without an effect, if the outcome could differ from that of single commits: after an error or a conflict, at a row
        that another transaction has locked, and with deferred constraints or notifications.
        Raises UnknownOutcomeError, CannotConnectNowError.
        """
        transaction = self.begin(session, is_implicit=False)
        transaction.may_wait = False
        try:
            result = await self.run_within(session, statement, parameters)
            if transaction.deferred or transaction.txn.channel_commands is not None:
                return None
            await self.commit(session)
            return result
        except UnknownOutcomeError, CannotConnectNowError:
            raise
        except SqlError:
            return None
        finally:
            await self.end(session)

    async def end(self, session: SessionState) -> None:
        """Roll back the open transaction."""
        transaction, session.transaction = session.transaction, None
        if transaction is not None:
            transaction.end_imports(ImportEnd.FAILED, "rolled back")
            session.added_rows.take()
            session.undo_settings(transaction.settings)
            with trio.CancelScope(shield=True):
                await session.cursors.end_transaction(is_committed=False)
                await transaction.txn.rollback()

    # Statements in a transaction.

    async def run_within(
        self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], calls: CallRecord | None = None
    ) -> Result:
        """Run a statement in the open transaction, which is replayed after a conflict.  calls: of its earlier run.  Raises SqlErrors."""
        transaction, catalogs, cursors = session.transaction, self._services.catalogs, session.cursors
        assert transaction is not None
        await self._enter_statement(session, transaction, statement)
        calls = transaction.calls = transaction.calls if transaction.is_alone and not transaction.has_queried else calls or CallRecord()
        renewals, lookups = 0, cursors.lookups
        while True:
            began, draft = self._services.clock(), transaction.draft
            catalog = transaction.catalog if draft is None else draft.catalog
            catalog = catalog or session.temporary.shown_in(catalogs.acquire_nowait() or await catalogs.acquire())
            before = session.settings, session.sequence_values.copy(), session.last_sequence
            step = JournalStatement(statement, parameters, before, transaction.constraint_modes, calls, session.query_text, cursors.opened)
            try:
                result = await self.attempts.attempt(session, transaction, catalog, statement, parameters, step)
                break
            except (PortError, CorruptionError, BarredTableError, OutdatedTableError) as error:
                if isinstance(error, CONFLICTS):
                    # It may run again, and must not find its own schema changes then.  With an earlier draft nothing is replayed.
                    transaction.draft = None if draft is None else transaction.draft
                    await _undo_step(session, step)
                if await self._replayer.replay(session, transaction, error, began):
                    continue
                if _may_renew_lease(error, session, transaction) and (renewals := renewals + 1) < ALONE_ATTEMPTS_MAX:
                    await catalogs.renew_after(catalog)
                    continue
                transaction.fail()
                if isinstance(error, OutdatedTableError):
                    raise
                raise await error_of_txn_block(error, session.settings, transaction, catalog, self._services) from error
            except SqlError as error:
                if remedying_setting(error) and _can_undo(session, transaction, step, lookups):
                    await _undo_step(session, step)
                    run = partial(self.run_within, calls=calls)
                    if (again := await rerun_widened(error, run, session, statement, parameters, catalog)) is not None:
                        return again
                record_failure(session, transaction, step, error)
                if not await self.attempts.find_newer_names(session, transaction, error):
                    raise
        if transaction.is_alone or not transaction.may_wait:
            # The caller repeats the whole transaction.
            transaction.journal.close()
        transaction.has_queried = transaction.has_queried or not isinstance(statement.tree, (SetStatement, ShowStatement))
        return result

    async def _enter_statement(self, session: SessionState, transaction: OpenTransaction, statement: ParsedStatement) -> None:
        """Refuse a statement that the transaction cannot run.  Otherwise fix the isolation level, and give it the present rights."""
        catalogs, cursors = self._services.catalogs, session.cursors
        if transaction.status is _FAILED:
            raise failed_transaction()
        if statement.as_of is not None:
            raise FeatureNotSupportedError(_AS_OF_IN_TXN_BLOCK, hint="Give it to BEGIN, or commit first.")
        if transaction.read_only:
            check_read_only(statement, session)
        if cursors.by_name or cursors.results:
            await cursors.hold(with_cursors=not isinstance(statement.tree, FetchStatement | CloseStatement))
        transaction.note_statement(statement)
        if transaction.is_postgres_mode is None and not is_about_settings(statement):
            is_serializable = is_always_serializable(statement) if transaction.is_alone else begins_dump(statement, transaction)
            transaction.fix_isolation(session.settings, is_serializable=is_serializable)
        if transaction.catalog is not None:
            # While this node has a lease, others wait for it before a change of rights takes effect.
            if (present := catalogs.present_nowait()) is None:
                await catalogs.renew()
                present = await newest_catalog(catalogs)
            if present.version != transaction.rights_version:
                transaction.use_rights_of(present)

    # Statements that control it.

    async def control(self, session: SessionState, statement: TransactionStatement, begin: Begin) -> Result:
        """Run BEGIN, COMMIT, or another statement about the transaction.  Raises as `run` does."""
        transaction = session.transaction
        try:
            result = await self._control(session, statement, begin)
            if statement.is_chained:
                self._chain(session, statement, transaction)
            if transaction is not None and session.transaction is not None:
                await session.transaction.txn.wait_unlocked()
            return result
        except BaseException as error:
            fail_txn_block(session, transaction or session.transaction, error)
            raise

    async def _control(self, session: SessionState, statement: TransactionStatement, begin: Begin) -> Result:
        transaction = session.transaction
        if transaction is not None and transaction.status is TransactionStatus.FAILED:
            if statement.verb not in (Verb.COMMIT, Verb.ROLLBACK, Verb.ROLLBACK_TO):
                raise failed_transaction()
            if statement.verb is Verb.COMMIT:
                await self.end(session)
                return Result("ROLLBACK")
        match statement.verb:
            case Verb.BEGIN:
                await self._set_modes(session, transaction or self.begin(session, is_implicit=False), statement)
                return Result(statement.tag, notices=() if transaction is None else (_IN_PROGRESS,))
            case Verb.COMMIT:
                if transaction is None:
                    return Result("COMMIT", notices=(_NOT_IN_PROGRESS,))
                await self.commit(session)
                return Result("COMMIT", notices=transaction.last_notices)
            case Verb.ROLLBACK:
                await self.end(session)
                return Result("ROLLBACK", notices=() if transaction is not None else (_NOT_IN_PROGRESS,))
            case Verb.SET_CHARACTERISTICS:
                _set_characteristics(session, statement)
                return Result("SET")
            case Verb.SET_TRANSACTION:
                if transaction is None and not begin:
                    return Result("SET", notices=(_NOT_IN_TXN_BLOCK,))
                await self._set_modes(session, transaction or self.begin(session, is_implicit=begin is Begin.IMPLICIT), statement)
                return Result("SET")
        await self._control_savepoint(session, transaction, statement, begin)
        return Result(statement.tag)

    async def _control_savepoint(
        self, session: SessionState, transaction: OpenTransaction | None, statement: TransactionStatement, begin: Begin
    ) -> None:
        """Run SAVEPOINT, RELEASE or ROLLBACK TO."""
        if transaction is None:
            if not begin or statement.verb is not Verb.SAVEPOINT:
                raise NoActiveTransactionError(f"{statement.verb.value.upper()} can only be used in transaction blocks")
            transaction = self.begin(session, is_implicit=begin is Begin.IMPLICIT)
        match statement.verb:
            case Verb.SAVEPOINT:
                locks = len(session.locks.of_transaction)
                transaction.set_savepoint(statement.name, session.settings, cursors=session.cursors.opened, locks=locks)
            case Verb.RELEASE:
                transaction.release(statement.name)
            case Verb.ROLLBACK_TO:
                await session.cursors.hold(with_cursors=True)
                savepoint = transaction.rollback_to(statement.name)
                session.undo_settings(savepoint.settings)
                session.locks.keep_first(savepoint.locks)
                await session.cursors.close_after(savepoint.cursors)

    def _chain(self, session: SessionState, statement: TransactionStatement, ended: OpenTransaction | None) -> None:
        """Open a transaction with the modes of the one that has ended."""
        if ended is None:
            raise NoActiveTransactionError(f"{statement.tag} AND CHAIN can only be used in transaction blocks")
        chained = self.begin(session, is_implicit=ended.is_implicit)
        chained.level, chained.deferrable, chained.read_only = ended.level, ended.deferrable, ended.read_only

    def begin(self, session: SessionState, *, is_implicit: bool) -> OpenTransaction:
        """Open a transaction.  is_implicit: for a client without autocommit."""
        services = self._services
        start_ts, session.retry_start_ts = session.retry_start_ts, None
        txn, settings = services.begin(start_ts=start_ts), session.settings
        journal = Journal(services.journal_memory)
        transaction = session.transaction = OpenTransaction(
            txn, journal, now=services.now(), settings=settings, is_implicit=is_implicit, read_only=session.read_only
        )
        transaction.level, transaction.deferrable = settings["default_transaction_isolation"], settings["default_transaction_deferrable"]
        return transaction

    async def _set_modes(self, session: SessionState, transaction: OpenTransaction, statement: TransactionStatement) -> None:
        try:
            if statement.snapshot is not None:
                await import_snapshot(statement.snapshot, session, transaction, self._services)
            if statement.as_of is not None:
                if transaction.has_queried:
                    raise ActiveTransactionError("AS OF SYSTEM TIME must be set before any query")
                transaction.read_past(self._services.begin(read_ts=await past_timestamp(statement.as_of, self._services)))
        except PortError as error:
            raise await client_error(error, session, self._services.catalogs) from error
        if statement.level is not None:
            transaction.set_level(statement.level, session.settings)
        if statement.deferrable is not None:
            transaction.deferrable = "on" if statement.deferrable else "off"
        if statement.read_only is False and transaction.read_only:
            if transaction.is_historical:
                raise InvalidParameterError("a transaction AS OF SYSTEM TIME cannot be set to READ WRITE")
            if transaction.savepoints:
                raise ActiveTransactionError("cannot set transaction read-write mode inside a read-only transaction")
            if transaction.has_queried:
                raise ActiveTransactionError("transaction read-write mode must be set before any query")
        if statement.read_only is not None:
            transaction.read_only = statement.read_only

    async def commit(self, session: SessionState) -> None:
        """Commit the open transaction.  Raises SqlErrors."""
        transaction, is_committed = session.transaction, False
        assert transaction is not None
        try:
            if transaction.deferred:
                await self._run_deferred(session, transaction)
            if session.cursors.by_name:
                await session.cursors.persist()
            if transaction.txn.channel_commands is None:
                await self._commit_transaction(session, transaction)
            else:
                async with changing_channels(session, self._services, transaction.txn):
                    await self._commit_transaction(session, transaction)
            is_committed = True
        except BaseException:
            await self.end(session)
            raise
        finally:
            await session.cursors.end_transaction(is_committed=is_committed)
            session.end_local_settings()

    async def _run_deferred(self, session: SessionState, transaction: OpenTransaction) -> None:
        """Run the deferred constraints and triggers, as a step of the journal."""
        # This step can be repeated, although it may follow a COPY that has read its stream.
        inputs, session.inputs = session.inputs, NO_INPUTS
        try:
            result = await self.run_within(session, _CHECK_CONSTRAINTS, ())
        finally:
            session.inputs = inputs
        transaction.is_checked, transaction.last_notices = True, result.notices

    async def _commit_transaction(self, session: SessionState, transaction: OpenTransaction) -> None:
        """Commit the transaction's attempt; after a conflict, the one that a replay has made."""
        services = self._services
        while True:
            if not transaction.is_checked and transaction.deferred:
                # Only a replay has deferred something.
                await self._run_deferred(session, transaction)
            began, has_temporary = services.clock(), transaction.draft is not None or session.temporary.number
            try:
                if transaction.txn.is_speculative and not transaction.has_written:
                    assert transaction.catalog is not None, "its routine has taken one"
                    await transaction.txn.confirm_reads()
                    await check_catalog_after_locks(session, transaction, transaction.catalog, services.catalogs)
                if transaction.txn.relies_on_locks:
                    await transaction.txn.confirm_locks()
                own = TemporaryCommit(session, transaction, services) if has_temporary else None
                if own is not None and (draft := own.prepare()) is not None:
                    committed = partial(self._note_commit, session, transaction, own)
                    with spending(Purpose.COMMIT):
                        await commit_with_draft(session, transaction, draft, services, committed)
                    return
                if transaction.has_written:
                    (timeline := TIMELINE.get()).marks.append((timeline.now(), COMMIT, BEGINS))
                    try:
                        ts = await self._commit_writes(session, transaction)
                    finally:
                        timeline.marks.append((timeline.now(), COMMIT, ENDS))
                    break
                # A read-only transaction needs no commit: all that it read was there at its read timestamp.
                if transaction.txn.channel_commands is not None:
                    await notify_alone(session, services, transaction.txn)
                session.transaction = None
                await transaction.txn.rollback()
                return
            except (SqlError, PortError) as error:
                if session.transaction is None:
                    raise  # it was committed
                await self._replay_or_end(session, transaction, error, began)
        services.commits.add((ts, session.login_user, session.pid, transaction.writers))
        self._note_commit(session, transaction, own)

    def _note_commit(self, session: SessionState, transaction: OpenTransaction, temporary: TemporaryCommit | None) -> None:
        session.transaction = None
        if temporary is not None:
            temporary.finish()
        transaction.end_imports(ImportEnd.SUCCEEDED)
        report_committed(session, self._services)
        session.note_commit()

    async def _replay_or_end(self, session: SessionState, transaction: OpenTransaction, error: SqlError | PortError, began: float) -> None:
        """Replay a transaction whose commit has failed, or else end it and raise the client's error."""
        is_replayed, settings = False, session.settings
        try:
            is_replayed = await self._replayer.replay(session, transaction, error, began, is_commit=True)
        finally:
            if not is_replayed:
                session.transaction = None
                is_unknown = isinstance(error, UnknownOutcomeError | AmbiguousCommitError)
                transaction.end_imports(ImportEnd.UNKNOWN if is_unknown else ImportEnd.FAILED, str(error))
                session.added_rows.take()
                session.undo_settings(transaction.settings)
                # The error may have come before the commit began.  Then the locks and flushed writes are still held.
                await transaction.txn.rollback()
        if is_replayed:
            return
        if isinstance(error, SqlError):
            raise error
        catalog = transaction.shown_catalog
        assert catalog is not None
        raise await error_of_txn_block(error, settings, transaction, catalog, self._services) from error

    async def _commit_writes(self, session: SessionState, transaction: OpenTransaction) -> Timestamp:
        catalogs = self._services.catalogs
        await transaction.txn.wait_for_large()
        # The commit of flushed writes may take long, and must end within the lease.
        if catalogs.is_old or (transaction.txn.has_flushed and not catalogs.covers_long_commit(self._services.latest_issued())):
            await catalogs.renew()
        base = transaction.catalog
        assert base is not None, "it has written"
        barred: int | None = None
        while True:
            if barred is not None:
                await catalogs.wait_unbarred(barred)
            if self._services.watches.by_table:
                await take_implicit(session, self._services)
            catalog = catalogs.acquire_nowait() or await catalogs.acquire()
            try:
                barred = barred_table(transaction.used, catalog, transaction.txn)
                if barred is None:
                    if catalog.version != base.version:
                        check_used(transaction.used, transaction.written, base, catalog)
                    deadline = await session.locks.deadline_under(catalog, catalog.lease_expiration)
                    return await transaction.txn.commit(deadline=deadline, may_wait=False)
            except WriteBlockedError:
                pass  # wait without the catalogue, which the other transaction may want to change
            finally:
                catalogs.release(catalog.edition)
            if barred is None:
                await transaction.txn.lock_writes(session.settings.lock_timeout_s)
                await transaction.txn.confirm_locks()


def fail_txn_block(session: SessionState, transaction: OpenTransaction | None, error: BaseException) -> None:
    """Fail a transaction, if it is still open, after the error of a client's statement.  Raises DeadlockDetectedError in its place."""
    if isinstance(error, SerializationError) and transaction is not None:
        session.retry_start_ts = transaction.txn.start_ts
    session.fail_transaction()
    is_postgres_mode = transaction is not None and transaction.is_postgres_mode
    if is_postgres_mode and isinstance(error, SqlError) and isinstance(error.__cause__, DeadlockError):
        raise DeadlockDetectedError("deadlock detected", detail=error.detail, hint=RETRY_HINT) from error.__cause__


def failed_transaction() -> FailedTransactionError:
    """Return the error for a statement in a transaction that has failed."""
    return FailedTransactionError("current transaction is aborted, commands ignored until end of transaction block", hint="Send ROLLBACK.")


async def _undo_step(session: SessionState, step: JournalStatement) -> None:
    """Return the session to its state before a statement that is to run again."""
    session.undo_attempt(step.before)
    await session.cursors.close_after(step.cursors)


def _can_undo(session: SessionState, transaction: OpenTransaction, step: JournalStatement, lookups: int) -> bool:
    """Tell whether a failed statement can be undone.  lookups: the session's count of uses of cursors before it."""
    # Flushed writes, and moves of an older cursor, cannot be undone.  A COPY that can run again has written nothing.
    cursors = session.cursors
    has_moved = cursors.lookups != lookups and any(each.number <= step.cursors for each in cursors.by_name.values())
    return not has_moved and (not transaction.txn.has_flushed or session.inputs.stream is not None)


def _may_renew_lease(error: Exception, session: SessionState, transaction: OpenTransaction) -> bool:
    """Tell whether an attempt can go on under a new lease of the catalogue, because no earlier statement has used rows."""
    return isinstance(error, DeadlineExceededError) and transaction.catalog is None and not session.inputs.is_spent


def _set_characteristics(session: SessionState, statement: TransactionStatement) -> None:
    """Set the modes of the session's later transactions."""
    if statement.read_only is not None:
        session.change_setting("default_transaction_read_only", "on" if statement.read_only else "off")
    if statement.level is not None:
        session.change_setting("default_transaction_isolation", statement.level)
    if statement.deferrable is not None:
        session.change_setting("default_transaction_deferrable", "on" if statement.deferrable else "off")


def is_about_settings(statement: ParsedStatement) -> bool:
    """Tell whether a statement only sets or shows a setting, which leaves the isolation level open."""
    tree = statement.tree
    return isinstance(tree, SetStatement) or (isinstance(tree, ShowStatement) and is_plain_setting(tree.subject))


def begins_dump(statement: ParsedStatement, transaction: OpenTransaction) -> bool:
    """Tell whether a first query is that of a released `dsdb dump`, which names no level and relies on one snapshot."""
    tree = statement.tree
    return transaction.read_only and isinstance(tree, ShowStatement) and tree.subject in ("tables", "create database")


def refuse_change(change: str, transaction: OpenTransaction) -> None:
    """Refuse a schema change that cannot be part of a transaction, unless committing before it loses nothing."""
    if not transaction.is_implicit:
        raise ActiveTransactionError(f"{change} cannot run inside a transaction block", hint="Send it before BEGIN or after COMMIT.")
    if transaction.has_written or transaction.savepoints or transaction.draft is not None:
        raise ActiveTransactionError(
            f"{change} cannot run inside a transaction, and the open one has changed something",
            hint="Call commit() or rollback() before it, or connect with autocommit.",
        )
