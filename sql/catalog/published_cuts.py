"""Cuts the writes of a transaction to a published table into parts, at the schema changes that alter how they are sent.

    UPDATE t ▸ cut ▸ ALTER TABLE t ALTER n TYPE … ▸ UPDATE t ▸ cut ▸ ALTER TABLE t RENAME … ▸ COMMIT

All rows of a transaction have one timestamp, so a stream cannot see which came before a schema change.  The commit therefore stores each
`Cut`, with the catalogue of its moment, and the stream sends each part under that (`dsdb.publishing.commit_stream`).

Invariants:
- Each part of a table's writes is in a primary index of its own.  A write that would mix two parts is refused.
- The rows that a rewrite writes belong to no part.
"""

from collections.abc import Set

import msgspec

from dsdb.sql.catalog.catalog import Catalog, Changes
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.catalog_rows import Cut, stored_rows
from dsdb.sql.catalog.code.publications import PublicationDescriptor
from dsdb.sql.catalog.descriptors import SchemaDescriptor, TableDescriptor
from dsdb.sql.catalog.draft import CatalogDraft
from dsdb.sql.catalog.published_tables import sent_as
from dsdb.sql.catalog.row_layouts import is_rewritten
from dsdb.sql.catalog.temporary import has_temporary
from dsdb.sql.errors import FeatureNotSupportedError


def edited_with_cuts(draft: CatalogDraft, editor: CatalogEditor, written: Set[int]) -> CatalogDraft:
    """Return a draft with an editor's changes, and the cuts that they need.  written: ids of the tables that were written before."""
    edited, changes = draft.edited(editor), editor.changes
    before, after = draft.catalog, edited.catalog
    concerned = _concerned_tables(draft, changes, after, written)
    tables = [each for each in concerned if each.partition_key is None and _needs_cut(each, draft, after, written)]
    if not tables:
        return msgspec.structs.replace(edited, uncut=draft.uncut.union(changes))
    news = {key: before.descriptor(*key) for key in sorted(draft.uncut) if key[0] != "role"}
    rows = stored_rows({key: new for key, new in news.items() if not has_temporary({key: (None, new)}, before)})
    cuts = [Cut(table.table_id, table.rows_id, () if at else rows) for at, table in enumerate(tables)]
    return msgspec.structs.replace(edited, cuts=(*draft.cuts, *cuts), uncut=frozenset(changes))


def _concerned_tables(draft: CatalogDraft, changes: Changes, after: Catalog, written: Set[int]) -> list[TableDescriptor]:
    """Return the changed tables with their descendants.  A changed publication or schema concerns all that the transaction has touched."""
    before = draft.catalog
    found = {each.table_id: each for kind, number in changes if kind == "table" for each in before.family(number)}
    for old, new in changes.values():
        changed = old or new
        if isinstance(changed, PublicationDescriptor | SchemaDescriptor) and _has_publications(changed.database_id, before, after):
            ids = [*written, *[cut.table_id for cut in draft.cuts], *[number for kind, number in draft.changes if kind == "table"]]
            found |= {each.table_id: each for each in before.in_order(before.tables_among(ids)) if not each.is_view}
    return list(found.values())


def _has_publications(database_id: int, *versions: Catalog) -> bool:
    return any(each.publications(database_id) for each in versions)


def _needs_cut(table: TableDescriptor, draft: CatalogDraft, after: Catalog, written: Set[int]) -> bool:
    first, _ = draft.changes.get(("table", table.table_id), (table, None))
    new, last = after.table_by_id(table.table_id), last_cut(draft, table)
    moves = new is not None and new.rows_id != table.rows_id
    has_changes = table.table_id in written or (isinstance(first, TableDescriptor) and first.rows_id != table.rows_id)
    if not (has_changes or last or (new is not None and is_rewritten(table, new))):
        return False
    was, will = sent_as(table, draft.catalog), () if new is None else sent_as(new, after)
    if first is None and last is None and (not was or (new is None and table.partition_of is None)):
        return False  # no subscriber has this new table yet: it is sent whole, or not at all
    if moves:
        return bool(was or will or last)
    differs = was != will or (bool(was) and _reuses_column_name(first, table, new))
    return differs and not (last is not None and last.copy_id and not last.is_followed)


def _reuses_column_name(first: object, old: TableDescriptor, new: TableDescriptor | None) -> bool:
    """Tell whether a change renames a column to the name that another one had when the transaction began.

    Subscribers match columns by name, so under that name earlier writes would go into the wrong column.
    """
    if new is None or not isinstance(first, TableDescriptor):
        return False
    owners = {column.name: column.column_id for column in first.columns}
    names = {column.column_id: column.name for column in old.columns if not column.hidden}
    renamed = [column for column in new.columns if names.get(column.column_id, column.name) != column.name]
    return any(owners.get(column.name, column.column_id) != column.column_id for column in renamed)


def last_cut(draft: CatalogDraft | None, table: TableDescriptor) -> Cut | None:
    """Return the latest cut of a table."""
    return next((cut for cut in reversed(draft.cuts if draft else ()) if cut.table_id == table.table_id), None)


def note_write(draft: CatalogDraft, table: TableDescriptor) -> None:
    """Note that a statement has changed rows of a table.  Raises FeatureNotSupportedError."""
    if (cut := last_cut(draft, table)) is None:
        return
    if cut.rows_id == table.rows_id:
        raise FeatureNotSupportedError(
            f'cannot write to table "{table.name}" both before and after a change of how it is published',
            detail="The transaction has changed its name, its parent or its publications, or given one column the name of another.",
            hint="Make that change before all writes to the table or after them, or commit first.",
        )
    cut.is_followed = True
