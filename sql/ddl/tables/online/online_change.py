"""The job that takes a table through the steps of a schema change while statements use it.

    read the descriptor ▸ publish the next version whose work is done ▸ do the work that follows ▸ … ▸ the descriptor has no change left

This is the shell around two pure cores: it turns what happens into events for `job_states.step`, and makes the moves that
`job_versions.next_move` chooses.

Invariants:
- The catalogue says how far the change has come.  So any node can continue it, and two that do so at the same time do no harm.
- A transient failure, as when a range has no leader, only repeats the work.  A change that fails otherwise, also by a bug, is
  undone whole.  Once no work is left, it cannot be cancelled any more.
- The job's row changes its state only together with the descriptor, except after DROP and TRUNCATE, which end a change themselves.
- In `postgres` mode, the client's statement has the table's lock during each step that would fail an open writer (`core.locks`).
- A run that has adopted the job gets the services of its claim.  The client's own run saves the claim's reads, because it relies on the
  first invariant.
- While the node lives, the job's row gets a heartbeat every BEAT_S, from its commit on.
  `dsdb.jobs.schema_changes` takes over silent jobs.

Not here: which steps a change has (`catalog.transition`), their work (`table_work`), and changes without steps (`statement_job`).
"""

import logging
import math
from collections.abc import Callable, Sequence
from contextlib import suppress

import msgspec
import trio

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import PendingChange, TableDescriptor
from dsdb.sql.catalog.jobs.claims import Claim, Fields
from dsdb.sql.catalog.jobs.schema_jobs import BEAT_S, JobState, SchemaJob, put_job, schema_job
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import ROOT
from dsdb.sql.catalog.transition import Work, WorkKind, decode_target
from dsdb.sql.ddl.core.locks import JobLocks
from dsdb.sql.ddl.tables.online.chunks import ChangeGoneError, OnlineChunks
from dsdb.sql.ddl.tables.online.job_states import (
    FINAL,
    WAITING,
    WANTING_UNDO,
    WORKING,
    Adopted,
    CancelAsked,
    Ended,
    Event,
    Interrupted,
    Phase,
    PublishFailed,
    State,
    TimedOut,
    TooLate,
    UndoSeen,
    WorkDone,
    WorkFailed,
    WorkOutdated,
    error_of,
    reason_of,
    row_of,
    step,
)
from dsdb.sql.ddl.tables.online.job_versions import (
    DoWork,
    Move,
    Publish,
    RaiseBarrier,
    can_undo,
    fails_writers,
    next_move,
    pending_of,
    step_of,
)
from dsdb.sql.ddl.tables.online.statement_job import StatementJob, reopen
from dsdb.sql.ddl.tables.online.table_work import TableWork
from dsdb.sql.errors import (
    CannotConnectNowError,
    DiskFullError,
    InternalError,
    QueryCanceledError,
    SerializationError,
    SqlError,
    UnknownOutcomeError,
)
from dsdb.sql.ports.transactions import PortError, RangeUnavailableError, Transaction
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.context.port_failures import to_sql_error
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.settings.values import RoleIds
from dsdb.sql.session.state.session_state import SessionState
from dsdb.storage.errors import CorruptionError
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp

log = logging.getLogger("dsdb.jobs")
FINISH_S = 15.0
"""How long a cancelled statement waits until its change is undone or complete.  Longer than the lease of a dead node."""
UNAVAILABLE_S = 60.0
"""How long a job goes on trying while it reaches neither the catalogue nor rows."""
_STOPPING = "the node is stopping"
_TRANSIENT = (CannotConnectNowError, SerializationError, UnknownOutcomeError, DiskFullError, PortError)
"""Errors after which a job tries again to publish a version."""
_PAUSE_S = 0.2
_POLL_S = 0.02


class _Gone(msgspec.Struct, frozen=True):
    """The stored descriptor no longer has the change.  table: None if it was dropped."""

    table: TableDescriptor | None


class OnlineChange:
    """Runs one job on this node."""

    def __init__(
        self,
        claim: Claim[SchemaJob],
        services: Services,
        *,
        client: Execution | None,
        committed: Callable[[], None],
        versions: tuple[TableDescriptor, TableDescriptor] | None = None,
    ) -> None:
        """client: the statement that began it, if that waits; committed: is called when the change has succeeded for good.

        versions: of the table before and after the change, for the client.
        """
        self.state = State(claim.row.job_id)
        """Only `_note_event` changes it."""
        self.has_client = client is not None
        self._versions = versions
        self._claim, self._job = claim, claim.row
        claim.on_heartbeat = self._on_heartbeat
        self._services = services
        self._catalogs = services.catalogs
        self._locks = None if client is None else JobLocks(client)
        self._committed = committed
        self._keeps_row = client is None or claim.row.beat != MIN_TIMESTAMP
        """Whether the job's row stays after its end.  A statement that ends before its first heartbeat leaves none."""
        self._publishing: Publish | None = None
        """The version that the latest transaction on the catalogue has written."""
        self._loaded_since: Timestamp | None = None
        """A timestamp before the first load of an index at this node."""
        self._progressed_at = trio.current_time()
        self._working = trio.CancelScope()
        self._beating = trio.CancelScope(shield=True)
        self._notice_cancel(claim.row)

    async def run(self) -> None:
        """Run the change to its end.  Raises the SqlError for which it was undone, or UnknownOutcomeError.

        *Cancellation* undoes the change of a statement, or waits for its end if it can no longer be undone.  Any other goes on elsewhere,
        and so does that of a statement if the node stops.
        """
        begins = "begins" if self.has_client else "goes on at this node"
        log.info("schema change %d %s: %s", self._job.job_id, begins, " ".join(self._job.statement.split()))
        try:
            await self._run()
        except BaseException:
            # A cancellation would tell the client that its statement has had no effect.
            if not self.has_client or self.state.phase not in (Phase.SUCCEEDED, Phase.UNKNOWN, Phase.LEFT):
                raise
        finally:
            self._catalogs.abandon_barriers(self._job.key)
            log.info("schema change %d %s", self._job.job_id, _summary(self.state))
        if self.state.error is not None:
            raise self.state.error

    async def _run(self) -> None:
        async with trio.open_nursery() as nursery:
            if self.has_client:  # the job runner keeps the claim of an adopted job
                nursery.start_soon(self._keep_claim)
            try:
                await self._run_steps()
            except BaseException:
                if self.has_client and self._services.is_stopping:
                    self._note_event(Interrupted(_STOPPING))
                elif self.has_client and is_cancelled():
                    await self._finish_cancelled()
                raise
            finally:
                self._beating.cancel()

    async def _finish_cancelled(self) -> None:
        """Undo the change of a cancelled statement, or complete it, within FINISH_S."""
        self._note_event(CancelAsked(QueryCanceledError("canceling statement due to user request")))
        with trio.move_on_after(FINISH_S, shield=True), suppress(PortError):
            await self._ask_to_undo()
            await self._run_steps()
        if self.state.phase not in FINAL:
            self._note_event(TimedOut())

    async def _run_steps(self) -> None:
        """Make moves until the state is final."""
        while self.state.phase not in FINAL:
            move = await self._advance()
            if isinstance(move, _Gone):
                await self._learn_outcome(move.table)
            elif self.state.phase in WAITING:
                await trio.sleep(_POLL_S)
            elif self.state.phase in WORKING and isinstance(move, DoWork | Publish) and move.work:
                await self._work(move.work, move.table)

    def _note_event(self, event: Event) -> None:
        """Go to the next state.  Work that is under way stops if the phase changes."""
        before, self.state = self.state, step(self.state, event)
        if self.state.phase is not before.phase:
            self._working.cancel()

    # ---- Versions ----

    async def _advance(self) -> Move | _Gone | None:
        """Publish the next version whose work is done.  Return the last move; None if the job has given up."""
        give_up_at = trio.current_time() + UNAVAILABLE_S
        while self.state.phase not in FINAL:
            try:
                move = await self._catalogs.change(self._edit, committed=self._note_published)
                if isinstance(move, RaiseBarrier):
                    await self._catalogs.raise_barriers([move.table], self._job.key)
                    continue
            except _TRANSIENT as error:
                # The next try finds out whether this one has published a version.
                if trio.current_time() > give_up_at or (self._services.is_stopping and isinstance(error, CannotConnectNowError)):
                    self._note_event(Interrupted(f"the outcome of the change is not known: {error}"))
            except Exception as error:  # the root of a job, which would otherwise be taken over again and again
                self._note_event(PublishFailed(self._as_failure(error)))
            else:
                if isinstance(move, Publish) and not move.table.pending:
                    self._note_event(self._ended_by(move.table, move.pending))
                return move
            if self.state.phase not in FINAL:
                await trio.sleep(_PAUSE_S)
        return None

    async def _edit(self, editor: CatalogEditor) -> Move | _Gone:
        """Choose the next move, and put its version into the editor.  The transaction may fail, so only stored facts become events."""
        table = editor.catalog.table_by_id(self._job.table_id)
        pending = pending_of(table, self._job.job_id)
        if table is None or pending is None:
            return _Gone(table)
        if pending.is_reverting:
            # If another node has begun to undo the change, its row has the reason.
            error = self.state.error or error_of(await schema_job(self._services.begin(), self._job.job_id) or self._job)
            self._note_event(UndoSeen(error))
        elif self.state.phase in WANTING_UNDO and not can_undo(table, pending):
            self._note_event(TooLate())
        move = next_move(self.state, table, pending, is_barred=table.table_id in editor.catalog.barriers)
        if isinstance(move, Publish):
            self._publishing, editor.job_table_id = move, table.table_id
            editor.replace_table(table, move.table)
            if not move.table.pending:
                self._write_end(move, editor)
            elif move.pending.is_reverting and not pending.is_reverting:
                self._write_row(row_of(self.state, self._job, self._services.now()), editor)
        return move

    def _write_end(self, last: Publish, editor: CatalogEditor) -> None:
        if last.pending.is_reverting:
            # The sequences of new columns came with the first version, and the columns themselves perhaps never.
            editor.remove_columns_sequences(decode_target(last.pending.target), last.table)
        if self._keeps_row:
            self._write_row(self._row_after(self._ended_by(last.table, last.pending)), editor)
        else:
            editor.rows[self._job.key] = None

    def _write_row(self, job: SchemaJob, editor: CatalogEditor) -> None:
        async def write(txn: Transaction) -> None:
            put_job(txn, job)

        editor.before_commit = write

    def _note_published(self) -> None:
        move = self._publishing
        assert move is not None, "only a version changes the catalogue"
        if move.pending.is_reverting:
            assert self.state.error is not None, "a change is undone for a reason"
            self._note_event(UndoSeen(self.state.error))
        elif not move.table.pending:
            self._committed()

    def _ended_by(self, table: TableDescriptor, pending: PendingChange) -> Ended:
        """Return the event of a last version that this node stores.  The change has ended in the direction that the descriptor had."""
        return Ended(table, msgspec.structs.replace(self._job, state=JobState.REVERTING if pending.is_reverting else JobState.RUNNING))

    def _row_after(self, ended: Ended) -> SchemaJob:
        """Return the job's row with its result.  The state itself changes only when that is stored."""
        return row_of(step(self.state, ended), self._job, self._services.now())

    async def _learn_outcome(self, table: TableDescriptor | None) -> None:
        """Find out how the change has ended, if this node does not know that it has published the last version."""
        try:
            txn = self._services.begin()
            ended = Ended(table, await schema_job(txn, self._job.job_id), self._versions)
            if ended.row is not None and not ended.row.state.has_ended:
                # DROP ends the change.  TRUNCATE completes it, or finishes undoing it.
                put_job(txn, self._row_after(ended))
                await txn.commit()
        except PortError as error:
            self._note_event(Interrupted(f"the outcome of the change is not known: {error}"))
            return
        self._note_event(ended)
        if self.state.phase is Phase.SUCCEEDED:
            self._committed()

    # ---- Work ----

    async def _work(self, works: Sequence[Work], table: TableDescriptor) -> None:
        """Do work until it ends or the phase changes, and note how it has ended."""
        self._working = trio.CancelScope()
        try:
            with self._working:
                await self._do_all(works, table)
        except ChangeGoneError:
            self._note_event(WorkOutdated())
        except SqlError as error:
            is_transient = isinstance(error, CannotConnectNowError | UnknownOutcomeError)
            if self._services.is_stopping:
                self._note_event(Interrupted(_STOPPING))  # the error may come from the stop
            elif is_transient and trio.current_time() < self._progressed_at + UNAVAILABLE_S:
                self._job = msgspec.structs.replace(self._job, rows=0)
                await trio.sleep(_PAUSE_S)  # the next round does the work again
            elif await self._is_adopted():
                self._note_event(Adopted())
            else:
                if self.state.phase is Phase.REVERTING:
                    await trio.sleep(_PAUSE_S)  # there is no other way, so the next round does the work again
                self._note_event(WorkFailed(error))

    async def _do_all(self, works: Sequence[Work], table: TableDescriptor) -> None:
        """Do the work before the next step beside the table's writers.  Then keep them out, if the steps that follow would fail them."""
        pending = table.pending[0]
        if self._locks is not None and pending.whole is None:
            self._locks.release()
        for work in works:
            await self._do(work, table)
        if self._locks is not None and not pending.is_reverting and fails_writers(table, pending):
            try:
                await self._locks.take()
            except RangeUnavailableError as error:
                raise CannotConnectNowError(f"the table cannot be locked: {error}") from error
        self._note_event(WorkDone(tuple(works)))
        # A change that ends before the next heartbeat would otherwise ignore a CANCEL JOB since the last one.
        with suppress(PortError):
            self._notice_cancel(await schema_job(self._services.begin(), self._job.job_id))

    async def _do(self, work: Work, table: TableDescriptor) -> None:
        """Do some work of the next step.  Raises SqlErrors, ChangeGoneError."""
        catalog = await self._catalogs.acquire()
        self._catalogs.release(catalog.edition)
        database = catalog.descriptor("database", table.database_id)
        assert database is not None, "a table is in a database"

        def is_due(present: Catalog) -> bool:
            found = present.table_by_id(table.table_id)
            pending = pending_of(found, self._job.job_id)
            step = None if found is None or pending is None else step_of(found, pending)
            return step is not None and work in step.work

        try:
            whole = table.pending[0].whole
            if whole is None:
                binder = StatementBinder(catalog, owners_session(table, database.name, catalog), self._services.compile_call).as_root()
                runner = OnlineChunks(self._services, is_due, self._note, self._job.began_us)
                if work.kind is WorkKind.LOAD_INDEX and self._loaded_since is None:
                    self._loaded_since = await runner.reader().read_timestamp()
                await TableWork(table, binder, self._services, runner, self._loaded_since).do(work)
                return
            if not self.has_client:
                await reopen(table, self._services)
            job = StatementJob(self._job, whole, lambda: self._row_after(self._ended_by(table, table.pending[0])), self._note)
            await job.run(database.name, self._services)
        except (PortError, CorruptionError) as error:
            raise to_sql_error(error, catalog, Access(catalog, ROOT.name, ROOT)) from error
        except SqlError, ChangeGoneError:
            raise
        except Exception as error:  # the root of a job's work: a bug undoes the change
            raise self._as_failure(error) from error

    def _as_failure(self, error: Exception) -> SqlError:
        """Return the error for which the change is undone.  Log one that is a bug."""
        if isinstance(error, SqlError):
            return error
        log.error("internal error in schema change %d", self._job.job_id, exc_info=error)
        return InternalError("internal error", hint=f"The log of the node has more, under job {self._job.job_id}; please report it.")

    def _note(self, rows: int) -> None:
        self._job = msgspec.structs.replace(self._job, rows=self._job.rows + rows)
        self._progressed_at = trio.current_time()

    # ---- The job's row ----

    async def _keep_claim(self) -> None:
        """Write the heartbeats of a statement's job, until another node adopts it."""
        with self._beating:
            await self._claim.keep(BEAT_S)
            self._note_event(Adopted())

    def _on_heartbeat(self, stored: SchemaJob) -> Fields:
        if stored.state.has_ended:
            return None
        self._keeps_row = True
        self._notice_cancel(stored)
        return {"rows": self._job.rows}

    def _notice_cancel(self, stored: SchemaJob | None) -> None:
        if stored is not None and stored.is_cancelled:
            self._keeps_row = True
            self._note_event(CancelAsked(QueryCanceledError("canceling statement due to CANCEL JOB")))

    async def _is_adopted(self) -> bool:
        """Tell whether another node has taken the job since the last heartbeat."""
        with suppress(PortError):
            stored = await schema_job(self._services.begin(), self._job.job_id)
            return stored is None or stored.node_id != self._job.node_id
        return False

    async def _ask_to_undo(self) -> None:
        """Note in the job's row that the change is to be undone, so that another node does so if this one is too slow."""
        while True:
            txn = self._services.begin()
            try:
                stored = await schema_job(txn, self._job.job_id)
                if stored is not None and not stored.state.has_ended:
                    put_job(txn, msgspec.structs.replace(stored, is_cancelled=True))
                    await txn.commit()
                return
            except PortError:
                if self._services.is_stopping:
                    raise
                await trio.sleep(_POLL_S)  # usually a heartbeat has changed the row in between


def is_cancelled() -> bool:
    """Tell whether the running task is being cancelled.  Its exception may be a group of Cancelled."""
    return trio.current_effective_deadline() == -math.inf


def _summary(state: State) -> str:
    """Say for the log how a change has ended at this node."""
    if state.phase is Phase.SUCCEEDED:
        return "has succeeded"
    if state.phase in (Phase.FAILED, Phase.UNKNOWN) and state.error is not None:
        return f"has failed: {reason_of(state.error)}"
    return "goes on at another node"


def owners_session(table: TableDescriptor, database: str, catalog: Catalog) -> SessionState:
    """Return the session in which a job calls the functions of a table: one with the role of its owner."""
    session, owner = SessionState(database=database), catalog.role_by_id(table.owner_id) or ROOT
    session.act_as(session.user, owner.name, RoleIds(role=owner.role_id), is_superuser=owner.is_superuser)
    return session
