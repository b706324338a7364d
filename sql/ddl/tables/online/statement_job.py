"""Runs an ALTER TABLE that has no steps as the work of a job: in one transaction, at any node.

    the table gets a PendingChange with the statement ─▶ BEGIN ▸ remove the PendingChange ▸ the statement ▸ the job's result ▸ COMMIT

Invariants:
- The statement takes effect once at most, however many nodes run it: its COMMIT fails unless the table still has the PendingChange.
- Until then the table is as it was, so undoing the change only removes the PendingChange.
- The statement runs with the user and the settings of its session, and the user's present rights.

Not here: heartbeats, cancelling and undoing (`online_change`), and closing a table that others keep writing to (`run_alone`).
"""

from collections.abc import Callable

import msgspec

from dsdb.sql.catalog.catalog import IndexGarbage
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import JobStatement, TableDescriptor
from dsdb.sql.catalog.jobs.schema_jobs import SchemaJob, put_job
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.transition import decode_target
from dsdb.sql.errors import QueryCanceledError, UndefinedTableError
from dsdb.sql.parse.parser import parse_statements
from dsdb.sql.parse.schema.alter_table import AlterStatement
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.settings.values import Settings
from dsdb.sql.session.state.session_state import SessionState


def statement_of(execution: Execution) -> JobStatement:
    """Return a running statement as a job stores it."""
    session, usual = execution.session, SessionState().settings
    settings = sorted((name, value) for name, value in session.settings.items() if usual.get(name) != value)
    return JobStatement(text=execution.text, user=session.user, settings=tuple(settings))


class StatementJob:
    """Implements `open_transaction.TransactionJob`.  succeeded: returns the job's row for its end; note: counts rows that were read."""

    def __init__(self, job: SchemaJob, whole: JobStatement, succeeded: Callable[[], SchemaJob], note: Callable[[int], None]) -> None:
        self._job = job
        self._whole = whole
        self._succeeded = succeeded
        self.note = note
        [self._statement] = parse_statements(whole.text)

    async def run(self, database: str, services: Services) -> None:
        """Run the statement, and commit it with the end of the job.  Raises SqlErrors."""
        session = SessionState(database=database, user=self._whole.user)
        session.restore_settings(Settings({**session.settings, **dict(self._whole.settings)}))
        await services.run_job(session, self._statement, self)

    def begin(self, editor: CatalogEditor, names: Names) -> None:
        """Remove the PendingChange in the transaction's draft.  Raises SqlErrors if the statement must not run."""
        tree, job = self._statement.tree, self._job
        assert isinstance(tree, AlterStatement), "only ALTER TABLE has such a job"
        table = names.table(tree.name)
        if table.table_id != job.table_id:
            raise UndefinedTableError(f'"{table.name}" is no longer the name of the table that job {job.job_id} changes')
        if not any(pending.job_id == job.job_id and not pending.is_reverting for pending in table.pending):
            raise QueryCanceledError(f"job {job.job_id} has ended")
        editor.replace_table(table, msgspec.structs.replace(table, version=table.version + 1, pending=()))

    def end(self, txn: Transaction) -> None:
        """Write the result of the job, just before the transaction commits."""
        put_job(txn, self._succeeded())


async def reopen(table: TableDescriptor, services: Services) -> None:
    """Give a table a new version, so that the job's former node cannot commit, and its barrier is gone.

    That node's new indexes become garbage: rows could only be written one by one among what it has left there.
    """
    [pending] = table.pending
    count = decode_target(pending.target).next_index_id - decode_target(pending.first).next_index_id

    async def edit(editor: CatalogEditor) -> None:
        old = editor.catalog.table_by_id(table.table_id)
        if old is not None and old.pending == table.pending:
            editor.replace_table(old, msgspec.structs.replace(old, version=old.version + 1, next_index_id=old.next_index_id + count))
            editor.discarded += [IndexGarbage(old.database_id, old.table_id, old.next_index_id + at) for at in range(count)]

    await services.catalogs.change(edit)
