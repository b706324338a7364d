"""The error for a transaction block whose statement or commit has failed in the layers below, and was not replayed with success."""

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.rights import Access
from dsdb.sql.errors import SerializationError, SqlError
from dsdb.sql.passwords.hiding import without_passwords
from dsdb.sql.ports.transactions import CommitDisturbedError, PortError, TransactionRetryError
from dsdb.sql.session.context.port_failures import RETRY_HINT, BarredTableError, to_sql_error
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.settings.values import Settings
from dsdb.sql.session.state.conflicts import shortened
from dsdb.sql.session.state.open_transaction import OpenTransaction
from dsdb.storage.errors import CorruptionError, KeyFormatError
from dsdb.storage.keys import decode_index_prefix

with deferrable_imports():
    from dsdb.sql.pg_catalog.redaction import may_watch

MODE_HINT = f"{RETRY_HINT} With isolation_mode = 'postgres', transactions wait for each other instead, as in READ COMMITTED."


async def error_of_txn_block(
    error: PortError | CorruptionError | BarredTableError,
    settings: Settings,
    transaction: OpenTransaction,
    catalog: Catalog,
    services: Services,
) -> SqlError:
    """Return the client's error.  settings: those in the transaction.  It may ask other nodes, so release the locks before."""
    if isinstance(error, BarredTableError):
        table = catalog.table_by_id(error.table_id)
        assert table is not None, "its plan uses it"
        message = f'could not serialize access: table "{table.name}" is being changed by another transaction'
        return SerializationError(message, hint=RETRY_HINT)
    access = Access(catalog, settings["session_authorization"] if settings["role"] == "none" else settings["role"])
    found = to_sql_error(error, catalog, access, transaction.statements)
    if isinstance(error, TransactionRetryError) and not isinstance(error, CommitDisturbedError):
        lines = [found.detail, await _other_statement(error, catalog, access, services)]
        if transaction.differing is not None:
            lines.append(f"A replay gave another result for: {without_passwords(shortened(transaction.differing))}")
        found.detail = "\n".join(filter(None, lines))
        if not transaction.is_postgres_mode:
            found.hint = MODE_HINT
    return found


async def _other_statement(error: TransactionRetryError, catalog: Catalog, access: Access, services: Services) -> str | None:
    if error.key is None or error.ts is None:
        return None
    try:
        table_id = decode_index_prefix(error.key)[1]
    except KeyFormatError:
        return None
    writer = services.commits.writer(error.ts, table_id) or await services.cluster.writer(error.ts, table_id)
    if writer is None or not may_watch(writer.user, catalog, access):
        return None
    return f"The other transaction (process {writer.pid}) wrote to the table with: {writer.statement}"
