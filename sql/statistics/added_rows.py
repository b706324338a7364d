"""Counts the rows that a session adds to tables and changes in them, until a commit makes them visible to a survey."""

from collections.abc import Iterable

from dsdb.sql.catalog.descriptors import TableDescriptor


class AddedRows:
    """One for each session.  Rows that a rollback to a savepoint has undone still count, which makes an estimate a little worse."""

    def __init__(self) -> None:
        self._tables: dict[int, tuple[TableDescriptor, int, int]] = {}
        """By table id: its latest descriptor, its changed rows, and its inserted less its deleted rows."""

    def add(self, table: TableDescriptor, changed: int, added: int) -> None:
        """Count rows.  Those from before a TRUNCATE no longer count."""
        before = self._tables.get(table.table_id)
        if before is not None and (before[0] is table or before[0].rows_id == table.rows_id):
            changed, added = changed + before[1], added + before[2]
        self._tables[table.table_id] = table, changed, added

    def take(self) -> Iterable[tuple[TableDescriptor, int, int]]:
        """Return the counts, and forget them: after a commit or a rollback."""
        tables, self._tables = self._tables, {}
        return tables.values()
