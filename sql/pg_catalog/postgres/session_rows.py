"""Rows of the views about the session itself: pg_cursors and pg_prepared_statements."""

from dsdb.sql.catalog.object_ids import type_oid
from dsdb.sql.pg_catalog.postgres.relation_rows import Rows
from dsdb.sql.pg_catalog.postgres.shown import Shown


def cursor_rows(shown: Shown) -> Rows:
    """Yield pg_cursors."""
    for name, cursor in shown.execution.session.cursors.named():
        kind = {"is_holdable": cursor.is_held, "is_binary": cursor.is_binary, "is_scrollable": cursor.is_scrollable is not False}
        yield {"name": name, "statement": cursor.statement, **kind}


def prepared_statement_rows(shown: Shown) -> Rows:
    """Yield pg_prepared_statements: those of PREPARE, and the named ones of the protocol."""
    for name, prepared in shown.execution.session.prepared.items():
        yield {"name": name, "statement": prepared.statement.text, "parameter_types": tuple(map(type_oid, prepared.types))}
