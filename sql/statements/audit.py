"""Writes statements to the node's audit log: changes of roles, rights and schemas, and uses of tables that are marked.

    ALTER TABLE t SET (audit = 'read, write')

A statement in a transaction is noted when it has run, whether or not the transaction is rolled back later.
"""

from collections.abc import Collection

from dsdb.sql.bind.context.effects import catalog_change
from dsdb.sql.errors import InsufficientPrivilegeError, SqlError
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.passwords.hiding import without_passwords
from dsdb.sql.ports.audit import AuditSink
from dsdb.sql.session.context.execution import Execution

TEXT_CHARS_MAX = 10_000
READ, WRITE = "read", "write"


def note_statement(audit: AuditSink, execution: Execution, statement: ParsedStatement, table_ids: Collection[int]) -> None:
    """Note a statement that has run.  table_ids: the tables that its plan uses."""
    if catalog_change(statement) is not None:
        _note(audit, execution, "change", "ok")
        return
    tables = [execution.catalog.table_by_id(table_id) for table_id in sorted({*table_ids, *execution.attempt.written})]
    uses = [
        (WRITE if table.table_id in execution.attempt.written else READ, table) for table in tables if table is not None and table.audited
    ]
    kinds = {kind for kind, table in uses if kind in table.audited}
    for kind in sorted(kinds):
        _note(audit, execution, kind, "ok")


def note_failure(audit: AuditSink, execution: Execution, statement: ParsedStatement, error: SqlError) -> None:
    """Note a change that has failed, or a statement that its user had no right to run."""
    if catalog_change(statement) is not None:
        _note(audit, execution, "change", error.sqlstate)
    elif isinstance(error, InsufficientPrivilegeError):
        _note(audit, execution, "denied", error.sqlstate)


def _note(audit: AuditSink, execution: Execution, kind: str, outcome: str) -> None:
    session = execution.session
    if session.transaction is not None and session.transaction.job is not None:
        return  # the statement that has begun the job is noted
    user = session.login_user if session.current_user == session.login_user else f"{session.login_user} as {session.current_user}"
    what = without_passwords(execution.text[:TEXT_CHARS_MAX])
    audit.note(user=user, database=session.database, host=session.host, kind=kind, what=what, outcome=outcome)
