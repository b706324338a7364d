"""Commits the session's temporary objects: ON COMMIT, and their new descriptors."""

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.draft import CatalogDraft, empty_draft
from dsdb.sql.catalog.temporary import split_draft, write_own
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.state.open_transaction import OpenTransaction
from dsdb.sql.session.state.session_state import SessionState

with deferrable_imports():
    from dsdb.sql.ddl.tables.row_copies import with_new_indexes

DELETE_ROWS = "delete rows"
DROP = "drop"
"""Values of `TableDescriptor.on_commit`."""


class TemporaryCommit:
    """Prepares a commit before it is sent, and finishes it after its success."""

    def __init__(self, session: SessionState, transaction: OpenTransaction, services: Services) -> None:
        self._session = session
        self._transaction = transaction
        self._services = services
        self._changed = session.temporary

    def prepare(self) -> CatalogDraft | None:
        """Write what the commit needs for temporary objects.  Return the changes of the shared catalogue, None without any."""
        transaction, session = self._transaction, self._session
        draft = _with_commit_actions(transaction)
        if draft is None or draft.is_empty:
            return None
        if draft.catalog.temporary_schema_id is None:
            return draft
        shared, own = split_draft(draft)
        _check_references(shared, own)
        if own.changes or own.discarded:
            for (_, number), (_, sequence) in own.changes.items():
                if isinstance(sequence, SequenceDescriptor) and number in draft.own_sequences:
                    transaction.own_sequences.store(sequence, transaction.txn)
            self._services.temporary_schemas.add(draft.catalog.temporary_schema_id)
            self._changed = write_own(transaction.txn, own, session.temporary, session.node_id)
            transaction.has_written = True
        return None if shared.is_empty else shared

    def finish(self) -> None:
        """Show the new objects to the session's next statements."""
        self._session.temporary = self._changed


def _check_references(shared: CatalogDraft, own: CatalogDraft) -> None:
    """Check that no shared table uses a temporary sequence, which others cannot see."""
    schema_id, catalog = own.catalog.temporary_schema_id, own.catalog
    for _, table in shared.changes.values():
        if isinstance(table, TableDescriptor):
            for column in table.columns:
                sequence = catalog.sequence_by_id(column.identity.sequence_id) if column.identity is not None else None
                if sequence is not None and sequence.schema_id == schema_id:
                    raise FeatureNotSupportedError(
                        f'the default of column "{column.name}" of table "{table.name}" uses a temporary sequence',
                        hint="Other sessions cannot use it.",
                    )


def _with_commit_actions(transaction: OpenTransaction) -> CatalogDraft | None:
    """Return the transaction's draft, in which temporary tables are emptied or dropped as ON COMMIT says."""
    catalog, draft = transaction.shown_catalog, transaction.draft
    if catalog is None or catalog.temporary_schema_id is None:
        return draft
    editor = CatalogEditor(catalog, _no_id)
    schema = catalog.schema_by_id(catalog.temporary_schema_id)
    assert schema is not None, "it exists until the session ends"
    for relation in catalog.relations(schema.database_id):
        if not isinstance(relation, TableDescriptor) or relation.schema_id != schema.schema_id:
            continue
        if _is_dropped(relation.table_id, catalog):
            editor.remove_table(relation)
        elif relation.on_commit == DELETE_ROWS and relation.table_id in transaction.written:
            editor.replace_table(relation, msgspec.structs.replace(with_new_indexes(relation), version=relation.version + 1))
        rules = tuple([each for each in relation.rules if each.target is None or not _is_dropped(each.target.table_id, catalog)])
        if rules != relation.rules and (kept := editor.current(relation)) is not None:
            editor.put(msgspec.structs.replace(kept, rules=rules))
    return (draft or empty_draft(catalog)).edited(editor) if editor.is_changed else draft


def _is_dropped(table_id: int, catalog: Catalog) -> bool:
    """Tell whether a table, or one above it, was created with ON COMMIT DROP."""
    return any(each is not None and each.on_commit == DROP for each in map(catalog.table_by_id, (table_id, *catalog.ids_above(table_id))))


async def _no_id() -> int:
    raise AssertionError("it creates nothing")
