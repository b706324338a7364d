"""The job that takes a table through the steps of a schema change while statements use it.

    begin_change      first version, with a PendingChange in the descriptor, and the job's row
    OnlineChange.run  next step: its work ▸ publish its version ▸ … ▸ last version, without PendingChange, and the job's result
                          └─ an error, CANCEL JOB, a cancelled statement ─▶ the same, back to the first version

Invariants:
- The catalogue says how far the change has come.  So any node can continue it, and two that do so at the same time do no harm.
- If any node undoes a change, its statement fails.  If the job's row is gone, the table's descriptor tells how the change has ended.
- A node whose job was adopted undoes it only for its client.  Its own errors may come from the work of the other node.
- A transient failure, as when a range has no leader, only repeats the work.  A change that fails otherwise, also by a bug, is
  undone whole.  Once no work is left, it cannot be cancelled any more.
- In `postgres` mode, the client's statement has the table's lock during each step that would fail an open writer (`core.locks`).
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
from dsdb.sql.catalog.compatibility import can_coexist, can_outlive
from dsdb.sql.catalog.descriptors import JobStatement, PendingChange, TableDescriptor
from dsdb.sql.catalog.jobs.claims import Claim, Fields
from dsdb.sql.catalog.jobs.schema_jobs import BEAT_S, STATEMENT_CHARS_MAX, JobState, SchemaJob, encode_job, put_job, schema_job
from dsdb.sql.catalog.key_types import check_key_types
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import ROOT
from dsdb.sql.catalog.transition import Step, Work, WorkKind, decode_target, encode_target, has_arrived, has_work, next_step
from dsdb.sql.ddl.core.locks import JobLocks
from dsdb.sql.ddl.tables.online.chunks import ChangeGoneError, OnlineChunks
from dsdb.sql.ddl.tables.online.statement_job import StatementJob, reopen
from dsdb.sql.ddl.tables.online.table_work import TableWork
from dsdb.sql.errors import (
    CannotConnectNowError,
    DiskFullError,
    InternalError,
    QueryCanceledError,
    SerializationError,
    SqlError,
    UndefinedTableError,
    UnknownOutcomeError,
)
from dsdb.sql.ports.transactions import PortError, RangeUnavailableError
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
_PAUSE_S = 0.2
_POLL_S = 0.02


def begin_change(editor: CatalogEditor, old: TableDescriptor, new: TableDescriptor, text: str, services: Services) -> SchemaJob | None:
    """Put the first version of a change into the editor.  Return its job; None if that version is also the last."""
    assert not old.pending, "a table has one change at a time, and this one would replace the other"
    step = next_step(old, new)
    if step is None:
        return None
    if step.is_last and not step.work and can_coexist(old, step.table):
        editor.replace_table(old, step.table)
        return None
    check_key_types(new)
    job = _new_job(editor, old, text, services)
    pending = PendingChange(job_id=job.job_id, statement=job.statement, target=encode_target(new), first=encode_target(old))
    table = step.table if not step.work and not step.is_last else msgspec.structs.replace(old, version=old.version + 1)
    editor.replace_table(old, msgspec.structs.replace(table, pending=(pending,)))
    return job


def begin_statement_job(
    editor: CatalogEditor, table: TableDescriptor, target: TableDescriptor, statement: JobStatement, services: Services
) -> SchemaJob:
    """Put the begin of a change without steps into the editor, and return its job."""
    job = _new_job(editor, table, statement.text, services)
    pending = PendingChange(
        job_id=job.job_id, statement=job.statement, target=encode_target(target), first=encode_target(table), whole=statement
    )
    editor.replace_table(table, msgspec.structs.replace(table, version=table.version + 1, pending=(pending,)))
    return job


def _new_job(editor: CatalogEditor, table: TableDescriptor, text: str, services: Services) -> SchemaJob:
    job = SchemaJob(
        job_id=editor.catalog.version + 1,
        table_id=table.table_id,
        statement=text[:STATEMENT_CHARS_MAX],
        node_id=services.catalogs.node_id,
        began_us=services.now(),
        beat=MIN_TIMESTAMP,
    )
    editor.rows[job.key] = encode_job(job)
    return job


class _Position(msgspec.Struct, frozen=True):
    """The state of a change.

    work: to do before the next version; needs_barrier: statements cannot use the present version beside the next one; is_over: there is
    no next version.
    """

    table: TableDescriptor | None
    work: tuple[Work, ...] = ()
    needs_barrier: bool = False
    is_over: bool = False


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
        """client: the statement that began it, if that waits; committed: is called when the change can no longer be undone.

        versions: of the table before and after the change, for the client.
        """
        self._versions = versions
        self._claim, self._job = claim, claim.row
        claim.on_heartbeat = self._on_heartbeat
        self._services = services
        self._catalogs = services.catalogs
        self._locks = None if client is None else JobLocks(client)
        self._is_own = client is not None
        self._has_row = client is None or claim.row.beat != MIN_TIMESTAMP
        """Whether the job's row stays after its end.  A statement that ends before its first heartbeat leaves none."""
        self._committed = committed
        self._failure: SqlError | None = _cancelled_by_job() if claim.row.is_cancelled else None
        """Why the change is undone."""
        self._is_ending = False
        """Whether the version that is being published is the last one."""
        self._is_over = False
        self._left = ""
        """Why the change goes on elsewhere, without this node or its client."""
        self._is_lost = False
        """Whether another node has taken over the job."""
        self._is_stuck = False
        """Whether the next version cannot be published, so that the change is undone although no work is left."""
        self._done: set[Work] = set()
        self._loaded_since: Timestamp | None = None
        """A timestamp before the first load of an index at this node."""
        self._progressed_at = trio.current_time()
        self._working = trio.CancelScope()
        self._beating = trio.CancelScope(shield=True)

    async def run(self) -> None:
        """Run the change to its end.  Raises the SqlError for which it was undone.

        *Cancellation* undoes the change of a statement, or waits for its end if it can no longer be undone.  Any other goes on elsewhere,
        and so does that of a statement if the node stops.
        """
        begins = "begins" if self._is_own else "goes on at this node"
        log.info("schema change %d %s: %s", self._job.job_id, begins, " ".join(self._job.statement.split()))
        try:
            await self._run()
        except BaseException:
            has_succeeded = self._is_own and self._is_over and self._failure is None
            if not self._left and not (has_succeeded and is_cancelled()):
                raise
        finally:
            self._catalogs.abandon_barriers(self._job.key)
            log.info("schema change %d %s", self._job.job_id, self._outcome())
        if self._left:
            hint = f"The change is job {self._job.job_id}, which another node leads to its end: see SHOW JOBS."
            raise UnknownOutcomeError(self._left, hint=hint)
        if self._failure is not None:
            raise self._failure

    def _outcome(self) -> str:
        """Say for the log how the change has ended here."""
        if self._failure is not None and not self._left:
            return f"has failed: {_reason(self._failure)}"
        is_elsewhere = self._left or (is_cancelled() and not self._is_ending)
        return "goes on at another node" if is_elsewhere else "has succeeded"

    async def _run(self) -> None:
        async with trio.open_nursery() as nursery:
            if self._is_own:  # the job runner keeps the claim of an adopted job
                nursery.start_soon(self._keep_claim)
            try:
                await self._run_steps()
            except BaseException:
                if self._is_own and self._services.is_stopping:
                    self._left = _STOPPING
                if self._left or not self._is_own or not is_cancelled():
                    raise
                self._failure = self._failure or QueryCanceledError("canceling statement due to user request")
                with trio.move_on_after(FINISH_S) as finishing:
                    finishing.shield = True
                    self._left = "whether the change is undone is not known"
                    await self._ask_to_undo()
                    self._left = ""
                    await self._run_steps()
                raise
            finally:
                self._beating.cancel()

    async def _run_steps(self) -> None:
        """Go on to the end of the change, or back to its begin if `_failure` is set."""
        while not (position := await self._advance()).is_over:
            assert position.table is not None, "else it is over"
            if self._is_lost:
                await trio.sleep(_POLL_S)
                continue
            self._working = trio.CancelScope()
            try:
                with self._working:
                    if position.work:
                        await self._do_all(position.work, position.table)
            except ChangeGoneError:
                self._done.clear()
            except SqlError as error:
                if self._services.is_stopping:
                    self._left = _STOPPING  # the error may come from the stop
                    return
                is_transient = isinstance(error, CannotConnectNowError | UnknownOutcomeError)
                if is_transient and trio.current_time() < self._progressed_at + UNAVAILABLE_S:
                    self._job = msgspec.structs.replace(self._job, rows=0)
                    await trio.sleep(_PAUSE_S)  # the next round does the work again
                elif await self._is_adopted():
                    self._is_lost = True
                else:
                    if self._failure is not None:
                        await trio.sleep(_PAUSE_S)
                    self._failure = self._failure or error
        if not self._is_ending:
            try:
                await self._learn_outcome(position.table)
            except PortError as error:
                if not self._is_own:
                    raise
                self._left = f"the outcome of the change is not known: {error}"
                return
        self._is_over = True

    # ---- Versions ----

    async def _advance(self) -> _Position:
        """Publish the next version whose work is done.  Return the work before the one after it."""
        give_up_at = trio.current_time() + UNAVAILABLE_S
        while True:
            try:
                position = await self._catalogs.change(self._edit, committed=self._note_published)
                if not position.needs_barrier:
                    return position
                assert position.table is not None, "it is to be barred"
                await self._catalogs.raise_barriers([position.table], self._job.key)
                continue
            except (CannotConnectNowError, SerializationError, UnknownOutcomeError, DiskFullError) as error:
                # The next try finds out whether this one has published a version.
                if trio.current_time() > give_up_at or (self._services.is_stopping and isinstance(error, CannotConnectNowError)):
                    self._failure = UnknownOutcomeError(
                        f"the outcome of the change is not known: {error}", hint=f"It goes on as job {self._job.job_id}: see SHOW JOBS."
                    )
                    self._is_ending = True
                    return _Position(None, is_over=True)
            except Exception as error:  # the root of a job, which would otherwise be taken over again and again
                if self._is_stuck or isinstance(error, PortError):
                    raise
                self._is_stuck, self._failure = True, self._failure or self._as_failure(error)
            await trio.sleep(_PAUSE_S)

    async def _edit(self, editor: CatalogEditor) -> _Position:
        self._is_ending = False
        table = editor.catalog.table_by_id(self._job.table_id)
        pending = None if table is None else _pending(table, self._job.job_id)
        if table is None or pending is None:
            return _Position(table, is_over=True)
        if pending.is_reverting and self._failure is None:
            # Another node has begun to undo the change, and this one may publish its last version.
            self._failure = _error_of(await schema_job(self._services.begin(), self._job.job_id) or self._job)
        if self._failure is not None and not pending.is_reverting:
            if self._is_stuck or pending.whole is not None or has_work(table, decode_target(pending.target)):
                pending = msgspec.structs.replace(pending, is_reverting=True)
                editor.rows[self._job.key] = encode_job(self._described(JobState.REVERTING))
            else:
                self._failure = None  # it is too late to undo the change
        elif self._is_lost:
            return _Position(table)
        step = _next_step(table, pending)
        if step is not None and (pending.whole is not None or not self._done.issuperset(step.work)):
            return _Position(table, step.work)
        new = msgspec.structs.replace(table, version=table.version + 1) if step is None else step.table
        if not can_coexist(table, new) and table.table_id not in editor.catalog.barriers:
            return _Position(table, needs_barrier=True)
        self._is_ending = step is None or step.is_last
        new = msgspec.structs.replace(new, pending=() if self._is_ending else (pending,))
        editor.replace_table(table, new)
        if self._is_ending:
            if pending.is_reverting:
                # The sequences of new columns came with the first version, and the columns themselves perhaps never.
                editor.remove_columns_sequences(decode_target(pending.target), new)
            state = self._result() if pending.is_reverting else JobState.SUCCEEDED
            editor.rows[self._job.key] = encode_job(self._described(state)) if self._has_row else None
            return _Position(new, is_over=True)
        following = _next_step(new, pending)
        return _Position(new, () if following is None else following.work)

    def _note_published(self) -> None:
        if self._is_ending and self._failure is None:
            self._committed()

    def _described(self, state: JobState) -> SchemaJob:
        """Return the job's row in another state."""
        job = msgspec.structs.replace(self._job, state=state, ended_us=self._services.now() if state.has_ended else 0)
        if self._failure is not None:
            job = msgspec.structs.replace(job, why=_reason(self._failure), sqlstate=self._failure.sqlstate)
        return job

    def _result(self) -> JobState:
        """Return the state of the job once it is undone."""
        sqlstate = self._job.sqlstate if self._failure is None else self._failure.sqlstate
        return JobState.CANCELLED if sqlstate == QueryCanceledError.sqlstate else JobState.FAILED

    # ---- Work ----

    async def _do_all(self, works: Sequence[Work], table: TableDescriptor) -> None:
        """Do the work before the next step beside the table's writers.  Then keep them out, if the steps that follow would fail them."""
        pending = table.pending[0]
        if self._locks is not None and pending.whole is None:
            self._locks.release()
        for work in works:
            await self._do(work, table)
        if self._locks is not None and not pending.is_reverting and _fails_writers(table, pending):
            try:
                await self._locks.take()
            except RangeUnavailableError as error:
                raise CannotConnectNowError(f"the table cannot be locked: {error}") from error
        self._done.update(works)
        await self._look_for_cancel()

    async def _do(self, work: Work, table: TableDescriptor) -> None:
        """Do some work of the next step.  Raises SqlErrors, ChangeGoneError."""
        catalog = await self._catalogs.acquire()
        self._catalogs.release(catalog.edition)
        database = catalog.descriptor("database", table.database_id)
        assert database is not None, "a table is in a database"

        def is_due(present: Catalog) -> bool:
            found = present.table_by_id(table.table_id)
            pending = None if found is None else _pending(found, self._job.job_id)
            step = None if found is None or pending is None else _next_step(found, pending)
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
            if not self._is_own:
                await reopen(table, self._services)
            await StatementJob(self._job, whole, lambda: self._described(JobState.SUCCEEDED), self._note).run(database.name, self._services)
        except (PortError, CorruptionError) as error:
            raise to_sql_error(error, catalog, Access(catalog, ROOT.name, ROOT)) from error
        except (SqlError, ChangeGoneError):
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
        """Write the heartbeats of a statement's job.  If another node adopts it, only wait for the outcome."""
        with self._beating:
            await self._claim.keep(BEAT_S)
            self._is_lost = True
            self._working.cancel()

    def _on_heartbeat(self, stored: SchemaJob) -> Fields:
        if stored.state.has_ended:
            return None
        self._has_row = True
        if stored.is_cancelled and self._failure is None:
            self._failure = _cancelled_by_job()
            self._working.cancel()
        return {"rows": self._job.rows}

    async def _is_adopted(self) -> bool:
        """Tell whether another node has taken the job since the last heartbeat."""
        with suppress(PortError):
            stored = await schema_job(self._services.begin(), self._job.job_id)
            return stored is None or stored.node_id != self._job.node_id
        return False

    async def _look_for_cancel(self) -> None:
        """Notice a CANCEL JOB since the last heartbeat.  Otherwise a change that ends before the next one would ignore it."""
        with suppress(PortError):
            stored = await schema_job(self._services.begin(), self._job.job_id)
            if stored is not None and stored.is_cancelled and self._failure is None:
                self._failure, self._has_row = _cancelled_by_job(), True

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

    async def _learn_outcome(self, table: TableDescriptor | None) -> None:
        """Find out how the change has ended, if it was not here."""
        txn = self._services.begin()
        stored = await schema_job(txn, self._job.job_id)
        if stored is None:
            # It has ended here, in an attempt whose outcome was not known at first, or so long ago that its row was deleted.
            self._learn_from_table(table)
            return
        if not stored.state.has_ended:
            # DROP ends the change.  TRUNCATE completes it, or finishes undoing it.
            if table is None:
                self._failure = UndefinedTableError("the table was dropped before its change was complete")
            elif stored.state is JobState.REVERTING:
                self._failure = self._failure or _error_of(stored)
            state = JobState.SUCCEEDED if self._failure is None else self._result()
            stored = self._described(state)
            put_job(txn, stored)
            await txn.commit()
        if stored.state is JobState.SUCCEEDED:
            self._failure = None
            self._committed()
        elif self._failure is None:
            self._failure = _error_of(stored)

    def _learn_from_table(self, table: TableDescriptor | None) -> None:
        """Find out by its descriptor how a change has ended."""
        has_succeeded = None if table is None or self._versions is None else has_arrived(table, *self._versions)
        if has_succeeded:
            self._failure = None
            self._committed()
        elif has_succeeded is None:
            self._failure = UnknownOutcomeError(
                "the outcome of the change is not known: its job is no longer listed, and the table was changed again or dropped",
                hint="Look at the table before you run the statement again.",
            )
        elif self._failure is None:
            self._failure = SerializationError(
                "another node has undone the change, and its job with the reason is no longer listed", hint="Run the statement again."
            )


def is_cancelled() -> bool:
    """Tell whether the running task is being cancelled.  Its exception may be a group of Cancelled."""
    return trio.current_effective_deadline() == -math.inf


def _pending(table: TableDescriptor, job_id: int) -> PendingChange | None:
    return next((pending for pending in table.pending if pending.job_id == job_id), None)


def _next_step(table: TableDescriptor, pending: PendingChange) -> Step | None:
    """Return the next step of a change, or of its way back."""
    if pending.whole is not None:
        return None if pending.is_reverting else Step((Work(WorkKind.RUN_STATEMENT, pending.job_id),), table, is_last=True)
    return next_step(table, decode_target(pending.first if pending.is_reverting else pending.target))


def _fails_writers(table: TableDescriptor, pending: PendingChange) -> bool:
    """Tell whether the steps from a version up to the next work make writes under that version invalid."""
    step, later = None if pending.whole is not None else _next_step(table, pending), table
    while step is not None and (later is table or not step.work):
        later = step.table
        step = _next_step(later, pending)
    return not can_outlive(table, later, has_written=True)


def _cancelled_by_job() -> SqlError:
    return QueryCanceledError("canceling statement due to CANCEL JOB")


def _reason(error: SqlError) -> str:
    """Return the message of an error, with the detail that names the row at fault."""
    return f"{error.message}: {error.detail}" if error.detail else error.message


def _error_of(job: SchemaJob) -> SqlError:
    """Return the error that ended a job on another node."""
    kinds = {kind.sqlstate: kind for kind in SqlError.__subclasses__()}
    return kinds.get(job.sqlstate, SqlError)(job.why)


def owners_session(table: TableDescriptor, database: str, catalog: Catalog) -> SessionState:
    """Return the session in which a job calls the functions of a table: one with the role of its owner."""
    session, owner = SessionState(database=database), catalog.role_by_id(table.owner_id) or ROOT
    session.act_as(session.user, owner.name, RoleIds(role=owner.role_id), is_superuser=owner.is_superuser)
    return session
