"""The versions of a table that a job publishes: the first one, and the next move from any stored one.  No function here does I/O.

    begin_change  the first version, with a PendingChange in the descriptor, and the job's row
    next_move     the job's state and the stored descriptor ─▶ do work │ raise a barrier │ publish a version │ wait

Invariants:
- The descriptor says how far a change has come, and in which direction it goes.  So any node can continue it.
- A version is published only by a node that has done its work, and behind a barrier unless it can coexist with the one before.

Not here: the steps between two versions of a table (`catalog.transition`).
"""

from typing import TypeAlias

import msgspec

from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.compatibility import can_coexist, can_outlive
from dsdb.sql.catalog.descriptors import JobStatement, PendingChange, TableDescriptor
from dsdb.sql.catalog.jobs.schema_jobs import STATEMENT_CHARS_MAX, SchemaJob, encode_job
from dsdb.sql.catalog.key_types import check_key_types
from dsdb.sql.catalog.transition import Step, Work, WorkKind, decode_target, encode_target, has_work, next_step
from dsdb.sql.ddl.tables.online.job_states import WAITING, WANTING_UNDO, State
from dsdb.sql.session.context.services import Services
from dsdb.storage.timestamp import MIN_TIMESTAMP


class DoWork(msgspec.Struct, frozen=True):
    """Do the work before the next version.  table: the stored version, like that of the next two moves."""

    table: TableDescriptor
    work: tuple[Work, ...]


class RaiseBarrier(msgspec.Struct, frozen=True):
    """Keep statements from the table, because they cannot use it beside the next version."""

    table: TableDescriptor


class Wait(msgspec.Struct, frozen=True):
    """Leave the next version to the node that has adopted the job."""

    table: TableDescriptor


class Publish(msgspec.Struct, frozen=True):
    """Store the next version, and then do the work that follows it.

    table: has no PendingChange if it is the last version; pending: the change, with the direction that this version takes.
    """

    table: TableDescriptor
    pending: PendingChange
    work: tuple[Work, ...] = ()


Move: TypeAlias = DoWork | RaiseBarrier | Wait | Publish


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


def next_move(state: State, table: TableDescriptor, pending: PendingChange, *, is_barred: bool) -> Move:
    """Return what a node does next about the stored version of a table.  is_barred: a barrier keeps statements from it."""
    if state.phase in WAITING:
        return Wait(table)
    begins_undo = state.phase in WANTING_UNDO
    if begins_undo:
        pending = msgspec.structs.replace(pending, is_reverting=True)
    step = step_of(table, pending)
    unchanged = msgspec.structs.replace(table, version=table.version + 1)
    new = unchanged if step is None else step.table
    first: Move | None = None
    if step is not None and (pending.whole is not None or not state.done.issuperset(step.work)):
        first = DoWork(table, step.work)
    elif not can_coexist(table, new) and not is_barred:
        first = RaiseBarrier(table)
    if first is not None:
        # All nodes must see the new direction before one of them works in it.
        return Publish(msgspec.structs.replace(unchanged, pending=(pending,)), pending) if begins_undo else first
    if step is None or step.is_last:
        return Publish(msgspec.structs.replace(new, pending=()), pending)
    new = msgspec.structs.replace(new, pending=(pending,))
    following = step_of(new, pending)
    return Publish(new, pending, () if following is None else following.work)


def pending_of(table: TableDescriptor | None, job_id: int) -> PendingChange | None:
    """Return the unfinished change of a job; None if the table no longer has it, or was dropped."""
    return None if table is None else next((pending for pending in table.pending if pending.job_id == job_id), None)


def can_undo(table: TableDescriptor, pending: PendingChange) -> bool:
    """Tell whether a change has removed nothing yet, which it does only after all its work."""
    return pending.whole is not None or has_work(table, decode_target(pending.target))


def step_of(table: TableDescriptor, pending: PendingChange) -> Step | None:
    """Return the next step of a change, or of its way back."""
    if pending.whole is not None:
        return None if pending.is_reverting else Step((Work(WorkKind.RUN_STATEMENT, pending.job_id),), table, is_last=True)
    return next_step(table, decode_target(pending.first if pending.is_reverting else pending.target))


def fails_writers(table: TableDescriptor, pending: PendingChange) -> bool:
    """Tell whether the steps from a version up to the next work make writes under that version invalid."""
    step, later = None if pending.whole is not None else step_of(table, pending), table
    while step is not None and (later is table or not step.work):
        later = step.table
        step = step_of(later, pending)
    return not can_outlive(table, later, has_written=True)
