"""Counts the rows that a session adds to tables and changes in them, until a commit makes them visible to a survey.

No survey sees the rows of a temporary table or of an open transaction.  So these counts also tell the planner how large such tables are.
"""

from collections.abc import Iterable

from dsdb.sql.catalog.descriptors import TableDescriptor

LARGE_ROWS = 4_096
"""The planner's default suits a query whose tables are all smaller."""
TEMPORARY_MAX = 256
"""Temporary tables whose rows are counted.  The counts are not told of dropped ones."""


class AddedRows:
    """One for each session.  Rows that a rollback to a savepoint has undone still count, which makes an estimate a little worse."""

    def __init__(self) -> None:
        self._tables: dict[int, tuple[TableDescriptor, int, int]] = {}
        """By table id: its latest descriptor, its changed rows, and its inserted less its deleted rows."""
        self._temporary: dict[int, tuple[int, int]] = {}
        """By table id: its `rows_id` and its rows, also those of earlier transactions.  The last one to change comes last."""
        self.large: set[int] = set()
        """The ids of the tables of both kinds that have got LARGE_ROWS or more."""

    def add(self, table: TableDescriptor, changed: int, added: int) -> None:
        """Count rows.  Those from before a TRUNCATE no longer count."""
        before = self._tables.get(table.table_id)
        if before is not None and (before[0] is table or before[0].rows_id == table.rows_id):
            changed, added = changed + before[1], added + before[2]
        self._tables[table.table_id] = table, changed, added
        if added >= LARGE_ROWS or self.large:
            self._note_size(table, added)

    def add_temporary(self, table: TableDescriptor, added: int) -> None:
        """Do the same for a temporary table."""
        rows_id, before = self._temporary.pop(table.table_id, (table.rows_id, 0))
        rows = max(added + (before if rows_id == table.rows_id else 0), 0)
        self._temporary[table.table_id] = table.rows_id, rows
        self._note_size(table, rows)
        if len(self._temporary) > TEMPORARY_MAX:
            del self._temporary[oldest := next(iter(self._temporary))]
            self.large.discard(oldest)

    def _note_size(self, table: TableDescriptor, rows: int) -> None:
        (self.large.discard if rows < LARGE_ROWS else self.large.add)(table.table_id)

    def rounded_rows(self, table: TableDescriptor) -> int | None:
        """Return the rows of a temporary or large table, rounded to a power of two so that plans last; None for other tables."""
        rows_id, rows = self._temporary.get(table.table_id, (None, 0))
        if table.table_id in self.large and (counted := self._tables.get(table.table_id)) is not None:
            rows_id, rows = counted[0].rows_id, counted[2]
        return 1 << (max(rows, 1) * 3 // 2).bit_length() - 1 if rows_id == table.rows_id else None

    def take(self) -> Iterable[tuple[TableDescriptor, int, int]]:
        """Return the counts, and forget them: after a commit or a rollback."""
        tables, self._tables = self._tables, {}
        if self.large:
            self.large.difference_update(tables)
        return tables.values()
